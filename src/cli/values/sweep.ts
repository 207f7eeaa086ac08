import type { Cipher } from '../../client/cipher.js';
import { claimIn } from '../../client/claim-text.js';
import type { Client } from '../../client/client.js';
import { inDoubt } from '../../client/doubt.js';
import { Content, ReadEntry, readableBytes } from '../../client/entry.js';
import { Busy, hasCode, OutcomeUnknown, Refused } from '../../client/errors.js';
import type { Entry, HoldOptions } from '../../client/types.js';
import { forEachList } from './paced.js';

/** Attempts to delete a key that keeps changing, or whose vote times out. */
const MAX_ATTEMPTS = 5;

/** If this many keys are blocked before one is deleted, probably all are blocked. */
const MAX_BLOCKED = 1000;

/** `put --if-absent` and 0.9.0 don't mark their locks, so the manual asks for this word in the key. */
const LOCK_KEY = /(^|[/:._-])locks?($|[/:._-])/;

export interface SweepOptions extends HoldOptions {
  readonly cipher: Cipher | undefined;
  readonly includesLocks: boolean;
  readonly signal: AbortSignal;
}

/** The keys that were kept for one reason. */
export class KeptKeys {
  count = 0;
  first = '';

  add(key: string): void {
    this.count++;
    this.first ||= key;
  }
}

/** Leaves out the value, so that deletes in flight take little memory. */
interface Target {
  readonly key: string;
  /** The version that is known not to be a lock. Absent if any version may go. */
  readonly etag?: string;
}

/**
 * Deletes the values under a prefix while it lists them. It keeps locks, because a second holder could start while the
 * first is still working. A lock can replace a value at any time, so each delete names the version that was checked.
 */
export class Sweep {
  deleted = 0;
  readonly locks: KeptKeys = new KeptKeys();
  /** Encrypted with a secret that we lack, so they may be unmarked locks. */
  readonly unreadable: KeptKeys = new KeptKeys();
  readonly changing: KeptKeys = new KeptKeys();
  readonly blocked: KeptKeys = new KeptKeys();
  readonly #client: Client;
  readonly #options: SweepOptions;
  #blockedError: Refused | undefined;

  /** @param client has no secret, because a prefix may have both plain and encrypted values */
  constructor(client: Client, options: SweepOptions) {
    this.#client = client;
    this.#options = options;
  }

  /** Waits for all deletes in flight, so that the counts are right even if it throws. */
  async run(prefix: string): Promise<void> {
    await forEachList(this.#targets(prefix), async (targets) => {
      const results = await Promise.allSettled(
        targets.map((target) => this.#delete(target).catch((error: unknown) => this.#skipIfKept(target, error))),
      );
      for (const result of results) if (result.status === 'rejected') throw result.reason;
    });
    if (this.#blockedError !== undefined) throw this.#blockedError;
  }

  async *#targets(prefix: string): AsyncGenerator<Target> {
    const { includesLocks, signal } = this.#options;
    if (includesLocks) {
      for await (const key of this.#client.keys(prefix, { signal })) yield { key };
      return;
    }
    for await (const entry of this.#client.list(prefix, { values: true, signal })) {
      const target = await this.#check(entry);
      if (target !== undefined) yield target;
    }
  }

  /** Returns `undefined` and counts the key if it must be kept. */
  async #check(entry: Entry): Promise<Target | undefined> {
    const [{ key, version }, { cipher }] = [entry, this.#options];
    if (ReadEntry.isListedAsLock(entry)) return void this.locks.add(key);
    const content =
      cipher && entry.encrypted ? new Content(key, await cipher.tryDecrypt(key, entry.bytes()), true) : entry;
    const bytes = readableBytes(content);
    // Checking the first byte saves an exception for each binary value.
    if (LOCK_KEY.test(key) || (bytes?.[0] === '{'.charCodeAt(0) && claimIn(content))) return void this.locks.add(key);
    if (bytes === undefined) return void this.unreadable.add(key);
    // Upstream nodes have neither ETags nor locks.
    return version.startsWith('"') ? { key, etag: version } : { key };
  }

  async #delete({ key, etag }: Target, attempt = 1): Promise<void> {
    if (await this.#send(key, etag)) {
      this.deleted++;
      return;
    }
    if (etag === undefined) return;
    // The value has changed or expired. Unlike `getEntry`, `getMany` shows the mark of a lock.
    const entry = (await this.#client.getMany([key], { quorum: true })).get(key);
    if (entry === undefined) return;
    const target = await this.#check(entry);
    if (target === undefined) return;
    return attempt < MAX_ATTEMPTS ? this.#delete(target, attempt + 1) : this.changing.add(key);
  }

  /** Repeats a delete that timed out while others succeeded. The cluster is then only busy. */
  async #send(key: string, etag: string | undefined, attempt = 1): Promise<boolean> {
    this.#options.signal.throwIfAborted();
    const before = this.deleted;
    try {
      return await this.#remove(key, etag);
    } catch (error) {
      const isUnknown = error instanceof OutcomeUnknown;
      const isPassing = isUnknown || (error instanceof Busy && error.code !== 'blocked');
      if (!isPassing || this.deleted === before || attempt === MAX_ATTEMPTS) throw error;
      const isDeleted = await this.#send(key, etag, attempt + 1).catch((next: unknown) => {
        // Whatever the first attempt did, the key is a lock now, and the sweep keeps it.
        if (!isUnknown || hasCode(next, 'key_is_lock')) throw next;
        throw inDoubt(`'${key}' may or may not have been deleted`, next);
      });
      if (isDeleted) return true;
      return isUnknown && (await this.#client.getEntry(key, { quorum: true })) === undefined;
    }
  }

  /** Throws `key_is_lock` if the key is a marked lock that must be kept. */
  async #remove(key: string, etag: string | undefined): Promise<boolean> {
    const [client, { hold, includesLocks }] = [this.#client, this.#options];
    if (etag === undefined) {
      // We force a delete only after a refusal, because a forced call needs a request of its own.
      return client.deleteInList(key, { hold }).catch((error: unknown) => {
        const mayBeLock = hasCode(error, 'key_is_lock') || hasCode(error, 'blocked');
        if (includesLocks && mayBeLock) return client.delete(key, { hold, force: true });
        throw error;
      });
    }
    return client.deleteInList(key, { hold, etag });
  }

  /** A lock, or a key that waits for an old claim, must not keep the keys after it from being deleted. */
  #skipIfKept({ key }: Target, error: unknown): void {
    if (hasCode(error, 'key_is_lock')) return void this.locks.add(key);
    if (!(error instanceof Refused && error.code === 'blocked')) throw error;
    this.#blockedError ??= error;
    this.blocked.add(key);
    if (this.deleted === 0 && this.blocked.count >= MAX_BLOCKED) throw error;
  }
}
