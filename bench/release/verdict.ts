import { alignColumns, formatNumber, median } from '../../scripts/lib/figures.js';

/** Two processes of the same build differ by about this factor, however long they are measured. */
const SAME_BUILD = 1.1;

/** One cost, such as CPU per write, of both builds. It is `undefined` for a build that lacks the calls. */
export type Pair = readonly [measured: number | undefined, baseline: number | undefined];

/** The pairs of each row, by its title. */
export type Costs = ReadonlyMap<string, readonly Pair[]>;

export interface Verdict {
  readonly ratio: number;
  /** The range of the ratios without the lowest and the highest sixth. */
  readonly spread: readonly [number, number];
  readonly change: 'WORSE' | 'better' | 'same';
}

/** A cost has changed if five of six pairs say so. Chance alone rarely does that, whatever the shape of the noise. */
export function verdictOn(pairs: readonly Pair[]): Verdict {
  const ratios = pairs
    .map(([measured = Number.NaN, baseline = Number.NaN]) => measured / baseline)
    .sort((a, b) => a - b);
  if (ratios.length === 0 || !ratios.every(Number.isFinite)) throw new RangeError('a cost could not be measured');
  const outliers = Math.floor(ratios.length / 6);
  const low = ratios[outliers] ?? 1;
  const high = ratios.at(-1 - outliers) ?? 1;
  const gain = high < 1 / SAME_BUILD ? 'better' : 'same';
  return { ratio: median(ratios), spread: [low, high], change: low > SAME_BUILD ? 'WORSE' : gain };
}

function isComparable(pairs: readonly Pair[]): boolean {
  return !pairs.flat().includes(undefined);
}

export function hasAnyGrown(costs: Costs): boolean {
  return [...costs.values()].some((pairs) => isComparable(pairs) && verdictOn(pairs).change === 'WORSE');
}

export function renderCosts(costs: Costs, measured: string, baseline: string): string {
  const rows = [...costs].map(([title, pairs]) => {
    const medians = ([0, 1] as const).map((side) => {
      const values = pairs.flatMap((pair) => pair[side] ?? []);
      return values.length === 0 ? 'unsupported' : formatNumber(median(values));
    });
    if (!isComparable(pairs)) return [title, ...medians, '', '', 'not compared'];
    const { ratio, spread, change } = verdictOn(pairs);
    return [title, ...medians, ratio.toFixed(2), spread.map((end) => end.toFixed(2)).join(' to '), change];
  });
  return alignColumns([['cost', measured, baseline, 'ratio', 'spread', ''], ...rows], (column) => column % 5 === 0);
}
