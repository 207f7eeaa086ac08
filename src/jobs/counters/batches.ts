import { type CallOf, type Increment, type JobOutcome, MAX_CALLS, OVERLOADED } from '../calls.js';

/** Never rejects. After `onStuck`, the key's next batch no longer waits for this one. */
type Run = (call: CallOf<'increment'>, onStuck: () => void) => Promise<JobOutcome>;

interface Waiting {
  readonly steps: CallOf<'increment'>['steps'];
  readonly resolve: (outcome: JobOutcome) => void;
}

/**
 * Runs one batch of increments per key at a time. Increments that arrive meanwhile form the next batch. Each node
 * batches its clients' increments, and the coordinator batches those batches.
 */
export class Batches {
  readonly #run: Run;
  /** The next batch of each key that has a running batch. Holds at most `MAX_CALLS` increments in all. */
  readonly #next = new Map<string, Waiting[]>();
  #steps = 0;

  constructor(run: Run) {
    this.#run = run;
  }

  add({ key, steps }: CallOf<'increment'>): Promise<JobOutcome> {
    if (this.#steps + steps.length > MAX_CALLS) return Promise.resolve(OVERLOADED);
    this.#steps += steps.length;
    return new Promise((resolve) => {
      const next = this.#next.get(key);
      if (next === undefined) void this.#drain(key, [{ steps, resolve }]);
      else next.push({ steps, resolve });
    });
  }

  async #drain(key: string, next: Waiting[]): Promise<void> {
    this.#next.set(key, next);
    // Lets the other increments from the same message join the first batch.
    await undefined;
    while (next.length > 0) await new Promise<void>((goOn) => void this.#decide(key, next.splice(0), goOn));
    this.#next.delete(key);
  }

  async #decide(key: string, batch: readonly Waiting[], goOn: () => void): Promise<void> {
    const all: Increment[] = [];
    for (const { steps } of batch) all.push(...steps);
    const outcome = await this.#run({ kind: 'increment', key, steps: all }, goOn);
    let end = 0;
    for (const { steps, resolve } of batch) {
      resolve(partOf(outcome, end, end + steps.length));
      end += steps.length;
    }
    this.#steps -= end;
    goOn();
  }
}

function partOf(outcome: JobOutcome, start: number, end: number): JobOutcome {
  if (outcome.kind !== 'counted') return outcome;
  const { kind, counts, leftMs, entry } = outcome;
  return { kind, counts: counts.slice(start, end), leftMs, entry };
}
