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

  /** Adds or updates a peer. Ignores this node itself, and entries without an id or address. */
  learn(info: UpstreamNodeInfo): void {
    const { host, port } = httpAddress(info);
    if (info.id === this.#selfId || info.id === '' || host === '' || port === 0) return;
    const known = this.#peers.get(info.id);
    if (known === undefined) this.#peers.set(info.id, { info, failedPings: 0 });
    else known.info = info;
  }

  forget(id: string): void {
    this.#peers.delete(id);
  }

  hasFailedPings(id: string): boolean {
    return (this.#peers.get(id)?.failedPings ?? 0) > 0;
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
    return (await this.exchange(to, message))?.status === 200;
  }

  /** Sends a message and returns the response, if one arrives in time. */
  exchange(to: UpstreamNodeInfo, message: UpstreamMessage): Promise<UpstreamResponse | undefined> {
    return this.#request(httpAddress(to), MESSAGE_PATH, encodeMessage(this.#flavour, message));
  }

  /** Requests a seed's node list. Returns `undefined` on failure. */
  async join(seed: HostPort, self: UpstreamNodeInfo): Promise<readonly UpstreamNodeInfo[] | undefined> {
    const response = await this.#request(seed, BOOTSTRAP_PATH, encodeJoin(this.#flavour, self));
    return response?.status === 200 ? decodeJoinAnswer(this.#flavour, response.body) : undefined;
  }

  /** Stops sending, and discards the responses to requests in flight. */
  close(): void {
    this.#closed = true;
  }

  async #request(to: HostPort, path: string, body: Uint8Array): Promise<UpstreamResponse | undefined> {
    if (this.#closed) return undefined;
    const signature = this.#secret ? signatureHeader(this.#flavour, this.#secret, body) : {};
    const response = await this.#post(
      to,
      path,
      body,
      { 'content-type': 'application/json', ...signature },
      SEND_TIMEOUT_MS,
    );
    return this.#closed ? undefined : response;
  }
}

/** Deduplicates writes by message id. */
export class SeenIds {
  readonly #clock: Clock;
  /** When each id was first seen, oldest first. `isNew` drops the expired entries. */
  readonly #seenMs = new Map<string, number>();
  readonly #rememberMs: number;

  constructor(clock: Clock, rememberMs: number) {
    this.#clock = clock;
    this.#rememberMs = rememberMs;
  }

  /** Returns true and records the id, unless it is still remembered. */
  isNew(id: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    for (const [old, seenMs] of this.#seenMs) {
      if (nowMs - seenMs < this.#rememberMs) break;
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

/** What Sopholeth charges for an entry, on top of its key and value. */
const ENTRY_OVERHEAD_BYTES = 256;

function chargeOf(key: string, bytes: Uint8Array): number {
  return Buffer.byteLength(key) + bytes.length + ENTRY_OVERHEAD_BYTES;
}

/** An upstream node's store. Values have no versions: the last write to arrive wins, and its TTL starts on arrival. */
export class UpstreamStore {
  readonly #clock: Clock;
  /** Stored values by key. `sweep` drops the expired ones. */
  readonly #held = new Map<string, UpstreamStoredValue>();
  capacityBytes: number = Number.POSITIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns false if the value doesn't fit. A full store evicts nothing, and keeps the key's old value. */
  put(key: string, bytes: Uint8Array, ttlS: number): boolean {
    if (!this.#fits(key, bytes)) return false;
    this.#held.set(key, { bytes, deadlineMs: this.#clock.monotonicMs() + ttlS * 1000 });
    return true;
  }

  get(key: string): UpstreamValue | undefined {
    const held = this.#held.get(key);
    if (held === undefined || this.#isOver(held)) return undefined;
    return { bytes: held.bytes, expiresAtMs: this.#clock.nowMs() + held.deadlineMs - this.#clock.monotonicMs() };
  }

  sweep(): void {
    for (const [key, held] of this.#held) if (this.#isOver(held)) this.#held.delete(key);
  }

  #fits(key: string, bytes: Uint8Array): boolean {
    if (this.capacityBytes === Number.POSITIVE_INFINITY) return true;
    let usedBytes = chargeOf(key, bytes);
    for (const [other, held] of this.#held) {
      if (other !== key && !this.#isOver(held)) usedBytes += chargeOf(other, held.bytes);
    }
    return usedBytes <= this.capacityBytes;
  }

  #isOver(held: UpstreamStoredValue): boolean {
    return this.#clock.monotonicMs() >= held.deadlineMs;
  }
}

/** How long a write waits for its quorum. */
const WRITE_TIMEOUT_MS = 5000;

/** Decides whether an ACK from this sender counts as another copy of one write. */
export type AckFilter = (from: string) => boolean;

interface UpstreamPendingWrite {
  copies: number;
  readonly counts: AckFilter;
  readonly quorum: number;
  readonly timer: Timer;
  readonly done: (status: 201 | 202) => void;
}

/** The number of copies an upstream node requires for a write, including its own. */
export function quorumOf(enclaveNodes: number, replication: number): number {
  return Math.floor(Math.min(enclaveNodes, replication) / 2) + 1;
}

/** Writes that are waiting for ACKs. */
export class PendingWrites {
  readonly #timers: Timers;
  /** Pending writes by message id. Each entry is removed within the 5 s write timeout. */
  readonly #pending = new Map<string, UpstreamPendingWrite>();
  #ended = false;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Resolves to 201 once a quorum is reached, counting the local copy, or to 202 on timeout. */
  wait(id: string, quorum: number, counts: AckFilter): Promise<201 | 202> {
    if (quorum <= 1) return Promise.resolve(201);
    if (this.#ended) return Promise.resolve(202);
    return new Promise((done) => {
      const timer = this.#timers.set(WRITE_TIMEOUT_MS, () => this.#finish(id, 202));
      this.#pending.set(id, { copies: 1, counts, quorum, timer, done });
    });
  }

  ack(id: string, from: string): void {
    const write = this.#pending.get(id);
    if (write?.counts(from) && ++write.copies >= write.quorum) this.#finish(id, 201);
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

/** Sends messages whose outcome the node ignores. */
export interface Outbox {
  send(to: UpstreamNodeInfo, message: UpstreamMessage): unknown;
}

/** Dependencies shared by a node's components. */
export interface UpstreamParts {
  readonly flavour: UpstreamFlavour;
  readonly self: UpstreamNodeInfo;
  readonly clock: Clock;
  readonly rng: Rng;
  readonly timers: Timers;
  readonly peers: PeerTable;
  readonly sender: UpstreamSender;
  readonly outbox: Outbox;
  readonly composer: Composer;
}
