import type { Entry } from '../basics/entry.js';
import { MAX_VALUE_BYTES } from '../basics/limits.js';
import { isReservedKey } from '../basics/reserved-keys.js';
import { compareVersions } from '../basics/version.js';
import { isGone, mayBeProcessOf } from '../gossip/peers/member.js';
import type { Peers } from '../gossip/peers/peers.js';
import { isForeign } from '../gossip/peers/self.js';
import { maySayAbsent } from '../gossip/state/node-state.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import { counters, countersBy } from '../ports/ports.js';
import type { Store } from '../ports/store.js';
import { sameDigest } from '../wire/key-space.js';
import { NO_PURGES } from '../wire/purge-stamp.js';
import type {
  Delivery,
  HeldKey,
  QuestionOf,
  ReplicaAnswer,
  ReplicaOp,
  ReplicaReply,
  ReplicaRequest,
} from '../wire/requests.js';
import type { Cover } from '../wire/voter-list.js';
import { ownKeys } from './member-lookups.js';
import { entryCost, MAX_PAGE_BYTES } from './pages.js';
import type { Purger } from './purge/purger.js';
import { isBehind } from './purge/rule.js';
import { type OpenVotes, voterPage } from './quorum-lister.js';
import type { Applier } from './receiving/receiver.js';
import { type LocalReplica, livesUnder, walkLeaves } from './repair/local-replica.js';
import { UnsentChanges } from './repair/unsent-changes.js';
import type { LaterReply, VolunteerRequests } from './volunteer-requests.js';

/** Maximum number of entries scanned or returned for one reply. */
const MAX_ENTRIES = 4096;
/** Overhead of one listed key in bytes, excluding the key itself. */
const LISTED_COST = 64;

/** The requests that a removed node needs to hand over its values. None of them returns values. */
const OF_REMOVED: ReadonlySet<ReplicaOp> = new Set(['digest', 'leaves', 'list', 'give']);

/** The requests that replicas use to find and fetch missing entries. */
type RepairOp = Exclude<ReplicaOp, 'read' | 'keys' | 'give' | 'purge' | 'job' | VoteOp>;

type VoteOp = 'vote' | 'change' | 'voters' | 'succeed' | 'learn';

/** Handles requests between voters. */
export interface VoteAnswers {
  /** Set if this node's answer counts for a quorum read. */
  readonly cover: Cover | undefined;
  readonly acceptor: { receive(step: ReplicaRequest<'vote'>): ReplicaReply<'vote'> | Promise<ReplicaReply<'vote'>> };
  receiveList(question: QuestionOf<'voters'>): ReplicaReply<'voters'>;
  receiveSuccession(question: QuestionOf<'succeed'>): Promise<ReplicaReply<'succeed'>>;
  receiveLearner(question: ReplicaRequest<'learn'>): ReplicaReply<'learn'>;
}

/**
 * - `ok`: the request was answered.
 * - `foreign`: the sender is in another enclave or cluster and must not see this data.
 * - `stranger`: the sender is unknown or no longer a member. It may retry once it has introduced itself.
 * - `early`: the sender isn't a root, and the request has a time from the future.
 */
export type ReplicaReceipt =
  | { readonly kind: 'ok'; readonly answer: ReplicaAnswer }
  | { readonly kind: 'foreign' | 'stranger' | 'early' };

export interface JobSender {
  readonly isAttached: boolean;
  readonly protocol: number;
}

interface HandlerParts {
  readonly peers: Peers;
  readonly applier: Applier;
  readonly local: LocalReplica;
  readonly voting: { readonly adopter: VoteAnswers; readonly openVotes: OpenVotes };
  readonly volunteers: VolunteerRequests;
  readonly purger: Purger;
}

/**
 * Serves the replica channel. It checks that the sender is a member of the enclave, answers `read` and `give` itself,
 * and passes other requests to `RepairAnswers` or the voters.
 */
export class ReplicaHandler {
  /** Runs another node's call on a counter or a queue. Never rejects. */
  onJob: ((request: ReplicaRequest<'job'>, sender: JobSender) => Promise<ReplicaReply<'job'>>) | undefined;
  readonly #clock: ClusterClock;
  readonly #store: Store;
  readonly #parts: HandlerParts;
  readonly #repair: RepairAnswers;
  readonly #unsent: UnsentChanges;
  readonly #asked;
  readonly #counters;

