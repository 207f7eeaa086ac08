import { resolvable } from '../basics/promises.js';
import { listed } from '../basics/text.js';
import type { Cluster } from '../cluster/cluster.js';
import type { Log, Ports } from '../ports/ports.js';
import type { HandOver } from '../replication/repair/hand-over.js';
import { counted } from '../runtime/text.js';
import type { TreeManager } from '../tree/tree-manager.js';
import type { OperationStep } from '../wire/message.js';

/**
 * The steps of a shutdown:
 * - `readiness`: the node reports that it is not ready and rejects clients.
 * - `children`: attached nodes move to other parents.
 * - `writes`: pending writes are answered.
 * - `data`: other nodes receive the values they are missing.
 * - `goodbye`: the node tells its peers that it is leaving.
 */
export const STOP_STEPS = ['readiness', 'children', 'writes', 'data', 'goodbye'] as const;
export type StopStepName = (typeof STOP_STEPS)[number];

/** @param isLast true for the final step, after which the node only closes its connections */
export type StepListener = (step: OperationStep, isLast: boolean) => void;

/** The outcome of a step. */
export type StepEnd = Pick<OperationStep, 'state' | 'detail'>;

/** The data that is lost when a node stops. */
export interface LeftBehind {
  /** Number of values that no other node is known to have. */
  readonly values: number;
  /**
   * Whether there were other nodes that could have stored these values. Dead nodes count, because they may come back.
   */
  readonly hadOthers: boolean;
}

interface Stoppable {
  stop(): void;
}

/** The parts of a node that have to be stopped. */
export interface Drainable extends Pick<Ports, 'clock' | 'log'> {
  readonly router: {
    /** Client writes in progress. */
    readonly data: { readonly writes: { finished(): Promise<void> } };
    readonly events: { close(): void };
    readonly muxes: { close(): void };
  };
  readonly tree: TreeManager;
  readonly search: Stoppable;
  readonly healer?: Stoppable | undefined;
  readonly jobs?: Stoppable;
  readonly seeds: Stoppable;
  readonly autoRemoval: Stoppable;
  readonly cluster: Pick<Cluster, 'formation' | 'state' | 'life' | 'members' | 'repair' | 'listChanger'>;
  readonly server: { close(): Promise<void>; destroy(): void };
  readonly transport: { close(): void };
  readonly store: Stoppable;
  readonly thaw: Stoppable;
}

/**
 * Deadlines as fractions of the drain timeout: one for finishing writes and one for handing over data. The remaining
 * time is for saying goodbye.
 */
const SHARE_OF_WRITES = 0.75;
const SHARE_OF_DATA = 0.9;
/** A voter may spend this fraction waiting to see whether the other nodes stop too. */
const SHARE_OF_SIGNALS = 0.25;

/**
 * Stops a node within `timeoutMs`, in this order:
 * - The node reports that it is not ready, rejects clients and closes event streams.
 * - Its children move to other nodes, and writes in progress finish.
 * - It sends missing values to a quorum of the remaining members, and another node replaces it as a voter.
 * - It tells its peers that it is leaving, and closes all connections.
 *
 * Writes must finish before the goodbye, because peers don't send ACKs to a node that has left. Anything unfinished at
 * the timeout is cut off.
 *
 * @param onStep called as each of the `STOP_STEPS` finishes
 * @returns the data that is lost with the node, as far as it can tell
 */
