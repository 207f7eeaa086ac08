import { firstIndex } from '../../basics/search.js';
import { startsWithAny } from '../../config/scope.js';
import { formatEvent, formatKeptEvent, formatRetry, type Reply } from '../../network/http/replies.js';
import { flagIn } from '../../network/http/request-target.js';
import { budgetsOf } from '../../ports/budgets.js';
import type { Ports, Timer } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import { entityTag } from '../../store/entry-facts.js';
import type { KeyChange } from '../../store/key-json.js';
import { EncodedOnce } from '../../wire/encoded-once.js';
import { type InlineValue, inlineValue, valuesIn } from '../calls/inline-values.js';
import { RefusedRequest, valid } from '../calls/refusals.js';
import type { RouteRequest } from '../calls/route-request.js';
import type { GapEvent } from '../events/node-event.js';
import type { Core } from '../parts/core.js';
import { EventStreams, MAX_BACKLOG_BYTES, positionOf, RETRY_MS, type StreamOptions } from './event-streams.js';
import { KeyChanges } from './key-changes.js';
import { CUT_OFF_NOTICE_MS } from './waits.js';

/** The longest time that a change waits for its round of batches, in milliseconds. */
const GATHER_MS = 10;

/**
 * A change is sent at once, unless rounds are expensive. Each batch of the previous round delays the next round by
 * `BATCH_MS`. Every round also looks at all subscribers, so each of them delays it by `SUBSCRIBER_MS`.
 */
const BATCH_MS = 1;
const SUBSCRIBER_MS = 1 / 32;

/**
 * Maximum batch size, which one event may overshoot. A subscriber gets the next batch after reading the previous one.
 */
const PIECE_BYTES = MAX_BACKLOG_BYTES / 2;

/** Maximum bytes of missed changes replayed at the start of a stream. */
const MAX_REPLAY_BYTES = 1024 * 1024;

/** Maximum number of streams, and of long polls. One address may open half of the streams. */
export const MAX_WATCHERS = 2048;

interface Subscription {
  readonly prefixes: readonly string[];
  /** Whether the client has other nodes, and wants to be told while this node is cut off. */
  readonly wantsCutOff: boolean;
}

interface EventSubscription extends Subscription {
  /** The subscriber has been sent all matching changes up to this id. */
  since: number;
  /** Set if the subscriber wants values. */
  readonly maxValueBytes?: number | undefined;
}

interface Poll extends EventSubscription {
  readonly end: () => void;
}

type WatchCore = Pick<Core, 'clock' | 'store' | 'state' | 'tree' | 'cluster'>;

/**
 * Handles `GET /v1/watch`, which streams changes to this node's keys as server-sent events. Sessions get the same
 * events through `poll`. Changes are only recorded while clients are watching.
 */
export class WatchRoutes {
  readonly #nodeId: string;
  readonly #core: WatchCore;
  /** Runs while clients are watching. */
  readonly #notices: Ticker;
  readonly #streamBytes: Allowance;
  readonly #pollBytes: Allowance;
  readonly #changes: KeyChanges;
  readonly #formatted = new EncodedOnce(formatKeptEvent);
  readonly #streams: EventStreams<EventSubscription>;
  /** Pending long polls. Bounded by `MAX_WATCHERS`. */
  readonly #polls = new Set<Poll>();
  #gathering: Timer | undefined;
  /** The earliest time for the next round, on the monotonic clock. */
  #nextRoundMs = 0;
  /** Set while a stream is behind. */
  #retry: Timer | undefined;
  #stopWatchingParent: (() => void) | undefined;
  /** The id of the last change at the previous round of batches. */
  #sentId = 0;

