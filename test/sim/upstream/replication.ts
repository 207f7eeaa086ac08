import { sample } from '../../../src/ports/ports.js';
import { type AckFilter, PendingWrites, quorumOf, SeenIds, type UpstreamParts, type UpstreamStore } from './parts.js';
import type { UpstreamMessage, UpstreamNodeInfo } from './wire.js';

/** With at most this many enclave peers, the origin sends a write to all of them and no node forwards it. */
const FULL_FAN_OUT = 10;
/** Only Sopholeth reads and writes `hops`. */
const MAX_HOPS = 8;
const MAX_TTL_S = 86_400;

const REPRAM = { defaultTtlS: 3600, rememberIdsMs: 60_000 };
const SOPHOLETH = { defaultTtlS: 1800, rememberIdsMs: 180_000 };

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
  readonly #defaultTtlS: number;
  readonly #seen: SeenIds;
  readonly #pending: PendingWrites;

  constructor(parts: UpstreamParts, store: UpstreamStore, options: ReplicationOptions) {
    this.#parts = parts;
    this.#store = store;
    this.#options = options;
    const { defaultTtlS, rememberIdsMs } = parts.flavour === 'sopholeth' ? SOPHOLETH : REPRAM;
    this.#defaultTtlS = defaultTtlS;
    this.#seen = new SeenIds(parts.clock, rememberIdsMs);
    this.#pending = new PendingWrites(parts.timers);
  }

  /** Returns 201 if a quorum is reached in time, 202 if not, and 507 if this node is full. */
  async put(key: string, bytes: Uint8Array, ttlSeconds: number): Promise<201 | 202 | 507> {
    const ttl = this.#clamp(Number.isInteger(ttlSeconds) && ttlSeconds > 0 ? ttlSeconds : this.#defaultTtlS);
    if (!this.#store.put(key, bytes, ttl)) return 507;
    const message = this.#parts.composer.put(key, bytes, ttl);
    this.#seen.isNew(message.message_id);
    const peers = this.#enclavePeers();
    const quorum = quorumOf(peers.length + 1, this.#options.replication);
    const done = this.#pending.wait(message.message_id, quorum, this.#ackFilter(peers));
    this.#send(message, peers, peers);
    return done;
  }

  /** Returns an error text if the node is full. It remembers the id anyway, so a resend succeeds and stores nothing. */
  receivePut(message: UpstreamMessage): string | undefined {
    if (!this.#seen.isNew(message.message_id)) return undefined;
    const { flavour, peers, outbox, composer } = this.#parts;
    const ttl = this.#clamp(message.ttl ?? 0);
    const isStored = this.#store.put(message.key ?? '', Buffer.from(message.data ?? '', 'base64'), ttl);
    const origin = peers.get(message.from);
    if (isStored && origin !== undefined) outbox.send(origin, composer.ack(message));
    this.#forward(flavour === 'sopholeth' ? { ...message, ttl } : message);
    return isStored ? undefined : 'failed to store replicated data: store capacity exceeded';
  }

  receiveAck(message: UpstreamMessage): void {
    this.#pending.ack(message.message_id, message.from);
  }

  end(): void {
    this.#pending.end();
  }

  /**
   * REPRAM counts every ACK, even a duplicate. Sopholeth counts each sender once, and only if it is a peer in the
   * enclave, or was one when the write started.
   */
  #ackFilter(peersAtStart: readonly UpstreamNodeInfo[]): AckFilter {
    if (this.#parts.flavour !== 'sopholeth') return () => true;
    const counted = new Set<string>();
    return (from) => {
      const isPeer = [...peersAtStart, ...this.#enclavePeers()].some(({ id }) => id === from);
      if (!isPeer || counted.has(from)) return false;
      counted.add(from);
      return true;
    };
  }

  #forward({ hops = 0, ...message }: UpstreamMessage): void {
    const peers = this.#enclavePeers();
    if (peers.length <= FULL_FAN_OUT || hops < 0 || hops >= MAX_HOPS) return;
    const candidates = peers.filter((peer) => peer.id !== message.from);
    this.#send({ ...message, hops: hops + 1 }, peers, candidates);
  }

  #send(message: UpstreamMessage, peers: readonly UpstreamNodeInfo[], candidates: readonly UpstreamNodeInfo[]): void {
    const { rng, outbox } = this.#parts;
    const isSample = peers.length > FULL_FAN_OUT;
    const targets = isSample ? sample(rng, candidates, Math.ceil(Math.sqrt(peers.length))) : candidates;
    for (const peer of targets) outbox.send(peer, message);
  }

  #enclavePeers(): readonly UpstreamNodeInfo[] {
    return this.#parts.peers.of(this.#options.enclave);
  }

  #clamp(ttlS: number): number {
    return Math.min(Math.max(ttlS, this.#options.minTtl), MAX_TTL_S);
  }
}
