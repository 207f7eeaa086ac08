import type { HostPort } from '../../basics/address.js';
import type { Clock, Timer } from '../../ports/ports.js';
import type { Silence } from '../../ports/questions.js';
import { fullBucket, type TokenBucket, takeToken } from '../../ports/timers.js';
import {
  BATCHED_BYTES_PER_SECOND,
  type Candidate,
  costOfAll,
  type DecodedFrame,
  FRAMES_PER_SECOND,
  type Frame,
  framesIn,
  type HelloFrame,
} from '../frame.js';
import { heartbeatOf } from '../heartbeat.js';
import type { FrameCodec } from '../messages/payloads.js';
import { type ChildLink, CLOSE, type CloseCode, type LinkCodec } from '../ports.js';
import {
  type ChildAction,
  type ChildEvent,
  type ChildState,
  childTransition,
  type GoodbyeReason,
} from './child-state.js';

/** After an idle period, a child may send this many seconds' worth at once. */
const BURST_SECONDS = 2;
export const FRAME_BURST: number = BURST_SECONDS * FRAMES_PER_SECOND;

const FRAME_LIMIT = { perSecond: FRAMES_PER_SECOND, burst: FRAME_BURST } as const;
const BATCH_LIMIT = { perSecond: BATCHED_BYTES_PER_SECOND, burst: BURST_SECONDS * BATCHED_BYTES_PER_SECOND } as const;

const WORK: ReadonlySet<DecodedFrame['type']> = new Set(['put', 'puts', 'ask', 'reads']);

/** How long a new socket has to send its hello, in milliseconds. */
export const HELLO_TIMEOUT_MS = 5000;

/**
 * Maximum length of a hello, in bytes for CBOR and characters for JSON. A longer hello is rejected without being
 * parsed.
 */
export const MAX_HELLO_LENGTH: number = 64 * 1024;

/** How long a rejected upstream node gets to read the goodbye before its socket is closed, in milliseconds. */
export const REFUSAL_LINGER_MS = 500;

/** A child is dropped as too slow if more than this many bytes are still buffered when its next frame is sent. */
export const MAX_QUEUED_BYTES: number = 16 * 1024 * 1024;

/** A description of a child for code outside the tree. */
export interface ChildInfo {
  readonly id: string;
  /** Identifies the child's process. Upstream nodes have no instance. */
  readonly instance: string | undefined;
  readonly enclave: string;
  readonly codec: LinkCodec;
  /** True for repram-node, false for an upstream node. */
  readonly ours: boolean;
  /** When the child attached, in monotonic milliseconds. */
  readonly sinceMs: number;
  /** The child's network address. */
  readonly remote: string;
  /** Set if the child has said that it serves clients without a token. */
  readonly isOpen?: true;
}

/** Receives the events of a socket synchronously. */
export interface ChildListener {
  /** The first hello arrived. The listener must pass its verdict to `feed`. */
  greeted(socket: ChildSocket, hello: HelloFrame): void;
  /** The socket claims an existing child's id. The listener must pass `rival-alive` or `rival-gone` to `feed`. */
  contested(socket: ChildSocket): void;
  /** The child was admitted. The listener must send the welcome before any other frame. */
  attached(socket: ChildSocket, cause: ChildEvent): void;
  /** The socket was closed after it had been attached. */
  detached(socket: ChildSocket, cause: ChildEvent): void;
  /** The socket was closed before it was attached. */
  turnedAway(socket: ChildSocket, cause: ChildEvent): void;
  /** The underlying connection has closed. */
  ended(socket: ChildSocket): void;
  /** A frame arrived that is allowed in the socket's current state. */
  received(socket: ChildSocket, frame: DecodedFrame): void;
  answeredPing(socket: ChildSocket): void;
}

interface EventDetail {
  readonly frame?: DecodedFrame;
  /** Other parents that a rejected child can try. */
  readonly alternatives?: readonly Candidate[];
}

/**
 * Manages a socket opened by a child for its whole lifetime. It decodes and rate-limits incoming frames, runs the state
 * machine in `child-state.ts`, and reports the results to a `ChildListener`.
 */
