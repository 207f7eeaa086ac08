import { type CallOf, FULL, type JobOutcome, type QueueCall } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { type LogWriter, UNCLEAN, UNPREPARED } from '../log/log-writer.js';
import type { Logs } from '../log/logs.js';
import { stepOf } from './steps.js';
import type { Upkeep } from './upkeep.js';

/** `clear` cancels a segment's worth of tasks at a time, and returns a cursor after this long. */
const CLEAR_MS = 1000;
/** How often a call is tried while other nodes move the head, or use up the room that cleaning has freed. */
const MAX_TRIES = 8;

/**
 * Runs the calls on queues, on the coordinator. Each call is a step in a segment, which is built on the voters' head. So
 * two coordinators can't lease a task twice, every answer is current, and every call may be repeated.
 */
export class Queues {
  readonly #clock: JobParts['clock'];
  readonly #logs: Logs;
  readonly #writer: LogWriter;
  readonly #upkeep: Upkeep;

  constructor({ clock }: JobParts, logs: Logs, writer: LogWriter, upkeep: Upkeep) {
    this.#clock = clock;
    this.#logs = logs;
    this.#writer = writer;
    this.#upkeep = upkeep;
  }

  /** Never rejects. */
  run(call: QueueCall): Promise<JobOutcome> {
    return call.kind === 'clear' ? this.#clear(call) : this.#submit(call);
  }

  async #submit(call: QueueCall): Promise<JobOutcome> {
    const { queue } = call;
    let outcome = UNPREPARED;
    for (let tries = 0; tries < MAX_TRIES; tries++) {
      const preparing = this.#upkeep.prepare(queue);
      if (preparing && !(await preparing)) return UNPREPARED;
      outcome = await this.#writer.submit(queue, stepOf(call, this.#logs.get(queue)?.ledger));
      const mayFit = outcome === UNCLEAN || (outcome === FULL && tries === 0 && this.#hasGarbage(queue));
      if (mayFit ? !(await this.#upkeep.clean(queue)) : outcome !== UNPREPARED) break;
    }
    return outcome;
  }

  #hasGarbage(queue: string): boolean {
    return this.#logs.get(queue)?.room.needsCleaning ?? false;
  }

  /** Only the first page needs a deadline, because the others spare every task that was added after it. */
  async #clear(call: CallOf<'clear'>): Promise<JobOutcome> {
    const endMs = this.#clock.monotonicMs() + CLEAR_MS;
    let count = 0;
    let { cursor } = call;
    do {
      const outcome = await this.#submit(cursor === undefined ? call : { kind: 'clear', queue: call.queue, cursor });
      if (outcome.kind !== 'cleared') return count > 0 ? { kind: 'cleared', count, cursor } : outcome;
      count += outcome.count;
      cursor = outcome.cursor;
      // A lone node decides without any I/O, so let other calls run.
      if (cursor !== undefined) await this.#clock.sleep(0);
    } while (cursor !== undefined && this.#clock.monotonicMs() < endMs);
    return { kind: 'cleared', count, cursor };
  }
}
