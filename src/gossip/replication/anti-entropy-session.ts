import type { ClusterClock } from '../cluster-clock.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import { type Rng, randomInt } from '../ports/ports.js';
import type { Entry, Store } from '../ports/store.js';
import { compareVersions, type Version } from '../version.js';
import { MAX_VALUE_BYTES } from '../wire/limits.js';
import {
  BRANCHES,
  DIGEST_BYTES,
  differingPositions,
  diffLeaves,
  LEAVES_PER_BRANCH,
  leadsOn,
  leafOf,
  walkLeaves,
} from './key-space.js';
import { batches, costOf, entryCost, type LocalReplica, livesUnder } from './local-replica.js';
import type { ExpiredKey, HeldKey, QuestionOf, ReplicaOp, ReplicaReply, Terms } from './requests.js';

/**
 * - `equal`: nothing differs, except perhaps what was just written and is on its way.
 * - `repaired`: everything was compared, and something was moved.
 * - `differs`: everything was compared; the differences could not be moved.
 * - `failed`: the other replica stopped answering, or this node stops. What was moved stays.
 */
export type SessionOutcome = 'equal' | 'repaired' | 'differs' | 'failed';

/**
 * Asks the other replica. `undefined`: no answer came in time, and `tellWhy` is told the reason, for people. Question and
 * answer carry `bytes` of entries, which take their time. Never rejects.
 */
export type Ask = <Op extends ReplicaOp>(
  question: QuestionOf<Op>,
  bytes?: number,
  tellWhy?: (reason: string) => void,
) => Promise<ReplicaReply<Op> | undefined>;

/** Entries move one way only: to this node, or from it. */
export type OneWay = 'take' | 'give';

export interface SessionOptions {
  readonly signal: AbortSignal;
  /** How old a difference must be to be moved, in milliseconds: `SETTLING_MS`, unless no write can be on its way. */
  readonly settlingMs?: number;
  readonly only?: OneWay | undefined;
}

/** What is to be moved, key by key. */
interface KeyDiff {
  /** What is newer there. */
  readonly wanted: HeldKey[];
  /** Keys of what is newer here. */
  readonly given: string[];
  /** What is held there, and has expired here in a newer version. */
  readonly expired: ExpiredKey[];
}

/** Branches whose leaves are compared at a time. */
const BRANCHES_AT_A_TIME = 32;
/**
 * Keys of this node that are compared one by one at a time, and keys that are found to differ before they are moved.
 */
const KEYS_AT_A_TIME = 4096;
/** How long a write may be on its way before a replica without it counts as having missed it, in milliseconds. */
export const SETTLING_MS = 1000;
/** A replica that takes longer for a whole session is left for another one, in milliseconds. */
export const MAX_SESSION_MS = 120_000;
/**
 * The longest value that comes by `pull`, in bytes. The size of the answer is not known in advance, so its timeout is
 * for this much.
 */
export const MAX_PULLED_BYTES = 500_000;
/** Pause while the other has used up its bandwidth, in milliseconds. */
const PAUSE_MS = 100;

/**
 * An anti-entropy session with one other replica, after which both hold the newer version of everything. There is no
 * state to resume from: what was moved before an early end is equal, and costs the next session nothing. Memory is bounded
 * by the keys of this node in 32 branches, one page of the other's keys, and one batch.
 */
export class AntiEntropySession {
  readonly #clock: ClusterClock;
  readonly #rng: Rng;
  readonly #store: Store;
  readonly #local: LocalReplica;
  readonly #askOther: Ask;
  readonly #options: SessionOptions;
  readonly #selection: Selection;
  readonly #deadlineMs: number;
  /** Branches that may still differ; `undefined` until the other has said what it holds. */
  #branches: readonly number[] | undefined;
  #moved = 0;
  #movedMs = Number.NEGATIVE_INFINITY;
  #stuck = 0;
  /** Entries that the other did not take, or was not given because of that. */
  #refused = 0;
  /** Entries of the other that came, and did not fit. */
  #unheld = 0;
  #failure = 'its answer does not fit the question';

