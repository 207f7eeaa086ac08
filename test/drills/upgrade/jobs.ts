import { setTimeout as delay } from 'node:timers/promises';
import type { Repram, Task } from '../../../src/client/index.js';
import { type Figure, figureOf } from '../figures.js';
import { CallErrors, QUEUE } from '../jobs/clients.js';
import { CounterLoad } from '../jobs/counter-load.js';
import {
  endViolations,
  Gaps,
  type LeaseRecord,
  leaseViolations,
  machineMs,
  reportViolations,
} from '../jobs/verdict.js';
import { msUntil } from '../nodes.js';
import type { Progress } from '../options.js';
import { Holdings } from './holdings.js';
import { KeptTasks } from './kept-tasks.js';

const BACKLOG = 'backlog';
const BACKLOG_TASKS = 50;
const HELD_TASKS = 5;
const WORK_MS = 200;
const DRAIN_MS = 40_000;
const TERMS = { ttl: '1h', lease: '20s' } as const;

type Clients = readonly [Repram, ...Repram[]];

export interface Rounds {
  /** Must call `look` for each mix of releases. */
  upgrade(look: (when: string) => Promise<void>): Promise<void>;
  rollBack(): Promise<void>;
}

/**
 * Uses the JavaScript client during the rolling rounds. Counters, locks and values must last through both, but tasks only
 * through the upgrade, because 0.10.0 can't read a queue's log.
 *
 * One queue has a backlog that waits until the upgrade is over. In the other, a few leases last that long, while workers
 * add, take and finish tasks beside them. `KeptTasks` has a third.
 */
export class UpgradeJobs {
  readonly #errors = new CallErrors();
  /** Neither list is trimmed, because a run is finite. */
  readonly #confirmed: number[] = [];
  readonly #leases: LeaseRecord[] = [];
  #tasks = 0;

  /** Closes the clients at the end. The first client holds the long leases. */
  async during(clients: Clients, rounds: Rounds, print: Progress): Promise<readonly Figure[]> {
    const [first] = clients;
    const counters = new CounterLoad(this.#errors);
    const holdings = new Holdings(this.#errors);
    const stop = new AbortController();
    const both = async (): Promise<readonly Figure[]> => {
      const figures = await this.#upgrade(clients, rounds, print);
      await rounds.rollBack();
      return [...figures, await this.#tryQueuesAgain(clients, print)];
    };
    try {
      const [figures] = await Promise.all([
        both().finally(() => stop.abort()),
        counters.run(clients, stop.signal),
        holdings.run(clients, stop.signal),
      ]);
      return [...figures, ...(await counters.judge(first, print)), ...(await holdings.judge(first, print))];
    } finally {
      for (const line of this.#errors.lines) print(line);
      await Promise.all(clients.map((client) => client.close()));
    }
  }

  async #upgrade(clients: Clients, rounds: Rounds, print: Progress): Promise<readonly Figure[]> {
    const [first] = clients;
    const kept = new KeptTasks();
    const look = async (when: string): Promise<void> => {
      await Promise.all(clients.map((client, at) => kept.look(client, `for client ${at} ${when}`)));
    };
    const gaps = clients.map(() => new Gaps());
    const stop = new AbortController();
    const [held] = await Promise.all([this.#fill(first), kept.fill(first)]);
    await Promise.all([
      rounds.upgrade(look).finally(() => stop.abort()),
      ...clients.map((client, at) => this.#work(client, gaps[at] as Gaps, stop.signal)),
    ]);
    const [figures] = await Promise.all([this.#judge(first, held, print), kept.finish(clients)]);
    const pauses = gaps.map((each, at) => each.figure(`longest pause of worker ${at}`));
    return [...figures, ...pauses, ...kept.judge(print)];
  }

  /** The nodes still store the logs of these queues, which must not get in the way. */
  async #tryQueuesAgain(clients: Clients, print: Progress): Promise<Figure> {
    const faults: string[] = [];
    for (const client of clients) {
      const queue = client.queue(QUEUE, TERMS);
      const { id } = await queue.add('after the rollback', { resultTtl: '1m' });
      const task = await queue.take({ wait: '5s' });
      await task?.done('result');
      const ended = await queue.get(id);
      if (ended?.result?.text() !== 'result') faults.push(`${id} is ${ended?.state}, and the worker got ${task?.id}`);
    }
    return reportViolations('tasks that failed after the rollback', faults, print);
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

  async #work(client: Repram, gaps: Gaps, stop: AbortSignal): Promise<void> {
    gaps.mark();
    while (!stop.aborted) {
      await this.#add(client, QUEUE).catch((error: unknown) => this.#errors.add('add', error));
      if (await this.#runOne(client, QUEUE, WORK_MS)) gaps.mark();
      else await delay(WORK_MS);
    }
    gaps.mark();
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
    const repeated = byTask.filter(({ length }) => length > 1).map((leases) => JSON.stringify(leases));
    return [
      figureOf('tasks confirmed', '', [this.#confirmed.length]),
      reportViolations('tasks lost', lost, print),
      reportViolations('tasks that ran twice', repeated, print),
      reportViolations('long leases lost', broken, print),
      reportViolations('leases that overlap, or follow done', byTask.flatMap(leaseViolations), print),
    ];
  }
}
