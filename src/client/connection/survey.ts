import { isInterruption } from '../errors.js';
import { startTimeout } from '../time.js';
import type { Link } from './link.js';
import { LEAVE_MS, STALE_MS } from './liveness.js';

/** Once the result is clear, the first URL gets this much longer, because the program prefers that node. */
const PREFERRED_MS = 250;

/**
 * Asks all nodes at once for their cluster and enclave, and returns the nodes that have answered. It ends as soon as
 * the remaining nodes can't change the majority. Otherwise they get a second, or twice as long as the first answer took.
 *
 * @param known a node that has just answered
 * @param ended is aborted at the end. If the caller aborts it earlier, the result is empty.
 */
export function survey(
  links: readonly Link[],
  known: Link | undefined,
  timeoutMs: number,
  ended: AbortController,
): Promise<readonly Link[]> {
  const startMs = performance.now();
  const pending = new Set(links.filter((link) => link !== known));
  /** The nodes that have answered or still may, in order. */
  const alive = new Set(links);
  const places = new Tally();
  const count = ({ report }: Link): void => places.add(`${report.clusterId} ${report.enclave}`);
  if (known !== undefined) count(known);
  return new Promise((resolve, reject) => {
    const timers: Partial<Record<'stragglers' | 'preferred', () => void>> = {};
    ended.signal.addEventListener('abort', () => {
      for (const cancel of Object.values(timers)) cancel();
      resolve([]);
    });
    const end = (): void => {
      resolve([...alive].filter((link) => !pending.has(link)));
      ended.abort();
    };
    const update = (): void => {
      const isClear = places.majorityOf(alive.size) !== undefined;
      const [first] = alive;
      if (pending.size === 0 || (isClear && !pending.has(first as Link))) return end();
      const tookMs = performance.now() - startMs;
      if (isClear) timers.preferred ??= startTimeout(PREFERRED_MS, end);
      if (alive.size > pending.size)
        timers.stragglers ??= startTimeout(Math.max(Math.min(LEAVE_MS, timeoutMs / 3) - tookMs, tookMs), end);
    };
    const failed = (error: unknown): false => {
      if (isInterruption(error)) {
        reject(error);
        end();
      }
      return false;
    };
    const ask = async (link: Link): Promise<void> => {
      const hasAnswered = await link.http.askReport(ended.signal, Math.min(timeoutMs, STALE_MS)).catch(failed);
      pending.delete(link);
      if (hasAnswered) count(link);
      else alive.delete(link);
      if (!ended.signal.aborted) update();
    };
    for (const link of pending) void ask(link);
    update();
  });
}

class Tally {
  readonly #counts = new Map<string, number>();
  #leader: { readonly name?: string; readonly count: number } = { count: 0 };

  add(name: string): void {
    const count = (this.#counts.get(name) ?? 0) + 1;
    this.#counts.set(name, count);
    if (count > this.#leader.count) this.#leader = { name, count };
  }

  majorityOf(total: number): string | undefined {
    return 2 * this.#leader.count > total ? this.#leader.name : undefined;
  }
}

/** Returns the name that makes up more than half of `names`. */
export function majorityOf(names: readonly string[]): string | undefined {
  const tally = new Tally();
  for (const name of names) tally.add(name);
  return tally.majorityOf(names.length);
}
