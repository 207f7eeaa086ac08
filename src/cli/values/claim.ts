import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:os';
import spawn from 'cross-spawn';
import type { Claim } from '../../client/types.js';
import { RepramError } from '../../gossip/basics/error.js';
import { platformCode } from '../../node/runtime/platform-code.js';
import { guardTree, HAS_SIGNALS, isTreeLeft, signalTree } from '../../node/runtime/process-tree.js';
import { printable, quoted, reasonOf } from '../../node/text.js';
import type { ClientFlags } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT } from '../errors.js';
import { type CliIo, onEachSignal, SIGNAL_EXIT, type StopSignal, say } from '../io.js';
import { sayLifetime } from './data-commands.js';

export interface ClaimFlags extends Omit<ClientFlags, 'json'> {
  /** In seconds. */
  readonly ttl?: number;
  /** In milliseconds. Unlimited by default. */
  readonly wait?: number;
}

/** Time between SIGTERM and SIGKILL after the claim is lost, in milliseconds. */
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

/** `claim`: runs a command while holding a claim, and returns the command's exit code. */
export async function runClaim(
  io: CliIo,
  name: string,
  command: readonly string[],
  { ttl, wait, ...flags }: ClaimFlags,
): Promise<number> {
  const client = await clusterClient(io, flags, { isLasting: true });
  const waiting = new AbortController();
  let pass = (signal: StopSignal): void => waiting.abort(SIGNAL_EXIT[signal]);
  onEachSignal(io, (signal) => pass(signal));
  const options = { ttl, wait: wait === undefined ? undefined : wait / 1000, signal: waiting.signal };
  const claim = await client.claim(name, options).catch((error: unknown) => {
    if (waiting.signal.aborted) return undefined;
    throw error;
  });
  if (waiting.signal.aborted) {
    await claim?.release();
    return waiting.signal.reason as number;
  }
  if (claim === undefined) {
    const after = wait ? ` after ${wait / 1000} s` : '';
    throw new RepramError(
      'NOT_FOUND',
      `${quoted(name)} is still claimed by another client${after}; the command was not run`,
    );
  }
  void sayLifetime(io, ttl, claim.ttl);
  const code = await run(io, claim, command, (running) => {
    // On Windows the command gets the terminal's signals directly, so there is nothing to forward.
    if (HAS_SIGNALS) pass = (signal) => pressOn(io, running, signal);
    else pass = () => undefined;
  });
  // The release can hang on unresponsive nodes, so a signal exits immediately. The claim then expires on its own.
  pass = () => io.exit(code);
  await claim.release();
  return code;
}

/** Runs the command without a shell and resolves with its exit code. */
async function run(
  io: CliIo,
  { fence, signal: lost }: Claim,
  [program = '', ...words]: readonly string[],
  onRunning: (command: ChildProcess) => void,
): Promise<number> {
  let command: ChildProcess;
  try {
    // Use a separate process group, so that a script is killed together with its children and gets Ctrl-C only once,
    // forwarded by us. On Windows a detached process would lose its terminal.
    const env = { ...io.env, REPRAM_FENCE: String(fence) };
    command = spawn(program, words, { stdio: 'inherit', detached: HAS_SIGNALS, env });
    await once(command, 'spawn');
  } catch (error) {
    void say(io, `cannot run ${quoted(program)}: ${reasonOf(error)}`);
    return platformCode(error) === 'ENOENT' ? NO_PROGRAM : NOT_RUNNABLE;
  }
  onRunning(command);
  const stopForwarding = forwardSignals(io, command);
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
  stopForwarding();
  const code = exitCode ?? 128 + constants.signals[signal ?? 'SIGKILL'];
  // Losing the claim is a failure, even if the command exits with 0.
  return lost.aborted ? code || EXIT.failure : code;
}

/** Forwards the `FORWARDED` signals to the command. Returns a function that stops forwarding. */
function forwardSignals(io: CliIo, command: ChildProcess): () => void {
  const handlers = new Map(FORWARDED.map((signal) => [signal, (): void => pressOn(io, command, signal)]));
  // Ctrl-Z would stop only this process, and the command would keep running while its claim expires.
  handlers.set('SIGTSTP', () => undefined);
  for (const [signal, handler] of handlers) process.on(signal, handler);
  return () => {
    for (const [signal, handler] of handlers) process.off(signal, handler);
  };
}

function pressOn(io: CliIo, command: ChildProcess, signal: NodeJS.Signals): void {
  if (!signalTree(command, signal))
    void say(io, `cannot send ${signal} to the command because it runs as another user`);
}
