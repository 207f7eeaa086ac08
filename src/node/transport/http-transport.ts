import { LRUCache } from 'lru-cache';
import { formatHostPort, formatSeed, type HostPort, type Seed } from '../../gossip/address.js';
import type { Counter, Metrics } from '../../gossip/ports/ports.js';
import type {
  BootstrapOutcome,
  Patience,
  ReplicaOutcome,
  SendOutcome,
  Transport,
} from '../../gossip/ports/transport.js';
import type { ReplicaOp, ReplicaRequest } from '../../gossip/replication/requests.js';
import { EncodedOnce } from '../../gossip/wire/encoded-once.js';
import { MAX_BOOTSTRAP_ANSWER_BYTES, MAX_REPLICA_BYTES } from '../../gossip/wire/limits.js';
import type { BootstrapRequest, Message, PutsMessage } from '../../gossip/wire/message.js';
import { decodeAnswer, decodeNodesAnswer, encodeMessage, MAX_ANSWER_BYTES } from '../../gossip/wire/message-codec.js';
import { decodeBootstrapAnswer, encodeBootstrapRequest } from '../../gossip/wire/node-info.js';
import { decodeAckCbor, encodePutsCbor } from '../../gossip/wire/puts-cbor.js';
import { decodeReplicaAnswer, encodeReplicaRequest } from '../../gossip/wire/replica-codec.js';
import type { TlsMode } from '../config/node-config.js';
import { quoted } from '../text.js';
import { type AgeBound, TIME_HEADER } from '../wire/age-bound.js';
import type { ClusterKeys } from '../wire/cluster-keys.js';
import { BOOTSTRAP_PATH, MESSAGE_PATH, REPLICA_PATH, TLS_HEADER } from '../wire/paths.js';
import { NO_SECRET, SIGNATURE_HEADER } from '../wire/signature.js';
import {
  type DialPeer,
  outcomeOfStatus,
  type PeerAnswer,
  type PeerLink,
  type PeerRequest,
  type PeerResult,
} from './peer-link.js';

/** Most peers with open connections. The least recently used are disconnected first. */
const MAX_CONNECTED_PEERS = 4096;

/** What a message expects in the HTTP answer: a message, a list of nodes, or nothing. */
type ReplyKind = 'none' | 'message' | 'nodes';

/** Longest answer that is read, in bytes. */
const MAX_REPLY_BYTES: Readonly<Record<ReplyKind, number>> = {
  none: 0,
  message: MAX_ANSWER_BYTES,
  nodes: MAX_BOOTSTRAP_ANSWER_BYTES,
};

/** Writes and their acknowledgements, of which there may be many. */
const BULK: ReadonlySet<Message['type']> = new Set(['PUT', 'PUTS', 'ACK']);

/** Questions of replicas that clients wait for, sooner or later. All others are repair. */
const AWAITED: ReadonlySet<ReplicaOp> = new Set(['read', 'vote', 'change', 'voters', 'succeed', 'learn']);

/** Those whose answers are short enough to travel with others. */
const SHORT: ReadonlySet<ReplicaOp> = new Set(['digest', 'vote', 'voters', 'succeed']);

const JSON_TYPE = { 'content-type': 'application/json' } as const;

interface SignedBody {
  readonly body: Uint8Array;
  readonly headers: Readonly<Record<string, string>>;
}

export interface TransportOptions {
  readonly keys: ClusterKeys;
  readonly ageBound: AgeBound;
  /** Told to nodes that this one asks to join. */
  readonly tlsMode?: TlsMode | undefined;
}

/**
 * Makes bytes of what a node says to its peers in wire v1, signs them if the cluster has a secret, and reads the answers.
 * That is JSON; questions between replicas are CBOR, and so are writes where the peer reads them. The link to a peer brings
 * the bytes there, in a request or over a WebSocket.
 */
