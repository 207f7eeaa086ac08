import { Busy, isPassing, Refused, refusalOf } from './errors.js';
import { askInfo, infoOf, listKeys } from './keys.js';
import type { Nodes } from './nodes.js';
import { eventIn, streamEvents, type WatchEvent } from './stream.js';
import { pause, TimeUp } from './time.js';
import type { Change, KeyInfo } from './types.js';

/** Minimum interval between connection attempts to the same node. */
const ROUND_MS = 2000;

/** Tolerance for estimating when a value was written. TTLs are whole seconds, and node clocks differ slightly. */
const ROUNDING_MS = 2000;

/** Number of known keys to check for rewrites each time an older node is polled. */
const LOOKS_A_ROUND = 20;

/**
 * Reports each change under a prefix at least once, across reconnects. On the same node it resumes from the last event
 * id. After a gap or a switch to another node, it lists the keys and compares them with the versions it has seen. Older
 * nodes have no event stream, so it polls them with the same comparison.
 */
export class Watch {
  readonly #nodes: Nodes;
  readonly #prefix: string;
  readonly #signal: AbortSignal | undefined;
  /** Values written before this time are not reported. */
  readonly #sinceMs: number;
  /**
   * The keys that were reported or that predate the watch, least recently seen first. Bounded by the number of keys
   * under the prefix.
   */
  readonly #known = new Map<string, { readonly version?: string; readonly endMs: number }>();
  /** The last event that was reported, and the node that sent it. */
  #last: { readonly url: string; readonly id: number } | undefined;
  /** Whether we may have missed changes that a new connection won't replay. */
  #isBehind: boolean;
  #hasAnswer = false;

  constructor(nodes: Nodes, prefix: string, existing: boolean, signal: AbortSignal | undefined) {
    this.#nodes = nodes;
    this.#prefix = prefix;
    this.#signal = signal;
    this.#sinceMs = existing ? Number.NEGATIVE_INFINITY : performance.now();
    this.#isBehind = existing;
  }

