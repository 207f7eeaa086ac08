import type { ClusterClock } from '../../ports/cluster-clock.js';
import { type CallOf, type Increment, type JobOutcome, LATE, MAX_CALLS, OVERLOADED, REFUSALS } from '../calls.js';

/** Never rejects. */
type Run = (call: CallOf<'increment'>) => Promise<JobOutcome>;

interface Waiting {
  readonly steps: CallOf<'increment'>['steps'];
  readonly untilMs: number | undefined;
  readonly resolve: (outcome: JobOutcome) => void;
}

/**
 * Runs one batch of increments per key at a time. Increments that arrive meanwhile form the next batch. Each node
 * batches its clients' increments, and the coordinator batches those batches.
 */
export class Batches {
  readonly #clock: ClusterClock;
  readonly #run: Run;
  /** The next batch of each key that has a running batch. Holds at most `MAX_CALLS` increments in all. */
  readonly #next = new Map<string, Waiting[]>();
  #steps = 0;

  constructor(clock: ClusterClock, run: Run) {
    this.#clock = clock;
    this.#run = run;
  }

  add({ key, steps, untilMs }: CallOf<'increment'>): Promise<JobOutcome> {
    if (this.#steps + steps.length > MAX_CALLS) return Promise.resolve(OVERLOADED);
    this.#steps += steps.length;
    return new Promise((resolve) => {
      const next = this.#next.get(key);
      if (next === undefined) void this.#drain(key, [{ steps, untilMs, resolve }]);
      else next.push({ steps, untilMs, resolve });
    });
  }

  async #drain(key: string, next: Waiting[]): Promise<void> {
    this.#next.set(key, next);
    // Lets the other increments from the same message join the first batch.
    await undefined;
    let lastMs = 0;
    let usualMs = 0;
    while (next.length > 0) {
      const startMs = this.#clock.monotonicMs();
      await this.#decide(key, this.#inTime(next.splice(0), usualMs));
      const tookMs = this.#clock.monotonicMs() - startMs;
      // One slow batch says little about the next.
      usualMs = Math.min(lastMs, tookMs);
      lastMs = tookMs;
    }
    this.#next.delete(key);
  }

  /**
   * Refuses the calls that would make the whole batch late. A deadline is checked about halfway through a batch. The call
   * with the most time always gets its try.
   */
  #inTime(waiting: readonly Waiting[], batchMs: number): readonly Waiting[] {
    const nowMs = this.#clock.clusterMs();
    const latestMs = waiting.reduce((ms, { untilMs = Number.POSITIVE_INFINITY }) => Math.max(ms, untilMs), nowMs);
    return this.#withoutLate(waiting, Math.min(nowMs + batchMs / 2, latestMs) - 1);
  }

  /** A batch uses the earliest deadline of its calls. If it is late, it retries the calls that still have time. */
  async #decide(key: string, waiting: readonly Waiting[]): Promise<void> {
    let batch = waiting;
    while (batch.length > 0) {
      const call = merged(key, batch);
      const startMs = this.#clock.monotonicMs();
      const outcome = await this.#run(call);
      const isLate = outcome.kind === 'late' || (outcome.kind === 'declined' && this.#clock.isPast(call.untilMs));
      if (!isLate || call.untilMs === undefined) return this.#answer(batch, outcome);
      const neededMs = 2 * (this.#clock.monotonicMs() - startMs);
      batch = this.#withoutLate(batch, Math.max(call.untilMs, this.#clock.clusterMs() + neededMs));
    }
  }

  #withoutLate(batch: readonly Waiting[], pastMs: number): readonly Waiting[] {
    const isLate = ({ untilMs }: Waiting): boolean => untilMs !== undefined && untilMs <= pastMs;
    if (!batch.some(isLate)) return batch;
    this.#answer(batch.filter(isLate), LATE);
    return batch.filter((waiting) => !isLate(waiting));
  }

  #answer(batch: readonly Waiting[], outcome: JobOutcome): void {
    let end = 0;
    for (const { steps, resolve } of batch) {
      resolve(partOf(outcome, end, end + steps.length));
      end += steps.length;
    }
    this.#steps -= end;
  }
}

function merged(key: string, batch: readonly Waiting[]): CallOf<'increment'> {
  const steps: Increment[] = [];
  let untilMs: number | undefined;
  for (const waiting of batch) {
    steps.push(...waiting.steps);
    if (waiting.untilMs !== undefined) untilMs = Math.min(untilMs ?? waiting.untilMs, waiting.untilMs);
  }
  return { kind: 'increment', key, steps, untilMs };
}

function partOf(outcome: JobOutcome, start: number, end: number): JobOutcome {
  if (outcome.kind !== 'counted') return outcome;
  const { kind, leftMs, entry } = outcome;
  const counts = outcome.counts.slice(start, end);
  if (counts.every(({ refusal }) => refusal === REFUSALS.notANumber)) return { kind: 'not-a-number' };
  return { kind, counts, leftMs, entry };
}
