import { EventEmitter, once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { concurrently } from '../../scripts/lib/concurrently.js';
import { median } from '../../scripts/lib/figures.js';
import type { Repram } from '../../src/client/types.js';
import { connectRepram, NAME, TASK } from './systems.js';

const IDLE_MS = 5000;
const WAKE_TIMEOUT_MS = 30_000;
const PREFIX = 'value/';

/** The loads that run only on our nodes. Times are in milliseconds. */
export class OwnLoads {
  readonly #ports: readonly number[];
  readonly #client: Repram;
  /** Emits `done` with the time at which an idle worker got its task, or `error`. */
  readonly #workers = new EventEmitter();

  constructor(ports: readonly number[], client: Repram) {
    this.#ports = ports;
    this.#client = client;
  }

  /** Returns the median time of a take. Replaces each task, so that the queue keeps its length. */
  async take(count: number): Promise<number> {
    const queue = this.#client.queue(NAME);
    const timesMs: number[] = [];
    while (timesMs.length < count) {
      const startMs = performance.now();
      const task = await queue.take();
      timesMs.push(performance.now() - startMs);
      if (!(await task?.done())) throw new Error('a task could not be taken or finished');
      await queue.add(TASK);
    }
    return median(timesMs);
  }

  /** Starts workers that run until the process exits. Returns the number of keys voted on. Needs unused nodes. */
  async idle(count: number): Promise<number> {
    const clients = await Promise.all(this.#ports.map((_, at) => connectRepram(this.#ports, at)));
    for (let worker = 0; worker < count; worker++) {
      this.#work(clients[worker % clients.length] as Repram).catch((error) => this.#workers.emit('error', error));
    }
    await delay(IDLE_MS);
    return this.#votedKeys();
  }

  /** Returns the median time from calling `add` until one of the idle workers has the task. */
  async wake(count: number): Promise<number> {
    const queue = this.#client.queue(NAME);
    const timesMs: number[] = [];
    while (timesMs.length < count) {
      const done = once(this.#workers, 'done', { signal: AbortSignal.timeout(WAKE_TIMEOUT_MS) });
      const startMs = performance.now();
      const [[takenMs]] = await Promise.all([done, queue.add(TASK)]);
      timesMs.push(takenMs - startMs);
      // Let the worker become idle again.
      await delay(5);
    }
    if (!((await this.#votedKeys()) > 0)) throw new Error('repram_registers no longer shows votes');
    return median(timesMs);
  }

  putValues(count: number): Promise<number> {
    return msOf(() => concurrently(count, 64, async (index) => void (await this.#client.put(PREFIX + index, TASK))));
  }

  listValues(count: number): Promise<number> {
    return msOf(async () => {
      const entries = await this.#client.list(PREFIX, { values: true });
      if (entries.filter((entry) => entry.text() === TASK).length !== count)
        throw new Error('the listing lacks values');
    });
  }

  readValues(count: number, atOnce: number): Promise<number> {
    const read = async (index: number): Promise<void> => {
      if ((await this.#client.get(PREFIX + index)) !== TASK) throw new Error(`${PREFIX}${index} is missing`);
    };
    return msOf(() => concurrently(count, atOnce, read));
  }

  async #work(client: Repram): Promise<never> {
    const queue = client.queue(NAME);
    for (;;) {
      const task = await queue.take({ wait: '5m' });
      const takenMs = performance.now();
      if (await task?.done()) this.#workers.emit('done', takenMs);
    }
  }

  /** No metric counts votes. But a vote leaves a register for its key, which outlasts `IDLE_MS`. */
  async #votedKeys(): Promise<number> {
    const registersOf = async (port: number): Promise<number> => {
      const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
      return Number(/^repram_registers (\d+)$/m.exec(text)?.[1]);
    };
    return Math.max(...(await Promise.all(this.#ports.map(registersOf))));
  }
}

export async function msOf(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}
