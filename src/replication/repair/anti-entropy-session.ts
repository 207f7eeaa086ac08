import type { Entry } from '../../basics/entry.js';
import { MAX_VALUE_BYTES } from '../../basics/limits.js';
import { isReservedKey } from '../../basics/reserved-keys.js';
import { compareVersions, type Version } from '../../basics/version.js';
import { budgetsOf } from '../../ports/budgets.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { type Rng, randomInt } from '../../ports/ports.js';
import type { Store } from '../../ports/store.js';
import {
  BRANCHES,
  DIGEST_BYTES,
  differingPositions,
  diffLeaves,
  LEAVES_PER_BRANCH,
  leadsOn,
  leafOf,
} from '../../wire/key-space.js';
import { NO_PURGES, type PurgeStamp } from '../../wire/purge-stamp.js';
import type {
  Delivery,
  ExpiredKey,
  HeldKey,
  KeyVersion,
  Pause,
  QuestionOf,
  ReplicaOp,
  ReplicaReply,
  Terms,
} from '../../wire/requests.js';
import { batches, costOf, entryCost } from '../pages.js';
import { LARGE_VALUE_BYTES } from './arrivals.js';
import { CopyWindow } from './copy-window.js';
import { type LocalReplica, livesUnder, MAX_PAUSE_MS, walkLeaves } from './local-replica.js';
import { MissedPurges } from './missed-purges.js';

/**
 * - `equal`: nothing differs, except perhaps recent writes that are still in flight.
 * - `repaired`: the comparison finished, and some entries were transferred.
 * - `differs`: the comparison finished, but the differing entries could not be transferred.
 * - `failed`: the peer stopped answering, or this node is stopping. Entries already transferred are kept.
 */
export type SessionOutcome = 'equal' | 'repaired' | 'differs' | 'failed';

/**
 * Sends a request to the peer. On failure or timeout, resolves with `undefined` and passes a readable reason to
 * `tellWhy`. `bytes` is the size of the entries in the request and reply, and extends the timeout. Never rejects.
 */
export type AskReplica = <Op extends ReplicaOp>(
  question: QuestionOf<Op>,
  bytes?: number,
  tellWhy?: (reason: string) => void,
) => Promise<ReplicaReply<Op> | undefined>;

/** Restricts a session to one direction: `take` only receives entries, `give` only sends them. */
export type OneWay = 'take' | 'give';

export interface SessionOptions {
  readonly signal: AbortSignal;
  /** Set if the peer has no say in purges. */
  readonly ignoresPurges?: boolean | undefined;
  /**
   * Minimum age of a write before it is transferred, in milliseconds. Leave it at `SETTLING_MS` unless no writes can be
   * in flight.
   */
  readonly settlingMs?: number;
  readonly only?: OneWay | undefined;
  /** See `Delivery.isBulk`. */
  readonly isBulk?: boolean;
  /** While this returns true, no entries are sent, because they may already be queued for the peer as writes. */
  readonly isUploading?: (() => boolean) | undefined;
  /** True while the peer has no other replica to copy from. It then needs this node's entries, even as it starts. */
  readonly isOnlyReplica?: (() => boolean) | undefined;
  /** Set if the peer is this node's parent. Tasks only travel down, so this node drops those that it would send. */
  readonly isParent?: boolean | undefined;
  /** Called for each of the peer's entries that this node can't store, usually because it is full. */
  readonly onUnheld?: ((item: HeldKey) => void) | undefined;
}

/** The result of comparing individual keys. */
interface KeyDiff {
  /** Keys for which the peer has a newer version. */
  readonly wanted: HeldKey[];
  /** Keys for which this node has a newer version. */
  readonly given: string[];
  /** Keys that the peer still stores, although a newer version has expired here. */
  readonly expired: ExpiredKey[];
  /** See `MissedPurges.doubt`. */
  readonly doubted: KeyVersion[];
}

type PullRange = Pick<QuestionOf<'pull'>, 'leaves' | 'cursor'>;

interface PulledPage {
  readonly purges: PurgeStamp | undefined;
  readonly entries: readonly Entry[];
  /** Whether the peer has left out large values. */
  readonly areLonger: boolean;
  readonly rest: PullRange | undefined;
}