  constructor(
    ports: Pick<Ports, 'clock' | 'metrics' | 'budgets'>,
    nodeId: string,
    core: WatchCore,
    options: StreamOptions,
  ) {
    const { clock, store, state, cluster } = core;
    this.#nodeId = nodeId;
    this.#core = core;
    this.#streamBytes = new Allowance(clock, budgetsOf(ports).unread);
    this.#pollBytes = new Allowance(clock, budgetsOf(ports).sessions);
    this.#notices = new Ticker(clock, CUT_OFF_NOTICE_MS, () => this.#tellIfCutOff());
    const isCache = (): boolean => state.now.isCache;
    const isBehind = (): boolean => cluster.lag.hasJustStalled || state.now.parent === 'ahead';
    const doubts = {
      isCatchingUp: () => isBehind() || (cluster.calls.lookups.asksAlways && !isCache()),
      isCutOff: () => state.now.isCutOff,
    };
    this.#changes = new KeyChanges(clock, ports.metrics, store, () => this.#isRead && this.#gather(), isCache, doubts);
    const { refusals, expiries, gaps } = cluster.repair.missedWrites;
    refusals.subscribe((entry) => this.#changes.refused(entry));
    expiries.subscribe((key) => this.#changes.removed(key, 'expired'));
    gaps.subscribe(() => this.#tellGap());
    const names = { readers: 'key changes', metric: 'repram_watch_streams' };
    this.#streams = new EventStreams(ports, names, options, () => this.#endIfUnread());
    this.limitConnections(Number.POSITIVE_INFINITY);
    state.removals.subscribe(() => this.close());
  }

  /** Limits streams to a quarter of the node's connections, leaving the rest for other requests. */
  limitConnections(connections: number): void {
    const most = Math.min(MAX_WATCHERS, Math.ceil(connections / 4));
    this.#streams.limit(most, Math.ceil(most / 2));
  }

  stream(request: RouteRequest): Reply {
    const { req, query, scope } = request;
    const search = new URLSearchParams(query);
    const [prefix = '', ...others] = new Set(search.getAll('prefix'));
    if (others.length > 0) throw new RefusedRequest('Invalid prefix: only one prefix can be watched per request');
    const since = valid(positionOf(req, search));
    const wantsCutOff = valid(flagIn(query, 'failover'));
    const maxValueBytes = valid(valuesIn(query));
    request.checkScope(prefix);
    const prefixes = scope.within('key-prefix', prefix);
    const reader = { prefixes, wantsCutOff, since: 0, maxValueBytes };
    return this.#streams.serve(req, reader, () => {
      // A stream's ids are public, and may be used to resume any prefix.
      this.#changes.begin();
      const events = this.#missed(prefixes, since, maxValueBytes);
      reader.since = this.#changes.lastId;
      // The notice comes first, so that the client can leave before it relies on this node's keys.
      const notice = reader.wantsCutOff && this.#core.state.now.isCutOff ? [this.#cutOff(since ?? reader.since)] : [];
      return Buffer.concat([formatRetry(RETRY_MS), ...notice, ...events]);
    });
  }

  /**
   * The long-polling version of `stream`. Waits for changes after `since` to keys under `prefixes`. After `ms`
   * without a change, it resolves with only the current event id. It resolves with `undefined` if too many polls are
   * pending.
   *
   * @param onGone registers a callback to run when the client disconnects
   */
  poll(
    { prefixes, wantsCutOff }: Subscription,
    since: number | undefined,
    ms: number,
    onGone: (end: () => void) => void,
  ): Promise<Buffer | undefined> {
    if (this.#polls.size >= MAX_WATCHERS) return Promise.resolve(undefined);
    const events = this.#missed(prefixes, since);
    if (since === undefined || events.length > 1) {
      this.#endIfUnread();
      return Promise.resolve(this.#answerOf(events));
    }
    return new Promise((resolve) => {
      const end = (): void => {
        if (!this.#polls.delete(poll)) return;
        timer.cancel();
        resolve(this.#answerOf(this.#eventsAfter(prefixes, poll.since)));
        this.#endIfUnread();
      };
      const poll: Poll = { prefixes, wantsCutOff, since: this.#changes.lastId, end };
      const timer = this.#core.clock.setTimer(ms, end);
      this.#polls.add(poll);
      onGone(end);
    });
  }

  /** Joins as many events as a poll may get now. The client asks for the rest with the last id. */
  #answerOf(events: readonly Buffer[]): Buffer {
    const maxBytes = this.#pollBytes.next;
    let count = 0;
    let bytes = 0;
    // The first event is only the `hello`.
    for (; count < events.length && (count < 2 || bytes <= maxBytes); count++) bytes += events[count]?.byteLength ?? 0;
    this.#pollBytes.spend(bytes);
    return Buffer.concat(events.slice(0, count));
  }

  /** Closes all streams and polls so that clients reconnect to another node. */
  close(): void {
    this.#notices.stop();
    this.#streams.close();
    for (const { end } of this.#polls) end();
  }

  get #isRead(): boolean {
    return this.#streams.size + this.#polls.size > 0;
  }

  #endIfUnread(): void {
    if (this.#isRead) return;
    this.#changes.end();
    this.#stopWatchingParent?.();
    this.#stopWatchingParent = undefined;
  }

  #tellGap(): void {
    this.#gathering?.cancel();
    this.#send();
    this.#changes.gap();
    this.#streams.broadcast((reader) => {
      const after = reader.since;
      reader.since = this.#changes.lastId;
      return this.#gap(after, reader.since);
    });
    for (const { end } of this.#polls) end();
  }

  /** Sends a `cut-off` event to streams, and ends polls, whose answers carry the mark. */
  #tellIfCutOff(): void {
    if (!this.#isRead) return this.#notices.stop();
    if (!this.#core.state.now.isCutOff) return;
    this.#streams.broadcast(({ wantsCutOff, since }) => (wantsCutOff ? this.#cutOff(since) : undefined));
    for (const { wantsCutOff, end } of this.#polls) if (wantsCutOff) end();
  }

  /** @param id the position that the subscriber would resume from */
  #cutOff(id: number): Buffer {
    const event = { id, at: this.#now(), kind: 'cut-off' };
    return formatEvent(event);
  }

  #missed(prefixes: readonly string[], since: number | undefined, maxValueBytes?: number): readonly Buffer[] {
    this.#changes.begin(prefixes);
    this.#stopWatchingParent ??= this.#core.tree.transient.watchParent();
    this.#notices.start();
    return this.#eventsAfter(prefixes, since, maxValueBytes);
  }

  /**
   * Returns `hello` followed by the changes that the client missed. If they exceed `MAX_REPLAY_BYTES`, only the newest
   * are included.
   */
  #eventsAfter(prefixes: readonly string[], since: number | undefined, maxValueBytes?: number): readonly Buffer[] {
    const begin = since ?? this.#changes.lastId;
    const { from, hasGap, events } = this.#changes.after(begin);
    const missed: Buffer[] = [];
    let bytes = 0;
    let after = from;
    for (const change of events.toReversed()) {
      if (!startsWithAny(change.key, prefixes)) continue;
      const event = this.#format(change, maxValueBytes);
      bytes += event.byteLength;
      if (bytes > MAX_REPLAY_BYTES) {
        after = change.id;
        break;
      }
      missed.push(event);
    }
    const hello = {
      id: begin,
      at: this.#now(),
      kind: 'hello',
      node_id: this.#nodeId,
      prefixes,
      max_value_size: maxValueBytes,
    };
    const isGapReported = (hasGap || after !== from) && since !== 0;
    const gap = isGapReported ? [this.#gap(begin, after)] : [];
    return [formatEvent(hello), ...gap, ...missed.reverse()];
  }

  /** Values come from the store and aren't cached, so a replay never returns a deleted or expired value. */
  #format(change: KeyChange, maxValueBytes: number | undefined): Buffer {
    if (maxValueBytes === undefined || change.kind !== 'written') return this.#formatted.of(change);
    return formatEvent({ ...change, ...this.#valueOf(change, maxValueBytes) });
  }

  #valueOf({ key, size, etag }: KeyChange & { readonly kind: 'written' }, maxBytes: number): InlineValue {
    // Sizes are checked first, because an ETag may need a checksum of the whole value.
    if (size > maxBytes) return { value_omitted: 'too_large' };
    const entry = this.#core.store.get(key);
    if (entry?.bytes.byteLength === size && entityTag(entry) === etag)
      return inlineValue(entry, maxBytes, this.#core.clock);
    // If the value was evicted or didn't fit, no later event follows. `too_large` makes clients read the key.
    return { value_omitted: this.#core.state.now.hasMissedWrites ? 'too_large' : 'changed' };
  }

  #gather(): void {
    if (this.#gathering !== undefined) return;
    const restMs = this.#nextRoundMs - this.#core.clock.monotonicMs();
    const ms = Math.max(restMs, (this.#streams.size + this.#polls.size) * SUBSCRIBER_MS);
    this.#gathering = this.#core.clock.setTimer(Math.min(Math.round(ms), GATHER_MS), () => this.#send());
  }

  #gatherLater(): void {
    this.#retry ??= this.#core.clock.setTimer(GATHER_MS, () => {
      this.#retry = undefined;
      this.#gather();
    });
  }

  /** Sends each subscriber its next batch of changes. */
  #send(): void {
    this.#gathering = undefined;
    const { lastId } = this.#changes;
    const skipUnconcerned = this.#skipper();
    let batches = 0;
    this.#streams.broadcast((reader, isIdle) => {
      skipUnconcerned(reader);
      const piece = isIdle ? this.#pieceFor(reader) : undefined;
      if (reader.since < lastId) this.#gatherLater();
      if (piece !== undefined) batches++;
      return piece;
    });
    for (const poll of this.#polls) {
      skipUnconcerned(poll);
      const { hasGap, events } = this.#changes.after(poll.since);
      if (hasGap || events.some(({ key }) => startsWithAny(key, poll.prefixes))) {
        poll.end();
        batches++;
      } else {
        poll.since = lastId;
      }
    }
    this.#nextRoundMs = this.#core.clock.monotonicMs() + Math.min(batches * BATCH_MS, GATHER_MS);
  }

  /**
   * Returns a function that moves a subscriber past the changes since the last round, if none has its prefix. It
   * searches the sorted keys, so that a write costs little more with many subscribers than with one.
   */
  #skipper(): (subscriber: EventSubscription) => void {
    const { from, events } = this.#changes.after(this.#sentId);
    const { lastId } = this.#changes;
    this.#sentId = lastId;
    const keys = events.map(({ key }) => key).sort();
    return (subscriber) => {
      if (subscriber.since >= from && !subscriber.prefixes.some((prefix) => hasPrefix(keys, prefix)))
        subscriber.since = lastId;
    };
  }

  #pieceFor(reader: EventSubscription): Buffer | 'lost' | undefined {
    const { hasGap, events } = this.#changes.after(reader.since);
    if (hasGap) return 'lost';
    const maxBytes = Math.min(PIECE_BYTES, this.#streamBytes.next);
    const piece: Buffer[] = [];
    let bytes = 0;
    for (const change of events) {
      if (bytes > maxBytes) break;
      reader.since = change.id;
      if (!startsWithAny(change.key, reader.prefixes)) continue;
      const event = this.#format(change, reader.maxValueBytes);
      bytes += event.byteLength;
      piece.push(event);
    }
    this.#streamBytes.spend(bytes);
    return piece.length === 0 ? undefined : Buffer.concat(piece);
  }

  /** Tells the subscriber that the changes between `after` and `id` are lost. */
  #gap(after: number, id: number): Buffer {
    const event: GapEvent = { id, at: this.#now(), kind: 'gap', after };
    return formatEvent(event);
  }

  #now(): string {
    return new Date(this.#core.clock.wallMs()).toISOString();
  }
}

/**
 * Keeps the batches of one round within half of a memory budget. Otherwise many watchers of the same keys would displace
 * each other. The first batches share a quarter, and every further one gets an equal part of another quarter.
 */
class Allowance {
  readonly #clock: Core['clock'];
  readonly #quarter: number;
  #spentBytes = 0;

  constructor(clock: Core['clock'], budget: number) {
    this.#clock = clock;
    this.#quarter = budget / 4;
  }

  /** The size of the next batch, which one event may overshoot. */
  get next(): number {
    return Math.max(this.#quarter - this.#spentBytes, this.#quarter / MAX_WATCHERS);
  }

  spend(bytes: number): void {
    if (this.#spentBytes === 0 && bytes > 0) this.#clock.setTimer(GATHER_MS, () => this.#refill());
    this.#spentBytes += bytes;
  }

  #refill(): void {
    this.#spentBytes = 0;
  }
}

/** Whether one of the sorted keys starts with `prefix`. */
function hasPrefix(keys: readonly string[], prefix: string): boolean {
  const first = firstIndex(keys.length, (at) => (keys[at] as string) < prefix);
  return keys[first]?.startsWith(prefix) ?? false;
}
