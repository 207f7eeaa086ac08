/** The longest delay of a platform's timer, about 24.8 days. With a longer delay, `setTimeout` fires at once. */
export const MAX_TIMER_MS: number = 2 ** 31 - 1;

/**
 * Calls `task` after any delay, by chaining timers of at most `MAX_TIMER_MS`. Returns a function that cancels it.
 *
 * @param start starts one such timer, and returns a function that cancels it
 */
export function startLongTimer(
  ms: number,
  task: () => void,
  start: (ms: number, task: () => void) => () => void,
): () => void {
  if (ms > MAX_TIMER_MS) {
    let cancel = start(MAX_TIMER_MS, () => {
      cancel = startLongTimer(ms - MAX_TIMER_MS, task, start);
    });
    return () => cancel();
  }
  return start(ms, task);
}
