import type { Belonging } from '../belonging/belonging.js';
import { countsForQuorum, type Member, speaksExtension } from '../membership/member.js';
import type { MemberTable } from '../membership/member-table.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import { type Counter, shuffled, type Uplink } from '../ports/ports.js';
import type { Entry } from '../ports/store.js';
import { within } from '../timers.js';
import { compareVersions, isDeletion, type Version } from '../version.js';
import type { ConditionalWriter } from '../voting/conditional-writer.js';
import { forwards, type QuorumOptions, readQuorumSize } from './quorum.js';
import type { Applier } from './receiver.js';
import type { Repair } from './repair.js';
import type { ReplicaClient } from './replica-client.js';
import type { ReplicaReply } from './requests.js';

/** Most reads that ask other replicas at a time. */
export const MAX_PENDING_READS = 1000;

const NO_VOTERS = "no majority of the voters answers, or this node doesn't know them yet";
const CATCHING_UP = 'a replica is still catching up, and another does not answer';

/**
 * - `found`: the newest version that the quorum knows.
 * - `absent`: the quorum knows none, or the newest, `version`, has expired or was deleted.
 * - `unreached`: too few replicas answered in time, or there are too few. `why` is set if the numbers don't explain it.
 * - `overloaded`: too many reads are waiting.
 */
export type ReadOutcome =
  | { readonly kind: 'found'; readonly entry: Entry }
  | { readonly kind: 'absent'; readonly version?: Version | undefined }
  | { readonly kind: 'overloaded' }
  | { readonly kind: 'unreached'; readonly answered: number; readonly needed: number; readonly why?: string };

type Known = Extract<ReadOutcome, { readonly kind: 'found' | 'absent' }>;

/** Knows what voters have decided. */
export type Decisions = Pick<ConditionalWriter, 'recall'>;

type Arrival = Pick<Belonging, 'arrival' | 'mayBeAlone' | 'isSettled' | 'settled'>;

/** A read under way. */
interface Round {
  readonly key: string;
  readonly reading: Reading;
  /** Rises if a member counts more replicas than this node does. */
  needed: number;
  /** Whether a live member can't be asked, or hasn't answered. */
  hasGaps: boolean;
  /** Members that may still be asked, taken from the end. */
  readonly waiting: Member[];
  readonly deadlineMs: number;
  readonly askTimeoutMs: number;
  readonly settle: (failure: ReadOutcome | undefined) => void;
  /** Questions under way. */
  open: number;
}

/**
 * Reads the newest version of a key that a quorum of replicas knows, so that it sees every write that was answered
 * with 201. Replicas that turn out to be behind are brought up to date: this node at once, the others after the
 * answer.
 *
 * A replica that is still catching up may have lost a write in its restart. Its answer counts only if every live member
 * has answered: for this key, that is as good as having caught up.
 */
export class QuorumReader {
  readonly #ports: GossipPorts;
  readonly #options: QuorumOptions;
  readonly #members: MemberTable;
  readonly #client: ReplicaClient;
  readonly #applier: Applier;
  readonly #decisions: Decisions;
  readonly #belonging: Arrival;
  readonly #progress: Pick<Repair, 'hasCaughtUp'>;
  readonly #outcomes: Readonly<Record<ReadOutcome['kind'], Counter>>;
  readonly #repaired: Counter;
  #uplink: Uplink | undefined;
  #pending = 0;

