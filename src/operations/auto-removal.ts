import { sameHostPort } from '../basics/address.js';
import { holdsForMajority } from '../basics/majority.js';
import { lastSignMs, type Member } from '../gossip/peers/member.js';
import { isAlive } from '../gossip/peers/voter-table.js';
import { whyNotServing } from '../gossip/state/node-state.js';
import type { RootSource } from '../omega/seeds.js';
import { Ticker } from '../ports/timers.js';
import { electorsOf, type Voter } from '../wire/voter-list.js';
import { isVolunteer, mayRemove, needsRoot } from './authority.js';
import { isMissing } from './node-facts.js';
import { lostMembers, type Operations } from './operations.js';
import type { Parts } from './parts.js';

const TICK_MS = 1000;
/**
 * How long a node that was alone waits for more members. After a partition they return one by one, and the late ones
 * must not be removed.
 */
const COMPANY_MS = 30_000;
/** Minimum time between two attempts. */
const AGAIN_TICKS = 5;

export interface AutoRemovalParts extends Pick<Parts, 'clock' | 'log' | 'self' | 'cluster' | 'removeDeadAfterMs'> {
  readonly operations: Pick<Operations, 'remove'>;
  readonly roots: RootSource | undefined;
}

/**
 * Runs the forced removal without an operator, in the two cases that somebody has allowed in advance:
 *
 * - The enclave has had no majority for `--remove-dead-after`.
 * - The owner of a public network has signed a newer root list without a dead root. Only roots act on that.
 *
 * The removed nodes may only be cut off, so `Reunion` undoes such a removal when they return.
 */
export class AutoRemoval {
  readonly #parts: AutoRemovalParts;
  readonly #ticker: Ticker;
  /** Monotonic times at which this node last had a majority, and was last alone. */
  #workedMs: number;
  #aloneMs: number;
  /** For how many ticks a removal has been due. */
  #ticks = 0;

  constructor(parts: AutoRemovalParts) {
    this.#parts = parts;
    this.#workedMs = parts.clock.monotonicMs();
    this.#aloneMs = this.#workedMs;
    this.#ticker = new Ticker(parts.clock, TICK_MS, () => this.#tick());
  }

  start(): void {
    if (this.#parts.removeDeadAfterMs !== undefined || this.#parts.roots?.isPublic) this.#ticker.start();
  }

  stop(): void {
    this.#ticker.stop();
  }

  /** An attached node can't tell which members are missing, so the timers restart when it becomes a member. */
  #reset(): void {
    this.#workedMs = this.#parts.clock.monotonicMs();
    this.#aloneMs = this.#workedMs;
  }

  #tick(): void {
    const { cluster, self, log, operations } = this.#parts;
    if (whyNotServing(cluster.state.now) !== undefined) return this.stop();
    if (cluster.state.now.role === 'attached') return this.#reset();
    const isLost = this.#isLostTooLong();
    const { members } = cluster;
    const isDue = (member: Member): boolean =>
      (isLost && member.enclave === self.enclave) || (!isVolunteer(members) && this.#isDropped(member));
    const due = this.#missing.filter((member) => mayRemove(members, member) && isDue(member));
    this.#ticks = due.length === 0 ? 0 : this.#ticks + 1;
    if (this.#ticks <= 0) return;
    // The members that may act take turns, because one removal is enough.
    const isForRoots = !isLost || due.some((member) => needsRoot(members, member));
    const ahead = members
      .live()
      .filter(({ id, address }) => id < self.id && (!isForRoots || members.roots.trusts(address)));
    if (this.#ticks <= ahead.length) return;
    this.#ticks = -AGAIN_TICKS;
    const why = isLost
      ? 'the majority has been lost for longer than --remove-dead-after'
      : 'a newer root list has dropped them';
    log.warn(`removing dead nodes by force, because ${why}`, { peers: due.map(({ id }) => id).join(', ') });
    for (const { id } of due) void operations.remove(id, { force: true, isAutomatic: true });
  }

  /** The nodes that `nodes rm --dead` would remove, and a tie-breaker that has left. */
  get #missing(): readonly Member[] {
    const { cluster, self } = this.#parts;
    const voters = this.#electors;
    return [...cluster.members.all(), ...lostMembers(cluster, self, [])].filter(({ id, state }) =>
      isMissing({ state, isVoter: voters.some((voter) => voter.id === id) }),
    );
  }

  #isLostTooLong(): boolean {
    const { clock, cluster, removeDeadAfterMs } = this.#parts;
    if (removeDeadAfterMs === undefined) return false;
    const { voterTable, listChanger, members } = cluster;
    const nowMs = clock.monotonicMs();
    const lacksVoters = voterTable.list === undefined ? cluster.state.now.majority === 'lost' : !voterTable.hasVoters;
    if (!lacksVoters && listChanger.awaited.length === 0) this.#workedMs = nowMs;
    if (!members.enclavePeers().some(isAlive)) this.#aloneMs = nowMs;
    return (
      nowMs - this.#workedMs >= removeDeadAfterMs && nowMs - this.#aloneMs >= Math.min(COMPANY_MS, removeDeadAfterMs)
    );
  }

  /**
   * A replayed list drops nobody, because it is older than the list that the root has announced. Only the side that has
   * most of the new roots may act.
   */
  #isDropped({ id, address, extension, sinceMs }: Member): boolean {
    const { roots, cluster, self } = this.#parts;
    // A root that saw the newer list before it died is a root only on the voter list.
    const rootListS = extension?.rootListS ?? this.#electors.find((voter) => voter.id === id)?.rootListS;
    const list = roots?.isPublic ? roots.current() : undefined;
    if (rootListS === undefined || list === undefined || list.expiresS <= rootListS) return false;
    if (list.roots.some((root) => sameHostPort(root, address))) return false;
    // This node may have just been cut off, and not have noticed yet that the new roots are silent too.
    const heard = [self, ...cluster.members.live().filter((member) => isAlive(member) && lastSignMs(member) > sinceMs)];
    return holdsForMajority(list.roots, (root) => heard.some((node) => sameHostPort(node.address, root)));
  }

  get #electors(): readonly Voter[] {
    const { list } = this.#parts.cluster.voterTable;
    return list === undefined ? [] : electorsOf(list);
  }
}
