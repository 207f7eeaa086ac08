import { orElse } from '../../basics/error.js';
import { fmix32 } from '../../basics/hash.js';
import type { Version } from '../../basics/version.js';
import type { RequestId } from '../../wire/request-id.js';
import { type Decided, MAX_RECEIPTS_CHARS } from '../../wire/votes.js';
import { REMEMBERED_MS } from '../memory/retention.js';

// A decision carries its key's receipts as text, which only proposers read:
//
//     receipts = [horizon], then one line for each client, oldest first
//     line = line feed, client, space, time of its last change, space, JSON of [oldest serial, row, hash, row, hash, …]
//
// Times are cluster times in base 36. Receipts from the horizon or earlier may be missing.

/** Consecutive increments that added the same amount. `value` is the counter after the first. */
type CountRow = [serial: number, calls: number, value: number, by: number];
type ChangeRow = [serial: number, origin: string, ms: number, logical: number, ttlSeconds: number, isNew: 0 | 1];
type Row = CountRow | ChangeRow;

/** What a write or a delete has decided. */
export interface ChangeReceipt {
  readonly version: Version;
  readonly ttlSeconds: number;
  readonly isNew: boolean;
}

/**
 * `unsure` means that the call may have taken effect, but has no receipt. `reused` means that a different request has
 * taken effect under its id.
 */
type Found<Receipt> = Receipt | 'unsure' | 'reused' | undefined;

interface Kept {
  readonly row: Row;
  readonly hash: number;
}

interface Client {
  oldest: number;
  /** No row has a higher serial. */
  highest: number;
  readonly rows: Kept[];
  isChanged: boolean;
}

/** Returns the receipts that the next decision inherits. A stored entry has none, so its version is a horizon. */
export function receiptsOf(decided: Decided | undefined): string {
  return decided === undefined ? '' : (decided.receipts ?? decided.version.ms.toString(36));
}

/** The results of a key's recent calls, as one attempt of a proposal finds and extends them. */
export class Receipts {
  /** Whether a call has found its receipt. The state must then be decided before the call is answered. */
  hasFound = false;
  readonly #text: string;
  /** Receipts from this cluster time or earlier may be missing. */
  readonly #unsureMs: number;
  #clients: Map<string, Client> | undefined;

  /**
   * @param last the key's last decision
   * @param lossMs when the voters last went on without some of their decisions
   */
  constructor(last: Decided | undefined, clusterMs: number, lossMs = 0) {
    this.#text = receiptsOf(last);
    const expiredMs = Math.max(clusterMs, last?.version.ms ?? 0) - REMEMBERED_MS;
    this.#unsureMs = Math.max(expiredMs, lossMs, horizonOf(this.#text));
  }

  /** Returns the counter's value after this increment. */
  countOf(id: RequestId, by: number, limit?: number): Found<number> {
    const row = this.#rowOf(id, hashOfLimit(limit));
    if (typeof row !== 'object') return row;
    return isCount(row) && row[3] === by ? row[2] + (id.serial - row[0]) * by : 'reused';
  }

  /** Whether a call with this id has taken effect, or may have. */
  mayHave(id: RequestId): boolean {
    return this.#rowOf(id, 0) !== undefined;
  }

  changeOf(id: RequestId, hash: number): Found<ChangeReceipt> {
    const row = this.#rowOf(id, hash);
    if (typeof row !== 'object') return row;
    if (isCount(row)) return 'reused';
    const [, origin, ms, logical, ttlSeconds, isNew] = row;
    return { version: { ms, logical, origin }, ttlSeconds, isNew: isNew === 1 };
  }

  addCount(id: RequestId, value: number, by: number, limit?: number): void {
    const { rows } = this.#changing(id);
    const hash = hashOfLimit(limit);
    const kept = rows.at(-1);
    const last = kept?.hash === hash ? kept.row : undefined;
    const continues = last && isCount(last) && endOf(last) === id.serial && last[3] === by;
    // The product must stay exact.
    if (continues && Number.isSafeInteger(last[1] * by) && last[2] + last[1] * by === value) last[1]++;
    else rows.push({ row: [id.serial, 1, value, by], hash });
  }

  addChange(id: RequestId, hash: number, { version: { origin, ms, logical }, ttlSeconds, isNew }: ChangeReceipt): void {
    this.#changing(id).rows.push({ row: [id.serial, origin, ms, logical, ttlSeconds, isNew ? 1 : 0], hash });
  }

