import type { Gossip } from '../gossip/gossip.js';
import type { Clock, Log } from '../gossip/ports/ports.js';
import type { HandOver } from '../gossip/replication/hand-over.js';
import type { Substrate } from '../tree/substrate/substrate.js';
import type { TreeManager } from '../tree/tree-manager.js';
import type { LeftBehind } from './node-stop.js';
import { counted, namesOf, type StepEnd, type StepListener, StopSteps } from './stop-steps.js';

interface Stoppable {
  stop(): void;
}

/** The parts of a node that have to be stopped. */
export interface Drainable {
  readonly clock: Clock;
  readonly log: Log;
  readonly router: {
    /** The writes of clients in progress. */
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
 * Shares of the time limit: until the first, writes may finish, and until the second, data may be handed over. The
 * rest is for saying goodbye.
 */
const SHARE_OF_WRITES = 0.75;
const SHARE_OF_DATA = 0.9;

/**
 * Stops a node within `timeoutMs`, in this order:
 * - The node reports that it is not ready, refuses clients and ends event streams.
 * - Its children move to other nodes, and writes in progress finish.
 * - A quorum of the members that stay is given the values that they lack, and others vote in the place of this node.
 * - The node tells its peers that it leaves, and closes all connections.
 *
 * Writes finish before the goodbye, because peers send no acknowledgements to a node that has left. Whatever is not
 * done in time is cut off.
 *
 * @param onStep is told of each of the `STOP_STEPS` as it ends
 * @returns what is lost with the node, as far as it knows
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
  steps.end('readiness', { state: 'done', detail: 'not ready any more, and clients are turned away' });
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
    if (hasGivenAll) return { state: 'skipped', detail: 'others took all that it held when the node was removed' };
    return isAttached ? endOfUplink(countLeft()) : endOfHandOver(handOver, countLeft());
  };
  const orderly = async (): Promise<'drained'> => {
    const shareMs = timeoutMs * SHARE_OF_WRITES;
    const written = router.data.writes.finished();
    void written.then(() => steps.end('writes', { state: 'done', detail: 'all that were begun are answered' }));
    const childrenMoved = followChildren(tree);
    const moved = tree.leave(shareMs, written);
    void moved.then(() => steps.end('children', childrenMoved()));
    const settled = Promise.race([Promise.all([written, moved]), clock.sleep(shareMs, over.signal)]);
    void settled.then(() => {
      steps.end('writes', { state: 'failed', detail: 'some were not answered in time' });
      steps.end('children', childrenMoved());
    });
    const given = isAttached || hasGivenAll ? settled : handOver.run(settled, over.signal);
    const replaced = gossip.voters.leave(over.signal);
    await Promise.race([Promise.all([given, replaced]), clock.sleep(timeoutMs * SHARE_OF_DATA, over.signal)]);
    // From here on members may leave as well, and take over what they were given to others.
    unshared = handOver.unshared;
    steps.end('data', handedOver());
    tree.stop();
    gossip.stop();
    const told = await gossip.leave();
    steps.end('goodbye', { state: 'done', detail: `${counted(told, 'member')} took it` });
    router.muxes.close();
    await Promise.all([server.close(), gossip.belonging.saved]);
    return 'drained';
  };
  const timeout = clock.sleep(timeoutMs, over.signal).then(() => 'cut off' as const);
  const ending = await Promise.race([orderly(), timeout]);
  const values = countLeft();
  if (values > 0) log.warn('values that no other node is known to hold end with this one', { values });
  over.abort();
  steps.cutOff();
  // Who waits to hear how it went is answered before the connections are cut.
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

/** Returns what tells how many of the children that are attached now have moved since. */
function followChildren({ role, substrate }: { role: string; substrate: Substrate }): () => StepEnd {
  const attached = substrate.children.length;
  const moved: string[] = [];
  substrate.subscribe(({ kind, child, cause }) => {
    // A child says goodbye once it has another parent. Older ones do not: they are closed, and look for one then.
    if (kind === 'detached' && cause === 'goodbye') moved.push(child.id);
  });
  return () => {
    if (attached === 0) {
      return { state: 'skipped', detail: role === 'transient' ? 'the node carries none' : 'none was attached' };
    }
    const names = moved.length > 0 ? `: ${namesOf(moved)}` : '';
    const detail = `${moved.length} of ${attached} moved to another node${names}`;
    if (moved.length >= attached) return { state: 'done', detail };
    return { state: 'failed', detail: `${detail}; the others were cut off, and look for one themselves` };
  };
}

/** How the writes of a node that is attached to another have ended. */
function endOfUplink(left: number): StepEnd {
  if (left === 0) return { state: 'done', detail: 'other nodes hold all that was written here' };
  return { state: 'failed', detail: `no other node has acknowledged ${counted(left, 'value')}` };
}

function endOfHandOver(handOver: HandOver, left: number): StepEnd {
  const { values, holders, wanted } = handOver.copies;
  if (left > 0) return { state: 'failed', detail: `no other node is known to hold ${counted(left, 'value')}` };
  if (values === 0) return { state: 'skipped', detail: 'the node holds no values' };
  if (wanted === 0) return { state: 'done', detail: 'older nodes were sent what they had missed' };
  const detail = `${counted(holders, 'member')} ${holders === 1 ? 'holds' : 'hold'} all of ${counted(values, 'value')}`;
  return holders >= wanted
    ? { state: 'done', detail }
    : { state: 'failed', detail: `${detail}; a quorum is ${wanted}` };
}
