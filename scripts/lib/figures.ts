import { cpus, totalmem } from 'node:os';

/** Describes this machine for reports. */
export const MACHINE = {
  cores: cpus().length,
  memoryMiB: Math.round(totalmem() / 2 ** 20),
  node: process.versions.node,
} as const;

/** Returns the median, or NaN for an empty list. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length / 2;
  const upper = sorted[Math.floor(middle)] ?? Number.NaN;
  const lower = sorted[Math.ceil(middle) - 1] ?? Number.NaN;
  return (lower + upper) / 2;
}

/**
 * Returns the nearest-rank percentile: the smallest value that is at least as large as `percent` % of all values.
 * Returns NaN for an empty list.
 *
 * @param sorted values in ascending order
 * @param percent greater than 0 and at most 100
 */
export function percentile(sorted: ArrayLike<number>, percent: number): number {
  const rank = Math.ceil((percent / 100) * sorted.length);
  return sorted[Math.max(1, rank) - 1] ?? Number.NaN;
}

/** Formats numbers below 100 with three significant digits, and larger ones as integers with thousands separators. */
export function formatNumber(value: number): string {
  if (Math.abs(value) >= 100) return Math.round(value).toLocaleString('en-US');
  return String(Number(value.toPrecision(3)));
}

/** Moves the cursor to the top and clears the screen. */
export const CLEAR = '\u001b[H\u001b[J';

/** Pads each cell to its column's width. The last cell may be longer. */
export function lineOf(cells: readonly string[], widths: readonly number[]): string {
  return cells
    .map((cell, column) => cell.padEnd(widths[column] ?? 0))
    .join('')
    .trimEnd();
}

/**
 * Formats rows as a table. The first row is the header.
 *
 * @param isText true for text columns, which are left-aligned
 */
export function alignColumns(rows: readonly (readonly string[])[], isText: (column: number) => boolean): string {
  const widths = (rows[0] ?? []).map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0)));
  const lines = rows.map((row) =>
    row.map((cell, column) => (isText(column) ? cell.padEnd(widths[column] ?? 0) : cell.padStart(widths[column] ?? 0))),
  );
  return lines.map((cells) => cells.join('  ').trimEnd()).join('\n');
}
