import { OPERATIONS } from '../../contract/session-format.js';
import type { Cipher } from '../cipher.js';
import type { Closers } from '../closing.js';
import type { JobCall, JobRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import type { ClientAnswer } from '../entry.js';
import type { Parameters } from '../query.js';
import type { Slots } from '../slots.js';
import type { TtlWarnings } from '../ttls.js';
import type { Grace } from './grace.js';

export type ListOperation = 'ADD_MANY' | 'DONE_MANY';

/** A call that can share a request with others of its kind. */
export interface ListedCall {
  /** The call in a request of its own. */
  readonly request: JobRequest;
  /** Called once, just before the list is sent. */
  readonly parameters: (url: string) => Parameters;
}

/** See `Batches`. */
export interface Lists {
  /** Sends the call together with the others of this tick. */
  ask(operation: ListOperation, queue: string, call: ListedCall): Promise<ClientAnswer>;
  /**
   * Sends as many of the first calls as fit into one request, and at least one. Pass at most `MAX_TASKS_PER_REQUEST`. The
   * calls that need a repeat go one at a time, so that they keep their order.
   */
  askSome(operation: ListOperation, queue: string, calls: readonly ListedCall[]): readonly Promise<ClientAnswer>[];
}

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
  readonly batches: Lists;
  readonly ttlWarnings: TtlWarnings;
  /** The name that takes send. */
  readonly worker: string | undefined;
  /** Set within `work`. */
  readonly grace?: Grace;
  warn(message: string): void;
}

/** The method, the end of the path, and whether the call needs a lease. */
const ROUTES = {
  ADD: ['POST', '/add'],
  ADD_MANY: ['POST', '/add-many'],
  DONE_MANY: ['POST', '/done-many'],
  TAKE: ['POST', '/take'],
  RENEW: ['POST', '/renew', true],
  DONE: ['POST', '/done', true],
  RETRY: ['POST', '/retry', true],
  RELEASE: ['POST', '/release', true],
  RESTORE: ['POST', '/restore'],
  REQUEUE: ['POST', '/requeue'],
  POSTPONE: ['POST', '/postpone', true],
  CANCEL: ['POST', '/cancel'],
  CLEAR: ['POST', '/clear'],
  TASK: ['GET', '/task'],
  TASKS: ['GET', '/tasks'],
  STATS: ['GET', ''],
} as const;

/** See `whileMajority`. */
export function queueProbe(queue: string): JobRequest {
  return queueRequest('TASK', queue, 'id=0', undefined);
}

export function queueRequest(
  name: keyof typeof ROUTES,
  queue: string,
  query: string | JobCall['query'],
  signal: AbortSignal | undefined,
): JobRequest {
  const [method, end, isGuarded] = ROUTES[name];
  const job = { operation: OPERATIONS[name], subject: queue, query: typeof query === 'string' ? () => query : query };
  return { type: 'job', method, path: `/v1/queues/${queue}${end}`, job, signal, isGuarded };
}