  /**
   * @param belonging reads wait for its word: this node does not take itself for the only replica before
   */
  constructor(
    ports: GossipPorts,
    options: QuorumOptions,
    members: MemberTable,
    client: ReplicaClient,
    applier: Applier,
    decisions: Decisions,
    belonging: Arrival,
    progress: Pick<Repair, 'hasCaughtUp'>,
  ) {
    this.#progress = progress;
    this.#ports = ports;
    this.#options = options;
    this.#members = members;
    this.#client = client;
    this.#applier = applier;
    this.#decisions = decisions;
    this.#belonging = belonging;
    const { metrics } = ports;
    const outcome = (name: ReadOutcome['kind']) =>
      metrics.counter('repram_quorum_reads_total', 'Reads of clients on quorum, by outcome.', { outcome: name });
    this.#outcomes = {
      found: outcome('found'),
      absent: outcome('absent'),
      unreached: outcome('unreached'),
      overloaded: outcome('overloaded'),
    };
    this.#repaired = metrics.counter(
      'repram_read_repairs_total',
      'Entries given to replicas that a read on quorum found behind.',
    );
    metrics.gauge('repram_quorum_reads_pending', 'Reads that ask other replicas.', () => this.#pending);
  }

  /** This node is no member any more. From now on its reads on quorum reach the members through the uplink. */
  goThrough(uplink: Uplink): void {
    this.#uplink = uplink;
  }

  /** Never rejects. */
  async read(key: string): Promise<ReadOutcome> {
    const outcome = await this.#read(key);
    this.#outcomes[outcome.kind].inc();
    return outcome;
  }

  async #read(key: string): Promise<ReadOutcome> {
    if (this.#pending >= MAX_PENDING_READS) return { kind: 'overloaded' };
    this.#pending++;
    await this.#belonging.arrival(this.#options.timeoutMs);
    const uplink = this.#uplink;
    const outcome = uplink === undefined ? await this.#askAll(key) : await this.#askUplink(uplink, key);
    this.#pending--;
    return outcome;
  }

  /** What voters have decided may not have come to the replicas yet. */
  async #askAll(key: string): Promise<ReadOutcome> {
    const { isSettled, mayBeAlone, settled } = this.#belonging;
    // A node without seeds listens for a moment, because it may be a restarted member of a cluster.
    if (!isSettled && mayBeAlone) await within(this.#ports.clock, settled, this.#options.timeoutMs);
    const [outcome, recalled] = await Promise.all([this.#ask(key), this.#decisions.recall(key)]);
    if (outcome.kind !== 'found' && outcome.kind !== 'absent') return outcome;
    if (recalled === 'undecided') return { kind: 'unreached', answered: 0, needed: 1, why: NO_VOTERS };
    if (recalled?.version === undefined) return outcome;
    const version = versionIn(outcome);
    const order = version === undefined ? -1 : compareVersions(version, recalled.version);
    // A replica may find that the value has expired before the voters do, who are right.
    if (order > 0 || (order === 0 && outcome.kind === 'found')) return outcome;
    const { entry } = recalled;
    return entry === undefined ? { kind: 'absent', version: recalled.version } : { kind: 'found', entry };
  }

  /**
   * Asks all of up to ten peers, as a write is sent to all. Of more peers, it asks as many at random as the quorum
   * takes. Older nodes cannot be asked, and do not count.
   */
  async #ask(key: string): Promise<ReadOutcome> {
    const members = this.#members;
    const { replication, timeoutMs } = this.#options;
    const peers = members.enclavePeers();
    const others = readQuorumSize(members.replicaCount(), replication) - members.ownCopies;
    const needed = members.ownCopies + (this.#belonging.mayBeAlone ? others : Math.max(1, others));
    const askable = peers.filter((member) => countsForQuorum(member) && speaksExtension(member));
    const reading = new Reading(this.#ports.store.lastVersion(key), members.ownCopies, this.#progress.hasCaughtUp);
    if (needed === members.ownCopies) return this.#conclude(key, reading);
    if (askable.length + members.ownCopies < needed) return { kind: 'unreached', answered: reading.answered, needed };
    const asksSome = forwards(peers.length);
    const failure = await new Promise<ReadOutcome | undefined>((settle) => {
      void this.#poll(asksSome ? needed : askable.length, {
        key,
        reading,
        needed,
        hasGaps: peers.some((member) => !member.verified && speaksExtension(member)),
        settle,
        waiting: asksSome ? shuffled(this.#ports.rng, askable) : [...askable],
        deadlineMs: this.#ports.clock.monotonicMs() + timeoutMs,
        // A silent member must leave time to ask another.
        askTimeoutMs: asksSome ? timeoutMs / 2 : timeoutMs,
        open: 0,
      });
    });
    return failure ?? this.#conclude(key, reading);
  }

  /** What a quorum of the mesh knows, or this node's own copy where that is newer: it may be on its way there. */
  async #askUplink(uplink: Uplink, key: string): Promise<ReadOutcome> {
    const { store } = this.#ports;
    const outcome = await uplink.read(key);
    if (outcome.kind !== 'found' && outcome.kind !== 'absent') return outcome;
    if (outcome.kind === 'found') this.#applier.merge(outcome.entry);
    const [held, version] = [store.entry(key), versionIn(outcome)];
    if (held && (version === undefined || compareVersions(held.version, version) > 0)) return outcomeOf(held);
    // Parents of former versions take a deletion for a value.
    return outcome.kind === 'found' ? outcomeOf(outcome.entry) : outcome;
  }

  /** Asks `width` members at a time, another one for each that fails. Repairs once all have answered. */
  async #poll(width: number, round: Round): Promise<void> {
    round.open = Math.min(width, round.waiting.length);
    await Promise.all(Array.from({ length: round.open }, () => this.#askOne(round)));
    this.#repair(round);
  }

  /** Asks one member after the other, until the answers and the other open questions can make the quorum. */
  async #askOne(round: Round): Promise<void> {
    const { reading, waiting } = round;
    for (let member = waiting.pop(); member !== undefined; member = waiting.pop()) {
      const hasAnswered = await this.#askMember(round, member);
      round.hasGaps ||= !hasAnswered;
      const otherQuestions = round.open - 1;
      if (hasAnswered && reading.caughtUp + otherQuestions >= round.needed) break;
    }
    round.open--;
    const { needed, open, hasGaps } = round;
    const { caughtUp, answered } = reading;
    const haveAllAnswered = open === 0 && waiting.length === 0 && !hasGaps;
    if (caughtUp >= needed || (haveAllAnswered && answered >= needed)) round.settle(undefined);
    else if (answered + open + waiting.length < needed) round.settle({ kind: 'unreached', answered, needed });
    else if (open === 0) round.settle({ kind: 'unreached', answered, needed, why: CATCHING_UP });
  }

  /** Returns whether the member has answered in time. */
  async #askMember(round: Round, member: Member): Promise<boolean> {
    const { key, reading } = round;
    const remainingMs = round.deadlineMs - this.#ports.clock.monotonicMs();
    if (remainingMs <= 0) return false;
    const held = reading.known;
    const question = { op: 'read', key, ...(held && { held }) } as const;
    const outcome = await this.#client.ask(member, question, Math.min(remainingMs, round.askTimeoutMs));
    if (outcome.kind !== 'ok') return false;
    reading.add(member, outcome.answer);
    round.needed = Math.max(round.needed, readQuorumSize(outcome.answer.replicas ?? 0, this.#options.replication));
    return true;
  }

  /** Merges a newer version first. Where this node has no capacity for it, the client gets it as it came. */
  #conclude(key: string, reading: Reading): ReadOutcome {
    const entry = this.#newestOf(key, reading);
    return entry === undefined ? { kind: 'absent', version: reading.newest } : outcomeOf(entry);
  }

  /** The entry of the newest known version; `undefined` where there is none, or it has expired. */
  #newestOf(key: string, reading: Reading): Entry | undefined {
    const { newest, entry: found, expiredMs } = reading;
    const { store, clock } = this.#ports;
    if (found !== undefined) this.#applier.merge(found);
    else if (newest !== undefined && expiredMs !== undefined)
      this.#applier.mergeExpired({ key, version: newest, expiresAtMs: expiredMs });
    const held = store.entry(key);
    if (newest === undefined || held === undefined) return stillAlive(found, clock.nowMs());
    return compareVersions(held.version, newest) >= 0 ? held : stillAlive(found, clock.nowMs());
  }

  #repair({ key, reading }: Round): void {
    const entry = this.#newestOf(key, reading);
    if (entry === undefined) return;
    for (const member of reading.lacking(entry.version)) {
      this.#repaired.inc();
      void this.#client.ask(member, { op: 'give', entries: [entry] }, this.#options.timeoutMs);
    }
  }
}

