import { randomBytes } from 'node:crypto';
import { open, realpath, rename, stat, unlink, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { TooOld } from '../../client/errors.js';
import type { Repram } from '../../client/types.js';
import { RepramError } from '../../gossip/basics/error.js';
import { syncDirectory } from '../../node/runtime/file-writes.js';
import { platformCode } from '../../node/runtime/platform-code.js';
import { counted, printable, quoted, reasonOf } from '../../node/text.js';
import { unwritable } from '../../omega/ports.js';
import { clientsOf } from '../api-clients.js';
import type { ClientFlags } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT } from '../errors.js';
import { type CliIo, endOnSignal, say } from '../io.js';
import { endLine, headerLine, valueLine } from './export-format.js';
import { ProgressLine } from './progress-line.js';

export interface ExportFlags extends Omit<ClientFlags, 'json'> {
  readonly file?: string;
}

/** A batch is one page of a listing, or less if the values are large. */
const BATCH_VALUES = 1000;
const BATCH_BYTES = 32 * 1024 * 1024;

/** Joining the lines of a batch saves system calls for small values, but would only copy large ones. */
const MAX_JOINED_BYTES = 1024 * 1024;

const EMPTY_EXPORT_BYTES = (headerLine(0) + endLine(0)).length;

/** `export`: writes all values under a prefix to a file or to stdout, as the nodes store them. */
export async function runExport(io: CliIo, prefix: string, flags: ExportFlags): Promise<number> {
  if (flags.file === '' || (flags.file === undefined && io.stdout.isTty))
    throw new RepramError('BAD_USAGE', 'missing output: use --file FILE, a pipe, or --file - to print the values here');
  const file = flags.file === '-' ? undefined : flags.file;
  const client = await clusterClient(io, flags, { secret: false });
  const { signal } = endOnSignal(io);
  const progress = new ProgressLine(io.stderr);
  let count = 0;
  // One entry for each URL that served a batch. We ask right away, because a node may have caught up by the end.
  const warnings = new Map<string, string | undefined>();
  const texts = exportTexts(client, prefix, signal, async (written) => {
    const { url } = client;
    if (!warnings.has(url)) warnings.set(url, await gapWarning(io, { ...flags, url }));
    count = written;
    if (file !== undefined || !io.stdout.isTty) progress.show(`exported ${counted(count, 'value')}`);
  });
  const firstWarning = (): string | undefined => [...warnings.values()].find(Boolean);
  try {
    await (file === undefined ? printAll(io, texts) : save(file, texts, firstWarning)).finally(() => progress.clear());
  } catch (error) {
    if (signal.aborted) return signal.reason as number;
    if (file === undefined || !(error instanceof Error && 'syscall' in error)) throw error;
    await say(io, unwritable(quoted(file), platformCode(error), 'expected a file in an existing directory'));
    return EXIT.failure;
  }
  if (io.stdout.isClosed) {
    await say(io, 'the export is incomplete, because its output was closed');
    return EXIT.failure;
  }
  await say(io, `exported ${counted(count, 'value')}${file === undefined ? '' : ` to ${quoted(file)}`}`);
  await say(io, "an export doesn't delete itself; delete it after the import");
  await say(io, 'locks must be released first, or they stay taken until they expire');
  await say(io, await tasksLeft(client, signal));
  for (const warning of [...warnings.values()].filter((text) => text !== undefined)) await say(io, warning);
  return EXIT.ok;
}

/** A node lists its own copy, even if it is cut off or catching up. Returns nothing if a proxy hides the status. */
async function gapWarning(io: CliIo, flags: ClientFlags): Promise<string | undefined> {
  const [node] = clientsOf(io, flags);
  const status = await node.status({ verbose: true }).catch(() => undefined);
  if (status === undefined) return undefined;
  const { waiting, stalled, alone, quorum, parent, attachment, parent_cut_off: isParentCutOff } = status;
  const isCutOff = (quorum && quorum.live < quorum.needed) || isParentCutOff || (attachment && !parent);
  const reason = waiting ?? stalled ?? alone?.detail ?? (isCutOff ? 'it cannot reach a majority' : undefined);
  return (
    reason &&
    `warning: ${node.url} may lack values (${printable(reason)}); check "repram-node status" before you stop the nodes`
  );
}

