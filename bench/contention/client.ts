// The client program of `--only contention`. It answers each `ContentionOrder` with a sample.
import { createInterface } from 'node:readline';
import type { Repram } from '../../src/client/types.js';
import type { ClientSetup, ContentionOrder } from '../clients/orders.js';
import { connectAll, connectRepram } from '../jobs/systems.js';
import type { Sample } from '../measurement.js';
import { bulkTimes, clearTurns } from './bulk.js';
import { connectLocks, shareLock } from './locks.js';
import { jobPause, lockPause } from './pauses.js';
import {
  AT_ONCE,
  allQueueRates,
  type BatchQueue,
  bullQueue,
  jetStreamQueue,
  manyQueueRates,
  natsQueue,
  onNewKeys,
  queueRates,
  repramQueue,
  wakeUp,
} from './rates.js';
import { readTurns } from './reads.js';
import { updateTurns } from './updates.js';
import { watchDelay } from './watch-delay.js';

/** `scale` is the value of `--seconds` or `--warm-up`. */
type Turn = (scale: number) => Promise<Sample>;

const CLIENTS = 8;
const FLOOD_CLIENTS = 30;
/** Seconds. Writes and counters last equally long. */
const TTL = 600;

const setup = JSON.parse(process.argv[2] ?? '') as ClientSetup;
const { system, ports } = setup;

function connectOurs(count: number): Promise<readonly Repram[]> {
  return Promise.all(Array.from({ length: count }, (_, at) => connectRepram(ports, at)));
}

/** Each turn uses the next node, because the coordinator answers faster. */
async function rotating(turn: (client: Repram, scale: number, port: number) => Promise<Sample>): Promise<Turn> {
  const clients = await connectOurs(ports.length);
  let turns = 0;
  return async (scale) => {
    const at = turns++ % clients.length;
    const client = clients[at] as Repram;
    await wakeUp((key) => client.get(key));
    return turn(client, scale, ports[at] as number);
  };
}

function increments(clients: readonly Repram[], callers: number, seconds: number): ReturnType<typeof onNewKeys> {
  let calls = 0;
  const next = () => clients[calls++ % clients.length] as Repram;
  return onNewKeys(callers, seconds, (key) => next().increment(key, { initialTtl: TTL }));
}

/** Each load connects once, and returns the function that runs a turn. */
const LOADS: Readonly<Record<ContentionOrder['load'], () => Promise<Turn>>> = {
  async queue() {
    if (system === 'repram') {
      const clients = await Promise.all(ports.map((port) => connectRepram([port], 0, {}, setup.library)));
      const queues = clients.map((client) => repramQueue([client]));
      return async (scale) => {
        await Promise.all(clients.map((client) => wakeUp((key) => client.get(key))));
        return allQueueRates(queues, scale);
      };
    }
    const queues: BatchQueue[] = [];
    for (const port of ports)
      queues.push(await (system === 'nats' ? jetStreamQueue(port, ports.length) : bullQueue(port)));
    return (scale) => allQueueRates(queues, scale);
  },
  async manyQueues() {
    const clients = await Promise.all(ports.map((port) => connectRepram([port], 0, {}, setup.library)));
    return async (scale) => {
      await Promise.all(clients.map((client) => wakeUp((key) => client.get(key))));
      return manyQueueRates(clients, 1000 * scale);
    };
  },
  async workers() {
    const queue =
      system === 'repram' ? repramQueue(await connectOurs(CLIENTS)) : natsQueue(await connectAll(setup, CLIENTS));
    return (scale) => queueRates(queue, 1000 * scale);
  },
  async turns() {
    const clients = await connectLocks(setup, CLIENTS);
    return (scale) => shareLock(clients, 5, scale);
  },
  async quickTurns() {
    const clients = await connectLocks(setup, CLIENTS);
    return (scale) => shareLock(clients, 0, scale);
  },
  // Each waiter has its own client, because the callers of one client could wait without asking a node.
  async handover() {
    const clients = await connectLocks(setup, 500);
    return async (scale) => {
      const msWith = async (count: number): Promise<number> => {
        const { turns = 0 } = await shareLock(clients.slice(0, count), 0, scale);
        if (turns === 0) throw new Error(`no handover in ${scale} s with ${count} waiters`);
        return 1000 / turns;
      };
      const few = await msWith(CLIENTS);
      const many = await msWith(clients.length);
      return { few, many, ratio: many / few };
    };
  },
  reads: () => readTurns(setup, ports.length),
  attachedReads: () => readTurns(setup, 1),
  bulk: () => rotating((client, scale, port) => bulkTimes(client, port, 5000 * scale)),
  async clear() {
    const turn = await clearTurns(setup);
    return (scale) => turn(1000 * scale);
  },
  async update() {
    const turn = await updateTurns(setup, CLIENTS);
    return (scale) => turn(400 * scale);
  },
  async watch() {
    const clients = await connectOurs(ports.length);
    return (scale) => watchDelay(clients, 20 * scale);
  },
  counters: () =>
    rotating(async (client, scale) => {
      const writes = await onNewKeys(AT_ONCE, scale / 2, (key) => client.put(key, '1', { ttl: TTL }));
      const { rate, unknown, failed } = await increments([client], AT_ONCE, scale / 2);
      return { writes: writes.rate, rate, ratio: rate / writes.rate, unknown, failed: failed + writes.failed };
    }),
  // The flood meets new clients, as after a deployment. Open sessions would hide how they cope with a burst.
  flood: () =>
    rotating(async (client, scale) => {
      const few = await increments([client], 1000, 2 * scale);
      const clients = await connectOurs(FLOOD_CLIENTS);
      const many = await increments(clients, 8000, 20 * scale);
      await Promise.all(clients.map((fresh) => fresh.close()));
      const unknown = few.unknown + many.unknown;
      const failed = few.failed + many.failed;
      return { few: few.rate, many: many.rate, ratio: many.rate / few.rate, unknown, failed };
    }),
  freeze: async () => (scale) => lockPause(setup, 3 * scale, 'freeze'),
  kill: async () => (scale) => lockPause(setup, 3 * scale, 'kill'),
  stall: async () => (scale) => jobPause(setup, 3 * scale),
};

const connected = new Map<string, Turn>();
for await (const line of createInterface({ input: process.stdin })) {
  const { load, scale } = JSON.parse(line) as ContentionOrder;
  const turn = connected.get(load) ?? (await LOADS[load]());
  connected.set(load, turn);
  process.stdout.write(`${JSON.stringify(await turn(scale))}\n`);
}
process.exit();
