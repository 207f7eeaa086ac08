import { compareKeys } from '../../basics/text.js';
import { OPERATIONS } from '../../contract/session-format.js';
import { headInfo, infoOf, type KeyListPage } from '../calls/keys.js';
import type { NodeRequest } from '../connection/node-request.js';
import type { ClientAnswer } from '../entry.js';
import type { Change } from '../types.js';
import type { Copy } from './copy.js';
import type { Hint } from './refresh.js';

/** The states of keys that a client has seen. */
export type Sightings = readonly (readonly [key: string, hint: Hint])[];

/** For a key that was listed without its version. */
export const ANY_VERSION: Hint = { version: '', size: 0 };

/** These calls bring a task or its result. A `done` may take the next task. */
const HANDOFFS: readonly number[] = [OPERATIONS.TAKE, OPERATIONS.DONE, OPERATIONS.TASK];

const LIST_PATH = '/v1/keys?';

/** How many of the copy's keys are compared with a page at a time. */
const STEP = 100;

export function sightingOf(change: Change): Sightings[number] {
  return [change.key, change.kind === 'written' ? { version: change.version, size: change.size } : undefined];
}

/**
 * Returns what an answer shows of the keys under `prefix`, or `undefined` if it can't be ahead of the copy. A task shows
 * no keys, but its producer may have written some first.
 */
export function sightingsIn(
  request: NodeRequest,
  answer: ClientAnswer,
  prefix: string,
  copy: Copy,
): Sightings | undefined {
  if (request.type === 'job') return HANDOFFS.includes(request.job.operation) ? [] : undefined;
  const { path, body } = request;
  if (path.startsWith(LIST_PATH))
    return listed(new URLSearchParams(path.slice(LIST_PATH.length)), answer, prefix, copy);
  if (path === '/v1/read') {
    const asked = (JSON.parse(String(body)) as KeyListPage).keys as readonly string[];
    const keys = asked.filter((key) => key.startsWith(prefix));
    const found = keys.length === 0 ? undefined : pageIn(answer)?.hints;
    const seen: Sightings | undefined = found && keys.map((key) => [key, found.get(key)]);
    return seen && unlessHeld(seen, copy);
  }
  if (request.type !== 'read' || !request.value.key.startsWith(prefix)) return undefined;
  const { key } = request.value;
  return unlessHeld([[key, headInfo(key, answer)]], copy);
}

/** A key that both lack is still news: the copy may be about to get a value that has since been deleted. */
function unlessHeld(seen: Sightings, copy: Copy): Sightings | undefined {
  return seen.every(([key, hint]) => hint !== undefined && copy.holds(key, hint)) ? undefined : seen;
}

/** A page also shows that the other keys in its range are gone. */
function listed(query: URLSearchParams, answer: ClientAnswer, prefix: string, copy: Copy): Sightings | undefined {
  const asked = query.get('prefix') ?? '';
  const after = query.get('cursor') ?? '';
  const page = asked.startsWith(prefix) || prefix.startsWith(asked) ? pageIn(answer) : undefined;
  if (page === undefined) return undefined;
  const { hints, last } = page;
  for (let keys = copy.keys(asked, after, STEP); keys.length > 0; keys = copy.keys(asked, keys.at(-1), STEP))
    for (const key of keys) {
      if (last && compareKeys(key, last) > 0) return [...hints];
      if (!hints.has(key)) hints.set(key, undefined);
    }
  return [...hints];
}

/** Returns `undefined` for a malformed answer, which the call itself reports. */
function pageIn({ bytes }: ClientAnswer): { hints: Map<string, Hint>; last?: string | undefined } | undefined {
  try {
    const page = JSON.parse(new TextDecoder().decode(bytes)) as KeyListPage;
    const hints = new Map<string, Hint>();
    for (const item of page.keys) {
      if (typeof item === 'string') hints.set(item, ANY_VERSION);
      else hints.set(item.key, infoOf(item));
    }
    return { hints, last: page.next_cursor };
  } catch {
    return undefined;
  }
}
