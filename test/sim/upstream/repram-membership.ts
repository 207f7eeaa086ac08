import type { HostPort } from '../../../src/basics/address.js';
import { announce, type Membership, ROUND_MS } from './membership.js';
import type { UpstreamParts } from './parts.js';
import type { UpstreamMessage, UpstreamNodeInfo } from './wire.js';

/**
 * Pings all known peers. A failed request counts as a failed ping. Only a PONG, which arrives as a separate request,
 * resets the count.
 */
class Heartbeat {
  readonly #parts: UpstreamParts;

  constructor(parts: UpstreamParts) {
    this.#parts = parts;
  }

  start(): void {
    this.#parts.timers.every(ROUND_MS, () => {
      for (const peer of this.#parts.peers.infos) void this.#ping(peer);
    });
  }

  /** Pings from unknown nodes get no PONG. */
  receivePing(message: UpstreamMessage): void {
    const { peers, sender, composer } = this.#parts;
    const peer = peers.get(message.from);
    if (peer !== undefined) void sender.send(peer, composer.pong(message));
  }

  receivePong(message: UpstreamMessage): void {
    this.#parts.peers.clear(message.from);
  }

  async #ping(peer: UpstreamNodeInfo): Promise<void> {
    const { peers, sender, composer } = this.#parts;
    if (!(await sender.send(peer, composer.ping(peer.id)))) peers.pingFailed(peer.id);
  }
}

/** Delay before each retry of a failed SYNC that announces another node. */
const HEARSAY_RETRIES_MS = [1000, 2000, 4000] as const;

/** CPU time that an upstream node spends on each answer. Without this cost, a SYNC storm would freeze virtual time. */
const ANSWER_COST_MS = 1;

/** Maximum number of pending answers per peer. Only this model has the limit; the real nodes don't. */
const MAX_OWED = 4;

/**
 * Models how REPRAM's nodes exchange topology, including a flaw. A node answers every SYNC in which the sender
 * describes itself. The answer includes a SYNC of the same kind, so two nodes keep answering each other forever.
 */
export class RepramMembership implements Membership {
  readonly #parts: UpstreamParts;
  readonly #replication: number;
  readonly #heartbeat: Heartbeat;
  /** Pending answers per peer, including the one being sent. At most `MAX_OWED`; the entry is deleted at zero. */
  readonly #owed = new Map<string, number>();

  constructor(parts: UpstreamParts, replication: number) {
    this.#parts = parts;
    this.#replication = replication;
    this.#heartbeat = new Heartbeat(parts);
  }

  start(seeds: readonly HostPort[]): void {
    const { timers, peers, sender, composer } = this.#parts;
    this.#heartbeat.start();
    timers.every(ROUND_MS, () => {
      if (peers.size >= this.#replication - 1) return;
      for (const peer of peers.infos) void sender.send(peer, composer.sync());
    });
    void this.#join(seeds);
  }

  /** The latest address wins. Only the Go nodes announce a new member to their peers. */
  admit(joiner: UpstreamNodeInfo): boolean {
    this.#parts.peers.learn(joiner);
    if (this.#parts.flavour === 'go') announce(this.#parts, joiner, HEARSAY_RETRIES_MS);
    return true;
  }

  receive(message: UpstreamMessage): undefined {
    if (message.type === 'PING') this.#heartbeat.receivePing(message);
    else if (message.type === 'PONG') this.#heartbeat.receivePong(message);
    else if (message.type === 'SYNC') this.#receiveSync(message);
  }

  /** Tries the seeds in order until one answers, and never again. If none answers, this node starts a new cluster. */
  async #join(seeds: readonly HostPort[]): Promise<void> {
    const { self, peers, sender } = this.#parts;
    for (const seed of seeds) {
      const infos = await sender.join(seed, self);
      if (infos === undefined) continue;
      for (const info of infos) peers.learn(info);
      return;
    }
  }

  /** Adds any node that a SYNC describes, even if it was evicted or died long ago. */
  #receiveSync({ from, node_info: info }: UpstreamMessage): void {
    if (info === undefined) return;
    this.#parts.peers.learn(info);
    if (from === info.id && this.#parts.peers.get(info.id) !== undefined) this.#owe(info.id);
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
