// Encrypts values with AES-256-GCM. The format is stored on nodes, so every later release must read it. It is
// described in docs/reference/wire.md, and test/compat/encrypted-values-v1.json has test vectors.
import { MAX_VALUE_BYTES } from '../basics/limits.js';
import { ENCRYPTED_MARKER, isEncrypted } from '../contract/http-api.js';
import type { RequestBody } from './arguments.js';
import { canShareWork } from './connection/platform.js';
import { BadUsage, Damaged, NotEncrypted, NotReadable, TooLarge, WrongSecret } from './errors.js';
import { secretBytes } from './secrets.js';
import type { Bytes } from './types.js';

const VERSION = 1;
const ID_BYTES = 8;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;

/** The header is the marker, the version and the secret's id. The nonce, the ciphertext and the tag follow it. */
const HEADER_BYTES: number = ENCRYPTED_MARKER.length + 1 + ID_BYTES;
const CIPHERTEXT_START: number = HEADER_BYTES + NONCE_BYTES;
export const OVERHEAD_BYTES: number = CIPHERTEXT_START + TAG_BYTES;

/** HKDF's `info` for each thing that is derived from a secret. */
const PURPOSES = { key: 'repram-node v1 value key', id: 'repram-node v1 secret id' } as const;

/** What is derived from one secret. */
interface Derived {
  /** Starts every value that was encrypted with this secret. */
  readonly header: Bytes;
  readonly aesKey: Awaited<ReturnType<typeof crypto.subtle.importKey>>;
}

/** Encrypts with the first of its secrets, and decrypts with any of them. */
export class Cipher {
  readonly #secrets: readonly string[];
  #deriving: Promise<readonly Derived[]> | undefined;
  #derived: readonly Derived[] | undefined;
  /** Settles when the latest call of `encrypt` has finished. */
  #latest: Promise<unknown> | undefined;

  /** @param secrets at least one, all valid */
  constructor(secrets: readonly string[]) {
    if (globalThis.crypto?.subtle === undefined) {
      throw new BadUsage(
        'encryption needs WebCrypto (crypto.subtle), which is missing here; browsers offer it only to pages on https or localhost',
      );
    }
    this.#secrets = secrets;
  }

  /**
   * Returns the bytes to store under `key`. They can't be decrypted under any other key. Calls finish in the order in
   * which they were made, so that a slow encryption doesn't let an older write replace a newer one.
   */
  encrypt(key: string, value: RequestBody): Promise<Bytes> {
    const encrypting = this.#encrypt(key, value);
    if (!canShareWork()) return encrypting;
    const inOrder = Promise.allSettled([this.#latest, encrypting]);
    // Drop the results, or each call would keep all earlier ones in memory.
    this.#latest = inOrder.then(() => undefined);
    return inOrder.then(() => encrypting);
  }

  async #encrypt(key: string, value: RequestBody): Promise<Bytes> {
    const plain = typeof value === 'string' ? utf8(value) : value;
    const maxBytes = MAX_VALUE_BYTES - OVERHEAD_BYTES;
    if (plain.length > maxBytes) {
      throw new TooLarge(`an encrypted value must be at most ${maxBytes} bytes; got ${plain.length}`, 413);
    }
    const { header, aesKey } = (await this.#derive())[0] as Derived;
    const nonce = crypto.getRandomValues(new Uint8Array(NONCE_BYTES));
    const sealed = await crypto.subtle.encrypt(gcm(header, nonce, key), aesKey, plain);
    return concat(header, nonce, new Uint8Array(sealed));
  }

  /** Returns the value that was encrypted for `key`. Rejects with a `NotReadable` error that says why it can't. */
  async decrypt(key: string, stored: Bytes, shownKey: string = key): Promise<Bytes> {
    const subject = `the value of '${shownKey}'`;
    if (!isEncrypted(stored)) {
      throw new NotEncrypted(`${subject} is not encrypted, so anyone could have written it; read it without a secret`);
    }
    const version = stored[ENCRYPTED_MARKER.length] ?? VERSION;
    if (version !== VERSION) {
      throw new NotReadable(`${subject} uses encryption format ${version}; upgrade this client to read it`);
    }
    if (stored.length < OVERHEAD_BYTES) throw new Damaged(`${subject} is damaged: it is too short`);
    const derived = (await this.#derive()).find(({ header }) => header.every((byte, at) => stored[at] === byte));
    if (derived === undefined) throw new WrongSecret(`${subject} was encrypted with a different secret`);
    const settings = gcm(derived.header, stored.subarray(HEADER_BYTES, CIPHERTEXT_START), key);
    try {
      return new Uint8Array(await crypto.subtle.decrypt(settings, derived.aesKey, stored.subarray(CIPHERTEXT_START)));
    } catch (cause) {
      throw new Damaged(`${subject} is damaged: it was changed, or copied from another key`, { cause });
    }
  }

  /** Like `decrypt`, but returns the `NotReadable` error, so that one bad value doesn't end a loop over many. */
  tryDecrypt(key: string, stored: Bytes, shownKey: string = key): Promise<Bytes | NotReadable> {
    return this.decrypt(key, stored, shownKey).catch((error: unknown) => {
      if (error instanceof NotReadable) return error;
      throw error;
    });
  }

  /** Derives the keys on first use. On Workers, a call may use another call's result, but must not wait for it. */
  async #derive(): Promise<readonly Derived[]> {
    if (this.#derived !== undefined) return this.#derived;
    if (this.#deriving === undefined || !canShareWork()) this.#deriving = Promise.all(this.#secrets.map(derive));
    this.#derived = await this.#deriving;
    return this.#derived;
  }
}

async function derive(secret: string): Promise<Derived> {
  const { subtle } = crypto;
  const material = await subtle.importKey('raw', secretBytes(secret), 'HKDF', false, ['deriveKey', 'deriveBits']);
  // The secret is uniformly random, so HKDF needs no salt (RFC 5869 section 3.1).
  const hkdf = (purpose: string) => ({ name: 'HKDF', hash: 'SHA-256', salt: new Uint8Array(0), info: utf8(purpose) });
  const id = await subtle.deriveBits(hkdf(PURPOSES.id), material, 8 * ID_BYTES);
  const aes = { name: 'AES-GCM', length: 256 };
  return {
    header: concat([...ENCRYPTED_MARKER, VERSION], new Uint8Array(id)),
    aesKey: await subtle.deriveKey(hkdf(PURPOSES.key), material, aes, false, ['encrypt', 'decrypt']),
  };
}

/** The tag also covers the header and the key's name. */
function gcm(header: Bytes, nonce: Bytes, key: string) {
  return { name: 'AES-GCM', iv: nonce, additionalData: concat(header, utf8(key)), tagLength: 8 * TAG_BYTES };
}

function utf8(text: string): Bytes {
  return new TextEncoder().encode(text);
}

function concat(...parts: readonly ArrayLike<number>[]): Bytes {
  const whole = new Uint8Array(parts.reduce((length, part) => length + part.length, 0));
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}
