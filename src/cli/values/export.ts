import { randomBytes } from 'node:crypto';
import { open, readlink, realpath, rename, stat, unlink, writeFile } from 'node:fs/promises';
import { dirname, isAbsolute, sep } from 'node:path';
import type { Client } from '../../client/client.js';
import { ReadEntry } from '../../client/entry.js';
import { hasCode } from '../../client/errors.js';
import { pagesOf } from '../../client/pages.js';
import type { Repram } from '../../client/types.js';
import { unwritable } from '../../omega/ports.js';
import { syncDirectory } from '../../runtime/file-writes.js';
import { platformCode } from '../../runtime/platform-code.js';
import { counted, quoted, reasonOf } from '../../runtime/text.js';
import { clientsOf } from '../api-clients.js';
import type { ClientFlags } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT, fail, notFound, usageError } from '../errors.js';
import { advise, type CliIo, endOnSignal, say } from '../io.js';
import { EarlierExport, tidyKeptFiles } from './earlier-export.js';
import { endLine, headerLine, valueLine } from './export-format.js';
import { describeSource, type ExportSource } from './export-source.js';
import { ProgressLine } from './progress-line.js';

export interface ExportFlags extends Omit<ClientFlags, 'json'> {
  readonly file?: string;
}

/** A batch is one page of a listing, or less if the values are large. */
const BATCH_VALUES = 1000;
const BATCH_BYTES = 32 * 1024 * 1024;

/** Joining the lines of a batch saves system calls for small values, but would only copy large ones. */
const MAX_JOINED_BYTES = 1024 * 1024;

/** The limit of Linux for a chain of symlinks. */
const MAX_LINKS = 40;

/** `export`: writes all values under a prefix to a file or to stdout, as the nodes store them. */
export async function runExport(io: CliIo, prefix = '', flags: ExportFlags): Promise<number> {
  if (flags.file === '' || (flags.file === undefined && io.stdout.isTty))
    throw usageError('missing output: use --file FILE, a pipe, or --file - to print the values here');
  const file = flags.file === '-' ? undefined : flags.file;
  const client = await clusterClient(io, flags, { secret: false });
  const { signal } = endOnSignal(io);
  const progress = new ProgressLine(io.stderr);
  const exporter = new Exporter(client, prefix, signal, {
    describe: (url) => describeSource(clientsOf(io, { ...flags, url })[0]),
    onProgress: (count) => {
      if (file !== undefined || !io.stdout.isTty) progress.show(`exported ${counted(count, 'value')}`);
    },
  });
  const notes: string[] = [];
  try {
    const writing = file === undefined ? printAll(io, exporter.texts()) : save(file, exporter, notes);
    await writing.finally(() => progress.clear());
  } catch (error) {
    if (signal.aborted) return signal.reason as number;
    if (file === undefined || !(error instanceof Error && 'syscall' in error)) throw error;
    return fail(io, whyNotSaved(file, error));
  }
  if (io.stdout.isClosed) return fail(io, 'the export is incomplete, because its output was closed');
  await advise(io, `exported ${counted(exporter.count, 'value')}${file === undefined ? '' : ` to ${quoted(file)}`}`);
  await advise(io, "an export doesn't delete itself; delete it after the import");
  await advise(io, 'locks must be released first, or they stay taken until they expire');
  const tasks = await tasksLeft(client, exporter.isCutOff, signal);
  for (const line of [...tasks, ...exporter.warnings, ...notes]) await say(io, line);
  return EXIT.ok;
}

interface ExporterHooks {
  readonly describe: (url: string) => Promise<ExportSource>;
  readonly onProgress: (count: number) => void;
}

/** Reads the values in batches, and turns them into the text of an export. */
class Exporter {
  count = 0;
  readonly #client: Client;
  readonly #prefix: string;
  readonly #signal: AbortSignal;
  readonly #hooks: ExporterHooks;
  /** One entry for each URL that served a batch. */
  readonly #sources = new Map<string, ExportSource>();

  constructor(client: Client, prefix: string, signal: AbortSignal, hooks: ExporterHooks) {
    this.#client = client;
    this.#prefix = prefix;
    this.#signal = signal;
    this.#hooks = hooks;
  }

