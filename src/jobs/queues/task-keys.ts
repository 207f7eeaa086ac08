import type { Entry } from '../../basics/entry.js';
import { RESERVED_PREFIX } from '../../basics/reserved-keys.js';
import type { ConditionalWriter, Update, UpdateOutcome } from '../../consensus/conditional-writer.js';
import type { Clock } from '../../ports/ports.js';
import type { Store } from '../../ports/store.js';
import type { TtlRange } from '../../replication/ttl-limits.js';
import type { NewValue } from '../../wire/conditional-change.js';
import { markOf } from './receipts.js';
import { decodeTask, type EncodedTask, encodeTask, keyOfTask, type Task, type TaskName } from './task.js';

/** Returns a task's next state, its receipt, or `keep`. */
export type Step = (task: Task, nowMs: number, present: Entry) => Task | NewValue | 'keep';

const READ: Update = { plan: () => 'keep', isLikelyKept: true };

/**
 * Reads and changes the keys of tasks. A task's last error message has its own key: renewals then needn't carry it, and
 * a full node can do without it.
 */
export class TaskKeys {
  readonly writer: Pick<ConditionalWriter, 'update'>;
  readonly #clock: Clock;
  readonly #store: Store;
  readonly #ttl: TtlRange;

  constructor(ports: { readonly clock: Clock; readonly store: Store }, writer: TaskKeys['writer'], ttl: TtlRange) {
    this.writer = writer;
    this.#clock = ports.clock;
    this.#store = ports.store;
    this.#ttl = ttl;
  }

  /** @param heldMs how long a lost lease may still run. A task without a lease is delayed at least that long */
  encode(task: Task, nowMs: number, heldMs = 0): EncodedTask {
    const isEarly = heldMs > 0 && task.leaseId === '' && task.dueMs < nowMs + heldMs;
    return encodeTask(isEarly ? { ...task, dueMs: nowMs + heldMs } : task, nowMs, this.#ttl.maxSeconds);
  }

  /** Returns this node's copy, which may be outdated. */
  stored(name: TaskName): Task | undefined {
    return decodeTask(this.#store.get(keyOfTask(name)));
  }

  async read(name: TaskName): Promise<Task | undefined> {
    return decodeTask(entryIn(await this.writer.update(keyOfTask(name), READ)));
  }

  /** @param kind `fenced` if the new version becomes a fencing number, `rare` if the step usually keeps the task */
  async change(name: TaskName & Pick<Update, 'untilMs'>, step: Step, kind?: 'fenced' | 'rare'): Promise<UpdateOutcome> {
    let ended: Task | undefined;
    const plan: Update['plan'] = (present, _wasUsed, heldMs) => {
      const [task, nowMs] = [decodeTask(present), this.#clock.nowMs()];
      const next = task && present ? step(task, nowMs, present) : 'keep';
      ended = undefined;
      if (typeof next === 'object' && 'order' in next) return this.encode(next, nowMs, heldMs);
      if (next !== 'keep') ended = task;
      return next;
    };
    const update = { plan, isUnfenced: kind !== 'fenced', isLikelyKept: kind === 'rare', untilMs: name.untilMs };
    const outcome = await this.writer.update(keyOfTask(name), update);
    if (outcome.kind === 'changed' && ended?.failure !== undefined)
      await this.writer.update(keyOfMessage(name, ended), { plan: () => 'nothing', isUnfenced: true });
    return outcome;
  }

  /** Returns false if the message may not have been saved. */
  async saveMessage(name: TaskName, task: Task, bytes: Uint8Array): Promise<boolean> {
    const { ttlSeconds } = this.encode(task, this.#clock.nowMs());
    const update = { plan: (): NewValue => ({ bytes, ttlSeconds, holdSeconds: 0 }), isUnfenced: true };
    return (await this.writer.update(keyOfMessage(name, task), update)).kind === 'changed';
  }

  storedMessage(name: TaskName, task: Task): Uint8Array | undefined {
    return task.failure === 'error' ? this.#store.get(keyOfMessage(name, task))?.bytes : undefined;
  }

  async readMessage(name: TaskName, task: Task): Promise<Uint8Array | undefined> {
    if (task.failure !== 'error') return undefined;
    return entryIn(await this.writer.update(keyOfMessage(name, task), READ))?.bytes ?? this.storedMessage(name, task);
  }
}

/** Returns the key's value or deletion after an update, if the outcome is known. */
export function entryIn(outcome: UpdateOutcome): Entry | undefined {
  if (outcome.kind === 'changed') return outcome.entry;
  return outcome.kind === 'kept' ? outcome.present : undefined;
}

/** No queue's name contains `!`, so this is never a task's key. */
export function keyOfMessage({ queue, id }: TaskName, { requestId }: Task): string {
  return `${RESERVED_PREFIX}${queue}!${markOf(`${requestId} ${id}`)}`;
}
