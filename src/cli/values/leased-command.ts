import type { ChildProcess, StdioOptions } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import spawn from 'cross-spawn';
import { printable } from '../../basics/text.js';
import { platformCode } from '../../runtime/platform-code.js';
import { guardTree, HAS_SIGNALS, isTreeLeft, signalTree } from '../../runtime/process-tree.js';
import { quoted, reasonOf } from '../../runtime/text.js';
import { EXIT } from '../errors.js';
import { type CliIo, type StopSignal, say } from '../io.js';

/** Time between SIGTERM and SIGKILL, in milliseconds. */
const GRACE_MS = 5000;
/** How often to check whether a stopped command's children have exited. There is no event for that. */
const CHILDREN_POLL_MS = 50;

/**
 * Signals that are forwarded to the command, besides the stop signals. By default they would kill only this process, or
 * start its debugger. Node.js can't safely handle real-time signals or those that report a fault, such as SIGSEGV.
 * `guardTree` covers them.
 */
const FORWARDED: readonly NodeJS.Signals[] = HAS_SIGNALS
  ? [
      'SIGQUIT',
      'SIGUSR1',
      'SIGUSR2',
      'SIGALRM',
      'SIGVTALRM',
      'SIGPROF',
      'SIGXCPU',
      'SIGABRT',
      'SIGIO',
      'SIGPWR',
      'SIGSTKFLT',
    ]
  : [];

/** The exit codes that shells use for "command not found" and "not executable". */
const NO_PROGRAM = 127;
const NOT_RUNNABLE = 126;

/** A shorter wait isn't worth a message. */
export const QUIET_MS = 1000;

/**
 * Waits for `freeing`, and says why if that takes long.
 *
 * @param what names the lock or the tasks
 */
export async function explainWait(io: CliIo, what: string, freeing: Promise<unknown>): Promise<void> {
  const advice = 'to exit without that, repeat Ctrl-C or SIGTERM';
  const timer = setTimeout(() => void say(io, `waiting for the nodes to free ${what}; ${advice}`), QUIET_MS);
  await freeing.finally(() => clearTimeout(timer));
}

/** Starts a command without a shell. If that fails, says why and returns the exit code. */
export async function startCommand(
  io: CliIo,
  [program = '', ...words]: readonly string[],
  variables: Readonly<Record<string, string>>,
  stdio: StdioOptions = 'inherit',
): Promise<ChildProcess | number> {
  try {
    // Use a separate process group, so that a script is killed together with its children and gets Ctrl-C only once,
    // forwarded by us. On Windows a detached process would lose its terminal.
    const options = { stdio, detached: HAS_SIGNALS, env: { ...io.env, ...variables } };
    const command = spawn(program, words, options);
    await once(command, 'spawn');
    return command;
  } catch (error) {
    return cannotRun(io, program, error);
  }
}

/** Says why a program didn't start, and returns the exit code. */
export function cannotRun(io: CliIo, program: string, error: unknown): number {
  void say(io, `cannot run ${quoted(program)}: ${reasonOf(error)}`);
  return platformCode(error) === 'ENOENT' ? NO_PROGRAM : NOT_RUNNABLE;
}

/**
 * Starts a command, supervises it and forwards signals to it. Returns its exit code. The caller forwards the stop
 * signals, because they also end its other work.
 */
export async function runSupervised(
  io: CliIo,
  words: readonly string[],
  variables: Readonly<Record<string, string>>,
  lost: AbortSignal,
  onRunning: (command: ChildProcess) => void,
): Promise<number> {
  const command = await startCommand(io, words, variables);
  if (typeof command === 'number') return command;
  onRunning(command);
  const stopForwarding = forwardSignals(io, [command]);
  return superviseCommand(io, command, lost)
    .catch((error: unknown) => cannotRun(io, words[0] ?? '', error))
    .finally(stopForwarding);
}

/**
 * Resolves with the command's exit code. Stops the command if its claim or task is lost, or if this process dies. If the
 * command fails, its children are stopped too, so that they don't run beside the next attempt.
 *
 * @param graceMs may shorten the time between SIGTERM and SIGKILL
 * @throws on Windows if the program doesn't exist, which shows only when its shell exits
 */
export async function superviseCommand(
  io: CliIo,
  command: ChildProcess,
  lost: AbortSignal,
  graceMs?: () => number | undefined,
): Promise<number> {
  const dismissGuard = guardTree(command, GRACE_MS);
  const timers: NodeJS.Timeout[] = [];
  let isKilled = false;
  const kill = (): void => {
    if (!isKilled) pressOn(io, command, 'SIGKILL');
    isKilled = true;
  };
  const stop = (): void => {
    if (timers.length === 0) pressOn(io, command, 'SIGTERM');
    timers.push(setTimeout(kill, graceMs?.() ?? GRACE_MS));
  };
  const onLost = (): void => {
    void say(io, `stopping the command: ${printable(reasonOf(lost.reason))}`);
    stop();
  };
  lost.addEventListener('abort', onLost);
  if (lost.aborted) onLost();
  const code = await exitOf(command);
  if ((code !== EXIT.ok || lost.aborted) && isTreeLeft(command)) {
    stop();
    while (!isKilled && isTreeLeft(command)) await sleep(CHILDREN_POLL_MS);
  }
  for (const timer of timers) clearTimeout(timer);
  lost.removeEventListener('abort', onLost);
  dismissGuard();
  // Losing the lease is a failure, even if the command exits with 0.
  return lost.aborted ? code || EXIT.failure : code;
}

export async function exitOf(command: ChildProcess): Promise<number> {
  const [code, signal] = (await once(command, 'exit')) as [number | null, NodeJS.Signals | null];
  return code ?? 128 + constants.signals[signal ?? 'SIGKILL'];
}

/** Forwards the `FORWARDED` signals to the commands. Returns a function that stops forwarding. */
export function forwardSignals(io: CliIo, commands: Iterable<ChildProcess>): () => void {
  const forward = (signal: NodeJS.Signals): void => {
    for (const command of commands) pressOn(io, command, signal);
  };
  const handlers = new Map(FORWARDED.map((signal) => [signal, (): void => forward(signal)]));
  // Ctrl-Z would stop only this process, and the command would keep running while its lease expires.
  handlers.set('SIGTSTP', () => undefined);
  for (const [signal, handler] of handlers) process.on(signal, handler);
  return () => {
    for (const [signal, handler] of handlers) process.off(signal, handler);
  };
}

/** On Windows the command gets the terminal's signals directly, so there is nothing to forward. */
export function forwardStop(io: CliIo, command: ChildProcess, signal: StopSignal): void {
  if (HAS_SIGNALS) pressOn(io, command, signal);
}

export function pressOn(io: CliIo, command: ChildProcess, signal: NodeJS.Signals): void {
  if (!signalTree(command, signal))
    void say(io, `cannot send ${signal} to the command because it runs as another user`);
}
