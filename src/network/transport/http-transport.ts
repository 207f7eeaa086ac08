import { LRUCache } from 'lru-cache';
import { formatHostPort, formatSeed, type HostPort, type Seed } from '../../basics/address.js';
import { NO_BYTES } from '../../basics/entry.js';
import { MAX_BOOTSTRAP_ANSWER_BYTES, MAX_REPLICA_BYTES } from '../../basics/limits.js';
import { isLoopback } from '../../config/checks.js';
import type { TlsMode } from '../../config/node-config.js';
import type { Roots } from '../../gossip/peers/roots.js';
import { counters, type Metrics } from '../../ports/ports.js';
import type { AnswerTimeout, BootstrapOutcome, ReplicaOutcome, SendOutcome, Transport } from '../../ports/transport.js';
import { LARGE_VALUE_BYTES } from '../../replication/repair/arrivals.js';
import { quoted } from '../../runtime/text.js';
import { EncodedOnce } from '../../wire/encoded-once.js';
import type { BootstrapRequest, Message, NodeInfo, PutsMessage } from '../../wire/message.js';
import { decodeAnswer, decodeNodesAnswer, encodeMessage, MAX_ANSWER_BYTES } from '../../wire/message-codec.js';
import { decodeBootstrapAnswer, decodeTopology, encodeBootstrapRequest } from '../../wire/node-info.js';
import { decodeAckCbor, encodePutsCbor } from '../../wire/puts-cbor.js';
import { decodeReplicaAnswer, encodeReplicaRequest } from '../../wire/replica-codec.js';
import type { ReplicaOp, ReplicaQuestion, ReplicaRequest } from '../../wire/requests.js';
import { ATTACHED_ELSEWHERE, ATTACHED_TO_YOU } from '../envelope/attached-answers.js';
import {
  type AgeBound,
  type ClusterKeys,
  NO_SECRET,
  SIGNATURE_HEADER,
  TIME_HEADER,
} from '../envelope/authentication.js';
import { OwnPasses, PASS_FOR_HEADER, PASS_HASH_HEADER, PASS_HEADER, type PassAnswer } from '../envelope/passes.js';
import { BOOTSTRAP_PATH, MESSAGE_PATH, REPLICA_PATH, TLS_HEADER, TOPOLOGY_PATH } from '../envelope/paths.js';
import { encodeValueHeader, type NamedValue, VALUE_HEADER, versionName } from '../envelope/transfers.js';
import { NO_SIGNATURE, withBothSignatures } from '../envelope/upstream-signature.js';
import type { DialPeer, PeerAnswer, PeerLink, PeerRequest, PeerResult } from './peer-link.js';

/** Maximum number of peers with open connections. The least recently used peer is disconnected first. */
export const MAX_CONNECTED_PEERS = 4096;

/** The reply that a message expects in the HTTP response. */
type ReplyKind = 'none' | 'message' | 'nodes';

/** Maximum response size for each kind of reply, in bytes. Even `none` has room for the text of a rejection. */
const MAX_REPLY_BYTES: Readonly<Record<ReplyKind, number>> = {
  none: 1024,
  message: MAX_ANSWER_BYTES,
  nodes: MAX_BOOTSTRAP_ANSWER_BYTES,
};

/** High-volume traffic: writes and their acknowledgements. */
const BULK: ReadonlySet<Message['type']> = new Set(['PUT', 'PUTS', 'ACK']);

/** Replica requests that a client is waiting for, directly or indirectly. All others are repair traffic. */
const AWAITED: ReadonlySet<ReplicaOp> = new Set(['read', 'vote', 'change', 'job', 'voters', 'succeed', 'learn']);

/** Replica requests whose responses are small enough to share a WebSocket with other messages. */
const SHORT: ReadonlySet<ReplicaOp> = new Set(['digest', 'vote', 'job', 'voters', 'succeed']);

