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

/** Writes per second between two polls. `counts` has the number of pending and refused writes in that interval. */
export interface Sample {
  readonly quorum: number;
  readonly pending: number;
  readonly received: number;
  readonly counts: { readonly pending: number; readonly refused: number };
}

/** Derives recent write rates from the node's counters. */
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
    const risen = (name: keyof Overview['writes']) => overview.writes[name] - last.writes[name];
    const sample: Sample = {
      quorum: risen('quorum') / seconds,
      pending: risen('pending') / seconds,
      received: risen('received') / seconds,
      counts: { pending: risen('pending'), refused: risen('refused') },
    };
    this.#samples = [...this.#samples, sample].slice(-SAMPLES);
  }
}

/** The note that replaces an empty chart. The page has samples only for the time that it has been open. */
export function idleText(samples: readonly Sample[]): string {
  if (samples.some(({ quorum, pending }) => quorum + pending > 0)) return '';
  return samples.length < SAMPLES ? 'Client writes will appear here' : 'No client writes';
}

const BAR = 4;
const HEIGHT = 44;

/** Shows this node's writes over the last two minutes, and its storage and memory usage. */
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

  show({ storage, memory_bytes: memory, writes }: Overview, rates: Rates): void {
    const { samples } = rates;
    const last = samples.at(-1);
    this.#drawChart(samples);
    setText(byId('idle'), idleText(samples));
    const rate = (value = 0) => `${count(value)}/s`;
    setText(byId('rate-201'), rate(last?.quorum));
    setText(byId('rate-202'), rate(last?.pending));
    setText(byId('rate-in'), rate(last?.received));
    setText(byId('total-201'), count(writes.quorum));
    setText(byId('total-202'), count(writes.pending));
    setText(byId('total-in'), count(writes.received));
    setText(byId('held-keys'), count(storage.keys));
    const limit = storage.max_bytes === null ? '' : ` of ${bytes(storage.max_bytes)}`;
    setText(byId('held-bytes'), bytes(storage.bytes) + limit);
    setText(byId('memory'), bytes(memory));
  }

  /** Draws the newest sample on the right, with the 202 responses stacked on top of the 201 responses. */
  #drawChart(samples: readonly Sample[]): void {
    const most = Math.max(1, ...samples.map(({ quorum, pending }) => quorum + pending));
    const first = SAMPLES - samples.length;
    const bar = (index: number, from: number, to: number) =>
      to === from ? '' : `M${(first + index) * BAR} ${y(from)}h${BAR - 1}V${y(to)}h${1 - BAR}z`;
    const y = (value: number) => (HEIGHT * (1 - value / most)).toFixed(1);
    set(this.#good, { d: samples.map(({ quorum }, index) => bar(index, 0, quorum)).join('') });
    set(this.#bad, { d: samples.map(({ quorum, pending }, index) => bar(index, quorum, quorum + pending)).join('') });
  }
}
