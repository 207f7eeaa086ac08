import { type HostPort, sameHostPort } from '../../../src/basics/address.js';
import { randomInt, sample } from '../../../src/ports/ports.js';
import { announce, type Membership, ROUND_MS } from './membership.js';
import type { UpstreamParts } from './parts.js';
import { recordRefusal } from './sopholeth-checks.js';
import { httpAddress, type UpstreamMessage, type UpstreamNodeInfo } from './wire.js';

/** Delay before each retry of a failed SYNC that announces another node. */
const HEARSAY_RETRIES_MS = [1000, 2000] as const;

/** A node with enough peers asks one of them for its list once in this many rounds. */
const REPAIR_ROUNDS = 10;

/** At most this many peers, apart from seeds, may be waiting for their first PONG to count. */
const MAX_UNVERIFIED = 64;

type Admission = 'added' | 'known' | 'disputed' | 'no room';

/** Unlike REPRAM, Sopholeth matches each PONG to its PING, never moves a peer, and answers only a SYNC_REQUEST. */
export class SopholethMembership implements Membership {
  readonly #parts: UpstreamParts;
  readonly #replication: number;
  /** The id of each peer's unanswered PING. */
  readonly #pings = new Map<string, string>();
  /** Peers that never answered a PING. `#offer` drops those that were evicted. */
  readonly #unverified = new Set<string>();
  #roundsUntilRepair: number;

  constructor(parts: UpstreamParts, replication: number) {
    this.#parts = parts;
    this.#replication = replication;
    this.#roundsUntilRepair = 1 + randomInt(parts.rng, REPAIR_ROUNDS);
  }

  start(seeds: readonly HostPort[]): void {
    const { timers, peers } = this.#parts;
    timers.every(ROUND_MS, () => {
      if (peers.size === 0) void this.#join(seeds);
      void this.#askForPeers();
      for (const peer of peers.infos) void this.#ping(peer);
    });
    void this.#join(seeds);
  }

  /** A joiner that finds no room still gets the list of peers. */
  admit(joiner: UpstreamNodeInfo): boolean {
    const admission = this.#offer(joiner);
    if (admission === 'added') announce(this.#parts, joiner, HEARSAY_RETRIES_MS);
    return admission !== 'disputed';
  }

  receive(message: UpstreamMessage): string | undefined {
    if (message.type === 'PONG') return this.#receivePong(message);
    if (message.type === 'SYNC' || message.type === 'SYNC_REQUEST') return this.#receiveSync(message);
    if (message.type === 'PING') this.#receivePing(message);
    return undefined;
  }

  /** Asks every seed, one after the other. */
  async #join(seeds: readonly HostPort[]): Promise<void> {
    const { self, sender } = this.#parts;
    for (const seed of seeds) {
      for (const info of (await sender.join(seed, self)) ?? []) {
        if (recordRefusal(info, self) === undefined) this.#offer(info, sameHostPort(httpAddress(info), seed));
      }
    }
  }

  /** No message changes a known peer, except to fill in `inbound`. */
  #offer(info: UpstreamNodeInfo, isSeed = false): Admission {
    const { peers } = this.#parts;
    const known = peers.get(info.id);
    if (known !== undefined) {
      if (!sameHostPort(httpAddress(info), httpAddress(known)) || info.enclave !== known.enclave) return 'disputed';
      if (known.inbound === undefined && info.inbound !== undefined) peers.learn({ ...known, inbound: info.inbound });
      return 'known';
    }
    for (const id of this.#unverified) if (peers.get(id) === undefined) this.#unverified.delete(id);
    if (!isSeed && this.#unverified.size >= MAX_UNVERIFIED) return 'no room';
    if (!isSeed) this.#unverified.add(info.id);
    this.#pings.delete(info.id);
    peers.learn(info);
    return 'added';
  }

  /** Counts at most one failure a round: the previous PING got no PONG, or this one wasn't accepted. */
  async #ping(peer: UpstreamNodeInfo): Promise<void> {
    const { peers, sender, composer } = this.#parts;
    const ping = composer.ping(peer.id);
    const wasUnanswered = this.#pings.has(peer.id);
    this.#pings.set(peer.id, ping.message_id);
    const status = (await sender.exchange(peer, ping))?.status;
    const isAnswered = !this.#pings.has(peer.id);
    if (status !== 200) this.#pings.delete(peer.id);
    // A peer that is only busy has not failed, but neither has it answered.
    const hasFailed = wasUnanswered ? !isAnswered : status !== 200 && status !== 429;
    if (hasFailed) peers.pingFailed(peer.id);
  }

  /** An unknown sender gets no PONG, but makes this node ask for peers in the next round. */
  #receivePing(ping: UpstreamMessage): void {
    const { peers, outbox, composer } = this.#parts;
    const peer = peers.get(ping.from);
    if (peer === undefined) this.#roundsUntilRepair = 1;
    else outbox.send(peer, composer.pong(ping));
  }

  /** A matching PONG shows which node has that address, so all other ids at the address are forgotten. */
  #receivePong({ from, in_reply_to: pingId = '', node_info: info }: UpstreamMessage): string | undefined {
    const { peers } = this.#parts;
    if (info !== undefined && info.id !== from) return 'PONG node ID does not match sender';
    const peer = peers.get(from);
    if (peer === undefined || pingId !== this.#pings.get(from))
      return `PONG does not answer an outstanding PING: from ${from}`;
    this.#pings.delete(from);
    this.#unverified.delete(from);
    peers.clear(from);
    for (const other of peers.infos) {
      if (other.id !== from && sameHostPort(httpAddress(other), httpAddress(peer))) peers.forget(other.id);
    }
    return undefined;
  }

  #receiveSync({ type, from, node_info: info }: UpstreamMessage): string | undefined {
    if (info === undefined) return undefined;
    if (this.#offer(info) === 'disputed') return `rejected peer advertisement for ${info.id}`;
    if (type === 'SYNC_REQUEST' && info.id === from) this.#sendPeers(from);
    return undefined;
  }

  /** Sends one SYNC per node, but leaves out the peers whose last ping failed. */
  #sendPeers(to: string): void {
    const { self, peers, outbox, composer } = this.#parts;
    const peer = peers.get(to);
    if (peer === undefined) return;
    const others = peers.infos.filter(({ id }) => id !== to && !peers.hasFailedPings(id));
    for (const info of [...others, self]) outbox.send(peer, composer.sync(info));
  }

  /** A node with too few peers asks all of them in every round. */
  async #askForPeers(): Promise<void> {
    const { rng, peers, sender, composer } = this.#parts;
    if (peers.size < this.#replication - 1) {
      const request = composer.syncRequest();
      for (const peer of peers.infos) await sender.send(peer, request);
      return;
    }
    const [peer] = sample(rng, peers.infos, 1);
    if (peer === undefined || --this.#roundsUntilRepair > 0) return;
    this.#roundsUntilRepair = REPAIR_ROUNDS;
    if (!(await sender.send(peer, composer.syncRequest()))) this.#roundsUntilRepair = 1;
  }
}
