import type { HostPort, Seed } from '../../gossip/basics/address.js';
import type { Self } from '../../gossip/peers/self.js';
import { type Clock, counters, type Ports } from '../../gossip/ports/ports.js';
import { type Question, Questions, type Silence } from '../../gossip/ports/questions.js';
import { LARGE_VALUE_BYTES } from '../../gossip/replication/repair/arrivals.js';
import type { PingMessage } from '../../gossip/wire/message.js';
import type { AnswerFrame, AskKind, Frame, WelcomeFrame } from '../frame.js';
import { heartbeatOf } from '../heartbeat.js';
import type { FrameCodec, FrameFault } from '../messages/payloads.js';
import { CLOSE, type CloseCode, type Link } from '../ports.js';

/** An address to attach to, with any known details of the node there. */
export interface ParentTarget {
  readonly address: Seed;
  readonly id?: string;
  readonly enclave?: string;
  /** How many more children the node accepts, if known. */
  readonly room?: number;
}

export interface UpstreamListener {
  frame(frame: Frame): void;
  fault(fault: FrameFault): void;
  closed(code: number): void;
}

const NO_LISTENER: UpstreamListener = { frame: () => undefined, fault: () => undefined, closed: () => undefined };

/** Bytes between pings. Pongs then keep arriving while a backlog crosses a slow line. */
const PING_EVERY_BYTES = 4096;
/** The slowest upload that we allow time for: 32 kbit/s. */
export const SLOWEST_BYTES_PER_MS = 4;
/** More long frames than fit in the send buffers. Only a parent that ignores pings reaches this limit. */
const MAX_LONG_FRAMES = 4096;

/** A link to a candidate or parent that encodes and decodes frames. It has one listener at a time. */
export class UpstreamLink {
  readonly target: ParentTarget;
  /** Called before each frame or pong is handled. */
  onInput: (() => void) | undefined;
  readonly #clock: Clock;
  readonly #link: Link;
  readonly #codec: FrameCodec;
  #listener: UpstreamListener = NO_LISTENER;
  #pings = 0;
  #pongs = 0;
  #bytesSincePing = 0;
  /** The upload time allowed for each long frame, by the number of the ping behind it. Bounded by `MAX_LONG_FRAMES`. */
  readonly #uploadMs = new Map<number, number>();
  /** One ping at a time measures the round trip. */
  #timed: { readonly ping: number; readonly sentMs: number } | undefined;
  #roundTripMs = 0;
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

  /** How long the line alone may delay the next pong, in milliseconds. */
  get transitMs(): number {
    return 2 * this.#roundTripMs + (this.#uploadMs.get(this.#pongs + 1) ?? 0);
  }

  /** Replaces the listener. */
  listen(listener: UpstreamListener): void {
    this.#listener = listener;
  }

