import type { HostPort } from '../../../src/basics/address.js';
import type { Clock, Rng, Timer } from '../../../src/ports/ports.js';
import {
  type Composer,
  decodeJoinAnswer,
  encodeJoin,
  encodeMessage,
  httpAddress,
  signatureHeader,
  type UpstreamFlavour,
  type UpstreamMessage,
  type UpstreamNodeInfo,
} from './wire.js';

/** A group of timers that can be cancelled together. */
export class Timers {
  readonly #clock: Clock;
  /** Timers that haven't fired or been cancelled yet. */
  readonly #pending = new Set<Timer>();
  #ended = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  set(ms: number, fn: () => void): Timer {
    if (this.#ended) return { cancel: () => undefined };
    const timer = this.#clock.setTimer(ms, () => {
      this.#pending.delete(timer);
      fn();
    });
    this.#pending.add(timer);
    return {
      cancel: () => {
        this.#pending.delete(timer);
        timer.cancel();
      },
    };
  }

  /** Calls `fn` every `periodMs`, starting one period from now. */
  every(periodMs: number, fn: () => void): void {
    this.set(periodMs, () => {
      this.every(periodMs, fn);
      fn();
    });
  }

  /** Resolves after `ms`, or never if `end` is called first. */
  pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.set(ms, resolve));
  }

  /** Cancels all timers and ignores any that are set later. */
  end(): void {
    this.#ended = true;
    for (const timer of this.#pending) timer.cancel();
    this.#pending.clear();
  }
}

/** A peer is evicted after this many consecutive failed pings. */
const FAILED_PINGS_TO_EVICT = 3;

interface Peer {
  info: UpstreamNodeInfo;
  failedPings: number;
}

/** The known peers. An evicted peer is forgotten completely, so any mention brings it back, even if it is dead. */
export class PeerTable {
  readonly #selfId: string;
  /** Peers in order of discovery. As in the real upstream nodes, there is no size limit. */
  readonly #peers = new Map<string, Peer>();

  constructor(selfId: string) {
    this.#selfId = selfId;
  }

  get size(): number {
    return this.#peers.size;
  }

  get ids(): readonly string[] {
    return [...this.#peers.keys()];
  }

  get infos(): readonly UpstreamNodeInfo[] {
    return [...this.#peers.values()].map((peer) => peer.info);
  }

  get(id: string): UpstreamNodeInfo | undefined {
    return this.#peers.get(id)?.info;
  }

  of(enclave: string): readonly UpstreamNodeInfo[] {
    return this.infos.filter((info) => info.enclave === enclave);
  }

  /**
   * Adds or updates a peer; the latest address wins. Ignores this node itself, and entries without an id or address.
   */
  learn(info: UpstreamNodeInfo): void {
    if (info.id === this.#selfId || info.id === '' || info.address === '' || info.http_port === 0) return;
    const known = this.#peers.get(info.id);
    if (known === undefined) this.#peers.set(info.id, { info, failedPings: 0 });
    else known.info = info;
  }

  pingFailed(id: string): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined && ++peer.failedPings >= FAILED_PINGS_TO_EVICT) this.#peers.delete(id);
  }

  /** Called when a PONG arrives from this peer. */
  clear(id: string): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined) peer.failedPings = 0;
  }
}

export const MESSAGE_PATH = '/v1/gossip/message';
export const BOOTSTRAP_PATH = '/v1/bootstrap';

const SEND_TIMEOUT_MS = 5000;

export interface UpstreamResponse {
  readonly status: number;
  readonly body: Uint8Array;
}

/**
 * Posts a body, and resolves to `undefined` if no response arrives within `timeoutMs`. Never rejects. Each call must
 * take some virtual time, or nodes that answer each other forever would freeze the clock.
 */
export type UpstreamPost = (
  to: HostPort,
  path: string,
  body: Uint8Array,
  headers: Readonly<Record<string, string>>,
  timeoutMs: number,
) => Promise<UpstreamResponse | undefined>;

/** Sends a node's requests, signed if the cluster has a secret. Any status other than 200 counts as a failure. */
export class UpstreamSender {
  readonly #post: UpstreamPost;
  readonly #flavour: UpstreamFlavour;
  readonly #secret: string | undefined;
  #closed = false;

  constructor(post: UpstreamPost, flavour: UpstreamFlavour, secret: string | undefined) {
    this.#post = post;
    this.#flavour = flavour;
    this.#secret = secret;
  }

