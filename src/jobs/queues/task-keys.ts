import type { Entry } from '../../basics/entry.js';
import { RESERVED_PREFIX } from '../../basics/reserved-keys.js';
import type { ConditionalWriter, Update, UpdateOutcome } from '../../consensus/conditional-writer.js';
import type { NewValue } from '../../wire/conditional-change.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { HOLD_MS, idIn } from './list-order.js';
import { markOf } from './receipts.js';
import { decodeTask, type EncodedTask, encodeTask, keyOfTask, type Task, type TaskName } from './task.js';

/** Returns a task's next state, its receipt, or `keep`. */
export type Step = (task: Task, nowMs: number, present: Entry) => Task | NewValue | 'keep';

/** TTLs are whole seconds, so two keys that were written for the same end can expire this far apart. */
const ROUNDING_MS = 2000;

const READ: Update = { plan: () => 'keep', isLikelyKept: true };

/**
 * Reads and changes the keys of tasks. A task's last error message has its own key: renewals then needn't carry it, and
 * a full node can do without it.
 */
export class TaskKeys {
  readonly writer: Pick<ConditionalWriter, 'update'>;
  readonly #parts: JobParts;

  constructor(parts: JobParts) {
    this.writer = parts.cluster.conditional;
    this.#parts = parts;
  }

  /** @param heldMs how long a lost lease may still run. A task without a lease is delayed at least that long */
  encode(task: Task, nowMs: number, heldMs = 0): EncodedTask {
    const isEarly = heldMs > 0 && task.leaseId === '' && task.dueMs < nowMs + heldMs;
    return encodeTask(isEarly ? { ...task, dueMs: nowMs + heldMs } : task, nowMs, this.#parts.cluster.ttl.maxSeconds);
  }

  /** Returns this node's copy, which may be outdated. */
  stored(name: TaskName): Task | undefined {
    return decodeTask(this.#parts.store.get(keyOfTask(name)));
  }

  /** Whether the task still waits for the one before it in its list. A receipt counts as that task. */
  isHeld(queue: string, task: Pick<Task, 'after' | 'addedMs'> | undefined): boolean {
    if (!task?.after || this.#parts.clock.nowMs() >= task.addedMs + HOLD_MS) return false;
    return this.#parts.store.lastVersion(keyOfTask({ queue, id: idIn(task.after) })) === undefined;
  }

  async read(name: TaskName): Promise<Task | undefined> {
    return decodeTask(entryIn(await this.writer.update(keyOfTask(name), READ)));
  }

  /** @param kind `fenced` if the new version becomes a fencing number, `rare` if the step usually keeps the task */
  async change(name: TaskName & Pick<Update, 'untilMs'>, step: Step, kind?: 'fenced' | 'rare'): Promise<UpdateOutcome> {
    let former: Task | undefined;
    const plan: Update['plan'] = (present, _wasUsed, heldMs) => {
      const nowMs = this.#parts.clock.nowMs();
      former = decodeTask(present);
      const next = former && present ? step(former, nowMs, present) : 'keep';
      return typeof next === 'object' && 'order' in next ? this.encode(next, nowMs, heldMs) : next;
    };
    const update = { plan, isUnfenced: kind !== 'fenced', isLikelyKept: kind === 'rare', untilMs: name.untilMs };
    const outcome = await this.writer.update(keyOfTask(name), update);
    if (outcome.kind !== 'changed' || former?.failure === undefined) return outcome;
    if (decodeTask(outcome.entry)) await this.#extendMessage(keyOfMessage(name, former), outcome.entry);
    else await this.writer.update(keyOfMessage(name, former), { plan: () => 'nothing', isUnfenced: true });
    return outcome;
  }

  /** A task's key lives longer after a restore, or after a lease beyond its TTL. Its message must last as long. */
  async #extendMessage(key: string, { expiresAtMs, ttlSeconds }: Entry): Promise<void> {
    const message = this.#parts.store.get(key);
    if (message === undefined || message.expiresAtMs + ROUNDING_MS >= expiresAtMs) return;
    const plan: Update['plan'] = (present) => (present ? { bytes: present.bytes, ttlSeconds, holdSeconds: 0 } : 'keep');
    await this.writer.update(key, { plan, isUnfenced: true });
  }

  /** Returns false if the message may not have been saved. */
  async saveMessage(name: TaskName, task: Task, bytes: Uint8Array): Promise<boolean> {
    const { ttlSeconds } = this.encode(task, this.#parts.clock.nowMs());
    const update = { plan: (): NewValue => ({ bytes, ttlSeconds, holdSeconds: 0 }), isUnfenced: true };
    return (await this.writer.update(keyOfMessage(name, task), update)).kind === 'changed';
  }

  storedMessage(name: TaskName, task: Task): Uint8Array | undefined {
    return task.failure === 'error' ? this.#parts.store.get(keyOfMessage(name, task))?.bytes : undefined;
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
