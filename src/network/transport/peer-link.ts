import type { HostPort } from '../../basics/address.js';
import type { ProfileName } from '../../gossip/membership/timing.js';
import { FULL_BUDGETS } from '../../ports/budgets.js';
import type { AnswerTimeout, SendOutcome } from '../../ports/transport.js';
import { platformCode } from '../../runtime/platform-code.js';

/**
 * If a host name has several addresses, this is how long to try each one before moving to the next, in milliseconds.
 * Node's default of 250 ms is too short for a WAN. On a LAN it stays short, so that a dead address doesn't delay a
 * probe.
 */
export const ATTEMPT_MS: Readonly<Record<ProfileName, number>> = { lan: 250, wan: 1200, local: 250 };

/** Maximum number of requests to one peer, queued or in progress. */
export const MAX_QUEUED_REQUESTS = 4096;

/** Maximum total size of the requests to one peer, queued or in progress. Small nodes have a lower limit. */
export const MAX_QUEUED_BYTES: number = FULL_BUDGETS.peerQueue;

/**
 * Maximum connections to one peer for each kind of traffic. A connection carries one request at a time.
 *
 * - `bulk`: writes. Several connections keep a large write from delaying small ones.
 * - `control`: probes and topology. A separate lane keeps queued writes from making a peer look dead.
 * - `replica`: repair. These requests are large and can wait. Only a copy over a long line uses many connections.
 * - `join`: join requests, each on a new connection. The kernel backs off during a network outage, so a pending attempt
 *   can take seconds to notice that the network is back. The limit allows four new attempts a second until the first
 *   times out.
 */
export const LANE_CONNECTIONS = { bulk: 16, control: 2, replica: 8, join: 20 } as const;

export type Lane = keyof typeof LANE_CONNECTIONS;

export interface PeerRequest {
  /** Defaults to `POST`. */
  readonly method?: string | undefined;
  readonly path: string;
  readonly body: Uint8Array;
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  /**
   * A longer timeout that applies once the peer accepts the connection. Only used by requests that open their own
   * connection.
   */
  readonly patience?: AnswerTimeout | undefined;
  /** If set, `timeoutMs` applies only until the first sign of progress, and `NO_PROGRESS_MS` from then on. */
  readonly followsProgress?: boolean;
  /** If set, the body is sent only after the peer has answered `100 Continue`. Not for WebSockets. */
  readonly asksFirst?: boolean;
  /** Marks a replica request with a small response. */
  readonly isQuestion?: boolean;
  /** Cancels the request, which then fails as `aborted`. */
  readonly signal?: AbortSignal;
  readonly lane: Lane;
}

/** A fully read response. At most `keepBytes` of the body are kept. */
export interface PeerAnswer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: Uint8Array;
  /** The time between the first and last byte, in milliseconds. */
  readonly arrivingMs?: number;
}

export type PeerResult =
  | { readonly answer: PeerAnswer }
  | {
      readonly failure: SendOutcome;
      /** The reason, if the peer was reachable but the TLS handshake failed. */
      readonly tlsFault?: string;
    };

/** The connections to one peer. */
export interface PeerLink {
  /**
   * Sends a request and reads the response, keeping at most `keepBytes` of the body (default 0). Fails as `overflow` if
   * the request would exceed `MAX_QUEUED_REQUESTS` or `MAX_QUEUED_BYTES`, although a lone request may have any size.
   * Never rejects.
   */
  post(request: PeerRequest, keepBytes?: number): Promise<PeerResult>;
  /** Whether the peer accepts writes encoded as CBOR. Every peer that offers the WebSocket does. */
  readonly takesCbor?: boolean;
  /** Opens the multiplexed WebSocket if necessary, and keeps it from being closed as idle. */
  keepConnected?(): void;
  /** Closes the connections. Requests in progress and later ones fail as `aborted`. */
  close(): void;
}

/**
 * Creates the link to a peer. Connections may be opened lazily. `onLost` is called when a connection fails or the peer
 * closes it, but not after an idle timeout or once the link is closed.
 */
export type DialPeer = (address: HostPort, onLost: () => void) => PeerLink;

const OUTCOME_OF_CODE: Readonly<Record<string, 'refused' | 'timeout' | 'overflow'>> = {
  ECONNREFUSED: 'refused',
  ENOTFOUND: 'refused',
  EHOSTUNREACH: 'refused',
  ENETUNREACH: 'refused',
  EADDRNOTAVAIL: 'refused',
  EACCES: 'refused',
  EPERM: 'refused',
  EAI_AGAIN: 'timeout',
  ETIMEDOUT: 'timeout',
  // This node has too many open files, which says nothing about the peer.
  EMFILE: 'overflow',
  ENFILE: 'overflow',
};

/** Maps an HTTP client error to a send outcome. Unknown errors count as a reset. */
export function outcomeOfError(error: unknown): SendOutcome {
  const kind = OUTCOME_OF_CODE[platformCode(error)] ?? 'reset';
  return kind === 'refused' && !isRefusedByMachine(error) ? { kind, unreachable: true } : { kind };
}

/**
 * Whether the peer's machine actively refused the connection. If the host name has several addresses, every address
 * that we can route to must have refused.
 */
function isRefusedByMachine(error: unknown): boolean {
  const codes = error instanceof AggregateError ? error.errors.map(platformCode) : [platformCode(error)];
  return codes.includes('ECONNREFUSED') && codes.every((code) => REFUSED_OR_WITHOUT_FAMILY.has(code));
}

const REFUSED_OR_WITHOUT_FAMILY: ReadonlySet<string> = new Set(['ECONNREFUSED', 'ENETUNREACH', 'EADDRNOTAVAIL']);
