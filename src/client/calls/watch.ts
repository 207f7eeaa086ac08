import { dataPath, isSendable } from '../arguments.js';
import type { Closers } from '../closing.js';
import type { Nodes } from '../connection/nodes.js';
import { sessionRefusal } from '../connection/session-calls.js';
import type { SessionAnswer } from '../connection/session-frames.js';
import { eventsOfPoll, type ValueMetadata, type WatchEvent } from '../connection/stream.js';
import { Busy, ClientError, isDenial, isPassing, NotReachable, Refused, stillBusy, unreachable } from '../errors.js';
import { onAbort, type Stopwatch, stopwatch } from '../time.js';
import type { Change, KeyInfo } from '../types.js';
import { EventAges } from './event-ages.js';
import type { Inherited } from './inherited-keys.js';
import { aged, askInfo, infoOf, listKeys } from './keys.js';
import type { Values } from './values.js';
import { WatchNodes } from './watch-nodes.js';
import { Witness } from './watch-witness.js';

/** Tolerance for estimating when a value was written. TTLs are whole seconds, and node clocks differ slightly. */
const ROUNDING_MS = 2000;

/** Number of known keys to check for rewrites each time an upstream node is polled. */
const LOOKS_A_ROUND = 20;

/** If the first listing fails, an event repeats it at most this often. Changes have to wait for the listing. */
const RELIST_MS = 10_000;

/** Timeout for the quorum read that confirms a deletion. */
const CONFIRM_MS = 5000;

const UNLISTED = 'the watch was interrupted and may have missed deletes, because it could not list the existing keys';

interface Scope {
  readonly prefix: string;
  readonly existing: boolean;
  readonly inherited: Inherited;
  /** Set if the caller wants the values. */
  readonly values: Values | undefined;
  /** Called just before the caller gets a change. */
  onChange(change: Change): void;
}

export function watch(
  nodes: Nodes,
  closers: Closers,
  scope: Scope,
  signal: AbortSignal | undefined,
): AsyncGenerator<Change, void, undefined> {
  return endableWatch(closers, signal, (ended) => new Watch(nodes, scope, ended).changes(), scope.onChange);
}

/**
 * Starts a watch that `return()` and `throw()` end at once. A plain generator would queue them behind a pending
 * `next()`, and stay connected until the next change.
 */
export function endableWatch(
  closers: Closers,
  signal: AbortSignal | undefined,
  create: (ended: AbortSignal) => AsyncIterable<Change>,
  onChange?: Scope['onChange'],
): AsyncGenerator<Change, void, undefined> {
  const ended = new AbortController();
  const source = create(ended.signal);
  const changes = (async function* () {
    if (signal?.aborted || closers.isClosed) return;
    const unregister = closers.add(() => ended.abort());
    const forget = onAbort(signal, () => ended.abort(signal?.reason));
    try {
      for await (const change of source) {
        onChange?.(change);
        yield change;
      }
    } finally {
      forget();
      unregister();
    }
  })();
  const finish = changes.return.bind(changes);
  changes.return = (value) => {
    ended.abort();
    return finish(value);
  };
  changes.throw = (error) => changes.return().then(() => Promise.reject(error));
  return changes;
}

/**
 * Reports each change under a prefix at least once, across reconnects. On the same node it resumes from the last event
 * id. After a gap or a switch to another node, it lists the keys and compares them with the versions it has seen.
 * Upstream nodes have no event stream, so it polls them with the same comparison. It leaves a node that is cut off from
 * its cluster if there is a better one.
 */
