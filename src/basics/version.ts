import { MAX_TIMESTAMP_MS } from './limits.js';
import { isName, ownedText } from './text.js';

/** A reading of the cluster clock. See `ClusterClock`. */
export interface ClockReading {
  /** Milliseconds since the Unix epoch, in cluster time. */
  readonly ms: number;
  /** Orders versions within the same millisecond. */
  readonly logical: number;
}

/**
 * The version of an entry: the cluster time of the write and the node that made it. The higher version always wins, so
 * replicas that have seen the same writes store the same value.
 */
export interface Version extends ClockReading {
  /**
   * Id of the node through which the write entered the cluster. The final tie-breaker, compared by UTF-16 code unit.
   */
  readonly origin: string;
}

/** Maximum logical counter: the largest signed 32-bit integer. */
export const MAX_LOGICAL = 2_147_483_647;

/**
 * Marks a raised version. A replica raises the version of an upstream node's write so that it wins over the stored
 * entry, and sets the logical counter to at least this value. A raised version doesn't reflect when the write happened.
 * Upstream nodes' own counters never get this high.
 */
export const RAISED: number = 2 ** 29;

/**
 * The prefix of `origin` in the version of a deletion. The instance of the deleting process follows it. A deletion is
 * an entry without a value. Upstream nodes treat a deletion as an empty value and forward its version unchanged, so
 * deletions are safe to receive from any node.
 */
export const DELETED = '\u2421';
const DELETED_UNIT = DELETED.charCodeAt(0);

export function isDeletion({ origin }: Pick<Version, 'origin'>): boolean {
  return origin.charCodeAt(0) === DELETED_UNIT;
}

/**
 * Ends the origin of a deletion that no purge may forget. Such a deletion outranks a write that got no quorum, and that
 * write may be on a node that nobody can reach.
 */
export const LASTING = '!';

export function isLasting(version: Pick<Version, 'origin'>): boolean {
  return isDeletion(version) && version.origin.endsWith(LASTING);
}

/**
 * The prefix of `origin` in the version of a lock. Every release and every upstream node passes a version on unchanged,
 * and it lies outside the value's encryption.
 */
export const LOCKED = '\u26bf';

export function isLock({ origin }: Pick<Version, 'origin'>): boolean {
  return origin.startsWith(LOCKED);
}

/** Returns the `origin` of a lock that this node writes. A very long id is left out, because the origin must fit. */
export function lockOrigin(nodeId: string): string {
  return isName(LOCKED + nodeId) ? LOCKED + nodeId : LOCKED;
}

/** Returns the id of the node that wrote a value. */
export function writerOf(version: Pick<Version, 'origin'>): string {
  return isLock(version) ? version.origin.slice(LOCKED.length) : version.origin;
}

/** Returns the next higher reading, or the same reading if it is already the highest that a message can carry. */
export function readingAfter({ ms, logical }: ClockReading): ClockReading {
  if (logical < MAX_LOGICAL) return { ms, logical: logical + 1 };
  return ms < MAX_TIMESTAMP_MS ? { ms: ms + 1, logical: 0 } : { ms, logical };
}

/** Returns a negative number if `a` is older than `b`, a positive number if it is newer, and 0 if they are equal. */
export function compareReadings(a: ClockReading, b: ClockReading): number {
  return a.ms - b.ms || a.logical - b.logical;
}

/** Like `compareReadings`, but breaks ties by origin. */
export function compareVersions(a: Version, b: Version): number {
  const order = compareReadings(a, b);
  if (order !== 0) return order;
  if (a.origin === b.origin) return 0;
  return a.origin < b.origin ? -1 : 1;
}

/**
 * Returns true if a different write could have the same version. This applies to versions derived from an upstream
 * node's whole-second timestamp. It also applies to raised versions (see `RAISED`), because each replica raises them
 * independently.
 */
export function isShareable({ ms, logical }: ClockReading): boolean {
  return logical >= RAISED || (logical === 0 && ms % 1000 === 999);
}

