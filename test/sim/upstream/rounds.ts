import { sample } from '../../../src/ports/ports.js';
import { PendingWrites, quorumOf, SeenIds, type UpstreamParts, type UpstreamStore } from './parts.js';
import type { UpstreamMessage, UpstreamNodeInfo } from './wire.js';

const PING_INTERVAL_MS = 30_000;

/**
 * Pings all known peers. A failed request counts as a failed ping. Only a PONG, which arrives as a separate request,
 * resets the count.
 */
export class Heartbeat {
  readonly #parts: UpstreamParts;

  constructor(parts: UpstreamParts) {
    this.#parts = parts;
  }

  start(): void {
    this.#parts.timers.every(PING_INTERVAL_MS, () => {
      for (const peer of this.#parts.peers.infos) void this.#ping(peer);
    });
  }

  /** Pings from unknown nodes get no PONG. */
  receivePing(message: UpstreamMessage): void {
    const { peers, sender, composer } = this.#parts;
    const peer = peers.get(message.from);
    if (peer !== undefined) void sender.send(peer, composer.pong(peer.id));
  }

  receivePong(message: UpstreamMessage): void {
    this.#parts.peers.clear(message.from);
  }

  async #ping(peer: UpstreamNodeInfo): Promise<void> {
    const { peers, sender, composer } = this.#parts;
    if (!(await sender.send(peer, composer.ping(peer.id)))) peers.pingFailed(peer.id);
  }
}

/** Interval between topology syncs while a node knows too few peers. */
const SYNC_INTERVAL_MS = 30_000;

/** Delay before each retry of a failed SYNC that announces another node. */
const HEARSAY_RETRIES_MS = [1000, 2000, 4000] as const;

/** CPU time that an upstream node spends on each answer. Without this cost, a SYNC storm would freeze virtual time. */
const ANSWER_COST_MS = 1;

/** Maximum number of pending answers per peer. Only this model has the limit; the real nodes don't. */
const MAX_OWED = 4;

/**
 * Models how upstream nodes exchange topology, including a flaw. A node answers every SYNC in which the sender
 * describes itself. The answer includes a SYNC of the same kind, so two nodes keep answering each other forever.
 * Sopholeth asks with a SYNC_REQUEST instead, and answers no SYNC.
 */
export class UpstreamTopology {
  readonly #parts: UpstreamParts;
  readonly #replication: number;
  /** Pending answers per peer, including the one being sent. At most `MAX_OWED`; the entry is deleted at zero. */
  readonly #owed = new Map<string, number>();

  constructor(parts: UpstreamParts, replication: number) {
    this.#parts = parts;
    this.#replication = replication;
  }

  get #requestType(): string {
    return this.#parts.flavour === 'sopholeth' ? 'SYNC_REQUEST' : 'SYNC';
  }

  start(): void {
    const { timers, peers, sender, composer } = this.#parts;
    timers.every(SYNC_INTERVAL_MS, () => {
      if (peers.size >= this.#replication - 1) return;
      for (const peer of peers.infos) void sender.send(peer, { ...composer.sync(), type: this.#requestType });
    });
  }

  /** Adds any node that a SYNC describes, even if it was evicted or died long ago. */
  receive(message: UpstreamMessage): void {
    const info = message.node_info;
    const isRequest = message.type === this.#requestType;
    if (info === undefined || !(isRequest || message.type === 'SYNC')) return;
    this.#parts.peers.learn(info);
    if (isRequest && message.from === info.id && this.#parts.peers.get(info.id) !== undefined) this.#owe(info.id);
  }

  /** Announces a new member to all other peers. */
  spread(joiner: UpstreamNodeInfo): void {
    const others = this.#parts.peers.infos.filter((peer) => peer.id !== joiner.id);
    for (const peer of others) void this.#tell(peer, joiner);
  }

  async #tell(peer: UpstreamNodeInfo, joiner: UpstreamNodeInfo): Promise<void> {
    const { timers, sender, composer } = this.#parts;
    const hearsay = composer.sync(joiner);
    if (await sender.send(peer, hearsay)) return;
    for (const pauseMs of HEARSAY_RETRIES_MS) {
      await timers.pause(pauseMs);
      if (await sender.send(peer, hearsay)) return;
    }
  }

  #owe(id: string): void {
    const owed = this.#owed.get(id) ?? 0;
    this.#owed.set(id, Math.min(owed + 1, MAX_OWED));
    if (owed === 0) void this.#payBack(id);
  }

  async #payBack(id: string): Promise<void> {
    for (let owed = this.#owed.get(id) ?? 0; owed > 0; owed = this.#owed.get(id) ?? 0) {
      await this.#parts.timers.pause(ANSWER_COST_MS);
      await this.#answer(id);
      this.#owed.set(id, (this.#owed.get(id) ?? 0) - 1);
    }
    this.#owed.delete(id);
  }

  /** Sends one SYNC per known node, our own last. Stops if the peer is evicted in the meantime. */
  async #answer(id: string): Promise<void> {
    const { peers, sender, composer } = this.#parts;
    const others = peers.infos.filter((info) => info.id !== id);
    for (const info of [...others, undefined]) {
      const peer = peers.get(id);
      if (peer === undefined) return;
      await sender.send(peer, composer.sync(info));
    }
  }
}

