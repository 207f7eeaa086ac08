import type { Entry } from '../basics/entry.js';
import { majorityOf } from '../basics/majority.js';
import { compareKeys } from '../basics/text.js';
import { compareVersions, isDeletion, type Version } from '../basics/version.js';
import type { Formation } from '../formation/formation.js';
import { type Member, supports } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import type { Counted } from '../peers/voter-table.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import { countersBy, shuffled } from '../ports/ports.js';
import type { KeyPage } from '../ports/store.js';
import type { Uplink } from '../ports/uplink.js';
import type { QuestionOf, ReplicaReply } from '../wire/requests.js';
import { type Cover, haveAllValues } from '../wire/voter-list.js';
import type { Quorums } from './quorums.js';
import type { Repair } from './repair/repair.js';
import type { ReplicaClient } from './replica-client.js';

/** Maximum number of concurrent lookups. */
export const MAX_PENDING_LOOKUPS = 1000;
/** How long one member has to answer. */
const ASK_MS = 1000;
/** A lookup asks no further member after this time. */
const LOOKUP_MS = 3000;
/** For this long after the start, a lookup waits for the node to find its cluster. A lone node needs 3 s for that. */
const STARTING_MS = 5000;
const AGAIN_MS = 50;
/** Maximum number of keys that one page scans, including those without a value. */
const LOOKS = 8192;

/** This node may lack values, and no other node could answer for it. */
export interface Unsure {
  readonly kind: 'unsure';
  readonly why: string;
}

export type Lookup = { readonly kind: 'found'; readonly entry: Entry } | { readonly kind: 'absent' } | Unsure;

export type Listing = ({ readonly kind: 'listed' } & KeyPage) | Unsure;

type PageQuery = Omit<QuestionOf<'keys'>, 'op'>;

const ABSENT: Lookup = { kind: 'absent' };
const OVERLOADED: Unsure = { kind: 'unsure', why: 'too many reads are waiting for other nodes' };

export interface LookupParts {
  readonly client: ReplicaClient;
  readonly repair: Pick<Repair, 'hasCaughtUp' | 'shortfall'>;
  readonly formation: Pick<Formation, 'isSettled'>;
  readonly voters: {
    readonly awaitsMajority: boolean;
    readonly isJoining: boolean;
    readonly isLacking: boolean;
    readonly cover: Cover | undefined;
  };
  readonly quorums: Pick<Quorums, 'readsAskVoters'>;
  uplink(): Uplink | undefined;
  isUnreachable(): boolean;
}

/**
 * Answers plain reads and listings for a node that may lack values, because it is catching up, full or unreachable.
 * It asks the members one by one, and stops at a member that has all values. It stores no answer: repair does that,
 * within its limits.
 */
export class Lookups {
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #parts: LookupParts;
  readonly #startedMs: number;
  readonly #outcomes;
  /** The id of the last member that lacked nothing. */
  #preferred: string | undefined;
  #pending = 0;

