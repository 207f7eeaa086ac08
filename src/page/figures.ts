import type { Overview } from '../node/status/overview-json.js';
import { byId, set, setText, svg } from './dom.js';
import { bytes, count } from './format.js';

/** Number of samples to keep, which covers two minutes. */
export const SAMPLES = 60;

/**
 * Minimum time that a sample covers. The page polls early after an event, which would otherwise produce very short
 * samples.
 */
const MIN_SECONDS = 1.5;

const ROWS = ['reads', 'writes', 'counters', 'queues', 'pending', 'failed', 'received'] as const;

type Figures = Readonly<Record<(typeof ROWS)[number], number>>;

/** Calls per second between two polls. `counts` has the number of pending and refused writes in that interval. */
export interface Sample extends Figures {
  readonly counts: { readonly pending: number; readonly refused: number };
}

/** Behind a proxy, an earlier release may answer. It only counts plain writes. */
function totalsOf({
  calls,
  writes: { quorum, pending, refused, received },
}: Overview): Figures & Record<'refused' | 'full', number> {
  const earlier = { reads: 0, writes: quorum + pending + refused, counters: 0, queues: 0, failed: refused, full: 0 };
  return { ...(calls ?? earlier), pending, refused, received };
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
    const [before, now] = [totalsOf(last), totalsOf(overview)];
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
const HEIGHT = 44;

/** Shows this node's calls over the last two minutes, and its storage and memory usage. */
export class UsagePanel {
  readonly #chart = byId('chart');
  readonly #good = svg('path', { class: 'quorum' });
  readonly #bad = svg('path', { class: 'pending' });

  constructor() {
    const chart = svg('svg', {
      viewBox: `0 0 ${SAMPLES * BAR} ${HEIGHT}`,
      preserveAspectRatio: 'none',
      'aria-hidden': 'true',
    });
    chart.append(this.#good, this.#bad);
    this.#chart.append(chart);
  }

  show(overview: Overview, rates: Rates): void {
    const { storage, memory_bytes: memory, contents = '' } = overview;
    const { samples } = rates;
    const last = samples.at(-1);
    this.#drawChart(samples);
    setText(byId('idle'), idleText(samples));
    const totals = totalsOf(overview);
    for (const row of ROWS) {
      setText(byId(`rate-${row}`), `${count(last?.[row] ?? 0)}/s`);
      setText(byId(`total-${row}`), count(totals[row]));
    }
    setText(byId('contents'), storage.bytes > 0 ? contents : '');
    setText(byId('held-keys'), count(storage.keys));
    const limit = storage.max_bytes === null ? '' : ` of ${bytes(storage.max_bytes)}`;
    setText(byId('held-bytes'), bytes(storage.bytes) + limit);
    setText(byId('memory'), bytes(memory));
  }

  /** Draws the newest sample on the right, with the pending and failed calls on top. */
  #drawChart(samples: readonly Sample[]): void {
    const most = Math.max(1, ...samples.map(callsIn));
    const first = SAMPLES - samples.length;
    const bar = (index: number, from: number, to: number) =>
      to === from ? '' : `M${(first + index) * BAR} ${y(from)}h${BAR - 1}V${y(to)}h${1 - BAR}z`;
    const y = (value: number) => (HEIGHT * (1 - value / most)).toFixed(1);
    const good = (sample: Sample): number => Math.max(0, callsIn(sample) - sample.pending - sample.failed);
    set(this.#good, { d: samples.map((sample, index) => bar(index, 0, good(sample))).join('') });
    set(this.#bad, { d: samples.map((sample, index) => bar(index, good(sample), callsIn(sample))).join('') });
  }
}