  /** Returns when the signal aborts. Throws if no node responds at the start, or on an error that is not retryable. */
  async *changes(): AsyncGenerator<Change, void, undefined> {
    /** The earliest time to retry each node. */
    const readyMs = new Map<string, number>();
    try {
      for (;;) {
        const url = this.#nextNode(readyMs);
        await pause((readyMs.get(url) ?? 0) - performance.now(), this.#signal);
        readyMs.set(url, performance.now() + ROUND_MS);
        try {
          yield* this.#follow(url);
        } catch (error) {
          const isTried = this.#nodes.urls.every((other) => readyMs.has(other));
          if (!isPassing(error) || (isTried && !this.#hasAnswer)) throw error;
          readyMs.set(url, Math.max(readyMs.get(url) ?? 0, performance.now() + restMs(error)));
        }
      }
    } catch (error) {
      if (!this.#signal?.aborted) throw error;
    }
  }

  /**
   * Picks the node that can be retried soonest. On a tie, prefers the previous node, which can replay missed events.
   */
  #nextNode(readyMs: ReadonlyMap<string, number>): string {
    const nowMs = performance.now();
    const { urls } = this.#nodes;
    const inOrder = this.#last === undefined ? urls : [this.#last.url, ...urls];
    const waitMs = (url: string) => Math.max(0, (readyMs.get(url) ?? 0) - nowMs);
    return inOrder.reduce((best, url) => (waitMs(url) < waitMs(best) ? url : best));
  }

  async *#follow(url: string): AsyncGenerator<Change, void, undefined> {
    const lastId = this.#last?.url === url ? this.#last.id : undefined;
    const isBehind = this.#isBehind && lastId === undefined;
    this.#isBehind = true;
    try {
      const query = { prefix: this.#prefix, since: lastId, signal: this.#signal };
      for await (const event of changesAt(this.#nodes, url, query)) {
        this.#hasAnswer = true;
        if (event.kind === 'gap' || (event.kind === 'hello' && isBehind)) yield* this.#catchUp(url);
        if (event.kind === 'written') yield* this.#written(infoOf(event));
        if (event.kind === 'expired' || event.kind === 'deleted') yield this.#gone(event.kind, event.key);
        this.#last = { url, id: event.id };
      }
    } catch (error) {
      if (!isMissing(error)) throw error;
      // Older nodes have no `/v1/watch`, so poll their keys instead.
      yield* this.#catchUp(url);
      this.#hasAnswer = true;
    }
  }

  /** Lists the node's keys and reports how they differ from `#known`. */
  async *#catchUp(url: string): AsyncGenerator<Change, void, undefined> {
    const query = { prefix: this.#prefix, signal: this.#signal, urls: [url] };
    const listed = new Set<string>();
    const looks = new Set([...this.#known.keys()].slice(0, LOOKS_A_ROUND));
    for await (const item of listKeys(this.#nodes, query, true)) {
      const key = typeof item === 'string' ? item : item.key;
      listed.add(key);
      if (typeof item === 'string' && this.#canBeLater(key, looks)) continue;
      yield* this.#written(await askInfo(this.#nodes, item, query));
    }
    for (const [key, { endMs }] of this.#known) {
      if (!listed.has(key) && endMs <= performance.now()) yield this.#gone('expired', key);
    }
  }

  /**
   * When polling an older node, returns whether checking this key can wait until a later poll. Keys that existed before
   * the watch started rarely need to be reported.
   */
  #canBeLater(key: string, looks: ReadonlySet<string>): boolean {
    if (this.#known.has(key)) return !looks.has(key);
    if (this.#hasAnswer || this.#sinceMs < 0) return false;
    this.#known.set(key, { endMs: 0 });
    return true;
  }

  *#written(info: KeyInfo | undefined): Generator<Change, void, undefined> {
    if (info === undefined) return;
    const { key, version, ttl, expiresIn } = info;
    const known = this.#known.get(key)?.version;
    const nowMs = performance.now();
    this.#known.delete(key);
    this.#known.set(key, { version, endMs: nowMs + expiresIn * 1000 });
    const isRecent = nowMs - (ttl - expiresIn) * 1000 > this.#sinceMs - ROUNDING_MS;
    if (known === undefined ? isRecent : known !== version) yield { kind: 'written', ...info };
  }

  #gone(kind: 'expired' | 'deleted', key: string): Change {
    this.#known.delete(key);
    return { kind, key };
  }
}

function isMissing(error: unknown): boolean {
  return error instanceof Refused && error.status === 404;
}

/**
 * Returns the extra backoff after a failure, in milliseconds. It is 0 for a dropped connection, since the node may be
 * back right away.
 */
function restMs(error: unknown): number {
  if (error instanceof Busy && Number.isFinite(error.retryAfterMs)) return error.retryAfterMs;
  return (error as Error).cause instanceof TimeUp ? ROUND_MS : 0;
}

interface Query {
  readonly prefix: string;
  /** Resume after the event with this id. */
  readonly since: number | undefined;
  readonly signal: AbortSignal | undefined;
}

/**
 * Streams the changes under a prefix from one node. Returns when the node closes the stream. Throws like
 * `streamEvents`.
 */
async function* changesAt(nodes: Nodes, url: string, query: Query): AsyncGenerator<WatchEvent, void, undefined> {
  const hasSession = yield* changesBySession(nodes, url, query);
  if (hasSession) return;
  const { prefix, since, signal } = query;
  const path = `/v1/watch?${new URLSearchParams({ prefix })}`;
  const headers: Record<string, string> = since === undefined ? {} : { 'last-event-id': String(since) };
  const open = (limited: AbortSignal) => nodes.fetch(url, path, { headers, signal: limited });
  yield* streamEvents<WatchEvent>(url, open, signal, nodes.openingMs);
}

/** Long-polls for changes over a session. Returns false if no session was available for the first poll. */
async function* changesBySession(
  nodes: Nodes,
  url: string,
  { prefix, since, signal }: Query,
): AsyncGenerator<WatchEvent, boolean, undefined> {
  let last = since;
  for (let isFirst = true; ; isFirst = false) {
    const answer = await nodes.askChanges(url, `${last ?? ''}\n${prefix}`, signal);
    if (answer === undefined) return !isFirst;
    const { status, body, ttl } = answer;
    if (status !== 200) throw refusalOf(url, status, body, 1000 * ttl || Number.POSITIVE_INFINITY);
    for (const event of new TextDecoder()
      .decode(body)
      .split('\n\n')
      .flatMap(eventIn<WatchEvent>)) {
      last = event.id;
      // Every answer starts with a `hello`. Pass on only the first.
      if (isFirst || event.kind !== 'hello') yield event;
    }
  }
}
