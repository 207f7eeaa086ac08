import type { Client } from '../../client/client.js';
import type { Entry, KeyInfo } from '../../client/types.js';
import { RepramError } from '../../gossip/basics/error.js';
import { claimIn } from '../../node/claim-text.js';
import { counted, quoted } from '../../node/text.js';
import { type ClientFlags, secretsOf } from '../client-options.js';
import { isConfirmed } from '../cluster/operator-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT } from '../errors.js';
import { type CliIo, endOnSignal, say } from '../io.js';
import { withProgressLine } from './progress-line.js';
import { retryWhileFull } from './while-full.js';

/** Deletes that run at once. Each takes a vote, so many more would slow the cluster's other clients. */
const BATCH = 64;

/** A larger value isn't read to see whether it is a lock, because it would need its own request. */
const MAX_LOCK_BYTES = 32 * 1024;

export interface RmPrefixFlags extends ClientFlags {
  readonly yes?: true;
}

/** `rm --prefix`: deletes every value under a prefix, except locks. */
export async function runRmPrefix(io: CliIo, prefix: string, flags: RmPrefixFlags): Promise<number> {
  // An unset shell variable must not wipe the cluster.
  if (prefix === '')
    throw new RepramError('BAD_USAGE', 'an empty --prefix would delete every value; pass at least one character');
  const secret = secretsOf(io);
  const client = await clusterClient(io, flags, { secret: false, isLasting: true });
  const sweep = new Sweep(io, client, secret ? await clusterClient(io, flags, { secret }) : undefined);
  if (!(await isConfirmed(io, flags, () => question(io, client, prefix)))) return EXIT.failure;

  const { signal } = endOnSignal(io);
  const progress = (): string => `deleted ${counted(sweep.deleted, 'value')}`;
  try {
    await withProgressLine(
      io.stderr,
      () => progress() + (sweep.wasFull ? ' (with pauses, because the storage is full)' : ''),
      () => sweep.run(prefix, signal),
    );
  } catch (error) {
    if (sweep.deleted > 0) await say(io, `${progress()} so far; run the command again to delete the rest`);
    if (signal.aborted) return signal.reason as number;
    throw error;
  }
  const { deleted, locks, firstLock } = sweep;
  await io.stdout.write(`${flags.json ? JSON.stringify({ prefix, deleted, locks_kept: locks }) : progress()}\n`);
  if (firstLock !== undefined) {
    const which = locks === 1 ? 'the lock' : `${locks} locks, such as`;
    await say(io, `kept ${which} ${quoted(firstLock)}; "repram-node rm KEY" breaks a lock`);
  }
  if (sweep.wasFull)
    await say(io, 'the storage may still be full: a deleted key takes about 300 bytes until its TTL ends');
  return EXIT.ok;
}

async function question(io: CliIo, client: Client, prefix: string): Promise<string> {
  let count = 0;
  const found = (): string => `Found ${counted(count, 'key')}`;
  await withProgressLine(io.stderr, found, async () => {
    for await (const _ of client.keys(prefix)) count++;
  });
  return `${found()} under ${quoted(prefix)} at ${client.url}. Delete on all nodes?`;
}

/** Deletes values in batches. It keeps locks, because a second holder could start while the first is still working. */
class Sweep {
  deleted = 0;
  locks = 0;
  firstLock: string | undefined;
  wasFull = false;
  readonly #io: CliIo;
  readonly #client: Client;
  /** A client with a secret can't read plain values, and a prefix may have both kinds. */
  readonly #decrypting: Client | undefined;

  constructor(io: CliIo, client: Client, decrypting: Client | undefined) {
    this.#io = io;
    this.#client = client;
    this.#decrypting = decrypting;
  }

  async run(prefix: string, signal: AbortSignal): Promise<void> {
    const batch: KeyInfo[] = [];
    for await (const info of this.#client.list(prefix, { signal })) {
      signal.throwIfAborted();
      if (batch.push(info) === BATCH) await this.#deletePatiently(batch.splice(0), signal);
    }
    await this.#deletePatiently(batch, signal);
  }

  #deletePatiently(batch: readonly KeyInfo[], signal: AbortSignal): Promise<void> {
    const onFull = (): void => {
      this.wasFull = true;
    };
    return retryWhileFull(
      this.#io,
      { attempt: () => this.#delete(batch), progress: () => this.deleted, onFull },
      signal,
    );
  }

  async #delete(batch: readonly KeyInfo[]): Promise<void> {
    const keys = batch.filter(({ size }) => size > MAX_LOCK_BYTES).map(({ key }) => key);
    const small = batch.filter(({ size }) => size <= MAX_LOCK_BYTES).map(({ key }) => key);
    const locks: string[] = [];
    for (const entry of await this.#read(small)) {
      if (claimIn(entry) === undefined) keys.push(entry.key);
      else locks.push(entry.key);
    }
    // Wait for all deletes, so that the count is right even if one fails.
    const results = await Promise.allSettled(keys.map((key) => this.#client.delete(key)));
    this.deleted += results.filter((result) => result.status === 'fulfilled' && result.value).length;
    for (const result of results) if (result.status === 'rejected') throw result.reason;
    this.locks += locks.length;
    this.firstLock ??= locks[0];
  }

  /** Leaves out keys that are gone by now. Such a key may be a lock between two holders. */
  async #read(keys: readonly string[]): Promise<readonly Entry[]> {
    const entries = [...(await this.#client.getMany(keys)).values()];
    if (this.#decrypting === undefined) return entries;
    const decrypted = await this.#decrypting.getMany(
      entries.filter(({ encrypted }) => encrypted).map(({ key }) => key),
    );
    return [...entries.filter(({ encrypted }) => !encrypted), ...decrypted.values()];
  }
}
