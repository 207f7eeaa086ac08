import { hash as digest } from 'node:crypto';
import { crc32 } from 'node:zlib';
import type { Entry } from '../basics/entry.js';
import { isDeletion, isLock, isShareable } from '../basics/version.js';
import { EntryHash } from '../wire/key-space.js';
import type { EntryFacts } from './key-json.js';

const hash = new EntryHash();

/**
 * Returns a value's entity tag (RFC 9110 section 8.8.3). It is a hash of the key and version, so every replica computes
 * the same tag. Writes from upstream nodes may share a version, so their bytes are hashed too.
 */
export function entityTag(entry: Entry): string {
  const { version } = entry;
  const { high, low } = hash.take(entry.key).mix(version.ms, version.logical, version.origin);
  const last = isShareable(version) ? (low ^ crc32(entry.bytes)) >>> 0 : low;
  return `"${base36(high)}-${base36(last)}"`;
}

/** Returns the first 52 bits of the key's SHA-256. Voters save and exchange it instead of the key. */
export function keyHash(key: string): number {
  return Number.parseInt(digest('sha256', key).slice(0, 13), 16);
}

/**
 * Whether an `If-None-Match` header matches the tag, by weak comparison (RFC 9110 section 13.1.2). A substring search
 * is safe: our tags contain no comma, so a match can't span two list items.
 */
function isNamedIn(ifNoneMatch: string, tag: string): boolean {
  return ifNoneMatch.includes(tag) || ifNoneMatch.trim() === '*';
}

/**
 * Returns true if the client's copy is out of date: the key has a value that the client hasn't seen, or the client's
 * value was deleted.
 *
 * @param known the client's `If-None-Match` header
 */
export function hasNews(known: string | undefined, entry: Entry | undefined): boolean {
  if (entry === undefined) return false;
  if (isDeletion(entry.version)) return known !== undefined;
  return known === undefined || !isNamedIn(known, entityTag(entry));
}

/** Readers see a deleted key as absent. */
export function valueIn(entry: Entry | undefined): Entry | undefined {
  return entry && isDeletion(entry.version) ? undefined : entry;
}

/** The remaining TTL in whole seconds. */
export function remainingSeconds(
  { ttlSeconds, expiresAtMs }: Pick<Entry, 'ttlSeconds' | 'expiresAtMs'>,
  nowMs: number,
): number {
  return Math.max(0, Math.floor(Math.min(ttlSeconds * 1000, expiresAtMs - nowMs) / 1000));
}

export function factsOf(entry: Entry, nowMs: number): EntryFacts {
  const { key, bytes, ttlSeconds } = entry;
  return {
    key,
    size: bytes.byteLength,
    original_ttl: ttlSeconds,
    remaining_ttl: remainingSeconds(entry, nowMs),
    etag: entityTag(entry),
    ...(isLock(entry.version) && { lock: true }),
  };
}

// Fast formatting of numbers and times for response headers. The built-in methods would take longer than the rest of a
// read.

const BASE = 36;
const BASE_SQUARED = 1296;

/** All two-digit base-36 strings. */
const PAIRS: readonly string[] = Array.from({ length: BASE_SQUARED }, (_, value) =>
  value.toString(BASE).padStart(2, '0'),
);

/** A faster `value.toString(36)` for unsigned 32-bit integers. */
export function base36(value: number): string {
  let rest = value >>> 0;
  let text = '';
  while (rest >= BASE_SQUARED) {
    text = PAIRS[rest % BASE_SQUARED] + text;
    rest = (rest / BASE_SQUARED) >>> 0;
  }
  const first = PAIRS[rest] as string;
  return (rest < BASE ? first.charAt(1) : first) + text;
}

const DAY_MS = 86_400_000;

/** Zero-padded strings: three digits for milliseconds, two for seconds, minutes and hours. */
const THREE_DIGITS: readonly string[] = Array.from({ length: 1000 }, (_, value) => String(value).padStart(3, '0'));
const TWO_DIGITS: readonly string[] = THREE_DIGITS.slice(0, 60).map((digits) => digits.slice(1));

let dayBegins = Number.NaN;
/** The cached date, including the trailing `T`. */
let dayText = '';

/**
 * A faster `new Date(ms).toISOString()` for times since 1970, with the same errors. Caches the date, since most values
 * that are read date from the same day.
 */
export function isoTime(ms: number): string {
  let inDay = Math.floor(ms) - dayBegins;
  if (!(inDay >= 0 && inDay < DAY_MS)) {
    const begins = Math.floor(ms / DAY_MS) * DAY_MS;
    dayText = new Date(begins).toISOString().slice(0, -'00:00:00.000Z'.length);
    dayBegins = begins;
    inDay = Math.floor(ms) - begins;
  }
  const seconds = (inDay / 1000) | 0;
  const minutes = (seconds / 60) | 0;
  const hours = (minutes / 60) | 0;
  const time = `${TWO_DIGITS[hours]}:${TWO_DIGITS[minutes - hours * 60]}:${TWO_DIGITS[seconds - minutes * 60]}`;
  return `${dayText}${time}.${THREE_DIGITS[inDay - seconds * 1000]}Z`;
}