/** A deletion is nothing to whoever reads. */
function outcomeOf(entry: Entry): Known {
  return isDeletion(entry.version) ? { kind: 'absent', version: entry.version } : { kind: 'found', entry };
}

function versionIn(outcome: Known): Version | undefined {
  return outcome.kind === 'found' ? outcome.entry.version : outcome.version;
}

function stillAlive(entry: Entry | undefined, nowMs: number): Entry | undefined {
  return entry !== undefined && nowMs < entry.expiresAtMs ? entry : undefined;
}

/** What the replicas that have answered know of one key. */
class Reading {
  readonly #own: Version | undefined;
  readonly #ownCopies: 0 | 1;
  #caughtUp: number;
  /** The newest version that any replica knows so far, and its entry if another replica gave it. */
  #newest: Version | undefined;
  #entry: Entry | undefined;
  #expiredMs: number | undefined;
  /** One for each member that answered. Bounded by the enclave. */
  readonly #copies: { readonly member: Member; readonly version: Version | undefined }[] = [];

  /**
   * @param own the version this node knows of
   * @param ownCopies whether this node itself counts
   */
  constructor(own: Version | undefined, ownCopies: 0 | 1, hasCaughtUp: boolean) {
    this.#caughtUp = hasCaughtUp ? ownCopies : 0;
    this.#own = own;
    this.#ownCopies = ownCopies;
    this.#newest = own;
  }

