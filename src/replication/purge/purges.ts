import type { Version } from '../../basics/version.js';
import type { OwnState } from '../../gossip/state/own-state.js';
import { type Assertions, assertionsOf } from '../../ports/assertions.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { NO_PURGES, type PurgeStamp } from '../../wire/purge-stamp.js';
import type { KeyVersion, ReplicaReply } from '../../wire/requests.js';
import { compareEras, isLater, type ListName } from '../../wire/voter-list.js';
import { afterHearing, isBehind, isDoubted, isSameEra } from './rule.js';
import { UnconfirmedWrites } from './unconfirmed-writes.js';

/** For this long, a node that is behind looks for a member that has all values. After that, a full member will do. */
const CHOOSY_MS = 10_000;

/** Holds this node's `PurgeStamp`, and applies the rules in `rule.ts` to it. */
export class Purges {
  /** Called when this node has dropped its copies for the purges up to `ms`. */
  onCaughtUp: ((ms: number) => void) | undefined;
  /** How often this node has found itself behind. */
  lapses = 0;
  readonly unconfirmed: UnconfirmedWrites;
  readonly #clock: ClusterPorts['clock'];
  readonly #assertions: Assertions;
  readonly #state: OwnState;
  readonly #voterTable: { readonly list: ListName | undefined };
  #stamp = NO_PURGES;
  /** The time in the oldest version that this process has stored. */
  #oldestMs = Number.POSITIVE_INFINITY;
  /** Monotonic time since which this node has been behind. */
  #behindMs = 0;

  constructor(
    ports: Pick<ClusterPorts, 'clock' | 'store' | 'log' | 'metrics' | 'assertions'>,
    { state, voterTable }: { readonly state: OwnState; readonly voterTable: { readonly list: ListName | undefined } },
  ) {
    this.#clock = ports.clock;
    this.#assertions = assertionsOf(ports);
    this.#state = state;
    this.#voterTable = voterTable;
    this.unconfirmed = new UnconfirmedWrites(ports, this);
    state.reconcilers.add(() => this.#nameEra());
  }

  get stamp(): PurgeStamp {
    return this.#stamp;
  }

  noteStored({ ms }: Version): void {
    if (ms < this.#oldestMs) this.#oldestMs = ms;
  }

  /** Whether to refuse a copy from a node with this stamp. A write has no stamp. */
  refuses(copy: KeyVersion, holder: PurgeStamp = NO_PURGES): boolean {
    return isDoubted(copy, holder, this.#stamp);
  }

  /** Whether this node must neither pass on its copy nor use it for a quorum read. */
  doubts(copy: KeyVersion): boolean {
    return isDoubted(copy, this.#stamp) && !this.unconfirmed.hasSurvived(copy);
  }

  /** Like `doubts`, but false for an unconfirmed write that is still to be settled. */
  mayBeDeleted(copy: KeyVersion): boolean {
    return this.doubts(copy) && !this.unconfirmed.isOpen(copy);
  }

  /** Call this only with the stamp of a parent, or of a member that may vote. */
  hear(theirs: PurgeStamp | undefined): void {
    const stamp = afterHearing(this.#stamp, theirs ?? NO_PURGES);
    if (stamp === this.#stamp || !this.#advance(stamp)) return;
    // A new process has nothing to drop.
    if (this.#oldestMs > stamp.ms) this.caughtUp(stamp.ms);
  }

  /** Whether this node is behind, and may drop the copies that the sender of this reply lacks. */
  mayCatchUpWith({ purges = NO_PURGES, isCatchingUp, mayLack }: ReplicaReply<'digest'>): boolean {
    const own = this.#stamp;
    const isSenderCurrent = isSameEra(own, purges) && !isBehind(purges, own) && !isCatchingUp;
    if (!isBehind(own) || !isSenderCurrent) return false;
    return !mayLack || this.#clock.monotonicMs() - this.#behindMs >= CHOOSY_MS;
  }

  caughtUp(ms: number): void {
    if (ms <= this.#stamp.checkedMs) return;
    this.onCaughtUp?.(ms);
    this.check(ms);
  }

  check(ms: number): void {
    this.#advance({ ...this.#stamp, checkedMs: Math.max(this.#stamp.checkedMs, ms) });
  }

  /** Called when the sender of the reply has all that this node had at the cluster time `ms`. */
  shared({ purges = NO_PURGES }: ReplicaReply<'digest'>, ms: number): void {
    this.join(purges);
    const { majority, isCutOff } = this.#state.now;
    if (majority === 'held' && !isCutOff) this.unconfirmed.forgetBefore(ms);
  }

  /** Moves to another era, and keeps all copies. Members follow the latest era of their own voters. */
  join(theirs: PurgeStamp): void {
    const { role, isNonVoting } = this.#state.now;
    const { list } = this.#voterTable;
    const { era } = theirs;
    if (era === undefined || isSameEra(this.#stamp, theirs)) return;
    const isOfList = (name: ListName | undefined): boolean => !!name && !!list && compareEras(name.era, list.era) === 0;
    const isLatest = isOfList(era) && (!isOfList(this.#stamp.era) || isLater(era, this.#stamp.era));
    if (isLatest || role === 'attached' || isNonVoting) this.#set({ ...theirs, checkedMs: theirs.ms });
  }

  /** For a cache, which keeps no copies from its last era. */
  leaveEra(): void {
    this.#set(NO_PURGES);
  }

  /** Called if the voters may have lost values. An absent node may then have the last copy, and must not drop it. */
  startEra(): void {
    const { list } = this.#voterTable;
    if (list !== undefined) this.#set({ ...NO_PURGES, era: { era: list.era, number: list.number } });
  }

  /** A voter has copied from the previous voters, so it knows their era if they have one. */
  #nameEra(): void {
    const { list } = this.#voterTable;
    const { era } = this.#stamp;
    if (list === undefined || !this.#state.now.isVoter) return;
    if (era === undefined || compareEras(era.era, list.era) !== 0) this.startEra();
  }

  /** Like `#set`, but within the era. */
  #advance(stamp: PurgeStamp): boolean {
    const { ms, valuesMs, checkedMs } = this.#stamp;
    const isLater = stamp.ms >= ms && stamp.valuesMs >= valuesMs && stamp.checkedMs >= checkedMs;
    if (!this.#assertions.holds(isLater && isSameEra(stamp, this.#stamp), 'the purge time never falls within an era'))
      return false;
    this.#set(stamp);
    return true;
  }

  #set(stamp: PurgeStamp): void {
    if (isBehind(stamp) && !isBehind(this.#stamp)) {
      this.lapses++;
      this.#behindMs = this.#clock.monotonicMs();
    }
    this.#stamp = stamp;
    this.#state.apply({ kind: 'purges', isBehind: isBehind(stamp) });
  }
}
