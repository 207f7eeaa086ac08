// Parses the body of `POST /v1/change`.
import { NO_BYTES } from '../../basics/entry.js';
import { ifMatching } from '../../network/http/conditions.js';
import type { TtlRange } from '../../replication/ttl-limits.js';
import { accept, refuse } from '../../runtime/text.js';
import { type Condition, holdMark, IF_ABSENT } from '../../wire/conditional-change.js';
import { isClientKey, isJsonObject, type JsonObject } from '../../wire/fields.js';
import { listIn } from './json-lists.js';
import { type Checked, readTtl } from './ttls.js';
import { CACHE_PUT, type ChangeRequest, VALUE_CALLS } from './value-calls.js';
import { INVALID_KEY, ttlRuleOf } from './value-checks.js';

export const MAX_LIST_CHANGES = 1000;
export const MAX_LIST_BYTES: number = 1024 * 1024;

const INVALID_BODY: string = `Invalid body: expected JSON such as {"changes":[{"put":"a","value":"text"},{"delete":"b"}]}, with at most ${MAX_LIST_CHANGES} changes`;

/** Other fields are errors, because a misspelled `if_match` would make a delete unconditional. */
const FIELDS = {
  put: ['put', 'value', 'value_base64', 'ttl', 'cache'],
  create: ['create', 'value', 'value_base64', 'ttl', 'hold'],
  delete: ['delete', 'if_match', 'hold'],
};
const KINDS = ['put', 'create', 'delete'] as const;
const INVALID_CHANGE: string = `Invalid change: expected either ${KINDS.map((kind) => FIELDS[kind].join(', ')).join(' or ')}`;

export type ListedChange = Pick<ChangeRequest, 'call' | 'key' | 'value' | 'ttl' | 'condition'>;

export function changesIn(body: Uint8Array, range: TtlRange): Checked<readonly ListedChange[]> {
  const items = listIn(body, 'changes');
  if (items === undefined || items.length > MAX_LIST_CHANGES) return refuse(INVALID_BODY);
  const changes = new Map<string, ListedChange>();
  for (const [at, item] of items.entries()) {
    const change = changeIn(isJsonObject(item) ? item : {}, range);
    if (!change.ok) return { ...change, detail: `${change.detail}; see changes[${at}]` };
    if (changes.has(change.value.key)) return refuse(`Invalid key: must be given only once; see changes[${at}]`);
    changes.set(change.value.key, change.value);
  }
  return accept([...changes.values()]);
}

function changeIn(item: JsonObject, range: TtlRange): Checked<ListedChange> {
  const kind = KINDS.find((name) => name in item);
  if (kind === undefined || Object.keys(item).some((name) => !FIELDS[kind].includes(name)))
    return refuse(INVALID_CHANGE);
  const { [kind]: key, hold } = item;
  if (!isClientKey(key)) return refuse(INVALID_KEY);
  if (hold !== undefined && typeof hold !== 'boolean') return refuse('Invalid hold: expected true or false');
  const marks = hold === undefined ? {} : holdMark(hold);
  if (kind === 'delete') return deleteIn(key, item, marks);
  return writeIn(key, item, kind === 'create' ? { ...IF_ABSENT, ...marks } : undefined, range);
}

function deleteIn(key: string, { if_match: tags }: JsonObject, marks: Condition): Checked<ListedChange> {
  const match = tags === undefined ? accept({}) : ifMatching(typeof tags === 'string' ? tags : '');
  if (!match.ok) return match;
  return accept({ call: VALUE_CALLS.delete, key, value: NO_BYTES, ttl: 0, condition: { ...match.value, ...marks } });
}

function writeIn(
  key: string,
  item: JsonObject,
  condition: Condition | undefined,
  range: TtlRange,
): Checked<ListedChange> {
  const { ttl = '', cache = false } = item;
  const value = bytesIn(item);
  if (value === undefined) return refuse('Invalid value: expected either text in value, or padded value_base64');
  if (typeof ttl !== 'string' && typeof ttl !== 'number') return refuse('Invalid ttl: expected a string or a number');
  if (typeof cache !== 'boolean') return refuse('Invalid cache: expected true or false');
  const seconds = readTtl(ttlRuleOf(condition), range, String(ttl), '');
  if (!seconds.ok) return seconds;
  return accept({ call: cache ? CACHE_PUT : VALUE_CALLS.put, key, value, ttl: seconds.value, condition });
}

function bytesIn({ value, value_base64: base64 }: JsonObject): Uint8Array | undefined {
  if (base64 === undefined) return typeof value === 'string' && value.isWellFormed() ? Buffer.from(value) : undefined;
  if (value !== undefined || typeof base64 !== 'string') return undefined;
  // `Buffer.from` skips invalid characters.
  const bytes = Buffer.from(base64, 'base64');
  return bytes.toString('base64') === base64 ? bytes : undefined;
}