  get warnings(): ReadonlySet<string> {
    return new Set([...this.#sources.values()].flatMap(({ warnings }) => warnings.map((text) => `warning: ${text}`)));
  }

  /** Whether the node in use reaches no majority. A call that needs one would only wait for its timeout. */
  get isCutOff(): boolean {
    return this.#sources.get(this.#client.url)?.isCutOff === true;
  }

  describeNow(): Promise<ExportSource> {
    return this.#hooks.describe(this.#client.url);
  }

  /** @param check sees each batch before any of it is written, and may throw */
  async *texts(check?: (batch: Batch, source: ExportSource) => void): AsyncGenerator<string> {
    let isFirst = true;
    for await (const batch of pagesOf((after) => readBatch(this.#client, this.#prefix, after, this.#signal))) {
      // We ask right away, because a node may have caught up by the end.
      const { url } = this.#client;
      const source = this.#sources.get(url) ?? (await this.describeNow());
      this.#sources.set(url, source);
      this.#signal.throwIfAborted();
      this.count += batch.lines.length;
      check?.(batch, source);
      if (isFirst) yield headerLine(Date.now(), source.enclave);
      yield* batch.bytes < MAX_JOINED_BYTES ? [batch.lines.join('')] : batch.lines;
      this.#hooks.onProgress(this.count);
      isFirst = false;
    }
    yield endLine(this.count);
  }
}

interface Batch {
  readonly lines: readonly string[];
  /** For each value, the latest Unix time at which it may have been written, on this machine's clock. */
  readonly writtenAtMs: readonly number[];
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
  const writtenAtMs: number[] = [];
  let bytes = 0;
  for await (const entry of client.list(prefix, { values: true, after, signal })) {
    const expiresAtMs = askedMs + 1000 * entry.expiresIn;
    lines.push(
      valueLine({ key: entry.key, bytes: entry.bytes(), expiresAtMs, isLock: ReadEntry.isListedAsLock(entry) }),
    );
    writtenAtMs.push(Date.now() - 1000 * Math.max(0, entry.ttl - entry.expiresIn - 1));
    bytes += entry.size;
    if (lines.length >= BATCH_VALUES || bytes >= BATCH_BYTES) return { lines, writtenAtMs, bytes, next: entry.key };
  }
  return { lines, writtenAtMs, bytes };
}

async function printAll({ stdout }: CliIo, texts: AsyncIterable<string>): Promise<void> {
  for await (const text of texts) {
    await stdout.write(text);
    if (stdout.isClosed) return;
  }
}

/**
 * Replaces an earlier file only with a complete export. Syncs it, because the machine may be switched off next.
 *
 * @param notes receives the messages about earlier exports
 */
async function save(file: string, exporter: Exporter, notes: string[]): Promise<void> {
  const found = await stat(file).catch((error: unknown) => {
    // The system may refuse to follow a symlink, and then we must not follow it either.
    if (platformCode(error) !== 'ENOENT') throw error;
    return undefined;
  });
  // A named pipe or a device must not be replaced.
  if (found?.isFile() === false) return writeFile(file, exporter.texts());
  const path = found === undefined ? await newFileAt(file) : await realpath(file);
  const earlier = found && (await EarlierExport.open(path, found.size));
  const texts = exporter.texts(({ writtenAtMs }, { gap }) => {
    // After the restart, typing export instead of import would destroy the only copy.
    const why = exporter.count === 0 ? 'found no values' : gap;
    if (why !== undefined && earlier?.hasContent)
      throw notFound(`${why}; ${quoted(file)} was kept, so try again or choose another --file`);
    for (const ms of writtenAtMs) earlier?.noteValue(ms);
  });
  const partial = `${path}.${randomBytes(4).toString('hex')}.partial`;
  const output = await open(partial, 'wx', 0o600);
  try {
    await writeFile(output, texts)
      .then(() => output.sync())
      .finally(() => output.close());
    // We ask again, because the cluster may have restarted during the export.
    const kept = await earlier?.keepIfNeeded(await exporter.describeNow());
    if (kept !== undefined) notes.push(kept);
    await rename(partial, path);
  } catch (error) {
    await unlink(partial).catch(() => undefined);
    throw error;
  }
  await syncDirectory(dirname(path));
  for await (const note of tidyKeptFiles(path)) notes.push(note);
}

/** Follows symlinks whose target doesn't exist yet, which `realpath` can't do. */
async function newFileAt(path: string, linksLeft = MAX_LINKS): Promise<string> {
  const target = await readlink(path).catch(() => undefined);
  if (target === undefined || linksLeft === 0) return path;
  // `join` would resolve `..` wrongly after a linked directory.
  return newFileAt(isAbsolute(target) ? target : dirname(path) + sep + target, linksLeft - 1);
}

/** We never write into an existing file: a crash would destroy the earlier export, which may be the only copy. */
function whyNotSaved(file: string, error: Error): string {
  const code = platformCode(error);
  const mounted = 'a mounted file cannot be replaced safely, so mount its directory instead';
  if (code === 'EBUSY') return unwritable(quoted(file), code, process.platform === 'win32' ? 'it is in use' : mounted);
  const text = unwritable(quoted(file), code, 'expected a file in an existing directory');
  const isDirectoryAtFault =
    'path' in error && String(error.path).endsWith('.partial') && ['EACCES', 'EROFS'].includes(code);
  return isDirectoryAtFault ? `${text}; its directory must be writable, even if it is a mounted file` : text;
}

/** Never rejects: values can be exported without a majority, or with a token that reaches no queue. */
async function tasksLeft(client: Repram, isCutOff: boolean, signal: AbortSignal): Promise<readonly string[]> {
  if (isCutOff) return ["queues aren't exported, and their tasks can't be counted without a majority"];
  let tasks = 0;
  try {
    for await (const { waiting, running, delayed, setAside } of client.queues({ signal }))
      tasks += waiting + running + delayed + setAside;
  } catch (error) {
    if (!hasCode(error, 'unknown_call'))
      return [`queues aren't exported, and counting their tasks failed: ${reasonOf(error)}`];
  }
  if (tasks === 0) return [];
  return [`queues aren't exported: ${counted(tasks, 'task')} left behind; see "repram-node queue ls"`];
}
