import { ceilingMs } from '../../ports/backoff.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { within } from '../../ports/timers.js';
import { type CallOf, type JobOutcome, LATE, leaseOf } from '../calls.js';
import type { QueueCopies } from '../queues/queue-copies.js';
import type { Lines, Spot, Supply } from './lines.js';
import type { Waiting } from './outcomes.js';
import { QUEUE_LINE } from './places.js';

/** The pause after the coordinator had no task although this node's copy shows one. Any change ends the pause. */
const PAUSE = { baseMs: 10, capMs: 1000 } as const;
/** How long a worker keeps its turn while it repeats its take with a new deadline. */
const TURN_MS = 500;

export interface Taken {
  readonly outcome: JobOutcome;
  /** How long the take had waited when it asked for the task. The lease started no earlier. */
  readonly waitedMs: number;
  /** Set if the client's turn came after its deadline. It must ask again, which shows that it still waits. */
  readonly mustAskAgain?: true;
}

interface Worker {
  mayWait: boolean;
  wake: (() => void) | undefined;
}

/** A queue that has waiting takes on this node. */
interface Watched {
  workers: number;
  /** Counts the changes of the queue. */
  changes: number;
  /** The number of empty answers since the last change. */
  misses: number;
  /** No waiting take asks before this local time. */
  pausedMs: number;
}

/**
 * Lets this node's clients wait for tasks. A take asks the coordinator once. If the queue is empty, it joins the queue's
 * line, and asks again when this node's copy shows a task and its turn has come.
 */
export class Takes {
  readonly #clock: ClusterClock;
  readonly #copies: QueueCopies;
  readonly #lines: Lines;
  readonly #send: (call: CallOf<'take'>) => Promise<JobOutcome>;
  /** The maps are bounded by the number of takes, which the callers limit. */
  readonly #watched = new Map<string, Watched>();
  readonly #byLease = new Map<string, Waiting<Taken>>();
  /** The takes that have their turn, by lease. Each callback gets the outcome of the repeated take. */
  readonly #turns = new Map<string, (outcome: JobOutcome) => void>();

  constructor(
    clock: ClusterClock,
    copies: QueueCopies,
    lines: Lines,
    send: (call: CallOf<'take'>) => Promise<JobOutcome>,
  ) {
    this.#clock = clock;
    this.#copies = copies;
    this.#lines = lines;
    this.#send = send;
  }

  /**
   * Starts a take that waits until it gets a task, fails or is stopped. It replaces the queue's take with that lease id.
   *
   * @param mayWait called if the queue is empty
   */
  begin(call: CallOf<'take'>, mayWait: () => boolean = () => true): Waiting<Taken> {
    const lease = leaseOf(call);
    this.#byLease.get(lease)?.stopWaiting();
    const worker: Worker = { mayWait: true, wake: undefined };
    const startMs: number = this.#clock.monotonicMs();
    const run = async (): Promise<Taken> => {
      const outcome = await this.#send(call);
      this.#turns.get(lease)?.(outcome);
      const waits = outcome.kind === 'empty' && worker.mayWait && mayWait();
      const taken = waits ? await this.#wait(call, worker, startMs) : { outcome, waitedMs: 0 };
      if (this.#byLease.get(lease) === take) this.#byLease.delete(lease);
      return taken;
    };
    const stopWaiting = (): void => {
      worker.mayWait = false;
      worker.wake?.();
    };
    const take = { result: run(), stopWaiting };
    this.#byLease.set(lease, take);
    return take;
  }

  /** Stops the take with this lease id, and resolves when it has ended. */
  async end(call: CallOf<'release'>): Promise<void> {
    const take = this.#byLease.get(leaseOf(call));
    take?.stopWaiting();
    await take?.result;
  }

  async #wait(call: CallOf<'take'>, worker: Worker, startMs: number): Promise<Taken> {
    const watched = this.#watched.get(call.queue) ?? { workers: 0, changes: 0, misses: 0, pausedMs: 0 };
    if (watched.workers++ === 0) this.#watched.set(call.queue, watched);
    const spot = this.#join(call, worker, watched);
    const leave = (): void => {
      spot.leave();
      if (--watched.workers === 0) this.#watched.delete(call.queue);
    };
    let taken: Taken = { outcome: { kind: 'empty' }, waitedMs: 0 };
    while (taken.outcome.kind === 'empty' && worker.mayWait) {
      spot.waitAgain();
      await new Promise<void>((wake) => {
        worker.wake = wake;
      });
      if (!worker.mayWait) break;
      const { changes } = watched;
      const waitedMs = Math.floor(this.#clock.monotonicMs() - startMs);
      const outcome = this.#clock.isPast(call.untilMs) ? LATE : await this.#send(call);
      if (outcome.kind === 'late') {
        void this.#keepTurn(call, watched).then(leave);
        return { outcome: { kind: 'empty' }, waitedMs, mustAskAgain: true };
      }
      taken = { outcome, waitedMs };
      this.#pauseIfMissed(watched, changes, outcome);
    }
    leave();
    return taken;
  }

  async #keepTurn(call: CallOf<'take'>, watched: Watched): Promise<void> {
    const lease = leaseOf(call);
    const { changes } = watched;
    const repeated = new Promise<JobOutcome>((resolve) => this.#turns.set(lease, resolve));
    const outcome = await within(this.#clock, repeated, TURN_MS);
    this.#turns.delete(lease);
    if (outcome !== undefined) this.#pauseIfMissed(watched, changes, outcome);
  }

  /** @param changes the queue's count when the take asked */
  #pauseIfMissed(watched: Watched, changes: number, { kind }: JobOutcome): void {
    if (kind !== 'leased' && watched.changes === changes)
      watched.pausedMs = this.#clock.nowMs() + ceilingMs(watched.misses++, PAUSE);
  }

  /** If this node may lack tasks, one worker keeps asking the coordinator. */
  #join({ queue, leaseId }: CallOf<'take'>, worker: Worker, watched: Watched): Spot {
    const supply = (): Supply => {
      if (this.#clock.nowMs() < watched.pausedMs) return { count: 0, nextMs: watched.pausedMs };
      const count = Math.max(this.#copies.waitingIn(queue), Number(this.#copies.isPartial(queue)));
      return { count, nextMs: this.#copies.nextDueMs(queue) };
    };
    const call = (): boolean => {
      const hasTask = this.#copies.isPartial(queue) || this.#copies.hasTaskFor(queue, leaseId);
      if (hasTask) worker.wake?.();
      return hasTask;
    };
    return this.#lines.join(lineOf(queue), supply, { sinceMs: this.#clock.clusterMs(), call });
  }

  /** Called when the queue has changed. The store's write may still be in progress. */
  changed(queue: string): void {
    const line = this.#lines.get(lineOf(queue));
    if (line && this.#copies.waitingIn(queue) > 0) line.supplied();
    const watched = this.#watched.get(queue);
    if (watched === undefined) return;
    watched.changes++;
    watched.misses = 0;
    watched.pausedMs = 0;
    line?.changed();
  }
}

function lineOf(queue: string): string {
  return QUEUE_LINE + queue;
}
