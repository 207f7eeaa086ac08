import { formatHostPort } from '../../basics/address.js';
import { holdsForMajority } from '../../basics/majority.js';
import { countsForQuorum, isAvailable, isGone, isLive, isOurs, type Member } from '../../gossip/peers/member.js';
import { hasYieldedTo } from '../../gossip/peers/self.js';
import { type Counted, isAlive, isUp } from '../../gossip/peers/voter-table.js';
import type { ReplicaOutcome } from '../../ports/transport.js';
import type { ReplicaReply } from '../../wire/requests.js';
import { electorsOf, isIn, MAX_VOTERS, type Voter, type VoterList, voterOf, votersFor } from '../../wire/voter-list.js';
import type { VoterParts } from '../learning/voter-parts.js';
import type { ListAdopter } from './list-adopter.js';
import { type Electors, improving, nextElectors, type Roll, spread, type ZoneOf } from './next-list.js';
import { isOlderVoter, withNewVotersFirst } from './older-voters.js';

/**
 * Timeout for asking a node whether it is ready or stopping. A stalled node delays a change of the list by this much.
 */
const READY_MS = 500;
/** How long a node must have been ready before it replaces a running voter. */
const STEADY_MS = 10_000;
/** How long a dead voter keeps its vote if no node can take it. That is enough for most reboots. */
export const DROP_AFTER_MS: number = 3 * 60 * 1000;

/** The voters that a list should have. */
export interface Wanted {
  /** `undefined` if the list should stay as it is. */
  readonly electors: Electors | undefined;
  /** Whether another node may soon be ready to become a voter. */
  readonly isLater: boolean;
  /** Time until a dead voter may be dropped, or Infinity. */
  readonly dueMs: number;
}

/**
 * - `stays`: the voter's process is running.
 * - `away`: it isn't, or can't be reached. It still counts until it is replaced or dropped.
 * - `out`: it has left, was removed or is being replaced.
 */
type Attendance = 'stays' | 'away' | 'out';

/** Finds out which nodes could be voters. `nextElectors` picks among them, and `ListChanger` proposes the change. */
export class CandidatePicker {
  readonly #parts: VoterParts;
  readonly #adopter: ListAdopter;
  /** Monotonic time since which each of the last candidates has been ready, by instance. */
  #readyMs: ReadonlyMap<string, number> = new Map();
  /** Monotonic time since which each voter has been away, by instance. */
  #awayMs: ReadonlyMap<string, number> = new Map();

  constructor(parts: VoterParts, adopter: ListAdopter) {
    this.#parts = parts;
    this.#adopter = adopter;
  }

