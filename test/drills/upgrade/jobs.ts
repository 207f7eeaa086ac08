import { setTimeout as delay } from 'node:timers/promises';
import type { Repram, Task } from '../../../src/client/index.js';
import { type Figure, figureOf } from '../figures.js';
import { CallErrors, QUEUE } from '../jobs/clients.js';
import { CounterLoad } from '../jobs/counter-load.js';
import { endViolations, type LeaseRecord, leaseViolations, machineMs, reportViolations } from '../jobs/verdict.js';
import { msUntil } from '../nodes.js';
import type { Progress } from '../options.js';
import { Holdings } from './holdings.js';

const BACKLOG = 'backlog';
const BACKLOG_TASKS = 50;
const HELD_TASKS = 5;
const WORK_MS = 200;
const DRAIN_MS = 40_000;
const TERMS = { ttl: '1h', lease: '20s' } as const;

/**
 * Uses the JavaScript client during the rolling rounds. One queue has a backlog that waits until the end. In the other,
 * a few leases last through all rounds, while workers add, take and finish tasks beside them.
 */
export class UpgradeJobs {
  readonly #errors = new CallErrors();
  /** Neither list is trimmed, because a run is finite. */
  readonly #confirmed: number[] = [];
  readonly #leases: LeaseRecord[] = [];
  #tasks = 0;

  /** Closes the clients at the end. The first client holds the long leases. */
  async during(
    clients: readonly [Repram, ...Repram[]],
    rounds: () => Promise<void>,
    print: Progress,
  ): Promise<readonly Figure[]> {
    const [first] = clients;
    const counters = new CounterLoad(this.#errors);
    const holdings = new Holdings(this.#errors);
    const stop = new AbortController();
    try {
      const held = await this.#fill(first);
      await Promise.all([
        rounds().finally(() => stop.abort()),
        counters.run(clients, stop.signal),
        holdings.run(clients, stop.signal),
        ...clients.map((client) => this.#work(client, stop.signal)),
      ]);
      return [
        ...(await this.#judge(first, held, print)),
        ...(await counters.judge(first, print)),
        ...(await holdings.judge(first, print)),
      ];
    } finally {
      for (const line of this.#errors.lines) print(line);
      await Promise.all(clients.map((client) => client.close()));
    }
  }

  /** Adds the backlog, and returns the tasks to hold. */
  async #fill(client: Repram): Promise<readonly Task[]> {
    await Promise.all(Array.from({ length: BACKLOG_TASKS }, () => this.#add(client, BACKLOG)));
    const held: Task[] = [];
    while (held.length < HELD_TASKS) {
      await this.#add(client, QUEUE);
      const task = await client.queue(QUEUE, TERMS).take({ wait: '5s' });
      if (task === undefined) throw new Error('no task was handed out, although all nodes are running');
      held.push(task);
    }
    return held;
  }

  async #add(client: Repram, queue: string): Promise<void> {
    const task = this.#tasks++;
    await client.queue(queue, TERMS).add(task);
    this.#confirmed.push(task);
  }

  async #work(client: Repram, stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      await this.#add(client, QUEUE).catch((error: unknown) => this.#errors.add('add', error));
      if (!(await this.#runOne(client, QUEUE, WORK_MS))) await delay(WORK_MS);
    }
  }

  /** Returns false if it got no task. */
  async #runOne(client: Repram, queue: string, workMs: number): Promise<boolean> {
    const taking = client.queue(queue, TERMS).take({ wait: 0 });
    const task = await taking.catch((error: unknown) => this.#errors.add('take', error));
    if (!task) return false;
    const takenMs = machineMs();
    await delay(workMs);
    await this.#finish(task, takenMs);
    return true;
  }

  async #finish(task: Task, takenMs: number): Promise<LeaseRecord> {
    const heldMs = task.signal.aborted ? takenMs : machineMs();
    const done = await task.done().catch((error: unknown) => {
      this.#errors.add('done', error);
      return 'unknown' as const;
    });
    const lease = { task: task.json<number>(), attempts: task.attempts, fence: task.fence, takenMs, heldMs, done };
    this.#leases.push(lease);
    return lease;
  }

  async #drain(client: Repram, queue: string): Promise<void> {
    await msUntil({ timeoutMs: DRAIN_MS, everyMs: 250 }, async () => {
      while (await this.#runOne(client, queue, 0));
      const { waiting, running, delayed } = await client.queue(queue).stats();
      return waiting + running + delayed === 0;
    });
  }

  async #judge(client: Repram, held: readonly Task[], print: Progress): Promise<readonly Figure[]> {
    const ends = await Promise.all(held.map((task) => this.#finish(task, 0)));
    const broken = ends.filter(({ done }) => done !== true).map((lease) => `lost ${JSON.stringify(lease)}`);
    await Promise.all([QUEUE, BACKLOG].map((queue) => this.#drain(client, queue)));
    const byTask = Array.from({ length: this.#tasks }, (_, at) => this.#leases.filter(({ task }) => task === at));
    const lost = this.#confirmed.flatMap((task) => endViolations(task, byTask[task] ?? [], false));
    return [
      figureOf('tasks confirmed', '', [this.#confirmed.length]),
      reportViolations('tasks lost', lost, print),
      reportViolations('long leases lost', broken, print),
      reportViolations('leases that overlap, or follow done', byTask.flatMap(leaseViolations), print),
    ];
  }
}
