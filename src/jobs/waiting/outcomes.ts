import type { Entry } from '../../basics/entry.js';
import type { Clock } from '../../ports/ports.js';
import type { StoreObserver } from '../../ports/store.js';
import { within } from '../../ports/timers.js';
import { type CallOf, type JobOutcome, type OutcomeOf, UNMET } from '../calls.js';
import { segmentNameOf, splitLogKey } from '../log/log-keys.js';
import { bytesAt, decodeSegment, type Row, type Span } from '../log/segment-codec.js';
import { outcomeOfReceipt } from '../queues/producers.js';
import type { QueueCopies } from '../queues/queue-copies.js';
import { isReceipt } from '../tasks/receipts.js';
import type { TaskName } from '../tasks/task.js';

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

/** The waiters of one queue. */
interface Watched {
  /** By id. No set is empty. */
  readonly waiters: Map<string, Set<Waiter>>;
  /** The last segment that was read. It arrives twice, as the head and under its own key. */
  segment: string;
}

type Send = (call: CallOf<'get'>) => Promise<JobOutcome>;

/** Lets producers wait for the end of a task. A waiter asks the coordinator only when the task may have changed. */
export class Outcomes implements StoreObserver {
  readonly #clock: Clock;
  readonly #copies: Pick<QueueCopies, 'isPartial'>;
  readonly #send: Send;
  /** By queue. Bounded by the number of waits, which the callers limit. */
  readonly #watched = new Map<string, Watched>();

  constructor(clock: Clock, copies: Pick<QueueCopies, 'isPartial'>, send: Send) {
    this.#clock = clock;
    this.#copies = copies;
    this.#send = send;
  }

  /** @param mayWait called once, if the task hasn't ended yet */
  begin(name: TaskName, mayWait: () => boolean = () => true): Waiting<JobOutcome> {
    const waiter: Waiter = { mayWait: true, endMs: 0 };
    const watched: Watched = this.#watched.get(name.queue) ?? { waiters: new Map(), segment: '' };
    const waiters = watched.waiters.get(name.id) ?? new Set();
    watched.waiters.set(name.id, waiters.add(waiter));
    this.#watched.set(name.queue, watched);
    const result = this.#wait(name, waiter, mayWait).finally(() => {
      waiters.delete(waiter);
      if (waiters.size === 0) watched.waiters.delete(name.id);
      if (watched.waiters.size === 0) this.#watched.delete(name.queue);
    });
    const stopWaiting = (): void => {
      waiter.mayWait = false;
      waiter.wake?.();
    };
    return { result, stopWaiting };
  }

  /** Reads the segment's rows, which works even if this node can't fold it. */
  stored({ key, version, bytes }: Entry): void {
    const { queue = '' } = (this.#watched.size > 0 && splitLogKey(key)) || {};
    const watched = this.#watched.get(queue);
    if (watched === undefined || watched.segment === segmentNameOf(version)) return;
    watched.segment = segmentNameOf(version);
    const { rows = [], tailBytes = 0 } = decodeSegment(bytes) ?? {};
    for (const row of rows) {
      const waiters = watched.waiters.get(row.id);
      if (waiters !== undefined) tell(waiters, receiptIn(row, bytes, tailBytes));
    }
  }

  removed(key: string): void {
    const { queue, name } = (this.#watched.size > 0 && splitLogKey(key)) || {};
    if (queue !== undefined && name === '') this.wake(queue);
  }

  /** Makes the waiters of a task, or of a whole queue, ask again. */
  wake(queue: string, id?: string): void {
    const { waiters } = this.#watched.get(queue) ?? {};
    for (const each of id === undefined ? (waiters?.values() ?? []) : [waiters?.get(id) ?? []])
      for (const waiter of each) waiter.wake?.();
  }

  wakeAll(): void {
    for (const queue of this.#watched.keys()) this.wake(queue);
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
      waiter.seen = outcome;
      waiter.endMs = askedMs + leftMs - 1;
      await within(
        this.#clock,
        changed,
        Math.min(leaseMs + 1, this.#copies.isPartial(queue) ? PARTIAL_MS : LONGEST_MS),
      );
    }
  }

  /** A log can expire with its task if the task has the maximum TTL. */
  #withoutReceipt({ seen, endMs }: Waiter): JobOutcome {
    const sinceMs = this.#clock.monotonicMs() - endMs;
    return seen && sinceMs >= 0 && sinceMs < JUST_EXPIRED_MS ? { ...seen, state: 'expired' } : UNMET;
  }
}

function receiptIn(
  { id, standing, data }: Row<Span>,
  segment: Uint8Array,
  tailBytes: number,
): OutcomeOf<'task'> | undefined {
  if (!isReceipt(standing)) return undefined;
  return outcomeOfReceipt(
    id,
    standing,
    typeof data === 'object' ? new Uint8Array(bytesAt(segment, tailBytes, data)) : undefined,
  );
}

function tell(waiters: Iterable<Waiter>, receipt: OutcomeOf<'task'> | undefined): void {
  for (const waiter of waiters) {
    if (receipt && !receiptFor(waiter)) waiter.receipt = receipt;
    waiter.wake?.();
  }
}

function isGone({ seen }: Waiter, outcome: JobOutcome): boolean {
  return outcome.kind === 'task' ? seen !== undefined && outcome.mark !== seen.mark : outcome.kind === 'unmet';
}

function receiptFor({ seen, receipt }: Waiter): OutcomeOf<'task'> | undefined {
  return receipt?.mark === seen?.mark ? receipt : undefined;
}
