import { OPERATIONS } from '../../contract/session-format.js';
import type { Nodes } from '../connection/nodes.js';
import { jsonIn } from '../json-answers.js';
import { pagesOf } from '../pages.js';
import { queryOf } from '../query.js';
import type { QueueInfo, QueueStats, QueuesOptions } from '../types.js';

export interface StatsJson extends Pick<QueueInfo, 'name' | 'waiting' | 'running' | 'delayed' | 'expired'> {
  readonly set_aside: number;
  readonly oldest_age: number | null;
  /** Only in listings. */
  readonly data_bytes?: number;
  readonly bytes?: number;
}

export function statsOf(stats: StatsJson): QueueStats {
  const { waiting, running, delayed, set_aside: setAside, expired, oldest_age: age } = stats;
  return { waiting, running, delayed, setAside, expired, oldestAge: age ?? undefined };
}

/** @param cursor the name to start at */
export async function* listQueues(
  nodes: Nodes,
  options: QueuesOptions,
  cursor?: string,
): AsyncGenerator<QueueInfo, void, undefined> {
  for await (const queue of listQueuesJson(nodes, options, cursor)) yield { name: queue.name, ...statsOf(queue) };
}

export async function* listQueuesJson(
  nodes: Nodes,
  { prefix, signal }: QueuesOptions,
  start?: string,
): AsyncGenerator<StatsJson, void, undefined> {
  const load = async (cursor: string | undefined) => {
    const query = queryOf({ prefix, cursor });
    const job = { operation: OPERATIONS.QUEUES, subject: 'queues', query: () => query };
    const answer = await nodes.ask({ type: 'job', method: 'GET', path: '/v1/queues', job, signal });
    const page = jsonIn<{ readonly queues: readonly StatsJson[]; readonly next_cursor?: string }>(answer, 'queues');
    return { queues: page.queues, next: page.next_cursor };
  };
  for await (const page of pagesOf(load, start)) yield* page.queues;
}