  /** Returns the receipts for the decision at `ms`. If they don't all fit, the oldest are dropped, and the horizon rises. */
  textAt(ms: number): string {
    if (this.#text === '' && this.#clients === undefined) return '';
    const lines = this.#text.split('\n').filter((line, at) => at > 0 && !this.#clients?.get(clientOf(line))?.isChanged);
    let horizonMs = horizonOf(this.#text);
    let dropped = 0;
    for (const [name, { oldest, rows, isChanged }] of this.#clients ?? []) {
      if (!isChanged) continue;
      const json = jsonOf(oldest, rows);
      // One client must not push out all the others.
      if (json.length > MAX_RECEIPTS_CHARS / 2) horizonMs = ms;
      else lines.push(`${name} ${ms.toString(36)} ${json}`);
    }
    let chars = lines.reduce((sum, line) => sum + 1 + line.length, HORIZON_CHARS);
    for (const line of lines) {
      if (chars <= MAX_RECEIPTS_CHARS && timeOf(line) > ms - REMEMBERED_MS) break;
      horizonMs = Math.max(horizonMs, timeOf(line));
      chars -= 1 + line.length;
      dropped++;
    }
    lines.splice(0, dropped, horizonMs > ms - REMEMBERED_MS ? horizonMs.toString(36) : '');
    return lines.join('\n');
  }

  #rowOf({ client: name, serial, sinceMs }: RequestId, hash: number): Found<Row> {
    const client = this.#clientNamed(name);
    if (serial < client.oldest) return 'unsure';
    const kept =
      serial > client.highest ? undefined : client.rows.find(({ row }) => row[0] <= serial && serial < endOf(row));
    if (kept === undefined) return sinceMs !== undefined && sinceMs <= this.#unsureMs ? 'unsure' : undefined;
    this.hasFound = true;
    return kept.hash === hash ? kept.row : 'reused';
  }

  #changing({ client: name, serial, oldest }: RequestId): Client {
    const client = this.#clientNamed(name);
    client.oldest = Math.max(client.oldest, oldest);
    client.highest = Math.max(client.highest, serial);
    client.isChanged = true;
    return client;
  }

  #clientNamed(name: string): Client {
    this.#clients ??= new Map();
    const known = this.#clients.get(name);
    if (known !== undefined) return known;
    const client = clientIn(this.#text, name);
    this.#clients.set(name, client);
    return client;
  }
}

/** The longest time in base 36. */
const HORIZON_CHARS = 11;

function horizonOf(text: string): number {
  return text === '' || text.startsWith('\n') ? 0 : Number.parseInt(text, 36) || 0;
}

function clientOf(line: string): string {
  return line.slice(0, line.indexOf(' '));
}

function timeOf(line: string): number {
  return Number.parseInt(line.slice(line.indexOf(' ') + 1), 36) || 0;
}

function isCount(row: Row): row is CountRow {
  return typeof row[1] === 'number';
}

/** Returns the serial after the row's last one. */
function endOf(row: Row): number {
  return row[0] + (isCount(row) ? row[1] : 1);
}

/** An increment's row has its amount already. */
function hashOfLimit(limit: number | undefined): number {
  return limit === undefined ? 0 : fmix32(limit) + 1;
}

function jsonOf(oldest: number, rows: readonly Kept[]): string {
  const items: unknown[] = [oldest];
  for (const { row, hash } of rows) if (endOf(row) > oldest) items.push(row, hash);
  return JSON.stringify(items);
}

function clientIn(text: string, name: string): Client {
  const start = text.indexOf(`\n${name} `);
  const end = start < 0 ? 0 : text.indexOf('\n', start + 1);
  const [oldest, ...items] = start < 0 ? [] : listIn(text.slice(text.indexOf('[', start), end < 0 ? undefined : end));
  const rows: Kept[] = [];
  for (const [at, row] of items.entries()) {
    const hash = items[at + 1];
    if (isRow(row) && typeof hash === 'number') rows.push({ row, hash });
  }
  const highest = rows.reduce((most, { row }) => Math.max(most, endOf(row) - 1), -1);
  return { oldest: typeof oldest === 'number' ? oldest : 0, highest, rows, isChanged: false };
}

/** The text comes from another node, so it may be anything. */
function listIn(json: string): readonly unknown[] {
  const list: unknown = orElse(() => JSON.parse(json), undefined);
  return Array.isArray(list) ? list : [];
}

function isRow(row: unknown): row is Row {
  if (!Array.isArray(row) || row.length !== (typeof row[1] === 'string' ? 6 : 4)) return false;
  return row.every((field, at) => Number.isSafeInteger(field) || (at === 1 && typeof field === 'string'));
}