/** Maximum number of leaves in a pull with a cursor. Sending all would cost a tenth of the copy's CPU time. */
const LEAVES_AFTER_CURSOR = 256;
/** Number of branches whose leaves are compared in one request. */
const BRANCHES_AT_A_TIME = 32;
/** The memory that copying those branches takes: two pages, both encoded and decoded, and the keys to compare. */
const PART_BYTES = 4 * 1024 * 1024;

/** Maximum number of local keys compared in one batch, and of differences collected before a transfer. */
const KEYS_AT_A_TIME = 4096;
/** Writes newer than this may still be in flight, so a replica doesn't count as having missed them yet. */
export const SETTLING_MS = 1000;
/** After this long, a session ends with its current request, so that another replica can be tried. */
export const MAX_SESSION_MS = 120_000;
/**
 * The largest value transferred by `pull`. The size of the reply isn't known in advance, so the timeout assumes this
 * size.
 */
export const MAX_PULLED_BYTES = 500_000;
/** How long to wait before retrying when the peer has used up its bandwidth. */
const PAUSE_MS = 100;

/**
 * One anti-entropy session with a peer. Afterwards, both replicas have the newer version of every key.
 *
 * A session that stops early needs no resume state, because the next one finds the transferred entries equal and skips
 * them. Memory use is bounded by one portion of the local keys, one page of the peer's keys, and one batch. A first
 * copy over a long line needs that for each part in its `CopyWindow`.
 */
export class AntiEntropySession {
  readonly #clock: ClusterClock;
  readonly #rng: Rng;
  readonly #store: Store;
  readonly #local: LocalReplica;
  readonly #askOther: AskReplica;
  readonly #options: SessionOptions;
  readonly #selection: Selection;
  readonly #delivery: Delivery;
  readonly #purges: MissedPurges;

  /** In cluster time. */
  readonly #startedMs: number;
  /** Branches that may still differ. `undefined` until the peer has sent its digests. */
  #branches: readonly number[] | undefined;
  #moved = 0;
  #movedMs = Number.NEGATIVE_INFINITY;
  readonly #window: CopyWindow;
  /** The end of the queue of large values, which are fetched one at a time. */
  #largeFetch: Promise<boolean> = Promise.resolve(true);
  /** Number of running transfers to this node. */
  #incoming = 0;
  /** When the session last finished waiting for values from elsewhere. */
  #awaitedMs = Number.NEGATIVE_INFINITY;
  #stuck = 0;
  /** Entries that the peer rejected, plus those left unsent after a rejection. */
  #refused = 0;
  /** Entries received from the peer that did not fit in the store. */
  #unheld = 0;
  readonly #startedAtMs: number;
  #partnerMayLack = false;
  #failure = 'its reply does not match the request';

  constructor(
    ports: Pick<ClusterPorts, 'clock' | 'rng' | 'budgets'>,
    local: LocalReplica,
    ask: AskReplica,
    options: SessionOptions,
  ) {
    this.#clock = ports.clock;
    this.#rng = ports.rng;
    this.#store = local.store;
    this.#local = local;
    this.#askOther = ask;
    this.#options = options;
    this.#selection = new Selection(ports.clock, local, options);
    this.#purges = new MissedPurges(local);
    this.#delivery = options.isBulk ? { isBulk: true } : {};
    this.#window = new CopyWindow(options.isBulk ? Math.floor(budgetsOf(ports).peerQueue / PART_BYTES) : 1);
    this.#startedAtMs = ports.clock.monotonicMs();
    this.#startedMs = ports.clock.clusterMs();
  }

  /** Number of branches that may still differ. */
  get branchesLeft(): number {
    return this.#branches?.length ?? 0;
  }

