import { CURRENT_READ, MAX_BODY_BYTES, OPERATIONS } from '../../contract/session-format.js';
import { KEEP_TTL } from '../../wire/conditional-change.js';
import type { RequestBody } from '../arguments.js';
import { type ClientAnswer, whole } from '../entry.js';
import { errorOfNodeAnswer, type Refused } from '../errors.js';
import { type AskedTtl, isExact, secondsIn } from '../ttls.js';
import { isAboutValue, type NodeRequest, type ValueRequest, waitMsOf } from './node-request.js';
import type { SessionAnswer, SessionCall } from './session-frames.js';

/** Converts a call to session format, just before it is sent. Returns `undefined` if the call needs HTTP. */
export function sessionCallOf(call: NodeRequest, url: string, canFailOver: boolean): SessionCall | undefined {
  const waitMs = waitMsOf(call);
  if (isAboutValue(call)) return valueCallOf(call, waitMs, canFailOver);
  if (call.type !== 'job') return undefined;
  const { job, body } = call;
  const query = job.query(url, waitMs);
  const head = { operation: job.operation, key: job.subject, canFailOver, isHeld: waitMs > 0, body: query };
  return body === undefined ? head : changeOf(head, query, body);
}

function valueCallOf(request: ValueRequest, waitMs: number, canFailOver: boolean): SessionCall | undefined {
  const { method, value, body = '' } = request;
  if (value.isForced) return undefined;
  const isCurrent = request.type === 'read' && request.isCurrent === true;
  const ttl = isCurrent ? CURRENT_READ : (secondsIn(value.ttl) ?? 0);
  const { key, known = '', condition, isInLine, isLock, isData, isLongHeld, isCache } = value;
  const isQuorum = isCurrent || value.isQuorum === true;
  if (method === 'DELETE') {
    const { unconfirmedSeconds = 0 } = value;
    return { operation: OPERATIONS.DELETE, key, ttl: unconfirmedSeconds, canFailOver, isData, body: condition ?? '' };
  }
  if (condition !== undefined) {
    const operation = changeOperationOf(value.ttl);
    return changeOf({ operation, key, ttl, canFailOver, isInLine, isLock, isData, isLongHeld }, condition, body);
  }
  const told = method === 'PUT' ? shortBody(body) : known;
  if (told === undefined) return undefined;
  const operation = isExact(value.ttl) ? OPERATIONS.EXACT_PUT : OPERATIONS[method];
  const call = { operation, key, ttl, isQuorum, isCache, canFailOver, wantsMarks: true, isHeld: false, body: told };
  return waitMs > 0 ? { ...call, operation: OPERATIONS.WAIT, ttl: waitMs / 1000, isHeld: true } : call;
}

function changeOperationOf(ttl: AskedTtl): number {
  if (ttl === KEEP_TTL) return OPERATIONS.CHANGE_KEEPING_EXPIRY;
  return isExact(ttl) ? OPERATIONS.EXACT_CHANGE : OPERATIONS.CHANGE;
}

function changeOf(call: SessionCall, condition: string, value: RequestBody): SessionCall | undefined {
  const head = `${condition}\n`;
  const short = shortBody(value);
  if (short === undefined || head.length + short.length > MAX_BODY_BYTES) return undefined;
  if (typeof short === 'string') return { ...call, body: head + short };
  const body = new Uint8Array(head.length + short.length);
  new TextEncoder().encodeInto(head, body);
  body.set(short, head.length);
  return { ...call, body };
}

function shortBody(body: RequestBody): SessionCall['body'] | undefined {
  if (body.length > MAX_BODY_BYTES) return undefined;
  // A UTF-16 code unit needs at most three bytes in UTF-8.
  if (typeof body !== 'string' || 3 * body.length <= MAX_BODY_BYTES) return body;
  const bytes = new TextEncoder().encode(body);
  return bytes.length > MAX_BODY_BYTES ? undefined : bytes;
}

/** Converts a session answer to the form that HTTP calls return. */
export function answerOf(
  { type }: NodeRequest,
  { status, code, isCutOff, size, ttl, remaining, createdMs, tag, body }: SessionAnswer,
): ClientAnswer {
  const fence = type === 'conditional' ? whole(new TextDecoder().decode(body)) : undefined;
  return {
    status,
    code,
    isCutOff,
    isWeak: status === 202 && body.length > 0,
    facts: { size, ttl, expiresIn: remaining, createdMs, version: tag, fence },
    bytes: body,
  };
}

/** Converts an unexpected answer to an error. */
export function sessionRefusal(url: string, { status, code, body, ttl }: SessionAnswer): Refused {
  return errorOfNodeAnswer(url, status, code, body, 1000 * ttl || Number.POSITIVE_INFINITY);
}
