import type { ChildProcess } from 'node:child_process';
import { durationText } from '../../basics/duration.js';
import { orNothing, unlessAborted } from '../../client/time.js';
import type { Claim, Repram } from '../../client/types.js';
import { quoted } from '../../runtime/text.js';
import type { ClientFlags } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT, notFound } from '../errors.js';
import { type CliIo, onEachSignal, SIGNAL_EXIT, type StopSignal, say } from '../io.js';
import { sayLifetime } from './data-commands.js';
import { describeHolder, ownName } from './holder.js';
import { explainWait, forwardStop, pressOn, QUIET_MS, runSupervised } from './leased-command.js';

/** A failed claim tries to free its lock until this long after `--wait`, so that the command ends at most 5 s late. */
const FREEING_MS = 4000;

/** If the claim has failed even later, this is still enough for nodes that work. */
const MIN_FREEING_MS = 500;

export interface ClaimFlags extends Omit<ClientFlags, 'json'> {
  /** In seconds. */
  readonly ttl?: number;
  /** In milliseconds. Unlimited by default. */
  readonly wait?: number;
  readonly name?: string | false;
}

/** `claim`: runs a command while holding a lock, and returns the command's exit code. */
export async function runClaim(
  io: CliIo,
  name: string,
  command: readonly string[],
  { ttl, wait, ...flags }: ClaimFlags,
): Promise<number> {
  const client = await clusterClient(io, flags, { isLasting: true });
  const waiting = new AbortController();
  let running: ChildProcess | undefined;
  let exitCode: number | undefined;
  // The first signal never exits at once, because that could leave the lock taken for its whole TTL.
  onEachSignal(io, (signal) => {
    if (running !== undefined) forwardStop(io, running, signal);
    else if (waiting.signal.aborted) io.exit(exitCode ?? SIGNAL_EXIT[signal]);
    waiting.abort(signal);
  });
  const free = async (claim: Claim | undefined): Promise<void> => {
    const freeing = Promise.resolve(claim?.release()).then(() => client.untilCleanedUp());
    await explainWait(io, `the lock ${quoted(name)}`, freeing);
  };
  const startMs = performance.now();
  const answered = new AbortController();
  if (wait === undefined || wait > QUIET_MS) void announceWait(io, client, name, answered.signal);
  const value = flags.name === false ? undefined : ownName();
  const options = { ttl, value, wait: wait === undefined ? undefined : wait / 1000, signal: waiting.signal };
  const claim = await client
    .claim(name, options)
    .finally(() => answered.abort())
    .catch(async (error: unknown) => {
      if (waiting.signal.aborted) return undefined;
      await closeAfterFailure(client, wait === undefined || wait === 0 ? undefined : startMs + wait);
      throw error;
    });
  if (waiting.signal.aborted) {
    await free(claim);
    return SIGNAL_EXIT[waiting.signal.reason as StopSignal];
  }
  if (claim === undefined) {
    // An attempt without an answer may have taken the lock, before a repeat was refused.
    await free(undefined);
    // Cron would mail the message from every machine that lost the race.
    if (wait === 0 && !io.stderr.isTty) return EXIT.failure;
    const after = wait ? ` after ${durationText(wait)}` : '';
    const holder = (await describeHolder(client, name, waiting.signal)) ?? 'another client';
    throw notFound(`${quoted(name)} is still locked by ${holder}${after}; the command was not run`);
  }
  void sayLifetime(io, ttl, claim.ttl);
  exitCode = await runSupervised(io, command, { REPRAM_FENCE: String(claim.fence) }, claim.signal, (started) => {
    running = started;
    // A signal may have arrived while the command was starting.
    if (waiting.signal.aborted) pressOn(io, started, waiting.signal.reason as StopSignal);
  });
  running = undefined;
  await free(claim);
  return exitCode;
}

/**
 * The failed call may have taken the lock, and `close` tries to free it. A lock that stays behind ends with its TTL.
 *
 * @param endMs when `--wait` ends, on the monotonic clock
 */
async function closeAfterFailure(client: Repram, endMs: number | undefined): Promise<void> {
  if (endMs === undefined) return client.close();
  const leftMs = Math.max(MIN_FREEING_MS, endMs + FREEING_MS - performance.now());
  await orNothing(leftMs, undefined, (signal) => unlessAborted(client.close(), signal));
}

async function announceWait(io: CliIo, client: Repram, name: string, answered: AbortSignal): Promise<void> {
  await io.pause(QUIET_MS, answered);
  if (answered.aborted) return;
  const holder = await describeHolder(client, name, answered);
  if (holder !== undefined && !answered.aborted)
    await say(io, `waiting for ${quoted(name)}, which is locked by ${holder}`);
}
