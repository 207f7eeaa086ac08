import { formatHostPort, type HostPort, sameHostPort } from '../../basics/address.js';
import { isMisdirected } from '../../cluster/routing.js';
import { DIAL_BACK_MS } from '../../gossip/topology/dial-backs.js';
import type { JoinDecision } from '../../gossip/topology/join-admission.js';
import { TOKEN_REFUSAL } from '../../gossip/topology/join-tokens.js';
import { ATTACHED_ELSEWHERE, ATTACHED_TO_YOU } from '../../network/envelope/attached-answers.js';
import { type AgeBound, NO_SECRET, SIGNATURE_HEADER } from '../../network/envelope/authentication.js';
import {
  PASS_FOR_HEADER,
  PASS_HASH_HEADER,
  PASS_HEADER,
  PassChecker,
  type PassVerdict,
} from '../../network/envelope/passes.js';
import { BOOTSTRAP_PATH, MESSAGE_PATH, REPLICA_PATH } from '../../network/envelope/paths.js';
import { decodeValueHeader, versionName } from '../../network/envelope/transfers.js';
import { NO_SIGNATURE } from '../../network/envelope/upstream-signature.js';
import type { PeerReply } from '../../network/http/replies.js';
import { counters, type Metrics } from '../../ports/ports.js';
import type { ReplicaReceipt } from '../../replication/replica-handler.js';
import type { BootstrapRequest, DecodedMessage, Message, Receipt } from '../../wire/message.js';
import { decodeMessage, encodeAnswer, encodeNodesAnswer } from '../../wire/message-codec.js';
import {
  type BootstrapRequestResult,
  decodeBootstrapRequest,
  encodeBootstrapAnswer,
  isDialable,
} from '../../wire/node-info.js';
import { tooOldText } from '../../wire/protocol.js';
import { decodePutsCbor, encodeAckCbor, isPutsCbor } from '../../wire/puts-cbor.js';
import { decodeReplicaRequest, encodeReplicaAnswer } from '../../wire/replica-codec.js';
import type { ReplicaRequest } from '../../wire/requests.js';
import type { Core } from '../parts/core.js';

export type PeerPath = typeof MESSAGE_PATH | typeof BOOTSTRAP_PATH | typeof REPLICA_PATH;

const TEXT = { 'content-type': 'text/plain; charset=utf-8' } as const;
const JSON_TYPE = { 'content-type': 'application/json' } as const;
const CBOR_TYPE = { 'content-type': 'application/cbor' } as const;

const ACCEPTED: PeerReply = { status: 200, headers: JSON_TYPE, body: encodeAnswer() };
const FULL = textAnswer(507, 'Node storage capacity exceeded');
const MISDIRECTED = textAnswer(421, 'Misdirected: this is not the node you addressed');
const DECLINED = textAnswer(409, 'This node does not consent to a new manager right now');
const SELF_REQUEST = textAnswer(421, 'Misdirected: you have contacted yourself');
const ID_TAKEN = textAnswer(409, 'Node id taken: this node has the same id; ids must be unique');
const NOT_ADMITTED = textAnswer(
  403,
  'Not admitted: the address belongs to this node, the joining node was removed, or the member table is full',
);
const BUSY = textAnswer(503, 'Too many joining nodes are being checked for reachability', { 'retry-after': '1' });
const UNDECIDED = textAnswer(503, 'This node has no cluster secret, and admits others once a seed has reached it');
const NOT_NEEDED = textAnswer(503, 'This value has just arrived from elsewhere: compare again', {
  'retry-after': '1',
  connection: 'close',
});
const FOREIGN = textAnswer(403, 'Wrong enclave or cluster: this node does not replicate your data');
const NOT_A_MEMBER = textAnswer(403, 'Not a member: join the cluster first');
const PARENT_REQUEST = textAnswer(421, ATTACHED_TO_YOU);
const ATTACHED_ONLY = textAnswer(403, ATTACHED_ELSEWHERE);
// Don't change the phrase "Not a root": joining nodes look for it.
const NO_ROOT = textAnswer(403, 'Not a root: join through a node on the signed root list');
const DRAINING = textAnswer(503, 'Shutting down', { 'retry-after': '1', connection: 'close' });
const PARTING = textAnswer(503, 'Removed from the cluster: this node is handing over its data', {
  'retry-after': '10',
});
const FORGED = textAnswer(403, 'Not that node: the member with this id or address is another process');
const UNCHECKED = textAnswer(503, 'The member with this id or address has not confirmed the request', {
  'retry-after': '0',
});
const NO_LIST = textAnswer(503, 'This node is waiting for its root list', { 'retry-after': '0' });
const EARLY = textAnswer(503, "The sender's clock is ahead of the roots' time, or this root is catching up");
// Don't change the next three texts: joining nodes look for them (see `refusalFor`).
const SIGNED = textAnswer(403, NO_SECRET);
const MISSING_SIGNATURE = textAnswer(403, NO_SIGNATURE);
const INVALID_SIGNATURE = textAnswer(403, 'Invalid signature');

