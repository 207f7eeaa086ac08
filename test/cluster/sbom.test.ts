import { readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, it } from 'vitest';

const ROOT = resolve(import.meta.dirname, '../..');
const DIST = join(ROOT, 'dist');
const PACKAGE_FOLDER = /^.*node_modules\/(@[^/]+\/)?[^/]+/;

const readJson = (...path: string[]) => JSON.parse(readFileSync(resolve(...path), 'utf8'));
const idOf = ({ name, version }: { name: string; version: string }) => `${name}@${version}`;

/** Reads the source maps, so that the result doesn't depend on the code that writes the SBOM. */
function bundledPackages(): string[] {
  const maps = readdirSync(DIST, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.js.map'));
  const sources: string[] = maps.flatMap((file) => readJson(DIST, file).sources);
  const folders = new Set(sources.flatMap((source) => PACKAGE_FOLDER.exec(source.replaceAll('\\', '/'))?.[0] ?? []));
  return [...folders].map((folder) => idOf(readJson(ROOT, folder, 'package.json')));
}

it('lists every bundled package in the SBOM, with its exact version', () => {
  const listed: string[] = readJson(DIST, 'bundled.cdx.json').components.map(idOf);
  const bundled = bundledPackages();

  expect(bundled).not.toEqual([]);
  expect(bundled.filter((id) => !listed.includes(id))).toEqual([]);
});
