import { printable } from '../../basics/text.js';
import type { Client } from '../../client/client.js';
import { ClientError } from '../../client/errors.js';
import { isQueueName } from '../../jobs/calls.js';
import { sizeText } from '../../operations/migration/progress.js';
import { counted, quoted, reasonOf } from '../../runtime/text.js';
import { footprint } from '../../store/storage-use.js';
import { clientsOf } from '../api-clients.js';
import { type ClientFlags, print } from '../client-options.js';
import { readingClient } from '../cluster-client.js';
import { EXIT } from '../errors.js';
import { type CliIo, say } from '../io.js';
import { withProgressLine } from './progress-line.js';

export interface DuFlags extends ClientFlags {
  readonly limit: number;
  readonly separators: string;
}

interface Row {
  readonly kind: 'prefix' | 'key' | 'queue' | 'rest';
  readonly name: string;
  bytes: number;
  /** Keys or tasks. */
  count: number;
}

/** Keeps the largest rows and sums up the others. It holds at most twice `limit` rows. */
class Ranking {
  readonly #limit: number;
  readonly #rows: Row[] = [];
  readonly #rest: Row = { kind: 'rest', name: '', bytes: 0, count: 0 };

  constructor(limit: number) {
    this.#limit = limit;
  }

  add(row: Row): void {
    if (this.#rows.push(row) === 2 * this.#limit) this.#trim();
  }

  rows(): readonly Row[] {
    this.#trim();
    return this.#rest.count > 0 ? [...this.#rows, this.#rest] : this.#rows;
  }

  #trim(): void {
    this.#rows.sort((a, b) => b.bytes - a.bytes);
    for (const { bytes, count } of this.#rows.splice(this.#limit)) {
      this.#rest.bytes += bytes;
      this.#rest.count += count;
    }
  }
}

/** `du`: lists the next level of prefixes and the queues, largest first. It reads no values. */
export async function runDu(io: CliIo, prefix = '', flags: DuFlags): Promise<number> {
  const client = await readingClient(io, flags, { secret: false });
  const ranking = new Ranking(flags.limit);
  await rankKeys(io, client, prefix, [...flags.separators], ranking);
  if (prefix === '' || isQueueName(prefix)) await rankQueues(io, client, prefix, ranking);

  const rows = ranking.rows();
  const total = rows.reduce((sum, { bytes }) => sum + bytes, 0);
  const cells = rows.map(({ bytes, count, kind, name }) => [
    io.stdout.isTty ? sizeText(bytes) : String(bytes),
    String(count),
    kind,
    name,
  ]);
  const none = prefix === '' ? 'found nothing' : `found nothing that starts with ${quoted(prefix)}`;
  await print(io, flags, { prefix, bytes: total, rows }, ['SIZE', 'COUNT', 'KIND', 'NAME'], cells, none);
  if (flags.json) return EXIT.ok;
  if (flags.separators !== '' && rows.some(({ kind, bytes }) => kind === 'rest' && bytes > total / 2))
    await say(io, "to split up the rest, raise --limit or try --separators '_-.'");
  if (prefix === '') await sayStorage(io, { ...flags, url: client.url });
  return EXIT.ok;
}

/** Listings are sorted, so a row is complete as soon as a key belongs to another row. */
async function rankKeys(
  io: CliIo,
  client: Client,
  prefix: string,
  separators: readonly string[],
  ranking: Ranking,
): Promise<void> {
  let seen = 0;
  const scan = async (): Promise<void> => {
    let row: Row | undefined;
    for await (const { key, size } of client.list(prefix)) {
      if (row?.kind !== 'prefix' || !key.startsWith(row.name)) {
        if (row !== undefined) ranking.add(row);
        row = emptyRow(key, prefix, separators);
      }
      row.bytes += footprint(Buffer.byteLength(key), size);
      row.count++;
      seen++;
    }
    if (row !== undefined) ranking.add(row);
  };
  await withProgressLine(io.stderr, () => `counted ${counted(seen, 'key')}`, scan);
}

function emptyRow(key: string, prefix: string, separators: readonly string[]): Row {
  let end = prefix.length;
  for (const character of key.slice(end)) {
    end += character.length;
    if (separators.includes(character)) return { kind: 'prefix', name: key.slice(0, end), bytes: 0, count: 0 };
  }
  return { kind: 'key', name: key, bytes: 0, count: 0 };
}

/** The keys are still worth showing if this fails, for example without a majority or with a token for keys only. */
async function rankQueues(io: CliIo, client: Client, prefix: string, ranking: Ranking): Promise<void> {
  try {
    for await (const queue of client.queuesJson(prefix)) {
      const count = queue.waiting + queue.running + queue.delayed + queue.set_aside;
      ranking.add({
        kind: 'queue',
        name: queue.name,
        bytes: queue.bytes ?? queue.data_bytes ?? 0,
        count,
      });
    }
  } catch (error) {
    if (!(error instanceof ClientError)) throw error;
    await say(io, `queues are left out: ${reasonOf(error)}`);
  }
}

/** Names the memory that no listing shows. Says nothing for an upstream node, or if a proxy hides the status. */
async function sayStorage(io: CliIo, flags: ClientFlags): Promise<void> {
  const [node] = clientsOf(io, flags);
  const { storage, usage } = (await node.status({ verbose: true }).catch(() => undefined)) ?? {};
  if (!storage?.bytes || usage === undefined) return;
  const cap = storage.max_bytes ? ` of ${sizeText(storage.max_bytes)}` : '';
  const parts = usage.detail.split('; ').map((part) => `\n  ${printable(part)}`);
  await say(io, `${node.url} uses ${sizeText(storage.bytes)}${cap}:${parts.join('')}`);
}
