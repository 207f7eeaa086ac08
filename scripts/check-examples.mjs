// Tests each example that has its own package.json, as a user gets it: copied from the tarball into an empty folder,
// with the tarball as its dependency. Also runs the examples that check themselves, from the installed tarball.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { build, DOWNLOAD, install, ROOT } from './lib/prepare.mjs';

const SELF_CHECKING = ['fleet'];
const projects = readdirSync(join(ROOT, 'examples')).filter((name) =>
  existsSync(join(ROOT, 'examples', name, 'package.json')),
);
const examples = [...projects, ...SELF_CHECKING];
const args = process.argv.slice(2);
if (args.some((name) => !examples.includes(name))) {
  const asksForHelp = args.length === 1 && ['-h', '--help'].includes(args[0]);
  const stream = asksForHelp ? process.stdout : process.stderr;
  stream.write(
    `Usage: npm run check:examples -- [${examples.join('] [')}]\nTest the examples with the packed package.\n`,
  );
  process.exit(asksForHelp ? 0 : 2);
}

install();
build();
const folder = mkdtempSync(join(tmpdir(), 'repram-examples-'));
process.on('exit', () => rmSync(folder, { recursive: true, force: true }));
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1));

run(ROOT, 'npm', 'pack', '--silent', '--pack-destination', folder);
const tarball = join(folder, readdirSync(folder)[0]);
for (const name of args.length > 0 ? args : examples) {
  const home = join(folder, name);
  mkdirSync(home);
  const isProject = projects.includes(name);
  if (isProject) run(home, 'tar', '-xzf', tarball, '--strip-components=3', `package/examples/${name}`);
  else writeFileSync(join(home, 'package.json'), '{}');
  const command = ['npm', 'install', '--no-audit', '--no-fund', '--loglevel=error', `repram-node@file:${tarball}`];
  run(home, process.execPath, DOWNLOAD, '--clean', 'node_modules', ...command);
  if (isProject) run(home, 'npm', 'test');
  else run(home, process.execPath, `node_modules/repram-node/examples/${name}.mjs`);
}

/**
 * @param {string} cwd
 * @param {string} command
 * @param {string[]} words
 */
function run(cwd, command, ...words) {
  const { status, error } = spawnSync(command, words, { cwd, stdio: 'inherit' });
  if (status === 0) return;
  process.stderr.write(`${command} ${words.join(' ')} failed in ${cwd}${error ? `: ${error.message}` : ''}\n`);
  process.exit(1);
}