const REFUSED_MESSAGE = { full: FULL, misdirected: MISDIRECTED, declined: DECLINED, early: EARLY };
const REFUSED_REQUEST = { foreign: FOREIGN, stranger: NOT_A_MEMBER, early: EARLY };
const REFUSED_JOINER = {
  self: SELF_REQUEST,
  'id-taken': ID_TAKEN,
  refused: NOT_ADMITTED,
  busy: BUSY,
  early: UNDECIDED,
};

/** Where a request comes from. */
export interface PeerOrigin {
  /** The client address, as the rate limits see it. */
  readonly address: string;
  /** The IP address that the request came from. */
  readonly ip?: string | undefined;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  /** `PortGuard` doesn't know the address, and this node may still attach. */
  readonly isOutsider?: boolean;
}

const NO_ORIGIN: PeerOrigin = { address: '', headers: {} };

type LaterReply = PeerReply | Promise<PeerReply>;
type PeerCore = Pick<Core, 'self' | 'cluster' | 'keys' | 'ageBound' | 'tree' | 'transport'>;

/**
 * Handles peer requests regardless of transport: gossip messages, join requests and replica requests. It verifies and
 * decodes each one, passes it to the `Inbox` and encodes the reply. `PeerRoutes` calls it for HTTP, and
 * `MuxServer` for WebSockets. If the cluster has a secret, every request must be signed. On an open network,
 * a request in a root's name must have that root's pass.
 */
export class PeerHandler {
  readonly #core: PeerCore;
  readonly #passes: PassChecker;
  readonly #admitsJoiners: () => boolean;
  readonly #counters;