  /**
   * The other end says nothing while it reads a long frame. A ping ahead of the frame tells that apart from a parent
   * that had already stopped.
   */
  send(frame: Frame): void {
    const data = this.#codec.encode(frame);
    if (data.length > PING_EVERY_BYTES && this.#uploadMs.size < MAX_LONG_FRAMES) {
      if (this.#bytesSincePing > 0 || this.#pongs === this.#pings) this.ping();
      this.#uploadMs.set(this.#pings + 1, (data.length - PING_EVERY_BYTES) / SLOWEST_BYTES_PER_MS);
    }
    this.#link.send(data);
    this.#bytesSincePing += data.length;
    if (this.#bytesSincePing > PING_EVERY_BYTES) this.ping();
  }

  ping(): void {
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
    while (this.#roundTrips[0]?.ping === this.#pongs) this.#roundTrips.shift()?.onDone();
  }

  #decode(data: string | Uint8Array): void {
    this.onInput?.();
    const result = this.#codec.decode(data);
    if (!result.ok) this.#listener.fault(result.fault);
    else if (result.frame.type !== 'unknown') this.#listener.frame(result.frame);
  }
}

/** Maximum number of requests in flight. Matches the parent's limit per child. */
export const MAX_QUESTIONS = 64;

export type ParentAnswer = Pick<AnswerFrame, 'status' | 'body'>;

/**
 * What a request's timeout does. A client waits for a `read`, so it fails at once. A `replica` request doesn't time out
 * while it or its response may be under way, which takes two round trips to rule out:
 *
 * - `confirm-request`: the first proves that the parent has the request. The parent then gets the whole timeout again.
 * - `confirm-no-response`: the second proves that no response is on its way.
 */
interface TimeoutStep {
  next: 'fail' | 'confirm-request' | 'confirm-no-response';
}

const NOTHING = new Uint8Array(0);
const UNREACHED: ParentAnswer = { status: 'unreached', body: NOTHING };
const OVERLOADED: ParentAnswer = { status: 'overloaded', body: NOTHING };

export interface ParentInfo {
  readonly id: string;
  /** The address that was dialled. */
  readonly address: HostPort;
  /** True for repram-node, false for an older node. */
  readonly isOurs: boolean;
  /** May be `undefined` for an older node that doesn't list itself in its welcome. */
  readonly enclave: string | undefined;
}

/**
 * How a parent was lost without a goodbye: its link closed, it stopped responding, or it sent a frame that can't be
 * decoded.
 */
export type LossCause = 'closed' | 'silent' | 'unreadable';

export interface ParentListener {
  /** Called for every frame except responses and pings. After `leave`, only writes and ACKs are reported. */
  heard(parent: Parent, frame: Frame): void;
  /** Called when the parent is lost, unless `leave` was called first. */
  lost(parent: Parent, cause: LossCause): void;
}

/**
 * The connection to this node's parent, from the welcome until the link closes. Runs the heartbeat, answers pings and
 * tracks requests, and passes all other frames to its listener.
 */
export class Parent {
  readonly info: ParentInfo;
  /** Resolves when the link has closed. */
  readonly closed: Promise<void>;
  readonly #clock: Clock;
  readonly #self: Self;
  readonly #link: UpstreamLink;
  readonly #listener: ParentListener;
  readonly #heartbeat: Silence;
  readonly #questions: Questions<ParentAnswer, TimeoutStep>;
  readonly #counters;
  #resolveClosed: () => void = () => undefined;
  #isClosed = false;
  #isLeft = false;
  #isLost = false;
  /** The number of large writes that the parent hasn't read yet. */
  #uploads = 0;

  constructor(
    ports: Pick<Ports, 'clock' | 'metrics'>,
    self: Self,
    link: UpstreamLink,
    welcome: WelcomeFrame,
    listener: ParentListener,
  ) {
    this.info = infoOf(link.target, welcome);
    this.#clock = ports.clock;
    this.#self = self;
    this.#link = link;
    this.#listener = listener;
    this.#heartbeat = heartbeatOf(ports.clock, link, () => this.#end('silent'));
    this.#questions = new Questions(ports.clock, {
      maxCount: MAX_QUESTIONS,
      onTimeout: (overdue) => {
        for (const question of overdue) this.#timedOut(question);
      },
    });
    this.#counters = counters(ports.metrics, {
      repram_tree_questions_refused_total: 'Requests not sent to the parent because too many were in flight.',
    });
    this.closed = new Promise((resolve) => {
      this.#resolveClosed = resolve;
    });
    link.listen({
      frame: (frame) => this.#heard(frame),
      fault: () => this.#end('unreadable'),
      closed: () => this.#end('closed'),
    });
    this.#heartbeat.start();
  }

  get target(): ParentTarget {
    return this.#link.target;
  }

  /** Bytes that are still in the send buffer. */
  get bytesQueued(): number {
    return this.#link.bytesQueued;
  }

  /** Whether writes are still on their way to the parent, so that more may be waiting in the outbox. */
  get isUploading(): boolean {
    return this.#uploads > 0 || this.bytesQueued > 0;
  }

  /** True if the link ended without `leave`. */
  get isLost(): boolean {
    return this.#isLost;
  }

  send(frame: Frame): void {
    this.#link.send(frame);
    if (frame.type !== 'put' || frame.message.data.byteLength <= LARGE_VALUE_BYTES) return;
    this.#uploads++;
    this.roundTrip(() => this.#uploads--);
  }

  /** Like `UpstreamLink.afterRoundTrip`, but doesn't wait for the heartbeat's next ping. */
  roundTrip(onDone: () => void): void {
    this.#link.afterRoundTrip(onDone);
    this.#link.ping();
  }

  /** Resolves with `unreached` on timeout, and with `overloaded` if too many requests are in flight. Never rejects. */
  ask(kind: AskKind, body: Uint8Array, timeoutMs: number): Promise<ParentAnswer> {
    if (this.#isClosed) return Promise.resolve(UNREACHED);
    if (!this.#questions.hasRoomFor()) {
      this.#counters.repram_tree_questions_refused_total.inc();
      return Promise.resolve(OVERLOADED);
    }
    const { id, answer } = this.#questions.open(timeoutMs, { next: kind === 'replica' ? 'confirm-request' : 'fail' });
    this.#link.send({ type: 'ask', id, kind, body });
    return answer;
  }

  /** Sends a goodbye and closes the link. Frames in flight are still delivered in both directions. */
  leave(): void {
    if (this.#isLeft) return;
    this.#isLeft = true;
    this.#heartbeat.stop();
    this.#link.send({ type: 'goodbye', reason: 'leaving', alternatives: [] });
    this.#link.close(CLOSE.normal, '');
  }

  /** Drops a parent that wouldn't answer a goodbye. Its open requests fail at once. */
  abandon(): void {
    this.#end('silent');
  }

  #timedOut({ id, note, timeoutMs }: Question<ParentAnswer, TimeoutStep>): void {
    const fail = (): void => this.#questions.settle(id, UNREACHED);
    if (note.next === 'fail') return fail();
    if (note.next === 'confirm-no-response') return this.#link.afterRoundTrip(fail);
    note.next = 'confirm-no-response';
    this.#link.afterRoundTrip(() => this.#questions.extend(id, timeoutMs));
  }

  #heard(frame: Frame): void {
    if (frame.type === 'answer') this.#questions.settle(frame.id, { status: frame.status, body: frame.body });
    else if (frame.type === 'put' || frame.type === 'ack') this.#listener.heard(this, frame);
    else if (this.#isLeft) return;
    else if (frame.type === 'ping') this.#pong(frame.message);
    else this.#listener.heard(this, frame);
  }

  /** After `leave`, unreadable frames are ignored and the loss isn't reported. */
  #end(cause: LossCause): void {
    if (this.#isLeft && cause === 'unreadable') return;
    this.#heartbeat.stop();
    this.#isClosed = true;
    this.#questions.settleAll(UNREACHED);
    this.#resolveClosed();
    if (this.#isLeft) return;
    this.#isLeft = true;
    this.#isLost = true;
    if (cause === 'silent') this.#link.terminate();
    if (cause === 'unreadable') this.#link.drop(CLOSE.policy, 'unreadable frame');
    this.#listener.lost(this, cause);
  }

  #pong({ from, messageId }: PingMessage): void {
    const timestampS = Math.floor(this.#clock.nowMs() / 1000);
    this.send({ type: 'pong', message: { type: 'PONG', from: this.#self.id, timestampS, messageId, to: from } });
  }
}

/** Only a repram-node parent in the same enclave answers requests. */
export function isAskable({ isOurs, enclave }: ParentInfo, self: Self): boolean {
  return isOurs && enclave === self.enclave;
}

/** An older parent doesn't list itself in its welcome, so fall back to the enclave that other nodes reported for it. */
export function infoOf(target: ParentTarget, { parentId, topology, extension }: WelcomeFrame): ParentInfo {
  const listed = topology.find(({ id }) => id === parentId);
  const known = target.id === parentId ? target.enclave : undefined;
  return {
    id: parentId,
    address: target.address,
    isOurs: extension !== undefined,
    enclave: listed?.enclave ?? known,
  };
}
