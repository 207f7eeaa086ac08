import type { IncomingMessage, ServerResponse } from 'node:http';
import type { UnreadAnswers } from '../../network/http/answers.js';
import { onceClosed, onceHalfClosed } from '../../network/http/connections.js';
import { type ProxyOptions, type TrustedProxies, trustedProxiesOf } from '../../network/http/forwarding.js';
import { HEARTBEAT, type Reply, STREAM_HEADERS, textReply } from '../../network/http/replies.js';
import { clientAddress } from '../../network/http/request-admission.js';
import { parameterIn } from '../../network/http/request-target.js';
import type { Ports } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';

/** Heartbeats keep proxies from closing an idle stream. */
export const HEARTBEAT_MS = 15_000;

/** How long a client should wait before it reconnects, in milliseconds. */
export const RETRY_MS = 2000;

const RETRY = ['Retry-After', '10'] as const;

export interface StreamOptions extends ProxyOptions {
  /** The budget that unread events count against. */
  readonly unread: Pick<UnreadAnswers, 'write'>;
}

/**
 * Manages the server-sent event streams of one route, including their limits and heartbeats. `Filter` describes the
 * events that a subscriber wants.
 */
export class EventStreams<Filter> {
  readonly #readers: string;
  readonly #proxies: TrustedProxies;
  readonly #unread: StreamOptions['unread'];
  readonly #refused;
  readonly #dropped;
  readonly #heartbeat: Ticker;
  readonly #onEmpty: () => void;
  #most = 0;
  #mostPerAddress = 0;
  /** Bounded by `limit`. */
  readonly #streams = new Map<EventStream, { readonly address: string; readonly filter: Filter }>();

