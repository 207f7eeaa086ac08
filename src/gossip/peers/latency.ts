// Says how long a peer may take, and which voters are slow. Say A, B and C vote, and A's line gets 300 ms longer:
//
// 1. `RoundTrips` shows B and C that A is far away, so they ask each other for votes first.
// 2. A needs 300 ms to reach a majority, and its `LatencyAnnouncer` gossips that. B and C still need a millisecond.
// 3. Every node sees the same three figures, so every node moves its counters and queues from A to B.
//
// If all three were 300 ms apart, A would keep the work. None of this changes a quorum, or evicts a node.

import { majorityOf } from '../../basics/majority.js';
import { MAX_MAJORITY_MS } from '../../wire/node-info.js';
import { isAvailable, type Member } from './member.js';
import type { MemberTable } from './member-table.js';
import type { RoundTrip, RoundTrips } from './round-trips.js';
import type { Self } from './self.js';
import { type Counted, isAlive, type VoterTable } from './voter-table.js';

/** Smaller delays are noise on a busy machine. */
export const NOTICEABLE_MS = 20;
/** A voter is slow if it needs this many times as long as the best voter. */
const SLOW_FACTOR = 3;

/** `member` is absent for this node. */
export interface RunningVoter {
  readonly instance: string;
  readonly member?: Member;
}

export class Latency {
  readonly #self: Self;
  readonly #members: MemberTable;
  readonly #voterTable: VoterTable;
  readonly #roundTrips: RoundTrips;

  constructor(self: Self, members: MemberTable, voterTable: VoterTable, roundTrips: RoundTrips) {
    this.#self = self;
    this.#members = members;
    this.#voterTable = voterTable;
    this.#roundTrips = roundTrips;
  }

  /**
   * How long a node may take to answer this node. A node that says that it stalls gets no time for that.
   *
   * @param rounds how often it must ask a majority before it can answer
   */
  patienceMs(node: Counted, rounds = 0): number {
    if (node === 'self') return rounds * this.#toMajority(timeoutOf);
    const announcedMs = this.#announcedMs(node);
    return Number.isFinite(announcedMs) ? timeoutOf(this.#roundTrips.to(node)) + rounds * announcedMs : 0;
  }

  /** The round trip that operators see. `undefined` unless the member is alive and has been measured. */
  roundTripMs(member: Member): number | undefined {
    return member.state === 'alive' ? this.#roundTrips.to(member).medianMs : undefined;
  }

  /** This node's usual round trip to the nearest majority. */
  get majorityMs(): number {
    return this.#toMajority(({ meanMs }) => meanMs);
  }

  /** Like `majorityMs`, without passing delays. */
  get leastMajorityMs(): number {
    return this.#toMajority(({ leastMs }) => leastMs);
  }

  /** Whether work should go to other voters. This depends only on announcements, so all nodes agree. */
  isSlow(node: Counted): boolean {
    const ms = this.#announcedMs(node);
    if (ms === 0) return false;
    const bestMs = Math.min(...this.#running.map((voter) => this.#announcedMs(voter)));
    return ms > SLOW_FACTOR * bestMs + NOTICEABLE_MS;
  }

  /** The running voters, in the order of the list, but with the slow ones last. The first coordinates and purges. */
  get votersInOrder(): readonly RunningVoter[] {
    const running: RunningVoter[] = [];
    for (const { id, instance } of this.#voterTable.list?.voters ?? []) {
      const member = this.#members.get(id);
      if (instance === this.#self.instance) running.push({ instance });
      else if (member?.extension?.instance === instance && isAvailable(member)) running.push({ instance, member });
    }
    const isSlow = ({ member }: RunningVoter): boolean => this.isSlow(member ?? 'self');
    return running.some(isSlow) ? running.sort((a, b) => Number(isSlow(a)) - Number(isSlow(b))) : running;
  }

  /** Orders the voters that this node could ask, lowest first. Voters at about the same distance have the same rank. */
  rankOf(member: Member | undefined): number {
    const ms = this.#roundTrips.to(member).leastMs + (this.isSlow(member) ? MAX_MAJORITY_MS : 0);
    return Math.floor(ms / NOTICEABLE_MS);
  }

  #announcedMs(node: Counted): number {
    if (node !== 'self' && node?.isNonVoting) return 0;
    const announced = node === 'self' ? this.#self : node?.extension;
    return announced?.stalls ? Number.POSITIVE_INFINITY : (announced?.majorityMs ?? 0);
  }

  get #running(): readonly Counted[] {
    return this.#voterTable.nodesOf(this.#voterTable.list?.voters ?? []).filter(isAlive);
  }

  /** Returns the time of the last voter that a majority needs, or of the slowest if too few are running. */
  #toMajority(msOf: (roundTrip: RoundTrip) => number): number {
    const times = this.#running.map((node) => (node === 'self' ? 0 : msOf(this.#roundTrips.to(node))));
    const needed = majorityOf(this.#voterTable.list?.voters.length ?? 1);
    return times.sort((a, b) => a - b)[Math.min(needed, times.length) - 1] ?? 0;
  }
}

function timeoutOf({ meanMs, variationMs }: RoundTrip): number {
  return meanMs + 4 * variationMs;
}
