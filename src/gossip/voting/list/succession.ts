import { majorityOf } from '../../basics/majority.js';
import { compareVersions } from '../../basics/version.js';
import { supports } from '../../peers/member.js';
import type { Peers } from '../../peers/peers.js';
import { type Counted, isUp } from '../../peers/voter-table.js';
import type { GossipPorts } from '../../ports/gossip-ports.js';
import type { ReplicaClient } from '../../replication/replica-client.js';
import type { QuestionOf, ReplicaReply } from '../../wire/requests.js';
import {
  compareEras,
  compareLists,
  electorsOf,
  isIn,
  isLater,
  type ListName,
  type Voter,
  type VoterList,
} from '../../wire/voter-list.js';
import type { Ballot } from '../../wire/votes.js';
import { VOTE_TIMEOUT_MS } from '../../wire/votes.js';
import type { TtlLimit } from '../deciding/ttl-limit.js';
import type { ClaimsMemory, Promised } from '../memory/claims-memory.js';

type Question = QuestionOf<'succeed'>;
type SuccessionReply = ReplicaReply<'succeed'>;

/** The part of `ListAdopter` that decides whether this node may vote on a new list. */
export interface ElectorView {
  /** Whether this node is still learning what the previous voters knew. The next list must wait for that. */
  readonly isLearning: boolean;
  /** Whether this node may vote on the enclave's first list. */
  readonly mayBegin: boolean;
  readonly isLeaving: boolean;
  /** Whether so many voters' processes have exited that the others aren't a majority. */
  readonly isLost: boolean;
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
  readonly #needed: number;

  /** @param electors number of nodes that have a vote */
  constructor(list: VoterList | undefined, ballot: Ballot, electors: number) {
    this.#list = list;
    this.#ballot = ballot;
    this.#needed = majorityOf(electors);
  }

  /** Whether a majority agreed, without counting nodes that have forgotten their promises. */
  get isMajority(): boolean {
    return this.replies.filter(({ hasForgotten }) => !hasForgotten).length >= this.#needed;
  }

