import { writeFile } from 'node:fs/promises';
import { MACHINE } from '../scripts/lib/figures.js';
import { runTool, UsageError } from '../scripts/lib/usage.js';
import { type Kind, kindOf, OWN_WORD } from '../scripts/live-wire-compat/cluster/nodes.js';
import { errorText } from '../src/gossip/error.js';
import type { Generator } from './generator.js';
import { autocannonGenerator, isWrkInstalled, wrkGenerator } from './load.js';
import { type MeasurementResult, renderJson, renderTable, runInTurn, type Subject } from './measurement.js';
import {
  type BenchmarkOptions,
  type GeneratorName,
  HELP,
  MEASUREMENTS,
  measurementsOf,
  parseOptions,
} from './options.js';
import { COMPARED, comparison, findSystems, tolerant } from './rivals/comparison.js';

const EXIT_OK = 0;
const EXIT_FAILED = 1;

function generatorOf(name: GeneratorName): Generator {
  if (name === 'autocannon') return autocannonGenerator;
  if (isWrkInstalled()) return wrkGenerator;
  if (name === 'wrk') throw new UsageError('--generator wrk: wrk is not on the PATH');
  return autocannonGenerator;
}

interface BenchReport {
  readonly generator: string;
  readonly subjects: readonly Subject[];
  readonly results: readonly MeasurementResult[];
  /** One message for each failed run. */
  readonly failures: readonly string[];
}

async function measureNodes(options: BenchmarkOptions): Promise<BenchReport> {
  const generator = generatorOf(options.generator);
  const subjects = [OWN_WORD, ...(options.against === undefined ? [] : [options.against])].map(kindOf);
  const conditions = { ...options, generator, evictionTimeoutMs: options.evictionTimeoutSeconds * 1000 };
  introduce(options, generator.name);
  const results: MeasurementResult[] = [];
  for (const { id, title, figures, run } of measurementsOf(options.only)) {
    const plan = { id, title, figures: figures(conditions), run: (kind: Kind) => run({ ...conditions, kind }) };
    const result = await runInTurn(plan, subjects, options.runs, progress);
    results.push(result);
    process.stdout.write(`\n${renderTable(result, subjects)}\n`);
  }
  return { generator: generator.name, subjects, results, failures: [] };
}

async function measureRivals(options: BenchmarkOptions): Promise<BenchReport> {
  const generator = 'plain sockets';
  const { systems, missing } = findSystems(options.only);
  introduce(options, generator);
  for (const program of missing) process.stdout.write(`skipped: ${program} is not on the PATH\n`);
  const failures: string[] = [];
  const plan = tolerant(comparison(options, options.only), ({ label }, error) => {
    const failure = `${label} could not be measured: ${errorText(error)}`;
    failures.push(failure);
    progress(failure);
  });
  const result = await runInTurn(plan, systems, options.runs, progress);
  process.stdout.write(`\n${renderTable(result, systems)}\n`);
  return { generator, subjects: systems, results: [result], failures };
}

function introduce({ runs }: BenchmarkOptions, generator: string): void {
  process.stdout.write(
    `${MACHINE.cores} cores, Node ${MACHINE.node}; load generator: ${generator}; medians of ${runs}, range in brackets\n`,
  );
}

function progress(text: string): void {
  process.stderr.write(`${text}\n`);
}

async function measure(options: BenchmarkOptions): Promise<number> {
  const startedAt = new Date();
  const { results, failures, ...circumstances } = await (options.rivals
    ? measureRivals(options)
    : measureNodes(options));
  if (options.json !== undefined) {
    await writeFile(options.json, renderJson({ startedAt, options, ...circumstances }, results));
  }
  for (const failure of failures) process.stdout.write(`\n${failure}\n`);
  return failures.length === 0 ? EXIT_OK : EXIT_FAILED;
}

async function main(args: readonly string[]): Promise<number> {
  const options = parseOptions(args);
  if (!options.help && !options.list) return measure(options);
  process.stdout.write(options.help ? HELP : listOf(options));
  return EXIT_OK;
}

function listOf({ rivals }: BenchmarkOptions): string {
  if (rivals) return `${COMPARED.join('\n')}\n`;
  return MEASUREMENTS.map(({ id, title }) => `${id.padEnd(10)}${title}\n`).join('');
}

await runTool(main);
process.exit();