/** The statuses with which a seed rejects a joiner. 426 means that the seed requires TLS. */
const TURNED_AWAY: ReadonlySet<number> = new Set([400, 403, 426]);

const MAX_REASON_CHARACTERS = 200;

const JSON_TYPE = { 'content-type': 'application/json' } as const;

interface SignedBody {
  readonly body: Uint8Array;
  readonly headers: Readonly<Record<string, string>>;
}

export interface TransportOptions {
  readonly keys: ClusterKeys;
  readonly ageBound: AgeBound;
  /** Omitted if there can be no root list. */
  readonly roots?: Pick<Roots, 'isOpen' | 'trusts'> | undefined;
  /** Announced to seeds in join requests. */
  readonly tlsMode?: TlsMode | undefined;
}

/**
 * The `Transport` for wire v1. It encodes outgoing messages, signs them if the cluster has a secret, and
 * verifies and decodes the responses.
 *
 * Messages are JSON. Replica requests are CBOR, as are writes to peers that support it. Each peer has a `PeerLink`,
 * which delivers the bytes in an HTTP request or over a WebSocket.
 */
export class HttpTransport implements Transport {
  onConnectionLost: ((address: HostPort) => void) | undefined;
  readonly passes: OwnPasses = new OwnPasses();
  readonly #keys: ClusterKeys;
  readonly #ageBound: AgeBound;
  readonly #roots: TransportOptions['roots'];
  /** The pass for each link's address. */
  readonly #passOf = new WeakMap<PeerLink, string>();
  readonly #joinHeaders: SignedBody['headers'];
  readonly #dial: DialPeer;
  readonly #peers: LRUCache<string, PeerLink>;
  /** Loopback seeds and the hosts that they advertise, by port. Holds at most one entry per loopback seed. */
  readonly #localSeeds = new Map<number, { readonly seed: Seed; readonly advertised: string }>();
  /** Keyed by `formatSeed`. */
  readonly #isAttached = new LRUCache<string, boolean>({
    // Using `max` instead would preallocate memory for all entries.
    maxSize: MAX_CONNECTED_PEERS,
    sizeCalculation: () => 1,
  });
  readonly #counters;
  readonly #encoded = new EncodedOnce((message: Message) =>
    this.#named(this.#sign(encodeMessage(message)), largeWriteIn(message)),
  );
  readonly #encodedCbor = new EncodedOnce((message: PutsMessage) => {
    const body = encodePutsCbor(message);
    return body && this.#named(this.#sign(body, 'application/cbor'), largeWriteIn(message));
  });
  #closed = false;

  constructor(metrics: Metrics, dial: DialPeer, { keys, ageBound, roots, tlsMode }: TransportOptions) {
    this.#roots = roots;
    this.#keys = keys;
    this.#ageBound = ageBound;
    this.#joinHeaders = tlsMode === undefined ? {} : { [TLS_HEADER]: tlsMode };
    this.#dial = dial;
    const displaced = metrics.counter(
      'repram_peers_disconnected_total',
      'Peers disconnected to make room for connections to other peers.',
    );
    this.#peers = new LRUCache({
      maxSize: MAX_CONNECTED_PEERS,
      sizeCalculation: () => 1,
      dispose: (link, _name, reason) => {
        if (reason === 'evict') displaced.inc();
        link.close();
      },
    });
    this.#counters = counters(metrics, {
      repram_bootstrap_peers_skipped_total: 'Nodes in seed responses that were skipped as malformed or over the limit.',
      repram_sync_nodes_skipped_total: 'Nodes in SYNC responses that were skipped as malformed or over the limit.',
    });
    metrics.gauge('repram_peer_connections', 'Peers in the connection pool.', () => this.#peers.size);
  }

  async send(to: HostPort, message: Message, timeoutMs: number, isForUpstream = false): Promise<SendOutcome> {
    if (message.type === 'PUTS') {
      const outcome = await this.#sendCbor(to, message, timeoutMs);
      if (outcome !== undefined) return outcome;
    }
    const { body, headers: own } = this.#encoded.of(message);
    const headers = isForUpstream ? withBothSignatures(own) : own;
    const lane = BULK.has(message.type) ? 'bulk' : 'control';
    const replyKind = replyWantedBy(message);
    const followsProgress = message.type === 'PUTS';
    const request: PeerRequest = { path: MESSAGE_PATH, body, headers, timeoutMs, lane, followsProgress };
    const result = await this.#postInAnyDialect(to, request, MAX_REPLY_BYTES[replyKind]);
    return 'answer' in result ? this.#outcomeOf(to, result.answer, replyKind) : result.failure;
  }

  /** Returns `undefined` if the message must be sent as JSON, for example because the peer hasn't answered yet. */
  async #sendCbor(to: HostPort, message: PutsMessage, timeoutMs: number): Promise<SendOutcome | undefined> {
    const link = this.#peers.get(formatHostPort(to));
    const signed = link?.takesCbor ? this.#encodedCbor.of(message) : undefined;
    if (link === undefined || signed === undefined) return undefined;
    const request: PeerRequest = { path: MESSAGE_PATH, ...signed, timeoutMs, lane: 'bulk', followsProgress: true };
    const result = await link.post(this.#withPass(link, to, request), MAX_REPLY_BYTES.message);
    if ('failure' in result) return result.failure;
    const { answer } = result;
    const outcome = this.#statusOf(to, answer);
    const reply = outcome.kind === 'ok' && this.#isGenuine(answer) ? decodeAckCbor(answer.body, message) : undefined;
    return reply === undefined ? outcome : { kind: 'ok', reply };
  }

  /**
   * Sends a replica request. If a client is waiting for the result, the request uses the same connections as writes.
   * Repair traffic uses separate connections.
   */
  async ask<Op extends ReplicaOp>(
    to: HostPort,
    request: ReplicaRequest<Op>,
    timeoutMs: number,
  ): Promise<ReplicaOutcome<Op>> {
    const op: Op = request.op;
    const value = largeEntryIn(request);
    const { body, headers } = this.#named(this.#sign(encodeReplicaRequest(request), 'application/cbor'), value);
    const lane = AWAITED.has(op) ? 'bulk' : 'replica';
    const question: PeerRequest = {
      path: REPLICA_PATH,
      body,
      headers,
      timeoutMs,
      lane,
      isQuestion: SHORT.has(op),
      followsProgress: lane === 'replica',
      asksFirst: value !== undefined,
    };
    const result = await this.#post(to, question, MAX_REPLICA_BYTES);
    const outcome = 'answer' in result ? this.#statusOf(to, result.answer) : result.failure;
    if (outcome.kind !== 'ok') return outcome;
    const answer =
      'answer' in result &&
      this.#isGenuine(result.answer) &&
      decodeReplicaAnswer(result.answer.body, op, this.#ageBound.clock);
    if (!answer) return { kind: 'unreadable' };
    const { body: received, arrivingMs } = result.answer;
    return this.#ageOf(to).admitsData(answer.from, answer.clusterMs, received.byteLength, arrivingMs)
      ? { kind: 'ok', answer }
      : { kind: 'stale' };
  }

  async bootstrap(
    seed: Seed,
    request: BootstrapRequest,
    timeoutMs: number,
    signal?: AbortSignal,
    patience?: AnswerTimeout,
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
    this.#isAttached.set(formatSeed(seed), saysAttached(result.answer));
    if (status === 409) return { kind: 'id-taken' };
    if (status === 421) return { kind: 'self' };
    if (TURNED_AWAY.has(status) || saysNoSuccess(result.answer))
      return { kind: 'turned-away', reason: reasonIn(result.answer) };
    if (status !== 200) return { kind: 'failed', reason: `status ${status}`, status };
    const outcome = this.#welcomeIn(seed, result.answer);
    if (isLoopback(request.address) && isLoopback(seed.host)) this.#keepOnLoopback(seed, outcome);
    return outcome;
  }

  async listMembers(at: Seed, timeoutMs: number): Promise<readonly NodeInfo[] | undefined> {
    const request: PeerRequest = {
      method: 'GET',
      path: TOPOLOGY_PATH,
      body: NO_BYTES,
      headers: {},
      lane: 'join',
      timeoutMs,
    };
    const result = await this.#post(at, request, MAX_BOOTSTRAP_ANSWER_BYTES);
    return 'answer' in result && result.answer.status === 200 ? decodeTopology(result.answer.body) : undefined;
  }

  /** Whether the seed's last answer to a join request came from an attached node. */
  isAttached(seed: Seed): boolean {
    return this.#isAttached.get(formatSeed(seed)) === true;
  }

  /**
   * A node without seeds advertises its network address. Local nodes that found it on loopback keep dialing it there,
   * so their cluster survives if a laptop changes networks.
   */
  #keepOnLoopback(seed: Seed, outcome: BootstrapOutcome): void {
    const answerer = answererOf(outcome);
    if (answerer?.httpPort === seed.port) this.#localSeeds.set(seed.port, { seed, advertised: answerer.address });
  }

  #welcomeIn(seed: Seed, received: PeerAnswer): BootstrapOutcome {
    const decoded = decodeBootstrapAnswer(received.body);
    if (!decoded.ok) return { kind: 'failed', reason: decoded.error, status: received.status };
    this.#counters.repram_bootstrap_peers_skipped_total.inc(decoded.skipped);
    const { atMs, other, ...answer } = decoded.answer;
    if (other !== undefined) {
      // This response can make the whole cluster merge into another one, so it must be signed. Don't change the reason
      // text, which `refusalFor` looks for.
      if (!this.#isGenuine(received)) return { kind: 'turned-away', reason: 'Invalid signature' };
      return { kind: 'other-cluster', cluster: other, members: answer.peers };
    }
    this.#ageBound.met(formatHostPort(seed), answer.clockMs);
    // We accept the member list even from an unsigned response. The timestamp must be signed, because it can advance
    // the whole cluster's clock.
    const isBelieved = atMs !== undefined && this.#isGenuine(received);
    return { kind: 'joined', answer: { ...answer, ...(isBelieved && { atMs }) } };
  }

  /**
   * A seed without a secret rejects signed requests. If this node accepts unsigned messages, it retries without a
   * signature.
   */
  async #askToJoin(
    seed: Seed,
    body: Uint8Array,
    limits: Pick<PeerRequest, 'timeoutMs' | 'patience' | 'signal'>,
  ): Promise<PeerResult> {
    const post = (bodyHeaders: SignedBody['headers']): Promise<PeerResult> => {
      const headers = { ...bodyHeaders, ...this.#joinHeaders };
      const request: PeerRequest = { path: BOOTSTRAP_PATH, body, headers, lane: 'join', ...limits };
      return this.#postInAnyDialect(seed, request, MAX_BOOTSTRAP_ANSWER_BYTES);
    };
    const result = await post(this.#sign(body).headers);
    return !this.#keys.areRequired && forbidsWith(result, NO_SECRET) ? post(JSON_TYPE) : result;
  }

  /**
   * Asks the process at `root` for the hash of the pass that it sends to `own`. The question travels with a PING, which
   * upstream nodes accept too. It uses its own connection, because the other connections may be blocked while that
   * process checks this node's pass.
   */
  async askForPass(root: HostPort, own: HostPort, ping: Message, timeoutMs: number): Promise<PassAnswer | undefined> {
    const signed = this.#sign(encodeMessage(ping));
    const headers = { ...signed.headers, [PASS_FOR_HEADER]: formatHostPort(own) };
    const result = await this.#post(root, { path: MESSAGE_PATH, body: signed.body, headers, timeoutMs, lane: 'join' });
    if (!('answer' in result) || result.answer.status !== 200) return undefined;
    return { hash: headerText(result.answer.headers[PASS_HASH_HEADER]) };
  }

  /** Does nothing if no message has been sent to the address yet. */
  keepConnected(address: HostPort): void {
    this.#peers.peek(formatHostPort(address))?.keepConnected?.();
  }

  forget(address: HostPort): boolean {
    return this.#peers.delete(formatSeed(address));
  }

  /** Closes every connection. Requests in progress fail as `aborted`. */
  close(): void {
    this.#closed = true;
    this.#peers.clear();
  }

  /** Retries with Sopholeth's header after `NO_SIGNATURE`. A seed or a restarted member may run Sopholeth. */
  async #postInAnyDialect(to: Seed, request: PeerRequest, keepBytes: number): Promise<PeerResult> {
    const result = await this.#post(to, request, keepBytes);
    const headers = forbidsWith(result, NO_SIGNATURE) ? withBothSignatures(request.headers) : request.headers;
    return headers === request.headers ? result : this.#post(to, { ...request, headers }, keepBytes);
  }

  #post(to: Seed, request: PeerRequest, keepBytes?: number): Promise<PeerResult> {
    if (this.#closed) return Promise.resolve({ failure: { kind: 'aborted' } });
    const name = formatSeed(to);
    let link = this.#peers.get(name);
    if (link === undefined) {
      const local = this.#localSeeds.get(to.port);
      const via = local?.advertised === to.host && !isLoopback(to.host) ? local.seed : to;
      link = this.#dial(via, () => this.onConnectionLost?.(to));
      this.#peers.set(name, link);
    }
    return link.post(this.#withPass(link, to, request), keepBytes);
  }

  #withPass(link: PeerLink, to: HostPort, request: PeerRequest): PeerRequest {
    if (!this.#roots?.isOpen) return request;
    const pass = this.#passOf.get(link) ?? this.passes.to(formatHostPort(to));
    this.#passOf.set(link, pass);
    return { ...request, headers: { ...request.headers, [PASS_HEADER]: pass } };
  }

  #ageOf(responder: HostPort): AgeBound {
    return this.#roots?.trusts(responder) === false ? this.#ageBound.ofVolunteers : this.#ageBound;
  }

  /** Decodes only the kind of reply that the message asked for. */
  #outcomeOf(from: HostPort, answer: PeerAnswer, replyKind: ReplyKind): SendOutcome {
    const outcome = this.#statusOf(from, answer);
    if (outcome.kind !== 'ok' || replyKind === 'none' || !this.#isGenuine(answer)) return outcome;
    if (replyKind === 'message') {
      const reply = decodeAnswer(answer.body);
      if (reply === undefined) return outcome;
      return this.#ageOf(from).admits(reply) ? { kind: 'ok', reply } : { kind: 'stale' };
    }
    const list = decodeNodesAnswer(answer.body);
    if (list === undefined) return outcome;
    if (!this.#ageOf(from).admitsFrom(list.nodes[0]?.id ?? '', list.sentMs ?? 0)) return { kind: 'stale' };
    this.#counters.repram_sync_nodes_skipped_total.inc(list.skipped);
    return { kind: 'ok', nodes: list.nodes, ...(list.updates && { updates: list.updates }) };
  }

  #statusOf(from: HostPort, answer: PeerAnswer): SendOutcome {
    const { status, headers } = answer;
    if (status === 400) return { kind: 'rejected', status, reason: reasonIn(answer) };
    if (saysMisdirected(answer)) return { kind: 'misdirected' };
    if (status === 403 && this.#ageOf(from).isStaleRefusal(from, headerText(headers[TIME_HEADER]))) {
      return { kind: 'stale' };
    }
    return outcomeOfStatus(status, headerText(headers['retry-after']));
  }

  /** If the cluster has a secret, a reply is only trusted if its HTTP response is signed. */
  #isGenuine(answer: PeerAnswer): boolean {
    return this.#keys.verify(answer.body, headerText(answer.headers[SIGNATURE_HEADER])) === 'ok';
  }

  #sign(body: Uint8Array, type = 'application/json'): SignedBody {
    const headers: Record<string, string> = { 'content-type': type };
    const signature = this.#keys.sign(body);
    if (signature !== undefined) headers[SIGNATURE_HEADER] = signature;
    return { body, headers };
  }

  #named(signed: SignedBody, value: NamedValue | undefined): SignedBody {
    if (value === undefined) return signed;
    return { ...signed, headers: { ...signed.headers, [VALUE_HEADER]: encodeValueHeader(this.#keys, value) } };
  }
}

/** A member lists itself last. Upstream nodes and transients may not, and their answers have no `atMs`. */
function answererOf(outcome: BootstrapOutcome): NodeInfo | undefined {
  if (outcome.kind === 'other-cluster') return outcome.members.at(-1);
  return outcome.kind === 'joined' && outcome.answer.atMs !== undefined ? outcome.answer.peers.at(-1) : undefined;
}

function largeWriteIn(message: Message): NamedValue | undefined {
  const put =
    message.type === 'PUTS' ? message.puts.find(({ data }) => data.byteLength > LARGE_VALUE_BYTES) : undefined;
  return put && { key: put.key, version: '' };
}

function largeEntryIn(request: ReplicaQuestion): NamedValue | undefined {
  const entry =
    request.op === 'give' ? request.entries.find(({ bytes }) => bytes.byteLength > LARGE_VALUE_BYTES) : undefined;
  return entry && { key: entry.key, version: versionName(entry.version) };
}

function replyWantedBy(message: Message): ReplyKind {
  if (!('wantsReply' in message)) return 'none';
  return message.type === 'SYNC' ? 'nodes' : 'message';
}

/** Sopholeth refuses a joiner with status 200. */
function saysNoSuccess({ status, body }: PeerAnswer): boolean {
  return status === 200 && Buffer.from(body.subarray(0, 32)).includes('{"success":false,"peers"');
}

/** Sopholeth answers 500 to a message for another id, such as the id that it had before a restart. */
function saysMisdirected({ status, body }: PeerAnswer): boolean {
  return status === 500 && Buffer.from(body).includes('Gossip error: message addressed to a different node');
}

/** Returns the start of a response's text, quoted and safe to log. */
function reasonIn({ body }: PeerAnswer): string {
  return quoted(Buffer.from(body).toString().trim(), MAX_REASON_CHARACTERS);
}

function saysAttached({ status, body }: PeerAnswer): boolean {
  if (status !== 421 && status !== 403) return false;
  return Buffer.from(body).includes(status === 421 ? ATTACHED_TO_YOU : ATTACHED_ELSEWHERE);
}

function forbidsWith(result: PeerResult, text: string): boolean {
  return 'answer' in result && result.answer.status === 403 && Buffer.from(result.answer.body).includes(text);
}

function headerText(value: string | string[] | undefined): string | undefined {
  return Array.isArray(value) ? value[0] : value;
}

/** Maps an HTTP status to a send outcome. In wire v1, anything but 200 is a failure, and 429 means "slow down". */
export function outcomeOfStatus(status: number, retryAfter: string | undefined): SendOutcome {
  if (status === 200) return { kind: 'ok' };
  if (status === 429 || status === 503) return { kind: 'busy', retryAfterMs: retryAfterMs(retryAfter) };
  if (status === 421) return { kind: 'misdirected' };
  return { kind: 'rejected', status };
}

/** Parses the whole-seconds form of `Retry-After` (RFC 9110 section 10.2.3), capped at a minute. */
function retryAfterMs(header: string | undefined): number | undefined {
  return header !== undefined && /^\d{1,9}$/.test(header) ? Math.min(Number(header), 60) * 1000 : undefined;
}
