import { type HostPort, sameHostPort } from '../../../src/basics/address.js';
import type { Clock, Rng } from '../../../src/ports/ports.js';
import {
  BOOTSTRAP_PATH,
  MESSAGE_PATH,
  PeerTable,
  Timers,
  type UpstreamParts,
  type UpstreamPost,
  type UpstreamResponse,
  UpstreamSender,
  UpstreamStore,
  type UpstreamValue,
} from './parts.js';
import { Heartbeat, Replication, UpstreamTopology } from './rounds.js';
import {
  answerText,
  Composer,
  DEFAULT_GOSSIP_PORT,
  decodeJoin,
  decodeMessage,
  encodeJoinAnswer,
  httpAddress,
  MessageIds,
  signatureFault,
  type UpstreamFlavour,
  type UpstreamMessage,
  type UpstreamNodeInfo,
} from './wire.js';

export interface UpstreamNodePorts {
  readonly clock: Clock;
  readonly rng: Rng;
  readonly post: UpstreamPost;
}

export interface UpstreamNodeOptions {
  readonly id: string;
  readonly address: HostPort;
  readonly enclave: string;
  readonly seeds: readonly HostPort[];
  readonly flavour: UpstreamFlavour;
  /** Defaults to 3. */
  readonly replication?: number;
  /** In seconds. Defaults to 300. */
  readonly minTtl?: number;
  /** Announced to peers but never dialled. Defaults to 9090. */
  readonly gossipPort?: number;
  readonly secret?: string;
}

const SWEEP_INTERVAL_MS = 30_000;
const SOPHOLETH_VALUE_BYTES = 100 * 1024;

/**
 * Models the upstream Go and TypeScript nodes (wire v1), including their flaws: SYNC storms, evicted peers that
 * reappear, ACKs counted per message instead of per replica, and unversioned values. Each instance is one process, so a
 * restart needs a new instance.
 */
export class UpstreamNode {
  readonly #options: UpstreamNodeOptions;
  readonly #self: UpstreamNodeInfo;
  readonly #parts: UpstreamParts;
  readonly #store: UpstreamStore;
  readonly #heartbeat: Heartbeat;
  readonly #topology: UpstreamTopology;
  readonly #replication: Replication;

  constructor(ports: UpstreamNodePorts, options: UpstreamNodeOptions) {
    const { id, address, enclave, flavour, replication = 3, minTtl = 300 } = options;
    const { clock, rng, post } = ports;
    this.#options = options;
    this.#self = {
      id,
      address: address.host,
      port: options.gossipPort ?? DEFAULT_GOSSIP_PORT,
      http_port: address.port,
      enclave,
    };
    this.#parts = {
      flavour,
      clock,
      rng,
      timers: new Timers(clock),
      peers: new PeerTable(id),
      sender: new UpstreamSender(post, flavour, options.secret),
      composer: new Composer(clock, new MessageIds(ports, flavour), this.#self),
    };
    this.#store = new UpstreamStore(clock);
    this.#heartbeat = new Heartbeat(this.#parts);
    this.#topology = new UpstreamTopology(this.#parts, replication);
    this.#replication = new Replication(this.#parts, this.#store, { enclave, replication, minTtl });
  }

  /** Ids of the known peers, in order of discovery. */
  get peers(): readonly string[] {
    return this.#parts.peers.ids;
  }

  get peerInfos(): readonly UpstreamNodeInfo[] {
    return this.#parts.peers.infos;
  }

  /** Starts the periodic tasks and contacts the seeds, which are never retried. Call only once. */
  start(): void {
    this.#heartbeat.start();
    this.#topology.start();
    this.#parts.timers.every(SWEEP_INTERVAL_MS, () => this.#store.sweep());
    void this.#join();
  }

  /** Cancels all timers and stops sending. Pending writes finish as if they had timed out. */
  stop(): void {
    this.#parts.sender.close();
    this.#replication.end();
    this.#parts.timers.end();
  }

  put(key: string, bytes: Uint8Array, ttlSeconds: number): Promise<201 | 202> {
    return this.#replication.put(key, bytes, ttlSeconds);
  }

  get(key: string): UpstreamValue | undefined {
    return this.#store.get(key);
  }

  /** Handles a POST from a peer. */
  answer(path: string, headers: Readonly<Record<string, string | undefined>>, body: Uint8Array): UpstreamResponse {
    if (path !== MESSAGE_PATH && path !== BOOTSTRAP_PATH) return this.#refusal(404, 'Not found');
    const fault = this.#options.secret && signatureFault(this.#options.flavour, this.#options.secret, body, headers);
    if (fault) return this.#refusal(403, fault);
    return path === MESSAGE_PATH ? this.#receive(body) : this.#admit(body);
  }

  /** Tries the seeds in order until one answers, or all of them as Sopholeth. If none answers, this node starts a new cluster. */
  async #join(): Promise<void> {
    const { address, seeds } = this.#options;
    for (const seed of seeds) {
      if (sameHostPort(seed, address)) continue;
      const infos = await this.#parts.sender.join(seed, this.#self);
      if (infos === undefined) continue;
      for (const info of infos) this.#parts.peers.learn(info);
      if (this.#options.flavour !== 'sopholeth') return;
    }
  }

  /** Only the Go nodes announce a new member to their peers. */
  #admit(body: Uint8Array): UpstreamResponse {
    const { flavour } = this.#options;
    const joiner = decodeJoin(flavour, body);
    if (joiner === undefined) return this.#refusal(400, 'Invalid JSON');
    if (this.#disputes(joiner)) return this.#refusal(200, '{"success":false,"peers":null}');
    this.#parts.peers.learn(joiner);
    if (flavour !== 'ts') this.#topology.spread(joiner);
    return { status: 200, body: encodeJoinAnswer(flavour, [...this.#parts.peers.infos, this.#self]) };
  }

  #receive(body: Uint8Array): UpstreamResponse {
    const message = decodeMessage(this.#options.flavour, body);
    if (message === undefined) return this.#refusal(400, 'Invalid JSON');
    if (
      this.#options.flavour === 'sopholeth' &&
      Buffer.byteLength(message.data ?? '', 'base64') > SOPHOLETH_VALUE_BYTES
    )
      return this.#refusal(413, 'too large');
    if (message.type.startsWith('SYNC') && this.#disputes(message.node_info)) return this.#refusal(500, 'disputed');
    this.#dispatch(message);
    return { status: 200, body: answerText(this.#options.flavour, '{"success":true}') };
  }

  /** Sopholeth lets no message change a peer's address or enclave. */
  #disputes(info: UpstreamNodeInfo | undefined): boolean {
    const known = info && this.#parts.peers.get(info.id);
    if (this.#options.flavour !== 'sopholeth' || info === undefined || known === undefined) return false;
    return !sameHostPort(httpAddress(info), httpAddress(known)) || info.enclave !== known.enclave;
  }

  /** Unknown message types are ignored. */
  #dispatch(message: UpstreamMessage): void {
    if (message.type === 'PUT') this.#replication.receivePut(message);
    else if (message.type === 'ACK') this.#replication.receiveAck(message);
    else if (message.type === 'PING') this.#heartbeat.receivePing(message);
    else if (message.type === 'PONG') this.#heartbeat.receivePong(message);
    else this.#topology.receive(message);
  }

  #refusal(status: number, text: string): UpstreamResponse {
    return { status, body: answerText(this.#options.flavour, text) };
  }
}
