import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import spawn from 'cross-spawn';
import { platformCode } from '../../node/runtime/platform-code.js';
import { guardTree, HAS_SIGNALS, isTreeLeft, signalTree } from '../../node/runtime/process-tree.js';
import { printable, quoted, reasonOf } from '../../node/text.js';
import { EXIT } from '../errors.js';
import { type CliIo, say } from '../io.js';

/** Time between SIGTERM and SIGKILL after the lease is lost, in milliseconds. */
const GRACE_MS = 5000;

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

/**
 * Starts a command without a shell. If that fails, says why and returns the exit code.
 *
 * @param input the command's stdin. By default it inherits ours
 */
export async function startCommand(
  io: CliIo,
  [program = '', ...words]: readonly string[],
  variables: Readonly<Record<string, string>>,
  input?: Uint8Array,
): Promise<ChildProcess | number> {
  try {
    // Use a separate process group, so that a script is killed together with its children and gets Ctrl-C only once,
    // forwarded by us. On Windows a detached process would lose its terminal.
    const env = { ...io.env, ...variables };
    const command = spawn(program, words, {
      stdio: [input ? 'pipe' : 'inherit', 'inherit', 'inherit'],
      detached: HAS_SIGNALS,
      env,
    });
    await once(command, 'spawn');
    // The command may exit without reading its input.
    command.stdin?.on('error', () => undefined).end(input);
    return command;
  } catch (error) {
    void say(io, `cannot run ${quoted(program)}: ${reasonOf(error)}`);
    return platformCode(error) === 'ENOENT' ? NO_PROGRAM : NOT_RUNNABLE;
  }
}

/** Resolves with the command's exit code. Stops the command if its claim or task is lost, or if this process dies. */
export async function superviseCommand(io: CliIo, command: ChildProcess, lost: AbortSignal): Promise<number> {
  const dismissGuard = guardTree(command, GRACE_MS);
  let killing: NodeJS.Timeout | undefined;
  let killed: Promise<void> | undefined;
  const end = (): void => {
    void say(io, `stopping the command: ${printable(reasonOf(lost.reason))}`);
    pressOn(io, command, 'SIGTERM');
    killed = new Promise((resolve) => {
      killing = setTimeout(() => resolve(pressOn(io, command, 'SIGKILL')), GRACE_MS);
    });
  };
  lost.addEventListener('abort', end);
  if (lost.aborted) end();
  const [exitCode, signal] = (await once(command, 'exit')) as [number | null, NodeJS.Signals | null];
  // A script's child processes may outlive the script.
  if (isTreeLeft(command)) await killed;
  clearTimeout(killing);
  lost.removeEventListener('abort', end);
  dismissGuard();
  const code = exitCode ?? 128 + constants.signals[signal ?? 'SIGKILL'];
  // Losing the lease is a failure, even if the command exits with 0.
  return lost.aborted ? code || EXIT.failure : code;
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

export function pressOn(io: CliIo, command: ChildProcess, signal: NodeJS.Signals): void {
  if (!signalTree(command, signal))
    void say(io, `cannot send ${signal} to the command because it runs as another user`);
}