/** With at most this many enclave peers, the origin sends a write to all of them and no node forwards it. */
const FULL_FAN_OUT = 10;
/** Only Sopholeth reads and writes `hops`. */
const MAX_HOPS = 8;
const DEFAULT_TTL_S = 3600;
const MAX_TTL_S = 86_400;

interface ReplicationOptions {
  readonly enclave: string;
  readonly replication: number;
  /** In seconds. */
  readonly minTtl: number;
}

/** Handles writes from clients and peers. */
export class Replication {
  readonly #parts: UpstreamParts;
  readonly #store: UpstreamStore;
  readonly #options: ReplicationOptions;
  readonly #seen: SeenIds;
  readonly #pending: PendingWrites;

  constructor(parts: UpstreamParts, store: UpstreamStore, options: ReplicationOptions) {
    this.#parts = parts;
    this.#store = store;
    this.#options = options;
    this.#seen = new SeenIds(parts.clock);
    this.#pending = new PendingWrites(parts.timers);
  }

  /** Returns 201 if a quorum is reached in time, and 202 otherwise. */
  async put(key: string, bytes: Uint8Array, ttlSeconds: number): Promise<201 | 202> {
    const ttl = this.#clamp(Number.isInteger(ttlSeconds) && ttlSeconds > 0 ? ttlSeconds : DEFAULT_TTL_S);
    this.#store.put(key, bytes, ttl);
    const message = this.#parts.composer.put(key, bytes, ttl);
    this.#seen.isNew(message.message_id);
    const peers = this.#enclavePeers();
    const done = this.#pending.wait(message.message_id, quorumOf(peers.length + 1, this.#options.replication));
    this.#send(message, peers, peers);
    return done;
  }

  receivePut(message: UpstreamMessage): void {
    if (!this.#seen.isNew(message.message_id)) return;
    const bytes = Buffer.from(message.data ?? '', 'base64');
    this.#store.put(message.key ?? '', bytes, this.#clamp(message.ttl ?? 0));
    const { peers, sender, composer } = this.#parts;
    const origin = peers.get(message.from);
    if (origin !== undefined) void sender.send(origin, composer.ack(message));
    this.#forward(message);
  }

  receiveAck(message: UpstreamMessage): void {
    this.#pending.ack(message.message_id);
  }

  end(): void {
    this.#pending.end();
  }

  #forward({ hops = 0, ...message }: UpstreamMessage): void {
    const peers = this.#enclavePeers();
    if (peers.length <= FULL_FAN_OUT || hops >= MAX_HOPS) return;
    const candidates = peers.filter((peer) => peer.id !== message.from);
    this.#send({ ...message, hops: hops + 1 }, peers, candidates);
  }

  #send(message: UpstreamMessage, peers: readonly UpstreamNodeInfo[], candidates: readonly UpstreamNodeInfo[]): void {
    const { rng, sender } = this.#parts;
    const isSample = peers.length > FULL_FAN_OUT;
    const targets = isSample ? sample(rng, candidates, Math.ceil(Math.sqrt(peers.length))) : candidates;
    for (const peer of targets) void sender.send(peer, message);
  }

  #enclavePeers(): readonly UpstreamNodeInfo[] {
    return this.#parts.peers.of(this.#options.enclave);
  }

  #clamp(ttlS: number): number {
    return Math.min(Math.max(ttlS, this.#options.minTtl), MAX_TTL_S);
  }
}