class Watch {
  readonly #nodes: Nodes;
  readonly #prefix: string;
  readonly #values: Values | undefined;
  readonly #signal: AbortSignal;
  /** The clock for the times below. It counts sleep. */
  readonly #nowMs: Stopwatch = stopwatch();
  readonly #ages = new EventAges();
  /** Values written before this time are not reported. */
  readonly #sinceMs: number;
  /**
   * The keys that were reported or that predate the watch, least recently seen first. Bounded by the number of keys
   * under the prefix.
   */
  readonly #known = new Map<string, { readonly version?: string; readonly endMs: number }>();
  readonly #order: WatchNodes;
  /** The nodes whose last response at the start told us to retry. Has at most one entry per configured node. */
  readonly #busy = new Map<string, Busy>();
  /** The last event that was reported, and the node that sent it. */
  #last: { readonly url: string; readonly id: number } | undefined;
  /** Whether we may have missed changes that a new connection won't replay. */
  #isBehind: boolean;
  #hasAnswer = false;
  /** Why the last connection failed, unless another one has worked since. */
  #failure: unknown;
  /** Set while `#known` lacks keys that predate the watch. A comparison would miss their deletes, so it throws `error`. */
  #unlisted: { readonly error: Error; readonly retryMs: number } | undefined;

  constructor(nodes: Nodes, { prefix, existing, inherited, values }: Scope, signal: AbortSignal) {
    this.#values = values;
    this.#nodes = nodes;
    this.#order = new WatchNodes(nodes);
    this.#prefix = prefix;
    this.#signal = signal;
    this.#sinceMs = existing ? Number.NEGATIVE_INFINITY : 0;
    this.#isBehind = existing;
    for (const { key, version, leftMs } of inherited) this.#known.set(key, { version, endMs: leftMs });
  }

