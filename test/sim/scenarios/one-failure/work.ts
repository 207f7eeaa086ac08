// Locks and tasks that outlast a failure. The subjects of `programs` hold a lock only for a moment, and name their tasks.
import type { Claim, Task } from '../../../../src/client/types.js';
import { PROMISES } from './promises.js';
import type { User } from './user.js';

const QUEUE = 'mail';

/** One lock for the whole run. */
export class Lock {
  readonly #holders = new Map<Claim, string>();
  #highestFence = 0;

  /** Does `work` under the lock, unless somebody else holds it. */
  async hold(user: User, work: () => Promise<unknown>): Promise<void> {
    const { world, client, name } = user;
    const formerFence = this.#highestFence;
    const { result: claim } = await user.call('claim', () => client.claim('lock', { wait: 0 }));
    if (claim === undefined) return;
    world.count('locks granted');
    if (claim.fence <= formerFence) world.violated(PROMISES.fences, `${name} gets ${claim.fence} after ${formerFence}`);
    for (const [other, holder] of this.#holders) {
      if (!claim.signal.aborted && !other.signal.aborted)
        world.violated(PROMISES.oneHolder, `${name} gets the lock that ${holder} holds`);
    }
    this.#highestFence = Math.max(this.#highestFence, claim.fence);
    this.#holders.set(claim, name);
    await work();
    this.#holders.delete(claim);
    await user.call('release', () => claim.release());
  }
}

/** One queue for the whole run. The clients generate the ids. */
export class Tasks {
  #adds = 0;
  readonly #confirmed = new Set<string>();
  /** When `done` returned true for each task. Infinity if it threw, so that the task may or may not be finished. */
  readonly #finishedMs = new Map<string, number>();

  get unfinished(): readonly string[] {
    return [...this.#confirmed].filter((value) => !this.#finishedMs.has(value));
  }

  async add(user: User): Promise<void> {
    const queue = user.client.queue(QUEUE);
    const kind = this.#adds++ % 4;
    const values = kind < 2 ? [user.newValue()] : [user.newValue(), user.newValue()];
    const addMany = () =>
      queue.addMany(values.map((value) => ({ value }))).catch((error: Error) => {
        throw error.name === 'TasksNotAdded' ? error.cause : error;
      });
    // The client sends the adds of one tick as a list too.
    const addEach = () => Promise.all(values.map((value) => queue.add(value)));
    const { result = [] } = await user.call(`add ${values}`, kind === 3 ? addMany : addEach);
    for (const [at, { added }] of result.entries()) if (added) this.#confirmed.add(values[at] as string);
  }

  /** Returns whether it got a task. Tasks are told apart by their values, in case one `add` creates two ids. */
  async run(user: User, maxMs: number): Promise<boolean> {
    const { world, name } = user;
    let task: Task | undefined;
    const { result: value, startMs } = await user.call('take', async () => {
      task = await user.client.queue(QUEUE).take();
      return task?.text();
    });
    if (task === undefined || value === undefined) return false;
    const taken = task;
    const finishedMs = () => this.#finishedMs.get(value) ?? Infinity;
    if (finishedMs() < startMs) world.violated(PROMISES.runsOnce, `${name} takes ${value} again`);
    await user.pause(maxMs);
    const { result: isDone } = await user.call(`done ${value}`, () => taken.done());
    if (isDone && finishedMs() < Infinity) world.violated(PROMISES.runsOnce, `${name} finishes ${value} again`);
    if (isDone) world.count('tasks finished');
    if (isDone !== false) this.#finishedMs.set(value, Math.min(finishedMs(), isDone ? world.elapsedMs : Infinity));
    return true;
  }
}
