import { durationText } from '../../basics/duration.js';
import { WatchNodes } from '../calls/watch-nodes.js';
import type { NodeRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import type { WatchEvent } from '../connection/stream.js';
import type { ClientAnswer } from '../entry.js';
import {
  ClientError,
  isDenial,
  isInterruption,
  isPassing,
  isUnsuitable,
  NotReachable,
  unreachable,
} from '../errors.js';
import { every, onAbort, type Stopwatch, stopwatch } from '../time.js';
import { ClientNews } from './client-news.js';
import { type Copy, type Held, leftMs } from './copy.js';
import { changesUntilNow, feed, type News, type Watching } from './feed.js';
import { applyOwnWrite, changedKey, type OwnWrite } from './own-write.js';
import { type Hint, Refresh } from './refresh.js';
import { type Sightings, sightingsIn } from './sightings.js';

/** The copy counts as outdated once news is this late. */
const LATE_MS = 2000;

/** If news is this late, the machine has slept or its clock has jumped, so the keys are listed again. */
const ASLEEP_MS = 10_000;

/** While the keys don't fit, they are listed at least this often, because their values may have shrunk. */
const RELIST_MS = 600_000;

/** While the keys don't fit, a removal leads to a new listing. Listings rest for this multiple of their duration. */
const REST = { factor: 100, minMs: 1000 } as const;

/** If more keys wait for a read, a listing replaces them. */
const MAX_PENDING = 10_000;

const TICK_MS = 1000;

/** After a sleep, expired values stay this long, so that watches don't report keys that others have renewed. */
const RECONNECT_MS = 30_000;

/** News for an outdated mirror shows that its client is online. The mirror should have reconnected after this time. */
const ONLINE_MS = 4000;

/** The signals of all mirrors' own requests, whose answers the program doesn't see. */
const mirrorSignals = new WeakSet<AbortSignal>();

/** Shows that a node with a majority had no further changes at one moment. */
interface Proof extends Pick<News, 'nextMs' | 'covers' | 'since'> {
  readonly atMs: number;
  readonly age: Stopwatch;
}

/** A connection to one node, and the work for its next round. */
interface Connection extends Watching {
  readonly ended: AbortController;
  /** Bounded by `MAX_PENDING`. */
  readonly changed: Map<string, Hint>;
  /** From the latest news. Missing before the first news, and while the node is cut off. */
  proof?: Proof | undefined;
  mustList: boolean;
  /** Set if reads wait for the copy to catch up with the client. All their keys start with this. */
  wanted?: string | undefined;
  hasWork: boolean;
  isWorking: boolean;
}

/**
 * Keeps a copy current. Events and the client's own writes only name keys. One round at a time then reads those keys
 * from the watched node, so a late event or a slow listing can't bring an old value back.
 *
 * Each connection and each gap starts with a listing. Versions have no order, and the node may be behind, so a quorum
 * checks the differences. A quorum also confirms what the client has written or seen, maybe on another node.
 *
 * If the client has had news, the next read first waits for all the changes that the node has by then.
 */
export class Follower {
  readonly #nodes: Nodes;
  readonly #order: WatchNodes;
  readonly #prefix: string;
  readonly #copy: Copy;
  readonly #closed: AbortSignal;
  /** The writes that no round has confirmed. Bounded by `MAX_PENDING`. */
  readonly #own = new Map<string, OwnWrite>();
  readonly #news: ClientNews;
  /** Started when the client last had news while the copy was outdated. */
  #online: Stopwatch | undefined;
  /** One for each waiting call. */
  readonly #waiters = new Set<() => void>();
  readonly #rounds = { started: 0, finished: 0 };
  /** The parts of the prefix that the token may read. */
  #scope: readonly string[];
  #connection: Connection | undefined;
  /** The latest proof whose changes are all in the copy. */
  #proof: Proof | undefined;
  #isBehind = true;
  #sinceTick = stopwatch();
  #sinceSleep: Stopwatch | undefined;
  #listing = { age: stopwatch(), restMs: 0, hasRemovals: false };
  /** Why the last connection ended, unless a round has succeeded since. */
  #failure: unknown;

  constructor(nodes: Nodes, prefix: string, copy: Copy, closed: AbortSignal) {
    this.#nodes = nodes;
    this.#order = new WatchNodes(nodes);
    this.#prefix = prefix;
    this.#scope = [prefix];
    this.#copy = copy;
    this.#news = new ClientNews(copy);
    this.#closed = closed;
    nodes.observers.add(this.#observe);
    const stopTicks = every(TICK_MS, () => this.#tick());
    onAbort(closed, () => {
      stopTicks();
      nodes.observers.delete(this.#observe);
      this.#connection?.ended.abort(closed.reason);
      copy.clear();
      this.#wake();
    });
    void this.#run();
  }

  get isCurrent(): boolean {
    return this.#copy.state === 'complete' && !this.#isBehind && !isLate(this.#proof, LATE_MS);
  }

  get outdatedSince(): Date | undefined {
    return this.#copy.state !== 'complete' || this.isCurrent ? undefined : this.#proof && new Date(this.#proof.atMs);
  }

  follows(key: string): boolean {
    return this.#scope.some((part) => key.startsWith(part));
  }

  /** Whether a node would list only followed keys for this prefix, and wouldn't refuse it. */
  followsAllUnder(prefix: string): boolean {
    const hasPart = prefix.startsWith(this.#prefix) && this.#scope.some((part) => part.startsWith(prefix));
    return hasPart || this.follows(prefix);
  }

  async ready(signal: AbortSignal | undefined): Promise<void> {
    const waited = stopwatch();
    const { timeoutMs } = this.#nodes;
    const isReady = () => this.#copy.state !== 'incomplete';
    const isLasting = () => !isPassing(this.#failure) || (isUnsuitable(this.#failure) && !this.#nodes.hasSeveralUrls);
    const isRefused = () => this.#failure !== undefined && isLasting();
    await this.#until(() => isReady() || isRefused() || waited() >= timeoutMs, signal);
    if (isReady()) return;
    const message = `got no copy of '${this.#prefix}' from a node with a majority within ${durationText(timeoutMs)}`;
    throw this.#failure ?? new NotReachable(message);
  }

  /** The keys that this client may have changed since they were last read. */
  unconfirmedUnder(prefix: string): string[] {
    return [...this.#own.keys()].filter((key) => key.startsWith(prefix));
  }

  /** A value that may have expired counts as gone, unless a node has just confirmed it. */
  alive(key: string): Held | undefined {
    const held = this.#copy.get(key);
    return held !== undefined && (leftMs(held) > 0 || this.isCurrent) ? held : undefined;
  }

  /** Notes that the client has had news, which may be about no key of this mirror. */
  saw(seen: Sightings): void {
    this.#news.add(seen.filter(([key]) => this.follows(key)));
    if (!this.isCurrent) this.#online = stopwatch();
  }

  /** Whether the copy may lack what its client has seen, although a node could tell. `settle` doesn't wait for a listing. */
  get lacksNews(): boolean {
    if (!this.#news.isAhead || this.isCurrent) return false;
    return !isLate(this.#connection?.proof, LATE_MS) || (this.#online !== undefined && this.#online() < ONLINE_MS);
  }

  /** Like `lacksNews`, for the client's own change. */
  lacksOwnChange(key: string): boolean {
    return this.#own.get(key)?.isApplied === false && !isLate(this.#connection?.proof, LATE_MS);
  }

  /**
   * Waits for a round if the client has had news, has just changed one of the keys, or if one may have expired.
   *
   * @param listed the prefix, if the read is a listing
   */
  async settle(keys: readonly string[], signal: AbortSignal | undefined, listed?: string): Promise<void> {
    signal?.throwIfAborted();
    const connection = this.#connection;
    if (connection === undefined || !this.isCurrent) return;
    const unsure = keys.filter((key) => this.#own.has(key) || this.#mayHaveExpired(key));
    const names = listed === undefined ? keys : [listed];
    const wanted = this.#news.isAhead ? names.filter((name) => this.followsAllUnder(name)) : [];
    if (unsure.length + wanted.length === 0) return;
    for (const name of wanted) connection.wanted = commonPrefix(connection.wanted ?? name, name);
    for (const key of unsure)
      if (!this.#own.has(key) && !connection.changed.has(key)) this.#note(connection, key, undefined);
    const round = this.#rounds.started + 1;
    void this.#work(connection);
    await this.#until(() => this.#rounds.finished >= round || !this.isCurrent, signal);
  }

  #mayHaveExpired(key: string): boolean {
    const held = this.#copy.get(key);
    return held !== undefined && leftMs(held) <= 0;
  }

  async #until(isDone: () => boolean, signal: AbortSignal | undefined): Promise<void> {
    await new Promise<void>((resolve) => {
      const check = (): void => {
        if (!(isDone() || signal?.aborted || this.#closed.aborted)) return;
        this.#waiters.delete(check);
        forget();
        resolve();
      };
      const forget = onAbort(signal, check);
      this.#waiters.add(check);
      check();
    });
    signal?.throwIfAborted();
    this.#closed.throwIfAborted();
  }

  #wake(): void {
    for (const check of this.#waiters) check();
  }

  /** Frees expired values while no node reports them. The listing that is due then restores any that still live. */
  #tick(): void {
    if (this.#sinceTick() > TICK_MS + LATE_MS) this.#sinceSleep = stopwatch();
    this.#sinceTick = stopwatch();
    if (this.#connection?.proof === undefined && (this.#sinceSleep?.() ?? RECONNECT_MS) >= RECONNECT_MS)
      for (const held of this.#copy.all()) if (leftMs(held) <= 0) this.#copy.delete(held.info.key);
    this.#wake();
  }

  readonly #observe = (request: NodeRequest, answer: ClientAnswer | undefined): void => {
    if (request.signal !== undefined && mirrorSignals.has(request.signal)) return;
    const seen = answer && sightingsIn(request, answer, this.#prefix, this.#copy);
    if (seen !== undefined) this.saw(seen);
    const key = changedKey(request);
    if (key === undefined || !this.follows(key)) return;
    // An increment or a failed condition shows another client's change.
    if (answer !== undefined && (request.type === 'job' || answer.status >= 400)) this.saw([]);
    if (this.#own.size >= MAX_PENDING) {
      this.#own.clear();
      this.#connection?.ended.abort(new NotReachable("the mirror can't keep up with its client's writes"));
      this.#fallBehind();
    }
    this.#own.set(key, applyOwnWrite(this.#copy, key, request, answer));
    if (this.#connection?.proof !== undefined) void this.#work(this.#connection);
  };

  /** Never rejects. It goes on after a refusal, because a token can become valid again. */
  async #run(): Promise<void> {
    for (let better: string | undefined; !this.#closed.aborted; ) {
      const url = better ?? this.#order.next();
      try {
        await this.#order.takeTurn(url, this.#closed);
        better = await this.#follow(url);
      } catch (error) {
        if (url === better) this.#nodes.wasNoBetter();
        better = undefined;
        await this.#failed(url, error);
      }
    }
  }

  async #failed(url: string, error: unknown): Promise<void> {
    const failure = error instanceof ClientError || isInterruption(error) ? error : unreachable(url, error);
    await this.#order.failed(url, failure, this.#closed);
    if (!isDenial(failure)) this.#failure = failure;
    // Unlike a watch, a mirror doesn't wait for its last node. A revoked token must not keep its copy.
    const denial = this.#order.denial();
    if (denial !== undefined) {
      this.#failure = denial;
      this.#copy.clear();
      this.#own.clear();
    }
    this.#wake();
  }

  /** Follows one node until the connection fails. If the node is cut off and there is a better one, returns its URL. */
  async #follow(url: string): Promise<string | undefined> {
    this.#closed.throwIfAborted();
    const ended = new AbortController();
    const source = { nodes: this.#nodes, url, prefix: this.#prefix, signal: ended.signal };
    const connection: Connection = {
      ...source,
      ended,
      changed: new Map(),
      mustList: true,
      hasWork: false,
      isWorking: false,
    };
    this.#connection = connection;
    mirrorSignals.add(ended.signal);
    try {
      for await (const news of feed(source, () => this.#news.count)) {
        this.#hear(connection, news);
        const better = news.isCutOff && (await this.#order.leave(url, ended.signal));
        if (better) return better;
      }
      return undefined;
    } catch (error) {
      throw ended.signal.reason ?? error;
    } finally {
      ended.abort();
      this.#connection = undefined;
      this.#fallBehind();
    }
  }

  #hear(connection: Connection, { events, isCutOff, nextMs, covers, since }: News): void {
    if (isCutOff || isLate(connection.proof, ASLEEP_MS)) this.#fallBehind();
    connection.proof = isCutOff ? undefined : { atMs: Date.now(), age: stopwatch(), nextMs, covers, since };
    for (const { kind, prefixes } of events) {
      const hasNewScope = kind === 'hello' && prefixes && JSON.stringify(prefixes) !== JSON.stringify(this.#scope);
      if (hasNewScope) this.#scope = prefixes;
      if (hasNewScope || kind === 'gap') this.#fallBehind();
    }
    for (const [key, hint] of hintsIn(events)) this.#note(connection, key, hint);
    void this.#work(connection);
  }

  #note({ changed }: Connection, key: string, hint: Hint): void {
    this.#listing.hasRemovals ||= hint === undefined;
    if (changed.size >= MAX_PENDING) {
      changed.clear();
      this.#fallBehind();
    }
    changed.set(key, hint);
  }

  #fallBehind(): void {
    this.#isBehind = true;
    if (this.#connection !== undefined) this.#connection.mustList = true;
    this.#wake();
  }

  /** Makes sure that another round starts. A failed round ends the connection. */
  async #work(connection: Connection): Promise<void> {
    connection.hasWork = true;
    if (connection.isWorking) return;
    connection.isWorking = true;
    try {
      while (connection.hasWork) {
        connection.hasWork = false;
        const round = ++this.#rounds.started;
        await this.#round(connection);
        this.#rounds.finished = round;
        this.#order.worked();
        this.#wake();
      }
      connection.isWorking = false;
    } catch (error) {
      connection.ended.abort(error);
    }
  }

  async #round(connection: Connection): Promise<void> {
    const { proof, signal } = connection;
    const copy = this.#copy;
    const changed = new Map(connection.changed);
    const own = new Map(proof && this.#own);
    connection.changed.clear();
    const isNewer = (key: string) => this.#own.get(key)?.isApplied === true && this.#own.get(key) !== own.get(key);
    const refresh = new Refresh(copy, { ...connection, isNewer });
    // A node that is cut off can't confirm anything, but it may still get writes.
    if (proof === undefined) return copy.state === 'complete' ? refresh.read(changed) : undefined;

    const { count } = this.#news;
    const isCaughtUp = await this.#catchUp(connection, refresh, changed);
    const doubts = new Map<string, Hint>();
    // A write that the node has reported itself needs no quorum.
    for (const [key, { hint }] of own)
      if (hint === undefined || changed.get(key)?.version !== hint.version) doubts.set(key, hint);
    if (copy.state !== 'overflowed') await this.#apply(connection, refresh, changed, doubts, count);
    signal.throwIfAborted();
    for (const [key, write] of own) if (this.#own.get(key) === write) this.#own.delete(key);
    this.#news.settle(count, isCaughtUp ? count : proof.covers);
    if (copy.state === 'incomplete') copy.state = 'complete';
    this.#proof = proof;
    this.#isBehind = connection.mustList;
    this.#failure = undefined;
  }

  /** Adds what the feed hasn't reported to `changed`, if that is needed now. Returns whether it has added everything. */
  async #catchUp(connection: Connection, refresh: Refresh, changed: Map<string, Hint>): Promise<boolean> {
    const { prefix, wanted, proof } = connection;
    const addDifferences = (differences: ReadonlyMap<string, Hint>): void => {
      for (const [key, hint] of differences)
        if (!changed.has(key) || this.#copy.holds(key, changed.get(key))) changed.set(key, hint);
    };
    connection.wanted = undefined;
    if (connection.mustList || this.#isListingDue) {
      addDifferences(await this.#list(connection, refresh));
      return true;
    }
    if (wanted === undefined || this.#copy.state !== 'complete') return false;
    const events = proof?.since === undefined ? undefined : await changesUntilNow(connection, proof.since);
    if (events === undefined || events.some(({ kind }) => kind === 'gap')) {
      addDifferences(await refresh.compare(wanted));
      return wanted === prefix;
    }
    for (const [key, hint] of hintsIn(events)) changed.set(key, hint);
    return true;
  }

  /** @param count how much of the client's news to check */
  async #apply(
    connection: Connection,
    refresh: Refresh,
    changed: Map<string, Hint>,
    doubts: Map<string, Hint>,
    count: number,
  ): Promise<void> {
    const unmet = () => [...changed].filter(([key, hint]) => !doubts.has(key) && !this.#copy.holds(key, hint));
    await refresh.read(new Map(unmet()));
    // Behind a load balancer, the read may have reached a node that lacks the change.
    for (const [key, hint] of unmet())
      if (!connection.changed.has(key) && !(hint === undefined && this.#mayHaveExpired(key))) doubts.set(key, hint);
    for (const [key, hint] of this.#news.differences(count)) if (this.follows(key)) doubts.set(key, hint);
    await refresh.confirm(doubts);
    await refresh.fill();
  }

  get #isListingDue(): boolean {
    const { age, restMs, hasRemovals } = this.#listing;
    return this.#copy.state === 'overflowed' && age() >= (hasRemovals ? restMs : RELIST_MS);
  }

  async #list(connection: Connection, refresh: Refresh): Promise<ReadonlyMap<string, Hint>> {
    const listing = { age: stopwatch(), restMs: 0, hasRemovals: false };
    this.#listing = listing;
    connection.mustList = false;
    const differences = await refresh.compare(this.#prefix);
    listing.restMs = Math.min(RELIST_MS, Math.max(REST.minMs, REST.factor * listing.age()));
    return differences;
  }
}

function hintsIn(events: readonly WatchEvent[]): Sightings {
  return events
    .filter(({ kind }) => kind === 'written' || kind === 'deleted' || kind === 'expired')
    .map(({ kind, key, etag, size }) => [key, kind === 'written' ? { version: etag, size } : undefined]);
}

function commonPrefix(a: string, b: string): string {
  let length = 0;
  // By code point, because half of a surrogate pair is no valid prefix.
  for (const character of a) {
    if (!b.startsWith(character, length)) break;
    length += character.length;
  }
  return a.slice(0, length);
}

function isLate(proof: Proof | undefined, byMs: number): boolean {
  return proof === undefined || proof.age() > proof.nextMs + byMs;
}
