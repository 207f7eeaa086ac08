import { createHash } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { REQUEST_ID_PARAMETER } from '../../contract/http-api.js';
import { isRandomId } from '../../jobs/calls.js';
import { type Attempt, parseAttempt, REQUEST_ID_FIELD } from '../../network/http/attempts.js';
import { DEADLINE_FIELD } from '../../network/http/deadlines.js';
import { encodedValuesIn } from '../../network/http/request-target.js';
import { valid } from './refusals.js';

export const IDEMPOTENCY_KEY_HEADER = 'Idempotency-Key';
const IDEMPOTENCY_KEY_FIELD = IDEMPOTENCY_KEY_HEADER.toLowerCase();

/** What happens if a call arrives a second time, with the same request id. */
export const REPEATS = {
  'first result': 'A repeat with the same request id gets the first result.',
  'no change': 'A repeat changes nothing, but may get another answer.',
  'runs again': 'A repeat runs again, even with the same request id.',
} as const;

export type Repeat = keyof typeof REPEATS;

export function requestIdIn(query: string): string | undefined {
  return query.includes(REQUEST_ID_PARAMETER) ? encodedValuesIn(query, REQUEST_ID_PARAMETER)[0] : undefined;
}

/** Returns the text of an HTTP request's id. Our own header and parameter come before `Idempotency-Key`. */
export function requestIdOf(headers: IncomingHttpHeaders, query: string): string | undefined {
  const own = headers[REQUEST_ID_FIELD] ?? requestIdIn(query);
  if (own !== undefined) return String(own);
  const given = headers[IDEMPOTENCY_KEY_FIELD];
  if (given === undefined) return undefined;
  // The IETF's draft puts the key in quotes, but most clients don't.
  const key = String(given).replace(/^"(.*)"$/s, '$1');
  if (key === '') return undefined;
  return isRandomId(key) ? key : hashedId(key);
}

/** Reads the deadline and the request id of a change. Throws `RefusedRequest`. */
export function attemptOf(headers: IncomingHttpHeaders, query: string): Attempt {
  const deadline = headers[DEADLINE_FIELD] ?? encodedValuesIn(query, 'deadline')[0];
  return valid(parseAttempt(deadline, requestIdOf(headers, query)));
}

/** All releases must give the same result, because a repeat may reach another node. */
export function hashedId(text: string, data: Uint8Array | string = ''): string {
  return createHash('sha256').update(text).update(data).digest('hex').slice(0, 32);
}
