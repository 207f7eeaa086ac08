import type { Version } from './version.js';

/**
 * A value and its metadata. `bytes` must never be modified.
 *
 * A deletion (see `isDeletion`) is an entry without a value. It hides older writes until they would have expired.
 *
 * An entry can expire before the value it replaced, and an offline replica may still store that old value. Such an
 * entry leaves a **marker** when it expires: its key and version, without the bytes. Only repair sees markers.
 */
export interface Entry {
  readonly key: string;
  readonly bytes: Uint8Array;
  /** Always `expiresAtMs - ttlSeconds * 1000`. */
  readonly createdMs: number;
  readonly ttlSeconds: number;
  /** When the value expires, in this node's time. See `ClusterClock.nowMs`. */
  readonly expiresAtMs: number;
  readonly version: Version;
  /** When the entry's marker expires, in this node's time. Absent if no older version is known to outlive the entry. */
  readonly keptUntilMs?: number | undefined;
}

/** Returns the time at which both the entry and its marker have expired. */
export function endOf({ expiresAtMs, keptUntilMs = 0 }: Entry): number {
  return Math.max(expiresAtMs, keptUntilMs);
}

/** The metadata that is kept for a while after an entry expires. */
export interface ExpiredVersion {
  readonly version: Version;
  readonly expiresAtMs: number;
}

export const NO_BYTES: Uint8Array = new Uint8Array(0);

/** Creates an empty entry for an expired version. */
export function expiredEntry(key: string, { version, expiresAtMs }: ExpiredVersion, ttlSeconds = 1): Entry {
  return { key, bytes: NO_BYTES, createdMs: expiresAtMs - ttlSeconds * 1000, ttlSeconds, expiresAtMs, version };
}

/** Copies the bytes unless they have their own buffer. A view would keep its whole message or network chunk alive. */
export function ownedBytes(bytes: Uint8Array): Uint8Array {
  return bytes.byteLength === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes);
}
