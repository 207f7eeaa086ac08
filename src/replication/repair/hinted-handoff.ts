import type { Entry } from '../../basics/entry.js';
import { PLACE_PREFIX } from '../../basics/reserved-keys.js';
import { ownedText, textBytes } from '../../basics/text.js';
import { compareVersions, isDeletion, type Version } from '../../basics/version.js';
import { isGone, isOurs, isUpstream, type Member } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { counters } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import type { SendOutcome } from '../../ports/transport.js';
import { LEAVES } from '../../wire/key-space.js';
import type { PutMessage } from '../../wire/message.js';
import { takesKey } from '../upstream-keys.js';

/** Maximum number of hints, across all upstream nodes. */
export const MAX_HINTS = 65_536;

/** Maximum bytes of their keys and origins. This limit comes first if a key and its origin average over 128 bytes. */
export const MAX_HINT_TEXT_BYTES: number = 8 * 1024 * 1024;

/** Interval between attempts to resend missed writes. */
const PERIOD_MS = 1000;
/** How long a write may be resent. An upstream node counts the TTL from arrival, so its copy lasts that much longer. */
export const RESEND_TO_UPSTREAM_MS = 55_000;
const RESEND_TIMEOUT_MS = 5000;
/** After this many failures, a round skips the hints that were refused before. A full node refuses all of them. */
const MAX_FAILURES = 4;

/** These statuses reject the write itself, so a resend would get them too. */
const FINAL_STATUSES: ReadonlySet<number> = new Set([400, 413]);

/**
 * - `done`: the hint was delivered or dropped.
 * - `refused`: the member can't take this write now, but may take others.
 * - `stalled`: the member is busy or didn't answer.
 * - `absent`: nothing was sent.
 */
type Attempt = 'done' | 'refused' | 'stalled' | 'absent';

/** The writes that one upstream node missed, as a version per key. */
interface Hints {
  readonly versions: Map<string, Version>;
  readonly refused: WeakSet<Version>;
  /** Resolves when the current attempt finishes. */
  sending?: Promise<void>;
}

/**
 * Resends missed writes to upstream nodes, for up to `RESEND_TO_UPSTREAM_MS`. Upstream nodes have no anti-entropy, so
 * they would never get these writes otherwise. All other nodes recover missed writes through anti-entropy within
 * seconds (measured by `npm run sim:measure`).
 */
export class HintedHandoff {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #ticker: Ticker;
  /** Keyed by member id. Bounded by `MAX_HINTS` and `MAX_HINT_TEXT_BYTES` in total. */
  readonly #hints = new Map<string, Hints>();
  /** The size of the smallest value that each member has rejected for good, in bytes. */
  readonly #rejectedBytes = new WeakMap<Member, number>();
  #count = 0;
  #textBytes = 0;
  readonly #counters;

