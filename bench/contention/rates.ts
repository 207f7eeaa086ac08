// The rates of queues and of counters on new keys.
import { concurrently, Gate } from '../../scripts/lib/concurrently.js';
import { eventually } from '../../scripts/lib/node-process.js';
import { LOOPBACK } from '../../scripts/lib/raw-connection.js';
import { OutcomeUnknown } from '../../src/client/errors.js';
import type { Queue, Repram } from '../../src/client/types.js';
import { msOf } from '../jobs/own-loads.js';
import { createNatsQueue, type JobClient, NAME, TASK } from '../jobs/systems.js';
import type { Sample } from '../measurement.js';

export const AT_ONCE = 64;
const LARGE_TASK = 'x'.repeat(1024);

export interface MeasuredQueue {
  add(): Promise<unknown>;
  /** Returns the milliseconds until the server has confirmed `count` tasks as done. `slots` is per worker. */
  work(count: number, slots: number): Promise<number>;
}

export interface BatchQueue extends MeasuredQueue {
  addLarge(): Promise<unknown>;
  /** Adds `AT_ONCE` tasks. */
  addBatch(): Promise<unknown>;
  /** Asks the server how many tasks are unfinished. */
  size(): Promise<number>;
}

/** Each client runs one worker. */
export function repramQueue(clients: readonly Repram[]): BatchQueue {
  const first = (clients[0] as Repram).queue(NAME);
  const batch = Array.from({ length: AT_ONCE }, () => ({ value: TASK }));
  const size = async (): Promise<number> => {
    const { waiting, running, delayed, setAside } = await first.stats();
    return waiting + running + delayed + setAside;
  };
  const work = async (count: number, slots: number): Promise<number> => {
    const stop = new AbortController();
    let left = count;
    const handle = (): void => {
      if (--left === 0) stop.abort();
    };
    const options = { concurrency: slots, signal: stop.signal };
    const ms = await msOf(() => Promise.all(clients.map((client) => client.queue(NAME).work(handle, options))));
    await eventually(async () => (await size()) === 0, 'the queue to be empty');
    return ms;
  };
  return {
    add: () => first.add(TASK),
    addLarge: () => first.add(LARGE_TASK),
    addBatch: () => first.addMany(batch),
    size,
    work,
  };
}

/** Connecting and closing the worker aren't timed. */
export async function bullQueue(port: number): Promise<BatchQueue> {
  const { Queue: BullQueue, Worker } = await import('bullmq');
  const connection = { host: LOOPBACK, port };
  const queue = new BullQueue(NAME, { connection, defaultJobOptions: { removeOnComplete: true } });
  const batch = Array.from({ length: AT_ONCE }, () => ({ name: NAME, data: TASK }));
  return {
    add: () => queue.add(NAME, TASK),
    addLarge: () => queue.add(NAME, LARGE_TASK),
    addBatch: () => queue.addBulk(batch),
    size: () => queue.getJobCountByTypes('waiting', 'active', 'delayed', 'failed'),
    async work(count, concurrency) {
      const worker = new Worker(NAME, async () => undefined, { connection, concurrency, autorun: false });
      await worker.waitUntilReady();
      let left = count;
      const run = (): Promise<void> =>
        new Promise((resolve, reject) => {
          worker.on('completed', () => --left === 0 && resolve()).on('error', reject);
          worker.run().catch(reject);
        });
      const ms = await msOf(run);
      await worker.close();
      return ms;
    },
  };
}

/**
 * A work-queue stream in memory. The worker uses `consume`, which fetches ahead, and a slot is free once its
 * acknowledgement is confirmed.
 */
export async function jetStreamQueue(port: number, replicas: number): Promise<BatchQueue> {
  const connection = await (await import('nats')).connect({ servers: `${LOOPBACK}:${port}` });
  await createNatsQueue(connection, replicas);
  const stream = connection.jetstream();
  const { streams } = await connection.jetstreamManager();
  const consumer = await stream.consumers.get(NAME, NAME);
  const add = (): Promise<unknown> => stream.publish(NAME, TASK);
  const size = async (): Promise<number> => (await streams.info(NAME)).state.messages;
  return {
    add,
    addLarge: () => stream.publish(NAME, LARGE_TASK),
    addBatch: () => Promise.all(Array.from({ length: AT_ONCE }, add)),
    size,
    async work(count, slots) {
      const ms = await msOf(async () => {
        const messages = await consumer.consume({ max_messages: slots });
        const incoming = messages[Symbol.asyncIterator]();
        const fetching = new Gate(1);
        await concurrently(count, slots, async () => {
          const { done, value } = await fetching.pass(() => incoming.next());
          if (done || !(await value.ackAck())) throw new Error('the task was not finished');
        });
        messages.stop();
        await incoming.return?.(undefined);
      });
      await eventually(async () => (await size()) === 0, 'the queue to be empty');
      return ms;
    },
  };
}

