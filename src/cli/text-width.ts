import { createRequire } from 'node:module';
import type stringWidth from 'string-width';

/** ASCII, and the symbols that our own output uses. Each takes one column. */
const NARROW = /^[ -~…–✓✗]*$/;

/** A longer character counts as several columns, so that a clipped text's length has a bound. */
const MAX_CHARACTER_LENGTH = 32;

// Both load on demand. Together they cost 40 ms, which is half of a command's start.
let measure: typeof stringWidth | undefined;
let segmenter: Intl.Segmenter | undefined;

/** Counts a text's columns on a terminal. CJK characters and emoji take two, and combining marks take none. */
export function widthOf(text: string): number {
  if (NARROW.test(text)) return text.length;
  measure ??= createRequire(import.meta.url)('string-width').default as typeof stringWidth;
  return measure(text);
}

/** Splits a text into characters as the reader sees them. */
function charactersOf(text: string): Intl.Segments {
  segmenter ??= new Intl.Segmenter();
  return segmenter.segment(text);
}

/** Like `padEnd`, but counts columns. */
export function padded(text: string, width: number): string {
  return text + ' '.repeat(Math.max(0, width - widthOf(text)));
}

/** Returns the start of `text` that fits into `width` columns, and never cuts through a character. */
export function clipped(text: string, width: number): string {
  if (NARROW.test(text)) return text.slice(0, Math.max(0, width));
  let room = width;
  for (const { segment, index } of charactersOf(text)) {
    room -= Math.max(widthOf(segment), Math.ceil(segment.length / MAX_CHARACTER_LENGTH));
    if (room < 0) return text.slice(0, index);
  }
  return text;
}

/** Clips a text that is wider than `width`, and adds an ellipsis after it. */
export function abridged(text: string, width: number): string {
  const start = clipped(text, width);
  return start === text ? text : `${start}…`;
}

/** Splits a word into parts of at most `width` columns. A character that is wider than that stays whole. */
export function partsOf(word: string, width: number): string[] {
  const parts: string[] = [];
  for (let rest = word; rest !== ''; ) {
    const part = clipped(rest, width) || (charactersOf(rest).containing(0)?.segment ?? rest);
    parts.push(part);
    rest = rest.slice(part.length);
  }
  return parts;
}