export class HttpTransport implements Transport {
  onConnectionLost: ((address: HostPort) => void) | undefined;
  readonly #keys: ClusterKeys;
  readonly #ageBound: AgeBound;
  readonly #joinHeaders: SignedBody['headers'];
  readonly #dial: DialPeer;
  readonly #peers: LRUCache<string, PeerLink>;
  readonly #skippedPeers: Counter;
  readonly #skippedNodes: Counter;
  readonly #encoded = new EncodedOnce((message: Message) => this.#sign(encodeMessage(message)));
  readonly #encodedCbor = new EncodedOnce((message: PutsMessage) => {
    const body = encodePutsCbor(message);
    return body && this.#sign(body, 'application/cbor');
  });
  #closed = false;

  constructor(metrics: Metrics, dial: DialPeer, { keys, ageBound, tlsMode }: TransportOptions) {
    this.#keys = keys;
    this.#ageBound = ageBound;
    this.#joinHeaders = tlsMode === undefined ? {} : { [TLS_HEADER]: tlsMode };
    this.#dial = dial;
    const displaced = metrics.counter(
      'repram_peers_disconnected_total',
      'Peers whose connections were closed to make room for those of others.',
    );
    this.#peers = new LRUCache({
      max: MAX_CONNECTED_PEERS,
      dispose: (link, _name, reason) => {
        if (reason === 'evict') displaced.inc();
        link.close();
      },
    });
    this.#skippedPeers = metrics.counter(
      'repram_bootstrap_peers_skipped_total',
      'Nodes left out of what seeds answered: malformed, or too many.',
    );
    this.#skippedNodes = metrics.counter(
      'repram_sync_nodes_skipped_total',
      'Nodes left out of what members answered to a SYNC: malformed, or too many.',
    );
    metrics.gauge('repram_peer_connections', 'Peers connections are kept to.', () => this.#peers.size);
  }

  async send(to: HostPort, message: Message, timeoutMs: number): Promise<SendOutcome> {
    if (message.type === 'PUTS') {
      const outcome = await this.#sendCbor(to, message, timeoutMs);
      if (outcome !== undefined) return outcome;
    }
    const { body, headers } = this.#encoded.of(message);
    const lane = BULK.has(message.type) ? 'bulk' : 'control';
    const replyKind = replyWantedBy(message);
    const keepBytes = MAX_REPLY_BYTES[replyKind];
    const result = await this.#post(to, { path: MESSAGE_PATH, body, headers, timeoutMs, lane }, keepBytes);
    if ('answer' in result) return this.#outcomeOf(to, result.answer, replyKind);
    return result.failure;
  }

  /**
   * `undefined` where the message has to go as JSON: the peer has not said that it reads CBOR, or does not any more, since
   * another version was started in its place.
   */
  async #sendCbor(to: HostPort, message: PutsMessage, timeoutMs: number): Promise<SendOutcome | undefined> {
    const link = this.#peers.get(formatHostPort(to));
    const signed = link?.takesCbor ? this.#encodedCbor.of(message) : undefined;
    if (link === undefined || signed === undefined) return undefined;
    const request: PeerRequest = { path: MESSAGE_PATH, ...signed, timeoutMs, lane: 'bulk' };
    const result = await link.post(request, MAX_REPLY_BYTES.message);
    if ('failure' in result) return result.failure;
    const { answer } = result;
    if (answer.status === 400) return undefined;
    const outcome = this.#statusOf(to, answer);
    const reply = outcome.kind === 'ok' && this.#isGenuine(answer) ? decodeAckCbor(answer.body, message) : undefined;
    return reply === undefined ? outcome : { kind: 'ok', reply };
  }

  /** What clients wait for travels on the lane of the writes. The traffic of repair has a lane of its own. */
  async ask<Op extends ReplicaOp>(
    to: HostPort,
    request: ReplicaRequest<Op>,
    timeoutMs: number,
  ): Promise<ReplicaOutcome<Op>> {
    const op: Op = request.op;
    const { body, headers } = this.#sign(encodeReplicaRequest(request), 'application/cbor');
    const lane = AWAITED.has(op) ? 'bulk' : 'replica';
    const question: PeerRequest = { path: REPLICA_PATH, body, headers, timeoutMs, lane, isQuestion: SHORT.has(op) };
    const result = await this.#post(to, question, MAX_REPLICA_BYTES);
    const outcome = 'answer' in result ? this.#statusOf(to, result.answer) : result.failure;
    if (outcome.kind !== 'ok') return outcome;
    const answer =
      'answer' in result &&
      this.#isGenuine(result.answer) &&
      decodeReplicaAnswer(result.answer.body, op, this.#ageBound.clock);
    if (!answer) return { kind: 'unreadable' };
    return this.#ageBound.admitsReplica(answer.from, answer, result.answer.body.byteLength)
      ? { kind: 'ok', answer }
      : { kind: 'stale' };
  }

  async bootstrap(
    seed: Seed,
    request: BootstrapRequest,
    timeoutMs: number,
    signal?: AbortSignal,
    patience?: Patience,
  ): Promise<BootstrapOutcome> {
    const body = encodeBootstrapRequest({ ...request, clockMs: this.#ageBound.clock.wallMs() });
    const result = await this.#askToJoin(seed, body, { timeoutMs, patience, ...(signal && { signal }) });
    if ('failure' in result) {
      const { failure, tlsFault } = result;
      if (tlsFault !== undefined) return { kind: 'turned-away', reason: tlsFault };
      const isVacant = failure.kind === 'refused' && !failure.unreachable;
      return { kind: isVacant ? 'vacant' : 'failed', reason: failure.kind };
    }
    const { status } = result.answer;
    if (status === 409) return { kind: 'id-taken' };
    if (status === 421) return { kind: 'self' };
    // 426: the seed speaks TLS.
    if (status === 403 || status === 426)
      return { kind: 'turned-away', reason: quoted(Buffer.from(result.answer.body).toString()) };
    if (status !== 200) return { kind: 'failed', reason: `status ${status}` };
    return this.#welcomeIn(seed, result.answer);
  }

  #welcomeIn(seed: Seed, received: PeerAnswer): BootstrapOutcome {
    const decoded = decodeBootstrapAnswer(received.body);
    if (!decoded.ok) return { kind: 'failed', reason: decoded.error };
    this.#skippedPeers.inc(decoded.skipped);
    const { atMs, other, ...answer } = decoded.answer;
    if (other !== undefined) {
      // This answer can make the whole cluster join another one, so it counts only if it is signed.
      if (!this.#isGenuine(received)) return { kind: 'turned-away', reason: 'Invalid signature' };
      return { kind: 'other-cluster', cluster: other, members: answer.peers };
    }
    this.#ageBound.met(formatHostPort(seed), answer.clockMs);
    // Any seed may say which members there are. The time moves the clock of the whole cluster, so it counts only if
    // it is signed.
    const isBelieved = atMs !== undefined && this.#isGenuine(received);
    return { kind: 'joined', answer: { ...answer, ...(isBelieved && { atMs }) } };
  }

  /**
   * A seed without a secret refuses a request that is signed. Where this node believes such a seed, it asks again without
   * a signature.
   */
  async #askToJoin(
    seed: Seed,
    body: Uint8Array,
    limits: Pick<PeerRequest, 'timeoutMs' | 'patience' | 'signal'>,
  ): Promise<PeerResult> {
    const post = (bodyHeaders: SignedBody['headers']): Promise<PeerResult> => {
      const headers = { ...bodyHeaders, ...this.#joinHeaders };
      const request: PeerRequest = { path: BOOTSTRAP_PATH, body, headers, lane: 'join', ...limits };
      return this.#post(seed, request, MAX_BOOTSTRAP_ANSWER_BYTES);
    };
    const result = await post(this.#sign(body).headers);
    return !this.#keys.areRequired && saysNoSecret(result) ? post(JSON_TYPE) : result;
  }

  /** An address that nothing was sent to yet is left alone. */
  keepConnected(address: HostPort): void {
    this.#peers.peek(formatHostPort(address))?.keepConnected?.();
  }

  forget(address: HostPort): boolean {
    return this.#peers.delete(formatHostPort(address));
  }

  /** Closes every connection. Requests in progress end as `aborted`. */
  close(): void {
    this.#closed = true;
    this.#peers.clear();
  }

  #post(to: Seed, request: PeerRequest, keepBytes?: number): Promise<PeerResult> {
    if (this.#closed) return Promise.resolve({ failure: { kind: 'aborted' } });
    const name = formatSeed(to);
    let link = this.#peers.get(name);
    if (link === undefined) {
      link = this.#dial(to, () => this.onConnectionLost?.(to));
      this.#peers.set(name, link);
    }
    return link.post(request, keepBytes);
  }

  /** Only what the message asked for is read from an answer. */
  #outcomeOf(from: HostPort, answer: PeerAnswer, replyKind: ReplyKind): SendOutcome {
    const outcome = this.#statusOf(from, answer);
    if (outcome.kind !== 'ok' || replyKind === 'none' || !this.#isGenuine(answer)) return outcome;
    if (replyKind === 'message') {
      const reply = decodeAnswer(answer.body);
      if (reply === undefined) return outcome;
      return this.#ageBound.admits(reply) ? { kind: 'ok', reply } : { kind: 'stale' };
    }
    const list = decodeNodesAnswer(answer.body);
    if (list === undefined) return outcome;
    if (!this.#ageBound.admitsFrom(list.nodes[0]?.id ?? '', list.sentMs ?? 0)) return { kind: 'stale' };
    this.#skippedNodes.inc(list.skipped);
    return { kind: 'ok', nodes: list.nodes, ...(list.updates && { updates: list.updates }) };
  }

  #statusOf(from: HostPort, { status, headers }: PeerAnswer): SendOutcome {
    if (status === 403 && this.#ageBound.isStaleRefusal(from, headerText(headers[TIME_HEADER]))) {
      return { kind: 'stale' };
    }
    return outcomeOfStatus(status, headerText(headers['retry-after']));
  }

  /** If the cluster has a secret, a reply counts only if the answer that carries it is signed. */
  #isGenuine(answer: PeerAnswer): boolean {
    return this.#keys.verify(answer.body, headerText(answer.headers[SIGNATURE_HEADER])) === 'ok';
  }

  #sign(body: Uint8Array, type = 'application/json'): SignedBody {
    const headers: Record<string, string> = { 'content-type': type };
    const signature = this.#keys.sign(body);
    if (signature !== undefined) headers[SIGNATURE_HEADER] = signature;
    return { body, headers };
  }
}

function replyWantedBy(message: Message): ReplyKind {
  if (!('wantsReply' in message)) return 'none';
  return message.type === 'SYNC' ? 'nodes' : 'message';
}

function saysNoSecret(result: PeerResult): boolean {
  return 'answer' in result && result.answer.status === 403 && Buffer.from(result.answer.body).includes(NO_SECRET);
}

function headerText(value: string | string[] | undefined): string | undefined {
  return Array.isArray(value) ? value[0] : value;
}
