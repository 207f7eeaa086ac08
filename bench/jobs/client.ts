// The client program of `--only jobs`. It answers each `JobOrder` with one number.
import { createInterface } from 'node:readline';
import { concurrently } from '../../scripts/lib/concurrently.js';
import type { ClientSetup, JobOrder } from '../clients/orders.js';
import { msOf, OwnLoads } from './own-loads.js';
import { connectAll, connectRepram, type JobClient } from './systems.js';

const CLIENTS = 8;

const setup = JSON.parse(process.argv[2] ?? '') as ClientSetup;
const clients = await connectAll(setup, CLIENTS);
const own = setup.system === 'repram' ? new OwnLoads(setup.ports, await connectRepram(setup.ports, 0)) : undefined;

function clientAt(index: number): JobClient {
  return clients[index % CLIENTS] as JobClient;
}

/** A single caller uses each server for a third of the time, because the server that decides answers faster. */
async function incrementsPerSecond(seconds: number, callers: number): Promise<number> {
  const before = await clientAt(0).increment();
  const { length: servers } = setup.ports;
  let calls = 0;
  let elapsedMs = 0;
  for (let shift = 0; shift < servers; shift++) {
    const endMs = performance.now() + (1000 * seconds) / servers;
    const call = async (caller: number): Promise<void> => {
      for (; performance.now() < endMs; calls++) await clientAt(caller + shift).increment();
    };
    elapsedMs += await msOf(() => concurrently(callers, callers, call));
  }
  const rise = (await clientAt(0).increment()) - before - 1;
  if (rise !== calls) throw new Error(`${calls} increments raised the counter by ${rise}`);
  return (1000 * calls) / elapsedMs;
}

/** Makes `count` calls, and returns the calls per second. A call that returns false has failed. */
async function rateOf(call: 'add' | 'finishOne', count: number, callers: number): Promise<number> {
  let left = count;
  const work = async (caller: number): Promise<void> => {
    while (left-- > 0) if ((await clientAt(caller)[call]()) === false) throw new Error(`${call} failed`);
  };
  return (1000 * count) / (await msOf(() => concurrently(callers, callers, work)));
}

function run({ load, size, callers = 1 }: JobOrder): Promise<number> {
  if (load === 'increment') return incrementsPerSecond(size, callers);
  if (load === 'add' || load === 'finishOne') return rateOf(load, size, callers);
  if (own === undefined) throw new TypeError(`${load} runs only on repram-node`);
  return own[load](size, callers);
}

for await (const line of createInterface({ input: process.stdin })) {
  process.stdout.write(`${await run(JSON.parse(line) as JobOrder)}\n`);
}
process.exit();
