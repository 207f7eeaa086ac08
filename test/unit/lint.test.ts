import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import { FLOORS, LAYERS, PROTOCOL, RUNNING } from '../../scripts/lib/layers.mjs';

type Planted = readonly [file: string, code: string, message?: string];

const BIOME = JSON.parse(readFileSync('biome.json', 'utf8'));
const CORE = Object.keys(LAYERS).filter((layer) => LAYERS[layer]?.isCore);

/** Runs the command behind `npm run lint` in a project that has only these files. */
function lint(planted: readonly Planted[]): { readonly status: number | null; readonly output: string } {
  const cwd = mkdtempSync(join(tmpdir(), 'repram-lint-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const tools: Planted[] = [
    ['biome.json', JSON.stringify({ ...BIOME, vcs: { enabled: false }, formatter: { enabled: false } })],
    ['scripts/check-layers.mjs', `import '${pathToFileURL('scripts/check-layers.mjs')}';`],
    ['scripts/check-declarations.mjs', `import '${pathToFileURL('scripts/check-declarations.mjs')}';`],
  ];
  for (const folder of ['src', 'test', 'bench', 'examples']) mkdirSync(join(cwd, folder));
  for (const [file, code] of [...tools, ...planted]) {
    mkdirSync(dirname(join(cwd, file)), { recursive: true });
    writeFileSync(join(cwd, file), code);
  }
  const { scripts } = JSON.parse(readFileSync('package.json', 'utf8'));
  const env = { ...process.env, PATH: resolve('node_modules/.bin') + delimiter + process.env['PATH'] };
  // These flags make Biome print every violation, one per line.
  const command = `${scripts.lint} --reporter=github --max-diagnostics=none`;
  const { status, stdout, stderr } = spawnSync(command, { cwd, env, shell: true, encoding: 'utf8' });
  return { status, output: stdout + stderr };
}

function expectRejected(planted: readonly Planted[]): void {
  const { status, output } = lint(planted);
  const errors = output.split('\n').filter((line) => !/^::(warning|notice)/.test(line));
  const isMissed = ([file, , message = 'cannot import']: Planted) =>
    !errors.some((line) => line.includes(file) && line.includes(message));
  expect(planted.filter(isMissed), output).toEqual([]);
  expect(status).toBe(1);
}

test('lint accepts code that follows the rules', () => {
  const { status, output } = lint([
    ['src/consensus/a.ts', "import '../wire/x.js';\n\nexport const a = Math.abs(1);"],
    ['src/node/a.ts', "import 'ws';\n\nexport const a = Math.random() * Date.now();"],
    ['src/page/a.ts', "export type { X } from '../api/x.js';"],
  ]);
  expect(status, output).toBe(0);
});

test('lint rejects declarations that are packed into one line', () => {
  expectRejected([
    ['src/node/a.ts', 'export const [a, b] = [1, 2];', 'one variable'],
    ['test/a.ts', 'export const [a, b] = [1, 2] as const;', 'one variable'],
  ]);
});

test('lint rejects a violation of each layer rule', () => {
  expectRejected([
    ['src/gossip/a.ts', "import '../tree/x.js';"],
    ['src/tree/a.ts', "import type { X } from '../operations/x.js';"],
    ['src/tree/b.ts', "export * from '../omega/x.js';"],
    ['src/omega/a.ts', "export { x } from '../operations/x.js';"],
    ['src/operations/a.ts', "await import('../node/x.js');"],
    ['src/operations/b.ts', 'await import(name);', 'string literal'],
    ['src/client/a.ts', "type X = import('../node/x.js').X;"],
    ['src/client/b.ts', "import 'node:fs';"],
    ['src/client/c.ts', "import '../consensus/x.js';"],
    ['src/node/a.ts', "import '../cli/x.js';"],
    ['src/cli/b.ts', "import '../gossip/x.js';"],
    ['src/cli/a.ts', "import '../../scripts/x.js';"],
    ['src/page/a.ts', "import { x } from '../node/x.js';"],
    ['src/page/b.ts', "import 'zod';"],
    ['scripts/a.mjs', "import '../bench/x.js';"],
    ['scripts/b.ts', "import '../test/support/x.js';"],
    ['bench/a.ts', "import '../test/x.js';"],
    ['src/unlisted/a.ts', '', 'missing from LAYERS'],
    ['src/gossip/unlisted/a.ts', '', 'missing from FLOORS'],
    ['src/gossip/b.ts', 'const { random } = Math;', 'Rng port'],
    ...PROTOCOL.map((layer, i): Planted => [`${layer}/up.ts`, `import '../../${PROTOCOL[i + 1] ?? 'src/tree'}/x.js';`]),
    ...RUNNING.map((layer, i): Planted => [`${layer}/up.ts`, `import '../../${RUNNING[i + 1] ?? 'src/cli'}/x.js';`]),
    ...Object.entries(FLOORS).flatMap(([layer, floors]) =>
      floors
        .slice(1)
        .map((floor, i): Planted => [`${layer}/${floors[i]}/a.ts`, `import type { X } from '../${floor}/x.js';`]),
    ),
    ['src/gossip/topology/a.ts', "import '../x.js';"],
    ['src/store/unlisted/a.ts', '', 'missing from FLOORS'],
    ['src/api/data/deeper/a.ts', '', 'missing from FLOORS'],
    ...[...CORE, 'src/consensus/list'].flatMap((folder): Planted[] => [
      [`${folder}/socket.ts`, "import 'ws';"],
      [`${folder}/file.ts`, "import 'node:fs';"],
      [`${folder}/random.ts`, 'Math.random();', 'Rng port'],
    ]),
  ]);
});

test('lint rejects import cycles everywhere, and access to the machine in the core', () => {
  const time = ['setTimeout', 'setInterval', 'setImmediate', 'Date', 'performance'];
  const globals = [...time, 'process', 'fetch', 'WebSocket', 'crypto', 'console', 'globalThis', 'global', 'require'];
  expectRejected([
    ...['src/node', 'scripts', 'bench', 'test', 'examples'].flatMap((folder): Planted[] => [
      [`${folder}/a.ts`, "import type { B } from './b.js'; export type A = B[];", 'noImportCycles'],
      [`${folder}/b.ts`, "import type { A } from './a.js'; export type B = A[];", 'noImportCycles'],
    ]),
    ...[...CORE, 'src/consensus/list'].flatMap((folder) =>
      globals.map((name): Planted => [`${folder}/${name}.ts`, `export const a = ${name};`, 'noRestrictedGlobals']),
    ),
  ]);
});
