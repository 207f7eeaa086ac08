/**
 * Decides whether to trust a peer's message. `ClusterKeys` checks who signed it. A signature stays valid forever, so
 * `AgeBound` also checks that the message is recent.
 */
import { createHmac, createSecretKey, type KeyObject, timingSafeEqual } from 'node:crypto';
import { formatHostPort, type HostPort } from '../../basics/address.js';
import type { NodeConfig } from '../../config/node-config.js';
import type { TokenKeys } from '../../gossip/topology/join-tokens.js';
import { type ClusterClock, mostOnItsWayMs } from '../../ports/cluster-clock.js';
import { type Counter, counters, type Log, type Metrics, type Ports } from '../../ports/ports.js';
import type { Message } from '../../wire/message.js';

/** The header that carries the body's signature, as wire v1 spells it. */
export const SIGNATURE_NAME = 'X-Repram-Signature';
/** Lower case, because node:http lowercases request header names. */
export const SIGNATURE_HEADER: string = SIGNATURE_NAME.toLowerCase();

/**
 * The error that a node without a secret returns for a signed join request. The joiner would usually reject this node's
 * unsigned messages anyway. Don't change the text: joining nodes look for it.
 */
export const NO_SECRET = 'Signed, and this node has no cluster secret';

type SignatureCheck = 'ok' | 'missing' | 'invalid';

const SIGNATURE = /^[\da-f]{64}$/i;

/** HMAC-SHA256 over the body exactly as it is sent, in hexadecimal. A text secret is used as UTF-8. */
export function signBody(secret: string | KeyObject, body: Uint8Array): string {
  return createHmac('sha256', secret).update(body).digest('hex');
}

/**
 * Verifies a signature header against the body exactly as it was received. The time taken does not depend on the
 * result.
 */
export function verifyBody(secret: string | KeyObject, body: Uint8Array, header: string | undefined): SignatureCheck {
  if (header === undefined || header === '') return 'missing';
  if (!SIGNATURE.test(header)) return 'invalid';
  // A digest as a buffer would get its own allocation, which costs as much as signing a short message.
  return timingSafeEqual(Buffer.from(signBody(secret, body), 'hex'), Buffer.from(header, 'hex')) ? 'ok' : 'invalid';
}

const PURPOSE = Buffer.from('repram node token');

type SecretConfig = Pick<NodeConfig, 'clusterSecrets' | 'alsoAcceptUnsigned'>;

/**
 * Returns the bearer tokens that nodes use to call each other's client API. There is one token per cluster secret, and
 * the signing secret's token comes first. If unsigned messages are accepted, the list ends with a token derived from an
 * empty secret. That is safe because anyone can then act as a node anyway.
 */
export function nodeTokensOf({ clusterSecrets, alsoAcceptUnsigned }: SecretConfig): readonly string[] {
  const isOpen = clusterSecrets.length === 0 || alsoAcceptUnsigned;
  return [...clusterSecrets, ...(isOpen ? [''] : [])].map((secret) => signBody(secret, PURPOSE));
}

/** The label from which the join token key is derived. Changing it invalidates all tokens. */
const TOKEN_PURPOSE = Buffer.from('repram join token');

interface ClusterKey {
  readonly key: KeyObject;
  /** Signs join tokens. With a separate key, a message signature can never pass as a token signature, or vice versa. */
  readonly tokenKey: KeyObject;
  readonly verified: Counter;
}

/**
 * Signs and verifies messages and join tokens with the cluster secrets. The first secret signs, and any of them
 * verifies. To rotate a secret without locking a node out, add the new one to all nodes before any node signs with it.
 */
export class ClusterKeys implements TokenKeys {
  readonly #keys: readonly ClusterKey[];
  /** Counts accepted unsigned messages. `undefined` unless `alsoUnsigned` is set. */
  readonly #unsigned: Counter | undefined;

