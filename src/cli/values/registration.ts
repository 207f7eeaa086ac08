import { printable } from '../../basics/text.js';
import { isPassing, mayPassSoon } from '../../client/errors.js';
import { later, onAbort } from '../../client/time.js';
import type { Presence, Repram } from '../../client/types.js';
import { ROUND_MS } from '../../client/waiting.js';
import { quoted, reasonOf } from '../../runtime/text.js';
import { type CliIo, say } from '../io.js';

/** A write that is no longer wanted gets this long to finish, because only its answer has the version to delete. */
const LAST_WRITE_MS = 2000;

export interface Registered {
  readonly key: string;
  readonly value: Uint8Array;
  /** In seconds. */
  readonly ttl: number;
  /** Whether `write` throws if the very first write is refused for good, as for a wrong token. */
  readonly mayGiveUp: boolean;
}

/** The key of the `keep` command. Retries its writes and deletes, and tells the user what happens. */
export class Registration {
  readonly #io: CliIo;
  readonly #client: Repram;
  readonly #registered: Registered;
  readonly #name: string;
  /** Set while the nodes may have a value of ours. */
  #presence: Presence | undefined;
  #hasWritten = false;
  #lastMessage = '';

  constructor(io: CliIo, client: Repram, registered: Registered) {
    this.#io = io;
    this.#client = client;
    this.#registered = registered;
    this.#name = quoted(registered.key);
  }

  /** Retries until the value is written or `over` aborts. The value is then renewed until `delete`. */
  async write(over: AbortSignal): Promise<void> {
    while (!over.aborted) {
      try {
        this.#presence = await this.#keep(over);
        this.#hasWritten = true;
        return this.#say(`keeping ${this.#name} with a TTL of ${this.#presence.ttl} s`);
      } catch (error) {
        if (over.aborted) return;
        if (this.#registered.mayGiveUp && !this.#hasWritten && !isPassing(error)) throw error;
        this.#say(`cannot write ${this.#name}, still trying: ${printable(reasonOf(error))}`);
      }
      await this.#io.pause(ROUND_MS, over);
    }
  }

  async #keep(over: AbortSignal): Promise<Presence> {
    const { key, value, ttl } = this.#registered;
    const late = new AbortController();
    let cancel = (): void => undefined;
    const forget = onAbort(over, () => {
      cancel = later(LAST_WRITE_MS, () => late.abort());
    });
    try {
      return await this.#client.keep(key, value, { ttl, signal: late.signal });
    } finally {
      forget();
      cancel();
    }
  }

  /** Stops the renewals, and retries until our value is gone or `over` aborts. */
  async delete(over: AbortSignal): Promise<void> {
    while (this.#presence !== undefined && !over.aborted) {
      try {
        const isDeleted = await this.#presence.end({ signal: over });
        this.#presence = undefined;
        const other = `did not delete ${this.#name}, because it is gone or has been written again`;
        return this.#say(isDeleted ? `deleted ${this.#name}` : other);
      } catch (error) {
        if (over.aborted) return;
        this.#say(`cannot delete ${this.#name}: ${printable(reasonOf(error))}`);
        if (!mayPassSoon(error)) return;
      }
      await this.#io.pause(ROUND_MS, over);
    }
  }

  /** Like `delete`, for at most `limitMs`. It doesn't wait beyond the TTL, because the value has expired by then. */
  async leave(limitMs: number): Promise<void> {
    const ttl = this.#presence?.ttl;
    if (ttl === undefined) return;
    await this.delete(AbortSignal.timeout(Math.min(limitMs, ttl * 1000)));
    if (this.#presence !== undefined) this.#say(`could not delete ${this.#name}; it expires within ${ttl} s`);
  }

  /** A failure that repeats is printed once. */
  #say(message: string): void {
    if (message !== this.#lastMessage) void say(this.#io, message);
    this.#lastMessage = message;
  }
}
