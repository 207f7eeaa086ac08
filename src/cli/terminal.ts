import { widthOf } from './text-width.js';

/** Used for pipes, and for terminals that don't report their width. */
const DEFAULT_COLUMNS = 80;

export function columnsOf({ columns }: { readonly columns: number | undefined }): number {
  return columns || DEFAULT_COLUMNS;
}

/** A quoted command stays on one line, so that it can be pasted. */
export const WORD_OR_COMMAND = /\s*(?:"repram-node [^"]+"\S*|\S+)/g;

/**
 * Breaks text into lines at spaces. A word that is longer than `width` gets its own line, and is never split.
 * `wrap-ansi` won't do: it adds 70 ms to `start --help`, and can't keep a quoted command on one line.
 */
export function wrapped(text: string, width: number, word: RegExp = /\s*\S+/g): string[] {
  return filledLines(text.match(word) ?? [], width);
}

/** Puts as many words on each line as fit. Each word includes the spaces before it. */
export function filledLines(words: readonly string[], width: number): string[] {
  const lines: string[] = [];
  for (const next of words) {
    const last = lines.at(-1);
    if (last !== undefined && widthOf(last + next) <= width) lines[lines.length - 1] = last + next;
    else lines.push(next.trimStart());
  }
  return lines;
}

/** The ANSI codes that turn each style on and off. */
const STYLES = { bold: [1, 22], red: [31, 39], green: [32, 39], yellow: [33, 39] } as const;
type Style = keyof typeof STYLES;

export function styled(style: Style, text: string): string {
  const [on, off] = STYLES[style];
  return `\u001b[${on}m${text}\u001b[${off}m`;
}

/**
 * The states of nodes, clusters and operations, and the event kinds that lead to them. Neutral states have no colour.
 */
const STATES: readonly (readonly [Style, readonly string[]])[] = [
  ['green', ['alive', 'healthy', 'done', 'yes', 'joined', 'returned', 'cleared', 'healing-done']],
  ['yellow', ['suspect', 'silent', 'degraded', 'starting', 'running', 'recovery-started', 'healing-started']],
  ['yellow', ['full', 'stalling', 'disk failing', 'not replicating', 'no report']],
  ['red', ['dead', 'missing', 'no quorum', 'stalled', 'not ready', 'failed', 'no', 'evicted', 'healing-failed']],
];

/** Gives `text` the colour of `state`, if the output shows colours. */
export function colored({ hasColors }: { readonly hasColors?: boolean }, state: string, text: string = state): string {
  const [style] = STATES.find(([, states]) => states.includes(state)) ?? [];
  return hasColors && style !== undefined ? styled(style, text) : text;
}