  constructor(ports: ClusterPorts, peers: Peers) {
    const { clock, metrics } = ports;
    this.#ports = ports;
    this.#peers = peers;
    this.#ticker = new Ticker(clock, PERIOD_MS, () => this.#resendAll());
    peers.members.subscribe(({ member }) => {
      if (isGone(member)) this.#forget(member.id);
    });
    this.#counters = counters(metrics, {
      repram_hints_kept_total: 'Hints stored for writes that an upstream node missed.',
      repram_hints_delivered_total: 'Hints delivered to upstream nodes.',
      repram_hints_dropped_total:
        'Hints dropped because there were too many, they were not delivered in time, or the node refuses the value.',
    });
    metrics.gauge('repram_hints', 'Hints waiting to be delivered to upstream nodes.', () => this.#count);
  }

  start(): void {
    this.#ticker.start();
  }

  /** Discards all hints. */
  stop(): void {
    this.#ticker.stop();
    for (const id of this.#hints.keys()) this.#forget(id);
  }

  /**
   * Records that an upstream node missed the latest write of a key. Unverified members get hints too, since a node that
   * has just joined may not be verified yet. They may use only half of each limit, because many of them may never
   * answer.
   */
  add(member: Member, key: string): void {
    const { id, verified } = member;
    const held = this.#ports.store.entry(key);
    if (held === undefined || !takesKey(member, key) || isGone(this.#peers.members.get(id) ?? member)) return;
    const share = verified ? 1 : 1 / 2;
    const bytes = textBytesOf(key, held.version);
    if (this.#count >= MAX_HINTS * share || this.#textBytes + bytes > MAX_HINT_TEXT_BYTES * share)
      return this.#counters.repram_hints_dropped_total.inc();
    const hints = this.#hints.get(id) ?? { versions: new Map<string, Version>(), refused: new WeakSet<Version>() };
    this.#hints.set(id, hints);
    this.#remove(hints, key);
    // The key may be a string slice that keeps the whole request in memory.
    hints.versions.set(ownedText(key), held.version);
    this.#count++;
    this.#textBytes += bytes;
    this.#counters.repram_hints_kept_total.inc();
  }

  /** Returns true, and counts the write as dropped, if the member will never accept it. */
  dropIfRejected(member: Member, { data }: PutMessage, outcome: SendOutcome): boolean {
    if (outcome.kind !== 'rejected' || !FINAL_STATUSES.has(outcome.status)) return false;
    this.#counters.repram_hints_dropped_total.inc();
    const smallest = this.#rejectedBytes.get(member);
    if (smallest === undefined) {
      const fields = { peer: member.id, status: outcome.status };
      this.#ports.log.warn(
        'an upstream node rejected a value, which will not be resent; on Sopholeth, 413 means that it exceeds NODE_MAX_VALUE_BYTES',
        fields,
      );
    }
    this.#rejectedBytes.set(member, Math.min(smallest ?? data.byteLength, data.byteLength));
    return true;
  }

  keptFor(memberId: string): number {
    return this.#hints.get(memberId)?.versions.size ?? 0;
  }

  /** Drops the hints for a member that is gone or doesn't need them. Also stops any attempt in progress. */
  #forget(memberId: string): void {
    const hints = this.#hints.get(memberId);
    if (hints === undefined) return;
    for (const key of hints.versions.keys()) this.#remove(hints, key);
    this.#hints.delete(memberId);
  }

  /**
   * Sends all hints immediately, because they are lost when this node stops. Returns the smallest number of writes that
   * any upstream node is still missing, or Infinity if there are no upstream nodes.
   */
  async flush(): Promise<number> {
    const upstream = this.#peers.members
      .enclavePeers()
      .filter((member) => member.state === 'alive' && isUpstream(member));
    await Promise.all(upstream.map((member) => this.#resend(member)));
    return Math.min(...upstream.map((member) => this.keptFor(member.id) + this.#neverSentTo(member)));
  }

  /** Counts the values whose key or size the member doesn't take. */
  #neverSentTo(member: Member): number {
    const { inventory } = this.#ports.store;
    const tooManyBytes = this.#rejectedBytes.get(member) ?? Number.POSITIVE_INFINITY;
    const isLacked = ({ key, bytes }: Entry): boolean => !takesKey(member, key) || bytes.byteLength >= tooManyBytes;
    const nowMs = this.#ports.clock.nowMs();
    // Nothing is lost with a place in a waiting line.
    const isValue = ({ key, version, expiresAtMs }: Entry): boolean =>
      expiresAtMs > nowMs && !isDeletion(version) && !key.startsWith(PLACE_PREFIX);
    let count = 0;
    for (let leaf = 0; leaf < LEAVES; leaf++) count += inventory.entries(leaf).filter(isValue).filter(isLacked).length;
    return count;
  }

  /**
   * Resends the hints for all upstream nodes. Drops the hints for members that turned out to run repram-node, which can
   * look like upstream nodes until they answer.
   */
  #resendAll(): void {
    for (const id of this.#hints.keys()) {
      const member = this.#peers.members.get(id);
      if (member === undefined || isOurs(member)) this.#forget(id);
      else void this.#resend(member);
    }
  }

  #resend(member: Member): Promise<void> {
    const hints = this.#hints.get(member.id);
    if (hints === undefined) return Promise.resolve();
    hints.sending ??= this.#send(member, hints).then(() => {
      delete hints.sending;
      if (hints.versions.size === 0 && this.#hints.get(member.id) === hints) this.#hints.delete(member.id);
    });
    return hints.sending;
  }

  /**
   * Sends a member its hints, including any that are added meanwhile. Stops if the member is busy or doesn't answer.
   * Hints that fail go to the back.
   */
  async #send(member: Member, hints: Hints): Promise<void> {
    const { versions, refused } = hints;
    const failed = new Map<string, Version>();
    for (const [key, version] of versions) {
      if (failed.size >= MAX_FAILURES && refused.has(version)) continue;
      const result = await this.#attempt(member, key, version);
      if (result === 'done' && versions.get(key) === version) this.#remove(hints, key);
      if (result === 'refused') refused.add(version);
      if (result === 'refused' || result === 'stalled') failed.set(key, version);
      if (result === 'stalled' || result === 'absent') break;
    }
    moveToBack(versions, failed);
  }

  async #attempt(member: Member, key: string, version: Version): Promise<Attempt> {
    const { composer, sender } = this.#peers;
    const entry = this.#stillHeld(key, version);
    if (entry === undefined) return 'done';
    const { bytes, ttlSeconds, createdMs } = entry;
    if (this.#ports.clock.nowMs() - createdMs >= RESEND_TO_UPSTREAM_MS) {
      this.#counters.repram_hints_dropped_total.inc();
      return 'done';
    }
    if (member.state !== 'alive' || !member.verified) return 'absent';
    const put = composer.underNewId(composer.put(key, bytes, ttlSeconds, version));
    const outcome = await sender.once(member, { ...put, wantsReply: true }, RESEND_TIMEOUT_MS);
    if (outcome.kind === 'ok') this.#counters.repram_hints_delivered_total.inc();
    if (outcome.kind === 'ok' || this.dropIfRejected(member, put, outcome)) return 'done';
    // A server may reset the connection instead of reading a large body.
    return outcome.kind === 'rejected' || outcome.kind === 'reset' ? 'refused' : 'stalled';
  }

  /**
   * Returns the entry unless it has been overwritten. An upstream node keeps whichever write arrives last, so never
   * resend a stale one.
   */
  #stillHeld(key: string, version: Version): Entry | undefined {
    const entry = this.#ports.store.entry(key);
    return entry !== undefined && compareVersions(entry.version, version) === 0 ? entry : undefined;
  }

  #remove({ versions }: Hints, key: string): void {
    const version = versions.get(key);
    if (version === undefined) return;
    versions.delete(key);
    this.#count--;
    this.#textBytes -= textBytesOf(key, version);
  }
}

/** Skips the hints that have been replaced or removed meanwhile. */
function moveToBack(versions: Map<string, Version>, moved: ReadonlyMap<string, Version>): void {
  for (const [key, version] of moved) {
    if (versions.get(key) !== version) continue;
    versions.delete(key);
    versions.set(key, version);
  }
}

function textBytesOf(key: string, { origin }: Version): number {
  return textBytes(key) + textBytes(origin);
}