  /** Replicas that have answered, this node included where it counts. */
  get answered(): number {
    return this.#copies.length + this.#ownCopies;
  }

  /** How many of them have caught up since their start. */
  get caughtUp(): number {
    return this.#caughtUp;
  }

  get newest(): Version | undefined {
    return this.#newest;
  }

  /**
   * The version that the next replicas need not send again. Never one that has expired elsewhere: the next replica
   * may still hold it.
   */
  get known(): Version | undefined {
    return this.#entry?.version ?? this.#own;
  }

  /**
   * The entry of the newest version, if another replica gave it. A newer version without its entry has expired where
   * it came from.
   */
  get entry(): Entry | undefined {
    return this.#entry;
  }

  /** When the newest version expired on the replica that told of it. Nodes of former versions do not say so. */
  get expiredMs(): number | undefined {
    return this.#expiredMs;
  }

  add(member: Member, { entry, version: known, expiredMs, isCatchingUp }: ReplicaReply<'read'>): void {
    if (!isCatchingUp) this.#caughtUp++;
    const version = entry?.version ?? known;
    this.#copies.push({ member, version });
    if (version === undefined) return;
    const order = this.#newest === undefined ? 1 : compareVersions(version, this.#newest);
    // Of one version that has expired on one replica and lives on another, the one that gives its entry is right.
    if (order < 0 || (order === 0 && entry === undefined)) return;
    this.#newest = version;
    this.#entry = entry;
    this.#expiredMs = expiredMs;
  }

  /** The members that answered and know only older versions. */
  lacking(version: Version): readonly Member[] {
    return this.#copies.filter((copy) => isOlder(copy.version, version)).map(({ member }) => member);
  }
}

function isOlder(known: Version | undefined, version: Version): boolean {
  return known === undefined || compareVersions(known, version) < 0;
}
