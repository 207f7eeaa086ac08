import { randomHex } from '../secrets.js';
import { RECEIPT_MS } from './retry-policy.js';

/** The calls of one client on one key that have a serial number and haven't ended. */
interface OpenCalls {
  readonly key: string;
  oldest: number;
  next: number;
  /** The serials of calls that ended while an older call was open. The older call's timeout bounds this set. */
  ended: Set<number> | undefined;
}

export interface RequestId {
  readonly serial: number;
  readonly calls: OpenCalls;
}

/** Numbers the changes of one client, so that nodes can recognize a repeat. See `REQUEST_ID_HEADER`. */
export class RequestIds {
  /** Created lazily, because Workers allow no random numbers while a module loads. */
  #client: string | undefined;
  #count = 0;
  readonly #byKey = new Map<string, OpenCalls>();
  /** Each open id, and when its call times out. */
  readonly #open = new Map<RequestId, number>();
  #sweptMs = 0;

  /**
   * Concurrent calls on a key get consecutive numbers, which nodes store compactly. The caller must `close` the id.
   *
   * @param endMs when the call times out, on the `performance.now()` clock
   */
  open(key: string, endMs: number): RequestId {
    this.#closeAbandoned();
    this.#count++;
    let calls = this.#byKey.get(key);
    if (calls === undefined) {
      calls = { key, oldest: this.#count, next: this.#count, ended: undefined };
      this.#byKey.set(key, calls);
    }
    const id = { serial: calls.next++, calls };
    this.#open.set(id, endMs);
    return id;
  }

  /** On Workers, a call stops without notice when its request ends. */
  #closeAbandoned(): void {
    const nowMs = performance.now();
    if (nowMs - this.#sweptMs < RECEIPT_MS) return;
    this.#sweptMs = nowMs;
    // A claim in doubt outlives its timeout, but uses its id only while the receipt lasts.
    for (const [id, endMs] of this.#open) if (nowMs > endMs + RECEIPT_MS) this.close(id);
  }

  close(id: RequestId): void {
    if (!this.#open.delete(id)) return;
    const { serial, calls } = id;
    if (serial !== calls.oldest) {
      calls.ended ??= new Set();
      calls.ended.add(serial);
      return;
    }
    do calls.oldest++;
    while (calls.ended?.delete(calls.oldest));
    if (calls.oldest === calls.next) this.#byKey.delete(calls.key);
  }

  /** @param sinceMs set for a repeat: the start of the deadline of the first attempt in doubt */
  textOf({ serial, calls }: RequestId, sinceMs: number | undefined): string {
    this.#client ??= randomHex(8);
    const text = `${this.#client}.${serial}.${calls.oldest}`;
    return sinceMs === undefined ? text : `${text}.${sinceMs}`;
  }
}
