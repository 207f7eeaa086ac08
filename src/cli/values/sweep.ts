import type { Client } from '../../client/client.js';
import { inDoubt } from '../../client/doubt.js';
import { Busy, hasCode, OutcomeUnknown, Refused } from '../../client/errors.js';
import type { HoldOptions } from '../../client/types.js';
import { forEachList } from './paced.js';

/** Attempts to delete a key whose vote times out. */
const MAX_ATTEMPTS = 5;

/** If this many keys are blocked before one is deleted, probably all are blocked. */
const MAX_BLOCKED = 1000;

export interface SweepOptions extends HoldOptions {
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

/**
 * Deletes the values under a prefix while it lists them. It keeps locks, because a second holder could start while the
 * first is still working. A lock can replace a value at any time, so the nodes decide: they refuse to delete a lock.
 */
export class Sweep {
  deleted = 0;
  readonly locks: KeptKeys = new KeptKeys();
  readonly blocked: KeptKeys = new KeptKeys();
  readonly #client: Client;
  readonly #options: SweepOptions;
  #blockedError: Refused | undefined;

  constructor(client: Client, options: SweepOptions) {
    this.#client = client;
    this.#options = options;
  }

  /** Waits for all deletes in flight, so that the counts are right even if it throws. */
  async run(prefix: string): Promise<void> {
    await forEachList(this.#client.keys(prefix, { signal: this.#options.signal }), async (keys) => {
      const results = await Promise.allSettled(
        keys.map((key) => this.#delete(key).catch((error: unknown) => this.#skipIfKept(key, error))),
      );
      for (const result of results) if (result.status === 'rejected') throw result.reason;
    });
    if (this.#blockedError !== undefined) throw this.#blockedError;
  }

  async #delete(key: string): Promise<void> {
    if (await this.#send(key)) this.deleted++;
  }

  /** Repeats a delete that timed out while others succeeded. The cluster is then only busy. */
  async #send(key: string, attempt = 1): Promise<boolean> {
    this.#options.signal.throwIfAborted();
    const before = this.deleted;
    try {
      return await this.#remove(key);
    } catch (error) {
      const isUnknown = error instanceof OutcomeUnknown;
      const isPassing = isUnknown || (error instanceof Busy && error.code !== 'blocked');
      if (!isPassing || this.deleted === before || attempt === MAX_ATTEMPTS) throw error;
      const isDeleted = await this.#send(key, attempt + 1).catch((next: unknown) => {
        // Whatever the first attempt did, the key is a lock now, and the sweep keeps it.
        if (!isUnknown || hasCode(next, 'key_is_lock')) throw next;
        throw inDoubt(`'${key}' may or may not have been deleted`, next);
      });
      if (isDeleted) return true;
      return isUnknown && (await this.#client.getEntry(key, { quorum: true })) === undefined;
    }
  }

  /** Throws `key_is_lock` if the key is a lock that must be kept. */
  async #remove(key: string): Promise<boolean> {
    const { hold, includesLocks } = this.#options;
    // We force a delete only after a refusal, because a forced call needs a request of its own.
    return this.#client.deleteInList(key, { hold }).catch((error: unknown) => {
      const mayBeLock = hasCode(error, 'key_is_lock') || hasCode(error, 'blocked');
      if (includesLocks && mayBeLock) return this.#client.delete(key, { hold, force: true });
      throw error;
    });
  }

  /** A lock, or a key that waits for an old claim, must not keep the keys after it from being deleted. */
  #skipIfKept(key: string, error: unknown): void {
    if (hasCode(error, 'key_is_lock')) return void this.locks.add(key);
    if (!(error instanceof Refused && error.code === 'blocked')) throw error;
    this.#blockedError ??= error;
    this.blocked.add(key);
    if (this.deleted === 0 && this.blocked.count >= MAX_BLOCKED) throw error;
  }
}
