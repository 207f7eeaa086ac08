import { parseFlags, parseWhole, UsageError } from '../../../scripts/lib/usage.js';
import { anything } from '../scenarios/anything/anything.js';
import { CORPUS, DRAWN, SOAK_NAMES } from '../scenarios/catalogue.js';
import { rough } from '../scenarios/drawn.js';
import { DEFAULTS, type ManyRuns, POOL_FLAGS, parsePool, parseSeed } from './options.js';
import {
  describeFailed,
  describeProgress,
  describeTotals,
  freshSeed,
  type Job,
  type RunResult,
  seedAfter,
  Totals,
} from './outcome.js';
import { Pool, type PoolOptions } from './pool.js';
import { LinePrinter, ProgressLine } from './timeline.js';

/** Signals that stop a run or a series gracefully. */
export const END_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** Maximum number of failures to print, so that a bug that fails every run doesn't flood the screen. */
const MAX_SHOWN = 20;

interface SeriesOptions {
  readonly pool: PoolOptions;
  /** Number of runs, if known. Shown in the progress line. */
  readonly total?: number;
  readonly failFast?: boolean;
  /** Print nothing, because the caller prints JSON. */
  readonly silent?: boolean;
  /** No new runs start after this many real milliseconds. */
  readonly budgetMs?: number;
  /** Maximum number of failures to print. Defaults to `MAX_SHOWN`. */
  readonly maxShown?: number;
}

interface SeriesResult {
  readonly totals: Totals;
  /** True if a signal stopped the series early. */
  readonly isInterrupted: boolean;
}

/** Runs many jobs and shows the progress. Stops gracefully on a signal. */
async function playSeries(jobs: Iterable<Job>, options: SeriesOptions): Promise<SeriesResult> {
  const { pool: poolOptions, total, failFast = false, silent = false, budgetMs = Number.POSITIVE_INFINITY } = options;
  const totals = new Totals();
  const output = new LinePrinter(process.stdout);
  const progress = new ProgressLine(process.stderr);
  const pool = new Pool(poolOptions);
  let isInterrupted = false;
  const interrupt = (): void => {
    isInterrupted = true;
    pool.stop();
  };
  const failed = (outcome: RunResult): void => {
    progress.clear();
    if (silent || totals.failed > (options.maxShown ?? MAX_SHOWN)) return;
    for (const line of describeFailed(outcome)) output.line(line);
  };
  for (const signal of END_SIGNALS) process.on(signal, interrupt);
  await pool.run(whileWithin(jobs, totals, budgetMs), (outcome) => {
    totals.add(outcome);
    if (outcome.failure !== undefined) failed(outcome);
    if (!silent) progress.show(() => describeProgress(totals, total));
    if (failFast && outcome.failure !== undefined) pool.stop();
  });
  for (const signal of END_SIGNALS) process.off(signal, interrupt);
  progress.clear();
  return { totals, isInterrupted };
}

function* whileWithin(jobs: Iterable<Job>, totals: Totals, budgetMs: number): Generator<Job> {
  for (const job of jobs) {
    if (totals.realMs >= budgetMs) return;
    yield job;
  }
}

/** Runs many seeds of one scenario. Returns true if all runs finished and passed. */
export async function playMany(options: ManyRuns): Promise<boolean> {
  const { scenario, runs, fromSeed = freshSeed(), failFast, json, pool } = options;
  const output = new LinePrinter(process.stdout);
  if (!json) output.line(`${runs} runs of ${scenario} from seed ${fromSeed} on ${pool.workers} workers`);
  const { totals, isInterrupted } = await playSeries(seedsFrom(scenario, fromSeed, runs), {
    pool,
    total: runs,
    failFast,
    silent: json,
  });
  if (json) {
    const { failed, failures, slowest, realMs, runsPerSecond, speed } = totals;
    const figures = { runs: totals.runs, failed, realMs, runsPerSecond, speed, slowest, failures };
    const counts = Object.fromEntries(totals.counts);
    output.line(JSON.stringify({ scenario, fromSeed, isInterrupted, ...figures, counts }));
  } else {
    for (const line of describeTotals(totals)) output.line(line);
  }
  return totals.failed === 0 && !isInterrupted;
}

function* seedsFrom(scenario: string, fromSeed: number, runs: number): Generator<Job> {
  for (let index = 0; index < runs; index++) yield { scenario, seed: seedAfter(fromSeed, index) };
}

/**
 * Runs all scenarios with random seeds until stopped, and prints every failure. Returns true if all invariants held.
 *
 * @throws UsageError if a flag is invalid
 */
