import type { Client } from '../../client/client.js';
import type { HoldOptions } from '../../client/types.js';
import { counted, quoted } from '../../runtime/text.js';
import { type ClientFlags, printResult } from '../client-options.js';
import { isConfirmed } from '../cluster/operator-options.js';
import { readingClient } from '../cluster-client.js';
import { EXIT, usageError } from '../errors.js';
import { type CliIo, endOnSignal, say } from '../io.js';
import { withProgressLine } from './progress-line.js';
import { type KeptKeys, Sweep } from './sweep.js';

/** The prompt stops counting here, so that the operator of a full cluster doesn't wait for it. */
const MAX_COUNTED = 100_000;

export interface RmPrefixFlags extends ClientFlags, HoldOptions {
  readonly yes?: true;
  readonly includeLocks?: true;
  readonly force?: true;
}

/** `rm --prefix`: deletes every value under a prefix, except locks. */
export async function runRmPrefix(io: CliIo, prefix: string, flags: RmPrefixFlags): Promise<number> {
  // An unset shell variable must not wipe the cluster.
  if (prefix === '') throw usageError('an empty --prefix would delete every value; pass at least one character');
  // People may expect it to skip the prompt, as in `rm -rf`.
  if (flags.force) throw usageError('--force breaks one lock; with --prefix, pass --include-locks to break all');
  // A prefix may have both plain and encrypted values.
  const client = await readingClient(io, flags, { secret: false, isLasting: true });
  const includesLocks = flags.includeLocks === true;
  if (!(await isConfirmed(io, flags, () => question(io, client, prefix, includesLocks)))) return EXIT.failure;

  const { signal } = endOnSignal(io);
  const sweep = new Sweep(client, { includesLocks, hold: flags.hold, signal });
  const progress = (): string => `deleted ${counted(sweep.deleted, 'value')}`;
  try {
    await withProgressLine(io.stderr, progress, () => sweep.run(prefix));
  } catch (error) {
    if (sweep.deleted > 0) await say(io, `${progress()} so far; run the command again to delete the rest`);
    await reportKept(io, sweep);
    if (signal.aborted) return signal.reason as number;
    throw error;
  }
  const json = { prefix, deleted: sweep.deleted, locks_kept: sweep.locks.count };
  await printResult(io, flags, json, `${progress()}\n`);
  await reportKept(io, sweep);
  return EXIT.ok;
}

async function reportKept(io: CliIo, { locks, blocked }: Sweep): Promise<void> {
  const report = async ({ count, first }: KeptKeys, noun: string, advice: string): Promise<void> => {
    const which = count === 1 ? `the ${noun}` : `${counted(count, noun)}, such as`;
    if (count > 0) await say(io, `kept ${which} ${quoted(first)}; ${advice}`);
  };
  await report(locks, 'lock', '"repram-node rm KEY --force" breaks a lock, and --include-locks breaks all');
  await report(blocked, 'blocked key', 'see "repram-node status", or pass --no-hold to delete data that is not a lock');
}

async function question(io: CliIo, client: Client, prefix: string, includesLocks: boolean): Promise<string> {
  let count = 0;
  const found = (): string => `Found ${count > MAX_COUNTED ? `over ${MAX_COUNTED} keys` : counted(count, 'key')}`;
  await withProgressLine(io.stderr, found, async () => {
    for await (const _ of client.keys(prefix)) if (++count > MAX_COUNTED) break;
  });
  return `${found()} under ${quoted(prefix)} at ${client.url}. Delete on all nodes${includesLocks ? ', including locks' : ''}?`;
}
