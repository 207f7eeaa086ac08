import { createReadStream } from 'node:fs';
import type { ApiClient } from '../../api/client/api-client.js';
import { RepramError } from '../../basics/error.js';
import { commandLine, urlHint } from '../../basics/notice.js';
import { printable } from '../../basics/text.js';
import type { Client } from '../../client/client.js';
import { Full, OutcomeUnknown } from '../../client/errors.js';
import { type Blocked, beginAdvice, blockedText } from '../../consensus/memory/blocks.js';
import { platformCode } from '../../runtime/platform-code.js';
import { counted, quoted, reasonOf } from '../../runtime/text.js';
import { clientsOf } from '../api-clients.js';
import type { ClientFlags } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT } from '../errors.js';
import { type CliIo, say } from '../io.js';
import { type ExportHeader, type NumberedValue, readExport } from './export-format.js';
import { ProgressLine } from './progress-line.js';

export interface ImportFlags extends ClientFlags {
  readonly file?: string;
}

/** A batch is written concurrently. It is small, because a conditional write must reach the voters within 1 s. */
const BATCH_VALUES = 256;
const BATCH_BYTES = 1024 * 1024;

/** `import`: creates the exported values that haven't expired and whose keys don't exist. */
export async function runImport(io: CliIo, { file, ...flags }: ImportFlags): Promise<number> {
  if (file === '' || (file === undefined && io.stdin.isTty))
    throw new RepramError('BAD_USAGE', 'missing input: use --file FILE, or pipe an export into this command');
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
  await io.stdout.write(`${flags.json ? JSON.stringify({ ...importer.counts, blocked }) : importer.summary}\n`);
  return EXIT.ok;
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
    throw new RepramError('BAD_USAGE', `cannot read ${quoted(file)} (${platformCode(error)}): ${advice}`);
  }
}

/** Yields the values before a damaged line too, and throws afterwards. */
async function* batchesOf(values: AsyncIterable<NumberedValue>): AsyncGenerator<readonly NumberedValue[]> {
  const batch: NumberedValue[] = [];
  let bytes = 0;
  try {
    for await (const value of values) {
      bytes += value.bytes.length;
      if (batch.push(value) < BATCH_VALUES && bytes < BATCH_BYTES) continue;
      bytes = 0;
      yield batch.splice(0);
    }
  } finally {
    if (batch.length > 0) yield batch;
  }
}

class Importer {
  /** `shortened` is a part of `imported`. */
  readonly counts = { imported: 0, existing: 0, expired: 0, shortened: 0 };
  readonly #io: CliIo;
  readonly #client: Client;
  readonly #progress: ProgressLine;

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
      for await (const batch of batchesOf(values)) {
        await this.#createAll(await this.#missingIn(batch));
        this.#progress.show(this.summary);
      }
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

  /** Reading first makes a repeated import cheap: existing keys need no vote, and no room on the nodes. */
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
    if (failure === undefined) return;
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

  async #create({ key, bytes, expiresAtMs }: NumberedValue): Promise<undefined> {
    const ttl = Math.ceil((expiresAtMs - Date.now()) / 1000);
    if (ttl <= 0) {
      this.counts.expired++;
      return;
    }
    // Without a hold, the write doesn't wait for the locks from before a restart.
    const written = await this.#client.create(key, bytes, { ttl, hold: false });
    this.counts[written === undefined ? 'existing' : 'imported']++;
    if (written !== undefined && written.ttl < ttl) this.counts.shortened++;
  }

  #say(line: string): Promise<void> {
    this.#progress.clear();
    return say(this.#io, line);
  }
}
