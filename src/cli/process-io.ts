import { closeSync, readFileSync } from 'node:fs';
import { basename } from 'node:path';
import type { Writable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { isatty } from 'node:tty';
import { orElse } from '../basics/error.js';
import { createHttpRequest, createHttpStreams } from '../network/requests/http.js';
import { standardError } from '../runtime/standard-error.js';
import { type CliIo, type CliOutput, endOnSignal } from './io.js';
import { StopSignals } from './stop-signals.js';

/** Resolves on the first signal. A second signal exits the process. */
export function firstSignal(io: CliIo): Promise<void> {
  const { signal } = endOnSignal(io);
  return new Promise((resolve) => signal.addEventListener('abort', () => resolve()));
}

/** How often to check whether npm is still running, in milliseconds. */
const PERIOD_MS = 500;

/**
 * Matches npm scripts that run a command in the background with `&`, nohup or setsid. Such a command is meant to
 * outlive npm.
 */
const OUTLIVES_NPM = /(?<![&>])&(?![&>])|\b(nohup|setsid)\b/;

/**
 * Calls `onGone` if this program was started by `npx`, `npm start` or `npm run` and npm has exited.
 *
 * npm forwards SIGTERM only to its shell, and most shells exit without passing it on. Without this check, the program
 * would keep running and hold its port. The check is skipped if the script runs the program in the background or starts
 * it through another program.
 */
function whenNpmIsGone(env: NodeJS.ProcessEnv, onGone: () => void): void {
  const script = env['npm_lifecycle_script'];
  const name = basename(process.argv[1] ?? '');
  const parent = process.ppid;
  const isRunByNpm = script?.includes(name) && !OUTLIVES_NPM.test(script);
  if (!isRunByNpm || parent === 1) return;
  const npm = parentOfShell(parent);
  const timer = setInterval(() => {
    const isGone = process.ppid !== parent || (npm !== undefined && (parentOfShell(parent) ?? npm) !== npm);
    if (!isGone) return;
    clearInterval(timer);
    onGone();
  }, PERIOD_MS).unref();
}

/**
 * Returns the parent pid of the shell that npm started. We watch that parent too, because the shell survives if npm is
 * killed. Returns `undefined` if `pid` is npm itself or the system has no /proc.
 */
function parentOfShell(pid: number): number | undefined {
  const stat = orElse(() => readFileSync(`/proc/${pid}/stat`, 'latin1'), undefined);
  if (stat === undefined || stat.includes('(npm')) return undefined;
  return Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1]);
}

type OutputStream = Writable & Partial<Pick<NodeJS.WriteStream, 'isTTY' | 'columns' | 'hasColors'>>;

/** Only terminals have `hasColors`. It checks `NO_COLOR` and `TERM`. */
function hasColors(stream: OutputStream): boolean {
  return stream.hasColors?.() === true;
}

/** Wraps a process stream as an `CliOutput` that tolerates the reader closing it at any time. */
export function outputOf(stream: OutputStream): CliOutput {
  let isClosed = false;
  let failure: Error | undefined;
  // EPIPE (or EOF on Windows) means the reader closed the pipe, as `| head` does. EIO means the terminal was closed.
  // Neither is a failure.
  stream.on('error', (error: NodeJS.ErrnoException) => {
    isClosed = true;
    if (!(stream.isTTY ? ['EIO'] : ['EPIPE', 'EOF']).includes(error.code ?? '')) failure ??= error;
  });
  return {
    write: (chunk) => (isClosed ? Promise.resolve() : new Promise((resolve) => stream.write(chunk, () => resolve()))),
    isTty: stream.isTTY === true,
    hasColors: hasColors(stream),
    get columns() {
      return stream.columns;
    },
    get isClosed() {
      return isClosed;
    },
    get failure() {
      return failure;
    },
  };
}

/**
 * Writes user-facing messages through the same writer as the log. This keeps messages and log lines in order, and a
 * stalled reader can't block the process.
 */
const messages: CliOutput = {
  write: (chunk) => standardError.write(typeof chunk === 'string' ? chunk : Buffer.from(chunk).toString()),
  isTty: process.stderr.isTTY === true,
  hasColors: hasColors(process.stderr),
  get columns() {
    return process.stderr.columns;
  },
  isClosed: false,
};

const TERMINALS: readonly number[] = [0, 1, 2].filter((fd) => isatty(fd));

/** Node.js resets terminals on exit and crashes if one was closed, so close those file descriptors first. */
function letGoOfClosedTerminals(): void {
  for (const fd of TERMINALS) if (!isatty(fd)) closeSync(fd);
}

/** Returns the `CliIo` of the real process. stdin is opened lazily. */
export function processIo(): CliIo {
  process.on('exit', letGoOfClosedTerminals);
  const signals = new StopSignals(process);
  // If we have had a signal, it has probably ended npm too.
  whenNpmIsGone(process.env, () => signals.hasArrived || process.kill(process.pid, 'SIGTERM'));
  return {
    stdout: outputOf(process.stdout),
    // A Windows console decodes raw writes with its code page, which is rarely UTF-8, so use the TTY stream there.
    stderr: messages.isTty && process.platform === 'win32' ? outputOf(process.stderr) : messages,
    get stdin() {
      const { stdin } = process;
      return { isTty: stdin.isTTY === true, [Symbol.asyncIterator]: () => stdin[Symbol.asyncIterator]() };
    },
    env: process.env,
    request: createHttpRequest(),
    openStream: createHttpStreams(),
    connect: async (nodes, options, exchange) => {
      const { createClient } = await import('../client/create-client.js');
      const { NO_CONTACT } = await import('../client/connection/nodes.js');
      const { NO_MEMBER } = await import('../client/connection/members.js');
      const { lookUp } = await import('../client/lookup.js');
      const isShown = (text: string) => text.startsWith(NO_CONTACT) || text.startsWith(NO_MEMBER);
      // Commands and MCP tools report a changed TTL themselves, so the client's warning would only repeat it.
      const onWarning = (text: string) => isShown(text) && messages.write(`repram-node: ${text}\n`);
      return createClient(nodes, { onWarning, ...options }, exchange, lookUp);
    },
    startNode: async (config) =>
      (await import('../node/node.js')).startNodeWith(config, { ownsProcess: true, usesHome: true }),
    checkStart: async (config) => (await import('../node/inputs.js')).checkStart(config),
    onSignal: (signal, handler) => {
      // Node.js undoes the effect of nohup, so we ignore SIGHUP ourselves if there is no terminal. Windows is the
      // exception: it kills the process a few seconds after its window closes anyway.
      const isIgnored = signal === 'SIGHUP' && TERMINALS.length === 0 && process.platform !== 'win32';
      if (isIgnored) process.on(signal, () => undefined);
      else signals.on(signal, handler);
    },
    pause: (ms, signal) => sleep(ms, undefined, { signal }).catch(() => undefined),
    exit: (code) => process.exit(code),
  };
}
