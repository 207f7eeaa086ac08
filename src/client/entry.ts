import {
  CREATED_AT_HEADER,
  FENCE_HEADER,
  isEncrypted,
  ORIGINAL_TTL_HEADER,
  originalTag,
  REMAINING_TTL_HEADER,
  SIZE_HEADER,
} from '../contract/http-api.js';
import { NotReadable, type OutcomeUnknown, secretNeeded } from './errors.js';
import type { Bytes, Entry } from './types.js';

/** A node's response, received over HTTP or a session. */
export interface ClientAnswer {
  readonly status: number;
  /** The error code, if the node sent one. */
  readonly code?: string | undefined;
  /** Whether the node said that it can't reach a majority of its cluster. */
  readonly isCutOff: boolean;
  /** For a 202: whether the node said that its cluster can't promise confirmed writes. */
  readonly isWeak?: boolean | undefined;
  /** Metadata of the value. */
  readonly facts: Facts;
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** Set if an earlier attempt may have taken effect, and this answer may not be about that attempt. */
  readonly doubt?: OutcomeUnknown | undefined;
  /** Replaces `bytes` if the answer was one of a list's results. */
  readonly json?: object | undefined;
  /** For a list: waits until it can no longer take effect. */
  readonly waitOut?: ((signal: AbortSignal | undefined) => Promise<void>) | undefined;
}

export interface Facts {
  /** In bytes. */
  readonly size: number;
  /** In seconds. `undefined` if the response has no value metadata. */
  readonly ttl: number | undefined;
  /** The remaining TTL in seconds. */
  readonly expiresIn: number;
  /** Unix time in milliseconds. */
  readonly createdMs: number;
  readonly version: string;
  /** Fencing number. Only conditional writes have one. */
  readonly fence?: number | undefined;
  /** The mark of a lock. Only listings and `/v1/read` show it. */
  readonly lock?: true | undefined;
}

/** Reads value metadata from the headers. Upstream nodes send no ETag, so the write time serves as the version. */
export function factsIn(headers: Pick<Headers, 'get'>): Facts {
  const created = headers.get(CREATED_AT_HEADER);
  return {
    size: wholeIn(headers, SIZE_HEADER) ?? wholeIn(headers, 'content-length') ?? 0,
    ttl: wholeIn(headers, ORIGINAL_TTL_HEADER),
    expiresIn: wholeIn(headers, REMAINING_TTL_HEADER) ?? 0,
    createdMs: Date.parse(created ?? ''),
    version: originalTag(headers.get('etag') ?? created ?? ''),
    fence: wholeIn(headers, FENCE_HEADER),
  };
}

function wholeIn(headers: Pick<Headers, 'get'>, name: string): number | undefined {
  return whole(headers.get(name) ?? '');
}

/** Parses a non-negative integer. Returns `undefined` for any other text. */
export function whole(text: string): number | undefined {
  return /^\d+$/.test(text) ? Number(text) : undefined;
}

/** Created lazily because some test runners define `TextDecoder` only after this module has loaded. */
let utf8: InstanceType<typeof TextDecoder> | undefined;

/** The bytes of a value or a task. */
export class Content {
  readonly key: string;
  readonly encrypted: boolean;
  readonly #bytes: Bytes | NotReadable;

  /** @param bytes an error if decryption failed. Every method then throws it */
  constructor(key: string, bytes: Bytes | NotReadable, encrypted: boolean) {
    this.key = key;
    this.encrypted = encrypted;
    this.#bytes = bytes;
  }

  bytes(): Bytes {
    if (!ArrayBuffer.isView(this.#bytes)) throw this.#bytes;
    return this.#bytes;
  }

  text(): string {
    const bytes = this.bytes();
    // `ignoreBOM` preserves a byte order mark, which is part of the stored value.
    utf8 ??= new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
    try {
      return utf8.decode(bytes);
    } catch {
      if (isEncrypted(bytes)) throw secretNeeded(this.key);
      throw new NotReadable(`the value of '${this.key}' is not valid UTF-8; read it as bytes`);
    }
  }

  json<T = unknown>(): T {
    const text = this.text();
    try {
      return JSON.parse(text.replace(/^\ufeff/, '')) as T;
    } catch (cause) {
      // The parser's message quotes the value, and errors end up in logs.
      if (this.encrypted) throw new NotReadable(`the value of '${this.key}' is not valid JSON`);
      throw new NotReadable(`the value of '${this.key}' is not valid JSON: ${(cause as Error).message}`, { cause });
    }
  }

  toString(): string {
    return this.text();
  }
}

export class ReadEntry extends Content implements Entry {
  readonly size: number;
  readonly ttl: number;
  readonly expiresIn: number;
  readonly createdAt: Date;
  readonly version: string;
  readonly #hasLockMark: boolean;

  /** @param bytes the result of decrypting the value, if the client has a secret */
  constructor(
    key: string,
    { facts, bytes: stored }: Pick<ClientAnswer, 'facts' | 'bytes'>,
    bytes: Bytes | NotReadable = stored,
  ) {
    super(key, bytes, isEncrypted(stored));
    this.size = (ArrayBuffer.isView(bytes) ? bytes : stored).length;
    this.ttl = facts.ttl ?? 0;
    this.expiresIn = facts.expiresIn;
    this.createdAt = new Date(facts.createdMs);
    this.version = facts.version;
    this.#hasLockMark = facts.lock === true;
  }

  /** This is not a field of `Entry`, because it is false for every result of `getEntry`. */
  static isListedAsLock(entry: Entry): boolean {
    return #hasLockMark in entry && entry.#hasLockMark;
  }
}

/** Returns `undefined` if the client has no secret that fits the value or the task. */
export function readableBytes(content: Pick<Entry, 'bytes'>): Bytes | undefined {
  try {
    const bytes = content.bytes();
    return isEncrypted(bytes) ? undefined : bytes;
  } catch (error) {
    if (error instanceof NotReadable) return undefined;
    throw error;
  }
}