  /**
   * @param admitsJoiners whether nodes may join through this one. On a public network with a root list, only roots
   * admit new nodes.
   */
  constructor(metrics: Metrics, core: PeerCore, admitsJoiners: () => boolean = () => true) {
    this.#core = core;
    this.#admitsJoiners = admitsJoiners;
    this.#passes = new PassChecker(core.ageBound.clock, (root) =>
      core.transport.askForPass(root, core.self.address, core.cluster.inbox.emptyPing(), DIAL_BACK_MS),
    );
    this.#counters = counters(metrics, {
      repram_signature_failures_total: 'Gossip rejected because of a missing or invalid signature.',
      repram_malformed_messages_total: 'Gossip rejected as malformed.',
      repram_unknown_messages_total: 'Gossip messages of an unknown type.',
      repram_root_forgeries_total: 'Requests rejected for posing as a root or a volunteer.',
    });
  }

  /** Returns an error reply if a required signature is missing. This can be checked before the body is read. */
  checkIsSigned(signature: string | undefined): PeerReply | undefined {
    if (!this.#core.keys.areRequired || (signature !== undefined && signature !== '')) return undefined;
    this.#counters.repram_signature_failures_total.inc();
    return MISSING_SIGNATURE;
  }

  /**
   * Registers the large value that a request announces, before its body is read. If repair offers the value, this
   * first waits for other transfers of the key, and declines if the value has arrived by then.
   *
   * @returns a function to call once the request has been handled, or a reply that declines the body
   */
  async expect(header: unknown): Promise<(() => void) | PeerReply | undefined> {
    const value = decodeValueHeader(this.#core.keys, header);
    if (value === undefined) return undefined;
    const { key, version } = value;
    const { repair } = this.#core.cluster;
    if (version !== '') {
      await repair.arrivals.ended((other) => other === key);
      const held = repair.versionOf(key);
      if (held !== undefined && versionName(held) === version) return NOT_NEEDED;
    }
    return repair.arrivals.begin(key);
  }

  /** Handles a request body that took `arrivingMs` to arrive, and returns the reply. Never throws. */
  answer(
    path: PeerPath,
    body: Uint8Array,
    signature: string | undefined,
    arrivingMs = 0,
    origin: PeerOrigin = NO_ORIGIN,
  ): LaterReply {
    const refusal = this.#checkSignature(body, signature);
    if (refusal !== undefined) return refusal;
    if (!this.#isMember) return this.#answerAsAttached(path, body, origin);
    const { roots } = this.#core.cluster.members;
    const passFor = roots.isOpen ? origin.headers[PASS_FOR_HEADER] : undefined;
    if (typeof passFor === 'string') return this.#passHashFor(passFor);
    if (path === BOOTSTRAP_PATH) return this.#bootstrap(body, signature, origin);
    if (path === MESSAGE_PATH) return this.#message(body, arrivingMs, origin);
    return roots.isPending ? NO_LIST : this.#replica(body, arrivingMs, origin);
  }

  /** A node that attached because it was unreachable still answers address checks, in case no member is left. */
  #answerAsAttached(path: PeerPath, body: Uint8Array, origin: PeerOrigin): LaterReply {
    const { cluster } = this.#core;
    const { reachability, addressCheck } = cluster.formation;
    if (path === REPLICA_PATH) return ATTACHED_ONLY;
    if (path === MESSAGE_PATH) {
      const message = addressCheck.isRunning ? decodedOrError(body) : '';
      const isPing = typeof message !== 'string' && message.type === 'PING';
      return (isPing && this.#dialBack(message)) || MISDIRECTED;
    }
    const decoded = this.#decodeJoin(body);
    if (!decoded.ok) return ATTACHED_ONLY;
    const isChecking =
      reachability.isUndialable && cluster.joinAdmission.isCheck(decoded.request) && this.#admitsJoiners();
    return isChecking ? this.#join(decoded.request, origin) : this.#referElsewhere(decoded.request);
  }

  #decodeJoin(body: Uint8Array): BootstrapRequestResult {
    const decoded = decodeBootstrapRequest(body);
    if (decoded.ok && decoded.request.dialed)
      this.#core.cluster.formation.addressCheck.dialledAt(decoded.request.dialed);
    return decoded;
  }

  #dialBack(message: Message, isOutsider = false): PeerReply | undefined {
    const receipt = this.#core.cluster.inbox.receiveDialBack(message, isOutsider);
    return receipt && (receipt.kind === 'ok' ? this.#accepted(receipt) : MISDIRECTED);
  }

  #passHashFor(address: string): PeerReply {
    return { ...ACCEPTED, headers: { ...JSON_TYPE, [PASS_HASH_HEADER]: this.#core.transport.passes.hashFor(address) } };
  }

  /**
   * Calls `handle` unless the sender has falsely claimed an address.
   *
   * @param handle gets the age check that suits the sender
   */
  #ifGenuine(
    claimed: HostPort | undefined,
    body: Uint8Array,
    { headers }: PeerOrigin,
    handle: (ageBound: AgeBound) => LaterReply,
  ): LaterReply {
    const { cluster, ageBound } = this.#core;
    const age = cluster.filter.trusts(claimed) ? ageBound : ageBound.ofVolunteers;
    if (claimed === undefined) return handle(age);
    const conclude = (verdict: PassVerdict): LaterReply => {
      if (verdict === 'genuine') return handle(age);
      if (verdict === 'forged') this.#counters.repram_root_forgeries_total.inc();
      return verdict === 'forged' ? FORGED : UNCHECKED;
    };
    const pass = headers[PASS_HEADER];
    const verdict = this.#passes.check(claimed, typeof pass === 'string' ? pass : undefined, body.byteLength);
    return verdict instanceof Promise ? verdict.then(conclude) : conclude(verdict);
  }

  /** Only nodes that accept inbound connections are members and handle peer requests. */
  get #isMember(): boolean {
    return this.#core.tree.role === 'substrate';
  }

  #checkSignature(body: Uint8Array, signature: string | undefined): PeerReply | undefined {
    const check = this.#core.keys.verify(body, signature);
    if (check === 'ok') return undefined;
    this.#counters.repram_signature_failures_total.inc();
    return check === 'missing' ? MISSING_SIGNATURE : INVALID_SIGNATURE;
  }

  #message(body: Uint8Array, arrivingMs: number, origin: PeerOrigin): LaterReply {
    const isCbor = isPutsCbor(body);
    const message = isCbor ? (decodePutsCbor(body) ?? 'Invalid CBOR') : decodedOrError(body);
    if (typeof message === 'string') return this.#refuse(message);
    if (message.type === 'UNKNOWN') {
      this.#counters.repram_unknown_messages_total.inc();
      return ACCEPTED;
    }
    const isOutsider = origin.isOutsider === true && !this.#core.cluster.inbox.isExpected(message);
    const dialBack = this.#dialBack(message, isOutsider);
    if (dialBack !== undefined || isOutsider) return dialBack ?? UNDECIDED;
    if (this.#core.cluster.members.roots.isPending) return NO_LIST;
    return this.#ifGenuine(this.#core.cluster.filter.claimIn(message), body, origin, (ageBound) =>
      this.#take(message, ageBound, arrivingMs, isCbor, origin.address),
    );
  }

  /** @param isCbor true for a batch of writes in CBOR, which is acknowledged in CBOR too */
  #take(message: Message, ageBound: AgeBound, arrivingMs: number, isCbor: boolean, address: string): PeerReply {
    const { cluster } = this.#core;
    // If a PING was meant for another node, say so even if the PING is stale. Otherwise the sender would think that it
    // reached the intended node. The reply reveals nothing secret.
    if (!ageBound.admits(message, arrivingMs))
      return isMisdirected(message, this.#core.self) ? MISDIRECTED : staleAnswer(ageBound);
    if (cluster.state.now.isDraining && (message.type === 'PUT' || message.type === 'PUTS')) return DRAINING;
    const receipt = cluster.inbox.receive(message, address);
    if (receipt.kind === 'too-old') return tooOldAnswer(message.from);
    if (receipt.kind !== 'ok') return REFUSED_MESSAGE[receipt.kind];
    if (isCbor && message.type === 'PUTS' && receipt.reply?.type === 'ACK')
      return this.#signed(encodeAckCbor(receipt.reply, message.puts.length), CBOR_TYPE);
    return this.#accepted(receipt);
  }

  /** If all roots restart without their list, none knows that it is a root. They still admit each other as seeds. */
  #isSeedWithoutList(join: Uint8Array): boolean {
    const { roots } = this.#core.cluster.members;
    const decoded = roots.isAwaited && !roots.isPending ? decodeBootstrapRequest(join) : undefined;
    if (!decoded?.ok) return false;
    return roots.isConfigured(formatHostPort({ host: decoded.request.address, port: decoded.request.httpPort }));
  }

  #bootstrap(body: Uint8Array, signature: string | undefined, origin: PeerOrigin): LaterReply {
    const { cluster, keys } = this.#core;
    if (cluster.state.now.isDraining) return DRAINING;
    if (!this.#admitsJoiners() && !this.#isSeedWithoutList(body)) return NO_ROOT;
    const decoded = this.#decodeJoin(body);
    if (!decoded.ok) return this.#refuse(decoded.error);
    const { request } = decoded;
    // Reject a signed join request if we have no secret, because the joiner would reject all our unsigned replies.
    // Upstream nodes are the exception. If we rejected them, they would run alone and lose the data written to them.
    if (!keys.areGiven && signature && request.extension) return SIGNED;
    if (cluster.joinAdmission.isCheck(request)) return this.#join(request, origin);
    const address = { host: request.address, port: request.httpPort };
    const known = cluster.members.get(request.nodeId);
    const isKnown =
      known && (known.extension?.instance === request.extension?.instance || sameHostPort(known.address, address));
    // `joinAdmission` already rejects another process that uses a member's id at a different address.
    const claimed =
      cluster.members.roots.guards(address) || isKnown
        ? cluster.filter.claimedAddress(request.nodeId, address)
        : undefined;
    return this.#ifGenuine(claimed, body, origin, () => this.#join(request, origin));
  }

  #join(request: BootstrapRequest, { ip, isOutsider }: PeerOrigin): LaterReply {
    const { cluster, ageBound } = this.#core;
    ageBound.met(request.nodeId, request.clockMs);
    const clock = request.clockMs === undefined ? {} : { clockMs: ageBound.clock.wallMs() };
    const admission = cluster.joinAdmission.receive(request, ip, isOutsider);
    const answer = (decision: JoinDecision): PeerReply =>
      decision.kind === 'welcome'
        ? this.#signed(encodeBootstrapAnswer({ ...decision.answer, ...clock }), JSON_TYPE)
        : refusalOfJoiner(request, decision);
    return admission instanceof Promise ? admission.then(answer) : answer(admission);
  }

  /**
   * Handles a join request on a transient. A joiner that accepts no inbound connections gets a list of possible
   * parents. We don't reject it, because a rejected upstream node would assume that it is the only node in the cluster.
   *
   * If the request comes from our own parent, we respond with 421. The parent may be the only member, and it must not
   * mistake us for a separate cluster.
   */
  #referElsewhere(request: BootstrapRequest): PeerReply {
    const { members, status } = this.#core.tree.transient;
    const peers = members.map((member) => ({ ...member, port: 0 }));
    if (request.nodeId === status.parent?.id) {
      if (request.links?.isSeed) this.#core.cluster.formation.book.noteListed();
      return PARENT_REQUEST;
    }
    if (isDialable(request) || peers.length === 0) return ATTACHED_ONLY;
    return { status: 200, headers: JSON_TYPE, body: encodeBootstrapAnswer({ peers }) };
  }

  /** A draining or removed node still serves reads from other replicas, but accepts no new entries. */
  #replica(body: Uint8Array, arrivingMs: number, origin: PeerOrigin): LaterReply {
    const { cluster, ageBound } = this.#core;
    const decoded = decodeReplicaRequest(body, ageBound.clock);
    if (!decoded.ok) return this.#refuse(decoded.error);
    const { request } = decoded;
    return this.#ifGenuine(cluster.filter.claimedAddress(request.from), body, origin, (age) =>
      age.admitsData(request.from, request.clusterMs, body.byteLength, arrivingMs)
        ? this.#ask(request, origin.address)
        : staleAnswer(age),
    );
  }

  #ask(request: ReplicaRequest, address: string): LaterReply {
    const { cluster } = this.#core;
    if (request.op === 'give') {
      if (cluster.state.now.isDraining) return DRAINING;
      if (cluster.state.now.removal !== undefined) return PARTING;
    }
    const receipt = cluster.replica.receive(request, address);
    return receipt instanceof Promise ? receipt.then((late) => this.#replyTo(late)) : this.#replyTo(receipt);
  }

  #replyTo(receipt: ReplicaReceipt): PeerReply {
    if (receipt.kind !== 'ok') return REFUSED_REQUEST[receipt.kind];
    return this.#signed(encodeReplicaAnswer(receipt.answer), CBOR_TYPE);
  }

  #accepted({ reply, nodes, updates }: Extract<Receipt, { readonly kind: 'ok' }>): PeerReply {
    if (reply === undefined && nodes === undefined) return ACCEPTED;
    const { keys, ageBound } = this.#core;
    const sentMs = keys.areGiven ? ageBound.clock.clusterMs() : undefined;
    const body = nodes === undefined ? encodeAnswer(reply) : encodeNodesAnswer(nodes, updates, sentMs);
    return this.#signed(body, JSON_TYPE);
  }

  #signed(body: Uint8Array, type: PeerReply['headers']): PeerReply {
    const signature = this.#core.keys.sign(body);
    const headers = signature === undefined ? type : { ...type, [SIGNATURE_HEADER]: signature };
    return { status: 200, headers, body };
  }

  #refuse(error: string): PeerReply {
    this.#counters.repram_malformed_messages_total.inc();
    return textAnswer(400, error);
  }
}