  /**
   * @param secrets if empty, messages are not signed and all are accepted
   * @param alsoUnsigned also accept unsigned messages, for adding a cluster's first secret or removing its last
   */
  constructor(ports: Pick<Ports, 'metrics'>, secrets: readonly string[], alsoUnsigned = false) {
    this.#unsigned = alsoUnsigned
      ? ports.metrics.counter(
          'repram_unsigned_messages_total',
          'Unsigned peer messages and responses accepted under --also-accept-unsigned.',
        )
      : undefined;
    this.#keys = secrets.map((secret, index) => ({
      key: createSecretKey(Buffer.from(secret)),
      tokenKey: createSecretKey(Buffer.from(signBody(secret, TOKEN_PURPOSE), 'hex')),
      verified: ports.metrics.counter(
        'repram_signatures_verified_total',
        'Peer messages and responses with a valid signature, by secret. Secret 1 is the signing secret.',
        { secret: String(index + 1) },
      ),
    }));
  }

  /** Whether any secret is configured. If so, messages are signed and verified. */
  get areGiven(): boolean {
    return this.#keys.length > 0;
  }

  /** Whether unsigned messages are rejected. */
  get areRequired(): boolean {
    return this.areGiven && this.#unsigned === undefined;
  }

  /** Signs a body exactly as it will be sent. `undefined` if messages are not signed. */
  sign(body: Uint8Array): string | undefined {
    const [first] = this.#keys;
    return first && signBody(first.key, body);
  }

  /**
   * Verifies a signature header against the body exactly as it was received. Every secret is tried in full, so that
   * the time taken reveals neither the result nor the matching secret.
   */
  verify(body: Uint8Array, header: string | undefined): SignatureCheck {
    if (!this.areGiven) return 'ok';
    if (this.#unsigned !== undefined && !header) {
      this.#unsigned.inc();
      return 'ok';
    }
    const checks = this.#keys.map(({ key }) => verifyBody(key, body, header));
    const match = this.#keys[checks.lastIndexOf('ok')];
    match?.verified.inc();
    return match === undefined ? (checks[0] ?? 'invalid') : 'ok';
  }

  signToken(text: string): string | undefined {
    const [first] = this.#keys;
    return first && signBody(first.tokenKey, Buffer.from(text));
  }

  /** Tries every secret, like `verify`, so that timing reveals nothing. */
  verifyToken(text: string, signature: string): boolean {
    const checks = this.#keys.map(({ tokenKey }) => verifyBody(tokenKey, Buffer.from(text), signature));
    return checks.includes('ok');
  }
}

/** The header in which a node reports its cluster time, in milliseconds, when it rejects a stale message. */
export const TIME_HEADER = 'x-repram-time';

/** Minimum time between warnings, in milliseconds. Stale messages tend to come in bursts. */
const WARNING_INTERVAL_MS = 60_000;

/** The wall-clock skew that triggers a warning, in milliseconds. */
const CLOCKS_DIFFER_MS = 10_000;

const TIME = /^\d{1,15}$/;

/**
 * Checks the timestamps on messages from other repram-node peers. A timestamp ahead of the cluster clock advances that
 * clock. A message that is too old is rejected, and the response carries our time so that the sender can catch up. This
 * keeps out late data and, if the cluster has a secret, replayed messages.
 */
export class AgeBound {
  readonly clock: ClusterClock;
  /** The same checks for senders without authority, whose timestamps don't advance the clock. */
  readonly ofVolunteers: AgeBound;
  readonly #log: Log;
  readonly #wasPaused: (() => boolean) | undefined;
  readonly #maxAgeMs: number;
  readonly #follows: boolean;
  readonly #counters;
  #warnedMs = Number.NEGATIVE_INFINITY;
  /** Peers already reported for clock skew. Bounded by `MAX_WARNED_PEERS`. */
  readonly #warnedPeers = new Set<string>();