const OURS = /^hlc\.(0|[1-9]\d{0,14})\.(0|[1-9]\d{0,9})\.([\da-f]{1,64})\.(.+)$/s;
const GO = /-(\d{13})(\d{6})$/;
const TYPESCRIPT = /-(\d{13})-\d{19}-(\d{1,10})$/;

/** The fields of a write that record when and where it entered the cluster. */
export interface Stamp {
  readonly from: string;
  readonly timestampS: number;
  readonly messageId: string;
  /** The parsed form of `messageId`, if already available. */
  readonly writeId?: WriteId;
}

/** The parts of a write's message id, in repram-node's format. */
export interface WriteId {
  readonly version: Version;
  /** The random name of the writing process. */
  readonly instance: string;
}

/**
 * `exact` is true if the writer supplied the version. Otherwise the version was derived and may differ from the
 * writer's own.
 */
export interface StampedVersion {
  readonly version: Version;
  readonly exact: boolean;
}

/**
 * Formats the message id of a write as `hlc.<ms>.<logical>.<instance>.<origin>`, with decimal numbers. Upstream nodes
 * drop unknown fields when they forward a write, so the version has to travel in the id. `instance` is the hexadecimal
 * name of this process. It prevents duplicate ids if a node restarts with its clock set back.
 */
export function formatMessageId(version: Version, instance: string): string {
  return `hlc.${version.ms}.${version.logical}.${instance}.${version.origin}`;
}

/**
 * Derives the version of a write from its stamp. All replicas get the same result, because forwarding preserves the
 * message id and timestamp.
 *
 * - An id in repram-node's format contains the version. That includes the origin, because an upstream substrate
 *   replaces `from` with its own id when it forwards a write. The id is trusted only if it is within a second of the
 *   timestamp: upstream nodes prefix their ids with the key, and a client could choose a key that looks like one of our
 *   ids.
 * - Upstream nodes send timestamps in whole seconds, but their ids end in a more precise time (Go: `-<ns>`, TypeScript:
 *   `-<ms>-<ns>-<counter>`). That time is used if it falls within the timestamp's second. The remaining nanoseconds or
 *   the counter become the logical part, which keeps each sender's writes in order.
 * - Otherwise the version is the last millisecond of the timestamp's second. An upstream node's write must beat a
 *   repram-node write that it saw earlier in that second. If it didn't, a client that overwrites a key through the
 *   upstream node would read the old value back.
 */
export function versionOf(stamp: Stamp): StampedVersion {
  const exact = writeIdOf(stamp);
  if (exact !== undefined) return { version: exact.version, exact: true };
  const [ms, logical] = refinedTime(stamp) ?? [stamp.timestampS * 1000 + 999, 0];
  return { version: { ms, logical, origin: stamp.from }, exact: false };
}

/**
 * Parses the message id of a write. Returns `undefined` if the id has another format or can't be trusted (see
 * `versionOf`).
 */
export function writeIdOf(stamp: Stamp): WriteId | undefined {
  if (stamp.writeId !== undefined) return stamp.writeId;
  const match = OURS.exec(stamp.messageId);
  if (match === null) return undefined;
  const ms = Number(match[1]);
  const logical = Number(match[2]);
  const [, , , instance = '', origin] = match;
  if (ms > MAX_TIMESTAMP_MS || logical > MAX_LOGICAL || !isName(origin)) return undefined;
  if (Math.abs(Math.floor(ms / 1000) - stamp.timestampS) > 1) return undefined;
  return { version: { ms, logical, origin: origin === stamp.from ? stamp.from : ownedText(origin) }, instance };
}

/**
 * Extracts the milliseconds and logical part from an upstream node's message id. Returns `undefined` if they don't
 * match the timestamp.
 */
function refinedTime(stamp: Stamp): readonly [ms: number, logical: number] | undefined {
  const match = TYPESCRIPT.exec(stamp.messageId) ?? GO.exec(stamp.messageId);
  if (match === null) return undefined;
  // Nanoseconds since the epoch exceed 2^53, so the digits are split as text before they are converted.
  const ms = Number(match[1]);
  const logical = Number(match[2]);
  return Math.floor(ms / 1000) === stamp.timestampS && logical <= MAX_LOGICAL ? [ms, logical] : undefined;
}
