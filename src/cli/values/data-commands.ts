import { createReadStream } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { durationText } from '../../basics/duration.js';
import type { RepramError } from '../../basics/error.js';
import { MAX_VALUE_BYTES } from '../../basics/limits.js';
import { secretNeeded } from '../../client/errors.js';
import type { Entry, HoldOptions } from '../../client/types.js';
import { quoted } from '../../runtime/text.js';
import { type ClientFlags, DEFAULT_TIMEOUT_MS, printResult, secretsOf } from '../client-options.js';
import { clusterClient, readingClient } from '../cluster-client.js';
import { DASH_ADVICE, EXIT, notFound, usageError } from '../errors.js';
import { type CliIo, readInput, renderTable, say } from '../io.js';
import type { RmPrefixFlags } from './rm-prefix.js';

const NEWLINE = 10;

interface ShowFlags {
  readonly output?: string;
  readonly meta?: true;
  readonly json?: true;
}

export interface GetFlags extends ClientFlags, ShowFlags {}

function metadata({ key, size, createdAt, ttl, expiresIn, version }: Entry): Readonly<Record<string, unknown>> {
  return {
    key,
    size,
    created_at: Number.isNaN(createdAt.getTime()) ? null : createdAt.toISOString(),
    original_ttl: ttl || null,
    remaining_ttl: ttl ? expiresIn : null,
    // Upstream nodes send no ETag, and the client then uses the time of the write.
    ...(version.startsWith('"') && { etag: version }),
  };
}

/**
 * Writes the raw value to stdout or a file. With `--json`, prints an object instead, which includes the value as base64
 * unless it was written to a file. With `--meta`, prints the metadata to stderr.
 */
async function show(io: CliIo, entry: Entry, flags: ShowFlags): Promise<number> {
  const about = metadata(entry);
  const bytes = entry.bytes();
  if (flags.output !== undefined) await writeFile(flags.output, bytes);
  if (flags.meta) {
    const rows = Object.entries(about).map(([name, fact]) => [name, String(fact ?? 'unknown')]);
    await io.stderr.write(flags.json ? `${JSON.stringify(about)}\n` : renderTable(io.stderr, undefined, rows));
  }
  if (flags.json && !flags.meta) {
    const data = flags.output === undefined ? { data: Buffer.from(bytes).toString('base64') } : {};
    await io.stdout.write(`${JSON.stringify({ ...about, ...data })}\n`);
  } else if (flags.output === undefined) {
    await io.stdout.write(bytes);
    // Keep the shell prompt off the value's last line.
    if (io.stdout.isTty && bytes.at(-1) !== NEWLINE) await io.stdout.write('\n');
  }
  return EXIT.ok;
}

/** `get`: prints a value. */
export async function runGet(io: CliIo, key: string, flags: GetFlags): Promise<number> {
  const secret = secretsOf(io);
  const client = await readingClient(io, flags, { secret });
  const entry = await client.getEntry(key);
  if (entry === undefined)
    throw notFound(`key ${quoted(key)} not found at ${client.url}; it may have expired`, 'no_value');
  if (entry.encrypted && !secret) throw secretNeeded(key);
  return show(io, entry, flags);
}

export interface WaitFlags extends Omit<ClientFlags, 'timeout'>, ShowFlags {
  /** How long to wait for the value, in milliseconds. Unlimited by default. */
  readonly timeout?: number;
}

/** `wait`: waits until a key exists and prints its value. */
export async function runWait(io: CliIo, key: string, flags: WaitFlags): Promise<number> {
  const secret = secretsOf(io);
  const client = await readingClient(io, { ...flags, timeout: DEFAULT_TIMEOUT_MS }, { secret });
  const entry = await client.wait(key, { for: flags.timeout === undefined ? undefined : flags.timeout / 1000 });
  if (entry === undefined) {
    const why = flags.timeout
      ? `timed out after ${durationText(flags.timeout)} waiting for key ${quoted(key)}`
      : `key ${quoted(key)} not found`;
    throw notFound(why, flags.timeout ? 'timed_out' : 'no_value');
  }
  if (entry.encrypted && !secret) throw secretNeeded(key);
  return show(io, entry, flags);
}

export interface ExistsFlags extends ClientFlags {
  readonly quiet?: true;
}

/** `exists`: reports whether a key exists, on stdout and in the exit code. */
export async function runExists(io: CliIo, key: string, flags: ExistsFlags): Promise<number> {
  const client = await (flags.quiet ? clusterClient : readingClient)(io, flags);
  const exists = await client.exists(key);
  if (!flags.quiet) await printResult(io, flags, { key, exists }, exists ? 'yes\n' : 'no\n');
  return exists ? EXIT.ok : EXIT.failure;
}

export interface PutFlags extends ClientFlags, HoldOptions {
  readonly file?: string;
  /** In seconds, or `keep` for the expiry of the value that is replaced. */
  readonly ttl?: number | 'keep';
  readonly ifAbsent?: true;
  readonly ifMatch?: string;
  readonly force?: true;
}

function readAll(source: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  return readInput(source, MAX_VALUE_BYTES, `value too large: the limit is ${MAX_VALUE_BYTES} bytes (10 MiB)`);
}

