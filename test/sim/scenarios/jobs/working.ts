import type { CallOf, JobCall, OutcomeOf } from '../../../../src/jobs/calls.js';
import type { SimNode } from '../../world/node.js';
import { between, chance } from '../random.js';
import type { Callers } from './callers.js';

export const ONE_LEASE = 'a task has one lease at a time, and none after it is done';

const queue = 'jobs';
const maxAttempts = 3;

/** The time in which a worker believed that it had a task. */
interface Lease {
  readonly fence: number;
  readonly attempts: number;
  readonly fromMs: number;
  untilMs: number;
  isDone: boolean;
  /** A release gives the attempt back. */
  isReleased?: true;
}

/** Producers and workers of one queue. Some workers fail, stall or die. */
export class Working {
  isAdding = true;
  isCrowding = true;
  readonly #callers: Callers;
  /** When each confirmed task was sent. */
  readonly #confirmed = new Map<string, number>();
  /** The tasks that a `done` has removed, or may have. */
  readonly #finished = new Set<string>();
  readonly #leases = new Map<string, Lease[]>();

  constructor(callers: Callers) {
    this.#callers = callers;
  }

  async produce(): Promise<void> {
    while (this.isAdding) {
      await this.add(0);
      await this.#callers.pause(0, 800);
    }
  }

  /** Adds lists faster than the workers finish them. Some tasks have a long delay, which keeps old segments in use. */
  async crowd(): Promise<void> {
    const callers = this.#callers;
    const { rng, world } = callers;
    const newTask = (): CallOf<'add'> => {
      const id = callers.newId();
      const data = Buffer.from(id.padEnd(between(rng, 0, 10_000)));
      const delayMs = chance(rng, 0.05) ? 30_000 : 0;
      return { kind: 'add', queue, id, requestId: id, data, ttlSeconds: 3600, delayMs, maxAttempts };
    };
    while (this.isCrowding) {
      const sentMs = world.elapsedMs;
      const calls = Array.from({ length: 6 }, newTask);
      const { outcome } = await callers.call({ kind: 'list', queue, calls });
      for (const [at, { id }] of calls.entries())
        if (outcome.kind === 'list' && outcome.outcomes[at]?.kind === 'added') this.#confirmed.set(id, sentMs);
      await callers.pause(0, 300);
    }
  }