export class ChildSocket {
  readonly #clock: Clock;
  readonly #link: ChildLink;
  readonly #codec: FrameCodec;
  readonly #listener: ChildListener;
  readonly #frameBucket: TokenBucket;
  readonly #batchBucket: TokenBucket;
  #state: ChildState = 'waiting';
  #hello: HelloFrame | undefined;
  #sinceMs: number;
  /** Pings the child while it is attached. */
  readonly #heartbeat: Silence;
  #ownBytes = 0;
  /** Either the hello timeout, or the delay between rejecting a child and closing its socket. */
  #timer: Timer | undefined;
  /** The number of this child's requests in flight. Maintained by `QuestionHandler`. */
  questionsUnderWay = 0;
  #arrivingMs = 0;

  constructor(clock: Clock, link: ChildLink, codec: FrameCodec, listener: ChildListener) {
    this.#clock = clock;
    this.#link = link;
    this.#codec = codec;
    this.#listener = listener;
    this.#sinceMs = clock.monotonicMs();
    this.#frameBucket = fullBucket(FRAME_LIMIT, this.#sinceMs);
    this.#batchBucket = fullBucket(BATCH_LIMIT, this.#sinceMs);
    this.#heartbeat = heartbeatOf(clock, link, () => this.feed('silent'));
    this.#timer = clock.setTimer(HELLO_TIMEOUT_MS, () => this.feed('no-hello'));
    link.onMessage = (data, arrivingMs = 0) => this.#receive(data, arrivingMs);
    link.onPong = () => this.#ponged();
    link.onClose = () => this.#end();
  }

  get state(): ChildState {
    return this.#state;
  }

  /** The child's node id. Both `id` and `enclave` are empty until the hello arrives. */
  get id(): string {
    return this.#hello?.nodeId ?? '';
  }

  get enclave(): string {
    return this.#hello?.enclave ?? '';
  }