export async function readValue(
  io: CliIo,
  value: string | undefined,
  { file, json, ifAbsent }: Pick<PutFlags, 'file' | 'json' | 'ifAbsent'>,
): Promise<Uint8Array> {
  if (value !== undefined && file !== undefined)
    throw usageError('pass the value as an argument or with --file, not both');
  if (file !== undefined && file !== '-') return readAll(createReadStream(file));
  if (value !== undefined && value !== '-') return readAll(Readable.from(Buffer.from(value)));
  if (value !== undefined || file !== undefined) return readAll(io.stdin);
  if (io.stdin.isTty)
    throw usageError(
      `missing value: pass it as an argument, use --file FILE, or use - to type it (end with Ctrl-D); ${DASH_ADVICE}`,
    );
  const bytes = await readAll(io.stdin);
  // The value may have been the word `--json`. But locks are often empty, and need --json for their fence.
  if (bytes.length === 0 && json && !ifAbsent)
    throw usageError(`missing value: stdin is empty; pass - to allow that; ${DASH_ADVICE}`);
  return bytes;
}

/** `put`: writes a value and prints whether a quorum stored it. Warns on stderr if the node changed the TTL. */
export async function runPut(io: CliIo, key: string, value: string | undefined, flags: PutFlags): Promise<number> {
  const { ttl: asked, ifMatch } = flags;
  if (asked === 'keep' && ifMatch === undefined)
    throw usageError('--ttl keep needs --if-match; other writes take a duration such as 10m');
  if (asked === 'keep' || flags.ifAbsent || ifMatch !== undefined) return putIf(io, key, value, flags);
  if (flags.hold !== undefined) {
    const flag = flags.hold ? '--hold' : '--no-hold';
    throw usageError(`${flag} needs --if-absent or --if-match; other writes are never blocked`);
  }
  const client = await clusterClient(io, flags);
  const bytes = await readValue(io, value, flags);
  const { quorum, ttl } = await client.put(key, bytes, { ttl: asked, force: flags.force });
  if (!quorum) await say(io, `${client.url} stored the value, but no quorum has confirmed it (202)`);
  await sayLifetime(io, asked, ttl);
  const outcome = quorum ? 'stored' : 'pending';
  const result = { key, size: bytes.length, outcome, ...(ttl > 0 && { ttl }) };
  return printResult(io, flags, result, `${outcome}\n`);
}

/** Warns if the node applied a different TTL than requested. */
export async function sayLifetime(
  io: CliIo,
  asked: number | undefined,
  given: number | undefined,
  what = 'TTL',
): Promise<void> {
  if (asked === undefined || given === undefined || given === asked) return;
  const [verb, flag] = given > asked ? ['raised', '--min-ttl'] : ['lowered', '--max-ttl'];
  await say(io, `the node ${verb} the ${what} from ${asked} s to ${given} s because of its ${flag}`);
}

/** A conditional `put`. It is either stored or rejected, never pending. */
async function putIf(io: CliIo, key: string, value: string | undefined, flags: PutFlags): Promise<number> {
  if (flags.consistency === 'one')
    throw usageError('--if-absent and --if-match need a majority; leave out --consistency one');
  const client = await clusterClient(io, flags);
  const bytes = await readValue(io, value, flags);
  const { ttl, hold, force, ifMatch: etag } = flags;
  const written = await (etag === undefined
    ? client.create(key, bytes, { ttl, hold })
    : client.replace(key, bytes, { ttl, hold, force, etag }));
  // Cron would mail the message from every machine that lost the race.
  const losesQuietly = flags.ifAbsent && !flags.json && !io.stderr.isTty;
  if (written === undefined && losesQuietly) return EXIT.failure;
  if (written === undefined) throw unmet(key, etag);
  const { version, fence } = written;
  if (ttl !== 'keep') await sayLifetime(io, ttl, written.ttl);
  const result = { key, size: bytes.length, outcome: 'stored', ttl: written.ttl, etag: version, fence };
  return printResult(io, flags, result, 'stored\n');
}

function unmet(key: string, etag: string | undefined): RepramError {
  const why = etag === undefined ? 'already exists' : `has no value with ETag ${etag}`;
  return notFound(`key ${quoted(key)} ${why}; nothing was changed`, 'condition_failed');
}

export interface RmFlags extends RmPrefixFlags {
  readonly prefix?: string;
  readonly ifMatch?: string;
}

/** `rm`: deletes a value, or all values with a prefix. */
export async function runRm(io: CliIo, key: string | undefined, { prefix, ...flags }: RmFlags): Promise<number> {
  if (key !== undefined && prefix !== undefined) throw usageError('pass a key or --prefix, not both');
  if (prefix !== undefined) return (await import('./rm-prefix.js')).runRmPrefix(io, prefix, flags);
  if (key === undefined) throw usageError(`missing key: pass a key, or --prefix PREFIX; ${DASH_ADVICE}`);
  const { ifMatch: etag, hold, force } = flags;
  if (flags.consistency === 'one') throw usageError('a delete needs a majority; leave out --consistency one');
  const client = await clusterClient(io, flags);
  const isDeleted = await client.delete(key, etag === undefined ? { hold, force } : { hold, force, etag });
  if (!isDeleted) throw etag === undefined ? notFound(`key ${quoted(key)} not found`, 'no_value') : unmet(key, etag);
  return printResult(io, flags, { key, outcome: 'deleted' }, 'deleted\n');
}