  async add(bytes: number, node?: SimNode): Promise<void> {
    const { rng, world } = this.#callers;
    const id = this.#callers.newId();
    const sentMs = world.elapsedMs;
    const requestId = chance(rng, 0.3) ? this.#callers.newId() : id;
    const task = { id, requestId, data: Buffer.from(id.padEnd(bytes)), ttlSeconds: 3600, maxAttempts };
    const call = { kind: 'add', queue, ...task, delayMs: chance(rng, 0.2) ? 1500 : 0 } as const;
    const origin = node ?? this.#callers.anyNode();
    const nowMs = origin?.core.clock.clusterMs() ?? 0;
    const first = { ...call, untilMs: nowMs + 5000 };
    // A proxy may send the first attempt twice, and the client gets only one answer.
    if (chance(rng, 0.3)) void this.#callers.pause(0, 2000).then(() => this.#callers.call(first));
    let { outcome } = await this.#callers.call(first, origin);
    if (outcome.kind === 'unknown' || outcome.kind === 'late') ({ outcome } = await this.#settled(call));
    if (outcome.kind === 'added') this.#confirmed.set(id, sentMs);
  }

  async work(leaseSeconds: number): Promise<never> {
    for (;;) {
      const leaseId = this.#callers.newId();
      const { outcome, startMs } = await this.#settled({ kind: 'take', queue, leaseId, leaseSeconds });
      if (outcome.kind === 'leased') await this.#handle(outcome, leaseId, leaseSeconds, startMs);
      else await this.#callers.pause(50, 200);
    }
  }

  /** Whether the queue is empty, and every confirmed task is done, set aside or from before the end of an outage. */
  async isFinished(): Promise<boolean> {
    const { outcome } = await this.#callers.call({ kind: 'stats', queue });
    if (outcome.kind !== 'stats' || outcome.waiting + outcome.running + outcome.delayed > 0) return false;
    const aside = await this.#aside();
    return [...this.#confirmed].every(
      ([id, sentMs]) => this.#finished.has(id) || aside.includes(id) || this.#callers.meetsOutage(sentMs),
    );
  }

  /** Gives the tasks that were set aside new attempts. */
  async restore(): Promise<void> {
    this.checkLeases();
    for (const id of await this.#aside()) {
      this.#leases.delete(id);
      await this.#settled({ kind: 'restore', queue, id, ttlSeconds: 1 });
    }
  }

  async #aside(cursor?: string): Promise<readonly string[]> {
    const { outcome } = await this.#callers.call({ kind: 'aside', queue, cursor });
    if (outcome.kind !== 'aside') return [];
    return [...outcome.tasks.map(({ id }) => id), ...(outcome.cursor ? await this.#aside(outcome.cursor) : [])];
  }

  checkLeases(): void {
    for (const [id, leases] of this.#leases) {
      const [first, ...later] = leases.toSorted((a, b) => a.fence - b.fence);
      let last = first as Lease;
      for (const next of later) {
        const isAfter = next.fence > last.fence && next.fromMs >= last.untilMs && next.attempts <= maxAttempts;
        const isNext = !last.isDone && next.attempts >= last.attempts + (last.isReleased ? 0 : 1);
        const mayRepeat = this.#callers.meetsOutage(last.fromMs, next.fromMs);
        if (!isAfter || !(isNext || mayRepeat)) this.#violated(id, JSON.stringify([last, next]));
        last = next;
      }
    }
  }

  async #handle(task: OutcomeOf<'leased'>, leaseId: string, leaseSeconds: number, startMs: number): Promise<void> {
    const { world, rng } = this.#callers;
    const { id, attempts, fence, data = [] } = task;
    if (Buffer.from(data).toString().trimEnd() !== id) this.#violated(id, 'its data has changed');
    const untilMs = startMs + leaseSeconds * 1000;
    const lease: Lease = { fence, attempts, fromMs: world.elapsedMs, untilMs, isDone: false };
    this.#leases.set(id, [...(this.#leases.get(id) ?? []), lease]);
    while (chance(rng, 0.2)) {
      await this.#callers.pause(0, 2000);
      const renewal = await this.#callers.call({ kind: 'renew', queue, id, leaseId, leaseSeconds });
      if (renewal.outcome.kind === 'leased') lease.untilMs = renewal.startMs + leaseSeconds * 1000;
    }
    if (chance(rng, 0.1)) return;
    await this.#callers.pause(0, chance(rng, 0.1) ? 6000 : 100);
    lease.untilMs = Math.min(lease.untilMs, world.elapsedMs);
    if (chance(rng, 0.05)) {
      lease.isReleased = true;
      return void (await this.#settled({ kind: 'release', queue, leaseId }));
    }
    if (chance(rng, 0.2))
      return void (await this.#settled({ kind: 'retry', queue, id, leaseId, delayMs: 100, data: Buffer.from(id) }));
    const { outcome } = await this.#callers.call({ kind: 'done', queue, id, leaseId });
    lease.isDone = outcome.kind === 'ok';
    if (lease.isDone || outcome.kind === 'unknown') this.#finished.add(id);
  }

  async #settled(call: JobCall, node?: SimNode): ReturnType<Callers['call']> {
    const answer = await this.#callers.call(call, node);
    return answer.outcome.kind === 'unknown' ? this.#settled(call) : answer;
  }

  #violated(id: string, detail: string): void {
    this.#callers.world.violated(ONE_LEASE, `task ${id}: ${detail}`);
  }
}
