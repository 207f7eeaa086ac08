import type { Clock, Timer } from '../gossip/ports/ports.js';
import { ceilingMs } from '../gossip/ports/timers.js';
import type { CallOf, JobOutcome } from './calls.js';
import type { Waiting } from './outcomes.js';
import type { TaskIndex } from './task-index.js';

/** The pause after the coordinator had no task although this node's index shows one. Any change ends the pause. */
const PAUSE = { baseMs: 10, capMs: 1000 } as const;
/** How often a line checks whether the index has become partial. One worker then keeps asking the coordinator. */
const CHECK_MS = 1000;

export interface Taken {
  readonly outcome: JobOutcome;
  /** How long the take had waited when it asked for the task. The lease started no earlier. */
  readonly waitedMs: number;
}

type Take = Waiting<Taken>;

interface Worker {
  readonly call: CallOf<'take'>;
  readonly sinceMs: number;
  readonly resolve: (taken: Taken) => void;
  mayWait: boolean;
}

/** The takes of one queue on this node. */
interface Line {
  readonly queue: string;
  /** The workers that wait for a task, longest first. */
  readonly idle: Set<Worker>;
  /** The number of workers that are asking the coordinator. */
  asking: number;
  /** Counts the changes of the queue. */
  changes: number;
  /** The number of empty answers since the last change. */
  misses: number;
  /** No idle worker asks before this local time. */
  pausedMs: number;
  isWakeDue: boolean;
  timer: Timer | undefined;
}

/**
 * Lets this node's clients wait for tasks. A take asks the coordinator once. If the queue is empty, it sends nothing
 * more until this node's own index shows a task. Each waiting task then wakes one worker.
 */
export class Takes {
  readonly #clock: Clock;
  readonly #index: TaskIndex;
  readonly #send: (call: CallOf<'take'>) => Promise<JobOutcome>;
  /** Both maps are bounded by the number of takes, which the callers limit. */
  readonly #lines = new Map<string, Line>();
  readonly #byLease = new Map<string, Take>();

  constructor(clock: Clock, index: TaskIndex, send: (call: CallOf<'take'>) => Promise<JobOutcome>) {
    this.#clock = clock;
    this.#index = index;
    this.#send = send;
    index.onChange = (queue) => this.#changed(queue);
  }

  /** Starts a take that waits until it gets a task, fails or is stopped. It replaces a take with the same lease id. */
  begin(call: CallOf<'take'>): Take {
    const { queue, leaseId } = call;
    this.#byLease.get(leaseId)?.stopWaiting();
    const line = this.#lineOf(queue);
    let worker: Worker;
    const result = new Promise<Taken>((resolve) => {
      worker = { call, sinceMs: this.#clock.monotonicMs(), resolve, mayWait: true };
      void this.#ask(line, worker);
    });
    const take = { result, stopWaiting: () => this.#stop(line, worker) };
    this.#byLease.set(leaseId, take);
    void result.then(() => this.#byLease.get(leaseId) === take && this.#byLease.delete(leaseId));
    return take;
  }

  /** Stops the take with this lease id, and resolves when it has ended. */
  async end(leaseId: string): Promise<void> {
    const take = this.#byLease.get(leaseId);
    take?.stopWaiting();
    await take?.result;
  }

  #lineOf(queue: string): Line {
    let line = this.#lines.get(queue);
    line ??= {
      queue,
      idle: new Set(),
      asking: 0,
      changes: 0,
      misses: 0,
      pausedMs: 0,
      isWakeDue: false,
      timer: undefined,
    };
    this.#lines.set(queue, line);
    return line;
  }

  #stop(line: Line, worker: Worker): void {
    worker.mayWait = false;
    if (!line.idle.delete(worker)) return;
    worker.resolve({ outcome: { kind: 'empty' }, waitedMs: 0 });
    this.#wakeSoon(line);
  }

  async #ask(line: Line, worker: Worker): Promise<void> {
    const { changes } = line;
    const waitedMs = Math.floor(this.#clock.monotonicMs() - worker.sinceMs);
    line.asking++;
    const outcome = await this.#send(worker.call);
    line.asking--;
    if (outcome.kind === 'empty' && worker.mayWait) line.idle.add(worker);
    else worker.resolve({ outcome, waitedMs });
    const isMiss = outcome.kind !== 'leased' && line.changes === changes && this.#expectedIn(line) > 0;
    if (isMiss) line.pausedMs = this.#clock.nowMs() + ceilingMs(line.misses++, PAUSE);
    this.#wakeSoon(line);
  }

  #changed(queue: string): void {
    const line = this.#lines.get(queue);
    if (line === undefined) return;
    line.changes++;
    line.misses = 0;
    line.pausedMs = 0;
    this.#wakeSoon(line);
  }

  #wakeSoon(line: Line): void {
    if (line.isWakeDue) return;
    line.isWakeDue = true;
    void Promise.resolve().then(() => this.#wake(line));
  }

  #wake(line: Line): void {
    line.isWakeDue = false;
    line.timer?.cancel();
    if (line.idle.size + line.asking === 0) this.#lines.delete(line.queue);
    const nowMs = this.#clock.nowMs();
    const isPaused = nowMs < line.pausedMs;
    const nextMs = isPaused ? line.pausedMs : this.#index.queue(line.queue)?.nextDueMs;
    const wanted = isPaused ? 0 : this.#expectedIn(line);
    for (const worker of line.idle) {
      if (line.asking >= wanted) break;
      if (!this.#index.isPartial && !this.#index.queue(line.queue)?.firstFor(worker.call.leaseId)) continue;
      line.idle.delete(worker);
      void this.#ask(line, worker);
    }
    if (line.idle.size === 0) return;
    const ms = nextMs === undefined ? CHECK_MS : Math.min(nextMs - nowMs, CHECK_MS);
    line.timer = this.#clock.setTimer(ms, () => this.#wakeSoon(line));
  }

  /** Returns how many tasks the coordinator may have. */
  #expectedIn({ queue }: Line): number {
    return Math.max(this.#index.queue(queue)?.waiting ?? 0, this.#index.isPartial ? 1 : 0);
  }
}
