// Installs packages and builds, so that a fresh clone can run. Works before any packages are installed.
import { spawnSync } from 'node:child_process';
import { existsSync, lstatSync, mkdirSync, readdirSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

export const ROOT = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
export const CLI = join(ROOT, 'dist', 'node', 'cli', 'main.js');
/** Written only when a build completes. An interrupted build leaves files in dist but no stamp. */
export const BUILD_STAMP = join(ROOT, 'build', 'dist.stamp');
export const COMPILER = join(ROOT, 'node_modules', 'typescript', 'bin', 'tsc');
export const DOWNLOAD = join(ROOT, 'scripts', 'download.mjs');

/**
 * Installs the packages in a folder's lock file if they are out of date. Does nothing if node_modules is a symlink,
 * because npm would empty the linked folder.
 *
 * @param {string} folder relative to the repository root
 */
export function install(folder = '.') {
  const cwd = join(ROOT, folder);
  if (isLink(join(cwd, 'node_modules'))) return;
  const installed = join(cwd, 'node_modules', '.package-lock.json');
  if (modifiedMs(installed) >= modifiedMs(join(cwd, 'package-lock.json'))) return;
  process.stderr.write(folder === '.' ? 'installing packages …\n' : `installing packages for ${folder} …\n`);
  // Override inherited npm options. Flags such as `--global` in an outer `npm install` aren't meant for this install.
  const args = ['ci', '--no-global', '--include=dev', '--no-audit', '--no-fund'];
  run(process.execPath, [DOWNLOAD, ...npmCommand(), ...args], { cwd });
}

function npmCommand() {
  const { npm_execpath: script, ComSpec: shell = 'cmd.exe' } = process.env;
  if (script?.endsWith('.js')) return [process.execPath, script];
  // On Windows, npm is a batch file.
  return process.platform === 'win32' ? [shell, '/d', '/c', 'npm'] : ['npm'];
}

function isLink(path) {
  return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;
}

/** The inputs of the build. The lock file counts too, because dependencies are bundled into the CLI. */
const SOURCES = [
  'src',
  'tsconfig.json',
  'tsconfig.base.json',
  'package-lock.json',
  'package.json',
  'scripts/build.mjs',
  'scripts/lib/bundle.mjs',
  'scripts/lib/compile.mjs',
  'scripts/lib/self-contained.mjs',
  'scripts/lib/web-page.mjs',
];

/** Whether dist is newer than all its sources. */
export function isBuilt() {
  const sources = SOURCES.map((name) => newestMs(join(ROOT, name)));
  return existsSync(CLI) && modifiedMs(BUILD_STAMP) >= Math.max(...sources);
}

/** Builds dist unless it is up to date. */
export function build() {
  if (isBuilt()) return;
  process.stderr.write('building …\n');
  run(process.execPath, [join(ROOT, 'scripts', 'build.mjs')]);
}

/** Runs a command with its output sent to standard error. Exits this process if the command fails. */
export function run(command, args, options) {
  const { status, error } = spawnSync(command, args, { cwd: ROOT, stdio: ['ignore', 2, 2], ...options });
  if (status === 0) return;
  if (error !== undefined) process.stderr.write(`${command}: ${error.message}\n`);
  process.exit(status || 1);
}

/**
 * Marks a build as complete. The stamp carries the build's start time, so a source edited during the build still counts
 * as newer.
 */
export function stamp(path, startedAt) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, '');
  utimesSync(path, startedAt, startedAt);
}

export function modifiedMs(path) {
  return statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
}

/**
 * Returns the latest modification time under `path`. Folders count too, because deleting a file changes the folder's
 * time.
 */
export function newestMs(path) {
  if (!existsSync(path)) return 0;
  if (!statSync(path).isDirectory()) return modifiedMs(path);
  const names = readdirSync(path).filter((name) => name !== 'node_modules');
  return Math.max(modifiedMs(path), ...names.map((name) => newestMs(join(path, name))));
}
