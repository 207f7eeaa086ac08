import { durationText } from '../../basics/duration.js';
import { printable } from '../../basics/text.js';
import type { Client } from '../../client/client.js';
import { pagesOf } from '../../client/pages.js';
import type { KeyInfo } from '../../client/types.js';
import { sizeText } from '../../operations/migration/progress.js';
import type { ClientFlags } from '../client-options.js';
import { readingClient } from '../cluster-client.js';
import { EXIT, usageError } from '../errors.js';
import { type CliIo, type CliOutput, say } from '../io.js';

/** Default page sizes for `ls`: `ALL_LIMIT` with `--all`, and `DEFAULT_LIMIT` without it. */
const ALL_LIMIT = 10_000;
const DEFAULT_LIMIT = 1000;

export interface LsFlags extends ClientFlags {
  readonly prefix?: string;
  readonly limit?: number;
  readonly cursor?: string;
  readonly all?: true;
  readonly long?: true;
}

type Item = string | KeyInfo;

interface Page {
  readonly items: readonly Item[];
  readonly next: string | undefined;
}

/** `ls`: prints one page of keys in sorted order, or every page with `--all`. */
export async function runLs(io: CliIo, argument: string | undefined, flags: LsFlags): Promise<number> {
  if (argument !== undefined && flags.prefix !== undefined)
    throw usageError('pass the prefix as an argument or with --prefix, not both');
  return list(io, argument ?? flags.prefix ?? '', flags);
}

async function list(io: CliIo, prefix: string, flags: LsFlags): Promise<number> {
  const { all, json, long, limit = all ? ALL_LIMIT : DEFAULT_LIMIT } = flags;
  const client = await readingClient(io, flags, { secret: false });
  const pageOf = long ? longPage : plainPage;
  const header = headerLines(io.stdout, flags);
  let count = 0;
  const textOf = (items: readonly Item[]): string => {
    if (json) return (count === 0 ? JSON_START : ',') + items.map(jsonText).join(',');
    const lines = [...header.splice(0), ...items.map((item) => lineOf(io.stdout, item))];
    return `${lines.join('\n')}\n`;
  };
  let cursor: string | undefined;
  for await (const { items, next } of pagesOf((after) => pageOf(client, prefix, after, limit), flags.cursor)) {
    cursor = next;
    if (items.length > 0) {
      await io.stdout.write(textOf(items));
      count += items.length;
      if (io.stdout.isClosed) return EXIT.ok;
    }
    if (!all) break;
  }
  if (json) await io.stdout.write(jsonEnd(count, cursor));
  else if (cursor !== undefined) {
    const escaped = printable(cursor).replaceAll("'", "'\\''");
    await say(io, `more keys available: continue with --cursor '${escaped}', or use --all`);
  }
  return EXIT.ok;
}

async function plainPage(client: Client, prefix: string, after: string | undefined, limit: number): Promise<Page> {
  const page = await client.keyPage(prefix, after, limit);
  return { items: page.keys as readonly string[], next: page.next || undefined };
}

async function longPage(client: Client, prefix: string, after: string | undefined, limit: number): Promise<Page> {
  const items: KeyInfo[] = [];
  for await (const info of client.list(prefix, { after })) {
    if (items.length === limit) return { items, next: items.at(-1)?.key };
    items.push(info);
  }
  return { items, next: undefined };
}

/** The document is written page by page, so that a long listing needs little memory. */
const JSON_START = '{\n  "keys": [';

function jsonText(item: Item): string {
  return `\n${JSON.stringify(jsonOf(item), null, 2)}`.replaceAll('\n', '\n    ');
}

function jsonEnd(count: number, cursor: string | undefined): string {
  const next = cursor === undefined ? '' : `,\n  "next_cursor": ${JSON.stringify(cursor)}`;
  return `${count === 0 ? JSON_START : '\n  '}]${next}\n}\n`;
}

function jsonOf(item: Item): string | object {
  if (typeof item === 'string') return item;
  const { key, size, ttl, expiresIn, version } = item;
  // Upstream nodes send no ETag.
  return { key, size, original_ttl: ttl, remaining_ttl: expiresIn, ...(version.startsWith('"') && { etag: version }) };
}

function headerLines({ isTty }: CliOutput, { long }: LsFlags): string[] {
  if (!isTty) return [];
  return [long ? longLine('SIZE', 'EXPIRES IN', 'KEY') : 'KEY'];
}

/** On a terminal, the fixed widths keep all pages aligned with the header. */
function lineOf(output: CliOutput, item: Item): string {
  if (typeof item === 'string') return printable(item);
  const { key, size, expiresIn } = item;
  return output.isTty
    ? longLine(sizeText(size), durationText(1000 * expiresIn), printable(key))
    : [size, expiresIn, printable(key)].join('\t');
}

function longLine(size: string, left: string, key: string): string {
  return `${size.padEnd(10)}  ${left.padEnd(10)}  ${key}`;
}
