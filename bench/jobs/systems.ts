// One counter and one queue in each system, through its own JavaScript client.
import { eventually } from '../../scripts/lib/node-process.js';
import type { ConnectOptions, Repram } from '../../src/client/types.js';
import type { ClientSetup } from '../clients/orders.js';

export const NAME = 'jobs';
export const TASK: string = 'x'.repeat(64);
const COUNTER = 'counter';
const WAIT_SECONDS = 30;
/** The built package, as a program would load it. */
const PACKAGE: string = 'repram-node/client';

/** One connection. Every call waits for the server's answer. */
export interface JobClient {
  /** Resolves with the new value. */
  increment(): Promise<number>;
  add(): Promise<unknown>;
  /** Takes one task and marks it as done. Resolves with whether both worked. */
  finishOne(): Promise<boolean>;
}

/** Clients are spread over the servers. */
function addressesOf(ports: readonly number[], client: number): readonly string[] {
  return ports.map((_, at) => `127.0.0.1:${ports[(client + at) % ports.length]}`);
}

export async function connectRepram(
  ports: readonly number[],
  client: number,
  options: ConnectOptions = {},
  library: string = PACKAGE,
): Promise<Repram> {
  const { connect } = (await import(library)) as { connect(urls: readonly string[], options: ConnectOptions): Repram };
  return connect(
    addressesOf(ports, client).map((address) => `http://${address}`),
    options,
  );
}

async function repram(ports: readonly number[], client: number): Promise<JobClient> {
  const connection = await connectRepram(ports, client);
  const queue = connection.queue(NAME);
  return {
    increment: async () => (await connection.increment(COUNTER)).value,
    add: () => queue.add(TASK),
    finishOne: async () => (await queue.take({ wait: WAIT_SECONDS }))?.done() ?? false,
  };
}

/** Creates a work-queue stream and its consumer, unless they exist. */
export async function createNatsQueue(connection: import('nats').NatsConnection, replicas: number): Promise<void> {
  const { AckPolicy, RetentionPolicy, StorageType } = await import('nats');
  const create = async (): Promise<boolean> => {
    const { streams, consumers } = await connection.jetstreamManager();
    const retention = RetentionPolicy.Workqueue;
    const storage = StorageType.Memory;
    await streams.add({ name: NAME, subjects: [NAME], retention, storage, num_replicas: replicas });
    await consumers.add(NAME, { durable_name: NAME, ack_policy: AckPolicy.Explicit });
    return true;
  };
  await eventually(create, 'NATS to elect its leaders', 60_000, 500);
}

/** The counter is a read and a conditional write, so it suits only one caller. The queue is a work-queue stream. */
async function nats(ports: readonly number[], client: number): Promise<JobClient> {
  const { connect, StorageType } = await import('nats');
  const connection = await connect({ servers: [...addressesOf(ports, client)], noRandomize: true });
  const stream = connection.jetstream();
  const storage = StorageType.Memory;
  const replicas = ports.length;
  // Direct reads could return an old value from a follower.
  const openBucket = () => stream.views.kv(COUNTER, { storage, replicas, allow_direct: false });
  if (client === 0) {
    await createNatsQueue(connection, replicas);
    await eventually(async () => (await (await openBucket()).put(COUNTER, '0')) > 0, 'the bucket', 60_000, 500);
  }
  const bucket = await openBucket();
  const consumer = await stream.consumers.get(NAME, NAME);
  return {
    async increment() {
      const entry = await bucket.get(COUNTER);
      const value = Number(entry?.string()) + 1;
      await bucket.update(COUNTER, String(value), entry?.revision ?? 0);
      return value;
    },
    add: () => stream.publish(NAME, TASK),
    finishOne: async () => (await consumer.next({ expires: 1000 * WAIT_SECONDS }))?.ackAck() ?? false,
  };
}

/** The primary answers without waiting for its replicas. Queues on Redis are measured with BullMQ instead. */
async function redis([primary]: readonly number[]): Promise<JobClient> {
  const { createClient } = await import('@redis/client');
  const connection = await createClient({ url: `redis://127.0.0.1:${primary}` }).connect();
  const noQueue = (): Promise<never> => Promise.reject(new TypeError('this Redis client has no queue'));
  return { increment: () => connection.incr(COUNTER), add: noQueue, finishOne: noQueue };
}

/** Connects one client after another, because the first creates what the others use. */
export async function connectAll({ system, ports }: ClientSetup, count: number): Promise<readonly JobClient[]> {
  if (system === 'etcd') throw new TypeError('etcd has no queues');
  const clients: JobClient[] = [];
  while (clients.length < count) clients.push(await { repram, nats, redis }[system](ports, clients.length));
  return clients;
}
