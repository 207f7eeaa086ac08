import { randomInt } from 'node:crypto';

/** A single run. The same job has the same outcome on any worker, except for the real time it takes. */
export interface Job {
  readonly scenario: string;
  readonly seed: number;
}

/** Why a run failed. Crashes and hangs are reported like violations of a protocol invariant. */
interface Failure {
  readonly invariant: string;
  /** Milliseconds since the simulation started, if known. */
  readonly atMs: number | undefined;
  readonly detail: string;
}

/** The result of a run. A run that crashed, or that was one of many, has no digest and no events. */
export interface RunResult extends Job {
  readonly failure: Failure | undefined;
  /** SHA-256 of the event log. */
  readonly digest: string | undefined;
  readonly events: number;
  readonly simulatedMs: number;
  readonly realMs: number;
  /** What the scenario counted, such as the keys that its checker excused. */
  readonly counts?: Readonly<Record<string, number>>;
}

/** The sum of a count over all runs, and the number of runs in which it wasn't zero. */
interface CountTotal {
  readonly sum: number;
  readonly runs: number;
}

/** Builds the outcome of a run that crashed or hung, and so could not report its own. */
export function lostOutcome(job: Job, invariant: string, detail: string, realMs: number): RunResult {
  const failure = { invariant, atMs: undefined, detail };
  return { ...job, failure, digest: undefined, events: 0, simulatedMs: 0, realMs };
}

/** Builds the outcome of a run that timed out after `limitMs` of real time. */
export function lateOutcome(job: Job, limitMs: number): RunResult {
  return lostOutcome(job, 'every run finishes in time', `timed out after ${limitMs / 1000} s of real time`, limitMs);
}

export function replayCommand({ scenario, seed }: Job): string {
  return `npm run sim -- --scenario ${scenario} --seed ${seed}`;
}

/** Seeds are unsigned 32-bit integers. */
export const MAX_SEED = 0xffff_ffff;

export function freshSeed(): number {
  return randomInt(MAX_SEED + 1);
}

/** Adds `index` to a seed, wrapping around after `MAX_SEED`. */
export function seedAfter(seed: number, index: number): number {
  return (seed + index) % (MAX_SEED + 1);
}

/** Failures beyond this number are counted but not stored. */
const MAX_FAILURES = 1000;

/** Aggregates the outcomes of many runs. */
export class Totals {
  readonly #startedMs = performance.now();
  readonly #failures: RunResult[] = [];
  /** Number of failed runs per invariant. */
  readonly #byInvariant = new Map<string, number>();
  readonly #counts = new Map<string, CountTotal>();
  #runs = 0;
  #failed = 0;
  #simulatedMs = 0;
  #slowest: RunResult | undefined;

  add(outcome: RunResult): void {
    this.#runs++;
    this.#simulatedMs += outcome.simulatedMs;
    if (this.#slowest === undefined || outcome.realMs > this.#slowest.realMs) this.#slowest = outcome;
    for (const [name, count] of Object.entries(outcome.counts ?? {})) {
      const { sum = 0, runs = 0 } = this.#counts.get(name) ?? {};
      this.#counts.set(name, { sum: sum + count, runs: runs + Number(count > 0) });
    }
    if (outcome.failure === undefined) return;
    this.#failed++;
    const { invariant } = outcome.failure;
    this.#byInvariant.set(invariant, (this.#byInvariant.get(invariant) ?? 0) + 1);
    if (this.#failures.length < MAX_FAILURES) this.#failures.push(outcome);
  }

  get runs(): number {
    return this.#runs;
  }

  get failed(): number {
    return this.#failed;
  }

  get failures(): readonly RunResult[] {
    return this.#failures;
  }

  /** Number of failed runs per invariant. */
  get byInvariant(): ReadonlyMap<string, number> {
    return this.#byInvariant;
  }

  get counts(): ReadonlyMap<string, CountTotal> {
    return this.#counts;
  }

  /** The run that took longest in real time. */
  get slowest(): RunResult | undefined {
    return this.#slowest;
  }

  get realMs(): number {
    return performance.now() - this.#startedMs;
  }

  get runsPerSecond(): number {
    return (1000 * this.#runs) / this.realMs;
  }

  /** Simulated time per unit of real time, summed over all workers. */
  get speed(): number {
    return this.#simulatedMs / this.realMs;
  }
}

export function describeFailure({ invariant, atMs, detail }: Failure): string {
  return `${atMs === undefined ? '' : `${seconds(atMs)}: `}${invariant}: ${detail}`;
}

/** Summarizes a failed run in a series: the first line of the failure, and the command to replay it. */
export function describeFailed(outcome: RunResult): readonly string[] {
  if (outcome.failure === undefined) return [];
  const [first = '', ...more] = describeFailure(outcome.failure).split('\n');
  return [`✗ ${first}${more.length > 0 ? ' …' : ''}`, `    ${replayCommand(outcome)}`];
}

export function describeSpeed({ simulatedMs, realMs }: RunResult): string {
  return `${seconds(simulatedMs)} simulated in ${seconds(realMs)}, ${times(simulatedMs / realMs)} real time`;
}

export function describeProgress(totals: Totals, total: number | undefined): string {
  const runs = total === undefined ? `${totals.runs} runs` : `${totals.runs}/${total} runs`;
  return `${runs}, ${totals.failed} failed, ${totals.runsPerSecond.toFixed(1)} runs/s, ${times(totals.speed)} real time`;
}

export function describeTotals(totals: Totals): readonly string[] {
  const { slowest } = totals;
  const lines = [`${describeProgress(totals, undefined)}, ${seconds(totals.realMs)}`];
  for (const [invariant, runs] of totals.byInvariant) lines.push(`${runs} failed: ${invariant}`);
  for (const [name, { sum, runs }] of totals.counts) lines.push(`${name}: ${sum} in ${runs} runs`);
  if (slowest === undefined) return lines;
  return [...lines, `slowest: ${slowest.scenario}, seed ${slowest.seed}: ${describeSpeed(slowest)}`];
}

export function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(ms < 10_000 ? 3 : 1)} s`;
}

function times(ratio: number): string {
  return `${ratio >= 10 ? Math.round(ratio) : ratio.toFixed(1)}×`;
}

/** `isClean` is false if the process must not be reused, because the failed run may still be active in it. */
export interface Played {
  readonly outcome: RunResult;
  readonly isClean: boolean;
}
