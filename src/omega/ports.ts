export type FileRead =
  | { readonly kind: 'read'; readonly text: string }
  /** `reason` is a system error code such as `EACCES`, or describes an encoding error. */
  | { readonly kind: 'failed'; readonly reason: string };

export type FileWrite = { readonly kind: 'written' } | { readonly kind: 'failed'; readonly reason: string };

/** Reads and writes small files. No method rejects. */
export interface Files {
  /** Reads the whole file as text. A file longer than `maxBytes` fails with `EFBIG`. */
  read(path: string, maxBytes: number): Promise<FileRead>;
  /**
   * Replaces the file atomically, even if the machine crashes. The file is readable only by its owner (0600). Creates
   * the directory if necessary.
   */
  writeAtomic(path: string, text: string): Promise<FileWrite>;
}

export type HttpGetAnswer =
  | { readonly kind: 'ok'; readonly text: string }
  | { readonly kind: 'status'; readonly status: number }
  | { readonly kind: 'too-long' }
  | { readonly kind: 'failed'; readonly reason: string };

/** Fetches small documents. Does not follow redirects. */
export interface HttpGet {
  /** Returns the body as UTF-8. Never rejects. */
  get(url: string, maxBytes: number): Promise<HttpGetAnswer>;
}

/** The reason for a failed DNS lookup if the answer doesn't fit in a datagram and TCP failed too. */
export const TRUNCATED = 'ETRUNCATED';

/** `records` holds one string for each TXT record, with its segments joined. */
export type TxtAnswer =
  | { readonly kind: 'found'; readonly records: readonly string[] }
  /** The name does not exist, or has no TXT record. */
  | { readonly kind: 'none' }
  | { readonly kind: 'failed'; readonly reason: string };

/** The DNS lookups that root list sources need. */
export interface Resolver {
  /** Looks up a name's TXT records. Never rejects. */
  txt(name: string): Promise<TxtAnswer>;
}

/**
 * Ed25519 (RFC 8032) with strict verification: each signature has one valid encoding, and small-order keys are
 * rejected.
 */
export interface Signatures {
  /** Never throws: malformed input does not verify. */
  verify(signature: Uint8Array, message: Uint8Array, publicKey: Uint8Array): boolean;
  /** `seed` has 32 bytes; the signature has 64. */
  sign(message: Uint8Array, seed: Uint8Array): Uint8Array;
  /** Returns the public key (32 bytes) of a seed (32 bytes). */
  publicKeyOf(seed: Uint8Array): Uint8Array;
  /** Whether 32 bytes are the canonical encoding of a point that can be a public key. */
  isPublicKey(bytes: Uint8Array): boolean;
}

/** Readable causes of write failures, by system error code. */
const CAUSES = new Map([
  ['ENOSPC', 'the disk is full'],
  ['EDQUOT', 'the disk quota is exceeded'],
  ['EROFS', 'the file system is read-only'],
  ['EACCES', 'permission denied'],
  ['EPERM', 'permission denied'],
  ['EIO', 'disk I/O error'],
  ['EMFILE', 'too many open files'],
  ['ENFILE', 'too many open files'],
]);

/** Describes an error code, such as `the disk is full (ENOSPC)`. An unknown code is returned as is. */
export function faultText(code: string): string {
  const cause = CAUSES.get(code);
  return cause === undefined ? code : `${cause} (${code})`;
}

/**
 * Builds the error message for a failed write.
 *
 * @param otherwise the advice to show if the code has no known cause
 */
export function unwritable(what: string, code: string, otherwise?: string): string {
  const why = CAUSES.get(code) ?? otherwise;
  return `cannot write to ${what} (${code})${why === undefined ? '' : `: ${why}`}`;
}