  /**
   * Whether enough voters agreed to start an era. Restarted nodes count as voters, and the `writtenOff` are left out.
   */
  isEnoughForEra(writtenOff: readonly Voter[]): boolean {
    if (this.#list === undefined || this.isRefused) return false;
    const left = this.#list.voters.length - writtenOff.length;
    return left === 0 || this.replies.length >= majorityOf(left);
  }

  add(node: Counted, reply: SuccessionReply | undefined): void {
    const order = reply?.promised === undefined ? -1 : compareVersions(reply.promised, this.#ballot);
    if (reply !== undefined && order === 0) this.replies.push(reply);
    else if (couldAgree(node, this.#list)) this.isComplete = false;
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
 * too, and voters that were written off are left out. Such a list can have a rival behind a partition.
 */
export class Succession {
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #client: ReplicaClient;
  readonly #memory: ClaimsMemory;
  readonly #view: ElectorView;
  /** The promise about the current list's successor. */
  #next: Promised | undefined;
  /** The last proposal for that successor that reached the disk. */
  #saved: Promised['accepted'];
  /** The promise about a first list. Earlier releases also start a new era this way. */
  #first: Promised | undefined;

  constructor(ports: GossipPorts, peers: Peers, client: ReplicaClient, memory: ClaimsMemory, view: ElectorView) {
    this.#ports = ports;
    this.#peers = peers;
    this.#client = client;
    this.#memory = memory;
    this.#view = view;
  }

  /** Takes over the promise that the previous process saved. */
  restore(promised: Promised | undefined): void {
    this.#next = promised;
    this.#saved = promised?.accepted;
  }

  /** Whether this node has taken part in the election of a first list, and hasn't heard the result. */
  get isElectingFirst(): boolean {
    return this.#peers.voters.list === undefined && this.#first !== undefined;
  }

  /** True once this node has accepted a successor to its list. It then stops voting under the current list. */
  get isClosed(): boolean {
    const { list } = this.#peers.voters;
    if (list === undefined) return false;
    const first = this.#first?.accepted?.next;
    if (first !== undefined && first.era.losses > list.era.losses) return true;
    return this.#next?.accepted !== undefined && compareLists(this.#next.after, list) === 0;
  }

  /** Handles a prepare or accept request for the successor of `after`. Never rejects. */
  async receive(question: Question): Promise<SuccessionReply> {
    const { after, ballot, next } = question;
    const { list } = this.#peers.voters;
    if (!this.#mayElect(after)) return { op: 'succeed', ...(list && { list }) };
    const isFirst = after.number === 0;
    const known = isFirst ? this.#first : this.#next;
    const before = known && compareLists(known.after, after) === 0 ? known : undefined;
    if (before && compareVersions(ballot, before.ballot) < 0) return { op: 'succeed', promised: before.ballot };
    const accepted = next === undefined ? before?.accepted : { ballot, next };
    const promised = { after: { era: after.era, number: after.number }, ballot, accepted };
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
    return list !== undefined && electorsOf(list).some((voter) => this.#memory.isOwn(voter));
  }

  /** Proposes `next` as the successor of `before`. A proposal that was already accepted takes precedence. */
  async decide(before: VoterList | undefined, next: VoterList, options: ElectionOptions = {}): Promise<Election> {
    const { writtenOff = [], isForced = false } = options;
    const { clock } = this.#ports;
    const { self } = this.#peers;
    const after = before ?? { era: { losses: 0, sinceMs: 0, by: '' }, number: 0 };
    const ballot = clock.version(self.instance, this.#next?.ballot);
    const promises = await this.#ask(before, { op: 'succeed', after, ballot, ...lowering(before, next) });
    if (promises.known !== undefined) return { kind: 'decided', list: promises.known };
    const isShort = !promises.isMajority;
    if (isShort && !promises.isEnoughForEra(writtenOff)) return FAILED;
    if (isShort && !isForced) return { kind: 'short', isComplete: promises.isComplete };
    const proposal = latestAccepted(promises.replies) ?? withPromisedLimit(before, next, promises.replies);
    const era = { losses: after.era.losses + 1, sinceMs: clock.clusterMs(), by: self.instance };
    const chosen = isShort && compareEras(proposal.era, after.era) === 0 ? { ...proposal, era } : proposal;
    const votes = await this.#ask(before, { op: 'succeed', after, ballot, next: chosen });
    const isDecided = votes.isMajority || (isShort && votes.isEnoughForEra(writtenOff));
    const list = votes.known ?? (isDecided ? chosen : undefined);
    return list === undefined ? FAILED : { kind: 'decided', list };
  }

  /** Returns false if the promise can't be saved. An unsaved proposal is dropped, so that this node keeps voting. */
  async #save(promised: Promised, isNew: boolean): Promise<boolean> {
    if (isNew) this.#saved = undefined;
    this.#next = promised;
    const isSaved = await this.#memory.promises(promised);
    if (compareLists(this.#next.after, promised.after) !== 0) return isSaved;
    if (isSaved) this.#saved = promised.accepted;
    else this.#next = { ...this.#next, accepted: this.#saved };
    if (!isSaved) void this.#memory.promises(this.#next);
    return isSaved;
  }

  #mayElect(after: ListName): boolean {
    const { list } = this.#peers.voters;
    if (after.number > 0) return list !== undefined && compareLists(list, after) === 0 && !this.#view.isLearning;
    if (list !== undefined) return list.era.losses < after.era.losses && this.#view.isLost;
    // A stopping node stays only for an election that it has already joined.
    return this.#view.mayBegin && (!this.#view.isLeaving || this.isElectingFirst);
  }

  /** Resolves as soon as a majority agrees, a node reports a later list, or all nodes have answered. */
  #ask(before: VoterList | undefined, question: Question): Promise<Votes> {
    const { self, voters } = this.#peers;
    const nodes = before === undefined ? voters.replicasIn(self.enclave) : voters.nodesOf(electorsOf(before));
    const running = nodes.filter(isUp);
    const votes = new Votes(before, question.ballot, nodes.length);
    let open = running.length;
    return new Promise((resolve) => {
      const count = (node: Counted, reply: SuccessionReply | undefined): void => {
        if (reply?.promised) this.#ports.clock.follow(reply.promised);
        votes.add(node, reply);
        if (--open === 0 || votes.known !== undefined || votes.isMajority) resolve(votes);
      };
      for (const node of running) void this.#askOne(node, question).then((reply) => count(node, reply));
      if (open === 0) resolve(votes);
    });
  }

  async #askOne(node: Counted, question: Question): Promise<SuccessionReply | undefined> {
    if (node === 'self') return this.receive(question);
    if (node === undefined || !supports(node, 'replicaRequests')) return undefined;
    const outcome = await this.#client.ask<'succeed'>(node, question, VOTE_TIMEOUT_MS);
    return outcome.kind === 'ok' ? outcome.answer : undefined;
  }
}

/** A node of an earlier release loses its vote when it restarts. */
function couldAgree(node: Counted, list: VoterList | undefined): boolean {
  if (typeof node !== 'object' || supports(node, 'lists')) return true;
  return node.extension !== undefined && isIn(list?.voters ?? [], node.extension);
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
