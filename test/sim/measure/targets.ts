import { formatNumber, median } from '../../../scripts/lib/figures.js';
import { SEEDS } from './false-evictions.js';
import type { Table } from './results.js';
import { formatBytes, formatMs, formatShare, mean, p99, type Results, sum, worst } from './results.js';

/**
 * A limit that a figure must stay within at every cluster size. Limits are loose enough that only a protocol change
 * exceeds them.
 */
interface Bound {
  readonly title: string;
  readonly name: string;
  readonly figure: string;
  readonly of: (values: readonly number[]) => number;
  readonly atMost: (size: number) => number;
  readonly format: (value: number) => string;
}

/** Limit for an idle node's traffic at any cluster size, in bytes per second. */
const MOST_IDLE_BYTES = 10_000;

/**
 * Limit for an idle node's message bodies, in bytes per second. At any cluster size, probes use 600 and digests about
 * 30.
 */
const IDLE_BODY_BYTES = 1000;

const BOUNDS: readonly Bound[] = [
  { title: 'start', name: 'start', figure: 'allMs', of: worst, atMost: () => 2000, format: formatMs },
  {
    title: 'join: listed by all',
    name: 'join',
    figure: 'knownToAllMs',
    of: worst,
    atMost: () => 2000,
    format: formatMs,
  },
  {
    title: 'join: extra messages',
    name: 'join',
    figure: 'messages',
    of: worst,
    atMost: (size) => 400 + 10 * size,
    format: formatNumber,
  },
  {
    title: 'idle messages',
    name: 'idle',
    figure: 'messages',
    of: worst,
    atMost: () => 3,
    format: formatNumber,
  },
  { title: 'idle bytes', name: 'idle', figure: 'bytes', of: worst, atMost: () => IDLE_BODY_BYTES, format: formatBytes },
  {
    title: 'idle bytes into a node, with HTTP headers',
    name: 'idle',
    figure: 'in',
    of: worst,
    atMost: () => MOST_IDLE_BYTES,
    format: formatBytes,
  },
  {
    title: 'idle bytes out of a node, with HTTP headers',
    name: 'idle',
    figure: 'out',
    of: worst,
    atMost: () => MOST_IDLE_BYTES,
    format: formatBytes,
  },
  {
    title: 'replicas not reached',
    name: 'write',
    figure: 'reached',
    of: (values) => 1 - mean(values),
    atMost: () => 0.02,
    format: formatShare,
  },
  {
    title: 'healthy nodes evicted while other nodes stall',
    name: 'stalled',
    figure: 'healthyAtHealthy',
    of: worst,
    atMost: () => 0,
    format: formatNumber,
  },
];

/** Returns one line for each exceeded limit. */
export function brokenBounds(results: Results): readonly string[] {
  return BOUNDS.flatMap(({ title, name, figure, of, atMost, format }) =>
    results.sizes.flatMap((size) => {
      const values = results.values(name, figure, size);
      if (values.length === 0 || of(values) <= atMost(size)) return [];
      return [`${title}, ${size} nodes: ${format(of(values))} (limit ${format(atMost(size))})`];
    }),
  );
}

/** A design goal, expressed as an upper limit. */
interface DesignGoal {
  readonly what: string;
  /** Returns the figure to compare with the target, or undefined if it wasn't measured. */
  readonly of: (results: Results) => number | undefined;
  /**
   * The measurement and cluster size that this target depends on. Until all of its seeds have run, the target is only
   * reported as met "so far".
   */
  readonly wants?: { readonly name: string; readonly size: number };
  readonly atMost: number;
  readonly format: (value: number) => string;
}

/** Takes the worst value across all cluster sizes. */
function overSizes(
  name: string,
  figure: string,
  of: (values: readonly number[]) => number,
): (results: Results) => number | undefined {
  return (results) => {
    const all = results.sizes.map((size) => results.values(name, figure, size)).filter(({ length }) => length > 0);
    return all.length === 0 ? undefined : Math.max(...all.map(of));
  };
}

function at(
  size: number,
  name: string,
  figure: string,
  of: (values: readonly number[]) => number,
): (results: Results) => number | undefined {
  return (results) => {
    const values = results.values(name, figure, size);
    return values.length === 0 ? undefined : of(values);
  };
}

/**
 * Returns the ratio of false evictions with local health on to those with it off. Returns `undefined` if there were
 * none with it off.
 */
