// Smoke-tests the package. Installs it into three empty folders (from its tarball, its folder and its last commit),
// then uses npx to run a three-node cluster with one node from each install. Also checks a global install.
// With --quick, it installs only the tarball, and runs all three nodes from that install.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { freePort, isRunning, peersOf } from './lib/local-nodes.mjs';
import { build, DOWNLOAD, install, ROOT } from './lib/prepare.mjs';

const READY_WITHIN_MS = 60_000;

const args = process.argv.slice(2);
const isQuick = args.includes('--quick');
if (args.some((arg) => arg !== '--quick')) {
  const asksForHelp = args.length === 1 && ['-h', '--help'].includes(args[0]);
  const stream = asksForHelp ? process.stdout : process.stderr;
  stream.write(
    'Usage: npm run check:pack -- [--quick]\nInstall the package in every way, and run it. --quick installs only the tarball.\n',
  );
  process.exit(asksForHelp ? 0 : 2);
}

install();
build();
const folder = mkdtempSync(join(tmpdir(), 'repram-pack-'));
const nodes = [];
process.on('exit', () => {
  for (const node of nodes.filter(isRunning)) killGroup(node, 'SIGKILL');
  rmSync(folder, { recursive: true, force: true });
});
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1));

const packed = await step(['pack', '--silent', '--pack-destination', folder], ROOT);
const tarball = packed.trim().split('\n').at(-1);
const others = isQuick ? {} : { folder: ROOT, git: `git+${pathToFileURL(ROOT)}` };
const packages = { tarball: join(folder, tarball), ...others };
const homes = await Promise.all(Object.entries(packages).map(([name, spec]) => installed(spec, join(folder, name))));
if (!isQuick) await checkGlobalInstall(join(folder, 'global'));

// Probed together, so that the system can't return the same port twice.
const ports = await Promise.all([freePort(), freePort(), freePort()]);
for (const [i, port] of ports.entries()) nodes.push(startNode(port, homes[i % homes.length]));
await untilClusterIsReady();
const url = (port) => `http://127.0.0.1:${port}/v1/data/packed`;
const put = await fetch(url(ports[0]), { method: 'PUT', body: 'from the tarball' });
// The quorum is two of three, so the third node may not have its copy yet.
const read = await (await fetch(`${url(ports[2])}?consistency=quorum`)).text();
if (put.status !== 201 || read !== 'from the tarball')
  fail(`PUT returned ${put.status}, GET returned ${JSON.stringify(read)}`);
await checkAdapters(homes[0]);
for (const node of nodes) killGroup(node, 'SIGTERM');
await Promise.all(nodes.filter(isRunning).map((node) => once(node, 'exit')));
process.stdout.write(
  `installed from ${Object.keys(packages).join(', ')}: a cluster with nodes from each install works\n`,
);
process.exit(0);

async function installed(spec, home) {
  mkdirSync(home);
  await step(['init', '--yes'], home);
  // npm 12 rejects a git URL by default.
  const flags = spec.startsWith('git+') ? ['--allow-git=root'] : [];
  await npmInstall([...flags, spec], home);
  // If the command were missing, npx would look for it elsewhere and hide the problem.
  if (!existsSync(join(home, 'node_modules', '.bin', 'repram-node')))
    fail(`the repram-node command is missing after installing from ${spec}`);
  // The library entry points are separate from the CLI bundle, so check them too.
  const imports = "await Promise.all([import('repram-node'), import('repram-node/client')])";
  await promisify(execFile)(process.execPath, ['--input-type=module', '-e', imports], { cwd: home });
  const requires = "require('repram-node').startNode.name + require('repram-node/client').connect.name";
  await promisify(execFile)(process.execPath, ['-e', requires], { cwd: home });
  return home;
}

async function checkGlobalInstall(prefix) {
  await npmInstall(['--global', '--install-links', '--prefix', prefix, '.'], ROOT, prefix);
  await promisify(execFile)(join(prefix, 'bin', 'repram-node'), ['--version']);
}

async function checkAdapters(home) {
  const libraries = ['express', 'express-rate-limit', 'express-session', 'keyv'];
  for (const name of libraries)
    if (existsSync(join(home, 'node_modules', name))) fail(`installing the package also installed ${name}`);
  const lock = JSON.parse(readFileSync(join(ROOT, 'package-lock.json'), 'utf8'));
  const specs = libraries.map((name) => `${name}@${lock.packages[`node_modules/${name}`].version}`);
  await npmInstall(['--prefer-offline', ...specs], home);
  copyFileSync(join(ROOT, 'scripts', 'lib', 'packed-adapters.mjs'), join(home, 'app.mjs'));
  await promisify(execFile)(process.execPath, ['app.mjs', `http://127.0.0.1:${ports[0]}`], { cwd: home });
}

/** Starts the node in its own process group, so that a signal reaches the node and not just npx. */
function startNode(port, cwd) {
  const args = ['repram-node', '--host', '127.0.0.1', '--address', '127.0.0.1', '--http-port', String(port)];
  args.push('--network', 'private', '--peers', ports.map((peer) => `127.0.0.1:${peer}`).join(','));
  const env = { ...process.env, REPRAM_LOG_LEVEL: 'warn', XDG_STATE_HOME: cwd };
  return spawn('npx', args, { cwd, env, stdio: ['ignore', 'ignore', 'inherit'], detached: true });
}

function killGroup(node, signal) {
  try {
    process.kill(-node.pid, signal);
  } catch (error) {
    if (error.code !== 'ESRCH') throw error;
  }
}

async function untilClusterIsReady() {
  const deadlineMs = Date.now() + READY_WITHIN_MS;
  for (;;) {
    const counts = await Promise.all(ports.map(peersOf));
    const haveMet = counts.every((count) => count === ports.length - 1);
    if (haveMet && (await Promise.all(ports.map(isReady))).every(Boolean)) return;
    if (Date.now() > deadlineMs)
      fail(`timed out waiting for the cluster to form; peers per node: ${counts.join(', ')}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

async function isReady(port) {
  return (await fetch(`http://127.0.0.1:${port}/readyz`, { method: 'HEAD' })).ok;
}

async function npmInstall(args, cwd, target = 'node_modules') {
  const command = ['npm', 'install', '--loglevel=error', '--no-audit', '--no-fund', ...args];
  const child = spawn(process.execPath, [DOWNLOAD, '--clean', target, ...command], {
    cwd,
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  const [code] = await once(child, 'exit');
  if (code !== 0) fail(`${command.join(' ')} failed in ${cwd}`);
}

async function step(args, cwd) {
  try {
    return (await promisify(execFile)('npm', args, { cwd })).stdout;
  } catch (error) {
    return fail(`npm ${args.join(' ')}: ${error.stderr || error.message}`);
  }
}

function fail(reason) {
  process.stderr.write(`${reason}\n`);
  process.exit(1);
}