  constructor(ports: ClusterPorts, parts: HandlerParts) {
    this.#clock = ports.clock;
    this.#store = ports.store;
    this.#parts = parts;
    this.#repair = new RepairAnswers(ports.clock, parts.local);
    this.#unsent = new UnsentChanges(ports, parts.applier);
    this.#asked = countersBy(ports.metrics, {
      name: 'repram_replica_questions_total',
      help: 'Requests from other replicas that were answered.',
      label: 'op',
      values: [
        'read',
        'keys',
        'give',
        'purge',
        'digest',
        'leaves',
        'list',
        'fetch',
        'pull',
        'vote',
        'change',
        'job',
        'voters',
        'succeed',
        'learn',
      ],
    });
    this.#counters = counters(ports.metrics, {
      repram_replica_questions_refused_total:
        'Replica requests rejected because the sender is not a member of this enclave.',
    });
  }

  /**
   * Returns a promise only for a job, or for a vote that has to be saved first. Never throws or rejects.
   *
   * @param address the client address that the request came from
   */
  receive(request: ReplicaRequest, address = ''): ReplicaReceipt | Promise<ReplicaReceipt> {
    const { self, members } = this.#parts.peers;
    const { enclave } = self;
    const asker = members.get(request.from);
    const isElsewhere = request.enclave !== enclave || (asker !== undefined && asker.enclave !== enclave);
    const isRefused = isElsewhere || isForeign(self, request);
    const isMember = asker !== undefined && !isGone(asker) && mayBeProcessOf(asker, request.instance);
    if (isRefused || !(isMember || this.#isParting(request))) {
      this.#counters.repram_replica_questions_refused_total.inc();
      return { kind: isRefused ? 'foreign' : 'stranger' };
    }
    members.heard(request.from);
    const isTrusted = !members.roots.isOpen || asker?.isRoot;
    const mayVote = isMember && !asker.isNonVoting;
    const { purges } = this.#parts.applier;
    if (mayVote) purges.hear(request.purges);
    purges.unconfirmed.exposeAll();
    const reply = isTrusted
      ? this.#dispatch(request)
      : this.#parts.volunteers.receive(request, { address, mayVote }, (allowed) => this.#dispatch(allowed));
    if (reply === 'early') return { kind: reply };
    return reply instanceof Promise ? reply.then((later) => this.#answer(later)) : this.#answer(reply);
  }

  #dispatch(request: ReplicaRequest): LaterReply {
    if (request.op === 'job' && this.onJob) {
      const { protocol = 0 } = this.#parts.peers.members.get(request.from) ?? {};
      return this.onJob(request, { isAttached: false, protocol });
    }
    if (request.op === 'purge') return this.#parts.purger.receive(request);
    if (request.op === 'vote')
      return this.#isUnaware(request) ? { op: 'vote' } : this.#parts.voting.adopter.acceptor.receive(request);
    return request.op === 'succeed' ? this.#parts.voting.adopter.receiveSuccession(request) : this.#replyTo(request);
  }

  /** A proposer that doesn't know that it has missed a purge may build on a deleted value. The reply tells it. */
  #isUnaware({ purges }: ReplicaRequest): boolean {
    return purges !== undefined && !isBehind(purges) && isBehind(purges, this.#parts.applier.purges.stamp);
  }

  /**
   * Whether this is a handover request from a removed node. A node removed before this one joined is known only by its
   * tombstone.
   */
  #isParting({ from, op }: ReplicaRequest): boolean {
    return this.#parts.peers.members.isRemoved(from) && OF_REMOVED.has(op);
  }

  /** Answers an attached node, which may send requests although it isn't a member. Never throws. */
  receiveOfAttached(request: ReplicaRequest): ReplicaReceipt {
    if (request.enclave !== this.#parts.peers.self.enclave) {
      this.#counters.repram_replica_questions_refused_total.inc();
      return { kind: 'foreign' };
    }
    this.#parts.applier.purges.unconfirmed.exposeAll();
    if (request.op === 'digest') return this.#answer(this.#digestForAttached(request));
    return this.#answer(request.op === 'give' ? this.#giveOfAttached(request) : this.#replyTo(request));
  }

  #digestForAttached(request: ReplicaRequest<'digest'>): ReplicaReply<'digest'> {
    const { copyBytes: bytes, maxBytes } = this.#store;
    return {
      ...(request.since === undefined ? this.#repair.answer(request) : this.#unsent.since(request.since)),
      ...this.#admission,
      ...this.#progress,
      op: 'digest',
      bytes,
      ...(Number.isSafeInteger(maxBytes) && { maxBytes }),
    };
  }

  /**
   * Ignores an attached node's copies of tasks, which may have been finished while it was away. They count as taken,
   * or the sender would take this node for full and hold back its other values.
   */
  #giveOfAttached({ op, entries, expired = [], purges }: QuestionOf<'give'>): ReplicaReply<'give'> {
    const values = entries.filter(({ key }) => !isReservedKey(key));
    const told = expired.filter(({ key }) => !isReservedKey(key));
    const reply = this.#give({ op, entries: values, purges, expired: told });
    return { ...reply, taken: reply.taken + entries.length - values.length };
  }

  #answer(reply: ReplicaReply): ReplicaReceipt {
    const { id, instance } = this.#parts.peers.self;
    const purges = this.#parts.applier.purges.stamp;
    this.#asked[reply.op].inc();
    return { kind: 'ok', answer: Object.assign(this.#clock.sent(), { from: id, instance, purges }, reply) };
  }

  #read(question: ReplicaRequest<'read'>): ReplicaReply<'read'> {
    const { members, voterTable } = this.#parts.peers;
    const { cover } = this.#parts.voting.adopter;
    const newer = this.#parts.applier.missedWrites.newerVersionOf(question.key);
    return {
      ...this.#admission,
      ...this.#copyOf(question),
      ...(newer && { newer }),
      replicas: members.replicaCount(),
      witness: voterTable.witness,
      ...this.#progress,
      ...(cover && { cover }),
    };
  }

  get #progress(): { readonly isCatchingUp?: true } {
    return this.#parts.peers.state.now.hasCaughtUp ? {} : { isCatchingUp: true };
  }

  get #admission(): { readonly mayLack?: true } {
    const { now } = this.#parts.peers.state;
    return maySayAbsent(now) && !now.isBehind ? {} : { mayLack: true };
  }

  #keys(question: QuestionOf<'keys'>): ReplicaReply<'keys'> {
    const { cover } = this.#parts.voting.adopter;
    const own = {
      op: 'keys',
      witness: this.#parts.peers.voterTable.witness,
      ...(cover && { cover }),
      ...this.#admission,
    } as const;
    if (question.isCurrent) return { ...own, ...voterPage(this.#store, this.#parts.voting.openVotes, question) };
    const { keys, nextCursor: cursor } = ownKeys(this.#store, question);
    return { ...own, keys, ...(cursor !== undefined && { cursor }) };
  }

  #copyOf({ key, held }: ReplicaRequest<'read'>): ReplicaReply<'read'> {
    const entry = this.#store.entry(key);
    if (entry !== undefined && (held === undefined || compareVersions(entry.version, held) > 0))
      return { op: 'read', entry };
    const expired = this.#store.expired(key);
    if (expired !== undefined) return { op: 'read', version: expired.version, expiredMs: expired.expiresAtMs };
    const version = this.#store.lastVersion(key);
    return { op: 'read', ...(version && { version }) };
  }

  #give({ entries, expired: told = [], purges = NO_PURGES }: QuestionOf<'give'>): ReplicaReply<'give'> {
    for (const version of told) this.#parts.applier.mergeExpired(version, purges);
    const outcomes = entries.map((entry) => this.#parts.applier.merge(entry, purges));
    const taken = outcomes.filter((outcome) => outcome !== 'full').length;
    const stored = outcomes.filter((outcome) => outcome === 'stored').length;
    const expired = this.#parts.local.expiredSince(entries);
    const pauseMs = this.#parts.local.took(entries);
    return { op: 'give', taken, stored, ...(expired.length > 0 && { expired }), ...(pauseMs > 0 && { pauseMs }) };
  }

  #replyTo(question: ReplicaRequest): ReplicaReply {
    switch (question.op) {
      case 'read':
        return this.#read(question);
      case 'keys':
        return this.#keys(question);
      case 'digest':
        return { ...this.#repair.answer(question), ...this.#admission, ...this.#progress };
      case 'give':
        return this.#give(question);
      case 'change':
        return { op: 'change', outcome: { kind: 'undecided', why: 'members must contact the voters directly' } };
      case 'voters':
        return this.#parts.voting.adopter.receiveList(question);
      case 'job':
      case 'purge':
      case 'vote':
      case 'succeed':
        // Attached nodes neither propose values nor have a say in the list or in purges.
        return { op: question.op };
      case 'learn':
        return this.#parts.voting.adopter.receiveLearner(question);
      default:
        return this.#repair.answer(question);
    }
  }
}