function shareOfTrusting(results: Results): number | undefined {
  const inARun = (name: string): number => sum(results.values(name, 'all', 100)) / results.seeds(name, 100);
  const without = inARun('stalled-trusting');
  return without > 0 ? inARun('stalled') / without : undefined;
}

function ofHealthy(results: Results): number | undefined {
  if (results.seeds('stalled', 100) === 0) return undefined;
  return sum(['healthyAtHealthy', 'healthyAtFaulty'].flatMap((kind) => results.values('stalled', kind, 100)));
}

const TARGETS: readonly DesignGoal[] = [
  {
    what: 'time until all nodes evict a killed node, p99 at every size',
    of: overSizes('killed', 'lastMs', p99),
    atMost: 4000,
    format: formatMs,
  },
  {
    what: 'time until all nodes evict a silent node, p99 at every size',
    of: overSizes('silent', 'lastMs', p99),
    atMost: 10_000,
    format: formatMs,
  },
  {
    what: 'time until all nodes evict a stopped node, p99 at every size',
    of: overSizes('stopped', 'lastMs', p99),
    atMost: 10_000,
    format: formatMs,
  },
  {
    what: 'false evictions in 60 s at 50 % loss, 10 nodes',
    of: at(10, 'half-lost', 'all', sum),
    wants: { name: 'half-lost', size: 10 },
    atMost: 0,
    format: formatNumber,
  },
  {
    what: 'false evictions in 10 min at 30 % loss, 50 nodes',
    of: at(50, 'third-lost', 'all', sum),
    wants: { name: 'third-lost', size: 50 },
    atMost: 0,
    format: formatNumber,
  },
  {
    what: 'time until all nodes evict a killed node at 30 % loss, worst seed',
    of: at(50, 'third-lost', 'killedMs', worst),
    wants: { name: 'third-lost', size: 50 },
    atMost: 30_000,
    format: formatMs,
  },
  {
    what: 'time until all nodes evict a silent node at 30 % loss, worst seed',
    of: at(50, 'third-lost', 'silentMs', worst),
    wants: { name: 'third-lost', size: 50 },
    atMost: 30_000,
    format: formatMs,
  },
  {
    what: 'false evictions with 4 of 100 nodes stalled, relative to runs without local health',
    of: shareOfTrusting,
    wants: { name: 'stalled', size: 100 },
    atMost: 0.02,
    format: formatShare,
  },
  {
    what: 'evictions of healthy nodes with 4 of 100 nodes stalled',
    of: ofHealthy,
    wants: { name: 'stalled', size: 100 },
    atMost: 0,
    format: formatNumber,
  },
  {
    what: 'idle bytes per second into the median node, with HTTP headers, at every size',
    of: overSizes('idle', 'in', median),
    atMost: 2000,
    format: formatBytes,
  },
  {
    what: 'idle bytes per second out of the median node, with HTTP headers, at every size',
    of: overSizes('idle', 'out', median),
    atMost: 2000,
    format: formatBytes,
  },
];

/** Returns one line for each target that was measured and missed. */
export function missedTargets(results: Results): readonly string[] {
  return TARGETS.flatMap(({ what, of, atMost, format }) => {
    const value = of(results);
    return value === undefined || value <= atMost
      ? []
      : [`${what}: ${format(value)} (target: at most ${format(atMost)})`];
  });
}

export const TARGETS_MET: Table = {
  title: 'Targets',
  text: `The design targets and the measured results. *So far* means that fewer seeds were run than the target requires. The
tables below have the details.`,
  head: ['target', 'at most', 'measured', 'seeds', 'met'],
  rows: (results) =>
    TARGETS.map((target) => {
      const { what, of, wants, atMost, format } = target;
      const value = of(results);
      if (value === undefined) return [what, format(atMost), '–', '–', '–'];
      const seeds = wants === undefined ? '' : `${results.seeds(wants.name, wants.size)} of ${SEEDS}`;
      return [what, format(atMost), format(value), seeds, verdictOf(target, value, results)];
    }),
};

function verdictOf({ wants, atMost }: DesignGoal, value: number, results: Results): string {
  if (value > atMost) return '**no**';
  return wants === undefined || results.seeds(wants.name, wants.size) >= SEEDS ? 'yes' : 'so far';
}