  constructor(ports: GossipPorts, peers: Peers, parts: LookupParts) {
    this.#ports = ports;
    this.#peers = peers;
    this.#parts = parts;
    this.#startedMs = ports.clock.monotonicMs();
    this.#outcomes = countersBy(ports.metrics, {
      name: 'repram_lookups_total',
      help: 'Plain reads and pages of listings for which this node asked others because it may lack values, by outcome.',
      label: 'outcome',
      values: ['found', 'absent', 'listed', 'unsure', 'overloaded'],
    });
  }

  /** Whether a key that is missing from the store doesn't exist. */
  get isSure(): boolean {
    const { repair, voters } = this.#parts;
    const uplink = this.#parts.uplink();
    if (uplink !== undefined) return (!repair.shortfall.isOpen && !uplink.isBehindParent) || uplink.hasNobodyToAsk;
    const hasMissed = repair.shortfall.isOpen || voters.isLacking || this.#parts.isUnreachable();
    return !hasMissed && repair.hasCaughtUp && !voters.awaitsMajority && !voters.isJoining;
  }

  /** Whether to answer a read with what the store has returned for the key. Otherwise, call `find`. */
  trusts(key: string, stored: Entry | undefined): boolean {
    return stored === undefined ? this.isSure : !this.#parts.repair.shortfall.isOutdated(key);
  }

  /** Returns the key's value from the store, or from another node if this one can't trust its store. Never rejects. */
  async find(key: string): Promise<Lookup> {
    const outcome = await this.findCurrent(key);
    // An outdated value is better than none.
    const entry = outcome.kind === 'unsure' ? this.#ports.store.get(key) : undefined;
    return entry ? lookupOf(entry) : outcome;
  }

  /** Like `find`, but doesn't fall back to an outdated value, which a waiting client would mistake for a change. */
  findCurrent(key: string): Promise<Lookup> {
    const { store } = this.#ports;
    const own = (): Lookup | undefined => {
      const entry = store.get(key);
      return this.trusts(key, entry) ? lookupOf(entry) : undefined;
    };
    return this.#run(own, (uplink) => (uplink ? this.#findThrough(uplink, key) : this.#findAmongMembers(key)));
  }

  /** Returns one page of the enclave's keys. Never rejects. */
  keys(query: PageQuery): Promise<Listing> {
    const own = (): Listing | undefined => (this.isSure ? { kind: 'listed', ...this.ownKeys(query) } : undefined);
    return this.#run(own, async (uplink) => {
      const pages = uplink
        ? await uplink.keys(query).then((page) => page && [page])
        : await this.#pagesOfMembers(query);
      return pages && this.#withoutDeleted(joined([...pages, this.ownKeys(query)], query.limit));
    });
  }

  ownKeys({ prefix, cursor, limit }: PageQuery): KeyPage {
    return this.#ports.store.keys({ prefix, limit, looks: LOOKS, ...(cursor !== undefined && { cursor }) });
  }

  /** @param ask resolves with `undefined` if the other nodes couldn't tell */
  async #run<Outcome extends Lookup | Listing>(
    own: () => Outcome | undefined,
    ask: (uplink: Uplink | undefined) => Promise<Outcome | undefined>,
  ): Promise<Outcome | Unsure> {
    const { clock } = this.#ports;
    const known = own();
    if (known !== undefined) return known;
    if (this.#pending >= MAX_PENDING_LOOKUPS) {
      this.#outcomes.overloaded.inc();
      return OVERLOADED;
    }
    this.#pending++;
    let outcome = await ask(this.#parts.uplink());
    while (outcome === undefined && clock.monotonicMs() - this.#startedMs < STARTING_MS) {
      await clock.sleep(AGAIN_MS);
      outcome = own() ?? (await ask(this.#parts.uplink()));
    }
    this.#pending--;
    const result = outcome ?? own() ?? this.#unsure;
    this.#outcomes[result.kind].inc();
    return result;
  }

  get #unsure(): Unsure {
    if (this.#parts.uplink() !== undefined)
      return { kind: 'unsure', why: 'this node may lack values, and has no parent that can tell' };
    if (this.#parts.isUnreachable())
      return { kind: 'unsure', why: 'this node misses writes because its peers cannot reach it; check --address' };
    const lack = this.#parts.repair.shortfall.isOpen ? 'was full or unreachable' : 'has not caught up';
    return { kind: 'unsure', why: `this node ${lack}, and cannot reach a node that has all values` };
  }

  async #findThrough(uplink: Uplink, key: string): Promise<Lookup | undefined> {
    const outcome = await uplink.read(key);
    if (outcome.kind === 'overloaded') return OVERLOADED;
    if (outcome.kind === 'unreached') return undefined;
    if (outcome.kind === 'absent') return this.#newerOf(key, outcome.version, undefined);
    return this.#newerOf(key, outcome.entry.version, outcome.entry);
  }

  async #findAmongMembers(key: string): Promise<Lookup | undefined> {
    const held = this.#ports.store.lastVersion(key);
    let [newest, found]: [typeof held, Entry | undefined] = [held, undefined];
    const isComplete = await this.#askMembers({ op: 'read', key, ...(held && { held }) }, (answer) => {
      const { entry, version = entry?.version } = answer;
      if (version !== undefined && (newest === undefined || compareVersions(version, newest) > 0))
        [newest, found] = [version, entry?.key === key ? entry : undefined];
      return found !== undefined && !isDeletion(found.version);
    });
    return isComplete ? this.#newerOf(key, newest, found) : undefined;
  }

  /** A write may have arrived while this node was asking. A `version` without an entry has expired or was deleted. */
  #newerOf(key: string, version: Version | undefined, found: Entry | undefined): Lookup {
    const { store, clock } = this.#ports;
    const known = store.lastVersion(key);
    const isNewer = version !== undefined && (known === undefined || compareVersions(version, known) > 0);
    const entry = isNewer ? found : store.get(key);
    return entry && !isDeletion(entry.version) && clock.nowMs() < entry.expiresAtMs ? { kind: 'found', entry } : ABSENT;
  }

  async #pagesOfMembers(query: PageQuery): Promise<readonly KeyPage[] | undefined> {
    const pages: KeyPage[] = [];
    const isComplete = await this.#askMembers({ op: 'keys', ...query }, ({ keys, cursor }) => {
      pages.push({ keys, ...(cursor !== undefined && { nextCursor: cursor }) });
      return false;
    });
    return isComplete ? pages : undefined;
  }

  /** Another node may still list a key that this node has just deleted. */
  async #withoutDeleted({ keys, nextCursor }: KeyPage): Promise<Listing> {
    const { store } = this.#ports;
    const kept: string[] = [];
    for (const key of keys) {
      const isDoubtful = store.lastVersion(key) !== undefined && store.get(key) === undefined;
      if (!isDoubtful || (await this.find(key)).kind !== 'absent') kept.push(key);
    }
    return { kind: 'listed', keys: kept, ...(nextCursor !== undefined && { nextCursor }) };
  }

  /**
   * Passes the members' answers to `take`, until it returns true. Resolves with true if that happened, a member lacks
   * nothing, or every running member has answered and no dead one is needed.
   */
  async #askMembers<Op extends 'read' | 'keys'>(
    question: QuestionOf<Op>,
    take: (answer: ReplicaReply<Op>) => boolean,
  ): Promise<boolean> {
    const { clock } = this.#ports;
    const { formation, voters } = this.#parts;
    const endMs = clock.monotonicMs() + LOOKUP_MS;
    let haveAllAnswered = formation.isSettled && !voters.awaitsMajority;
    const covers = [voters.cover];
    for (const member of this.#askingOrder()) {
      if (clock.monotonicMs() >= endMs) return false;
      const answer = await this.#ask(member, question);
      haveAllAnswered &&= answer !== undefined;
      covers.push(answer?.cover);
      if (answer !== undefined && (take(answer) || lacksNothing(answer))) return true;
    }
    return haveAllAnswered && this.#needsNoOthers(covers.filter((cover) => cover !== undefined));
  }

  /** Whether the running nodes together have every confirmed value. `covers` are from the voters among them. */
  #needsNoOthers(covers: readonly Cover[]): boolean {
    const { members, voters } = this.#peers;
    const listed = (this.#parts.quorums.readsAskVoters && voters.list?.voters) || [];
    // A voter that this process has never reached isn't a dead replica.
    const isMissing = (node: Counted): boolean => node === undefined || (node !== 'self' && node.state === 'dead');
    if (!members.hasDeadReplica && !voters.nodesOf(listed).some(isMissing)) return true;
    return listed.length > 0 && haveAllValues(covers, majorityOf(listed.length), listed.length);
  }

  async #ask<Op extends 'read' | 'keys'>(
    member: Member,
    question: QuestionOf<Op>,
  ): Promise<ReplicaReply<Op> | undefined> {
    if (question.op === 'keys' && !supports(member, 'shortfalls')) return undefined;
    const outcome = await this.#parts.client.ask<Op>(member, question, ASK_MS);
    const answer = outcome.kind === 'ok' ? outcome.answer : undefined;
    if (answer !== undefined && lacksNothing(answer)) this.#preferred = member.id;
    else if (this.#preferred === member.id) this.#preferred = undefined;
    return answer;
  }

  /** An earlier release comes late, because it doesn't say if it is full. Older nodes can't be asked at all. */
  #askingOrder(): readonly Member[] {
    const rankOf = (member: Member): number =>
      4 * Number(member.state !== 'alive') +
      2 * Number(!supports(member, 'shortfalls')) +
      Number(member.id !== this.#preferred);
    const askable = this.#peers.members.votingPeers().filter((member) => supports(member, 'replicaRequests'));
    return shuffled(this.#ports.rng, askable).sort((a, b) => rankOf(a) - rankOf(b));
  }
}

function lookupOf(entry: Entry | undefined): Lookup {
  return entry ? { kind: 'found', entry } : ABSENT;
}

function lacksNothing({ mayLack, isCatchingUp }: Pick<ReplicaReply<'read'>, 'mayLack' | 'isCatchingUp'>): boolean {
  return !mayLack && !isCatchingUp;
}

/** Merges pages that start at the same cursor. The result ends where the shortest page ends. */
function joined(pages: readonly KeyPage[], limit: number): KeyPage {
  const [end] = pages.flatMap(({ nextCursor }) => nextCursor ?? []).sort(compareKeys);
  const all = [...new Set(pages.flatMap(({ keys }) => keys))].sort(compareKeys);
  const keys = end === undefined ? all : all.filter((key) => compareKeys(key, end) <= 0);
  const nextCursor = keys.length > limit ? keys[limit - 1] : end;
  return { keys: keys.slice(0, limit), ...(nextCursor !== undefined && { nextCursor }) };
}
