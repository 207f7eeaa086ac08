import type { Entry } from '../../basics/entry.js';
import type { Clock } from '../../ports/ports.js';
import type { StoreObserver } from '../../ports/store.js';
import { within } from '../../ports/timers.js';
import { type CallOf, type JobOutcome, type OutcomeOf, UNMET } from '../calls.js';
import { decodeReceipt } from '../queues/receipts.js';
import { keyOfTask, type TaskName } from '../queues/task.js';
import type { TaskIndex } from '../queues/task-index.js';

/** A node that may lack tasks doesn't see their changes, so it asks this often. */
const PARTIAL_MS = 1000;
/** Keeps a timer within its range. No wait lasts this long. */
const LONGEST_MS = 3_600_000;
/** A task has expired if it is gone this soon after its TTL. Any other end would have left a receipt for longer. */
const JUST_EXPIRED_MS = 2000;

const ENDS: ReadonlySet<OutcomeOf<'task'>['state']> = new Set(['done', 'aside', 'cancelled', 'expired']);

/** A call that waits. */
export interface Waiting<Result> {
  /** Never rejects. */
  readonly result: Promise<Result>;
  /** Ends the wait. The call may still succeed if it is asking the coordinator at this moment. */
  stopWaiting(): void;
}

interface Waiter {
  /** The task at the last answer. */
  seen?: OutcomeOf<'task'>;
  /** The monotonic time before which that task can't expire. */
  endMs: number;
  /** What reached this node's store. A new task with the same id may replace it before the waiter could ask. */
  receipt?: OutcomeOf<'task'>;
  mayWait: boolean;
  wake?: () => void;
}

/** Lets producers wait for the end of a task. A waiter asks the coordinator only when the task may have changed. */
export class Outcomes implements StoreObserver {
  readonly #clock: Clock;
  readonly #index: Pick<TaskIndex, 'isPartial'>;
  readonly #send: (call: CallOf<'get'>) => Promise<JobOutcome>;
  /** By key. Bounded by the number of waits, which the callers limit. */
  readonly #waiters = new Map<string, Set<Waiter>>();

  constructor(clock: Clock, index: Pick<TaskIndex, 'isPartial'>, send: (call: CallOf<'get'>) => Promise<JobOutcome>) {
    this.#clock = clock;
    this.#index = index;
    this.#send = send;
  }

  /** @param mayWait called once, if the task hasn't ended yet */
  begin(name: TaskName, mayWait: () => boolean = () => true): Waiting<JobOutcome> {
    const [key, waiter]: [string, Waiter] = [keyOfTask(name), { mayWait: true, endMs: 0 }];
    const waiters = this.#waiters.get(key) ?? new Set();
    this.#waiters.set(key, waiters.add(waiter));
    const result = this.#wait(name, waiter, mayWait).finally(() => {
      waiters.delete(waiter);
      if (waiters.size === 0) this.#waiters.delete(key);
    });
    const stopWaiting = (): void => {
      waiter.mayWait = false;
      waiter.wake?.();
    };
    return { result, stopWaiting };
  }

  stored(entry: Entry): void {
    const waiters = this.#waiters.get(entry.key);
    if (waiters === undefined) return;
    const receipt = decodeReceipt(entry)?.outcome;
    for (const waiter of waiters) {
      if (receipt && !receiptFor(waiter)) waiter.receipt = receipt;
      waiter.wake?.();
    }
  }

  removed(key: string): void {
    for (const waiter of this.#waiters.get(key) ?? []) waiter.wake?.();
  }

  wakeAll(): void {
    for (const key of this.#waiters.keys()) this.removed(key);
  }

  async #wait({ queue, id }: TaskName, waiter: Waiter, mayWait: () => boolean): Promise<JobOutcome> {
    for (;;) {
      const changed = new Promise<void>((wake) => {
        waiter.wake = wake;
      });
      const askedMs = this.#clock.monotonicMs();
      const outcome = receiptFor(waiter) ?? (await this.#send({ kind: 'get', queue, id, isAwaited: true }));
      if (isGone(waiter, outcome)) return receiptFor(waiter) ?? this.#withoutReceipt(waiter);
      if (outcome.kind !== 'task' || ENDS.has(outcome.state) || !waiter.mayWait) return outcome;
      if (waiter.seen === undefined && !mayWait()) return outcome;
      const { leftMs = 0, leaseMs = leftMs } = outcome;
      [waiter.seen, waiter.endMs] = [outcome, askedMs + leftMs - 1];
      await within(this.#clock, changed, Math.min(leaseMs + 1, this.#index.isPartial ? PARTIAL_MS : LONGEST_MS));
    }
  }

  /** A key can expire with its task if the task has the maximum TTL. */
  #withoutReceipt({ seen, endMs }: Waiter): JobOutcome {
    const sinceMs = this.#clock.monotonicMs() - endMs;
    return seen && sinceMs >= 0 && sinceMs < JUST_EXPIRED_MS ? { ...seen, state: 'expired' } : UNMET;
  }
}

function isGone({ seen }: Waiter, outcome: JobOutcome): boolean {
  return outcome.kind === 'task' ? seen !== undefined && outcome.mark !== seen.mark : outcome.kind === 'unmet';
}

function receiptFor({ seen, receipt }: Waiter): OutcomeOf<'task'> | undefined {
  return receipt?.mark === seen?.mark ? receipt : undefined;
}
