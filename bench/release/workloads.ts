import {
  answeredWith,
  headOf,
  httpAnswerIn,
  LINE_END,
  LOOPBACK,
  type RawClient,
} from '../../scripts/lib/raw-connection.js';
import { keyOf } from '../keys.js';
import { type BenchOperation, http, smallHttpWrite } from '../rivals/raw-client.js';

/** A fixed number of calls over plain HTTP, so that both builds do the same work. */
export interface Workload {
  readonly title: string;
  readonly callers: number;
  /** Calls per turn, for about half a second. */
  readonly calls: number;
  /** Whether the calls go round-robin to all nodes. Otherwise they go to the first. */
  readonly isSpread?: true;
  /** Set if earlier releases lack the calls. */
  isSupported?(client: RawClient): Promise<boolean>;
  /** Resolves with whether the call succeeded. `index` counts the workload's calls on this cluster. */
  call(client: RawClient, index: number): Promise<boolean>;
}

const NEW_KEYS = 6400;

function send(client: RawClient, { request, judge }: BenchOperation, index: number): Promise<boolean> {
  return client.ask(request(keyOf(index), 0), judge);
}

export async function takeAndRelease(client: RawClient, index: number): Promise<boolean> {
  const key = `lock-${index % 16}`;
  const take = `${headOf('PUT', `${key}?ttl=15`, 'If-None-Match: *', 'Content-Length: 1')}x`;
  const isTaken = await client.ask(Buffer.from(take), answeredWith('201'));
  return isTaken && client.ask(Buffer.from(headOf('DELETE', key, 'If-Match: *')), answeredWith('200'));
}

function post(path: string, body = ''): Buffer {
  const head = [`POST /v1/${path} HTTP/1.1`, `Host: ${LOOPBACK}`, `Content-Length: ${body.length}`];
  return Buffer.from([...head, '', body].join(LINE_END));
}

async function hasJobs(client: RawClient): Promise<boolean> {
  return !(await client.ask(post('increment?key=probe'), answeredWith('404')));
}

/** Each caller adds before it takes, so the queue is never empty. It may get another caller's task. */
async function passTask(client: RawClient, index: number): Promise<boolean> {
  const lease = `lease_id=lease-${String(index).padStart(16, '0')}`;
  let id: string | undefined;
  const hasTask = (answer: Buffer): boolean | undefined => {
    const whole = httpAnswerIn(answer);
    if (whole?.status === '200') id = (JSON.parse(whole.body.toString()) as { task: { id: string } | null }).task?.id;
    return whole && id !== undefined;
  };
  return (
    (await client.ask(post('queues/bench/add', 'task'), answeredWith('201'))) &&
    (await client.ask(post(`queues/bench/take?wait=5&${lease}`), hasTask)) &&
    client.ask(post(`queues/bench/done?id=${id}&${lease}`), answeredWith('200'))
  );
}

/** The standard set, by the number of nodes. The workloads of one size run in this order, on the same cluster. */
export const WORKLOADS: ReadonlyMap<number, readonly Workload[]> = new Map<number, readonly Workload[]>([
  [
    3,
    [
      { title: 'take and release a lock, one caller', callers: 1, calls: 300, call: takeAndRelease },
      {
        title: 'new 1 KiB key, 64 callers',
        callers: 64,
        calls: NEW_KEYS,
        call: (client, index) => send(client, http.PUT, index),
      },
      {
        title: 'read, 64 callers',
        callers: 64,
        calls: 16_000,
        call: (client, index) => send(client, http.GET, index % NEW_KEYS),
      },
      {
        title: 'raise one counter, 64 callers',
        callers: 64,
        calls: 6400,
        isSpread: true,
        isSupported: hasJobs,
        call: (client) => client.ask(post('increment?key=counter'), answeredWith('200')),
      },
      {
        title: 'add, take and finish a task, 8 callers',
        callers: 8,
        calls: 400,
        isSpread: true,
        isSupported: hasJobs,
        call: passTask,
      },
    ],
  ],
  [
    16,
    [
      {
        title: 'new 64-byte key, 8 callers',
        callers: 8,
        calls: 1000,
        isSpread: true,
        call: (client, index) => send(client, smallHttpWrite, index),
      },
    ],
  ],
]);
