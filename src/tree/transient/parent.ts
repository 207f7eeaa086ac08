import type { HostPort } from '../../basics/address.js';
import { resolvable } from '../../basics/promises.js';
import type { Self } from '../../gossip/peers/self.js';
import type { Clock, Ports } from '../../ports/ports.js';
import type { Silence } from '../../ports/questions.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { Bandwidth } from '../../replication/repair/bandwidth.js';
import type { PingMessage } from '../../wire/message.js';
import { protocolOf } from '../../wire/protocol.js';
import {
  BATCHED_BYTES_PER_SECOND,
  costOfAll,
  FRAMES_PER_SECOND,
  type Frame,
  MAX_QUEUED_UP_BYTES,
  type WelcomeFrame,
} from '../frame.js';
import { heartbeatOf } from '../heartbeat.js';
import { CLOSE } from '../ports.js';
import type { ParentLink, ParentTarget } from './parent-link.js';
import { ParentRequests } from './parent-requests.js';

/** A child uses this share of its parent's rate limits. */
export const RATE_SHARE = 0.8;

export interface ParentInfo {
  readonly id: string;
  /** The address that was dialled. */
  readonly address: HostPort;
  /** True for repram-node, false for an upstream node. */
  readonly isOurs: boolean;
  readonly protocol: number;
  /** Such a parent drops its children's writes. See `DirectWrites`. */
  readonly isSopholeth: boolean;
  /** May be `undefined` for an upstream node that doesn't list itself in its welcome. */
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
  readonly requests: ParentRequests;
  readonly takesBatches: boolean;
  /** Resolves when the link has closed. */
  readonly closed: Promise<void>;
  /** When the last frame arrived, in local time. */
  heardMs: number;
  readonly #clock: Clock;
  readonly #self: Self;
  readonly #link: ParentLink;
  readonly #listener: ParentListener;
  readonly #heartbeat: Silence;
  readonly #frameRate: Bandwidth;
  readonly #byteRate: Bandwidth;
  readonly #closing = resolvable();
  #isLeft = false;
  #isLost = false;
  /** The number of large writes that the parent hasn't read yet. */
  #uploads = 0;

  constructor(
    ports: Pick<Ports, 'clock' | 'metrics'>,
    self: Self,
    link: ParentLink,
    welcome: WelcomeFrame,
    listener: ParentListener,
  ) {
    this.info = infoOf(link.target, welcome);
    this.takesBatches = this.info.isOurs && link.codec === 'cbor';
    this.heardMs = ports.clock.nowMs();
    this.#clock = ports.clock;
    this.#self = self;
    this.#link = link;
    this.#listener = listener;
    this.#heartbeat = heartbeatOf(ports.clock, link, () => this.#end('silent'));
    this.#frameRate = new Bandwidth(ports.clock, RATE_SHARE * FRAMES_PER_SECOND);
    this.#byteRate = new Bandwidth(ports.clock, RATE_SHARE * BATCHED_BYTES_PER_SECOND);
    this.requests = new ParentRequests(ports, link, this.#frameRate);
    this.closed = this.#closing.promise;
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

  /** Whether the send buffer and the parent's rate limits allow more writes now. */
  get takesWrites(): boolean {
    return this.#link.bytesQueued < MAX_QUEUED_UP_BYTES && this.#frameRate.isOpen && this.#byteRate.isOpen;
  }

  get batchBytes(): number {
    return this.#link.batchBytes;
  }

  /** Whether writes are still on their way to the parent, so that more may be waiting in the outbox. */
  get isUploading(): boolean {
    return this.#uploads > 0 || this.#link.bytesQueued > 0;
  }

  /** Whether leaving now would interrupt no request and no upload. */
  get isIdle(): boolean {
    return this.requests.isIdle && this.#uploads === 0;
  }

  /** True if the link ended without `leave`. */
  get isLost(): boolean {
    return this.#isLost;
  }

  send(frame: Frame): void {
    this.#link.send(frame);
    this.#frameRate.spend(1);
    if (frame.type === 'puts') this.#byteRate.spend(costOfAll(frame.message.puts));
    if (frame.type !== 'put' || frame.message.data.byteLength <= LARGE_VALUE_BYTES) return;
    this.#uploads++;
    this.roundTrip(() => this.#uploads--);
  }

  /** Like `ParentLink.afterRoundTrip`, but doesn't wait for the heartbeat's next ping. */
  roundTrip(onDone: () => void): void {
    this.#link.afterRoundTrip(onDone);
    this.#link.ping();
  }

  /** Sends a goodbye and closes the link. Frames in flight are still delivered in both directions. */
  leave(): void {
    if (this.#isLeft) return;
    this.#isLeft = true;
    this.#heartbeat.stop();
    this.requests.stopSending();
    this.#link.send({ type: 'goodbye', reason: 'leaving', alternatives: [] });
    this.#link.close(CLOSE.normal, '');
  }

  /** Drops a parent that wouldn't answer a goodbye. Its open requests fail at once. */
  abandon(): void {
    this.#end('silent');
  }

  #heard(frame: Frame): void {
    this.heardMs = this.#clock.nowMs();
    if (frame.type === 'answer' || frame.type === 'results') this.requests.settle(frame);
    else if (frame.type === 'put' || frame.type === 'puts' || frame.type === 'ack') this.#listener.heard(this, frame);
    else if (this.#isLeft) return;
    else if (frame.type === 'ping') this.#pong(frame.message);
    else this.#listener.heard(this, frame);
  }

  /** After `leave`, unreadable frames are ignored and the loss isn't reported. */
  #end(cause: LossCause): void {
    if (this.#isLeft && cause === 'unreadable') return;
    this.#heartbeat.stop();
    this.requests.end();
    this.#closing.resolve();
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

/**
 * A REPRAM parent doesn't list itself in its welcome, so fall back to the enclave that other nodes reported for it.
 */
export function infoOf(target: ParentTarget, { parentId, topology, extension }: WelcomeFrame): ParentInfo {
  const listed = topology.find(({ id }) => id === parentId);
  const known = target.id === parentId ? target.enclave : undefined;
  return {
    id: parentId,
    address: target.address,
    isOurs: extension !== undefined,
    protocol: protocolOf(extension),
    isSopholeth: extension === undefined && listed?.inbound !== undefined,
    enclave: listed?.enclave ?? known,
  };
}
