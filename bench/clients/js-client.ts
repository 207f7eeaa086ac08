// Makes calls through each system's own JavaScript client, with its default options.
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import type { Repram } from '../../src/client/types.js';
import { EXISTING_KEYS, keyOf } from '../keys.js';
import { type ClientOrder, type ClientSetup, isRead } from './orders.js';

type Calls = Readonly<Record<ClientOrder['call'], (key: string) => Promise<boolean>>>;

const VALUE = new Uint8Array(1024).fill(120);
const HOUR_MS = 3_600_000;
const BRIEF = { ttl: 30 };
const LOCAL = { quorum: false };
const HOLDER = VALUE.subarray(0, 32);
/** The built package, as a program would load it. */
const PACKAGE: string = 'repram-node/client';

async function repramCalls({ ports, secure }: ClientSetup): Promise<Calls> {
  const { connect } = (await import(PACKAGE)) as { connect(urls: readonly string[], options: object): Repram };
  const urls = ports.map((port) => `${secure ? 'https' : 'http'}://127.0.0.1:${port}`);
  const repram = connect(urls, { token: secure?.token });
  // A new cluster rejects conditional writes until it has voters.
  await repram.create('probe', VALUE);
  return {
    put: async (key) => (await repram.put(key, VALUE)).quorum,
    create: async (key) => (await repram.create(key, VALUE)) !== undefined,
    createBrief: async (key) => (await repram.create(key, VALUE, BRIEF)) !== undefined,
    lock: async (key) => {
      await (await repram.claim(key)).release();
      return true;
    },
    get: async (key) => (await repram.getBytes(key))?.length === VALUE.length,
    getLocal: async (key) => (await repram.getBytes(key, LOCAL))?.length === VALUE.length,
  };
}

async function natsCalls({ ports, secure }: ClientSetup): Promise<Calls> {
  const { connect, StorageType } = await import('nats');
  const servers = ports.map((port) => `127.0.0.1:${port}`);
  const connection = await connect({ servers, ...(secure && { token: secure.token, tls: { caFile: secure.caFile } }) });
  const open = async (): Promise<import('nats').KV> => {
    const options = { storage: StorageType.Memory, replicas: ports.length, ttl: HOUR_MS };
    const opened = await connection.jetstream().views.kv('bench', options);
    await opened.put('probe', VALUE);
    return opened;
  };
  // The servers first have to elect a leader.
  const bucket = await untilDone(open);
  const create = async (key: string): Promise<boolean> => (await bucket.create(key, VALUE)) > 0;
  const get = async (key: string): Promise<boolean> => (await bucket.get(key))?.value.length === VALUE.length;
  return {
    put: async (key) => (await bucket.put(key, VALUE)) > 0,
    create,
    // In NATS, the TTL belongs to the bucket.
    createBrief: create,
    lock: async (key) => {
      await bucket.delete(key, { previousSeq: await bucket.create(key, HOLDER) });
      return true;
    },
    get,
    getLocal: get,
  };
}

async function untilDone<T>(attempt: () => Promise<T>, left = 30): Promise<T> {
  try {
    return await attempt();
  } catch (error) {
    if (left === 0) throw error;
    await delay(500);
    return untilDone(attempt, left - 1);
  }
}

async function rateOf(calls: Calls, { call, atOnce, first, count, seconds = Infinity }: ClientOrder): Promise<number> {
  const startMs = performance.now();
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < count && performance.now() - startMs < 1000 * seconds) {
      const index = isRead(call) ? next++ % EXISTING_KEYS.count : first + next++;
      if (!(await calls[call](keyOf(index)))) throw new Error(`${call} of ${keyOf(index)} failed`);
    }
  };
  await Promise.all(Array.from({ length: atOnce }, work));
  return (1000 * next) / (performance.now() - startMs);
}

const setup = JSON.parse(process.argv[2] ?? '') as ClientSetup;
const calls = await (setup.system === 'nats' ? natsCalls : repramCalls)(setup);
for await (const line of createInterface({ input: process.stdin })) {
  process.stdout.write(`${await rateOf(calls, JSON.parse(line) as ClientOrder)}\n`);
}
process.exit();
