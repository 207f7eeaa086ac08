import { type HostPort, sameHostPort } from '../../../src/basics/address.js';
import type { Clock, Rng } from '../../../src/ports/ports.js';
import type { Membership } from './membership.js';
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
import { Replication } from './replication.js';
import { RepramMembership } from './repram-membership.js';
import { SendQueues } from './send-queues.js';
import { bodyRefusal, messageRefusal, type Refusal, recordRefusal, writeRefusal } from './sopholeth-checks.js';
import { SopholethMembership } from './sopholeth-membership.js';
import {
  answerText,
  Composer,
  DEFAULT_GOSSIP_PORT,
  decodeJoin,
  decodeMessage,
  encodeJoinAnswer,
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
  /** Sopholeth only: whether it announces that it accepts children. Defaults to true. The model attaches none. */
  readonly inbound?: boolean;
  /** Sopholeth only: the origin that it announces, such as a proxy's. */
  readonly httpOrigin?: string;
}

const SWEEP_INTERVAL_MS = 30_000;
const INVALID_JSON: Refusal = { status: 400, text: 'Invalid JSON' };

/**
 * Models a member that runs upstream's code, including its flaws: unversioned values, evicted peers that reappear,
 * and REPRAM's SYNC storms. It has no rate limits, and is neither a parent nor a child. Each instance is one process,
 * so a restart needs a new instance. The tests in `test/compat` compare it with recordings of the real nodes.
 */
export class UpstreamNode {
  readonly #options: UpstreamNodeOptions;
  readonly #parts: UpstreamParts;
  readonly #isSopholeth: boolean;
  readonly #store: UpstreamStore;
  readonly #membership: Membership;
  readonly #replication: Replication;

  constructor(ports: UpstreamNodePorts, options: UpstreamNodeOptions) {
    const { enclave, flavour, replication = 3, minTtl = 300 } = options;
    const { clock, rng, post } = ports;
    const self = infoOf(options);
    const peers = new PeerTable(self.id);
    const sender = new UpstreamSender(post, flavour, options.secret);
    this.#options = options;
    this.#isSopholeth = flavour === 'sopholeth';
    this.#parts = {
      flavour,
      self,
      clock,
      rng,
      timers: new Timers(clock),
      peers,
      sender,
      outbox: this.#isSopholeth ? new SendQueues(clock, peers, sender) : sender,
      composer: new Composer(clock, new MessageIds(ports, flavour), self),
    };
    this.#store = new UpstreamStore(clock);
    this.#membership = this.#isSopholeth
      ? new SopholethMembership(this.#parts, replication)
      : new RepramMembership(this.#parts, replication);
    this.#replication = new Replication(this.#parts, this.#store, { enclave, replication, minTtl });
  }

  /** Ids of the known peers, in order of discovery. */
  get peers(): readonly string[] {
    return this.#parts.peers.ids;
  }

  get peerInfos(): readonly UpstreamNodeInfo[] {
    return this.#parts.peers.infos;
  }

  /** Starts the periodic tasks and contacts the seeds. Call only once. */
  start(): void {
    const { address, seeds } = this.#options;
    this.#parts.timers.every(SWEEP_INTERVAL_MS, () => this.#store.sweep());
    this.#membership.start(seeds.filter((seed) => !sameHostPort(seed, address)));
  }

  /** Cancels all timers and stops sending. Pending writes finish as if they had timed out. */
  stop(): void {
    this.#parts.sender.close();
    this.#replication.end();
    this.#parts.timers.end();
  }

  /** Sets the store's capacity, as Sopholeth counts it. With 0 the node refuses every write. `Infinity` lifts it. */
  limitStorage(bytes: number): void {
    this.#store.capacityBytes = bytes;
  }

  /** Returns the HTTP status of a client's write. */
  put(key: string, bytes: Uint8Array, ttlSeconds: number): Promise<201 | 202 | 400 | 413 | 507> {
    const refusal = this.#isSopholeth && writeRefusal(key, bytes.length);
    return refusal ? Promise.resolve(refusal.status) : this.#replication.put(key, bytes, ttlSeconds);
  }

  get(key: string): UpstreamValue | undefined {
    return this.#store.get(key);
  }

  /** Handles a POST from a peer. */
  answer(path: string, headers: Readonly<Record<string, string | undefined>>, body: Uint8Array): UpstreamResponse {
    const { flavour, secret } = this.#options;
    if (path !== MESSAGE_PATH && path !== BOOTSTRAP_PATH) return this.#respond({ status: 404, text: 'Not found' });
    const refusal = this.#isSopholeth && bodyRefusal(path, body.length);
    if (refusal) return this.#respond(refusal);
    const fault = secret && signatureFault(flavour, secret, body, headers);
    if (fault) return this.#respond({ status: 403, text: fault });
    return path === MESSAGE_PATH ? this.#receive(body) : this.#admit(body);
  }

  #admit(body: Uint8Array): UpstreamResponse {
    const { flavour, self, peers } = this.#parts;
    const joiner = decodeJoin(flavour, body);
    if (joiner === undefined) return this.#respond(INVALID_JSON);
    const refusal = this.#isSopholeth && recordRefusal(joiner, self);
    if (refusal) return this.#respond(refusal);
    if (!this.#membership.admit(joiner)) return this.#respond({ status: 200, text: '{"success":false,"peers":null}' });
    return { status: 200, body: encodeJoinAnswer(flavour, [...peers.infos, self]) };
  }

  #receive(body: Uint8Array): UpstreamResponse {
    const message = decodeMessage(this.#options.flavour, body);
    if (message === undefined) return this.#respond(INVALID_JSON);
    const refusal = this.#isSopholeth && messageRefusal(message, this.#parts.self);
    if (refusal) return this.#respond(refusal);
    const error = this.#dispatch(message);
    if (error !== undefined) return this.#respond({ status: 500, text: `Gossip error: ${error}` });
    return this.#respond({ status: 200, text: '{"success":true}' });
  }

  /** Returns an error text if the message failed. */
  #dispatch(message: UpstreamMessage): string | undefined {
    if (message.type === 'PUT') return this.#replication.receivePut(message);
    if (message.type !== 'ACK') return this.#membership.receive(message);
    this.#replication.receiveAck(message);
    return undefined;
  }

  #respond({ status, text }: { readonly status: number; readonly text: string }): UpstreamResponse {
    return { status, body: answerText(this.#options.flavour, text) };
  }
}

function infoOf(options: UpstreamNodeOptions): UpstreamNodeInfo {
  const { id, address, enclave, flavour, httpOrigin, gossipPort = DEFAULT_GOSSIP_PORT, inbound = true } = options;
  return {
    id,
    address: address.host,
    port: gossipPort,
    http_port: address.port,
    ...(httpOrigin !== undefined && { http_origin: httpOrigin }),
    enclave,
    ...(flavour === 'sopholeth' && { inbound: String(inbound) }),
  };
}