async function* exportTexts(
  client: Repram,
  prefix: string,
  signal: AbortSignal,
  onWritten: (count: number) => Promise<void>,
): AsyncGenerator<string> {
  let batch = await readBatch(client, prefix, undefined, signal);
  yield headerLine(Date.now());
  let count = 0;
  for (;;) {
    const { lines, next, bytes } = batch;
    yield* bytes < MAX_JOINED_BYTES ? [lines.join('')] : lines;
    count += lines.length;
    await onWritten(count);
    if (next === undefined) break;
    batch = await readBatch(client, prefix, next, signal);
  }
  yield endLine(count);
}

interface Batch {
  readonly lines: readonly string[];
  readonly bytes: number;
  /** The cursor for the next batch, unless this is the last. */
  readonly next?: string;
}

/**
 * Nodes report the time that a value has left. Each batch starts its own listing, so that we know when they measured
 * it. With a single listing, every wait for a slow pipe would make the values live longer.
 */
async function readBatch(
  client: Repram,
  prefix: string,
  after: string | undefined,
  signal: AbortSignal,
): Promise<Batch> {
  const askedMs = Date.now();
  const lines: string[] = [];
  let bytes = 0;
  for await (const entry of client.list(prefix, { values: true, after, signal })) {
    lines.push(valueLine({ key: entry.key, bytes: entry.bytes(), expiresAtMs: askedMs + 1000 * entry.expiresIn }));
    bytes += entry.size;
    if (lines.length >= BATCH_VALUES || bytes >= BATCH_BYTES) return { lines, bytes, next: entry.key };
  }
  return { lines, bytes };
}

async function printAll({ stdout }: CliIo, texts: AsyncIterable<string>): Promise<void> {
  for await (const text of texts) {
    await stdout.write(text);
    if (stdout.isClosed) return;
  }
}

/** Replaces an earlier file only with a complete export. Syncs it, because the machine may be switched off next. */
async function save(file: string, texts: AsyncIterable<string>, warning: () => string | undefined): Promise<void> {
  const earlier = await stat(file).catch(() => undefined);
  // A named pipe or a device must not be replaced.
  if (earlier?.isFile() === false) return writeFile(file, texts);
  const path = earlier === undefined ? file : await realpath(file);
  const partial = `${path}.${randomBytes(4).toString('hex')}.partial`;
  const output = await open(partial, 'wx', 0o600);
  try {
    await writeFile(output, texts)
      .then(() => output.sync())
      .finally(() => output.close());
    // After the restart, typing export instead of import would destroy the only copy.
    const isEmpty = (await stat(partial)).size === EMPTY_EXPORT_BYTES;
    const why = isEmpty ? 'found no values' : warning();
    if (why !== undefined && (earlier?.size ?? 0) > EMPTY_EXPORT_BYTES)
      throw new RepramError('NOT_FOUND', `${why}; ${quoted(file)} was kept, so try again or choose another --file`);
    await rename(partial, path);
  } catch (error) {
    await unlink(partial).catch(() => undefined);
    throw error;
  }
  await syncDirectory(dirname(path));
}

/** Never rejects: values can be exported without a majority, or with a token that reaches no queue. */
async function tasksLeft(client: Repram, signal: AbortSignal): Promise<string> {
  let tasks = 0;
  try {
    for await (const { waiting, running, delayed, setAside } of client.queues({ signal }))
      tasks += waiting + running + delayed + setAside;
  } catch (error) {
    if (!(error instanceof TooOld))
      return `queues aren't exported, and counting their tasks failed: ${reasonOf(error)}`;
  }
  const advice = tasks === 0 ? '' : '; see "repram-node queue ls"';
  return `queues aren't exported: ${counted(tasks, 'task')} left behind${advice}`;
}
