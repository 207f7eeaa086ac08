import { isUtf8 } from 'node:buffer';
import { createReadStream } from 'node:fs';
import type { ApiClient } from '../../api/client/api-client.js';
import { commandLine, urlHint } from '../../basics/notice.js';
import { printable } from '../../basics/text.js';
import type { Client } from '../../client/client.js';
import { Full, hasCode, OutcomeUnknown } from '../../client/errors.js';
import type { Decided } from '../../client/types.js';
import { type Blocked, beginAdvice, blockedText } from '../../consensus/memory/blocks.js';
import { platformCode } from '../../runtime/platform-code.js';
import { counted, quoted, reasonOf } from '../../runtime/text.js';
import { clientsOf } from '../api-clients.js';
import { type ClientFlags, printResult } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { usageError } from '../errors.js';
import { type CliIo, say } from '../io.js';
import { type ExportHeader, type NumberedValue, readExport } from './export-format.js';
import { forEachList } from './paced.js';
import { ProgressLine } from './progress-line.js';

export interface ImportFlags extends ClientFlags {
  readonly file?: string;
}

/** Large values count several times, because a conditional write must reach the voters within 1 s. */
const PACE = { minSize: 128, sizeOf: ({ bytes }: NumberedValue) => Math.max(1, bytes.length / 2048) };

/** `import`: creates the exported values that haven't expired and whose keys don't exist. */
export async function runImport(io: CliIo, { file, ...flags }: ImportFlags): Promise<number> {
  if (file === '' || (file === undefined && io.stdin.isTty))
    throw usageError('missing input: use --file FILE, or pipe an export into this command');
  const client = await clusterClient(io, flags, { secret: false, isLasting: true });
  const importer = new Importer(io, client);
  const [source, name] = file === undefined || file === '-' ? [io.stdin, 'stdin'] : [chunksOf(file), quoted(file)];
  let header: ExportHeader | undefined;
  const values = readExport(source, name, (found) => {
    header = found;
  });
  const check = () => checkTarget(io, clientsOf(io, { ...flags, url: client.url })[0], header?.enclave);
  try {
    await importer.run(values);
  } catch (error) {
    if (importer.counts.imported > 0) await check();
    throw error;
  }
  const blocked = await check();
  return printResult(io, flags, { ...importer.counts, blocked }, `${importer.summary}\n`);
}

/**
 * Warns if the values went to another enclave, or if keys wait for old claims. The import's own writes pass such a
 * block, but a program's `update` doesn't. Never rejects.
 */
async function checkTarget(
  io: CliIo,
  node: ApiClient,
  exportedEnclave: string | undefined,
): Promise<Blocked | undefined> {
  const warn = (text: string) => say(io, `warning: ${printable(text)}`);
  try {
    const { enclave, blocked } = await node.topology();
    if (exportedEnclave !== undefined && exportedEnclave !== enclave)
      await warn(`the export is from enclave ${quoted(exportedEnclave)}, but was imported into ${quoted(enclave)}`);
    if (blocked !== undefined) {
      await warn(`${blockedText(blocked)}; ${beginAdvice(`"${commandLine('repram-node begin', node.url)}"`)}`);
      return blocked;
    }
    // A node that doesn't vote has no block itself. Its status says which node has.
    const { assessment } = await node.status({ verbose: true });
    if (assessment?.blocked)
      await warn([assessment.detail, assessment.advice].filter(Boolean).join('; ') + urlHint(node.url));
    return assessment?.blocked;
  } catch (error) {
    await warn(`cannot tell whether keys are blocked (${reasonOf(error)}); check the status of a member`);
    return undefined;
  }
}

async function* chunksOf(file: string): AsyncGenerator<Uint8Array> {
  try {
    yield* createReadStream(file);
  } catch (error) {
    const advice = 'expected a readable file from "repram-node export"';
    throw usageError(`cannot read ${quoted(file)} (${platformCode(error)}): ${advice}`);
  }
}

class Importer {
  /** `shortened` is a part of `imported`. */
  readonly counts = { imported: 0, existing: 0, expired: 0, shortened: 0 };
  readonly #io: CliIo;
  readonly #client: Client;
  readonly #progress: ProgressLine;
  /** Reading first makes a repeated import cheap, but a first import slow. So it lasts only while keys exist. */
  #readsFirst = true;
  #hasFailed = false;