export async function drainAndStop(
  node: Drainable,
  timeoutMs: number,
  onStep: StepListener = () => undefined,
): Promise<LeftBehind> {
  const { clock, log, router, search, seeds, cluster, server, transport, store, thaw, tree } = node;
  log.info('draining', { timeoutMs });
  const steps = new StopSteps(log, onStep);
  cluster.state.apply({ kind: 'draining' });
  router.events.close();
  search.stop();
  seeds.stop();
  node.healer?.stop();
  node.autoRemoval.stop();
  steps.end('readiness', { state: 'done', detail: 'reporting not ready and rejecting clients' });
  const over = new AbortController();
  const data = dataStepOf(node);
  let unshared: number | undefined;
  const orderly = async (): Promise<'drained'> => {
    const shareMs = timeoutMs * SHARE_OF_WRITES;
    const written = router.data.writes.finished();
    void written.then(() => steps.end('writes', { state: 'done', detail: 'all pending writes were answered' }));
    const childrenMoved = followChildren(tree);
    const moved = tree.leave(shareMs, written);
    void moved.then(() => steps.end('children', childrenMoved()));
    const settled = Promise.race([Promise.all([written, moved]), clock.sleep(shareMs, over.signal)]);
    void settled.then(() => {
      steps.end('writes', { state: 'failed', detail: 'timed out waiting for pending writes' });
      steps.end('children', childrenMoved());
    });
    const given = data.run(settled, over.signal);
    const replaced = leaveVoters(cluster, over.signal, timeoutMs * SHARE_OF_SIGNALS);
    await Promise.race([Promise.all([given, replaced]), clock.sleep(timeoutMs * SHARE_OF_DATA, over.signal)]);
    // Record the number of unshared values now. It would be wrong later, because other members may also leave and pass
    // our values on.
    unshared = data.countLeft();
    steps.end('data', data.end(unshared));
    tree.stop();
    cluster.life.stop();
    const told = await cluster.life.leave();
    steps.end('goodbye', { state: 'done', detail: `acknowledged by ${counted(told, 'member')}` });
    router.muxes.close();
    await Promise.all([server.close(), cluster.formation.saved, cluster.listChanger.saveForRestart()]);
    return 'drained';
  };
  const timeout = clock.sleep(timeoutMs, over.signal).then(() => 'cut off' as const);
  const ending = await Promise.race([orderly(), timeout]);
  const values = unshared ?? data.countLeft();
  if (values > 0) log.warn('shutdown: values may be lost because no other node is known to have them', { values });
  over.abort();
  steps.cutOff();
  // Yield so that clients waiting for the outcome get their response before the connections close.
  if (ending === 'cut off') await clock.sleep(0);
  tree.stop();
  cluster.life.stop();
  server.destroy();
  transport.close();
  node.jobs?.stop();
  store.stop();
  thaw.stop();
  log.info('stopped', { ending });
  return { values, hadOthers: data.hadOthers };
}

/** How a stopping node passes its values on. */
interface DataStep extends Pick<LeftBehind, 'hadOthers'> {
  /** @param settled resolves when no more writes will arrive */
  run(settled: Promise<unknown>, signal: AbortSignal): Promise<unknown>;
  countLeft(): number;
  end(left: number): StepEnd;
}

/** Also stops anti-entropy. */
function dataStepOf({ tree, cluster: { members, repair } }: Drainable): DataStep {
  const hasGivenAll = repair.removalHandOver?.isDone === true;
  const handOver = repair.handOver();
  const wait: DataStep['run'] = (settled) => settled;
  if (tree.role === 'transient')
    return { hadOthers: true, run: wait, countLeft: () => tree.transient.leftBehind, end: endOfUplink };
  const hadOthers = members.otherReplicas > 0 || members.enclavePeers().length > 0;
  if (hasGivenAll) {
    const detail = 'all data was handed over when the node was removed';
    return { hadOthers, run: wait, countLeft: () => 0, end: () => ({ state: 'skipped', detail }) };
  }
  return {
    hadOthers,
    run: (settled, signal) => handOver.run(settled, signal),
    countLeft: () => handOver.unshared,
    end: (left) => endOfHandOver(handOver, left),
  };
}

/**
 * Resolves when another node has replaced this one as a voter. Members ignore a removed node and replace it on their
 * own, so the wait also ends if the node learns of its removal.
 */
async function leaveVoters(
  { state, listChanger }: Drainable['cluster'],
  signal: AbortSignal,
  spareMs: number,
): Promise<void> {
  if (state.now.removal !== undefined) return;
  await Promise.race([listChanger.leave(signal, spareMs), new Promise((resolve) => state.removals.subscribe(resolve))]);
}

/** Starts tracking the current children. The returned function reports how many have moved to another parent. */
function followChildren({ substrate }: TreeManager): () => StepEnd {
  const attached = substrate.children.length;
  const moved: string[] = [];
  substrate.subscribe(({ kind, child, cause }) => {
    // A child says goodbye once it has found a new parent. Upstream nodes never do, because they only look for a new
    // parent after we disconnect them.
    if (kind === 'detached' && cause === 'goodbye') moved.push(child.id);
  });
  return () => {
    if (attached === 0) return { state: 'skipped', detail: 'no attached nodes' };
    const names = moved.length > 0 ? `: ${listed(moved, MAX_NAMES)}` : '';
    const detail = `${moved.length} of ${attached} moved to another node${names}`;
    if (moved.length >= attached) return { state: 'done', detail };
    return { state: 'failed', detail: `${detail}; the rest were disconnected and will look for a new parent` };
  };
}

