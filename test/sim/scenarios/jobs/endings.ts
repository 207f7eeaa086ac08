import type { JobOutcome } from '../../../../src/jobs/calls.js';
import { chance } from '../random.js';
import type { Callers } from './callers.js';

export const ONE_OUTCOME = 'a task has one outcome';

const queue = 'endings';

/** Lets `done` race with `cancel`, the end of the lease and the task's expiry, while producers wait for the outcome. */
export class Endings {
  isRunning = true;
  readonly #callers: Callers;

  constructor(callers: Callers) {
    this.#callers = callers;
  }

  async run(): Promise<void> {
    while (this.isRunning) {
      await this.#race();
      await this.#callers.pause(0, 1000);
    }
  }

  async #race(): Promise<void> {
    const callers = this.#callers;
    const id = callers.newId();
    const leaseId = callers.newId();
    const sinceMs = callers.world.elapsedMs;
    const name = { queue: queue + id, id };
    const task = { requestId: id, data: Buffer.alloc(0), ttlSeconds: 1, delayMs: 0, maxAttempts: 2, resultSeconds: 60 };
    if ((await callers.call({ kind: 'add', ...name, ...task })).outcome.kind !== 'added') return;
    const seen = new Set<string>();
    const note =
      (ifOk: string) =>
      ({ outcome }: { readonly outcome: JobOutcome }): void => {
        if (outcome.kind === 'ok') seen.add(ifOk);
        if (outcome.kind === 'task' && outcome.state !== 'waiting' && outcome.state !== 'running')
          seen.add(`${outcome.state} ${Buffer.from(outcome.data ?? [])}`.trim());
      };
    const wait = (): Promise<void> => callers.call({ kind: 'get', ...name, isAwaited: true }).then(note(''));
    const calls = [wait(), wait()];
    await callers.call({ kind: 'take', ...name, leaseId, leaseSeconds: 1 });
    if (chance(callers.rng, 0.4)) await callers.pause(980, 1000);
    if (chance(callers.rng, 0.7))
      calls.push(callers.call({ kind: 'cancel', ...name, requestId: callers.newId() }).then(note('cancelled')));
    calls.push(callers.call({ kind: 'done', ...name, leaseId, data: Buffer.from(id) }).then(note(`done ${id}`)));
    await Promise.all(calls);
    await wait();
    if (seen.size > 1 && !callers.meetsOutage(sinceMs))
      callers.world.violated(ONE_OUTCOME, `task ${id}: ${[...seen].join(', ')}`);
  }
}