  constructor(ports: Pick<GossipPorts, 'clock' | 'rng'>, local: LocalReplica, ask: Ask, options: SessionOptions) {
    this.#clock = ports.clock;
    this.#rng = ports.rng;
    this.#store = local.store;
    this.#local = local;
    this.#askOther = ask;
    this.#options = options;
    this.#selection = new Selection(ports.clock, local.store, options);
    this.#deadlineMs = ports.clock.monotonicMs() + MAX_SESSION_MS;
  }

  /** Branches in which differences may be left. */
  get branchesLeft(): number {
    return this.#branches?.length ?? 0;
  }

  /**
   * How many values of this node the other is not known to hold: those it did not take, and all in the remaining
   * branches.
   */
  get unshared(): number {
    if (this.#branches === undefined) return Number.POSITIVE_INFINITY;
    const { inventory } = this.#store;
    let unshared = this.#refused + this.#selection.leftOut;
    for (const branch of this.#branches) {
      for (let leaf = 0; leaf < LEAVES_PER_BRANCH; leaf++)
        unshared += inventory.entries(branch * LEAVES_PER_BRANCH + leaf).length;
    }
    return unshared;
  }

  /** How many values of the other this node has no room for. */
  get unheld(): number {
    return this.#unheld + this.#selection.unheld;
  }

  /** Entries moved so far, either way. */
  get moved(): number {
    return this.#moved;
  }

  /** Where the outcome is `failed`: why, for people. */
  get failure(): string {
    return this.#failure;
  }

  /** Monotonic time at which the last entry was moved; -Infinity before. */
  get movedMs(): number {
    return this.#movedMs;
  }

  /** Once only. Never rejects. */
  async run(): Promise<SessionOutcome> {
    const { inventory } = this.#store;
    const answer = await this.#ask({ op: 'digest', root: inventory.root() });
    if (answer === undefined) return 'failed';
    if (answer.branches === undefined) {
      this.#branches = [];
      return 'equal';
    }
    if (answer.branches.length !== BRANCHES * DIGEST_BYTES) return 'failed';
    const differing = differingPositions(inventory.branches(), answer.branches);
    // The start is random: where sessions keep failing, it is not always the same branches that are left.
    const start = randomInt(this.#rng, differing.length);
    const branches = [...differing.slice(start), ...differing.slice(0, start)];
    for (let at = 0; at < branches.length; at += BRANCHES_AT_A_TIME) {
      this.#branches = branches.slice(at);
      if (!(await this.#compare(branches.slice(at, at + BRANCHES_AT_A_TIME)))) return 'failed';
    }
    this.#branches = [];
    if (this.#moved > 0) return 'repaired';
    return this.#stuck + this.#selection.leftOut > 0 ? 'differs' : 'equal';
  }

  /**
   * Makes the leaves of some branches equal. Like all methods that follow, returns `false` where the other does not
   * answer.
   */
  async #compare(branches: readonly number[]): Promise<boolean> {
    const answer = await this.#ask({ op: 'leaves', branches });
    if (answer?.leaves.length !== branches.length * LEAVES_PER_BRANCH * DIGEST_BYTES) return false;
    const { inventory } = this.#store;
    this.#selection.there = answer;
    const diff = diffLeaves(branches, answer.leaves, inventory.leaves(branches));
    const lacking = this.#options.only === 'give' ? [] : diff.lacking;
    if (lacking.length > 0 && !(await this.#pull(lacking))) return false;
    for (const leaves of this.#inPortions(diff.differing)) if (!(await this.#exchange(leaves))) return false;
    const surplus = diff.surplus.flatMap((leaf) => inventory.entries(leaf));
    return this.#give(surplus.filter((entry) => this.#selection.gives(entry)).map(keyOf));
  }

  /** Takes over leaves in which this node holds nothing. Long values follow one by one. */
  async #pull(leaves: readonly number[]): Promise<boolean> {
    let areLonger = false;
    let cursor: string | undefined;
    do {
      const from = cursor === undefined ? {} : { cursor };
      const { capacity = MAX_PULLED_BYTES, ...others } = this.#local.terms;
      const terms = { ...others, capacity: Math.min(capacity, MAX_PULLED_BYTES) };
      const answer = await this.#ask({ op: 'pull', leaves, ...from, ...terms }, MAX_PULLED_BYTES);
      if (answer === undefined) return false;
      const { entries } = answer;
      const isPutOff = entries.length === 0 && answer.cursor !== undefined && answer.cursor === cursor;
      if (isPutOff) await this.#clock.sleep(PAUSE_MS, this.#options.signal);
      else if (answer.cursor !== undefined && !leadsOn(leaves, answer.cursor, cursor)) return false;
      await this.#receive(entries.filter(({ version }) => this.#selection.isSettled(version)));
      if (!(await this.#tell(this.#local.expiredSince(entries)))) return false;
      areLonger ||= answer.longer === true;
      cursor = answer.cursor;
    } while (cursor !== undefined);
    return !areLonger || this.#exchange(leaves);
  }

  /** Compares leaves in which both hold something, key by key, and moves what is newer on either side. */
  async #exchange(leaves: readonly number[]): Promise<boolean> {
    const { capacity: _, ...terms } = this.#local.terms;
    let diff: KeyDiff = { wanted: [], given: [], expired: [] };
    let from: string | undefined;
    do {
      const answer = await this.#ask({ op: 'list', leaves, ...terms, ...(from !== undefined && { cursor: from }) });
      if (answer === undefined) return false;
      const { items, cursor } = answer;
      if (cursor !== undefined && !leadsOn(leaves, cursor, from)) return false;
      this.#local.keepVersions(items);
      this.#addPage(diff, items, this.#heldUpTo(cursor, leaves, from));
      from = cursor;
      const { wanted, given, expired } = diff;
      if (wanted.length + given.length + expired.length < KEYS_AT_A_TIME && cursor !== undefined) continue;
      if (!(await this.#fetch(wanted)) || !(await this.#tell(expired)) || !(await this.#give(given))) return false;
      diff = { wanted: [], given: [], expired: [] };
    } while (from !== undefined);
    return true;
  }

  /** Compares a page of the other's keys with what this node holds in the same range. */
  #addPage(diff: KeyDiff, items: readonly HeldKey[], held: Iterable<Entry>): void {
    const theirs = new Map(items.map((item) => [item.key, item]));
    diff.expired.push(...this.#local.expiredSince(items));
    for (const item of theirs.values()) if (this.#selection.wants(item)) diff.wanted.push(item);
    for (const entry of held) if (this.#selection.gives(entry, theirs.get(entry.key))) diff.given.push(entry.key);
  }

  /** What this node holds in `leaves` after the key `from`, up to `cursor` or the end. */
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

  /** Tells the other of newer versions that have expired here, and that it does not know. */
  async #tell(expired: readonly ExpiredKey[]): Promise<boolean> {
    for (const batch of batches(expired, ({ key }) => entryCost(key, 0))) {
      if ((await this.#ask({ op: 'give', entries: [], expired: batch })) === undefined) return false;
      this.#stuck += batch.length;
    }
    return true;
  }

  async #fetch(wanted: readonly HeldKey[]): Promise<boolean> {
    for (const batch of batches(wanted, ({ key, bytes }) => entryCost(key, bytes))) {
      const expected = batch.reduce((sum, item) => sum + item.bytes, 0);
      const answer = await this.#ask({ op: 'fetch', keys: batch.map(keyOf) }, expected);
      if (answer === undefined) return false;
      await this.#receive(answer.entries);
    }
    return true;
  }

  async #give(keys: readonly string[]): Promise<boolean> {
    const held = (key: string): readonly Entry[] => [this.#store.entryOrMarker(key) ?? []].flat();
    let left = keys.length;
    for (const batch of batches(keys, (key) => costOf(held(key)))) {
      const entries = batch.flatMap(held);
      left -= batch.length;
      if (entries.length === 0) continue;
      const answer = await this.#ask({ op: 'give', entries }, costOf(entries));
      if (answer === undefined) return false;
      const taken = Math.min(answer.taken, entries.length);
      const stored = Math.min(answer.stored ?? taken, taken);
      this.#count(stored, entries.length - taken);
      await this.#local.gave(entries, stored, this.#options.signal);
      if (taken === entries.length) continue;
      // How much capacity is left there is known from the next answer on.
      this.#refused += entries.length - taken + left;
      return true;
    }
    return true;
  }

  async #receive(entries: readonly Entry[]): Promise<void> {
    const { stored, full } = await this.#local.receive(entries, this.#options.signal);
    this.#count(stored, entries.length - stored);
    this.#unheld += full;
  }

  #count(moved: number, stuck: number): void {
    this.#moved += moved;
    this.#stuck += stuck;
    if (moved > 0) this.#movedMs = this.#clock.monotonicMs();
  }

  #ask<Op extends ReplicaOp>(question: QuestionOf<Op>, bytes = 0): Promise<ReplicaReply<Op> | undefined> {
    const isLate = this.#clock.monotonicMs() >= this.#deadlineMs;
    if (isLate) this.#failure = `it took longer than ${MAX_SESSION_MS / 1000} s`;
    if (isLate || this.#options.signal.aborted) return Promise.resolve(undefined);
    return this.#askOther(question, bytes, (reason) => {
      this.#failure = reason;
    });
  }

  /** Cuts leaves into portions, so that this node does not hold too many keys in one of them. */
  #inPortions(leaves: readonly number[]): Generator<readonly number[], void, undefined> {
    const { inventory } = this.#store;
    return batches(leaves, (leaf) => inventory.entries(leaf).length, KEYS_AT_A_TIME);
  }
}

/**
 * Decides which entries are moved: those that are newer on one side, are not on their way already, and would stay on
 * the other side. All others would be moved in vain by each session.
 */
class Selection {
  /** What the other takes. */
  there: Terms = {};
  /** How many values were left out because they do not fit. */
  leftOut = 0;
  /** Those of them that the other holds. */
  unheld = 0;
  readonly #clock: ClusterClock;
  readonly #store: Store;
  readonly #settlingMs: number;
  readonly #only: OneWay | undefined;

  constructor(clock: ClusterClock, store: Store, { settlingMs = SETTLING_MS, only }: SessionOptions) {
    this.#clock = clock;
    this.#store = store;
    this.#settlingMs = settlingMs;
    this.#only = only;
  }

  /** Whether this node lacks what the other holds. */
  wants({ key, version, bytes, gone }: HeldKey): boolean {
    if (this.#only === 'give') return false;
    const held = this.#store.entryOrMarker(key);
    if (gone && held === undefined) return false;
    const known = this.#store.lastVersion(key);
    const isNewer = known === undefined || compareVersions(version, known) > 0;
    if (!isNewer || !this.isSettled(version)) return false;
    const fits = this.#fits(bytes, this.#store.capacity + (held?.bytes.byteLength ?? 0));
    if (!fits) this.unheld++;
    return fits;
  }

  /** Whether the other lacks an entry of this node; `theirs` is what it holds of the key. */
  gives(entry: Entry, theirs?: HeldKey): boolean {
    if (this.#only === 'take') return false;
    const { version, bytes } = entry;
    const isNewer = theirs === undefined || compareVersions(version, theirs.version) > 0;
    if (!isNewer || !this.isSettled(version)) return false;
    // An entry that would have expired there is still given where it replaces an older value.
    if (theirs === undefined && !livesUnder(this.there, entry, this.#clock.nowMs())) return false;
    return this.#fits(bytes.byteLength, (this.there.capacity ?? MAX_VALUE_BYTES) + (theirs?.bytes ?? 0));
  }

  /** Whether the write is not on its way any more. */
  isSettled({ ms }: Version): boolean {
    return Math.abs(this.#clock.clusterMs() - ms) >= this.#settlingMs;
  }

  #fits(bytes: number, capacity: number): boolean {
    if (bytes > capacity) this.leftOut++;
    return bytes <= capacity;
  }
}

function keyOf({ key }: { readonly key: string }): string {
  return key;
}
