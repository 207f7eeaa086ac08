import { isDeepStrictEqual } from 'node:util';
import { eventually } from '../../../scripts/lib/node-process.js';
import { errorText } from '../../../src/basics/error.js';
import type { Queue, Repram, Task, TaskStatus } from '../../../src/client/index.js';
import { expect } from '../changes/operator.js';
import { type Figure, figureOf } from '../figures.js';
import { reportViolations } from '../jobs/verdict.js';
import type { Progress } from '../options.js';

const QUEUE = 'kept';
/** It is small, so its tasks and its tally go into the same segment. */
const EXPIRED_QUEUE = 'expired';
const TERMS = { ttl: '1h', resultTtl: '1h', lease: '20s' } as const;
/** With this many bytes each, the waiting tasks need several segments. */
const WAITING = { tasks: 150, bytes: 1024 } as const;
/** Two readings of the same deadline differ by this much, because of rounding and the time that the calls take. */
const DRIFT_MS = 5000;

/** What a client can see of the queue, by the name of each fact. */
interface Sight {
  readonly facts: ReadonlyMap<string, unknown>;
  /** In the time of `performance.now`. */
  readonly deadlines: ReadonlyMap<string, number>;
}

/** A queue with a task in every state. Nobody changes it during the upgrade, so it must always look the same. */
export class KeptTasks {
  readonly #ids: string[] = [];
  /** In the order in which they must start. */
  readonly #waiting: string[] = [];
  readonly #running: Task[] = [];
  /** The fencing number of each task's last lease. */
  readonly #fences = new Map<string, number>();
  readonly #faults: string[] = [];
  #first: Sight = { facts: new Map(), deadlines: new Map() };
  #looks = 0;