  /** The address that the child advertises. */
  get address(): HostPort {
    return { host: this.#hello?.address ?? '', port: this.#hello?.httpPort ?? 0 };
  }

  /** True for repram-node, false for an upstream node. */
  get isOurs(): boolean {
    return this.#hello?.extension !== undefined;
  }

  /** Identifies the child's process. Upstream nodes have no instance. */
  get instance(): string | undefined {
    return this.#hello?.extension?.instance;
  }

  /** The child's protocol version, or 0 for an upstream node. */
  get protocol(): number {
    return this.#hello?.extension?.protocol ?? 0;
  }

  /** The child's `--replication`, or 0 for an upstream node. */
  get replication(): number {
    return this.#hello?.extension?.replication ?? 0;
  }

  /** See `FrameExtension.rebalances`. */
  get rebalances(): boolean {
    return this.#hello?.extension?.rebalances === true;
  }

  get takesBatches(): boolean {
    return this.isOurs && this.#link.codec === 'cbor';
  }

  get clientAddress(): string {
    return this.#link.clientAddress ?? this.#link.remote;
  }

  get info(): ChildInfo {
    const { id, instance, enclave, isOurs: ours } = this;
    const { codec, remote } = this.#link;
    const isOpen = this.#hello?.extension?.asksForTokens === false;
    return { id, instance, enclave, codec, ours, sinceMs: this.#sinceMs, remote, ...(isOpen && { isOpen }) };
  }

  /** An upper bound for the part of `bytesQueued` that isn't shared with other children. */
  get ownBytesQueued(): number {
    return this.#ownBytes === 0 ? 0 : Math.min(this.#ownBytes, this.bytesQueued);
  }

  get bytesQueued(): number {
    return this.#link.bytesQueued;
  }

  get bytesReceived(): number {
    return this.#link.bytesReceived;
  }

  /** How long the frame that is being handled took to arrive, in milliseconds. */
  get arrivingMs(): number {
    return this.#arrivingMs;
  }

  ping(): void {
    this.#link.ping();
  }

  /** Sends a frame, or drops the child if it is too slow. Does nothing once the socket is closed. */
  send(frame: Frame): void {
    if (this.#maySend()) this.#transmit(frame);
  }

  /**
   * Like `send`, but for several frames in one write. An array that is sent to several children is encoded only once.
   */
  sendAll(frames: readonly Frame[]): void {
    // Forget the frames that have left the buffer, or these shared ones would be mistaken for them.
    this.#ownBytes = this.ownBytesQueued;
    if (this.#maySend()) this.#link.sendAll(this.#codec.encodeAll(frames));
  }

  #maySend(): boolean {
    if (this.#state !== 'closed' && this.#link.bytesQueued > MAX_QUEUED_BYTES) this.feed('overfull');
    return this.#state !== 'closed';
  }

  /** Applies an event to the state machine and performs the resulting actions. */
  feed(event: ChildEvent, detail: EventDetail = {}): void {
    const from = this.#state;
    const { to, actions } = childTransition(from, event);
    this.#state = to;
    if (from === 'waiting' && to !== from) this.#cancelTimer();
    for (const action of actions) this.#act(action, event, detail);
    if (to !== 'closed' || from === 'closed') return;
    this.#heartbeat.stop();
    if (from === 'attached' || from === 'leaving') this.#listener.detached(this, event);
    else this.#listener.turnedAway(this, event);
  }

  /** Closes the socket without notifying the listener. */
  abandon(): void {
    this.#cancelTimer();
    this.#heartbeat.stop();
    this.#link.onMessage = undefined;
    this.#link.onPong = undefined;
    this.#link.onClose = undefined;
    this.#state = 'closed';
    this.#link.close(CLOSE.goingAway, '');
  }

  #receive(data: string | Uint8Array, arrivingMs: number): void {
    if (this.#state === 'closed') return;
    this.#arrivingMs = arrivingMs;
    const nowMs = this.#clock.monotonicMs();
    if (!takeToken(this.#frameBucket, FRAME_LIMIT, nowMs)) return this.feed('flooded');
    if (this.#state === 'waiting' && data.length > MAX_HELLO_LENGTH) return this.feed('unreadable');
    const result = this.#codec.decode(data);
    if (!result.ok) return this.feed('unreadable');
    const { frame } = result;
    if (frame.type === 'hello') return this.#greeted(frame);
    if (frame.type === 'goodbye') return this.feed('goodbye');
    if (!this.#isWithinRates(frame, nowMs)) return this.feed('flooded');
    this.feed(WORK.has(frame.type) ? 'work' : 'talk', { frame });
  }

  /** A batch costs more than the one token that every frame takes. */
  #isWithinRates(frame: DecodedFrame, nowMs: number): boolean {
    if (frame.type === 'puts') return takeToken(this.#batchBucket, BATCH_LIMIT, nowMs, costOfAll(frame.message.puts));
    return frame.type !== 'reads' || takeToken(this.#frameBucket, FRAME_LIMIT, nowMs, framesIn(frame) - 1);
  }

  #ponged(): void {
    if (this.#state !== 'closed') this.#listener.answeredPing(this);
  }

  #greeted(hello: HelloFrame): void {
    if (this.#state !== 'waiting') return this.feed('hello-again');
    this.#hello = hello;
    this.#listener.greeted(this, hello);
  }

  #act(action: ChildAction, event: ChildEvent, { frame, alternatives = [] }: EventDetail): void {
    switch (action.kind) {
      case 'welcome':
        this.#sinceMs = this.#clock.monotonicMs();
        this.#heartbeat.start();
        return this.#listener.attached(this, event);
      case 'contest':
        return this.#listener.contested(this);
      case 'handle':
        return frame && this.#listener.received(this, frame);
      case 'goodbye':
        return this.#transmit({ type: 'goodbye', reason: action.reason, alternatives });
      case 'refuse':
        this.#transmit({ type: 'goodbye', reason: action.reason, alternatives });
        return this.#closeRefused(action.code, action.reason);
      case 'close':
        return this.#link.close(action.code, event);
      case 'terminate':
        return this.#link.terminate();
    }
  }

  #closeRefused(code: CloseCode, reason: GoodbyeReason): void {
    if (this.isOurs) this.#link.close(code, reason);
    else this.#timer = this.#clock.setTimer(REFUSAL_LINGER_MS, () => this.#link.close(code, reason));
  }

  #transmit(frame: Frame): void {
    const encoded = this.#codec.encode(frame);
    this.#ownBytes = this.ownBytesQueued + encoded.length;
    this.#link.send(encoded);
  }

  #end(): void {
    this.#cancelTimer();
    this.feed('ended');
    this.#listener.ended(this);
  }

  #cancelTimer(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
