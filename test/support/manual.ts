import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';

function markdownIn(folder: string, recursive: boolean): string[] {
  const names = readdirSync(folder, { recursive, encoding: 'utf8' });
  return names.filter((name) => name.endsWith('.md')).map((name) => join(folder, name));
}

function readmesBelow(folder: string): string[] {
  return readdirSync(folder)
    .map((name) => join(folder, name, 'README.md'))
    .filter((path) => existsSync(path));
}

/** Every Markdown page of the project, relative to its root. */
export const PAGES: readonly string[] = [
  ...['.', 'bench', 'examples', 'test'].flatMap((folder) => markdownIn(folder, false)),
  ...markdownIn('docs', true),
  ...['examples', 'src'].flatMap(readmesBelow),
];

/** Follows GitHub's rule for turning headings into anchors. */
export function anchorOf(heading: string): string {
  return heading
    .replace(/[^\w -]/g, '')
    .toLowerCase()
    .replaceAll(' ', '-');
}

/**
 * Fails unless the page has these sections, each between the comments that name it. `npm run docs` rewrites them instead.
 */
export async function expectGenerated(page: string, sections: Readonly<Record<string, string>>): Promise<void> {
  let text = readFileSync(page, 'utf8');
  for (const [name, section] of Object.entries(sections)) {
    const begin = `<!-- ${name}: written by "npm run docs" -->`;
    const end = `<!-- end of ${name} -->`;
    const from = text.indexOf(begin);
    const to = text.indexOf(end);
    expect(from >= 0 && to > from, `${page} needs the lines ${begin} and ${end}`).toBe(true);
    text = `${text.slice(0, from)}${begin}\n\n${section}\n\n${text.slice(to)}`;
  }
  await expect(text, `${page} is outdated; run "npm run docs"`).toMatchFileSnapshot(join(process.cwd(), page));
}
