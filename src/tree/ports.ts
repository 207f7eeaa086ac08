import type { Seed } from '../basics/address.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import type { Ports } from '../ports/ports.js';
import type { Store } from '../ports/store.js';
import type { Transport } from '../ports/transport.js';
import type { FrameCodec } from './messages/payloads.js';

/** The WebSocket subprotocol for CBOR frames, used between two repram-node processes. */
export const CBOR_SUBPROTOCOL = 'repram.tree.1';

/** The frame encoding of a link: CBOR if both ends support it, otherwise the JSON that upstream nodes use. */
export type LinkCodec = 'json' | 'cbor';

/** WebSocket close codes (RFC 6455 section 7.4.1; 1013 is from the IANA registry). */
export const CLOSE = {
  normal: 1000,
  goingAway: 1001,
  policy: 1008,
  tooBig: 1009,
  tryAgainLater: 1013,
} as const;

export type CloseCode = (typeof CLOSE)[keyof typeof CLOSE];

/**
 * A WebSocket between a parent and a child, open until `onClose`. Its methods never throw or call the handlers
 * synchronously.
 */
export interface Link {
  readonly codec: LinkCodec;
  /** The network address of the other end, for logs only. */
  readonly remote: string;
  /** Bytes received so far. Includes incomplete frames, because any byte proves that the other end is alive. */
  readonly bytesReceived: number;
  /** Bytes still in the send buffer. */
  readonly bytesQueued: number;
  /**
   * Called for each message: text on a JSON link, bytes on a CBOR link. `arrivingMs` is the time between its first and
   * last byte.
   */
  onMessage: ((data: string | Uint8Array, arrivingMs?: number) => void) | undefined;
  onPong: (() => void) | undefined;
  /** Called once, when the link has closed. `code` is 1006 if no close frame arrived. */
  onClose: ((code: number) => void) | undefined;
  /** Sends one message. Does nothing once the link is closing. */
  send(data: string | Uint8Array): void;
  /** Sends a WebSocket ping, which the peer's WebSocket library answers automatically. */
  ping(): void;
  /** Flushes the send buffer and closes the link. Terminates the link if that takes more than a second. */
  close(code: CloseCode, reason: string): void;
  /** Closes the link immediately, without flushing. */
  terminate(): void;
}

/** An inbound link from a child. */
export interface ChildLink extends Link {
  /** The client address of the child, as the limits for clients see it. Defaults to `remote`. */
  readonly clientAddress?: string | undefined;
  /** Sends several messages in one write. Links that are passed the same array share one buffer. */
  sendAll(messages: readonly (string | Uint8Array)[]): void;
}

/**
 * An open link, or the reason why dialling failed. `tls` means that the TLS settings of the two ends are incompatible.
 */
export type DialOutcome =
  | { readonly kind: 'open'; readonly link: Link }
  | {
      readonly kind: 'refused' | 'timeout' | 'rejected' | 'tls' | 'aborted';
      /** Set if the response suggests that the `Upgrade` header didn't reach the node. */
      readonly isUpgradeLost?: boolean;
      /** Why the forward proxy was of no use either. The dialer has already logged it. */
      readonly proxyFault?: string;
      /** Why the dial failed, and what the user can do. Set if the address is a URL. */
      readonly urlFault?: string;
      /** What the user can do, if this machine's operating system may have blocked the dial. */
      readonly systemFault?: string;
      /** Set if the node doesn't serve this node's address. */
      readonly isNotAllowed?: boolean;
      /** Set if a URL answered 403 or 404. It may still serve clients. */
      readonly isClosedToNodes?: boolean;
    };

/** Opens links to substrates, offering CBOR and falling back to JSON. `dial` never rejects. */
export interface LinkDialer {
  dial(address: Seed, timeoutMs: number, signal: AbortSignal): Promise<DialOutcome>;
}

/** Signs and verifies frames with the cluster's secrets. */
export interface Signer {
  /** True if the cluster has a secret, in which case frames are signed and verified. */
  readonly areGiven: boolean;
  /** Returns the HMAC-SHA256 in hexadecimal, or `undefined` if the cluster has no secret. */
  sign(bytes: Uint8Array): string | undefined;
  /** Checks the signature against every secret in constant time. May also accept unsigned data, if configured to. */
  verify(bytes: Uint8Array, signature: string | undefined): 'ok' | 'missing' | 'invalid';
}

/** Checks the timestamps of frames. A timestamp in the future advances the cluster clock. */
export interface FrameAge {
  /** The same checks, but the timestamps don't advance the clock. A parent uses them on an open network. */
  readonly ofVolunteers: FrameAge;
  /** Returns true if the frame is recent enough. */
  admitsFrom(sender: string, sentMs: number): boolean;
  /**
   * Returns true if a write of this size was recent enough when it started to arrive, `arrivingMs` ago. The limit is
   * stricter than for other frames.
   */
  admitsData(sender: string, sentMs: number, bytes: number, arrivingMs?: number): boolean;
  /** Compares a peer's wall clock with the local one, and logs a warning if they differ. */
  met(peer: string, wallMs: number | undefined): void;
}

/** The seed addresses that this node uses to find its cluster. */
export interface SeedList {
  current(): readonly Seed[];
  /** Looks for new seeds. Called when no known node accepts this one. */
  refresh(): void;
}

/** The dependencies that the node provides to the tree. */
export interface TreePorts extends Ports {
  readonly clock: ClusterClock;
  readonly store: Store;
  readonly dialer: LinkDialer;
  /** Reaches the members directly, if the parent runs Sopholeth. */
  readonly transport: Pick<Transport, 'send' | 'listMembers'>;
  readonly age: FrameAge;
  /** All links share these codecs, so that a frame sent on many links is encoded only once. */
  readonly codecs: Readonly<Record<LinkCodec, FrameCodec>>;
}

/** How often each end of a socket pings the other, in milliseconds. */
export const PING_PERIOD_MS = 5000;
/** A socket is considered dead if nothing arrives for this many milliseconds. */
export const SILENCE_MS = 10_000;