export async function soak(args: readonly string[]): Promise<boolean> {
  const { hours, ...values } = parseFlags(args, { hours: { type: 'string' }, ...POOL_FLAGS });
  if (hours !== undefined && (!/^\d{1,4}(\.\d{1,4})?$/.test(hours) || Number(hours) === 0)) {
    throw new UsageError(`invalid --hours ${JSON.stringify(hours)}: expected a positive number, such as 8 or 0.5`);
  }
  const pool = parsePool(values);
  const output = new LinePrinter(process.stdout);
  output.line(
    `running all scenarios on ${pool.workers} workers until Ctrl-C${hours === undefined ? '' : ` or for ${hours} hours`}`,
  );
  const budgetMs = hours === undefined ? Number.POSITIVE_INFINITY : Number(hours) * 3_600_000;
  const { totals } = await playSeries(endlessly(), { pool, budgetMs, maxShown: Number.POSITIVE_INFINITY });
  for (const line of describeTotals(totals)) output.line(line);
  return totals.failed === 0;
}

const isDrawn = (scenario: string): boolean => DRAWN.some(({ name }) => name === scenario);

/**
 * Half of the runs use the randomized scenarios, because they vary most between seeds. The other half cycles through
 * the rest.
 */
function* endlessly(): Generator<Job, never> {
  const drawn = SOAK_NAMES.filter(isDrawn);
  const others = SOAK_NAMES.filter((scenario) => !isDrawn(scenario));
  for (let turn = 0; ; turn++) {
    for (const played of [drawn, others]) {
      const scenario = played[turn % played.length];
      if (scenario !== undefined) yield { scenario, seed: freshSeed() };
    }
  }
}

export const CI_DEFAULTS = { budget: 480, runs: 200 } as const;

/** CI runs one seed of `rough` for this many seeds of `mixed`. */
const MIXED_PER_ROUGH = 10;

/** CI always runs this many new seeds of `anything`, whatever `--runs` says. */
export const CI_ANYTHING_RUNS = 10;

const CI_FLAGS = {
  budget: { type: 'string' },
  runs: { type: 'string' },
  'from-seed': { type: 'string' },
  ...POOL_FLAGS,
} as const;

/**
 * Runs the corpus, then new seeds. Returns true if all runs passed and fit within the time budget.
 *
 * @throws UsageError if a flag is invalid
 */
export async function playCi(args: readonly string[]): Promise<boolean> {
  const {
    budget = String(CI_DEFAULTS.budget),
    runs: count = String(CI_DEFAULTS.runs),
    ...values
  } = parseFlags(args, CI_FLAGS);
  const budgetSeconds = parseWhole('budget', budget, { max: 86_400, what: 'seconds' });
  const runs = parseWhole('runs', count, { max: 10_000_000 });
  const fromSeed = parseSeed('from-seed', values['from-seed']) ?? freshSeed();
  const output = new LinePrinter(process.stdout);
  const { scenario } = DEFAULTS;
  const ofRough = Math.floor(runs / MIXED_PER_ROUGH);
  const total = CORPUS.length + runs + ofRough + CI_ANYTHING_RUNS;
  output.line(
    `${CORPUS.length} runs of the corpus, then ${CI_ANYTHING_RUNS} of ${anything.name}, ${runs} of ${scenario} and ${ofRough} of ${rough.name} from seed ${fromSeed}`,
  );
  const { totals, isInterrupted } = await playSeries(corpusThen(freshRuns(fromSeed, runs)), {
    pool: parsePool(values),
    total,
    budgetMs: budgetSeconds * 1000,
  });
  for (const line of describeTotals(totals)) output.line(line);
  if (totals.runs < total && !isInterrupted) {
    output.line(
      `✗ only ${totals.runs} of ${total} runs finished within ${budgetSeconds} s: the machine or the runs are too slow`,
    );
  }
  return totals.failed === 0 && totals.runs === total;
}

function* corpusThen(fresh: Iterable<Job>): Generator<Job> {
  yield* CORPUS;
  yield* fresh;
}

/** Interleaves `mixed` and `rough`, so that a machine that runs out of time has still covered both. */
function* freshRuns(fromSeed: number, runs: number): Generator<Job> {
  yield* seedsFrom(anything.name, fromSeed, CI_ANYTHING_RUNS);
  for (let count = 1; count <= runs; count++) {
    const seed = seedAfter(fromSeed, count - 1);
    yield { scenario: DEFAULTS.scenario, seed };
    if (count % MIXED_PER_ROUGH === 0) yield { scenario: rough.name, seed };
  }
}
