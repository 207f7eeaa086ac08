import type { HostPort, Seed } from '../address.js';
import type { ReplicaAnswer, ReplicaOp, ReplicaRequest } from '../replication/requests.js';
import type {
  BootstrapAnswer,
  BootstrapRequest,
  MembershipUpdate,
  Message,
  NodeInfo,
  OtherCluster,
} from '../wire/message.js';

/**
 * How a send ended.
 *
 * - `ok`: the peer took the message. Where the message asked for a reply and the peer complied, `reply` is the answer
 *   to a write or a probe. The answer to a SYNC has the `nodes` that the peer lists, itself first, and `updates`; an
 *   empty list says that it knows the same as this node.
 * - `busy`: the peer asked to slow down (429, 503). It is alive; try again later.
 * - `rejected`: the peer is alive and will not take this message (any other status).
 * - `stale`: the clocks of this node and the peer differ by more than either accepts. The peer is alive.
 * - `misdirected`: another node answers at this address (421).
 * - `foreign`: a node with the member's id answered a probe, and has another cluster identity.
 * - `refused`: no process listens there, or the address may not be dialled. `unreachable`: that was said by the network,
 *   the resolver or this node, and not by the machine that has the address.
 * - `reset`: the connection broke before an answer.
 * - `timeout`: no answer in time.
 * - `aborted`: the caller gave up, or this node is shutting down.
 * - `overflow`: too much is queued for this peer already; nothing was sent.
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
  | { readonly kind: 'rejected'; readonly status: number };

/**
 * How a question on the replica channel ended: see `SendOutcome`. `unreadable`: what came is no answer to it, or is not
 * to be trusted.
 */
export type ReplicaOutcome<Op extends ReplicaOp = ReplicaOp> =
  | { readonly kind: 'ok'; readonly answer: ReplicaAnswer<Op> }
  | { readonly kind: 'unreadable' }
  | Exclude<SendOutcome, { readonly kind: 'ok' }>;

/**
 * How a request to join ended.
 *
 * - `joined`: the seed answered with the nodes it knows.
 * - `other-cluster`: the seed has another cluster identity. `members` is a sample of its cluster.
 * - `self`: the seed is this very node (421).
 * - `id-taken`: the seed has the id of this node, and is another one (409).
 * - `turned-away`: the seed lives and does not admit this node, for example because it has another secret (403).
 *   `reason` is what it says, fit for a log; or why TLS could not be established with it.
 * - `vacant`: the machine of the seed says that no process listens there.
 * - `failed`: there was no usable answer.
 */
export type BootstrapOutcome =
  | { readonly kind: 'joined'; readonly answer: BootstrapAnswer }
  | { readonly kind: 'other-cluster'; readonly cluster: OtherCluster; readonly members: readonly NodeInfo[] }
  | { readonly kind: 'self' }
  | { readonly kind: 'id-taken' }
  | { readonly kind: 'turned-away'; readonly reason: string }
  | { readonly kind: 'vacant' | 'failed'; readonly reason: string };

/** A peer whose machine has taken the connection is there, and may only be busy. */
export interface Patience {
  /** How long its answer may take from then on, in milliseconds. */
  readonly answerMs: number;
  readonly onTaken: () => void;
}

/** Carries messages to peers. Sends never throw and never reject. */
export interface Transport {
  /** Delivers one message, giving up after `timeoutMs`. */
  send(to: HostPort, message: Message, timeoutMs: number): Promise<SendOutcome>;
  /** Asks one question on the replica channel, giving up after `timeoutMs`. */
  ask<Op extends ReplicaOp>(to: HostPort, request: ReplicaRequest<Op>, timeoutMs: number): Promise<ReplicaOutcome<Op>>;
  /**
   * Asks the node at `seed` to admit this one, over a connection of its own, so that it does not wait for an earlier
   * one. Gives up after `timeoutMs`, or later by `patience`, or when `signal` aborts.
   */
  bootstrap(
    seed: Seed,
    request: BootstrapRequest,
    timeoutMs: number,
    signal?: AbortSignal,
    patience?: Patience,
  ): Promise<BootstrapOutcome>;
  /** Opens a connection for writes where there is none, and keeps it open for a while longer. */
  keepConnected(address: HostPort): void;
  /** Ends the connections to an address that is no member's any more. Returns whether there were any. */
  forget(address: HostPort): boolean;
  /** Set by gossip: called when an established connection to a peer is lost. */
  onConnectionLost: ((address: HostPort) => void) | undefined;
}
