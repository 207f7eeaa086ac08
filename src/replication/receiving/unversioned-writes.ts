import type { Entry } from '../../basics/entry.js';
import { compareVersions, MAX_LOGICAL, RAISED, readingAfter, type Version } from '../../basics/version.js';
import { isOurs } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { PutMessage } from '../../wire/message.js';

/** The longest that a write from an upstream node can be in flight. Equals the request timeout of upstream nodes. */
const ON_ITS_WAY_MS = 5000;

/** Sopholeth's message ids are random, so they don't order the writes of one second. */
const RANDOM_ID = /^[\da-f]{32}$/;
/** How many of an id's digits go into a version, and into a raised version. Seven hex digits stay below `RAISED`. */
const DIGITS = 7;
const RAISED_DIGITS = 3;

/** Turns the writes of upstream nodes, which have neither a version nor a creation time, into entries. */
export class UnversionedWrites {
  readonly #ports: Pick<ClusterPorts, 'clock' | 'store'>;
  readonly #peers: Peers;

  constructor(ports: Pick<ClusterPorts, 'clock' | 'store'>, peers: Peers) {
    this.#ports = ports;
    this.#peers = peers;
  }

  /**
   * Upstream nodes count the TTL from arrival, and this node does the same for their writes.
   *
   * @param derived the version that `versionOf` derived from the message's id and timestamp
   */
  entryOf(message: PutMessage, derived: Version, ttlSeconds: number): Entry {
    const logical = derived.logical + saltOf(message.messageId, DIGITS);
    const version = this.#versionOf(message, this.#notLaterThanNow({ ...derived, logical }));
    const createdMs = this.#ports.clock.nowMs();
    const expiresAtMs = createdMs + ttlSeconds * 1000;
    return { key: message.key, bytes: message.data, createdMs, ttlSeconds, expiresAtMs, version };
  }

  /** On an open network, an upstream node's clock must not move the cluster time. */
  #notLaterThanNow(derived: Version): Version {
    const ms = this.#ports.clock.clusterMs();
    return this.#peers.members.roots.isOpen && derived.ms > ms
      ? { ms, logical: RAISED, origin: derived.origin }
      : derived;
  }

  /**
   * Upstream nodes keep whichever write arrives last. The write therefore beats the local value, unless that value was
   * created while the write was in flight. The transit time is estimated from the write's timestamp, if that is
   * plausible.
   *
   * Two writes sent directly by the same upstream node share a clock, so the later one wins regardless of arrival
   * order.
   * With random ids, that works only if their timestamps differ.
   */
  #versionOf({ key, from, timestampS, messageId }: PutMessage, derived: Version): Version {
    const { clock, store } = this.#ports;
    const known = store.lastVersion(key);
    if (known === undefined || compareVersions(derived, known) > 0) return derived;
    const salt = saltOf(messageId, RAISED_DIGITS);
    if (RANDOM_ID.test(messageId) && known.origin === derived.origin && known.ms === derived.ms)
      return known.logical === derived.logical ? derived : raisedAbove(known, derived, salt);
    const heldForMs = clock.nowMs() - (store.entry(key)?.createdMs ?? Number.NEGATIVE_INFINITY);
    const isOwn = !this.#isProxy(from) && isStampedBy(derived, known);
    // Timestamps have one-second resolution, so assume that the write was sent at the end of that second. The result
    // may be negative.
    const sinceMs = clock.wallMs() - (timestampS * 1000 + 999);
    const byTimestampMs = sinceMs <= ON_ITS_WAY_MS ? sinceMs : 0;
    const onItsWayMs = isOwn ? ON_ITS_WAY_MS : byTimestampMs;
    return heldForMs < onItsWayMs ? derived : raisedAbove(known, derived, salt);
  }

  /** Whether the sender runs repram-node, and so only passed the write on for an attached upstream node. */
  #isProxy(from: string): boolean {
    const sender = this.#peers.members.get(from);
    return from === this.#peers.self.id || (sender !== undefined && isOurs(sender));
  }
}

/** Whether both versions come from the same writer's clock, and so reflect the order of its writes. */
function isStampedBy({ origin }: Version, known: Version): boolean {
  return known.origin === origin && known.logical < RAISED;
}

/**
 * Returns a number that tells apart the writes of one second, or 0 if the id isn't random. If two values had the same
 * version, repair wouldn't notice that replicas differ.
 */
function saltOf(messageId: string, digits: number): number {
  return RANDOM_ID.test(messageId) ? Number.parseInt(messageId.slice(-digits), 16) : 0;
}

/** Rounds up before adding the salt, because a plain sum would be the same for every order of arrival. */
function raisedAbove({ ms, logical }: Version, { origin }: Version, salt: number): Version {
  const least = Math.max(logical, RAISED - 1);
  const step = salt > 0 ? 16 ** RAISED_DIGITS : 1;
  return { ...readingAfter({ ms, logical: Math.min(MAX_LOGICAL, Math.ceil(least / step) * step + salt) }), origin };
}
