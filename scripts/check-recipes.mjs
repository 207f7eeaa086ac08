// Checks that the recipes in CONTRIBUTING.md compile. It adds their code blocks to a temporary copy of src, and runs
// the type checker there. The paragraph before each block must say where it goes: `TABLE` in `src/FILE.ts`.
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { COMPILER, install, ROOT } from './lib/prepare.mjs';

const PAGE = 'CONTRIBUTING.md';
const RECIPES = ['A first change', 'Adding a route', 'Adding a call'];

const args = process.argv.slice(2);
if (args.length > 0) {
  const asksForHelp = args.length === 1 && ['-h', '--help'].includes(args[0]);
  const stream = asksForHelp ? process.stdout : process.stderr;
  stream.write(`Usage: npm run check:recipes\nCheck that the recipes in ${PAGE} compile.\n`);
  process.exit(asksForHelp ? 0 : 2);
}

install();
const copy = mkdtempSync(join(tmpdir(), 'repram-recipes-'));
process.on('exit', () => rmSync(copy, { recursive: true, force: true }));
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1));
for (const name of ['src', 'package.json', 'tsconfig.json', 'tsconfig.base.json'])
  cpSync(join(ROOT, name), join(copy, name), { recursive: true });
symlinkSync(join(ROOT, 'node_modules'), join(copy, 'node_modules'), 'junction');

const sections = read(join(ROOT, PAGE)).split(/^## /m);
for (const recipe of RECIPES) {
  const section = sections.find((text) => text.startsWith(`${recipe}\n`)) ?? '';
  const blocks = [...section.matchAll(/((?:^.+\n)+)\n *```ts\n([\s\S]*?)^ *```$/gm)];
  if (blocks.length === 0) fail(`${PAGE} has no section "${recipe}" with a ts block. Update this script.`);
  for (const [, paragraph, code] of blocks) apply(recipe, paragraph, code);
}

const compiler = [COMPILER, '--noEmit', '--composite', 'false', '--tsBuildInfoFile', 'null'];
const { status, stdout, stderr } = spawnSync(process.execPath, compiler, { cwd: copy, encoding: 'utf8' });
if (status !== 0)
  fail(
    `${stdout}${stderr}\nsrc doesn't compile with the recipes in ${PAGE}. If it compiles without them, update them.`,
  );
console.log(`✓ the recipes compile: ${RECIPES.join(', ')}`);

/**
 * Adds the code as the first entry of a table: a constant object, or the object that a function returns.
 *
 * @param {string} recipe
 * @param {string} paragraph
 * @param {string} code
 */
function apply(recipe, paragraph, code) {
  /** @type {(reason: string) => never} */
  const outdated = (reason) => fail(`Update the recipe "${recipe}" in ${PAGE}: ${reason}.`);
  const [, table, file] = /`(\w+)`\s+in\s+`(src\/[\w/-]+\.ts)`/.exec(paragraph) ?? [];
  if (file === undefined) outdated('the paragraph before each ts block must contain "`TABLE` in `src/FILE.ts`"');
  const path = join(copy, file);
  if (!existsSync(path)) outdated(`${file} doesn't exist`);

  const source = read(path);
  const opening = `(?:const ${table}\\b.*|function ${table}\\b.*\\n(?:(?!\\}).*\\n)*?  return )\\{\\n`;
  const found = new RegExp(`^(?:export )?${opening}`, 'm').exec(source);
  if (found === null) outdated(`${file} has no table ${table}`);
  const at = found.index + found[0].length;

  // The compiler accepts two names for one number.
  const number = /^\s*\w+: (\d+),\s*$/.exec(code)?.[1];
  if (number !== undefined && source.slice(at, source.indexOf('\n}', at)).includes(`: ${number},`))
    outdated(`${table} already uses ${number}`);
  writeFileSync(path, source.slice(0, at) + code + source.slice(at));
}

/** @param {string} path */
function read(path) {
  return readFileSync(path, 'utf8').replaceAll('\r\n', '\n');
}

/**
 * @param {string} message
 * @returns {never}
 */
function fail(message) {
  console.error(message);
  process.exit(1);
}
