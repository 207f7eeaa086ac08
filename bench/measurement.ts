import { alignColumns, formatNumber, MACHINE, median } from '../scripts/lib/figures.js';
import type { Kind } from '../scripts/live-wire-compat/cluster/nodes.js';
import type { Generator } from './generator.js';

type Unit = '/s' | 'ms' | 'µs' | 'B' | 'MiB' | '%' | '';

/** A measured quantity: one row of the table. */
export interface Figure {
  readonly id: string;
  readonly title: string;
  readonly unit: Unit;
  readonly better: 'higher' | 'lower';
  /** What repram-node should reach, such as `≥ 1.5× NATS`. */
  readonly target?: string;
  /** The table marks a subject if any of its runs exceeds this. */
  readonly limit?: number;
}

/** The results of one run, by figure id. A figure is missing if it couldn't be measured or timed out. */
export type Sample = Readonly<Record<string, number | undefined>>;

export interface Conditions {
  readonly kind: Kind;
  readonly generator: Generator;
  /** Duration of each load and of the uncounted warm-up before it. */
  readonly loadSeconds: number;
  readonly warmUpSeconds: number;
  readonly idleSeconds: number;
  /** The number of keys to write for the memory figures. */
  readonly keys: number;
  /** The storage cap for the measurements that fill it. */
  readonly capMiB: number;
  readonly evictionTimeoutMs: number;
}

/** Starts the nodes it needs, measures once, and leaves no process behind. */
export interface Measurement {
  readonly id: string;
  readonly title: string;
  figures(conditions: Omit<Conditions, 'kind'>): readonly Figure[];
  run(conditions: Conditions): Promise<Sample>;
}

/** A figure and its values for each subject, in subject order. */
interface FigureRow {
  readonly figure: Figure;
  readonly samples: readonly (readonly number[])[];
  readonly summaries: readonly (SampleSummary | undefined)[];
  /** The first subject's value divided by each other subject's value: the median over the rounds. */
  readonly ratios: readonly (number | undefined)[];
}

export interface MeasurementResult {
  readonly id: string;
  readonly title: string;
  readonly subjects: readonly Subject[];
  readonly rows: readonly FigureRow[];
}

type BenchProgress = (text: string) => void;

/** A system under test: one column of the table. */
export interface Subject {
  readonly label: string;
  /** The command that starts the subject. */
  readonly template: string;
}

export interface MeasurementPlan<S extends Subject> {
  readonly id: string;
  readonly title: string;
  readonly figures: readonly Figure[];
  readonly run: (subject: S) => Promise<Sample>;
}

/** Alternates between the subjects for `runs` rounds, so that noise on the machine affects them all equally. */
export async function runInTurn<S extends Subject>(
  { id, title, figures, run }: MeasurementPlan<S>,
  subjects: readonly S[],
  runs: number,
  progress: BenchProgress,
): Promise<MeasurementResult> {
  const taken: Sample[][] = subjects.map(() => []);
  for (let round = 1; round <= runs; round += 1) {
    for (const [index, subject] of subjects.entries()) {
      progress(`${id}: ${subject.label}, run ${round} of ${runs}`);
      taken[index]?.push(await run(subject));
    }
  }
  const rows = figures.map((figure): FigureRow => {
    const values = taken.map((samplesOfOne) => samplesOfOne.map((sample) => sample[figure.id] ?? Number.NaN));
    const samples = values.map((valuesOfOne) => valuesOfOne.filter(Number.isFinite));
    const [ours = [], ...others] = values;
    const ratios = others.map((theirs) => medianRatio(ours, theirs));
    return { figure, samples, summaries: samples.map(summarise), ratios };
  });
  return { id, title, subjects, rows };
}

/** Divides only values from the same round, because the machine's speed changes between rounds. */
function medianRatio(ours: readonly number[], theirs: readonly number[]): number | undefined {
  const ratios = ours.map((value, round) => value / (theirs[round] ?? Number.NaN));
  return summarise(ratios.filter(Number.isFinite))?.median;
}

interface SampleSummary {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}

function summarise(values: readonly number[]): SampleSummary | undefined {
  if (values.length === 0) return undefined;
  return { median: median(values), min: Math.min(...values), max: Math.max(...values) };
}

/** Renders one row per figure and one column per subject, followed by the ratios and the target. */
export function renderTable({ title, subjects, rows }: MeasurementResult): string {
  const labels = subjects.map(({ label }) => label);
  const hasRatios = rows.some(({ ratios }) => ratios.length > 0);
  const ratioLabels = hasRatios ? labels.slice(1).map((label) => `${labels[0]} ÷ ${label}`) : [];
  const hasTargets = rows.some(({ figure }) => figure.target !== undefined);
  const head = [title, '', ...labels, ...ratioLabels, hasTargets ? 'target' : ''];
  const body = rows.map(({ figure, summaries, ratios }) => [
    figure.title,
    figure.unit,
    ...summaries.map((summary) => (isMiss(figure, summary) ? 'MISS ' : '') + cellOf(summary)),
    ...ratios.map((ratio) => (ratio === undefined ? '' : `${formatNumber(ratio)}×`)),
    figure.target ?? '',
  ]);
  return alignColumns([head, ...body], (column) => column < 2);
}

function isMiss({ limit }: Figure, summary: SampleSummary | undefined): boolean {
  return limit !== undefined && (summary === undefined || summary.max > limit);
}

/** Formats the median, with the range in brackets if the runs differ. */
function cellOf(summary: SampleSummary | undefined): string {
  if (summary === undefined) return 'none';
  const { median, min, max } = summary;
  return min === max ? formatNumber(median) : `${formatNumber(median)} (${formatNumber(min)}–${formatNumber(max)})`;
}

export const REPORT_SCHEMA = 'repram-bench/1';

interface Circumstances {
  readonly startedAt: Date;
  readonly generator: string;
  /** The parsed flags, copied into the report. */
  readonly options: object;
}

export function renderJson(circumstances: Circumstances, results: readonly MeasurementResult[]): string {
  const { startedAt, generator, options } = circumstances;
  const allSubjects = results.flatMap(({ subjects }) => subjects);
  const commands = new Map(allSubjects.map(({ label, template }) => [label, template]));
  const report = {
    schema: REPORT_SCHEMA,
    startedAt: startedAt.toISOString(),
    machine: MACHINE,
    generator,
    options,
    subjects: [...commands].map(([label, command]) => ({ label, command })),
    measurements: results.map(({ id, title, subjects, rows }) => ({
      id,
      title,
      figures: rows.map(({ figure, samples, summaries, ratios }) => ({
        ...figure,
        title: figure.title.trim(),
        ratios: ratios.map((ratio) => ratio ?? null),
        subjects: subjects.map(({ label }, index) => ({
          label,
          median: summaries[index]?.median ?? null,
          samples: samples[index] ?? [],
        })),
      })),
    })),
  };
  return `${JSON.stringify(report, null, 2)}\n`;
}
