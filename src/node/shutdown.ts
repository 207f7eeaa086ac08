import type { Gossip } from '../gossip/gossip.js';
import type { Clock, Log } from '../gossip/ports/ports.js';
import type { HandOver } from '../gossip/replication/repair/hand-over.js';
import type { Substrate } from '../tree/substrate/substrate.js';
import type { TreeManager } from '../tree/tree-manager.js';
import type { LeftBehind } from './node-stop.js';
import { namesOf, type StepEnd, type StepListener, StopSteps } from './stop-steps.js';
import { counted } from './text.js';

interface Stoppable {
  stop(): void;
}

/** The parts of a node that have to be stopped. */
export interface Drainable {
  readonly clock: Clock;
  readonly log: Log;
  readonly router: {
    /** Client writes in progress. */
    readonly data: { readonly writes: { finished(): Promise<void> } };
    readonly events: { close(): void };
    readonly muxes: { close(): void };
  };
  readonly tree: TreeManager;
  readonly search: Stoppable;
  readonly healer?: Stoppable | undefined;
  readonly seeds: Stoppable;
  readonly gossip: Pick<Gossip, 'belonging' | 'serving' | 'stop' | 'leave' | 'members' | 'repair' | 'voters'>;
  readonly server: { close(): Promise<void>; destroy(): void };
  readonly transport: { close(): void };
  readonly store: Stoppable;
  readonly standstill: Stoppable;
}

/**
 * Deadlines as fractions of the drain timeout: one for finishing writes and one for handing over data. The remaining
 * time is for saying goodbye.
 */
const SHARE_OF_WRITES = 0.75;
const SHARE_OF_DATA = 0.9;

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
  const { clock, log, router, search, seeds, gossip, server, transport, store, standstill, tree } = node;
  log.info('draining', { timeoutMs });
  const steps = new StopSteps(log, onStep);
  gossip.serving.drain();
  router.events.close();
  search.stop();
  seeds.stop();
  node.healer?.stop();
  steps.end('readiness', { state: 'done', detail: 'reporting not ready and rejecting clients' });
  const isAttached = tree.role === 'transient';
  const { members, repair } = gossip;
  const hasGivenAll = repair.lastDuty?.isDone === true;
  const hadOthers = isAttached || members.replicaCount() > 1 || members.enclavePeers().length > 0;
  const over = new AbortController();
  const handOver = repair.handOver();
  let unshared: number | undefined;
  const countLeft = (): number => {
    if (hasGivenAll) return 0;
    return isAttached ? tree.transient.leftBehind : (unshared ?? handOver.unshared);
  };
  const handedOver = (): StepEnd => {
    if (hasGivenAll) return { state: 'skipped', detail: 'all data was handed over when the node was removed' };
    return isAttached ? endOfUplink(countLeft()) : endOfHandOver(handOver, countLeft());
  };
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
    const given = isAttached || hasGivenAll ? settled : handOver.run(settled, over.signal);
    const replaced = leaveVoters(gossip, over.signal);
    await Promise.race([Promise.all([given, replaced]), clock.sleep(timeoutMs * SHARE_OF_DATA, over.signal)]);
    // Record the number of unshared values now. It would be wrong later, because other members may also leave and pass
    // our values on.
    unshared = handOver.unshared;
    steps.end('data', handedOver());
    tree.stop();
    gossip.stop();
    const told = await gossip.leave();
    steps.end('goodbye', { state: 'done', detail: `acknowledged by ${counted(told, 'member')}` });
    router.muxes.close();
    await Promise.all([server.close(), gossip.belonging.saved]);
    return 'drained';
  };
  const timeout = clock.sleep(timeoutMs, over.signal).then(() => 'cut off' as const);
  const ending = await Promise.race([orderly(), timeout]);
  const values = countLeft();
  if (values > 0) log.warn('shutdown: values may be lost because no other node is known to have them', { values });
  over.abort();
  steps.cutOff();
  // Yield so that clients waiting for the outcome get their response before the connections close.
  if (ending === 'cut off') await clock.sleep(0);
  tree.stop();
  gossip.stop();
  server.destroy();
  transport.close();
  store.stop();
  standstill.stop();
  log.info('stopped', { ending });
  return { values, hadOthers };
}

/**
 * Resolves when another node has replaced this one as a voter. Members ignore a removed node and replace it on their
 * own, so the wait also ends if the node learns of its removal.
 */
async function leaveVoters({ serving, voters }: Drainable['gossip'], signal: AbortSignal): Promise<void> {
  if (serving.removal !== undefined) return;
  await Promise.race([voters.leave(signal), new Promise((resolve) => serving.removals.subscribe(resolve))]);
}

/** Starts tracking the current children. The returned function reports how many have moved to another parent. */
function followChildren({ role, substrate }: { role: string; substrate: Substrate }): () => StepEnd {
  const attached = substrate.children.length;
  const moved: string[] = [];
  substrate.subscribe(({ kind, child, cause }) => {
    // A child says goodbye once it has found a new parent. Older nodes never do, because they only look for a new
    // parent after we disconnect them.
    if (kind === 'detached' && cause === 'goodbye') moved.push(child.id);
  });
  return () => {
    if (attached === 0) {
      return {
        state: 'skipped',
        detail: role === 'transient' ? 'an attached node has no children' : 'no attached nodes',
      };
    }
    const names = moved.length > 0 ? `: ${namesOf(moved)}` : '';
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
  if (wanted === 0) return { state: 'done', detail: 'sent missed writes to older nodes' };
  const detail = `${counted(values, 'value')} stored on ${counted(holders, 'member')}`;
  return holders >= wanted
    ? { state: 'done', detail }
    : { state: 'failed', detail: `${detail}, but a quorum needs ${wanted}` };
}