/**
 * Answers anti-entropy requests from other replicas. Replies are limited in size, and include a cursor if there is
 * more.
 */
export class RepairAnswers {
  readonly #clock: ClusterClock;
  readonly #local: LocalReplica;
  readonly #store: Store;

  constructor(clock: ClusterClock, local: LocalReplica) {
    this.#clock = clock;
    this.#local = local;
    this.#store = local.store;
  }

  answer(question: QuestionOf<RepairOp>): ReplicaReply<RepairOp> {
    switch (question.op) {
      case 'digest':
        return this.#digest(question);
      case 'leaves':
        return this.#leaves(question);
      case 'list':
        return this.#list(question);
      case 'fetch':
        return this.#fetch(question);
      case 'pull':
        return this.#pull(question);
    }
  }

  #digest({ root }: QuestionOf<'digest'>): ReplicaReply<'digest'> {
    const { inventory } = this.#store;
    return { op: 'digest', ...(!sameDigest(root, inventory.root(), 0) && { branches: inventory.branches() }) };
  }

  #leaves({ branches }: QuestionOf<'leaves'>): ReplicaReply<'leaves'> {
    return { op: 'leaves', leaves: this.#store.inventory.leaves(branches), ...this.#local.terms };
  }

  #list(question: QuestionOf<'list'>): ReplicaReply<'list'> {
    const { entries, next } = this.#page(question, ({ key }) => LISTED_COST + key.length);
    const nowMs = this.#clock.nowMs();
    const items = entries.map((entry): HeldKey => {
      const { key, version, bytes, keptUntilMs } = entry;
      const held = { key, version, bytes: bytes.byteLength };
      if (!livesUnder(question, entry, nowMs)) return { ...held, gone: true };
      return keptUntilMs === undefined ? held : { ...held, keptMs: keptUntilMs - nowMs };
    });
    return { op: 'list', items, ...next };
  }

  /** Omits unknown keys, and entries that don't fit in the reply. */
  #fetch(question: QuestionOf<'fetch'>): ReplicaReply<'fetch'> {
    const entries: Entry[] = [];
    let bytes = 0;
    for (const key of question.keys) {
      const entry = this.#store.entryOrMarker(key);
      if (entry === undefined) continue;
      bytes += wireCost(entry);
      if (entries.length > 0 && bytes > MAX_PAGE_BYTES) break;
      entries.push(entry);
    }
    const pauseMs = this.#isBulk(question) ? 0 : this.#local.sent(entries);
    return { op: 'fetch', entries, ...(pauseMs > 0 && { pauseMs }) };
  }

  /** If the bandwidth is used up, returns no entries and the same cursor, which tells the sender to wait. */
  #pull(question: QuestionOf<'pull'>): ReplicaReply<'pull'> {
    const { cursor, capacity = MAX_VALUE_BYTES } = question;
    const isBulk = this.#isBulk(question);
    if (cursor !== undefined && !isBulk && !this.#local.maySend) return { op: 'pull', entries: [], cursor };
    let longer = false as boolean;
    const { entries, next } = this.#page(question, isBulk ? bulkCost : wireCost, (entry) => {
      const lives = livesUnder(question, entry, this.#clock.nowMs());
      const fits = entry.bytes.byteLength <= capacity;
      longer ||= lives && !fits;
      return lives && fits;
    });
    if (!isBulk) this.#local.sent(entries);
    return {
      op: 'pull',
      entries,
      ...next,
      ...(longer && ({ longer: true } as const)),
    };
  }

  #isBulk({ isBulk }: Delivery): boolean {
    return isBulk === true && this.#local.allowsBulk;
  }

  /**
   * Returns one batch of the entries selected by `isTaken`, with a cursor if there are more. A single oversized entry
   * is still returned.
   */
  #page(
    { leaves, cursor }: { readonly leaves: readonly number[]; readonly cursor?: string },
    cost: (entry: Entry) => number,
    isTaken: (entry: Entry) => boolean = () => true,
  ): { readonly entries: readonly Entry[]; readonly next?: { readonly cursor: string } } {
    const entries: Entry[] = [];
    let bytes = 0;
    let looks = 0;
    let last = '';
    for (const entry of walkLeaves(this.#store.inventory, leaves, cursor)) {
      const entryBytes = isTaken(entry) ? cost(entry) : 0;
      const isFull = entries.length > 0 && bytes + entryBytes > MAX_PAGE_BYTES;
      if (isFull || looks++ === MAX_ENTRIES) return { entries, next: { cursor: last } };
      if (entryBytes > 0) entries.push(entry);
      bytes += entryBytes;
      last = entry.key;
    }
    return { entries };
  }
}

function wireCost({ key, bytes }: Entry): number {
  return entryCost(key, bytes.byteLength);
}

/** Values count a quarter in a bulk reply. Each entry's overhead counts in full, because storing it blocks the node. */
function bulkCost({ key, bytes }: Entry): number {
  return entryCost(key, bytes.byteLength / 4);
}
