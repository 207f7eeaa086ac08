import { resolvable } from '../../basics/promises.js';

/** Values above this size, in bytes, are tracked while they travel. A second copy of a smaller value costs little. */
export const LARGE_VALUE_BYTES: number = 64 * 1024;

interface Arrival {
  readonly key: string;
  readonly over: Promise<void>;
}

/**
 * The large values that other members are sending to this node right now. On a slow line, such a value is missing for
 * minutes. Repair waits for it instead of transferring a second copy, which would slow down the first.
 */
export class Arrivals {
  /** One entry per transfer, so bounded by the number of connections. A transfer that stalls times out. */
  readonly #underWay = new Set<Arrival>();

  /** Records the start of a transfer. The caller must call the returned function when it succeeds or fails. */
  begin(key: string): () => void {
    const { promise: over, resolve: end } = resolvable();
    const arrival = { key, over };
    this.#underWay.add(arrival);
    return () => {
      this.#underWay.delete(arrival);
      end();
    };
  }

  /**
   * Resolves when the current transfers of the matching keys have ended, or when `signal` aborts. Returns `undefined`
   * if there are none. Later transfers are ignored, so that a stream of writes can't block the caller for ever.
   */
  ended(matches: (key: string) => boolean, signal?: AbortSignal): Promise<void> | undefined {
    const transfers = [...this.#underWay].filter(({ key }) => matches(key));
    if (transfers.length === 0 || signal?.aborted) return undefined;
    return new Promise((resolve) => {
      const end = (): void => {
        signal?.removeEventListener('abort', end);
        resolve();
      };
      signal?.addEventListener('abort', end);
      void Promise.all(transfers.map(({ over }) => over)).then(end);
    });
  }
}