  /**
   * Returns when the signal aborts. Throws if no node accepts the watch at the start, or on an error that is not
   * retryable.
   */
  async *changes(): AsyncGenerator<Change, void, undefined> {
    const startEndMs = performance.now() + this.#nodes.timeoutMs;
    let better: string | undefined;
    try {
      for (;;) {
        const url = better ?? this.#order.next(this.#last?.url);
        await this.#order.takeTurn(url, this.#signal);
        try {
          better = yield* this.#follow(url);
        } catch (error) {
          if (url === better && url !== this.#last?.url) this.#nodes.wasNoBetter();
          better = undefined;
          await this.#backOff(url, error);
          if (!this.#hasAnswer) this.#checkStart(url, error, startEndMs);
        }
      }
    } catch (error) {
      if (!this.#signal.aborted) throw error;
      this.#checkEnd();
    }
  }

  get #query(): Omit<Query, 'since'> {
    return { prefix: this.#prefix, signal: this.#signal, withValues: this.#values !== undefined };
  }

  /** Throws if the caller's time ran out while the watch couldn't listen. A quiet end would mean "no change". */
  #checkEnd(): void {
    if (this.#failure !== undefined && this.#signal.reason?.name === 'TimeoutError') throw this.#failure;
  }

  /** Delays the next attempt on a node that failed. Throws the error if the watch can't continue. */
  async #backOff(url: string, error: unknown): Promise<void> {
    if (error === this.#unlisted?.error || (!isPassing(error) && !isDenial(error))) throw error;
    if (!this.#signal.aborted) this.#failure = error;
    await this.#order.failed(url, error, this.#signal);
    const denial = this.#order.denial(this.#last?.url);
    if (denial !== undefined) throw denial;
  }

  /** Throws once every node has failed at the start. Until `endMs`, it waits for a busy node or a first contact. */
  #checkStart(url: string, error: unknown, endMs: number): void {
    if (error instanceof Busy && Number.isFinite(error.retryAfterMs)) this.#busy.set(url, error);
    else this.#busy.delete(url);
    if (!this.#order.hasTriedAll) return;
    if ([...this.#busy.keys()].some((other) => performance.now() + this.#order.waitMs(other) < endMs)) return;
    if (performance.now() + this.#order.waitMs(this.#order.next()) < endMs && this.#nodes.awaitsContact(error)) return;
    const [busy] = this.#busy.values();
    throw busy === undefined ? error : stillBusy(busy, this.#nodes.timeoutMs);
  }

  /** Reports the changes from one connection. If the node is cut off and there is a better one, returns its URL. */
  async *#follow(url: string): AsyncGenerator<Change, string | undefined, undefined> {
    const lastId = this.#last?.url === url ? this.#last.id : undefined;
    const isBehind = this.#isBehind && lastId === undefined;
    this.#isBehind = true;
    const sinceAsked = stopwatch();
    try {
      for await (const event of changesAt(this.#nodes, url, { ...this.#query, since: lastId })) {
        // The first answer to a resumed poll may take long, so only a new start shows the node's time.
        if (event.kind === 'hello' && lastId === undefined) this.#ages.set(Date.parse(event.at), sinceAsked);
        const better =
          event.kind === 'cut-off'
            ? await this.#order.leave(url, this.#signal)
            : yield* this.#report(url, event, isBehind);
        if (better) return better;
      }
    } catch (error) {
      if (!isMissing(error)) throw error;
      // Upstream nodes have no `/v1/watch`, so poll their keys instead.
      yield* this.#catchUp(url, false);
      this.#order.worked();
      this.#hasAnswer = true;
      this.#failure = undefined;
    }
    return undefined;
  }

  /** @param isBehind whether the connection doesn't replay what we missed before it */
  async *#report(url: string, event: WatchEvent, isBehind: boolean): AsyncGenerator<Change, undefined, undefined> {
    const hasGap = event.kind === 'gap' || (event.kind === 'hello' && isBehind);
    if (hasGap && this.#unlisted !== undefined) throw this.#unlisted.error;
    // A resumed connection sends its gap after the `hello`, and a listing from after the gap would hide the deletes.
    const mayRelist = event.kind !== 'hello' && this.#nowMs() >= (this.#unlisted?.retryMs ?? Number.POSITIVE_INFINITY);
    if ((!this.#hasAnswer && !isBehind) || mayRelist) await this.#noteExisting(url);
    this.#hasAnswer = true;
    this.#failure = undefined;
    if (hasGap) yield* this.#catchUp(url, true);
    const current = event.kind === 'written' && (await this.#current(url, event));
    if (current) yield* this.#written(url, current, infoOf(current));
    if (event.kind === 'expired' || event.kind === 'deleted') yield this.#gone(event.kind, event.key);
    this.#last = { url, id: event.id };
    this.#order.worked();
  }

  /** Returns a write with the time that it has left now, or `undefined` if it is over. A later event then says why. */
  async #current(url: string, event: WatchEvent): Promise<ValueMetadata | undefined> {
    const atMs = Date.parse(event.at);
    const ageMs = this.#ages.of(atMs);
    const item = ageMs === 0 ? event : aged(event, ageMs);
    if (item !== undefined) return item;
    // A clock may have jumped or drifted, so only the node can tell.
    const info = await askInfo(this.#nodes, event.key, { prefix: this.#prefix, signal: this.#signal, urls: [url] });
    if (info?.version !== event.etag) return undefined;
    this.#ages.set(atMs + (event.remaining_ttl - info.expiresIn) * 1000);
    return { ...event, remaining_ttl: info.expiresIn };
  }

  /**
   * Notes the keys that predate the watch, so that `#catchUp` can tell if one is gone. It notes no versions, because
   * the listing may include writes that the stream has yet to report.
   */
  async #noteExisting(url: string): Promise<void> {
    // If the node stalls now, the failover that follows needs this listing, so any node may provide it.
    const urls = [...new Set([url, ...this.#nodes.urls])];
    const witness = this.#witnessAt(urls[1]);
    await this.#listExisting(urls).finally(() => witness?.end(this.#signal));
    for (const [key, kind] of witness?.gone ?? []) {
      if (!this.#known.has(key)) this.#known.set(key, { endMs: kind === 'expired' ? 0 : Number.POSITIVE_INFINITY });
    }
  }

  #witnessAt(url: string | undefined): Witness | undefined {
    if (url === undefined) return undefined;
    const query = { prefix: this.#prefix, withValues: false, since: undefined };
    return new Witness((signal) => changesAt(this.#nodes, url, { ...query, signal }));
  }

  async #listExisting(urls: readonly string[]): Promise<void> {
    const query = { prefix: this.#prefix, signal: this.#signal, urls, isOptional: true };
    try {
      for await (const item of listKeys(this.#nodes, query, true)) {
        if (typeof item === 'string') throw new NotReachable('only an upstream node has answered');
        if (!this.#known.has(item.key)) this.#known.set(item.key, { endMs: this.#nowMs() + item.remaining_ttl * 1000 });
      }
      this.#unlisted = undefined;
    } catch (cause) {
      if (!(cause instanceof ClientError)) throw cause;
      // The stream works without the listing.
      const error = new NotReachable(`${UNLISTED}: ${cause.message}`, { cause });
      this.#unlisted = { error, retryMs: this.#nowMs() + RELIST_MS };
    }
  }

  /** Lists the node's keys and reports how they differ from `#known`. */
  async *#catchUp(url: string, hasQuorumReads: boolean): AsyncGenerator<Change, void, undefined> {
    const query = { ...this.#query, urls: [url] };
    const listed = new Set<string>();
    const looks = new Set([...this.#known.keys()].slice(0, LOOKS_A_ROUND));
    for await (const item of listKeys(this.#nodes, query, true)) {
      const key = typeof item === 'string' ? item : item.key;
      listed.add(key);
      if (typeof item === 'string' && this.#canBeLater(key, looks)) continue;
      yield* this.#written(url, item, await askInfo(this.#nodes, item, query));
    }
    yield* this.#reportMissing(url, listed, hasQuorumReads);
  }

  /** Reports the known keys that the node didn't list, if they are really gone. */
  async *#reportMissing(
    url: string,
    listed: ReadonlySet<string>,
    hasQuorumReads: boolean,
  ): AsyncGenerator<Change, void, undefined> {
    const missing = [...this.#known].filter(([key]) => !listed.has(key));
    // Report expired keys first, because they need no quorum.
    for (const [key, { endMs }] of missing) if (endMs <= this.#nowMs()) yield this.#gone('expired', key);
    for (const [key, state] of missing.filter(([key]) => this.#known.has(key))) {
      if (!hasQuorumReads) {
        // An upstream node may only be behind, so wait for the expiry or another node. Move the key to the back, so
        // that it doesn't use up a look in every round.
        this.#known.delete(key);
        this.#known.set(key, state);
      } else if (await this.#isGone(url, key)) {
        yield this.#gone(state.endMs - ROUNDING_MS <= this.#nowMs() ? 'expired' : 'deleted', key);
      }
    }
  }

  /**
   * Asks a quorum, because a node that lacks a key may only be behind. Throws if there is no quorum, and the watch then
   * reconnects and compares again.
   */
  async #isGone(url: string, key: string): Promise<boolean> {
    // `fetch` can't ask an upstream node for the keys `.` and `..`, so the listing has to do.
    if (!isSendable(key)) return true;
    const path = `${dataPath(key)}?consistency=quorum`;
    const request = {
      type: 'read',
      method: 'HEAD',
      path,
      value: { key, isQuorum: true },
      timeoutMs: CONFIRM_MS,
    } as const;
    return (await this.#nodes.ask({ ...request, signal: this.#signal }, [url])).status === 404;
  }

  /**
   * When polling an upstream node, returns whether checking this key can wait until a later poll. Keys that existed
   * before the watch started rarely need to be reported.
   */
  #canBeLater(key: string, looks: ReadonlySet<string>): boolean {
    if (this.#known.has(key)) return !looks.has(key);
    if (this.#hasAnswer || this.#sinceMs < 0) return false;
    this.#known.set(key, { endMs: 0 });
    return true;
  }

  async *#written(
    url: string,
    item: string | ValueMetadata,
    info: KeyInfo | undefined,
  ): AsyncGenerator<Change, void, undefined> {
    if (info === undefined) return;
    const { key, version, ttl, expiresIn } = info;
    const known = this.#known.get(key)?.version;
    const nowMs = this.#nowMs();
    const isRecent = nowMs - (ttl - expiresIn) * 1000 > this.#sinceMs - ROUNDING_MS;
    const isNews = known === undefined ? isRecent : known !== version;
    // Read before noting the version, so that the write is still news after a failed read.
    const more = isNews && (await this.#valueOf(url, item, version));
    this.#known.delete(key);
    this.#known.set(key, { version, endMs: nowMs + expiresIn * 1000 });
    if (more) yield { kind: 'written', ...info, ...more };
  }

  /** Returns what to add to a write, or `undefined` if its value is gone. A later change then reports why. */
  async #valueOf(url: string, item: string | ValueMetadata, version: string): Promise<object | undefined> {
    if (this.#values === undefined) return {};
    if (typeof item !== 'string' && item.value_omitted === 'changed') return undefined;
    const entry = await this.#values.entryOf(item, { signal: this.#signal, urls: [url] });
    return entry?.version === version ? { entry } : undefined;
  }

  #gone(kind: 'expired' | 'deleted', key: string): Change {
    this.#known.delete(key);
    return { kind, key };
  }
}

function isMissing(error: unknown): boolean {
  return error instanceof Refused && (error.status === 404 || error.code === 'unknown_call');
}

/** Sessions mark their answers instead of sending this event. */
const CUT_OFF = { kind: 'cut-off' } as WatchEvent;

interface Query {
  readonly prefix: string;
  readonly withValues: boolean;
  /** Resume after the event with this id. */
  readonly since: number | undefined;
  readonly signal: AbortSignal | undefined;
}

/**
 * Streams the changes under a prefix from one node. Returns when the node closes the stream. Throws like
 * `streamEvents`.
 */
async function* changesAt(nodes: Nodes, url: string, query: Query): AsyncGenerator<WatchEvent, void, undefined> {
  const { prefix, since, signal, withValues } = query;
  try {
    await nodes.admit(url, signal);
    // Sessions carry no values.
    if (!withValues && (yield* changesBySession(nodes, url, query))) return;
    const path = `/v1/watch?${new URLSearchParams({ prefix })}${withValues ? '&values=true' : ''}`;
    const headers: Record<string, string> = since === undefined ? {} : { 'last-event-id': String(since) };
    yield* nodes.linkTo(url).stream<WatchEvent>(path, headers, signal);
  } catch (error) {
    signal?.throwIfAborted();
    throw error instanceof ClientError ? error : unreachable(url, error);
  }
}

/** Long-polls for changes over a session. Returns false if no session was available for the first poll. */
async function* changesBySession(
  nodes: Nodes,
  url: string,
  { prefix, since, signal }: Query,
): AsyncGenerator<WatchEvent, boolean, undefined> {
  let last = since;
  for (let isFirst = true; ; isFirst = false) {
    const answer = await poll(nodes, url, `${last ?? ''}\n${prefix}`, signal);
    if (answer === undefined) return !isFirst;
    const { status, body } = answer;
    if (status !== 200) throw sessionRefusal(url, answer);
    if (answer.isCutOff) yield CUT_OFF;
    for (const event of eventsOfPoll(body)) {
      last = event.id;
      // Every answer starts with a `hello`. Pass on only the first.
      if (isFirst || event.kind !== 'hello') yield event;
    }
  }
}

async function poll(
  nodes: Nodes,
  url: string,
  body: string,
  signal: AbortSignal | undefined,
): Promise<SessionAnswer | undefined> {
  const link = nodes.linkTo(url);
  // The caller may have paused for so long that the poll needs a new session, which gets the token.
  if (link.isLearned) await nodes.admit(url, signal);
  return link.askChanges(body, signal);
}
