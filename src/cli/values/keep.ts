import type { ChildProcess } from 'node:child_process';
import { printable } from '../../basics/text.js';
import { dataPath } from '../../client/arguments.js';
import { keepAlive, onAbort } from '../../client/time.js';
import { quoted } from '../../runtime/text.js';
import type { ClientFlags } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT } from '../errors.js';
import { type CliIo, endOnSignal, onEachSignal, type StopSignal, say } from '../io.js';
import { readValue } from './data-commands.js';
import { type CheckFlags, HealthCheck } from './health-check.js';
import { forwardStop, pressOn, runSupervised } from './leased-command.js';
import { Registration } from './registration.js';

/** How long the last delete may delay the exit. A service that waits for its restart matters more than its key. */
const LEAVING_MS = 5000;

/** `keep` has no lease to lose, so nothing stops its command. */
const NEVER: AbortSignal = new AbortController().signal;

export interface KeepFlags extends Omit<ClientFlags, 'json'>, CheckFlags {
  /** In seconds. */
  readonly ttl: number;
}

/** `keep`: renews a value while a command runs and a check passes. Returns the command's exit code. */
export async function runKeep(
  io: CliIo,
  key: string,
  text: string,
  words: readonly string[],
  flags: KeepFlags,
): Promise<number> {
  // Reject a bad key before the command starts.
  dataPath(key);
  const value = await readValue(io, text, {});
  const onWarning = (warning: string): void => void say(io, printable(warning));
  const client = await clusterClient(io, flags, { isLasting: true, onWarning });
  client.onRenewingAgain = () => void say(io, `renewing ${quoted(key)} again`);
  const hasCommand = words.length > 0;
  const registration = new Registration(io, client, { key, value, ttl: flags.ttl, mayGiveUp: !hasCommand });
  const check = new HealthCheck(io, flags);
  const register = (ended: AbortSignal): Promise<void> => followCheck(registration, check, ended);
  return hasCommand ? whileRunning(io, words, register) : untilSignal(io, register);
}

/** Keeps the value until `ended` aborts, and then deletes it. */
type Register = (ended: AbortSignal) => Promise<void>;

async function untilSignal(io: CliIo, register: Register): Promise<number> {
  await register(endOnSignal(io).signal).finally(keepAlive());
  return EXIT.ok;
}

async function whileRunning(io: CliIo, words: readonly string[], register: Register): Promise<number> {
  const ended = new AbortController();
  let running: ChildProcess | undefined;
  let earlySignal: StopSignal | undefined;
  let exitCode: number | undefined;
  let registered: Promise<void> | undefined;
  onEachSignal(io, (signal) => {
    if (exitCode !== undefined) io.exit(exitCode);
    else if (running !== undefined) forwardStop(io, running, signal);
    else earlySignal = signal;
  });
  exitCode = await runSupervised(io, words, {}, NEVER, (started) => {
    running = started;
    if (earlySignal !== undefined) pressOn(io, started, earlySignal);
    // Don't wait for the children of a failed command, which may take seconds to stop.
    started.once('exit', () => ended.abort());
    registered = register(ended.signal);
  });
  ended.abort();
  await registered;
  return exitCode;
}

async function followCheck(registration: Registration, check: HealthCheck, ended: AbortSignal): Promise<void> {
  let isPassing = false;
  while (!ended.aborted) {
    const changed = new AbortController();
    const forget = onAbort(ended, () => changed.abort());
    // These run side by side, so that an outage doesn't hold up the checks.
    const checking = check.until(!isPassing, changed.signal).then(() => changed.abort());
    const updating = isPassing ? registration.write(changed.signal) : registration.delete(changed.signal);
    try {
      await Promise.all([checking, updating]);
    } finally {
      changed.abort();
      forget();
    }
    isPassing = !isPassing;
  }
  await registration.leave(LEAVING_MS);
}
