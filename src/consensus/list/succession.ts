import { holdsForMajority } from '../../basics/majority.js';
import { compareVersions } from '../../basics/version.js';
import { isOurs, isUpstream } from '../../gossip/peers/member.js';
import { type Counted, isUp } from '../../gossip/peers/voter-table.js';
import { assertionsOf } from '../../ports/assertions.js';
import type { QuestionOf, ReplicaReply } from '../../wire/requests.js';
import {
  compareEras,
  compareLists,
  electorsOf,
  isLater,
  type ListName,
  leaseLimitOf,
  type Voter,
  type VoterList,
} from '../../wire/voter-list.js';
import { type Ballot, VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import type { TtlLimit } from '../deciding/ttl-limit.js';
import type { VoterParts } from '../learning/voter-parts.js';
import { type Promised, provenProposalOf } from '../memory/claims-record.js';
import { type Allowed, judgeRestart, type WayBack } from './restart-rule.js';

type Question = QuestionOf<'succeed'>;
type SuccessionReply = ReplicaReply<'succeed'>;

/** The part of `ListAdopter` that decides whether this node may vote on a new list. */
export interface ElectorView {
  /** Whether this node is still learning what the previous voters knew. The next list must wait for that. */
  readonly isLearning: boolean;
  /** Whether this node may vote on the enclave's first list. */
  readonly mayBegin: boolean;
  readonly isLeaving: boolean;
  readonly ttlLimit: Pick<TtlLimit, 'promise'>;
}

/**
 * - `decided`: `list` was decided, or another node reported it as a later list.
 * - `short`: only a new era can replace the list. `isComplete` is true if every running voter has answered.
 * - `failed`: too few voters agreed.
 */
export type Election =
  | { readonly kind: 'decided'; readonly list: VoterList }
  | { readonly kind: 'short'; readonly isComplete: boolean }
  | { readonly kind: 'failed' };

export interface ElectionOptions {
  /** Voters that an operator or the healer has given up on. */
  readonly writtenOff?: readonly Voter[];
  /** Whether to start a new era if the outcome would otherwise be `short`. */
  readonly isForced?: boolean;
}

/** The node in the place of the elector at this position. */
interface Elector {
  readonly at: number;
  readonly node: Counted;
  readonly isReplacement: boolean;
}

/** Counts the replies to one round of requests. */
class Votes {
  /** The replies that agreed. */
  readonly replies: SuccessionReply[] = [];
  /** Whether a node has promised a higher ballot. */
  isRefused = false;
  /** Whether every running node that could agree has done so. */
  isComplete = true;
  /** A later list that another node reported. */
  known: VoterList | undefined;
  readonly #list: VoterList | undefined;
  readonly #ballot: Ballot;
  /** How each elector has agreed, in the order of the list. */
  readonly #ways: WayBack[];

  /** @param electors number of nodes that have a vote */
  constructor(list: VoterList | undefined, ballot: Ballot, electors: number) {
    this.#list = list;
    this.#ballot = ballot;
    this.#ways = Array.from({ length: electors }, () => 'missing');
  }

  /** Whether a majority agreed, without counting nodes that have forgotten their promises. */
  get isMajority(): boolean {
    return holdsForMajority(this.#ways, (way) => way === 'remembers');
  }

  get hasReplaced(): boolean {
    return this.#ways.includes('replaced');
  }

  /** Returns what a new era could do with these votes. The `writtenOff` are left out. */
  allowForEra(writtenOff: readonly Voter[]): Allowed {
    if (this.#list === undefined || this.isRefused) return { data: false, locks: false };
    const electors = electorsOf(this.#list);
    const left = this.#ways.filter((_, at) => !writtenOff.some((voter) => voter === electors[at]));
    // A tie-breaker must not enlarge the majority of the remaining voters.
    const isSpare = this.#list.tieBreaker !== undefined && writtenOff.length > 0 && left.includes('missing');
    return judgeRestart(isSpare ? left.toSpliced(left.indexOf('missing'), 1) : left);
  }

  add({ at, node, isReplacement }: Elector, reply: SuccessionReply | undefined): void {
    const order = reply?.promised === undefined ? -1 : compareVersions(reply.promised, this.#ballot);
    if (reply !== undefined && order === 0) {
      this.replies.push(reply);
      if (reply.hasForgotten) this.#ways[at] = isReplacement ? 'replaced' : 'wiped';
      else this.#ways[at] = 'remembers';
    } else if (typeof node !== 'object' || isOurs(node)) this.isComplete = false;
    this.isRefused ||= order > 0;
    if (isLater(reply?.list, this.#list)) this.known = reply?.list;
  }
}

const FAILED: Election = { kind: 'failed' };

/**
 * Runs Paxos to choose the next voter list. A majority of the current list decides, or of the replicas if there is no
 * list yet.
 *
 * A node saves each promise before it answers. It therefore still votes in its old process's place after a restart, and
 * tells a proposer with an outdated list about the later one.
 *
 * If that gives no majority, the next list starts a new era. Nodes that restarted without a data directory then count
 * too, and voters that were written off are left out. Such a list can have a rival behind a partition, so
 * `judgeRestart` decides whether it may grant locks.
 */
export class Succession {
  readonly #parts: VoterParts;
  readonly #view: ElectorView;
  /** The promise about the current list's successor. */
  #next: Promised | undefined;
  /** The last proposal for that successor that reached the disk. */
  #saved: Promised['accepted'];
  /** The promise about a first list. */
  #first: Promised | undefined;

  constructor(parts: VoterParts, view: ElectorView) {
    this.#parts = parts;
    this.#view = view;
  }

  /** Takes over the promise that the previous process saved. */
  restore(promised: Promised | undefined): void {
    this.#next = promised;
    this.#saved = promised?.accepted;
  }

  /** Whether this node has taken part in the election of a first list, and hasn't heard the result. */
  get isElectingFirst(): boolean {
    return this.#parts.peers.voterTable.list === undefined && this.#first !== undefined;
  }

  /** True once this node has accepted a successor to its list. It then stops voting under the current list. */
  get isClosed(): boolean {
    const { list } = this.#parts.peers.voterTable;
    if (list === undefined) return false;
    return this.#next?.accepted !== undefined && compareLists(this.#next.after, list) === 0;
  }

  /** Handles a prepare or accept request for the successor of `after`. Never rejects. */
  async receive(question: Question): Promise<SuccessionReply> {
    const { after, ballot } = question;
    const { list } = this.#parts.peers.voterTable;
    if (!this.#mayElect(after)) return { op: 'succeed', ...(list && { list }) };
    const isFirst = after.number === 0;
    const known = isFirst ? this.#first : this.#next;
    const before = known && compareLists(known.after, after) === 0 ? known : undefined;
    if (before && compareVersions(ballot, before.ballot) < 0) return { op: 'succeed', promised: before.ballot };
    const promised = promiseFor(question, before);
    const { accepted } = promised;
    const longestSeconds = question.longestSeconds && this.#view.ttlLimit.promise(question.longestSeconds);
    if (isFirst) this.#first = promised;
    else if (!(await this.#save(promised, before === undefined))) return { op: 'succeed' };
    const hasForgotten = !isFirst && !this.#remembers(list);
    return {
      op: 'succeed',
      promised: ballot,
      ...(accepted && { accepted: accepted.ballot, next: accepted.next }),
      ...(hasForgotten && { hasForgotten }),
      ...(longestSeconds && { longestSeconds }),
    };
  }

  #remembers(list: VoterList | undefined): boolean {
    return list !== undefined && electorsOf(list).some((voter) => this.#parts.memory.isOwn(voter));
  }

  /** Proposes `next` as the successor of `before`. A proposal that was already accepted takes precedence. */
  async decide(before: VoterList | undefined, next: VoterList, options: ElectionOptions = {}): Promise<Election> {
    const { writtenOff = [], isForced = false } = options;
    const { clock } = this.#parts;
    const { self } = this.#parts.peers;
    const after = before ?? { era: { losses: 0, sinceMs: 0, by: '' }, number: 0 };
    const ballot = clock.version(self.instance, this.#next?.ballot);
    const promises = await this.#ask(before, { op: 'succeed', after, ballot, ...lowering(before, next) });
    if (promises.known !== undefined) return { kind: 'decided', list: promises.known };
    const isShort = !promises.isMajority;
    if (isShort && !promises.allowForEra(writtenOff).data) return FAILED;
    if (isShort && !isForced) return { kind: 'short', isComplete: promises.isComplete };
    const own = withPromisedLimit(before, next, promises.replies);
    const chosen =
      isShort && before
        ? this.#startingEra(before, own, promises, writtenOff)
        : (latestAccepted(promises.replies) ?? own);
    const votes = await this.#ask(before, { op: 'succeed', after, ballot, next: chosen });
    const startsEra = (): boolean => isShort && !!before && this.#mayStart(before, chosen, votes, writtenOff);
    const list = votes.known ?? (votes.isMajority || startsEra() ? chosen : undefined);
    return list === undefined ? FAILED : { kind: 'decided', list };
  }

  /** Returns the first list of an era. It is unproven, unless the promises rule out another successor. */
  #startingEra(before: VoterList, own: VoterList, promises: Votes, writtenOff: readonly Voter[]): VoterList {
    const proposal = latestAccepted(promises.replies) ?? own;
    const isInEra = (list: VoterList | undefined): boolean => !!list && compareEras(list.era, before.era) === 0;
    if (!isInEra(proposal) && this.#mayStart(before, proposal, promises, writtenOff)) return proposal;
    const era = {
      losses: before.era.losses + 1,
      sinceMs: this.#parts.clock.clusterMs(),
      by: this.#parts.peers.self.instance,
    };
    // The other voters may have elected a proposal that one of these has accepted. A removal vouches that they haven't.
    const mayBeElected = writtenOff.length === 0 && promises.replies.some(({ next }) => isInEra(next));
    const hasProof = promises.allowForEra(writtenOff).locks && !mayBeElected;
    if (hasProof || !this.#needsProof(before, promises)) return { ...proposal, era };
    // An accepted proposal may name only processes that have exited. It would then take a second era to replace them.
    return {
      ...own,
      longestSeconds: Math.max(own.longestSeconds, proposal.longestSeconds),
      leaseSeconds: Math.max(leaseLimitOf(own), leaseLimitOf(proposal)),
      era,
      unproven: { era: before.era, number: before.number, hasReplaced: promises.hasReplaced },
    };
  }

  /** Whether these votes are enough to start an era with the list `first`. */
  #mayStart(before: VoterList, first: VoterList, votes: Votes, writtenOff: readonly Voter[]): boolean {
    const { data, locks } = votes.allowForEra(writtenOff);
    const { unproven } = first;
    const isMarked = !!unproven && compareLists(unproven, before) === 0 && (unproven.hasReplaced || !votes.hasReplaced);
    return data && (locks || isMarked || !this.#needsProof(before, votes));
  }

  /** Without data directories, a new era trusts that it knows the latest list. */
  #needsProof(before: VoterList, { hasReplaced }: Votes): boolean {
    const { voterTable } = this.#parts.peers;
    return hasReplaced || voterTable.haveDirectories(electorsOf(before));
  }

  /** Returns false if the promise can't be saved. An unsaved proposal is dropped, so that this node keeps voting. */
  async #save(promised: Promised, isNew: boolean): Promise<boolean> {
    const isKept = isNew || !this.#next || compareVersions(promised.ballot, this.#next.ballot) >= 0;
    if (!assertionsOf(this.#parts).holds(isKept, 'a promise never falls')) return false;
    if (isNew) this.#saved = undefined;
    this.#next = promised;
    const isSaved = await this.#parts.memory.promises(promised);
    if (compareLists(this.#next.after, promised.after) !== 0) return isSaved;
    if (isSaved) this.#saved = promised.accepted;
    else this.#next = { ...this.#next, accepted: this.#saved };
    if (!isSaved) void this.#parts.memory.promises(this.#next);
    return isSaved;
  }

  #mayElect(after: ListName): boolean {
    const { list } = this.#parts.peers.voterTable;
    if (after.number > 0) return list !== undefined && compareLists(list, after) === 0 && !this.#view.isLearning;
    if (list !== undefined) return false;
    // A stopping node stays only for an election that it has already joined.
    return this.#view.mayBegin && (!this.#view.isLeaving || this.isElectingFirst);
  }

  /** Resolves as soon as a majority agrees, a node reports a later list, or all nodes have answered. */
  #ask(before: VoterList | undefined, question: Question): Promise<Votes> {
    const { self, voterTable } = this.#parts.peers;
    const electors = before === undefined ? [] : electorsOf(before);
    const nodes = before === undefined ? voterTable.replicasIn(self.enclave) : voterTable.nodesOf(electors);
    const replacements = electors.map((voter) => voterTable.replacementOf(voter, electors));
    const running = nodes
      .map((node, at) => ({ at, node, isReplacement: replacements[at] !== undefined }))
      .filter(({ node }) => isUp(node));
    const votes = new Votes(before, question.ballot, nodes.length);
    let open = running.length;
    return new Promise((resolve) => {
      const count = (elector: Elector, reply: SuccessionReply | undefined): void => {
        if (reply?.promised) this.#parts.clock.follow(reply.promised);
        votes.add(elector, reply);
        if (--open === 0 || votes.known !== undefined || votes.isMajority) resolve(votes);
      };
      for (const elector of running) void this.#askOne(elector.node, question).then((reply) => count(elector, reply));
      if (open === 0) resolve(votes);
    });
  }

  async #askOne(node: Counted, question: Question): Promise<SuccessionReply | undefined> {
    if (node === 'self') return this.receive(question);
    if (node === undefined || isUpstream(node)) return undefined;
    const outcome = await this.#parts.client.ask<'succeed'>(node, question, VOTE_TIMEOUT_MS);
    return outcome.kind === 'ok' ? outcome.answer : undefined;
  }
}

function promiseFor({ after, ballot, next }: Question, before: Promised | undefined): Promised {
  const accepted = next === undefined ? before?.accepted : { ballot, next };
  const overruled = accepted?.next.unproven && provenProposalOf(before);
  return { after: { era: after.era, number: after.number }, ballot, accepted, overruled };
}

function lowering(before: VoterList | undefined, { longestSeconds }: VoterList): Pick<Question, 'longestSeconds'> {
  return longestSeconds < (before?.longestSeconds ?? 0) ? { longestSeconds } : {};
}

/** The TTL limit goes down only as far as every reply allows (see `TtlLimit`). */
function withPromisedLimit(
  before: VoterList | undefined,
  next: VoterList,
  replies: readonly SuccessionReply[],
): VoterList {
  const limits = replies.map(({ longestSeconds }) => longestSeconds ?? before?.longestSeconds ?? 0);
  return { ...next, longestSeconds: Math.max(next.longestSeconds, ...limits) };
}

function latestAccepted(replies: readonly SuccessionReply[]): VoterList | undefined {
  return replies.reduce<SuccessionReply | undefined>((highest, reply) => {
    if (reply.accepted === undefined) return highest;
    return highest?.accepted && compareVersions(highest.accepted, reply.accepted) >= 0 ? highest : reply;
  }, undefined)?.next;
}
