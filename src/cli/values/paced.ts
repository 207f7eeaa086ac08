/** Bounds for the calls in flight. The minimum keeps a distant cluster busy, whose calls are always slow. */
const MIN_WIDTH = 64;
const MAX_WIDTH = 512;

/** Well below the second in which a vote must finish, because other clients' votes queue behind ours. */
const SLOW_MS = 200;

/**
 * Calls `work` for each item, with more calls in flight while they are fast, and fewer while they are slow. Stops at the
 * first error, and throws it once all calls have ended.
 */
export async function forEachPaced<T>(items: AsyncIterable<T>, work: (item: T) => Promise<void>): Promise<void> {
  let [width, running] = [MIN_WIDTH, 0];
  let wake = (): void => {};
  const errors: unknown[] = [];
  const nextEnd = () =>
    new Promise<void>((resolve) => {
      wake = resolve;
    });
  const run = async (item: T): Promise<void> => {
    const startMs = performance.now();
    running++;
    await work(item).catch((error: unknown) => errors.push(error));
    running--;
    // In each round trip, the width halves or grows by an eighth.
    const step = performance.now() - startMs > SLOW_MS ? -1 / 2 : 1 / 8;
    width = Math.min(MAX_WIDTH, Math.max(MIN_WIDTH, width + step));
    wake();
  };
  try {
    for await (const item of items) {
      while (running >= width) await nextEnd();
      if (errors.length > 0) break;
      void run(item);
    }
  } finally {
    while (running > 0) await nextEnd();
  }
  if (errors.length > 0) throw errors[0];
}
