/** One way to get a result. It never rejects, has its own time limit, and stops when the signal aborts. */
type FallbackAttempt<T> = (signal: AbortSignal) => Promise<T>;

interface FallbackRule<T> {
  /** How long the usual way runs alone, in milliseconds. */
  readonly headStartMs: number;
  /** Whether a result makes the other attempt unnecessary. */
  isFinal(result: T): boolean;
  /** Picks the result to report if neither is final. */
  pickFailure(usual: T, fallback: T): T;
}

/**
 * Tries the usual way, and the fallback too if the usual way fails or is slow. A firewall that drops packets looks like
 * a slow line, so the usual way keeps running. The first final result wins, and the other attempt is aborted.
 */
export function withFallback<T>(
  usual: FallbackAttempt<T>,
  fallback: FallbackAttempt<T>,
  rule: FallbackRule<T>,
): Promise<T> {
  return new Promise((resolve) => {
    const stopUsual = new AbortController();
    const stopFallback = new AbortController();
    const finishIfFinal = (result: T, loser: AbortController): T => {
      if (rule.isFinal(result)) {
        loser.abort();
        resolve(result);
      }
      return result;
    };
    let second: Promise<T> | undefined;
    const startFallback = (): Promise<T> => {
      second ??= fallback(stopFallback.signal).then((result) => finishIfFinal(result, stopUsual));
      return second;
    };
    const timer = setTimeout(startFallback, rule.headStartMs).unref();
    void usual(stopUsual.signal).then(async (result) => {
      clearTimeout(timer);
      if (rule.isFinal(result)) finishIfFinal(result, stopFallback);
      else resolve(rule.pickFailure(result, await startFallback()));
    });
  });
}