  /**
   * Number of local values that the peer may be missing. Counts the values it had no room for and the values in
   * branches not yet compared.
   */
  get unshared(): number {
    if (this.#branches === undefined) return Number.POSITIVE_INFINITY;
    const { inventory } = this.#store;
    let unshared = this.#refused + this.#selection.leftOut;
    for (const branch of this.#branches) {
      for (let leaf = 0; leaf < LEAVES_PER_BRANCH; leaf++)
        unshared += inventory.count(branch * LEAVES_PER_BRANCH + leaf);
    }
    return unshared;
  }

  /** Number of the peer's values that this node has no room for. */
  get unheld(): number {
    return this.#unheld + this.#selection.unheld;
  }

  /** Whether the peer has said that it may lack values itself. */
  get partnerMayLack(): boolean {
    return this.#partnerMayLack;
  }

  /** Unless the session has failed, this node has all that the peer had received by this monotonic time. */
  get copiedUpToMs(): number {
    const { only, settlingMs = SETTLING_MS } = this.#options;
    return only === 'give' || this.unheld > 0 ? Number.NEGATIVE_INFINITY : this.#startedAtMs - settlingMs;
  }

  /** Entries transferred so far, in either direction. */
  get moved(): number {
    return this.#moved;
  }

  /** A readable reason, if the outcome is `failed`. */
  get failure(): string {
    return this.#failure;
  }

  /** Monotonic time of the last transfer, or -Infinity if there was none. */
  get movedMs(): number {
    return this.#movedMs;
  }

  /** Like `movedMs`, but a transfer that is under way counts as progress, because it times out if it stalls. */
  get progressedMs(): number {
    return this.#incoming > 0 ? this.#clock.monotonicMs() : Math.max(this.#movedMs, this.#awaitedMs);
  }

  /** Call only once. Never rejects. */
  async run(): Promise<SessionOutcome> {
    const outcome = await this.#run();
    if (this.unheld > 0) this.#local.missedWrites.open();
    return outcome;
  }

  async #run(): Promise<SessionOutcome> {
    const answer = await this.#ask({ op: 'digest', root: this.#store.inventory.root() });
    if (answer === undefined) return 'failed';
    this.#partnerMayLack = answer.mayLack === true;
    const compare = (): Promise<boolean> => this.#compareAll(answer);
    const { ignoresPurges } = this.#options;
    if (!(await (ignoresPurges ? compare() : this.#purges.during(answer, (list) => this.#ask<'list'>(list), compare))))
      return 'failed';
    if (!ignoresPurges && this.#hasGivenAll) this.#local.purges.shared(answer, this.#startedMs - SETTLING_MS);
    if (this.#moved > 0) return 'repaired';
    return this.#stuck + this.#selection.leftOut > 0 || this.#selection.isPeerCopying ? 'differs' : 'equal';
  }

  get #hasGivenAll(): boolean {
    const { leftOut, unheld, hasHeldBack } = this.#selection;
    return this.#options.only !== 'take' && !hasHeldBack && this.#refused + leftOut - unheld === 0;
  }

  async #compareAll(answer: ReplicaReply<'digest'>): Promise<boolean> {
    const { inventory } = this.#store;
    if (answer.branches === undefined) {
      this.#branches = [];
      return true;
    }
    if (answer.branches.length !== BRANCHES * DIGEST_BYTES) return false;
    const { only, isOnlyReplica } = this.#options;
    this.#selection.isPeerCopying = answer.isCatchingUp === true && only === undefined && !isOnlyReplica?.();
    const differing = differingPositions(inventory.branches(), answer.branches);
    // Start at a random branch, so that repeatedly failing sessions don't always miss the same branches.
    const start = randomInt(this.#rng, differing.length);
    const branches = [...differing.slice(start), ...differing.slice(0, start)];
    this.#branches = branches;
    return this.#window.run(
      batches(branches, () => 1, BRANCHES_AT_A_TIME),
      async (part) => {
        const isCompared = await this.#compare(part);
        if (isCompared) this.#branches = this.#branches?.filter((branch) => !part.includes(branch));
        return isCompared;
      },
    );
  }

  /** Syncs the leaves of the given branches. Like the methods below, returns `false` if the peer doesn't answer. */
  async #compare(branches: readonly number[]): Promise<boolean> {
    const answer = await this.#ask({ op: 'leaves', branches });
    if (answer?.leaves.length !== branches.length * LEAVES_PER_BRANCH * DIGEST_BYTES) return false;
    await this.#awaitArrivals((key) => branches.includes(Math.floor(leafOf(key) / LEAVES_PER_BRANCH)));
    const { inventory } = this.#store;
    this.#selection.there = answer;
    const diff = diffLeaves(branches, answer.leaves, inventory.leaves(branches));
    const lacking = this.#options.only === 'give' ? [] : diff.lacking;
    if (lacking.length > 0 && !(await this.#copy(lacking))) return false;
    for (const leaves of this.#inPortions(diff.differing)) if (!(await this.#exchange(leaves))) return false;
    return (this.#options.only === 'take' && !this.#purges.exist) || this.#push(diff.surplus);
  }

  /** Sends whole leaves that are empty on the peer. They may hold an eighth of the store, so it reads them in portions. */
  async #push(leaves: readonly number[]): Promise<boolean> {
    for (const portion of this.#inPortions(leaves)) {
      if (portion[0] !== leaves[0]) await this.#clock.sleep(0);
      const entries = portion.flatMap((leaf) => this.#store.inventory.entries(leaf));
      this.#purges.drop(entries.filter((entry) => this.#purges.doubt(entry)));
      if (!(await this.#give(entries.filter((entry) => this.#selection.gives(entry)).map(keyOf)))) return false;
    }
    return true;
  }

  /** A pull is faster, but doesn't name the entries that it leaves out. */
  #copy(leaves: readonly number[]): Promise<boolean> {
    return this.#options.onUnheld ? this.#exchange(leaves) : this.#pull(leaves);
  }

  /** Copies whole leaves that are empty on this node. Large values are fetched by key afterwards. */
  async #pull(leaves: readonly number[]): Promise<boolean> {
    let areLonger = false;
    let next: Promise<PulledPage | undefined> | undefined = this.#pullPage({ leaves });
    while (next !== undefined) {
      const page: PulledPage | undefined = await this.#receiving(next);
      if (page === undefined) return false;
      const { entries, rest }: PulledPage = page;
      // In a bulk copy, the peer prepares the next page while this node stores the current page.
      next = rest && this.#options.isBulk ? this.#pullPage(rest) : undefined;
      if (next) await this.#clock.sleep(0);
      const settled = entries.filter(({ version }) => this.#selection.isSettled(version));
      if (!(await this.#receive(settled, page.purges))) return false;
      if (!(await this.#tell(this.#local.expiredSince(entries)))) return false;
      areLonger ||= page.areLonger;
      next ??= rest && this.#pullPage(rest);
    }
    return !areLonger || this.#exchange(leaves);
  }

  async #pullPage(range: PullRange): Promise<PulledPage | undefined> {
    const leaves = range.cursor === undefined ? range.leaves : range.leaves.slice(0, LEAVES_AFTER_CURSOR);
    const { capacity = MAX_PULLED_BYTES, ...others } = this.#local.terms;
    const terms = { ...others, ...this.#delivery, capacity: Math.min(capacity, MAX_PULLED_BYTES) };
    const answer = await this.#ask({ op: 'pull', ...range, leaves, ...terms }, MAX_PULLED_BYTES);
    if (answer === undefined) return undefined;
    const { entries, cursor, longer: areLonger = false } = answer;
    const isPutOff = entries.length === 0 && cursor !== undefined && cursor === range.cursor;
    if (isPutOff) await this.#clock.sleep(PAUSE_MS, this.#options.signal);
    else if (cursor !== undefined && !leadsOn(leaves, cursor, range.cursor)) return undefined;
    const left = range.leaves.slice(cursor === undefined ? leaves.length : leaves.indexOf(leafOf(cursor)));
    const rest = { leaves: left, ...(cursor !== undefined && { cursor }) };
    return { entries, purges: answer.purges, areLonger, rest: left.length > 0 ? rest : undefined };
  }

  /**
   * Compares leaves key by key when both sides have entries in them, and transfers the newer versions in both
   * directions.
   */
  async #exchange(leaves: readonly number[]): Promise<boolean> {
    const { capacity: _, ...terms } = this.#local.terms;
    let diff: KeyDiff = { wanted: [], given: [], expired: [], doubted: [] };
    let from: string | undefined;
    do {
      const answer = await this.#ask({
        op: 'list',
        leaves,
        ...terms,
        ...(from !== undefined && { cursor: from }),
      });
      if (answer === undefined) return false;
      const { items, cursor } = answer;
      if (cursor !== undefined && !leadsOn(leaves, cursor, from)) return false;
      this.#local.keepVersions(items);
      this.#addPage(diff, items, this.#heldUpTo(cursor, leaves, from));
      from = cursor;
      const { wanted, given, expired, doubted } = diff;
      if (wanted.length + given.length + expired.length + doubted.length < KEYS_AT_A_TIME && cursor !== undefined)
        continue;
      if (!(await this.#fetch(wanted))) return false;
      this.#purges.drop(doubted);
      if (!(await this.#tell(expired)) || !(await this.#give(given))) return false;
      diff = { wanted: [], given: [], expired: [], doubted: [] };
    } while (from !== undefined);
    return true;
  }

  /** Compares a page of the peer's keys with the local entries in the same range. */
  #addPage(diff: KeyDiff, items: readonly HeldKey[], held: Iterable<Entry>): void {
    const theirs = new Map(items.map((item) => [item.key, item]));
    diff.expired.push(...this.#local.expiredSince(items));
    for (const item of theirs.values()) if (this.#selection.wants(item, this.#purges.exist)) diff.wanted.push(item);
    for (const entry of held) {
      const { key, version } = entry;
      if (this.#purges.doubt(entry, theirs.get(key))) diff.doubted.push({ key, version });
      else if (this.#selection.gives(entry, theirs.get(key))) diff.given.push(key);
    }
  }

  /** Yields the local entries in `leaves` after the key `from`, up to `cursor` or the end. */
  *#heldUpTo(
    cursor: string | undefined,
    leaves: readonly number[],
    from: string | undefined,
  ): Generator<Entry, void, undefined> {
    const last = cursor === undefined ? undefined : leafOf(cursor);
    const until = last === undefined ? leaves : leaves.slice(0, leaves.indexOf(last) + 1);
    for (const entry of walkLeaves(this.#store.inventory, until, from)) {
      if (cursor !== undefined && entry.key > cursor && leafOf(entry.key) === last) return;
      yield entry;
    }
  }

  /** Notifies the peer of newer versions that it never received and that have already expired here. */
  async #tell(expired: readonly ExpiredKey[]): Promise<boolean> {
    const told = expired.filter(({ key }) => !this.#withhold(key));
    const { stamp: purges } = this.#local.purges;
    for (const batch of batches(told, ({ key }) => entryCost(key, 0))) {
      if ((await this.#ask({ op: 'give', entries: [], expired: batch, purges })) === undefined) return false;
      this.#stuck += batch.length;
    }
    return true;
  }

  async #fetch(wanted: readonly HeldKey[]): Promise<boolean> {
    for (const batch of batches(wanted, ({ key, bytes }) => entryCost(key, bytes))) {
      await this.#awaitArrivals((key) => batch.some((item) => item.key === key));
      // On a slow line, the listing may be minutes old by now.
      const missing = batch.filter((item) => this.#selection.isNewer(item));
      if (missing.length > 0 && !(await this.#fetchInTurn(missing))) return false;
    }
    return true;
  }

  #fetchInTurn(batch: readonly HeldKey[]): Promise<boolean> {
    if (batch.every(({ bytes }) => bytes <= MAX_PULLED_BYTES)) return this.#fetchBatch(batch);
    this.#largeFetch = this.#largeFetch.then((isAnswering) => isAnswering && this.#fetchBatch(batch));
    return this.#largeFetch;
  }

  async #fetchBatch(batch: readonly HeldKey[]): Promise<boolean> {
    const expected = batch.reduce((sum, item) => sum + item.bytes, 0);
    const large = batch.filter(({ bytes }) => bytes > LARGE_VALUE_BYTES);
    const ends = large.map(({ key }) => this.#local.arrivals.begin(key));
    const answer = await this.#receiving(
      this.#ask({ op: 'fetch', keys: batch.map(keyOf), ...this.#delivery }, expected),
    );
    const pause = answer && this.#pauseFor(answer);
    const isReceived = answer !== undefined && (await this.#receive(answer.entries, answer.purges));
    for (const end of ends) end();
    for (const item of batch) if (this.#unheld > 0 && this.#selection.isNewer(item)) this.#options.onUnheld?.(item);
    if (pause) await this.#receiving(pause);
    return isReceived;
  }

  /** Waits for the matching values that are already on their way to this node. */
  async #awaitArrivals(matches: (key: string) => boolean): Promise<void> {
    if (this.#options.only === 'give') return;
    const ended = this.#local.arrivals.ended(matches, this.#options.signal);
    if (ended === undefined) return;
    await this.#receiving(ended);
    this.#awaitedMs = this.#clock.monotonicMs();
  }

  /** A stopping node doesn't pause, because the values that it can't hand over in time may be lost. */
  #pauseFor({ pauseMs }: Pause): Promise<void> | undefined {
    const { only, signal } = this.#options;
    return pauseMs && only !== 'give' ? this.#clock.sleep(Math.min(pauseMs, MAX_PAUSE_MS), signal) : undefined;
  }

  async #receiving<T>(transfer: Promise<T>): Promise<T> {
    this.#incoming++;
    const result = await transfer;
    this.#incoming--;
    return result;
  }

  /** Returns true for a task that must not go to the parent, and drops this node's copy. */
  #withhold(key: string): boolean {
    if (!this.#options.isParent || !isReservedKey(key)) return false;
    const { ms = 0 } = this.#store.lastVersion(key) ?? {};
    // The parent may have got a recent version after it answered.
    if (ms < this.#startedMs - SETTLING_MS) this.#store.forget(key);
    return true;
  }

  async #give(newer: readonly string[]): Promise<boolean> {
    const keys = newer.filter((key) => !this.#withhold(key));
    const { purges } = this.#local;
    const held = (key: string): readonly Entry[] => {
      const entry = this.#store.entryOrMarker(key);
      return entry ? [entry] : [];
    };
    let left = keys.length;
    for (const batch of batches(keys, (key) => costOf(held(key)))) {
      const found = batch.flatMap(held);
      const entries = found.filter((entry) => !purges.doubts(entry));
      left -= batch.length;
      this.#refused += found.length - entries.length;
      this.#stuck += found.length - entries.length;
      if (entries.length === 0) continue;
      for (const entry of entries) purges.unconfirmed.expose(entry);
      const answer = await this.#ask({ op: 'give', entries, purges: this.#purges.stamp }, costOf(entries));
      if (answer === undefined) return false;
      const taken = Math.min(answer.taken, entries.length);
      const stored = Math.min(answer.stored ?? taken, taken);
      this.#count(stored, entries.length - taken);
      await Promise.all([this.#local.gave(entries, stored, this.#options.signal), this.#pauseFor(answer)]);
      if (taken === entries.length) continue;
      // The peer is full. Its next reply will report how much capacity it has left.
      this.#refused += entries.length - taken + left;
      return true;
    }
    return true;
  }

  async #receive(entries: readonly Entry[], holder = NO_PURGES): Promise<boolean> {
    const startMs = this.#clock.monotonicMs();
    const { stored, full } = await this.#local.receive(entries, holder, this.#options.signal, this.#options.isBulk);
    this.#count(stored, entries.length - stored);
    this.#unheld += full;
    this.#window.stored(this.#clock.monotonicMs() - startMs);
    if (stored + full === entries.length || !this.#purges.haveOvertaken(holder)) return true;
    this.#failure = 'deletions were purged while its reply was on its way';
    return false;
  }

  #count(moved: number, stuck: number): void {
    this.#moved += moved;
    this.#stuck += stuck;
    if (moved > 0) this.#movedMs = this.#clock.monotonicMs();
  }

  async #ask<Op extends ReplicaOp>(question: QuestionOf<Op>, bytes = 0): Promise<ReplicaReply<Op> | undefined> {
    const askedMs = this.#clock.monotonicMs();
    const isLate = askedMs >= this.#startedAtMs + MAX_SESSION_MS;
    if (isLate) this.#failure = `it took longer than ${MAX_SESSION_MS / 1000} s`;
    if (isLate || this.#options.signal.aborted) return undefined;
    const answer = await this.#askOther(question, bytes, (reason) => {
      this.#failure = reason;
    });
    this.#window.answered(this.#clock.monotonicMs() - askedMs);
    return answer;
  }

  /** Splits the leaves into batches of about `KEYS_AT_A_TIME` local keys. */
  #inPortions(leaves: readonly number[]): Generator<readonly number[], void, undefined> {
    const { inventory } = this.#store;
    return batches(leaves, (leaf) => inventory.count(leaf), KEYS_AT_A_TIME);
  }
}

/**
 * Decides which entries to transfer. An entry must be newer on one side, no longer in flight, and acceptable to the
 * receiver. Without these checks, every session would resend entries that the receiver drops.
 */
class Selection {
  /** The peer's limits on the entries it accepts. */
  there: Terms = {};
  /** Set if the peer is fetching all entries by itself. Sending them too would make them travel twice. */
  isPeerCopying = false;
  /** Number of values skipped because the receiver has no room for them. */
  leftOut = 0;
  /** How many of the `leftOut` values were skipped because this node, not the peer, is full. */
  unheld = 0;
  /** Whether an entry wasn't considered, because it may reach the peer in another way. */
  hasHeldBack = false;
  readonly #clock: ClusterClock;
  readonly #local: LocalReplica;
  readonly #options: SessionOptions;

  constructor(clock: ClusterClock, local: LocalReplica, options: SessionOptions) {
    this.#clock = clock;
    this.#local = local;
    this.#options = options;
  }

  /**
   * Whether to fetch this key from the peer.
   *
   * @param mayDropOld true if this node may be about to drop its older copy, and so can't wait for a write in flight
   */
  wants(item: HeldKey, mayDropOld: boolean): boolean {
    const { key, version, bytes, gone } = item;
    if (this.#options.only === 'give') return false;
    const held = this.#local.store.entryOrMarker(key);
    if (gone && compareVersions(version, held?.version ?? version) >= 0) this.#options.onUnheld?.(item);
    if (gone && held === undefined) return false;
    if (!this.isNewer({ key, version }) || !(this.isSettled(version) || (mayDropOld && held))) return false;
    const fits = this.#fits(bytes, this.#local.store.capacity + (held?.bytes.byteLength ?? 0));
    if (fits) return true;
    this.unheld++;
    if (held !== undefined) this.#local.missedWrites.outdate(item);
    this.#options.onUnheld?.(item);
    return false;
  }

  /** Whether the peer's version is newer than any that this node knows. */
  isNewer({ key, version }: KeyVersion): boolean {
    const known = this.#local.store.lastVersion(key);
    return known === undefined || compareVersions(version, known) > 0;
  }

  /** Whether to send this entry to the peer. `theirs` is the peer's version of the key, if any. */
  gives(entry: Entry, theirs?: HeldKey): boolean {
    const holdsBack = this.#options.only === 'take' || this.isPeerCopying || this.#options.isUploading?.() === true;
    this.hasHeldBack ||= holdsBack;
    if (holdsBack) return false;
    const { version, bytes } = entry;
    const isNewer = theirs === undefined || compareVersions(version, theirs.version) > 0;
    if (!isNewer || !this.isSettled(version)) return false;
    // An entry that would already be expired on the peer is sent only if it replaces an older value.
    if (theirs === undefined && !livesUnder(this.there, entry, this.#clock.nowMs())) return false;
    return this.#fits(bytes.byteLength, (this.there.capacity ?? MAX_VALUE_BYTES) + (theirs?.bytes ?? 0));
  }

  /** Whether the write is too old to still be in flight. */
  isSettled({ ms }: Version): boolean {
    return Math.abs(this.#clock.clusterMs() - ms) >= (this.#options.settlingMs ?? SETTLING_MS);
  }

  #fits(bytes: number, capacity: number): boolean {
    if (bytes > capacity) this.leftOut++;
    return bytes <= capacity;
  }
}

function keyOf({ key }: { readonly key: string }): string {
  return key;
}
