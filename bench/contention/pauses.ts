// How long calls on the other two servers stop when the leader fails.
import { randomUUID } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../../scripts/lib/node-process.js';
import { OutcomeUnknown } from '../../src/client/errors.js';
import type { ClientSetup } from '../clients/orders.js';
import { connectRepram, NAME, TASK } from '../jobs/systems.js';
import type { Sample } from '../measurement.js';
import { connectLocks, type LockClient } from './locks.js';

const EVERY_MS = 10;
const WARM_UP_MS = 1000;

/** Records how the calls of one client end, from the moment of a failure. */
export class PauseRecord {
  pauseMs = 0;
  slowestMs = 0;
  unknown = 0;
  failed = 0;
  /** Whether a call that started after the failure has succeeded. */
  hasRecovered = false;
  failureMs: number = Number.POSITIVE_INFINITY;
  #successMs: number | undefined;

  add(startMs: number, endMs: number, error?: unknown): void {
    if (endMs >= this.failureMs) {
      this.pauseMs = Math.max(this.pauseMs, endMs - (this.#successMs ?? this.failureMs));
      this.slowestMs = Math.max(this.slowestMs, endMs - startMs);
      if (error instanceof OutcomeUnknown) this.unknown++;
      else if (error) this.failed++;
      else this.hasRecovered ||= startMs > this.failureMs + EVERY_MS;
    }
    if (!error) this.#successMs = endMs;
  }
}

interface Caller {
  /** The prefix of its figures. If callers share it, the worst time counts. */
  readonly id: string;
  /** Starts new calls without waiting for earlier ones. */
  readonly overlaps: boolean;
  call(): Promise<unknown>;
}

async function observe(callers: readonly Caller[], seconds: number, fail: () => void): Promise<Sample> {
  const warmUp = async ({ call }: Caller): Promise<void> => {
    for (const endMs = performance.now() + WARM_UP_MS; performance.now() < endMs; ) await call();
  };
  await Promise.all(callers.map(warmUp));
  const watched = callers.map((caller) => ({ ...caller, record: new PauseRecord() }));
  let isOver = false;
  const loops = watched.map(async ({ call, overlaps, record }) => {
    const calls: Promise<void>[] = [];
    while (!isOver) {
      const startMs = performance.now();
      const end = (error?: unknown): void => record.add(startMs, performance.now(), error);
      calls.push(call().then(() => end(), end));
      await Promise.all([delay(EVERY_MS), overlaps || calls.at(-1)]);
    }
    // No new calls start now, so waiting for the open ones is no pause.
    const { pauseMs } = record;
    await Promise.all(calls);
    record.pauseMs = pauseMs;
  });
  await delay(200);
  fail();
  for (const { record } of watched) record.failureMs = performance.now();
  await delay(1000 * seconds);
  await eventually(() => watched.every(({ record }) => record.hasRecovered), 'calls to work again', 60_000, 100);
  isOver = true;
  await Promise.all(loops);
  const sample: Record<string, number> = {};
  for (const { id, record } of watched) {
    for (const time of ['pauseMs', 'slowestMs'] as const)
      sample[`${id}.${time}`] = Math.max(sample[`${id}.${time}`] ?? 0, record[time]);
    for (const count of ['unknown', 'failed'] as const)
      sample[`${id}.${count}`] = (sample[`${id}.${count}`] ?? 0) + record[count];
  }
  return sample;
}

interface Leader {
  readonly pid: number;
  readonly port: number;
  readonly otherClients: readonly LockClient[];
  readonly otherPorts: readonly number[];
}

export async function findLeader(setup: ClientSetup): Promise<Leader> {
  const clients = await connectLocks(setup, setup.ports.length);
  for (const { lock } of clients) await (await lock(randomUUID()))();
  let at = -1;
  await eventually(async () => {
    at = (await Promise.all(clients.map((client) => client.isLeader()))).indexOf(true);
    return at >= 0;
  }, 'a leader');
  const pid = setup.pids?.[at];
  if (!pid) throw new Error("the leader's process id is missing");
  const port = setup.ports[at] as number;
  return { pid, port, otherClients: clients.toSpliced(at, 1), otherPorts: setup.ports.toSpliced(at, 1) };
}

export async function lockPause(setup: ClientSetup, seconds: number, id: 'freeze' | 'kill'): Promise<Sample> {
  const { pid, otherClients } = await findLeader(setup);
  const callers = otherClients.map(({ lock }) => ({
    id,
    overlaps: true,
    call: async () => (await lock(randomUUID()))(),
  }));
  const sample = await observe(callers, seconds, () => process.kill(pid, id === 'kill' ? 'SIGKILL' : 'SIGSTOP'));
  // A rival's other figures would only reflect the timeout that we gave it.
  return setup.system === 'repram' ? sample : { [`${id}.pauseMs`]: sample[`${id}.pauseMs`] };
}

export async function jobPause(setup: ClientSetup, seconds: number): Promise<Sample> {
  const { pid, otherPorts } = await findLeader(setup);
  const callers: Caller[] = [];
  for (const port of otherPorts) {
    const repram = await connectRepram([port], 0);
    const queue = repram.queue(`${NAME}-${port}`);
    const runTask = async (): Promise<void> => {
      await queue.add(TASK);
      if (!(await (await queue.take({ wait: 5 }))?.done())) throw new Error('the task was not finished');
    };
    callers.push(
      { id: 'queue', overlaps: false, call: runTask },
      { id: 'ownCounter', overlaps: false, call: () => repram.increment(`own-${port}`) },
      { id: 'sharedCounter', overlaps: true, call: () => repram.increment('shared') },
    );
  }
  return observe(callers, seconds, () => process.kill(pid, 'SIGSTOP'));
}
