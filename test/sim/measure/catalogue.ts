import { Worker } from 'node:worker_threads';
import { KILLED, SILENT, STOPPED } from './detection.js';
import { HALF_LOST, STALLED, STALLED_TRUSTING, THIRD_LOST } from './false-evictions.js';
import type { Job, Measured } from './results.js';
import { joinFigures, type MeasuredFigures, type Measurement } from './results.js';
import { IDLE, JOIN, LOSSY_WRITE, START, WRITE } from './traffic.js';

const MEASUREMENTS: readonly Measurement[] = [
  START,
  KILLED,
  SILENT,
  STOPPED,
  WRITE,
  LOSSY_WRITE,
  IDLE,
  JOIN,
  HALF_LOST,
  THIRD_LOST,
  STALLED,
  STALLED_TRUSTING,
];

export const MEASURED_NAMES: readonly string[] = MEASUREMENTS.map(({ name }) => name);

/** Seeds per job. Kept small so that progress is visible and the work stays balanced across workers. */
const SEEDS_OF_A_JOB = 5;

interface JobOptions {
  /** Caps the seeds per measurement, to save time. */
  readonly maxSeeds: number;
  /** Names of the measurements to run. */
  readonly only: readonly string[];
}

/** Lists the jobs, slowest first, so that the workers finish at about the same time. */
export function jobsOf(sizes: readonly number[], { maxSeeds, only }: JobOptions): readonly Job[] {
  const largest = Math.max(...sizes);
  return MEASUREMENTS.filter(({ name }) => only.includes(name))
    .flatMap((measurement) => {
      const taken = measurement.sizes?.filter((size) => size <= largest) ?? sizes;
      return taken.flatMap((size) => sharesOf(measurement.name, size, Math.min(measurement.seeds(size), maxSeeds)));
    })
    .sort((a, b) => b.size - a.size);
}

function sharesOf(name: string, size: number, all: number): readonly Job[] {
  return Array.from({ length: Math.ceil(all / SEEDS_OF_A_JOB) }, (_, share) => {
    const firstSeed = 1 + share * SEEDS_OF_A_JOB;
    return { name, size, firstSeed, seeds: Math.min(SEEDS_OF_A_JOB, all + 1 - firstSeed) };
  });
}

/** @throws Error naming the seed, if the event being measured never happens */
export async function measure(job: Job): Promise<Measured> {
  const { name, size, firstSeed, seeds } = job;
  const measurement = MEASUREMENTS.find((other) => other.name === name);
  if (measurement === undefined) throw new Error(`unknown measurement: ${name}`);
  const runs: MeasuredFigures[] = [];
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    try {
      runs.push(await measurement.take(size, seed));
    } catch (error) {
      throw new Error(`${name} with ${size} nodes, seed ${seed}`, { cause: error });
    }
  }
  return { ...job, figures: joinFigures(runs) };
}

/** A cluster of 1,000 nodes has a million member records. A larger young generation would not fit in the CPU caches. */
const LIMITS = { maxOldGenerationSizeMb: 8192, maxYoungGenerationSizeMb: 96 } as const;

/**
 * Runs the jobs in order, `workers` at a time.
 *
 * @param onMeasured called after each job with the real time it took
 */
export async function measureAll(
  jobs: readonly Job[],
  workers: number,
  onMeasured: (measured: Measured, tookMs: number) => void,
): Promise<readonly Measured[]> {
  const queue = jobs[Symbol.iterator]();
  const done: Measured[] = [];
  const work = async (): Promise<void> => {
    for (const job of queue) {
      const startedMs = performance.now();
      const measured = await measureApart(job);
      onMeasured(measured, performance.now() - startedMs);
      done.push(measured);
    }
  };
  await Promise.all(Array.from({ length: workers }, work));
  return done;
}

function measureApart(job: Job): Promise<Measured> {
  return new Promise((resolve, reject) => {
    const worker = new Worker(new URL('worker.js', import.meta.url), { workerData: job, resourceLimits: LIMITS });
    worker.on('message', resolve);
    worker.on('error', reject);
    worker.on('exit', () => reject(new Error(`${job.name} with ${job.size} nodes exited without a result`)));
  });
}
