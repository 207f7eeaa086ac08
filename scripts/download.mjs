#!/usr/bin/env node
// Runs a command that downloads packages, and restarts it if it hangs. npm's own timeouts cover only its sockets, but it
// can also hang while it unpacks. A command that fails isn't retried. Works before any packages are installed.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { whenOrphaned } from './lib/orphan.mjs';

const ATTEMPTS = 3;
const DEFAULT_SECONDS = 180;
const MAX_SECONDS = 86_400;
/** How long a stopped command may clean up before it is killed. */
const GRACE_MS = 2000;
const IS_WINDOWS = process.platform === 'win32';

const words = process.argv.slice(2);
/** Deleted before a retry, so that a half-unpacked package never counts as installed. `npm ci` does that itself. */
const folder = words[0] === '--clean' ? words.splice(0, 2)[1] : undefined;
if (words.length === 0 || words[0].startsWith('-')) exit(2, 'usage: scripts/download.mjs [--clean FOLDER] COMMAND...');

const { DOWNLOAD_SECONDS } = process.env;
const firstSeconds = Number(DOWNLOAD_SECONDS || DEFAULT_SECONDS);
if (!(firstSeconds > 0 && firstSeconds <= MAX_SECONDS))
  exit(2, `DOWNLOAD_SECONDS must be a number above 0 and at most ${MAX_SECONDS}, not "${DOWNLOAD_SECONDS}"`);

const interrupted = new Promise((resolve) => {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => resolve(exitCodeOf(signal)));
  whenOrphaned(() => resolve(1));
});

for (let attempt = 1; ; attempt++) {
  const seconds = firstSeconds * 2 ** (attempt - 1);
  const isLast = attempt === ATTEMPTS;
  // By default the last attempt has no limit, so that even the slowest connection can finish.
  const code = await runFor(isLast && !DOWNLOAD_SECONDS ? undefined : seconds);
  if (code !== undefined) process.exit(code);
  const problem = `"${words.join(' ')}" timed out after ${seconds} s (attempt ${attempt} of ${ATTEMPTS})`;
  if (isLast) exit(1, `${problem}; check your connection, or raise DOWNLOAD_SECONDS`);
  process.stderr.write(`${problem}; retrying with more time\n`);
  if (folder !== undefined) rmSync(folder, { recursive: true, force: true });
}

/** Runs the command once. Returns its exit code, or undefined if it timed out. */
async function runFor(seconds) {
  // It gets its own process group, so that we can kill its children too.
  const child = spawn(words[0], words.slice(1), { stdio: ['ignore', 'inherit', 'inherit'], detached: !IS_WINDOWS });
  const exited = once(child, 'exit').then(
    ([code, signal]) => code ?? exitCodeOf(signal),
    (error) => exit(127, `${words[0]}: ${error.message}`),
  );
  const code = await Promise.race([exited, interrupted, ...(seconds === undefined ? [] : [sleep(seconds * 1000)])]);
  if (child.exitCode === null) await stop(child, exited);
  return code;
}

async function stop(child, exited) {
  if (IS_WINDOWS) {
    spawnSync('taskkill', ['/pid', String(child.pid), '/t', '/f'], { stdio: 'ignore' });
    // In case taskkill isn't on the PATH.
    child.kill();
  } else {
    killGroup(child, 'SIGTERM');
    await Promise.race([exited, sleep(GRACE_MS)]);
    killGroup(child, 'SIGKILL');
  }
  await exited;
}

function killGroup(child, signal) {
  try {
    process.kill(-child.pid, signal);
  } catch {
    // All its processes have exited.
  }
}

function exitCodeOf(signal) {
  return 128 + constants.signals[signal];
}

function exit(code, message) {
  process.stderr.write(`${message}\n`);
  process.exit(code);
}