/** Each client fetches one task at a time, and waits until its acknowledgement is confirmed. */
export function natsQueue(clients: readonly JobClient[]): MeasuredQueue {
  return {
    add: () => (clients[0] as JobClient).add(),
    work(count) {
      let left = count;
      const run = async (client: JobClient): Promise<void> => {
        while (left-- > 0) if (!(await client.finishOne())) throw new Error('the task was not finished');
      };
      return msOf(() => Promise.all(clients.map(run)));
    },
  };
}

export async function queueRates(queue: MeasuredQueue, count: number): Promise<Sample> {
  const addMs = await msOf(() => concurrently(count, AT_ONCE, async () => void (await queue.add())));
  return { add: (1000 * count) / addMs, work: (1000 * count) / (await queue.work(count, 1)) };
}

export function expectCount(what: string, found: number, expected: number): void {
  if (found !== expected) throw new Error(`${what}: found ${found} instead of ${expected}`);
}

/** Measures through each server in turn, and adds up the results. A leader or coordinator answers faster than the rest. */
export async function sumOver<Client, Id extends string>(
  clients: readonly Client[],
  measure: (client: Client) => Promise<Record<Id, number>>,
): Promise<Record<Id, number>> {
  const sums = {} as Record<Id, number>;
  for (const client of clients) {
    const results = await measure(client);
    for (const id of Object.keys(results) as Id[]) sums[id] = (sums[id] ?? 0) + results[id];
  }
  return sums;
}

/** Uses each client of one queue for an equal share of the tasks. */
export async function allQueueRates(queues: readonly BatchQueue[], scale: number): Promise<Sample> {
  const batches = Math.ceil((48 * scale) / queues.length);
  const many = batches * AT_ONCE;
  const few = batches * 10;
  const ms = await sumOver(queues, async (queue) => {
    const time = (calls: number, atOnce: number, call: () => Promise<unknown>): Promise<number> =>
      msOf(() => concurrently(calls, atOnce, async () => void (await call())));
    const finish = async (count: number, slots: number): Promise<number> => {
      expectCount('added tasks', await queue.size(), count);
      const workMs = await queue.work(count, slots);
      expectCount('unfinished tasks', await queue.size(), 0);
      return workMs;
    };
    return {
      add: await time(many, AT_ONCE, queue.add),
      batch: await time(batches, 1, queue.addBatch),
      work: await finish(2 * many, AT_ONCE),
      single: await time(few, 1, queue.add),
      singleWork: await finish(few, 1),
      largeAdd: await time(many, AT_ONCE, queue.addLarge),
      largeWork: await finish(many, AT_ONCE),
    };
  });
  const rate = (tasks: number, elapsedMs: number): number => (1000 * tasks * queues.length) / elapsedMs;
  return {
    add: rate(many, ms.add),
    batch: rate(many, ms.batch),
    work: rate(2 * many, ms.work),
    single: rate(few, ms.single),
    singleWork: rate(few, ms.singleWork),
    largeAdd: rate(many, ms.largeAdd),
    largeWork: rate(many, ms.largeWork),
  };
}

let queueNames = 0;

/** Adds one task to each of `count` new queues, and then takes and finishes it. The clients take turns. */
export async function manyQueueRates(clients: readonly Repram[], count: number): Promise<Sample> {
  const queues = Array.from({ length: count }, (_, at) =>
    (clients[at % clients.length] as Repram).queue(`${NAME}-${queueNames++}`),
  );
  const rateOf = async (call: (queue: Queue) => Promise<boolean>): Promise<number> => {
    let started = 0;
    let succeeded = 0;
    const next = async (): Promise<void> => {
      if (await call(queues[started++] as Queue)) succeeded++;
    };
    const ms = await msOf(() => concurrently(count, AT_ONCE, next));
    expectCount('successful calls', succeeded, count);
    return (1000 * count) / ms;
  };
  return {
    add: await rateOf(async (queue) => (await queue.add(TASK)).added),
    work: await rateOf(async (queue) => (await queue.take({ wait: 30 }))?.done() ?? false),
  };
}

let keys = 0;

/** Only successful calls count for the rate. The time includes waiting for the last calls. */
export async function onNewKeys(
  callers: number,
  seconds: number,
  call: (key: string) => Promise<unknown>,
): Promise<Record<'rate' | 'unknown' | 'failed', number>> {
  let done = 0;
  let unknown = 0;
  let failed = 0;
  const endMs = performance.now() + 1000 * seconds;
  const run = async (): Promise<void> => {
    while (performance.now() < endMs) {
      await call(`key-${keys++}`).then(
        () => done++,
        (error) => (error instanceof OutcomeUnknown ? unknown++ : failed++),
      );
    }
  };
  const ms = await msOf(() => concurrently(callers, callers, run));
  return { rate: (1000 * done) / ms, unknown, failed };
}

/** A client closes its idle connections between its turns. This opens them again, so that the first load doesn't. */
export function wakeUp(read: (key: string) => Promise<unknown>): Promise<unknown> {
  return onNewKeys(1, 0.3, read);
}
