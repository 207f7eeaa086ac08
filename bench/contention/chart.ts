// Draws the chart in docs/reference/performance.md.
import type { MeasurementResult } from '../measurement.js';

/** The measurements that the chart shows. The first row of each is the longest pause. */
export const CHARTED: readonly string[] = ['freeze', 'kill'];

const TITLE = 'Longest pause of locks when one of three servers fails';
const WIDTH = 680;
const MARGIN = 16;
const LABEL_WIDTH = 120;
const BAR_WIDTH = 460;
const ROW_HEIGHT = 26;

function text(x: number, y: number, content: string, attributes = ''): string {
  return `<text x="${x}" y="${y}"${attributes}>${content.replaceAll('&', '&amp;').replaceAll('<', '&lt;')}</text>`;
}

function bar(y: number, label: string, ms: number, longestMs: number, isOurs: boolean): readonly string[] {
  const x = MARGIN + LABEL_WIDTH;
  const width = Math.ceil((BAR_WIDTH * ms) / longestMs);
  return [
    text(MARGIN, y, isOurs ? 'repram-node' : label),
    `<rect x="${x}" y="${y - 14}" width="${width}" height="18" fill="${isOurs ? '#17705a' : '#a9aeb4'}"/>`,
    text(x + width + 8, y, `${Math.round(ms).toLocaleString('en')} ms`),
  ];
}

export function renderChart(results: readonly MeasurementResult[]): string {
  const shown = results.filter(({ id }) => CHARTED.includes(id));
  const longestMs = Math.max(
    1,
    ...shown.flatMap(({ rows }) => rows[0]?.summaries.map((each) => each?.median ?? 0) ?? []),
  );
  let y = ROW_HEIGHT + 4;
  const parts = [text(MARGIN, y, TITLE, ' font-size="17" font-weight="bold"')];
  for (const { title, subjects, rows } of shown) {
    y += ROW_HEIGHT + 10;
    parts.push(text(MARGIN, y, title, ' fill="#57606a"'));
    for (const [at, { label }] of subjects.entries()) {
      const ms = rows[0]?.summaries[at]?.median;
      if (ms === undefined) continue;
      y += ROW_HEIGHT;
      parts.push(...bar(y, label, ms, longestMs, at === 0));
    }
  }
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${y + ROW_HEIGHT}" font-family="sans-serif" font-size="14">`,
    `<title>${TITLE}</title>`,
    '<rect width="100%" height="100%" fill="#fff"/>',
    ...parts,
    '</svg>\n',
  ].join('\n');
}
