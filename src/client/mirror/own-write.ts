import { OPERATIONS } from '../../contract/session-format.js';
import type { NodeRequest } from '../connection/node-request.js';
import type { ClientAnswer } from '../entry.js';
import { stopwatch } from '../time.js';
import type { Copy } from './copy.js';
import type { Hint } from './refresh.js';

/** A change that the mirror's client has made or attempted. */
export interface OwnWrite {
  readonly hint: Hint;
  /** Whether its result is in the copy. */
  readonly isApplied: boolean;
}

/** Returns the key that a request may change. */
export function changedKey(request: NodeRequest): string | undefined {
  if (request.type === 'job') return request.job.operation === OPERATIONS.INCREMENT ? request.job.subject : undefined;
  return request.type === 'put' || request.type === 'conditional' ? request.value.key : undefined;
}

/** Puts the result of a change into the copy if the answer gives it, in case the client goes offline right away. */
export function applyOwnWrite(
  copy: Copy,
  key: string,
  { method, body = '' }: NodeRequest,
  answer: ClientAnswer | undefined,
): OwnWrite {
  if (method === 'DELETE' && answer?.status === 200) {
    copy.delete(key);
    return { hint: undefined, isApplied: true };
  }
  if (method !== 'PUT' || answer?.facts.ttl === undefined || answer.status >= 300)
    return { hint: { version: '', size: copy.get(key)?.info.size ?? 0 }, isApplied: false };
  const bytes = typeof body === 'string' ? new TextEncoder().encode(body) : body;
  const { ttl, expiresIn, version, createdMs } = answer.facts;
  const info = { key, size: bytes.length, ttl, expiresIn, version };
  copy.set({ info, value: { bytes, createdMs }, age: stopwatch() });
  return { hint: info, isApplied: true };
}
