import { formatNumber, percentile } from '../../../scripts/lib/figures.js';

/** The result of a measurement: for each named figure, one value per sample. */
export type MeasuredFigures = Readonly<Record<string, readonly number[]>>;

/** Concatenates the values of several runs, in run order. */
export function joinFigures(runs: readonly MeasuredFigures[]): MeasuredFigures {
  const joined: Record<string, number[]> = {};
  for (const figures of runs) {
    for (const [name, values] of Object.entries(figures)) joined[name] = [...(joined[name] ?? []), ...values];
  }
  return joined;
}

/** One measured property of a cluster. Each seed runs in its own world. */
export interface Measurement {
  readonly name: string;
  /** Fixed cluster sizes to use instead of the requested ones. Sizes above the largest requested size are skipped. */
  readonly sizes?: readonly number[];
  /** Number of seeds to run (starting at seed 1) for `size` nodes; 0 skips that size. */
  readonly seeds: (size: number) => number;
  /** @throws Error if the event being measured never happens */
  readonly take: (size: number, seed: number) => Promise<MeasuredFigures>;
}

export function formatMs(ms: number): string {
  return ms < 999.5 ? `${formatNumber(ms)} ms` : `${formatNumber(ms / 1000)} s`;
}

export function formatBytes(bytes: number): string {
  return bytes < 1000 ? `${formatNumber(bytes)} B` : `${formatNumber(bytes / 1000)} KB`;
}

/** Rounds down, so that slightly less than 100% never shows as 100%. */
export function formatShare(share: number): string {
  return `${String(Math.floor(share * 1000) / 10)} %`;
}

/** Returns NaN for an empty list. */
export function p99(values: readonly number[]): number {
  return percentile(
    [...values].sort((a, b) => a - b),
    99,
  );
}

/** Returns the largest value, or NaN for an empty list. */
export function worst(values: readonly number[]): number {
  return values.reduce((most, value) => Math.max(most, value), values.length === 0 ? Number.NaN : -Infinity);
}

/** Returns NaN for an empty list. */
export function mean(values: readonly number[]): number {
  return sum(values) / values.length;
}

export function sum(values: readonly number[]): number {
  return values.reduce((all, value) => all + value, 0);
}

/** All measured figures, indexed by measurement name and cluster size. */
export class Results {
  /** The requested cluster sizes, ascending. The by-size tables have one row for each. */
  readonly sizes: readonly number[];
  /** The finished jobs for each measurement and size, in seed order. */
  readonly #shares = new Map<string, Measured[]>();
  readonly #figures = new Map<string, MeasuredFigures>();

  constructor(measured: readonly Measured[], sizes: readonly number[]) {
    this.sizes = [...new Set(sizes)].sort((a, b) => a - b);
    for (const share of [...measured].sort((a, b) => a.firstSeed - b.firstSeed)) {
      const subject = subjectOf(share.name, share.size);
      this.#shares.set(subject, [...(this.#shares.get(subject) ?? []), share]);
    }
    for (const [subject, shares] of this.#shares) {
      this.#figures.set(subject, joinFigures(shares.map(({ figures }) => figures)));
    }
  }

  /** Returns how many seeds a measurement ran with, or 0 if it didn't run. */
  seeds(name: string, size: number): number {
    return (this.#shares.get(subjectOf(name, size)) ?? []).reduce((sum, { seeds }) => sum + seeds, 0);
  }

  /** Returns the values of one figure, or an empty list if it wasn't measured. */
  values(name: string, figure: string, size: number): readonly number[] {
    return this.#figures.get(subjectOf(name, size))?.[figure] ?? [];
  }
}

function subjectOf(name: string, size: number): string {
  return `${name} ${size}`;
}

/** A batch of seeds for one measurement at one cluster size. */
export interface Job {
  readonly name: string;
  readonly size: number;
  readonly firstSeed: number;
  readonly seeds: number;
}

export interface Measured extends Job {
  readonly figures: MeasuredFigures;
}

export interface Table {
  readonly title: string;
  /** Printed below the title. */
  readonly text: string;
  readonly head: readonly string[];
  readonly rows: (results: Results) => readonly (readonly string[])[];
}