  async wanted(list: VoterList): Promise<Wanted> {
    const table = this.#parts.peers.voterTable;
    const attendances = await Promise.all(list.voters.map((voter) => this.#attendanceOf(voter, list)));
    const { voters } = list;
    const those = (attendance: Attendance): readonly Voter[] =>
      voters.filter((_, at) => attendances[at] === attendance);
    const staying = those('stays');
    const most = votersFor(MAX_VOTERS, table.isMixed);
    const isFull = this.#eligible(staying).length >= most;
    const candidates = this.#candidates(voters, staying, isFull);
    const replies = await Promise.all(candidates.map((voter) => this.#askCandidate(voter, list)));
    // A node that is still catching up is better than no voter at all.
    const isUrgent = this.#adopter.isLeaving && staying.length === 0 && !replies.some((reply) => reply?.isReady);
    const joining = candidates.filter((_, at) => replies[at]?.isReady || (isUrgent && isStaying(replies[at])));
    const able = [...staying, ...joining];
    const steady = await this.#steadyOf(joining, staying, list);
    const { overdue, dueMs } = this.#overdueOf(those('away'));
    const isReplaced = (voter: Voter): boolean => table.replacementOf(voter, voters) !== undefined;
    const roll = {
      overdue,
      isEligible: ({ address }: Voter) => table.isEligible(address),
      steady,
      zoneOf: this.#zoneOf,
      staying,
      // A newcomer takes the last of these votes first.
      away: those('away').toSorted((a, b) => Number(isReplaced(a)) - Number(isReplaced(b))),
      joining,
      writtenOff: this.writtenOff(list),
      departed: this.#departed,
      isMixed: table.isMixed,
    };
    const isLeaving = (id: string): boolean =>
      those('out').some((voter) => voter.id === id) ||
      candidates.some((c, at) => c.id === id && replies[at]?.isLeaving);
    const isLater = isFull
      ? this.#maySpread(staying)
      : this.#eligible(able).length < most &&
        this.#mayJoin().some((id) => !isLeaving(id) && !able.some((v) => v.id === id));
    const electors = nextElectors(list, roll);
    if (electors !== undefined && (await this.#losesValues(electors, roll, list)))
      return { electors: undefined, isLater: true, dueMs };
    const isDeferred = electors === undefined && joining.length > 0 && !table.isMixed;
    const wanted = { electors, isLater: isLater || isDeferred, dueMs };
    const reordered = electors === undefined && withNewVotersFirst(list, this.#parts.peers.members);
    if (!reordered) return wanted;
    // Restarts can put an old voter first again, and it can't serve a log.
    const isDue = this.#parts.registers.guard?.hasLogs() || (await this.#haveNewVotersLearned(list));
    return isDue ? { ...wanted, electors: reordered } : { ...wanted, isLater: true };
  }

  /** Only for 0.10.0. If the new voters came first any earlier, the queues would pause until they have learned. */
  async #haveNewVotersLearned(list: VoterList): Promise<boolean> {
    const hasLearned = async (voter: Voter): Promise<boolean> =>
      !isOlderVoter(voter, this.#parts.peers.members) && (await this.#askCandidate(voter, list))?.isReady === true;
    return holdsForMajority(await Promise.all(list.voters.map(hasLearned)), Boolean);
  }

  /**
   * Whether the change drops an unreachable voter that may have values that the others had no room for. The others
   * would then take those keys for absent.
   */
  async #losesValues({ voters }: Electors, { away, staying }: Roll, list: VoterList): Promise<boolean> {
    if (away.every((voter) => isIn(voters, voter) || this.#adopter.news.isGoneForGood(voter))) return false;
    const replies = await Promise.all(staying.map((voter) => this.#askCandidate(voter, list)));
    const covers = replies.map((reply) => reply?.cover);
    return covers.includes('lacking') && !covers.includes('whole');
  }

  /** Returns the nodes for a first list, or for the list that an operator starts. Current voters come first. */
  first(voters: readonly Voter[] = []): readonly Voter[] {
    const { self, voterTable: table } = this.#parts.peers;
    const own = voterOf(self, self);
    if (table.isMixed) return [table.marked(own)];
    const isOther = ({ instance }: Voter): boolean => instance !== self.instance;
    const chosen = [own, ...voters.filter((voter) => isOther(voter) && this.#adopter.news.isRunning(voter))];
    return [...chosen, ...this.#candidates(voters, chosen)].slice(0, MAX_VOTERS).map((voter) => table.marked(voter));
  }

  /** Returns the voters that no longer count even without a majority, because an operator or the healer said so. */
  writtenOff({ voters }: VoterList): readonly Voter[] {
    const table = this.#parts.peers.voterTable;
    return voters.filter((voter) => table.isWrittenOff(voter) && !isUp(table.nodeOf(voter, voters)));
  }

  /** Sends this node's list to a member, and adopts the member's list if that is later. */
  async exchange(member: Member, timeoutMs: number): Promise<ReplicaOutcome<'voters'>> {
    const outcome = await this.#parts.client.ask(member, this.#adopter.announcement, timeoutMs);
    if (outcome.kind === 'ok') this.#adopter.heardFrom(outcome.answer);
    return outcome;
  }

  /**
   * Returns this node's position among the running voters, or `undefined` if it isn't one of them. The voter at
   * position 0 is responsible for changing the list, and the others step in if it doesn't. Slow voters come last, and so do
   * restarted voters, which are busy copying.
   */
  rankIn(list: VoterList): number | undefined {
    const { voterTable, latency } = this.#parts.peers;
    const electors = electorsOf(list);
    const isLast = (voter: Voter): boolean =>
      !this.#adopter.news.isRunning(voter) || latency.isSlow(voterTable.nodeOf(voter, electors));
    const order = electors.toSorted((a, b) => Number(isLast(a)) - Number(isLast(b)));
    const rank = voterTable.nodesOf(order).filter(isAlive).indexOf('self');
    return rank < 0 ? undefined : rank;
  }

  async #attendanceOf(voter: Voter, list: VoterList): Promise<Attendance> {
    const { self, members, voterTable } = this.#parts.peers;
    const node = voterTable.nodeOf(voter, list.voters);
    if (node === 'self') {
      if (this.#adopter.isLeaving || members.ownCopies === 0) return 'out';
      return voter.instance === self.instance ? 'stays' : 'away';
    }
    if (this.#isOut(voter, node, list)) return 'out';
    const isThere = node?.id === voter.id && isLive(node);
    if (!isThere || this.#adopter.news.isGoneForGood(voter)) return 'away';
    if (!this.#adopter.isLeaving) return 'stays';
    // Ask the voter first. It may be stopping too or have just died, and the smaller list must not depend on it.
    const outcome = await this.exchange(node, READY_MS);
    if (outcome.kind !== 'ok') return 'away';
    return outcome.answer.isLeaving ? 'out' : 'stays';
  }

  #isOut(voter: Voter, node: Exclude<Counted, 'self'>, list: VoterList): boolean {
    if (this.writtenOff(list).includes(voter)) return true;
    if (node !== undefined) return isGone(node) || node.extension?.learner !== undefined;
    // The node has moved to another enclave.
    return this.#parts.peers.members.get(voter.id) !== undefined;
  }

  /** Returns the voters that have been away for `DROP_AFTER_MS`, and the time until the next one has. */
  #overdueOf(away: readonly Voter[]): { readonly overdue: readonly Voter[]; readonly dueMs: number } {
    const nowMs = this.#parts.clock.monotonicMs();
    const sinceMs = ({ instance }: Voter): number => this.#awayMs.get(instance) ?? nowMs;
    this.#awayMs = new Map(away.map((voter) => [voter.instance, sinceMs(voter)]));
    const leftMs = (voter: Voter): number => sinceMs(voter) + DROP_AFTER_MS - nowMs;
    return {
      overdue: away.filter((voter) => leftMs(voter) <= 0),
      dueMs: Math.min(...away.map(leftMs).filter((ms) => ms > 0)),
    };
  }

  /** Returns the nodes that may get a new vote. */
  #eligible(nodes: readonly Voter[]): readonly Voter[] {
    return nodes.filter(({ address }) => this.#parts.peers.voterTable.isEligible(address));
  }

  get #departed(): readonly Voter[] {
    const { self, members } = this.#parts.peers;
    return [...members.all()]
      .filter((member) => member.enclave === self.enclave && (member.state === 'left' || member.state === 'dead'))
      .flatMap((member) => (isOurs(member) ? [voterOf(member, member.extension)] : []));
  }

  #idAt(voter: Voter, voters: readonly Voter[]): string | undefined {
    const node = this.#parts.peers.voterTable.nodeOf(voter, voters);
    return node === 'self' ? this.#parts.peers.self.id : node?.id;
  }

  readonly #zoneOf: ZoneOf = ({ id }) => {
    const { self, members } = this.#parts.peers;
    return id === self.id ? self.zone : members.get(id)?.extension?.zone;
  };

  /** Whether a running node could improve the spread over the zones, now or once it is ready. */
  #maySpread(voters: readonly Voter[]): boolean {
    const free = this.#parts.peers.members
      .enclavePeers()
      .filter(isOurs)
      .map((member) => voterOf(member, member.extension))
      .filter((voter) => !isIn(voters, voter));
    return improving(voters, this.#eligible(free), this.#zoneOf).length > 0;
  }

  /**
   * Returns the candidates that have been ready for `STEADY_MS`. Returns none unless all `staying` voters answer and
   * have finished learning.
   */
  async #steadyOf(ready: readonly Voter[], staying: readonly Voter[], list: VoterList): Promise<readonly Voter[]> {
    const nowMs = this.#parts.clock.monotonicMs();
    const sinceMs = ({ instance }: Voter): number => this.#readyMs.get(instance) ?? nowMs;
    this.#readyMs = new Map(ready.map((voter) => [voter.instance, sinceMs(voter)]));
    const steady = ready.filter((voter) => nowMs - sinceMs(voter) >= STEADY_MS);
    if (steady.length === 0) return steady;
    const replies = await Promise.all(staying.map((voter) => this.#askCandidate(voter, list)));
    return replies.every((reply) => reply?.isReady && isStaying(reply)) ? steady : [];
  }

  /**
   * Returns the nodes that are worth asking: first those in a voter's place, then the longest-running of each zone.
   *
   * @param isFull true if a node could get a vote only by improving the spread
   */
  #candidates(voters: readonly Voter[], chosen: readonly Voter[], isFull = false): readonly Voter[] {
    const { self, members } = this.#parts.peers;
    const placed = voters.map((voter) => this.#idAt(voter, voters));
    const belongs = (member: Member): boolean => !member.extension?.seeking || placed.includes(member.id);
    const isFit = (member: Member): boolean => isAvailable(member) && countsForQuorum(member) && belongs(member);
    const others = members.enclavePeers().filter(isFit);
    const able = others.flatMap((member) => (member.extension ? [voterOf(member, member.extension)] : []));
    const hasLostId = voters.some(({ instance }) => hasYieldedTo(self, instance));
    if (!this.#adopter.isLeaving && !hasLostId && members.ownCopies > 0) able.push(voterOf(self, self));
    // The list may name a later process of a node than the member table does.
    const isListed = ({ id, instance }: Voter): boolean =>
      voters.some(
        (voter) => voter.instance === instance || (voter.id === id && !this.#adopter.news.isGoneForGood(voter)),
      );
    const free = able
      .filter((voter) => !isListed(voter) && !isIn(chosen, voter))
      .sort((a, b) => a.incarnation - b.incarnation);
    const useful = isFull ? improving(chosen, free, this.#zoneOf) : free;
    const returned = useful.filter(({ id }) => placed.includes(id));
    const newcomers = this.#eligible(useful).filter(({ id }) => !placed.includes(id));
    return [...returned, ...spread([...chosen, ...returned], newcomers, this.#zoneOf)].slice(0, MAX_VOTERS);
  }

  /** A verified upstream node can't become a voter until it restarts. */
  #mayJoin(): readonly string[] {
    const { self, members } = this.#parts.peers;
    const isEligible = ({ address }: Pick<Member, 'address'>): boolean =>
      this.#parts.peers.voterTable.isEligible(formatHostPort(address));
    const others = members
      .enclavePeers()
      .filter(isEligible)
      .filter((member) => isOurs(member) || !member.verified)
      .filter(({ extension }) => extension?.learner === undefined);
    const isOut = this.#adopter.isLeaving || members.ownCopies === 0 || !isEligible(self);
    return others.map(({ id }) => id).concat(isOut ? [] : [self.id]);
  }

  async #askCandidate(voter: Voter, list: VoterList): Promise<ReplicaReply<'voters'> | undefined> {
    if (voter.instance === this.#parts.peers.self.instance)
      return this.#adopter.receiveList({ op: 'voters', list, gone: [] });
    const member = this.#parts.peers.members.get(voter.id);
    const outcome = member && (await this.exchange(member, READY_MS));
    return outcome?.kind === 'ok' && outcome.answer.instance === voter.instance ? outcome.answer : undefined;
  }
}

function isStaying(reply: ReplicaReply<'voters'> | undefined): boolean {
  return reply !== undefined && !reply.isLeaving;
}