  /** The client keeps the leases of the running tasks, so it must stay open until `finish`. */
  async fill(client: Repram): Promise<void> {
    const queue = client.queue(QUEUE, TERMS);
    const expiring = client.queue(EXPIRED_QUEUE, { ttl: '1s' });
    // The first is soon only in the tally. The second is also kept for its outcome, but must count only once.
    await expiring.add('forgotten', { resultTtl: '7s' });
    await expiring.add('remembered', { resultTtl: '1h', id: 'remembered' });
    await (await this.#start(queue, 'done')).done({ answer: 42 });
    await (await this.#start(queue, 'set-aside')).setAside(new Error('for good'));
    await (await this.#start(queue, 'retried')).retry({ delay: '30m', error: new Error('for now') });
    this.#running.push(await this.#start(queue, 'running'), await this.#start(queue, 'postponed'));
    await this.#start(queue, 'cancelled');
    await queue.cancel('cancelled');
    this.#ids.push((await queue.add('later', { delay: '20m' })).id);
    const values = Array.from({ length: WAITING.tasks }, (_, at) => ({ value: `${at}`.padEnd(WAITING.bytes) }));
    for (const { id } of await queue.addMany(values)) this.#waiting.push(id);
    // These ids sort the other way round.
    for (const id of ['z', 'm', 'a']) this.#waiting.push((await queue.add(id, { id })).id);
    await eventually(async () => (await expiring.stats()).expired === 2, 'two tasks to expire');
    this.#first = await this.#sight(client);
  }

  /** Records every difference from the first look. */
  async look(client: Repram, when: string): Promise<void> {
    const { facts, deadlines } = await this.#sight(client);
    for (const { id, signal } of this.#running)
      if (signal.aborted) this.#faults.push(`the worker has given up ${id} ${when}: ${errorText(signal.reason)}`);
    for (const [name, first] of this.#first.facts) this.#compare(`${name} ${when}`, facts.get(name), first);
    for (const [name, firstMs] of this.#first.deadlines) {
      const movedMs = Math.round((deadlines.get(name) ?? firstMs) - firstMs);
      if (Math.abs(movedMs) > DRIFT_MS) this.#faults.push(`${name} has moved by ${movedMs} ms ${when}`);
    }
    this.#looks++;
  }

  /** Ends the leases from before the upgrade, and takes turns with the clients to run every task that can run. */
  async finish(clients: readonly [Repram, ...Repram[]]): Promise<void> {
    const queue = clients[0].queue(QUEUE, TERMS);
    // Not before, because 0.10.0 may count an expired task again once it has been read.
    this.#compare('the expired task', (await clients[0].queue(EXPIRED_QUEUE).get('remembered'))?.state, 'expired');
    const [running, postponed] = this.#running;
    this.#compare('done', await running?.done('late'), true);
    this.#compare('the late result', (await queue.get('running'))?.result?.text(), 'late');
    this.#compare('postpone', await postponed?.postpone(), true);
    this.#compare('adding a waiting id again', (await queue.add('again', { id: 'm' })).added, false);
    const started: string[] = [];
    for (;;) {
      const task = await (clients[started.length % clients.length] as Repram).queue(QUEUE, TERMS).take();
      if (task === undefined) break;
      started.push(task.id);
      await this.#end(task);
    }
    this.#compare('the order of the starts', started, ['postponed', ...this.#waiting]);
    this.#compare('restore', await queue.restore('set-aside'), true);
    const restored = await queue.take();
    this.#compare('the restored task', restored?.text(), 'set-aside');
    if (restored) await this.#end(restored);
  }

  judge(print: Progress): readonly Figure[] {
    return [
      figureOf('looks at the kept tasks', '', [this.#looks]),
      reportViolations('changes of the kept tasks', this.#faults, print),
    ];
  }

  async #start(queue: Queue, id: string): Promise<Task> {
    await queue.add(id, { id, timeLimit: '50m' });
    const task = await queue.take({ wait: '5s' });
    if (task?.id !== id) throw new Error(`${id} was not handed out, although all nodes are running`);
    this.#ids.push(id);
    this.#fences.set(id, task.fence);
    return task;
  }

  async #end(task: Task): Promise<void> {
    const { id, fence } = task;
    const lastFence = this.#fences.get(id) ?? 0;
    if (fence <= lastFence) this.#faults.push(`${id} got the fencing number ${fence} after ${lastFence}`);
    expect(await task.done(), `the lease on ${id} was lost`);
  }

  async #sight(client: Repram): Promise<Sight> {
    const queue = client.queue(QUEUE);
    const facts = new Map<string, unknown>();
    const deadlines = new Map<string, number>();
    const listed: string[] = [];
    for await (const task of queue.listTasks()) {
      const { id, state, attempts, error, worker, attemptId, expiresIn, dueIn } = task;
      listed.push(id);
      facts.set(`the listing of ${id}`, { state, attempts, error, worker, attemptId, text: task.text() });
      deadlines.set(`the expiry of ${id}`, performance.now() + 1000 * expiresIn);
      if (dueIn !== undefined) deadlines.set(`the delay of ${id}`, performance.now() + 1000 * dueIn);
    }
    facts.set('the order of the listing', listed);
    for (const id of this.#ids) facts.set(`the status of ${id}`, factsOf(await queue.get(id)));
    const { oldestAge = 0, ...counts } = await queue.stats();
    facts.set('the counts', counts);
    facts.set('the number of expired tasks', (await client.queue(EXPIRED_QUEUE).stats()).expired);
    deadlines.set('the time of the oldest add', performance.now() - 1000 * oldestAge);
    for await (const { name, waiting } of client.queues()) if (name === QUEUE) facts.set('the list of queues', waiting);
    return { facts, deadlines };
  }

  #compare(what: string, found: unknown, expected: unknown): void {
    if (isDeepStrictEqual(found, expected)) return;
    this.#faults.push(`${what}: ${shortened(found)} instead of ${shortened(expected)}`);
  }
}

function factsOf(status: TaskStatus | undefined): unknown {
  if (status === undefined) return undefined;
  const { state, attempts, error, worker, attemptId, value, result } = status;
  return { state, attempts, error, worker, attemptId, value: value?.text(), result: result?.text() };
}

function shortened(value: unknown): string {
  return String(JSON.stringify(value)).slice(0, 200);
}
