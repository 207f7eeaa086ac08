import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

interface Locked {
  readonly integrity?: string;
  readonly resolved?: string;
}

const LOCK_FILES = ['.', ...readdirSync('.'), ...readdirSync('test').map((name) => `test/${name}`)]
  .map((folder) => `${folder}/package-lock.json`)
  .filter(existsSync);

function packagesIn(file: string, matches: (locked: Locked) => boolean): string[] {
  const { packages } = JSON.parse(readFileSync(file, 'utf8'));
  return Object.keys(packages).filter((path) => path !== '' && matches(packages[path]));
}

// Without a hash, npm accepts whatever a registry serves under that version.
test.each(LOCK_FILES)('every package in %s has a hash', (file) => {
  expect(packagesIn(file, ({ integrity }) => !integrity?.startsWith('sha512-'))).toEqual([]);
});

test.each(LOCK_FILES)('%s names no registry', (file) => {
  expect(packagesIn(file, ({ resolved }) => resolved !== undefined)).toEqual([]);
});

// Rolldown asks for Node.js 20.19 or 22.12, but also runs on the earlier versions that we support. There, npm would
// skip its optional native package, and the build would fail. So delete these `engines` after you update Rolldown.
test("the lock file has no `engines` for Rolldown's native packages", () => {
  const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8'));
  const bindings = Object.keys(packages).filter((path) => path.includes('@rolldown/binding-'));
  expect(bindings).not.toEqual([]);
  expect(bindings.filter((path) => 'engines' in packages[path])).toEqual([]);
});
