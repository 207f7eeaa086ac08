import type { Overview } from '../api/status/overview-json.js';
import { byId, Keyed, set, setText, svg } from './dom.js';
import { bytes, count, storageText } from './format.js';

/** Number of samples to keep, which covers two minutes. */
export const SAMPLES = 60;

/**
 * Minimum time that a sample covers. The page polls early after an event, which would otherwise produce very short
 * samples.
 */
const MIN_SECONDS = 1.5;

const KINDS = ['reads', 'writes', 'counters', 'queues'] as const;
/** These calls also count under their kind. */
const FAULTS = ['pending', 'failed'] as const;
const ROWS = [...KINDS, ...FAULTS, 'received'] as const;

type Figures = Readonly<Record<(typeof ROWS)[number], number>>;

/** Calls per second between two polls. `counts` has the number of pending and refused writes in that interval. */
export interface Sample extends Figures {
  readonly counts: { readonly pending: number; readonly refused: number };
}

function totalsOf({
  calls,
  writes: { pending, refused, received },
}: Overview): Figures & Record<'refused' | 'full', number> {
  return { ...calls, pending, refused, received };
}

function callsIn({ reads, writes, counters, queues }: Sample): number {
  return reads + writes + counters + queues;
}

/** Derives recent call rates from the node's counters. */
export class Rates {
  #last: Overview | undefined;
  #samples: readonly Sample[] = [];

  get samples(): readonly Sample[] {
    return this.#samples;
  }

  get recent(): { readonly pending: number; readonly refused: number } {
    const sum = (name: 'pending' | 'refused') => this.#samples.reduce((all, { counts }) => all + counts[name], 0);
    return { pending: sum('pending'), refused: sum('refused') };
  }

  /** Clears the samples if the node has restarted or been replaced, since its counters then start from zero. */
  add(overview: Overview): void {
    const last = this.#last;
    const isSame = last !== undefined && overview.node_id === last.node_id && overview.uptime_ms >= last.uptime_ms;
    if (!isSame) {
      this.#last = overview;
      this.#samples = [];
      return;
    }
    const seconds = (overview.uptime_ms - last.uptime_ms) / 1000;
    if (seconds < MIN_SECONDS) return;
    this.#last = overview;
    const before = totalsOf(last);
    const now = totalsOf(overview);
    const risen = (name: keyof typeof now): number => now[name] - before[name];
    const sample: Sample = {
      ...(Object.fromEntries(ROWS.map((row) => [row, risen(row) / seconds])) as Figures),
      // A plain write to a full node counts in both.
      counts: { pending: risen('pending'), refused: Math.max(risen('refused'), risen('full')) },
    };
    this.#samples = [...this.#samples, sample].slice(-SAMPLES);
  }
}

/** The note that replaces an empty chart. The page has samples only for the time that it has been open. */
export function idleText(samples: readonly Sample[]): string {
  if (samples.some((sample) => callsIn(sample) > 0)) return '';
  return samples.length < SAMPLES ? 'Client calls will appear here' : 'No client calls';
}

const BAR = 4;
const HEIGHT = 60;
/** The height of a row of marks below the bars. */
const MARK = 5;

/**
 * Returns the chart's SVG paths, with the newest sample on the right. The kinds of calls are stacked. Pending and failed
 * calls get a mark below their bar, so that even one in thousands shows.
 */
export function chartOf(samples: readonly Sample[]): readonly (readonly [row: string, path: string])[] {
  const scale = HEIGHT / Math.max(1, ...samples.map(callsIn));
  const pathOf = (row: keyof Figures, spanOf: (sample: Sample) => readonly [bottom: number, height: number]) => {
    const boxes = samples.map((sample, index) => {
      const [bottom, height] = spanOf(sample).map((value) => value.toFixed(1));
      const x = (SAMPLES - samples.length + index) * BAR;
      return sample[row] > 0 ? `M${x} ${bottom}h${BAR - 1}v-${height}h${1 - BAR}z` : '';
    });
    return [row, boxes.join('')] as const;
  };
  const below = (sample: Sample, at: number) => KINDS.slice(0, at).reduce((sum, kind) => sum + sample[kind], 0);
  return [
    ...KINDS.map((kind, at) => pathOf(kind, (sample) => [HEIGHT - below(sample, at) * scale, sample[kind] * scale])),
    ...FAULTS.map((fault, at) => pathOf(fault, () => [HEIGHT + (at + 1) * MARK, MARK - 1])),
  ];
}

/** Shows this node's calls over the last two minutes, and its storage and memory usage. */
export class UsagePanel {
  readonly #paths: Keyed<SVGPathElement>;

  constructor() {
    const chart = svg('svg', {
      viewBox: `0 0 ${SAMPLES * BAR} ${HEIGHT + FAULTS.length * MARK}`,
      preserveAspectRatio: 'none',
      'aria-hidden': 'true',
    });
    this.#paths = new Keyed(chart, (row) => svg('path', { class: row }));
    byId('chart').append(chart);
  }

  show(overview: Overview, rates: Rates): void {
    const { storage, memory_bytes: memory, contents } = overview;
    const { samples } = rates;
    const last = samples.at(-1);
    this.#paths.show(
      chartOf(samples),
      ([row]) => row,
      (path, [, d]) => set(path, { d }),
    );
    setText(byId('idle'), idleText(samples));
    const totals = totalsOf(overview);
    for (const row of ROWS) {
      setText(byId(`rate-${row}`), `${count(last?.[row] ?? 0)}/s`);
      setText(byId(`total-${row}`), count(totals[row]));
    }
    setText(byId('contents'), storage.bytes > 0 ? contents : '');
    setText(byId('held-keys'), count(storage.keys));
    setText(byId('held-bytes'), storageText(storage));
    setText(byId('memory'), bytes(memory));
  }
}
