import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { expect, it } from 'vitest';

const ROOT = resolve(import.meta.dirname, '../..');
const DIST = join(ROOT, 'dist');
const BUNDLE = join(DIST, 'node', 'cli');
const PACKAGE_FOLDER = /^.*node_modules\/(@[^/]+\/)?[^/]+/;
/** The bundle has only a stub for each of these files. */
const STUB = /iconv-lite\/lib\/index\.js$|undici\/lib\/web\/fetch\/body\.js$/;

const read = (...path: string[]) => readFileSync(resolve(ROOT, ...path), 'utf8');
const readJson = (...path: string[]) => JSON.parse(read(...path));
const idOf = ({ name, version }: { name: string; version: string }) => `${name}@${version}`;
const filesIn = (folder: string, ending: string) =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith(ending))
    .map((file) => join(folder, file));

/** Reads the source maps, so that the result doesn't depend on the code that writes the SBOM. */
function bundledFiles(): string[] {
  const sources: string[] = filesIn(DIST, '.js.map').flatMap((file) => readJson(file).sources);
  return sources
    .map((source) => source.replaceAll('\\', '/'))
    .filter((source) => PACKAGE_FOLDER.test(source) && !STUB.test(source));
}

/** A package's own source map names the packages that it has inlined. */
function inlinedIn(file: string): string[] {
  const sources: string[] = existsSync(resolve(ROOT, `${file}.map`)) ? readJson(`${file}.map`).sources : [];
  return sources.flatMap((source) => /\.pnpm\/([^_/]+)/.exec(source)?.[1]?.replace('+', '/') ?? []);
}

function bundledPackages(): string[] {
  const files = bundledFiles();
  const folders = new Set(files.flatMap((file) => PACKAGE_FOLDER.exec(file)?.[0] ?? []));
  const installed = [...folders].map((folder) => idOf(readJson(folder, 'package.json')));
  return [...new Set([...installed, ...files.flatMap(inlinedIn)])].sort();
}

/** Returns a folder and its parents, up to the folder of its package. */
function foldersUpFrom(folder: string): string[] {
  return PACKAGE_FOLDER.exec(folder)?.[0] === folder ? [folder] : [folder, ...foldersUpFrom(dirname(folder))];
}

it('lists exactly the bundled packages in the SBOM, also those that another package has inlined', () => {
  const listed: string[] = readJson(DIST, 'bundled.cdx.json').components.map(idOf);
  expect(listed.sort()).toEqual(bundledPackages());
  expect(listed).toContainEqual(expect.stringMatching(/^content-type@/));
});

it('names every bundled package in the licence file', () => {
  const lines = read(BUNDLE, 'LICENSES.txt').split('\n');
  expect(bundledPackages().filter((id) => !lines.includes(id.replace(/(?!^)@/, ' ')))).toEqual([]);
});

it('ships every licence that covers a bundled file, also in a subfolder of its package', () => {
  const folders = new Set(bundledFiles().flatMap((file) => foldersUpFrom(dirname(file))));
  const licences = [...folders].flatMap((folder) =>
    readdirSync(resolve(ROOT, folder))
      .filter((name) => /^licen[cs]e/i.test(name))
      .map((name) => join(folder, name)),
  );
  const shipped = read(BUNDLE, 'LICENSES.txt');
  expect(licences).not.toEqual([]);
  expect(licences.filter((file) => !shipped.includes(read(file)))).toEqual([]);
});

it("leaves out the MCP SDK's validator, and undici's fetch and WebSocket", () => {
  expect(bundledFiles().filter((file) => /ajvProvider|undici\/lib\/web\//.test(file))).toEqual([]);
});

it('keeps every part of undici that the source uses', () => {
  const imports = filesIn(join(ROOT, 'src'), '.ts').flatMap((file) => [
    ...read(file).matchAll(/^(?!import type).*\{ (.*) \}.*'undici'/gm),
  ]);
  const names = new Set(imports.flatMap(([, list = '']) => list.split(', ')));
  const bundled = filesIn(BUNDLE, '.js').map((file) => read(file));
  const undici = bundled.find((code) => code.includes('.buildConnector = ')) ?? '';
  expect(names).toContain('Agent');
  expect([...names].filter((name) => !undici.includes(`.${name} = `))).toEqual([]);
});