  constructor(io: CliIo, client: Client) {
    this.#io = io;
    this.#client = client;
    this.#progress = new ProgressLine(io.stderr);
  }

  get summary(): string {
    const { imported, existing, expired } = this.counts;
    return `imported ${counted(imported, 'value')}, skipped ${existing} existing and ${expired} expired`;
  }

  async run(values: AsyncIterable<NumberedValue>): Promise<void> {
    try {
      await forEachList(values, (batch) => this.#import(batch), PACE);
    } catch (error) {
      if (Object.values(this.counts).some((count) => count > 0))
        await this.#say(`${this.summary} before the error; it is safe to repeat the import`);
      throw error;
    } finally {
      this.#progress.clear();
      const { shortened } = this.counts;
      if (shortened > 0)
        await this.#say(`${counted(shortened, 'value')} will expire early because of the node's --max-ttl`);
    }
  }

  async #import(batch: readonly NumberedValue[]): Promise<void> {
    const { counts } = this;
    const existing = counts.existing;
    const live = batch.filter(({ expiresAtMs }) => expiresAtMs > Date.now());
    counts.expired += batch.length - live.length;
    await this.#createAll(this.#readsFirst ? await this.#missingIn(live) : live);
    this.#readsFirst = counts.existing > existing;
    this.#progress.show(this.summary);
  }

  async #missingIn(batch: readonly NumberedValue[]): Promise<readonly NumberedValue[]> {
    const keys = batch.map(({ key }) => key);
    const existing = new Set<string>();
    for await (const entry of this.#client.readEach(keys, {})) if (entry !== undefined) existing.add(entry.key);
    const missing = batch.filter(({ key }) => !existing.has(key));
    this.counts.existing += batch.length - missing.length;
    return missing;
  }

  async #createAll(values: readonly NumberedValue[]): Promise<void> {
    // Wait for all writes, so that the counts are right even if one fails.
    const results = await Promise.all(
      values.map((value) => this.#create(value).catch((error: unknown) => ({ value, error }))),
    );
    const failure = results.find((result) => result !== undefined);
    // Another batch may have failed first, and its error is the one that we report.
    if (failure === undefined || this.#hasFailed) return;
    this.#hasFailed = true;
    const { value, error } = failure;
    const which = `key ${quoted(value.key)} from line ${value.line}`;
    await this.#say(
      error instanceof OutcomeUnknown
        ? `the write of ${which} wasn't confirmed, but may still take effect; repeat the import`
        : `cannot import ${which}`,
    );
    if (error instanceof Full) await this.#say('make room, and repeat the import');
    throw error;
  }

  async #create({ key, bytes, expiresAtMs, isLock }: NumberedValue): Promise<undefined> {
    const ttl = Math.ceil((expiresAtMs - Date.now()) / 1000);
    if (ttl <= 0) {
      this.counts.expired++;
      return;
    }
    // Text is cheaper to send in a list than bytes.
    const value = isUtf8(bytes) ? Buffer.from(bytes).toString() : bytes;
    const written = await this.#write(key, value, ttl, isLock).catch(async (error: unknown) => {
      // A node checks its room and the TTL before the condition, but an existing key needs neither.
      const mayExist = error instanceof Full || hasCode(error, 'ttl_too_long');
      if (mayExist && (await this.#client.exists(key))) return undefined;
      throw error;
    });
    this.counts[written === undefined ? 'existing' : 'imported']++;
    if (written !== undefined && written.ttl < ttl) this.counts.shortened++;
  }

  async #write(key: string, value: unknown, ttl: number, isLock = false): Promise<Decided | undefined> {
    // Without a hold, the write doesn't wait for the locks from before a restart.
    if (!isLock) return this.#client.createInList(key, value, { ttl, hold: false });
    return this.#client.createLock(key, value, { ttl }).catch(async (error: unknown) => {
      if (!hasCode(error, 'blocked')) throw error;
      await this.#say(`the lock ${quoted(key)} is blocked after a restart, so a plain value keeps it taken`);
      return this.#write(key, value, ttl);
    });
  }

  #say(line: string): Promise<void> {
    this.#progress.clear();
    return say(this.#io, line);
  }
}