/** Returns true if the reply rejects a request for its signature, which means that the sender is not a peer. */
export function refusesUnsigned(answer: PeerReply): boolean {
  return answer === MISSING_SIGNATURE || answer === INVALID_SIGNATURE;
}

function decodedOrError(body: Uint8Array): DecodedMessage | string {
  const decoded = decodeMessage(body);
  return decoded.ok ? decoded.message : decoded.error;
}

function staleAnswer(ageBound: AgeBound): PeerReply {
  return textAnswer(403, 'Stale message', ageBound.refusalHeaders());
}

/**
 * Not 400: only a 403 keeps a joiner from starting its own cluster. The id comes last, because the joiner logs only the
 * first 100 characters.
 */
function tooOldAnswer(nodeId: string): PeerReply {
  return textAnswer(403, `Too old: ${tooOldText('your node')} (${nodeId})`);
}

function textAnswer(status: number, text: string, headers: PeerReply['headers'] = {}): PeerReply {
  return { status, headers: { ...TEXT, ...headers }, body: Buffer.from(text) };
}

function refusalOfJoiner(request: BootstrapRequest, admission: Exclude<JoinDecision, { kind: 'welcome' }>): PeerReply {
  switch (admission.kind) {
    case 'foreign':
      // Don't change the phrase "another cluster": joining nodes look for it.
      return textAnswer(403, `This node belongs to another cluster: ${admission.cluster}`);
    case 'uninvited':
      return textAnswer(403, TOKEN_REFUSAL + admission.why);
    case 'too-old':
      return tooOldAnswer(request.nodeId);
    default:
      return REFUSED_JOINER[admission.kind];
  }
}

/** Why a joiner was rejected, for the seed's log. */
export const SECRET_FAULTS: ReadonlyMap<PeerReply, string> = new Map([
  [MISSING_SIGNATURE, 'it has no cluster secret'],
  [INVALID_SIGNATURE, 'it has a different cluster secret'],
  [SIGNED, 'it has a cluster secret, but this node has none'],
]);
