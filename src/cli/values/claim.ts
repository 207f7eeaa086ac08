import type { ChildProcess } from 'node:child_process';
import type { Claim } from '../../client/types.js';
import { RepramError } from '../../gossip/basics/error.js';
import { HAS_SIGNALS } from '../../node/runtime/process-tree.js';
import { quoted } from '../../node/text.js';
import type { ClientFlags } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { type CliIo, onEachSignal, SIGNAL_EXIT, type StopSignal } from '../io.js';
import { sayLifetime } from './data-commands.js';
import { cannotRun, forwardSignals, pressOn, startCommand, superviseCommand } from './leased-command.js';

export interface ClaimFlags extends Omit<ClientFlags, 'json'> {
  /** In seconds. */
  readonly ttl?: number;
  /** In milliseconds. Unlimited by default. */
  readonly wait?: number;
}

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

async function run(
  io: CliIo,
  claim: Claim,
  words: readonly string[],
  onRunning: (command: ChildProcess) => void,
): Promise<number> {
  const command = await startCommand(io, words, { REPRAM_FENCE: String(claim.fence) });
  if (typeof command === 'number') return command;
  onRunning(command);
  const stopForwarding = forwardSignals(io, [command]);
  return superviseCommand(io, command, claim.signal)
    .catch((error: unknown) => cannotRun(io, words[0] ?? '', error))
    .finally(stopForwarding);
}
