import type { Overview, OverviewNode } from '../api/status/overview-json.js';
import { printable } from '../basics/text.js';

const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'] as const;

/** Each with its length in seconds. */
const TIME_UNITS = [
  ['d', 86_400],
  ['h', 3600],
  ['min', 60],
  ['s', 1],
] as const;

const number = new Intl.NumberFormat('en', { maximumFractionDigits: 1 });

const { compare } = new Intl.Collator('en', { numeric: true });

/** Natural sort order: `n2` comes before `n10`. */
export function inOrder(a: { readonly id: string }, b: { readonly id: string }): number {
  return compare(a.id, b.id);
}

export function count(value: number): string {
  return number.format(value);
}

export function bytes(value: number): string {
  const power = value < 1 ? 0 : Math.min(UNITS.length - 1, Math.floor(Math.log2(value) / 10));
  return `${number.format(value / 1024 ** power)} ${UNITS[power]}`;
}

/** Can only wrap before the limit. */
export function storageText({ bytes: used, max_bytes: max }: Overview['storage']): string {
  return [bytes(used), ...(max === null ? [] : [`of ${bytes(max)}`])].map(unbroken).join(' ');
}

export function milliseconds(ms: number | undefined): string {
  return ms === undefined ? '' : `${count(ms < 10 ? ms : Math.round(ms))} ms`;
}

/** Uses the largest unit that fits twice, and the next unit for the rest: `100 s`, `3 min`, `2 h 59 min`. */
export function duration(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000));
  const [large, small] = TIME_UNITS.filter(([, size]) => seconds >= 2 * size);
  if (large === undefined || small === undefined) return `${seconds} s`;
  const rest = Math.floor((seconds % large[1]) / small[1]);
  return `${Math.floor(seconds / large[1])} ${large[0]}${rest === 0 ? '' : ` ${rest} ${small[0]}`}`;
}

export function timeOfDay(ms: number): string {
  return new Date(ms).toLocaleTimeString('en-GB');
}

function unbroken(text: string): string {
  return text.replaceAll(' ', '\u00a0');
}

/** No-break spaces keep each fact on one line. */
export function factsText(facts: readonly string[]): string {
  return printable(facts.map(unbroken).join('\u00a0· '));
}

/** `a`, `a and b`, `a, b and c`, `a, b and 4 more`. */
export function names(ids: readonly string[]): string {
  const shown = ids.length > 3 ? [...ids.slice(0, 2), `${ids.length - 2} more`] : ids;
  return shown.length < 2 ? shown.join() : `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}`;
}

/** Shortens text to `length` characters by cutting out the middle, since ids usually differ at the start or the end. */
export function shortened(text: string, length: number): string {
  const characters = [...text];
  if (characters.length <= length) return text;
  const end = Math.floor((length - 1) / 2);
  return `${characters.slice(0, length - 1 - end).join('')}…${end === 0 ? '' : characters.slice(-end).join('')}`;
}

/** Describes a node's state for the table and for its tooltip in the diagram. */
export function stateText({
  state,
  self,
  problems = [],
  failed_probes: failed,
  last_heard_ms: silentMs,
  since_ms: sinceMs = 0,
}: OverviewNode): string {
  switch (state) {
    case 'alive':
      return [...(self ? ['this node'] : []), ...problems].join(', ') || 'alive';
    case 'suspect':
      return failed === 0 ? 'not responding' : `suspect, ${failed} failed ${failed === 1 ? 'probe' : 'probes'}`;
    case 'dead':
      return silentMs || sinceMs ? `dead, silent for ${duration(silentMs ?? sinceMs)}` : 'dead';
    case 'left':
      return `left ${duration(sinceMs)} ago`;
    case 'removed':
      return self ? 'this node, removed' : `removed ${duration(sinceMs)} ago`;
  }
}

export function transientText({ parent, isAdrift, node }: Transient): string {
  const who = node ? `${stateText(node)}, ` : '';
  if (parent === undefined) return `${who}looking for a node to attach to`;
  return isAdrift ? `${who}was attached to ${parent}` : `${who}attached to ${parent}`;
}

/** A node that accepts no inbound connections and is attached to a parent. */
export interface Transient {
  readonly id: string;
  readonly isSelf: boolean;
  /** Only set for this node, because nobody can ask another transient how it is doing. */
  readonly node?: OverviewNode | undefined;
  /** The last known parent, if any. */
  readonly parent: string | undefined;
  /** True if its parent is gone and no other node has reported it as a child yet. */
  readonly isAdrift: boolean;
}
