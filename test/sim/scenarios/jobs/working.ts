import type { Entry } from '../../../../src/gossip/basics/entry.js';
import type { JobCall } from '../../../../src/jobs/calls.js';
import { decodeTask, nameOfTask } from '../../../../src/jobs/task.js';
import { chance } from '../random.js';
import type { Callers } from './callers.js';

export const ONE_LEASE = 'a task has one lease at a time, and none after it is done';

const queue = 'jobs';
const leaseSeconds = 3;
const maxAttempts = 3;

/** The time in which a worker believed that it had a task. */
interface Lease {
  readonly fence: number;
  readonly attempts: number;
  readonly fromMs: number;
  untilMs: number;
  isDone: boolean;
}

/** Producers and workers of one queue. Some workers fail, stall or die. */
export class Working {
  isAdding = true;
  readonly #callers: Callers;
  readonly #confirmed = new Set<string>();
  /** The tasks that a `done` has removed, or may have. */
  readonly #finished = new Set<string>();
  readonly #leases = new Map<string, Lease[]>();

  constructor(callers: Callers) {
    this.#callers = callers;
  }

  async produce(): Promise<void> {
    while (this.isAdding) {
      const id = this.#callers.newId();
      const task = { id, requestId: id, data: Buffer.from(id), ttlSeconds: 3600, maxAttempts };
      const delayMs = chance(this.#callers.rng, 0.2) ? 1500 : 0;
      const { outcome } = await this.#settled({ kind: 'add', queue, ...task, delayMs });
      if (outcome.kind === 'added') this.#confirmed.add(id);
      await this.#callers.pause(0, 800);
    }
  }

  async work(): Promise<never> {
    for (;;) {
      const leaseId = this.#callers.newId();
      const { outcome, startMs } = await this.#settled({ kind: 'take', queue, leaseId, leaseSeconds });
      if (outcome.entry === undefined) await this.#callers.pause(50, 200);
      else await this.#handle(outcome.entry, leaseId, startMs);
    }
  }

  /** Returns the confirmed tasks that are neither done nor set aside. */
  async unfinished(): Promise<readonly string[]> {
    const { outcome } = await this.#callers.call({ kind: 'aside', queue, cursor: undefined });
    const aside = outcome.kind === 'aside' ? outcome.tasks.map(({ id }) => id) : [];
    return [...this.#confirmed].filter((id) => !this.#finished.has(id) && !aside.includes(id));
  }

  checkLeases(): void {
    for (const [id, leases] of this.#leases) {
      const [first, ...later] = leases.toSorted((a, b) => a.fence - b.fence);
      let last = first as Lease;
      for (const next of later) {
        const isNext = next.fence > last.fence && next.attempts > last.attempts && next.attempts <= maxAttempts;
        if (!isNext || last.isDone || next.fromMs < last.untilMs) this.#violated(id, JSON.stringify([last, next]));
        last = next;
      }
    }
  }

  async #handle(entry: Entry, leaseId: string, startMs: number): Promise<void> {
    const { world, rng } = this.#callers;
    const { id = '' } = nameOfTask(entry.key) ?? {};
    const { attempts = 0, data = [] } = decodeTask(entry) ?? {};
    if (Buffer.from(data).toString() !== id) this.#violated(id, 'its data has changed');
    const untilMs = startMs + leaseSeconds * 1000;
    const lease = { fence: entry.version.ms, attempts, fromMs: world.elapsedMs, untilMs, isDone: false };
    this.#leases.set(id, [...(this.#leases.get(id) ?? []), lease]);
    while (chance(rng, 0.2)) {
      await this.#callers.pause(0, 2000);
      const renewal = await this.#callers.call({ kind: 'renew', queue, id, leaseId, leaseSeconds });
      if (renewal.outcome.kind === 'leased') lease.untilMs = renewal.startMs + leaseSeconds * 1000;
    }
    if (chance(rng, 0.1)) return;
    await this.#callers.pause(0, chance(rng, 0.1) ? 6000 : 100);
    lease.untilMs = Math.min(lease.untilMs, world.elapsedMs);
    if (chance(rng, 0.2)) return void (await this.#settled({ kind: 'retry', queue, id, leaseId, delayMs: 100 }));
    const { outcome } = await this.#callers.call({ kind: 'done', queue, id, leaseId });
    lease.isDone = outcome.kind === 'ok';
    if (lease.isDone || outcome.kind === 'unknown') this.#finished.add(id);
  }

  async #settled(call: JobCall): ReturnType<Callers['call']> {
    const answer = await this.#callers.call(call);
    return answer.outcome.kind === 'unknown' ? this.#settled(call) : answer;
  }

  #violated(id: string, detail: string): void {
    this.#callers.world.violated(ONE_LEASE, `task ${id}: ${detail}`);
  }
}
