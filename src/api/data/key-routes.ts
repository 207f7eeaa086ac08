import type { Entry } from '../../basics/entry.js';
import { CURRENT_PARAMETER } from '../../contract/http-api.js';
import type { AnswerWriter, BodyParts } from '../../network/http/answers.js';
import { JSON_TYPE, type Reply } from '../../network/http/replies.js';
import { flagIn, parameterIn } from '../../network/http/request-target.js';
import type { KeyQuery, Store } from '../../ports/store.js';
import type { ListedKey } from '../../ports/uplink.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import { factsOf } from '../../store/entry-facts.js';
import type { EntryFacts } from '../../store/key-json.js';
import { inlineEntry, valuesIn } from '../calls/inline-values.js';
import { valid } from '../calls/refusals.js';
import type { LaterReply, RouteRequest } from '../calls/route-request.js';
import { entriesOf, type KeySource, pagesOf, sourceOf, unsureReply } from './key-sources.js';
import { lockList } from './lock-list.js';
import type { RouteParts } from './route-parts.js';

/** Handles `GET /v1/keys`. */
export function listKeys({ core, answers }: RouteParts, request: RouteRequest): LaterReply {
  const { wanted, prefixes, wantsDetails, maxBytes, isCurrent } = parseListing(request);
  const { clock, store } = core;
  const detailsOf = (entry: Entry): EntryFacts =>
    maxBytes === undefined ? factsOf(entry, clock.nowMs()) : inlineEntry(entry, maxBytes, clock);
  const itemOf = wantsDetails || maxBytes !== undefined ? detailsOf : undefined;
  const source = sourceOf(core, isCurrent);
  if (source !== undefined) return laterListReply(answers, fetchedList(source, prefixes, wanted, itemOf, maxBytes));
  const storedItemOf = (key: string): object | undefined => {
    const entry = store.get(key);
    return entry && detailsOf(entry);
  };
  const list = keyList(keysUnder(store, prefixes), wanted, itemOf && storedItemOf, maxBytes);
  return listReply(answers, list.next(), list);
}

/** Handles `GET /v1/locks`. */
export function listLocks({ core, answers }: RouteParts, request: RouteRequest): Promise<Reply> {
  const { wanted, prefixes, isCurrent } = parseListing(request);
  return laterListReply(answers, lockList(core, sourceOf(core, isCurrent), prefixes, wanted));
}

interface Listing {
  readonly wanted: Pick<KeyQuery, 'prefix' | 'cursor' | 'limit'>;
  /** The parts of the wanted prefix that the token reaches. */
  readonly prefixes: readonly string[];
  readonly wantsDetails: boolean;
  /** Set if the items include values. */
  readonly maxBytes: number | undefined;
  readonly isCurrent: boolean;
}

/** Throws `RefusedRequest` if the query is invalid, or if the token reaches no key under its prefix. */
function parseListing(request: RouteRequest): Listing {
  const { query, scope } = request;
  const wantsDetails = valid(flagIn(query, 'details'));
  const wanted = valid(keyQuery(query));
  const maxBytes = valid(valuesIn(query));
  const isCurrent = valid(flagIn(query, CURRENT_PARAMETER));
  const { prefix = '' } = wanted;
  request.checkScope(prefix);
  return { wanted, prefixes: scope.within('key-prefix', prefix), wantsDetails, maxBytes, isCurrent };
}

/** Long lists need backpressure, so the reply is written in parts. */
function listReply(answers: AnswerWriter, first: IteratorResult<Buffer, Buffer>, rest: BodyParts): Reply {
  const length = first.done ? ['Content-Length', String(first.value.byteLength)] : [];
  return {
    status: 200,
    headers: [...JSON_TYPE, ...length],
    writeBody: (res) => answers.endWithParts(res, first, rest),
  };
}

/** Waits for the first part, because the status can't change once it is sent. */
function laterListReply(answers: AnswerWriter, parts: AsyncGenerator<Buffer, Buffer, undefined>): Promise<Reply> {
  return parts.next().then((first) => listReply(answers, first, parts), unsureReply);
}

/** Seeks to each prefix in turn, so other keys cost nothing and no cursor can reach them. */
function keysUnder(store: Pick<Store, 'keys'>, prefixes: readonly string[]): Pick<Store, 'keys'> {
  return {
    keys: ({ limit = Number.POSITIVE_INFINITY, ...query }) => {
      const keys: string[] = [];
      for (const prefix of prefixes) {
        const last = keys[limit - 1];
        if (last !== undefined) return { keys, nextCursor: last };
        const page = store.keys({ ...query, prefix, limit: limit - keys.length });
        keys.push(...page.keys);
        if (page.nextCursor !== undefined) return { ...page, keys };
      }
      return { keys };
    },
  };
}

/** An empty `limit` is treated as absent, like an empty TTL. */
function keyQuery(query: string): Parsed<Listing['wanted']> {
  const search = new URLSearchParams(query);
  const prefix = search.get('prefix');
  const cursor = search.get('cursor');
  const limit = parameterIn(search, 'limit') ?? '';
  const most = /^\d+$/.test(limit) ? Number(limit) : 0;
  if (limit !== '' && most === 0) {
    return refuse(`Invalid limit ${quoted(limit)}: expected a positive integer, or omit it to list all keys`);
  }
  return accept({
    ...(prefix !== null && { prefix }),
    ...(cursor !== null && cursor !== '' && { cursor }),
    ...(most > 0 && { limit: most }),
  });
}

