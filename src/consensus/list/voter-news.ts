import { formatHostPort } from '../../basics/address.js';
import { dropOldest } from '../../basics/bounded.js';
import { holdsForMajority } from '../../basics/majority.js';
import { isGone, isLive } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import { isUp } from '../../gossip/peers/voter-table.js';
import type { Clock } from '../../ports/ports.js';
import { compareEras, type Era, isIn, MAX_VOTERS, type Voter, type VoterList } from '../../wire/voter-list.js';
import type { Sight } from './adoption.js';

/** Says what has become of each voter's process, from the member table and from what other nodes have reported. */
export class VoterNews implements Sight {
  readonly #clock: Clock;
  readonly #peers: Peers;
  /** Instances that other nodes report as permanently gone. Holds only current and previous voters. */
  readonly #gone = new Set<string>();
  /** What each current voter has last said: until when it waits for old claims, and whether it has begun to stop. */
  readonly #reports = new Map<string, { readonly waitsUntilMs: number; readonly isStopping: boolean }>();
  /** The voters that have left this node's list for a later era, by instance, oldest first. Bounded by `MAX_VOTERS`. */
  readonly #laterEras = new Map<string, Era>();

  constructor(clock: Clock, peers: Peers) {
    this.#clock = clock;
    this.#peers = peers;
  }

  get isNonVoting(): boolean {
    return this.#peers.members.isNonVoting;
  }

  /** Whether the voter's own process is this one, or a live member. */
  isRunning({ id, instance }: Voter): boolean {
    const member = this.#peers.members.get(id);
    return instance === this.#peers.self.instance || (member?.extension?.instance === instance && isLive(member));
  }

  isUp(voter: Voter, { voters }: VoterList): boolean {
    return isUp(this.#peers.voterTable.nodeOf(voter, voters));
  }

  isSelf(voter: Voter, { voters }: VoterList): boolean {
    return this.#peers.voterTable.nodeOf(voter, voters) === 'self';
  }

  hasLeft({ instance }: Voter, { era }: VoterList): boolean {
    return compareEras(this.#laterEras.get(instance) ?? era, era) > 0;
  }

  isRootless({ voters }: VoterList): boolean {
    const { roots } = this.#peers.members;
    return roots.run(this.#peers.self.enclave) && !roots.includesAnyOf(voters);
  }

  /** Whether so many voters' processes have exited that the others aren't a majority. */
  get isLost(): boolean {
    const { list } = this.#peers.voterTable;
    return list !== undefined && !holdsForMajority(list.voters, (voter) => !this.isGoneForGood(voter));
  }

  /** Whether the voter's process has exited, left the cluster or was written off. */
  isGoneForGood({ id, instance, incarnation, address }: Voter): boolean {
    const { self, members } = this.#peers;
    if (instance === self.instance) return false;
    const member = members.get(id);
    const known = member?.extension;
    // A voter has exited if this node has its id. The same goes for its address, unless this node has met the voter,
    // which has then moved. Don't compare incarnations, because the old one may be higher if the clock was ahead.
    if (id === self.id || (address === formatHostPort(self.address) && known?.instance !== instance)) return true;
    if (this.#peers.voterTable.isWrittenOff({ id, instance, incarnation })) return true;
    const isReplaced = known !== undefined && known.instance !== instance;
    if (isReplaced) return known.incarnation > incarnation || this.#gone.has(instance);
    return member !== undefined && (isLive(member) || isGone(member)) ? isGone(member) : this.#gone.has(instance);
  }

  /**
   * Current and previous voters that are permanently gone. This is sent to other nodes, because nodes that started
   * later never knew them.
   */
  get gone(): readonly string[] {
    return this.#listed.filter((voter) => this.isGoneForGood(voter)).map(({ instance }) => instance);
  }

  /** The instances of the current voters that are stopping. */
  get stopping(): readonly string[] {
    return [...this.#reports].filter(([, { isStopping }]) => isStopping).map(([instance]) => instance);
  }

  /** Whether another voter is waiting for old claims to expire. */
  get isAnyWaiting(): boolean {
    const nowMs = this.#clock.monotonicMs();
    return [...this.#reports.values()].some(({ waitsUntilMs }) => waitsUntilMs > nowMs);
  }

  heardGone(instances: readonly string[]): void {
    const news = instances.filter((instance) => !this.#gone.has(instance) && isIn(this.#listed, { instance }));
    for (const instance of news) this.#gone.add(instance);
    if (news.length > 0) this.#peers.voterTable.doubts.add(undefined);
  }

  /** Records what a current voter says about itself. */
  heardReport(instance: string, waitMs: number, isLeaving: boolean): void {
    const isStopping = isLeaving || this.#reports.get(instance)?.isStopping === true;
    this.#reports.set(instance, { waitsUntilMs: this.#clock.monotonicMs() + waitMs, isStopping });
  }

  heardEra(instance: string, era: Era): void {
    const own = this.#peers.voterTable.list;
    const hasLeft = own !== undefined && isIn(own.voters, { instance }) && compareEras(era, own.era) > 0;
    if (this.#laterEras.delete(instance) || hasLeft) this.#laterEras.set(instance, era);
    dropOldest(this.#laterEras, MAX_VOTERS);
  }

  listChanged(): void {
    this.#reports.clear();
    for (const instance of this.#gone) if (!isIn(this.#listed, { instance })) this.#gone.delete(instance);
  }

  get #listed(): readonly Voter[] {
    const { voters = [], former = [] } = this.#peers.voterTable.list ?? {};
    return [...voters, ...former];
  }
}