  /** Returns true if the peer accepted the message. */
  async send(to: UpstreamNodeInfo, message: UpstreamMessage): Promise<boolean> {
    const body = encodeMessage(this.#flavour, message);
    return (await this.#request(httpAddress(to), MESSAGE_PATH, body)) !== undefined;
  }

  /** Requests a seed's node list. Returns `undefined` on failure. */
  async join(seed: HostPort, self: UpstreamNodeInfo): Promise<readonly UpstreamNodeInfo[] | undefined> {
    const body = await this.#request(seed, BOOTSTRAP_PATH, encodeJoin(this.#flavour, self));
    return body && decodeJoinAnswer(this.#flavour, body);
  }

  /** Stops sending, and discards the responses to requests in flight. */
  close(): void {
    this.#closed = true;
  }

  async #request(to: HostPort, path: string, body: Uint8Array): Promise<Uint8Array | undefined> {
    if (this.#closed) return undefined;
    const signature = this.#secret ? signatureHeader(this.#flavour, this.#secret, body) : {};
    const response = await this.#post(
      to,
      path,
      body,
      { 'content-type': 'application/json', ...signature },
      SEND_TIMEOUT_MS,
    );
    return response?.status === 200 && !this.#closed ? response.body : undefined;
  }
}

/** How long a message id is remembered. */
const DEDUP_MS = 60_000;

/** Deduplicates writes by message id. */
export class SeenIds {
  readonly #clock: Clock;
  /** When each id was first seen, oldest first. `isNew` drops entries older than 60 s. */
  readonly #seenMs = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns true and records the id, unless it was already recorded in the last 60 s. */
  isNew(id: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    for (const [old, seenMs] of this.#seenMs) {
      if (nowMs - seenMs < DEDUP_MS) break;
      this.#seenMs.delete(old);
    }
    if (this.#seenMs.has(id)) return false;
    this.#seenMs.set(id, nowMs);
    return true;
  }
}

export interface UpstreamValue {
  readonly bytes: Uint8Array;
  /** Wall-clock time in milliseconds. */
  readonly expiresAtMs: number;
}

interface UpstreamStoredValue {
  readonly bytes: Uint8Array;
  /** Monotonic, so a wall-clock jump doesn't affect the TTL. */
  readonly deadlineMs: number;
}

/** An upstream node's store. Values have no versions: the last write to arrive wins, and its TTL starts on arrival. */
export class UpstreamStore {
  readonly #clock: Clock;
  /** Stored values by key. `sweep` drops the expired ones. */
  readonly #held = new Map<string, UpstreamStoredValue>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  put(key: string, bytes: Uint8Array, ttlS: number): void {
    this.#held.set(key, { bytes, deadlineMs: this.#clock.monotonicMs() + ttlS * 1000 });
  }

  get(key: string): UpstreamValue | undefined {
    const held = this.#held.get(key);
    if (held === undefined || this.#isOver(held)) return undefined;
    return { bytes: held.bytes, expiresAtMs: this.#clock.nowMs() + held.deadlineMs - this.#clock.monotonicMs() };
  }

  sweep(): void {
    for (const [key, held] of this.#held) if (this.#isOver(held)) this.#held.delete(key);
  }

  #isOver(held: UpstreamStoredValue): boolean {
    return this.#clock.monotonicMs() >= held.deadlineMs;
  }
}

/** How long a write waits for its quorum. */
const WRITE_TIMEOUT_MS = 5000;

interface UpstreamPendingWrite {
  copies: number;
  readonly quorum: number;
  readonly timer: Timer;
  readonly done: (status: 201 | 202) => void;
}

/** The number of copies an upstream node requires for a write, including its own. */
export function quorumOf(enclaveNodes: number, replication: number): number {
  return Math.floor(Math.min(enclaveNodes, replication) / 2) + 1;
}

/** Writes that are waiting for ACKs. Every ACK counts as another copy, even a duplicate from the same sender. */
export class PendingWrites {
  readonly #timers: Timers;
  /** Pending writes by message id. Each entry is removed within the 5 s write timeout. */
  readonly #pending = new Map<string, UpstreamPendingWrite>();
  #ended = false;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Resolves to 201 once a quorum is reached, counting the local copy, or to 202 on timeout. */
  wait(id: string, quorum: number): Promise<201 | 202> {
    if (quorum <= 1) return Promise.resolve(201);
    if (this.#ended) return Promise.resolve(202);
    return new Promise((done) => {
      const timer = this.#timers.set(WRITE_TIMEOUT_MS, () => this.#finish(id, 202));
      this.#pending.set(id, { copies: 1, quorum, timer, done });
    });
  }

  ack(id: string): void {
    const write = this.#pending.get(id);
    if (write !== undefined && ++write.copies >= write.quorum) this.#finish(id, 201);
  }

  /** Resolves all pending writes with 202. Later writes return immediately. */
  end(): void {
    this.#ended = true;
    for (const id of [...this.#pending.keys()]) this.#finish(id, 202);
  }

  #finish(id: string, status: 201 | 202): void {
    const write = this.#pending.get(id);
    if (write === undefined) return;
    this.#pending.delete(id);
    write.timer.cancel();
    write.done(status);
  }
}

/** Dependencies shared by a node's components. */
export interface UpstreamParts {
  readonly flavour: UpstreamFlavour;
  readonly clock: Clock;
  readonly rng: Rng;
  readonly timers: Timers;
  readonly peers: PeerTable;
  readonly sender: UpstreamSender;
  readonly composer: Composer;
}