/** Target length of one part of the streamed key list, in characters. Building a part takes a millisecond or two. */
export const PART_LENGTH: number = 64 * 1024;

/**
 * Number of keys read from the store per batch. One batch fits within `PART_LENGTH` unless most of its characters need
 * escaping.
 */
const KEYS_AT_A_TIME = 64;

/**
 * Maximum number of keys scanned per batch, including expired keys, which also take time to skip. If a batch reaches
 * this limit, the response part built so far is sent early.
 */
const LOOKS_AT_A_TIME = 2000;

/**
 * Generates the key list as JSON, in parts. The last part is the generator's return value, and all others are yielded.
 * Keys are read from the store lazily, so the list can include changes made while it is being sent.
 *
 * @param itemOf maps a key to its list item, or to `undefined` to omit it
 * @param maxValueBytes set if the items include values
 */
export function* keyList(
  store: Pick<Store, 'keys'>,
  query: Omit<KeyQuery, 'looks'>,
  itemOf?: (key: string) => object | undefined,
  maxValueBytes?: number,
): Generator<Buffer, Buffer, undefined> {
  let text = openingOf(maxValueBytes);
  let remaining = query.limit ?? Number.POSITIVE_INFINITY;
  let separator = '';
  let last: string | undefined;
  for (let from: KeyQuery = query; ; ) {
    // Fetch one extra key to find out whether there is another page.
    const limit = Math.min(remaining + 1, KEYS_AT_A_TIME);
    const { keys, nextCursor } = store.keys({ ...from, limit, looks: LOOKS_AT_A_TIME });
    const listed = keys.slice(0, remaining);
    for (const json of jsonOf(listed, itemOf)) {
      if (text.length >= PART_LENGTH) {
        yield Buffer.from(text);
        text = '';
      }
      text += separator + json;
      separator = ',';
    }
    last = listed.at(-1) ?? last;
    remaining -= listed.length;
    if (listed.length < keys.length) return Buffer.from(`${text}],"next_cursor":${JSON.stringify(last)}}`);
    if (nextCursor === undefined) return Buffer.from(`${text}]}`);
    from = { ...query, cursor: nextCursor };
    if (text.length < PART_LENGTH && keys.length === limit) continue;
    yield Buffer.from(text);
    text = '';
  }
}

/** Like `keyList`, but gets the keys from other nodes, so each part may fail. */
async function* fetchedList(
  source: KeySource,
  prefixes: readonly string[],
  query: Pick<KeyQuery, 'cursor' | 'limit'>,
  itemOf: ((entry: Entry) => object) | undefined,
  maxValueBytes: number | undefined,
): AsyncGenerator<Buffer, Buffer, undefined> {
  let text = openingOf(maxValueBytes);
  let separator = '';
  let last = '';
  let remaining = query.limit ?? Number.POSITIVE_INFINITY;
  for await (const keys of pagesOf(source, prefixes, query)) {
    const listed = keys.slice(0, remaining);
    for await (const items of itemsOf(source, listed, itemOf)) {
      for (const item of items) {
        text += separator + JSON.stringify(item);
        separator = ',';
        if (text.length < PART_LENGTH) continue;
        yield Buffer.from(text);
        text = '';
      }
    }
    last = listed.at(-1)?.key ?? last;
    remaining -= listed.length;
    if (listed.length < keys.length) return Buffer.from(`${text}],"next_cursor":${JSON.stringify(last)}}`);
  }
  return Buffer.from(`${text}]}`);
}

/** Yields the items of a page in batches. Without `itemOf`, they are the keys. */
async function* itemsOf(
  source: KeySource,
  keys: readonly ListedKey[],
  itemOf: ((entry: Entry) => object) | undefined,
): AsyncGenerator<Iterable<object | string>> {
  if (itemOf === undefined) yield keys.map(({ key }) => key);
  else for await (const entries of entriesOf(source, keys)) yield present(entries, itemOf);
}

/** Maps lazily, because the values of a batch can fill many parts. */
function* present(entries: readonly (Entry | undefined)[], itemOf: (entry: Entry) => object): Generator<object> {
  for (const entry of entries) if (entry !== undefined) yield itemOf(entry);
}

function openingOf(maxValueBytes: number | undefined): string {
  return maxValueBytes === undefined ? '{"keys":[' : `{"max_value_size":${maxValueBytes},"keys":[`;
}

/** Yields plain keys together, but other items one by one, because a single value can fill a part. */
function* jsonOf(keys: readonly string[], itemOf?: (key: string) => object | undefined): Generator<string> {
  if (itemOf === undefined) {
    if (keys.length > 0) yield JSON.stringify(keys).slice(1, -1);
    return;
  }
  for (const key of keys) {
    const item = itemOf(key);
    if (item !== undefined) yield JSON.stringify(item);
  }
}
