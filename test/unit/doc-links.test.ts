import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { LAYERS } from '../../scripts/lib/layers.mjs';
import { anchorOf, PAGES } from '../support/manual.js';

const ARCHITECTURE = 'ARCHITECTURE.md';
const CORE = Object.keys(LAYERS).filter((folder) => LAYERS[folder]?.isCore);

function proseOf(page: string): string {
  return readFileSync(page, 'utf8').replace(/^ *```.*?^ *```/gms, '');
}

function findInProse(page: string, pattern: RegExp): string[] {
  return [...proseOf(page).matchAll(pattern)].map(([, found = '']) => found);
}

function anchorsOf(page: string): string[] {
  return [...findInProse(page, /^#+ (.*)/gm).map(anchorOf), ...findInProse(page, /<a id="(.*?)"/g)];
}

test.each(PAGES)('every relative link in %s has a target', (page) => {
  const broken = findInProse(page, /\]\((?!https?:)([^)]+)\)/g).filter((link) => {
    const [path, anchor] = link.split('#');
    const target = path ? join(dirname(page), path) : page;
    return !existsSync(target) || (anchor !== undefined && !anchorsOf(target).includes(anchor));
  });
  expect(broken).toEqual([]);
});

test.each(CORE)('%s has a README, and the architecture page links to it', (folder) => {
  expect(PAGES).toContain(join(folder, 'README.md'));
  expect(findInProse(ARCHITECTURE, /\]\(([^)]+)\)/g)).toContain(`${folder}/README.md`);
});

test('every path in the architecture page and in the walks through the code exists', () => {
  const walks = PAGES.flatMap((page) =>
    findInProse(page, /^## (?:Through the code|A node's state)\n(.*?)(?=^## |(?!.))/gms),
  );
  const text = [...walks, proseOf(ARCHITECTURE)].join('\n');
  const named = [...text.matchAll(/`([\w.-]+(?:\/[\w.-]+)+)`/g)].map(([, path = '']) => path);
  const paths = named.filter((path) => !path.startsWith('dist/'));
  const exists = (path: string) => [path, `src/${path}`, `src/${path}.ts`].some((name) => existsSync(name));
  expect(paths.length).toBeGreaterThan(50);
  expect(paths.filter((path) => !exists(path))).toEqual([]);
});

test('the index of the manual links to every page', () => {
  const linked = findInProse('docs/README.md', /\]\(([^)#]+)/g).map((path) => join('docs', path));
  expect(PAGES.filter((page) => page.startsWith('docs') && !linked.includes(page))).toEqual([
    join('docs', 'README.md'),
  ]);
});
