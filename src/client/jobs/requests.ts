import type { Cipher } from '../cipher.js';
import type { Closers } from '../closing.js';
import type { JobCall, NodeRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import { randomHex } from '../secrets.js';
import { OPERATIONS } from '../session-format.js';
import type { Slots } from '../slots.js';
import type { TtlWarnings } from '../ttls.js';

/** What queues need from their client. */
export interface QueueContext {
  readonly nodes: Nodes;
  readonly cipher: Cipher | undefined;
  /** The calls that `close()` ends or waits for. */
  readonly calls: Closers;
  readonly leases: Closers;
  /** Limits the waiting takes, by queue. */
  readonly polls: Slots;
  /** Limits the adds in flight, by queue. */
  readonly adds: Slots;
  readonly ttlWarnings: TtlWarnings;
  warn(message: string): void;
}

export function randomId(): string {
  // `randomUUID` is much faster, but browsers offer it only on https and localhost.
  return crypto.randomUUID?.() ?? randomHex(16);
}

export function queryOf(parameters: Readonly<Record<string, string | number | undefined>>): string {
  let query = '';
  for (const name in parameters) {
    const value = Object.hasOwn(parameters, name) ? parameters[name] : undefined;
    if (value !== undefined) query += `${query && '&'}${name}=${encodeURIComponent(value)}`;
  }
  return query;
}

/** The method, the end of the path, and whether the call needs a lease. */
const ROUTES = {
  ADD: ['POST', '/add'],
  TAKE: ['POST', '/take'],
  RENEW: ['POST', '/renew', true],
  DONE: ['POST', '/done', true],
  RETRY: ['POST', '/retry', true],
  RELEASE: ['POST', '/release', true],
  RESTORE: ['POST', '/restore'],
  POSTPONE: ['POST', '/postpone', true],
  CANCEL: ['POST', '/cancel'],
  CLEAR: ['POST', '/clear'],
  TASK: ['GET', '/task'],
  STATS: ['GET', ''],
  ASIDE: ['GET', '/set-aside'],
} as const;

export function queueRequest(
  name: keyof typeof ROUTES,
  queue: string,
  query: string | JobCall['query'],
  signal: AbortSignal | undefined,
): NodeRequest {
  const [method, end, isGuarded] = ROUTES[name];
  const job = { operation: OPERATIONS[name], subject: queue, query: typeof query === 'string' ? () => query : query };
  return { method, path: `/v1/queues/${queue}${end}`, job, signal, isGuarded };
}
