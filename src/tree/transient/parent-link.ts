import type { Seed } from '../../basics/address.js';
import type { Clock } from '../../ports/ports.js';
import { MAX_BATCH_BYTES } from '../../replication/outgoing-write.js';
import type { Frame } from '../frame.js';
import type { FrameCodec, FrameFault } from '../messages/payloads.js';
import type { CloseCode, Link, LinkCodec } from '../ports.js';

/** An address to attach to, with any known details of the node there. */
export interface ParentTarget {
  readonly address: Seed;
  readonly id?: string;
  readonly enclave?: string;
  /** See `Candidate.inbound`. */
  readonly inbound?: false;
  /** How many more children the node accepts, if known. */
  readonly room?: number;
}

export interface ParentLinkListener {
  frame(frame: Frame): void;
  fault(fault: FrameFault): void;
  closed(code: number): void;
}

const NO_LISTENER: ParentLinkListener = { frame: () => undefined, fault: () => undefined, closed: () => undefined };

/**
 * The stride is the number of bytes between two pings. It estimates what the line carries in `ms`, from the round trip
 * of a recent frame. So pongs keep arriving while a backlog crosses a slow line.
 */
const STRIDE = { ms: 100, leastBytes: 4096, mostBytes: 256 * 1024 } as const;
/** The slowest upload that we allow time for: 32 kbit/s. */
export const SLOWEST_BYTES_PER_MS = 4;
/** More long frames than fit in the send buffers. Only a parent that ignores pings reaches this limit. */
const MAX_LONG_FRAMES = 4096;

/** A link to a candidate or parent that encodes and decodes frames. It has one listener at a time. */
export class ParentLink {
  readonly target: ParentTarget;
  /** Called before each frame or pong is handled. */
  onInput: (() => void) | undefined;
  readonly #clock: Clock;
  readonly #link: Link;
  readonly #codec: FrameCodec;
  #listener: ParentLinkListener = NO_LISTENER;
  #pings = 0;
  #pongs = 0;
  #bytesSincePing = 0;
  /** The upload time allowed for each long frame, by the number of the ping behind it. Bounded by `MAX_LONG_FRAMES`. */
  readonly #uploadMs = new Map<number, number>();
  /** One ping at a time measures the round trip. */
  #timed: { readonly ping: number; readonly sentMs: number } | undefined;
  #roundTripMs = 0;
  /** One frame at a time measures the stride, with the ping behind it. */
  #sample: { readonly ping: number; readonly bytes: number; readonly sentMs: number } | undefined;
  #strideBytes: number = STRIDE.leastBytes;
  /**
   * The callbacks of `afterRoundTrip`, oldest first, with the number of the ping that each waits for. Bounded by
   * `MAX_QUESTIONS`, the large writes that fit in the send buffers, and one for the outbox.
   */
  readonly #roundTrips: { readonly ping: number; readonly onDone: () => void }[] = [];

  constructor(clock: Clock, link: Link, codec: FrameCodec, target: ParentTarget) {
    this.target = target;
    this.#clock = clock;
    this.#link = link;
    this.#codec = codec;
    link.onMessage = (data) => this.#decode(data);
    link.onPong = () => this.#ponged();
    link.onClose = (code) => this.#listener.closed(code);
  }

  get bytesReceived(): number {
    return this.#link.bytesReceived;
  }

  get bytesQueued(): number {
    return this.#link.bytesQueued;
  }

  get codec(): LinkCodec {
    return this.#link.codec;
  }

  /** A batch up to this size gets no extra upload time. Such time delays the detection of a frozen parent. */
  get batchBytes(): number {
    return Math.min(this.#strideBytes, MAX_BATCH_BYTES);
  }

  /** How long the line alone may delay the next pong, in milliseconds. */
  get transitMs(): number {
    return 2 * this.#roundTripMs + (this.#uploadMs.get(this.#pongs + 1) ?? 0);
  }

  /** Replaces the listener. */
  listen(listener: ParentLinkListener): void {
    this.#listener = listener;
  }

  /**
   * The other end says nothing while it reads a long frame. A ping ahead of the frame tells that apart from a parent
   * that had already stopped.
   */
  send(frame: Frame): void {
    const data = this.#codec.encode(frame);
    const isFitted = frame.type === 'puts' && frame.message.puts.length > 1;
    const extraBytes = data.length - (isFitted ? this.batchBytes : STRIDE.leastBytes);
    if (extraBytes > 0 && this.#uploadMs.size < MAX_LONG_FRAMES) {
      if (this.#bytesSincePing > 0 || this.#pongs === this.#pings) this.#ping();
      this.#uploadMs.set(this.#pings + 1, extraBytes / SLOWEST_BYTES_PER_MS);
    }
    this.#link.send(data);
    this.#bytesSincePing += data.length;
    if (this.#bytesSincePing <= this.#strideBytes && extraBytes <= 0) return;
    this.#sample ??= { ping: this.#pings + 1, bytes: data.length, sentMs: this.#clock.monotonicMs() };
    this.#ping();
  }

  /** Also resets the stride, so an estimate lasts no longer than one heartbeat. */
  ping(): void {
    this.#strideBytes = STRIDE.leastBytes;
    this.#ping();
  }

  #ping(): void {
    this.#pings++;
    this.#bytesSincePing = 0;
    this.#timed ??= { ping: this.#pings, sentMs: this.#clock.monotonicMs() };
    this.#link.ping();
  }

  /**
   * Calls `onDone` when the next ping is answered. A ping and its pong queue behind the data. So the other end has then
   * read everything sent so far, and everything that it sent until then has arrived. If the data stops moving, the
   * heartbeat closes the link and `onDone` is never called.
   */
  afterRoundTrip(onDone: () => void): void {
    this.#roundTrips.push({ ping: this.#pings + 1, onDone });
  }

  /** Closes the link. The listener still receives frames until the link has closed. */
  close(code: CloseCode, reason: string): void {
    this.#link.close(code, reason);
  }

  /** Closes the link and removes the listener. */
  drop(code: CloseCode, reason: string): void {
    this.#listener = NO_LISTENER;
    this.#link.close(code, reason);
  }

  /** Terminates the link immediately and removes the listener. */
  terminate(): void {
    this.#listener = NO_LISTENER;
    this.#link.terminate();
  }

  #ponged(): void {
    this.onInput?.();
    this.#pongs = Math.min(this.#pongs + 1, this.#pings);
    this.#uploadMs.delete(this.#pongs);
    if (this.#timed?.ping === this.#pongs) {
      this.#roundTripMs = this.#clock.monotonicMs() - this.#timed.sentMs;
      this.#timed = undefined;
    }
    if (this.#sample?.ping === this.#pongs) {
      const { bytes, sentMs } = this.#sample;
      const carriedBytes = (bytes * STRIDE.ms) / Math.max(1, this.#clock.monotonicMs() - sentMs);
      this.#strideBytes = Math.min(STRIDE.mostBytes, Math.max(STRIDE.leastBytes, carriedBytes));
      this.#sample = undefined;
    }
    while (this.#roundTrips[0]?.ping === this.#pongs) this.#roundTrips.shift()?.onDone();
  }

  #decode(data: string | Uint8Array): void {
    this.onInput?.();
    const result = this.#codec.decode(data);
    if (!result.ok) this.#listener.fault(result.fault);
    else if (result.frame.type !== 'unknown') this.#listener.frame(result.frame);
  }
}