/** The outcome of the data step for a transient. */
function endOfUplink(left: number): StepEnd {
  if (left === 0) return { state: 'done', detail: 'all writes are stored on other nodes' };
  return { state: 'failed', detail: `${counted(left, 'value')} not acknowledged by any other node` };
}

function endOfHandOver(handOver: HandOver, left: number): StepEnd {
  const { values, holders, wanted } = handOver.copies;
  if (left > 0) return { state: 'failed', detail: `${counted(left, 'value')} not confirmed on any other node` };
  if (values === 0) return { state: 'skipped', detail: 'no values to hand over' };
  if (wanted === 0) return { state: 'done', detail: 'sent missed writes to upstream nodes' };
  const detail = `${counted(values, 'value')} stored on ${counted(holders, 'member')}`;
  return holders >= wanted
    ? { state: 'done', detail }
    : { state: 'failed', detail: `${detail}, but a quorum needs ${wanted}` };
}

/** Runs a node's shutdown exactly once, however many callers request it, and reports each step to their listeners. */
export class NodeStop {
  /** Resolves when the shutdown has finished or failed. */
  readonly stopped: Promise<void>;
  readonly #run: (onStep: StepListener) => Promise<LeftBehind>;
  /** Finished steps, replayed to late listeners. Each step appears at most once. */
  readonly #ended: (readonly [step: OperationStep, isLast: boolean])[] = [];
  /** This list stays small: only a drain operation adds a listener, and there is only one such operation. */
  readonly #listeners: StepListener[] = [];
  readonly #over = resolvable();
  #stopping: Promise<void> | undefined;
  #leftBehind: LeftBehind = { values: 0, hadOthers: false };

  /** @param run stops the node */
  constructor(run: (onStep: StepListener) => Promise<LeftBehind>) {
    this.#run = run;
    this.stopped = this.#over.promise;
  }

  /**
   * The number of values lost in the shutdown. A standalone node is expected to lose its data, so it reports 0 unless
   * it was drained.
   */
  get leftBehind(): number {
    const { values, hadOthers } = this.#leftBehind;
    return hadOthers || this.#listeners.length > 0 ? values : 0;
  }

  /**
   * Stops the node. Every call returns the same promise. `onStep` receives every step, including those that have
   * already finished.
   */
  begin(onStep?: StepListener): Promise<void> {
    if (onStep !== undefined) {
      for (const ended of this.#ended) onStep(...ended);
      this.#listeners.push(onStep);
    }
    if (this.#stopping === undefined) {
      this.#stopping = this.#stop();
      // A caller may ignore the promise, so handle the rejection here. Callers that await it still see the error.
      this.#stopping.then(this.#over.resolve, this.#over.resolve);
    }
    return this.#stopping;
  }

  async #stop(): Promise<void> {
    this.#leftBehind = await this.#run((...ended) => {
      this.#ended.push(ended);
      for (const listener of this.#listeners) listener(...ended);
    });
  }
}

/** Logs and reports each shutdown step once, when it finishes. */
export class StopSteps {
  readonly #log: Log;
  readonly #onStep: StepListener;
  readonly #open = new Set<StopStepName>(STOP_STEPS);

  constructor(log: Log, onStep: StepListener) {
    this.#log = log;
    this.#onStep = onStep;
  }

  /** Only the first call for each step has an effect. */
  end(name: StopStepName, { state, detail }: StepEnd): void {
    if (!this.#open.delete(name)) return;
    this.#log.info(`shutdown: ${name} ${state === 'done' ? 'finished' : state}`, { step: name, state, detail });
    this.#onStep({ name, state, detail }, this.#open.size === 0);
  }

  /** Marks all unfinished steps as failed when the drain times out. */
  cutOff(): void {
    for (const name of [...this.#open]) this.end(name, { state: 'failed', detail: 'timed out' });
  }
}

/** Maximum number of ids listed in a step's detail, which is gossiped to every node. */
const MAX_NAMES = 10;