  /**
   * @param ports.wasPaused used to suppress warnings after this process was paused, because a pause makes messages
   * look late
   * @param options.maxAgeMs 0 disables the check. Use 0 if messages are unsigned, since their timestamps can't be
   * trusted.
   */
  constructor(
    ports: {
      readonly clock: ClusterClock;
      readonly log: Log;
      readonly metrics: Metrics;
      readonly wasPaused?: () => boolean;
    },
    options: { readonly maxAgeMs: number; readonly follows?: boolean },
  ) {
    this.clock = ports.clock;
    this.#log = ports.log;
    this.#wasPaused = ports.wasPaused;
    this.#maxAgeMs = options.maxAgeMs;
    this.#follows = options.follows ?? true;
    this.ofVolunteers = this.#follows ? new AgeBound(ports, { ...options, follows: false }) : this;
    this.#counters = counters(ports.metrics, {
      repram_stale_messages_total:
        'Messages rejected as too old: delayed, replayed, or sent before the cluster clock was synced.',
    });
  }

  /** Whether a message or reply is recent enough. Stale ones are counted and logged with their sender. */
  admits(message: Message, arrivingMs = 0): boolean {
    if (message.type === 'PUT') {
      return (
        message.sentMs === undefined ||
        this.admitsData(message.from, message.sentMs, message.data.byteLength, arrivingMs)
      );
    }
    if (message.type === 'PUTS') {
      const bytes = message.puts.reduce((sum, { data }) => sum + data.byteLength, 0);
      return this.admitsData(message.from, message.sentMs, bytes, arrivingMs);
    }
    return !isDated(message) || this.admitsFrom(message.from, message.timestampS * 1000);
  }

  /** Like `admits`, for a timestamp in milliseconds. */
  admitsFrom(sender: string, sentMs: number): boolean {
    return this.#admits(sender, sentMs, this.#maxAgeMs || Number.POSITIVE_INFINITY);
  }

  /**
   * Like `admits`, for messages that carry entries. They are checked even if unsigned, because the send time determines
   * when the entries expire.
   *
   * @param arrivingMs how long this node saw the message arriving. That time doesn't count, however slow the line is
   */
  admitsData(sender: string, sentMs: number, bytes: number, arrivingMs = 0): boolean {
    return this.#admits(sender, sentMs, mostOnItsWayMs(bytes) + arrivingMs);
  }

  /** Returns the headers that tell a rejected sender our cluster time. */
  refusalHeaders(): Readonly<Record<string, string>> {
    return { [TIME_HEADER]: String(this.clock.clusterMs()) };
  }

  /**
   * Returns true if a peer rejected our message for being stale. Such a rejection carries the peer's time in `header`.
   */
  isStaleRefusal(by: HostPort, header: string | undefined): boolean {
    if (header === undefined || !TIME.test(header)) return false;
    const aheadMs = Number(header) - this.clock.clusterMs();
    // The header isn't signed. In a cluster with a secret, we take the time from the peer's next signed message
    // instead.
    if (this.#maxAgeMs === 0 && this.#follows) this.clock.follow({ ms: Number(header), logical: 0 });
    const message = 'a peer rejected a delayed message as stale; repair will resend any missing data';
    this.#warn(message, { peer: formatHostPort(by), aheadMs });
    return true;
  }

  /** Compares a peer's wall clock with ours during a join. Large skew is logged once per peer. */
  met(peer: string, wallMs: number | undefined): void {
    const aheadMs = (wallMs ?? this.clock.wallMs()) - this.clock.wallMs();
    const isSkewed = Math.abs(aheadMs) >= CLOCKS_DIFFER_MS && !this.#wasPaused?.();
    const mayWarn = !this.#warnedPeers.has(peer) && this.#warnedPeers.size < MAX_WARNED_PEERS;
    if (!isSkewed || !mayWarn) return;
    this.#warnedPeers.add(peer);
    this.#log.warn('clock skew with a peer; data is safe, but fix whichever clock is wrong', {
      peer,
      aheadS: Math.round(aheadMs / 1000),
    });
  }

  #admits(sender: string, sentMs: number, maxAgeMs: number): boolean {
    if (this.#follows) this.clock.follow({ ms: sentMs, logical: 0 });
    const ageMs = this.clock.sinceMs(sentMs);
    if (ageMs <= maxAgeMs) return true;
    this.#counters.repram_stale_messages_total.inc();
    const why = 'the sender or the network stalled, or the sender has just started';
    this.#warn(`rejected a stale message (${why}); repair will fetch any missing data`, { peer: sender, ageMs });
    return false;
  }

  #warn(message: string, fields: Readonly<Record<string, string | number>>): void {
    const nowMs = this.clock.monotonicMs();
    if (nowMs - this.#warnedMs < WARNING_INTERVAL_MS || this.#wasPaused?.()) return;
    this.#warnedMs = nowMs;
    this.#log.warn(message, fields);
  }
}

/** Maximum number of peers reported for clock skew. */
const MAX_WARNED_PEERS = 1000;

/**
 * Whether to check a message's timestamp. True if the sender is a repram-node peer and replaying the message would do
 * harm.
 */
function isDated(message: Exclude<Message, { readonly type: 'PUT' }>): boolean {
  switch (message.type) {
    case 'ACK':
      return false;
    case 'PING':
    case 'PONG':
    case 'SYNC':
      return message.nodeInfo?.extension !== undefined || message.updates !== undefined;
    default:
      return true;
  }
}