  /**
   * @param readers what the clients subscribe to, as shown in error messages and metric help texts
   * @param metric name of the gauge that counts the streams
   * @param onEmpty called when the last stream closes
   */
  constructor(
    { clock, metrics }: Pick<Ports, 'clock' | 'metrics'>,
    { readers, metric }: { readonly readers: string; readonly metric: string },
    options: StreamOptions,
    onEmpty: () => void = () => undefined,
  ) {
    this.#readers = readers;
    this.#proxies = trustedProxiesOf(options);
    this.#unread = options.unread;
    this.#onEmpty = onEmpty;
    this.#heartbeat = new Ticker(clock, HEARTBEAT_MS, () => this.#sendHeartbeats());
    this.#refused = metrics.counter(
      `${metric}_refused_total`,
      `Subscriptions to ${readers} rejected because too many were open.`,
    );
    this.#dropped = metrics.counter(
      `${metric}_dropped_total`,
      `Subscribers to ${readers} disconnected for reading too slowly.`,
    );
    metrics.gauge(metric, `Connected subscribers to ${readers}.`, () => this.#streams.size);
  }

  get size(): number {
    return this.#streams.size;
  }

  /** Sets how many streams may be open at once. */
  limit(most: number, mostPerAddress: number): void {
    this.#most = most;
    this.#mostPerAddress = mostPerAddress;
  }

  /** Returns a reply that opens a stream, or a 503 if too many are open. `opening` returns the stream's first bytes. */
  serve(req: IncomingMessage, filter: Filter, opening: () => Buffer): Reply {
    const address = clientAddress(req, this.#proxies);
    const refusal = this.#whyTooMany(address);
    if (refusal !== undefined) {
      this.#refused.inc();
      return textReply(503, refusal, RETRY);
    }
    return { status: 200, headers: STREAM_HEADERS, writeBody: (res) => this.#open(res, address, filter, opening()) };
  }

  #open(res: ServerResponse, address: string, filter: Filter, firstBytes: Buffer): void {
    const stream = new EventStream(res, this.#unread, firstBytes, () => this.#dropped.inc());
    this.#streams.set(stream, { address, filter });
    this.#heartbeat.start();
    // A half-close almost always means that the client is gone. Otherwise we'd only notice when a write fails.
    onceHalfClosed(res, () => stream.end());
    onceClosed(res, () => {
      this.#streams.delete(stream);
      if (this.#streams.size > 0) return;
      this.#heartbeat.stop();
      this.#onEmpty();
    });
  }

  /**
   * Calls `bytesFor` for each subscriber and sends the result, if any. A result of `lost` disconnects the subscriber.
   * `isIdle` is true if the subscriber has read everything sent so far.
   */
  broadcast(bytesFor: (filter: Filter, isIdle: boolean) => Buffer | 'lost' | undefined): void {
    for (const [stream, { filter }] of this.#streams) {
      const bytes = bytesFor(filter, stream.isIdle);
      if (bytes === 'lost') stream.cutOff();
      else if (bytes !== undefined) stream.write(bytes);
    }
  }

  /** Closes all streams so that clients reconnect to another node. */
  close(): void {
    for (const stream of this.#streams.keys()) stream.end();
  }

  #whyTooMany(address: string): string | undefined {
    const readers = this.#readers;
    if (this.#streams.size >= this.#most) return `Too many subscribers to ${readers}: the limit is ${this.#most}`;
    let ofAddress = 0;
    for (const other of this.#streams.values()) if (other.address === address) ofAddress++;
    if (ofAddress < this.#mostPerAddress) return undefined;
    return `Too many subscribers to ${readers} from this address: the limit is ${this.#mostPerAddress}`;
  }

  #sendHeartbeats(): void {
    for (const stream of this.#streams.keys()) stream.heartbeat();
  }
}

const WHOLE = /^\d{1,15}$/;

/**
 * Returns the event id to resume after, if the client sent one. `since` comes last, because a client that reconnects
 * automatically reuses its original URL. Browsers add the `Last-Event-ID` header to it. EventSource polyfills add
 * `lastEventId`, which may be empty on the first connection.
 */
export function positionOf(req: IncomingMessage, search: URLSearchParams): Parsed<number | undefined> {
  const positions = {
    'Last-Event-ID': req.headers['last-event-id']?.toString(),
    lastEventId: parameterIn(search, 'lastEventId') || undefined,
    since: parameterIn(search, 'since'),
  };
  const [name, position] = Object.entries(positions).find(([, text]) => text !== undefined) ?? [];
  if (position === undefined) return accept(undefined);
  if (WHOLE.test(position)) return accept(Number(position));
  return refuse(`Invalid ${name} ${quoted(position)}: expected an event id, or 0 for all retained events`);
}

/** Maximum bytes that a client may leave unread, not counting the events sent when the stream opens. */
export const MAX_BACKLOG_BYTES: number = 256 * 1024;

/** A client is considered gone if it has unread data at this many consecutive heartbeats. */
const MAX_STALLED_HEARTBEATS = 4;

/**
 * A single event stream. Its backlog is limited to `MAX_BACKLOG_BYTES` plus the events sent when it opens. A client
 * that reads too slowly is disconnected, and can reconnect to get the events it missed.
 */
export class EventStream {
  readonly #res: ServerResponse;
  readonly #unread: StreamOptions['unread'];
  readonly #onSlow: () => void;
  readonly #maxBacklogBytes: number;
  #stalledHeartbeats = 0;

  /** @param opening the stream's first bytes. They are always written in full, so the caller must limit their size. */
  constructor(res: ServerResponse, unread: StreamOptions['unread'], opening: Buffer, onSlow: () => void) {
    this.#unread = unread;
    this.#res = res;
    this.#onSlow = onSlow;
    this.#maxBacklogBytes = opening.byteLength + MAX_BACKLOG_BYTES;
    unread.write(res, opening);
  }

  /** Whether the client has read everything. */
  get isIdle(): boolean {
    return this.#res.writableLength === 0;
  }

  write(bytes: Buffer): void {
    if (this.#res.destroyed || this.#res.writableEnded) return;
    this.#unread.write(this.#res, bytes);
    if (this.#res.writableLength > this.#maxBacklogBytes) this.cutOff();
  }

  heartbeat(): void {
    this.#stalledHeartbeats = this.isIdle ? 0 : this.#stalledHeartbeats + 1;
    if (this.#stalledHeartbeats < MAX_STALLED_HEARTBEATS) this.write(HEARTBEAT);
    else this.cutOff();
  }

  /** Destroys the connection if the client has unread data, so that it can't delay a shutdown. */
  end(): void {
    if (this.isIdle) this.#res.end();
    else this.#res.destroy();
  }

  /** Disconnects a client that reads too slowly. */
  cutOff(): void {
    if (this.#res.destroyed) return;
    this.#onSlow();
    this.#res.destroy();
  }
}
