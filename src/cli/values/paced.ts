/** One list travels while the other is being decided. */
const LISTS_AT_ONCE = 2;
const MAX_SIZE = 256;

/** Well below the second in which a vote must finish, because other clients' votes queue behind ours. */
const SLOW_MS = 200;

interface Pace<T> {
  /** Keeps a distant cluster busy, whose calls are always slow. */
  readonly minSize?: number;
  /** How much of a list an item takes. */
  readonly sizeOf?: (item: T) => number;
}

/**
 * Passes the items to `work` in lists, which grow while they are fast and shrink while they are slow. Stops at the first
 * error, and throws it once all lists have ended. If `items` throws, the items before that are still passed on.
 */
export async function forEachList<T>(
  items: AsyncIterable<T>,
  work: (list: readonly T[]) => Promise<void>,
  { minSize = 32, sizeOf = () => 1 }: Pace<T> = {},
): Promise<void> {
  const list = [] as T[];
  const errors = [] as unknown[];
  const running = new Set<Promise<void>>();
  let size = 0;
  let maxSize = minSize;
  const start = async (): Promise<void> => {
    if (running.size === LISTS_AT_ONCE) await Promise.race(running);
    if (errors.length > 0) return;
    const startMs = performance.now();
    const ended: Promise<void> = work(list.splice(0))
      .catch((error: unknown) => void errors.push(error))
      .then(() => {
        running.delete(ended);
        const factor = performance.now() - startMs > SLOW_MS ? 0.7 : 1.25;
        maxSize = Math.min(MAX_SIZE, Math.max(minSize, factor * maxSize));
      });
    running.add(ended);
    // A huge item must not share the line with the next one.
    if (size > LISTS_AT_ONCE * MAX_SIZE) await ended;
    size = 0;
  };
  const inputErrors: unknown[] = [];
  try {
    for await (const item of items) {
      list.push(item);
      size += sizeOf(item);
      if (size >= maxSize) await start();
      if (errors.length > 0) break;
    }
  } catch (error) {
    inputErrors.push(error);
  }
  if (list.length > 0) await start();
  await Promise.all(running);
  for (const error of [...errors, ...inputErrors]) throw error;
}
