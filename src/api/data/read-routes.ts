import type { Entry } from '../../basics/entry.js';
import { CURRENT_PARAMETER } from '../../contract/http-api.js';
import { JSON_TYPE, type Reply } from '../../network/http/replies.js';
import { flagIn, parameterIn } from '../../network/http/request-target.js';
import { accept, type Parsed, refuse } from '../../runtime/text.js';
import { factsOf } from '../../store/entry-facts.js';
import { isClientKey } from '../../wire/fields.js';
import { inlineEntry, maxValueSizeIn } from '../calls/inline-values.js';
import { listIn } from '../calls/json-lists.js';
import { RefusedRequest, valid } from '../calls/refusals.js';
import type { RouteRequest } from '../calls/route-request.js';
import { INVALID_KEY } from '../calls/value-checks.js';
import { entriesOf, type KeySource, sourceOf, unsureReply } from './key-sources.js';
import type { RouteParts } from './route-parts.js';

export const MAX_READ_KEYS = 1000;

/** Maximum size of a request's body. */
export const MAX_READ_BYTES: number = 1024 * 1024;

/** Maximum bytes of all values in one response, before encoding. The response is built in one go. */
const MAX_VALUES_BYTES = 1024 * 1024;

const INVALID_BODY: string = `Invalid body: expected JSON such as {"keys":["a","b"]}, with at most ${MAX_READ_KEYS} keys and no other fields`;

/** Handles `POST /v1/read`, which reads many keys at once. The keys wouldn't fit into a URL. */
export async function readMany(parts: RouteParts, request: RouteRequest): Promise<Reply> {
  const search = new URLSearchParams(request.query);
  const isCurrent = valid(flagIn(request.query, CURRENT_PARAMETER));
  if (search.has('wait')) throw new RefusedRequest('Invalid parameter: only a read of one key can wait');
  if (!isCurrent && (parameterIn(search, 'consistency') ?? 'one') !== 'one')
    throw new RefusedRequest('Invalid parameter: to read many keys through a quorum, use current=true');
  const maxBytes = valid(maxValueSizeIn(search));
  const keys = valid(keysIn(await request.body()));
  for (const key of keys) request.checkScope(key);
  return valuesReply(parts, keys, maxBytes, sourceOf(parts.core, isCurrent)).catch(unsureReply);
}

async function valuesReply(
  { core: { clock, store }, answers }: RouteParts,
  keys: readonly string[],
  maxBytes: number,
  source: KeySource | undefined,
): Promise<Reply> {
  const items: object[] = [];
  const missing: string[] = [];
  let room = MAX_VALUES_BYTES;
  const add = (entry: Entry | undefined): void => {
    if (entry === undefined) return void missing.push(keys[items.length + missing.length] as string);
    const size = entry.bytes.byteLength > maxBytes ? 0 : entry.bytes.byteLength;
    if (size > room) return void items.push({ ...factsOf(entry, clock.nowMs()), value_omitted: 'response_full' });
    room -= size;
    items.push(inlineEntry(entry, maxBytes, clock));
  };
  if (source === undefined) for (const key of keys) add(store.get(key));
  else {
    const wanted = keys.map((key) => ({ key }));
    for await (const entries of entriesOf(source, wanted)) entries.forEach(add);
  }
  const body = Buffer.from(JSON.stringify({ max_value_size: maxBytes, keys: items, missing }));
  const headers = [...JSON_TYPE, 'Content-Length', String(body.length)];
  return { status: 200, headers, writeBody: (res) => answers.endWithValue(res, body, false) };
}

/** Returns the requested keys, without repeats. */
function keysIn(body: Uint8Array): Parsed<readonly string[]> {
  const keys = listIn(body, 'keys');
  if (keys === undefined || keys.length > MAX_READ_KEYS) return refuse(INVALID_BODY);
  const invalid = keys.findIndex((key) => !isClientKey(key));
  return invalid < 0 ? accept([...new Set(keys as string[])]) : refuse(`${INVALID_KEY}; see keys[${invalid}]`);
}
