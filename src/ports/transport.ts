import type { HostPort, Seed } from '../basics/address.js';
import type {
  BootstrapAnswer,
  BootstrapRequest,
  MembershipUpdate,
  Message,
  NodeInfo,
  OtherCluster,
} from '../wire/message.js';
import type { ReplicaAnswer, ReplicaOp, ReplicaRequest } from '../wire/requests.js';

/**
 * The result of sending a message.
 *
 * - `ok`: the peer accepted the message. `reply` is its response to a write or probe, if one was requested and sent.
 *   The response to a SYNC has `updates` and the peer's `nodes`, itself first. An empty list means that both nodes have
 *   the same view.
 * - `busy`: the peer is alive but overloaded (429, 503). Retry later.
 * - `rejected`: the peer is alive but rejected the message (any other status). A 400 has the peer's text as `reason`,
 *   safe to log.
 * - `stale`: the peer is alive, but the clock skew between the nodes is too large.
 * - `misdirected`: another node answers at this address (421, or Sopholeth's 500).
 * - `foreign`: a node with the member's id but a different cluster identity answered a probe.
 * - `refused`: nothing is listening, or the address may not be dialled. `unreachable` is set if the error came from the
 *   network, the resolver or this node rather than from the peer's machine.
 * - `reset`: the connection broke before the response.
 * - `timeout`: no response arrived in time.
 * - `aborted`: the caller cancelled, or this node is shutting down.
 * - `overflow`: the queue for this peer is full, so nothing was sent.
 */
export type SendOutcome =
  | {
      readonly kind: 'ok';
      readonly reply?: Message;
      readonly nodes?: readonly NodeInfo[];
      readonly updates?: readonly MembershipUpdate[];
    }
  | { readonly kind: 'refused'; readonly unreachable?: true }
  | { readonly kind: 'reset' | 'timeout' | 'aborted' | 'overflow' | 'misdirected' | 'foreign' | 'stale' }
  | { readonly kind: 'busy'; readonly retryAfterMs: number | undefined }
  | { readonly kind: 'rejected'; readonly status: number; readonly reason?: string };

/**
 * The result of a request on the replica channel. See `SendOutcome`. `unreadable` means that the response doesn't match
 * the request or can't be trusted.
 */
export type ReplicaOutcome<Op extends ReplicaOp = ReplicaOp> =
  | { readonly kind: 'ok'; readonly answer: ReplicaAnswer<Op> }
  | { readonly kind: 'unreadable' }
  | Exclude<SendOutcome, { readonly kind: 'ok' }>;

/**
 * The result of a join request.
 *
 * - `joined`: the seed replied with the nodes it knows.
 * - `other-cluster`: the seed has a different cluster identity. `members` is a sample of its cluster.
 * - `self`: the seed is this node (421).
 * - `id-taken`: the seed is a different node with this node's id (409).
 * - `turned-away`: the seed rejected this node, for example because the secrets differ (403) or the id is too
 *   long (400). `reason` is the seed's response, safe to log, or the reason the TLS handshake failed.
 * - `vacant`: the seed's machine refused the connection.
 * - `failed`: there was no usable response. `status` is the HTTP status, if something answered at all.
 */
export type BootstrapOutcome =
  | { readonly kind: 'joined'; readonly answer: BootstrapAnswer }
  | { readonly kind: 'other-cluster'; readonly cluster: OtherCluster; readonly members: readonly NodeInfo[] }
  | { readonly kind: 'self' }
  | { readonly kind: 'id-taken' }
  | { readonly kind: 'turned-away'; readonly reason: string }
  | { readonly kind: 'vacant' | 'failed'; readonly reason: string; readonly status?: number };

/** A longer timeout that applies once the peer has accepted the connection. Such a peer is up and may just be busy. */
export interface AnswerTimeout {
  /** How long to wait for the response after the connection is accepted. */
  readonly answerMs: number;
  readonly onTaken: () => void;
}

/**
 * Sends messages to peers. The methods never throw or reject. Writes and repair requests may outlast their `timeoutMs`
 * for as long as their bytes keep arriving.
 */
export interface Transport {
  /** @param isForUpstream true if the receiver is an upstream node */
  send(to: HostPort, message: Message, timeoutMs: number, isForUpstream?: boolean): Promise<SendOutcome>;
  /** Sends one request on the replica channel. */
  ask<Op extends ReplicaOp>(to: HostPort, request: ReplicaRequest<Op>, timeoutMs: number): Promise<ReplicaOutcome<Op>>;
  /**
   * Asks `seed` to admit this node. Uses a dedicated connection, so the request can't queue behind an earlier one.
   * Gives up when `signal` aborts or after `timeoutMs`, which `patience` can extend.
   */
  bootstrap(
    seed: Seed,
    request: BootstrapRequest,
    timeoutMs: number,
    signal?: AbortSignal,
    patience?: AnswerTimeout,
  ): Promise<BootstrapOutcome>;
  /** Returns the peers that a node's `/v1/topology` lists, or `undefined` if that request fails. */
  listMembers(at: Seed, timeoutMs: number): Promise<readonly NodeInfo[] | undefined>;
  /** Opens a connection for writes if there is none, and extends its idle timeout. */
  keepConnected(address: HostPort): void;
  /** Closes the connections to an address that no member uses. Returns whether there were any. */
  forget(address: HostPort): boolean;
  /** Called when an established connection to a peer is lost. Set by the `Roster`. */
  onConnectionLost: ((address: HostPort) => void) | undefined;
}
