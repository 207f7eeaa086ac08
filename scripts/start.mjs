// Implements `npm start`, which works on a fresh clone. Installs, builds, and runs a three-node cluster on loopback
// until Ctrl-C. A fourth node attaches to the cluster as if it were behind a NAT.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { NODES, USAGE, WANTED_PORT, welcomeText } from './lib/demo-texts.mjs';
import { freePort, isAttached, isRunning, peersOf } from './lib/local-nodes.mjs';
import { whenOrphaned } from './lib/orphan.mjs';
import { build, CLI, install } from './lib/prepare.mjs';

const ATTACHED = 'laptop';
/** Generous, because it only has to catch hangs and a busy machine can be slow. */
const READY_WITHIN_MS = 60_000;
const IMPATIENT_AFTER_MS = 1000;
/** Every node logs this warning. The welcome text says it once instead. */
const ADMIN_WARNING = 'no admin token:';
/**
 * Windows has no signals. The terminal delivers Ctrl-C to every process, and `kill` terminates a process immediately.
 */
const IS_WINDOWS = process.platform === 'win32';

const args = process.argv.slice(2);
if (args.some((arg) => ['--help', '-h', 'help'].includes(arg))) {
  process.stdout.write(USAGE);
  process.exit(0);
}
if (args.length > 0) {
  // The value of an option may be a secret.
  process.stderr.write(`unknown argument ${JSON.stringify(args[0].split('=')[0])}\n\n${USAGE}`);
  process.exit(2);
}

install();
build();

/** Nodes need a data directory to take part in a migration. */
const folder = mkdtempSync(join(tmpdir(), 'repram-'));
process.on('exit', () => rmSync(folder, { recursive: true, force: true }));

const ports = [];
for (let i = 0; i < NODES; i++) ports.push(await freePort(WANTED_PORT + i));
const peers = ports.map((port) => `127.0.0.1:${port}`).join(',');
const nodes = ports.map((port, i) => startNode(`node-${i + 1}`, port));
const attachedPort = await freePort(WANTED_PORT + NODES);
nodes.push(startNode(ATTACHED, attachedPort, { REPRAM_INBOUND: 'false' }));
let stoppingSinceMs;
let hasAdminToken = true;

for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGBREAK']) process.on(signal, () => stop(0, IS_WINDOWS));
whenOrphaned(() => stop(0));
for (const node of nodes) {
  node.on('close', (code, signal) => {
    if (stoppingSinceMs !== undefined) return;
    process.stderr.write(`node with pid ${node.pid} exited (${signal ?? `exit ${code}`})\n`);
    if (!nodes.some(isRunning)) process.exit(1);
  });
}
await everyoneSeesEveryone();
if (stoppingSinceMs === undefined) {
  process.stdout.write(welcomeText({ ports: [...ports, attachedPort], pid: nodes[1].pid, hasAdminToken }));
}

/**
 * Starts the node in its own process group, so that it gets Ctrl-C only once, forwarded by this script. On Windows the
 * node stays attached, because it would otherwise lose the terminal.
 */
function startNode(id, port, more = {}) {
  const env = { ...process.env, REPRAM_NODE_ID: id, REPRAM_HTTP_PORT: String(port), REPRAM_PEERS: peers };
  Object.assign(env, { REPRAM_HOST: '127.0.0.1', REPRAM_ADDRESS: '127.0.0.1', REPRAM_NETWORK: 'private' });
  env.REPRAM_LOG_LEVEL ??= 'warn';
  // Lets a newcomer watch a value expire.
  env.REPRAM_MIN_TTL ??= '1';
  if (process.stderr.isTTY) env.REPRAM_LOG_FORMAT ??= 'pretty';
  env.REPRAM_DATA_DIR = join(folder, id);
  // A node would set aside the user's default directory for its port.
  env.XDG_STATE_HOME = folder;
  Object.assign(env, more);
  const node = spawn(process.execPath, [CLI], { env, stdio: ['ignore', 'inherit', 'pipe'], detached: !IS_WINDOWS });
  createInterface({ input: node.stderr }).on('line', (line) => {
    if (line.includes(ADMIN_WARNING)) hasAdminToken = false;
    else process.stderr.write(`${line}\n`);
  });
  return node;
}

async function everyoneSeesEveryone() {
  const deadlineMs = Date.now() + READY_WITHIN_MS;
  while (stoppingSinceMs === undefined) {
    const counts = await Promise.all(ports.map(peersOf));
    if (counts.every((count) => count === NODES - 1) && (await isAttached(attachedPort))) return;
    if (Date.now() > deadlineMs) {
      process.stderr.write('timed out waiting for the nodes to find each other; stopping\n');
      await stop(1);
    }
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

/**
 * Drains all nodes and waits for them to exit. `theyKnow` means that the nodes already got the signal. If called again
 * more than a second later, kills the nodes.
 */
async function stop(code, theyKnow = false) {
  if (stoppingSinceMs !== undefined) {
    if (Date.now() - stoppingSinceMs > IMPATIENT_AFTER_MS) for (const node of nodes) node.kill('SIGKILL');
    return;
  }
  stoppingSinceMs = Date.now();
  const running = nodes.filter(isRunning);
  const ended = running.map((node) => once(node, 'exit'));
  if (!theyKnow) for (const node of running) node.kill('SIGTERM');
  await Promise.all(ended);
  process.stdout.write('stopped\n');
  process.exit(code);
}
