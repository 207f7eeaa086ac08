import { parseFlags, parseWhole, runTool, UsageError } from '../../../scripts/lib/usage.js';
import { jobsOf, MEASURED_NAMES, measureAll } from './catalogue.js';
import { Results } from './results.js';
import { renderMarkdown } from './tables.js';
import { brokenBounds, missedTargets } from './targets.js';

interface MeasureOptions {
  /** Cluster sizes, ascending. */
  readonly sizes: readonly number[];
  /** Maximum number of seeds per measurement. */
  readonly maxSeeds: number;
  /** Names of the measurements to run. */
  readonly only: readonly string[];
  readonly workers: number;
  /** Whether to fail if a limit is exceeded or a target is missed. */
  readonly checks: boolean;
  readonly help: boolean;
}

const SIZES = '3,10,30,100,300,1000';
const MOST_SEEDS = 100;

const FLAGS = {
  sizes: { type: 'string' },
  seeds: { type: 'string' },
  only: { type: 'string' },
  workers: { type: 'string' },
  check: { type: 'boolean' },
  help: { type: 'boolean', short: 'h' },
} as const;

const HELP = `npm run sim:measure [-- options]

Measures simulated clusters and prints tables: time to evict, false evictions, time to converge, idle traffic and write
propagation. The same options produce the same tables on every machine.

  --sizes 3,10,30   Cluster sizes (default ${SIZES}, which needs 4 GiB on two cores)
                    False evictions are measured at 10, 50 and 100 nodes, up to the largest size given
  --seeds 3         Maximum seeds per measurement (default 1 to 100, depending on measurement and size)
  --only idle,join  Measurements to run: ${MEASURED_NAMES.join(', ')}
  --workers 2       Number of measurements to run in parallel (default 2)
  --check           Exit with 1 if a limit is exceeded or a target is missed
  -h, --help        Show this help
`;

/** @throws UsageError naming the flag and its allowed values */
function parseOptions(args: readonly string[]): MeasureOptions {
  const values = parseFlags(args, FLAGS);
  return {
    sizes: parseSizes(values.sizes ?? SIZES),
    maxSeeds: parseWhole('seeds', values.seeds ?? String(MOST_SEEDS), { max: MOST_SEEDS }),
    only: parseNames(values.only),
    workers: parseWhole('workers', values.workers ?? '2', { max: 64 }),
    checks: values.check ?? false,
    help: values.help ?? false,
  };
}

function parseSizes(list: string): readonly number[] {
  const sizes = list.split(',').map((text) => parseWhole('sizes', text.trim(), { min: 3, max: 1000 }));
  return [...new Set(sizes)].sort((a, b) => a - b);
}

function parseNames(list: string | undefined): readonly string[] {
  if (list === undefined) return MEASURED_NAMES;
  const names = list.split(',').map((name) => name.trim());
  const unknown = names.find((name) => !MEASURED_NAMES.includes(name));
  if (unknown === undefined) return names;
  throw new UsageError(`invalid --only ${JSON.stringify(unknown)}: expected one of ${MEASURED_NAMES.join(', ')}`);
}

const EXIT_OK = 0;
const EXIT_FAILED = 1;

async function measure(args: readonly string[], options: MeasureOptions): Promise<number> {
  const { sizes, maxSeeds, only, workers, checks } = options;
  const jobs = jobsOf(sizes, { maxSeeds, only });
  let done = 0;
  const measured = await measureAll(jobs, workers, (one, tookMs) => {
    const { name, size, firstSeed, seeds } = one;
    const what = `${name}, ${size} nodes, seeds ${firstSeed}–${firstSeed + seeds - 1}`;
    process.stderr.write(`${++done} of ${jobs.length}: ${what}: ${(tookMs / 1000).toFixed(1)} s\n`);
  });
  const results = new Results(measured, sizes);
  process.stdout.write(renderMarkdown(results, args));
  if (!checks) return EXIT_OK;
  const broken = brokenBounds(results);
  const missed = missedTargets(results);
  for (const line of broken) process.stderr.write(`limit exceeded: ${line}\n`);
  for (const line of missed) process.stderr.write(`target missed: ${line}\n`);
  return broken.length + missed.length === 0 ? EXIT_OK : EXIT_FAILED;
}

async function main(args: readonly string[]): Promise<number> {
  const options = parseOptions(args);
  if (!options.help) return measure(args, options);
  process.stdout.write(HELP);
  return EXIT_OK;
}

await runTool(main);
