import type { Log } from '../gossip/ports/ports.js';
import type { TaskStep } from '../gossip/wire/message.js';

/**
 * The steps of a shutdown:
 * - `readiness`: the node reports that it is not ready and rejects clients.
 * - `children`: attached nodes move to other parents.
 * - `writes`: pending writes are answered.
 * - `data`: other nodes receive the values they are missing.
 * - `goodbye`: the node tells its peers that it is leaving.
 */
export const STOP_STEPS = ['readiness', 'children', 'writes', 'data', 'goodbye'] as const;
export type StopStepName = (typeof STOP_STEPS)[number];

/** @param isLast true for the final step, after which the node only closes its connections */
export type StepListener = (step: TaskStep, isLast: boolean) => void;

/** The outcome of a step. */
export type StepEnd = Pick<TaskStep, 'state' | 'detail'>;

/** Logs and reports each shutdown step once, when it finishes. */
export class StopSteps {
  readonly #log: Log;
  readonly #onStep: StepListener;
  readonly #open = new Set<StopStepName>(STOP_STEPS);

  constructor(log: Log, onStep: StepListener) {
    this.#log = log;
    this.#onStep = onStep;
  }

  /** Only the first call for each step has an effect. */
  end(name: StopStepName, { state, detail }: StepEnd): void {
    if (!this.#open.delete(name)) return;
    this.#log.info(`shutdown: ${name} ${state === 'done' ? 'finished' : state}`, { step: name, state, detail });
    this.#onStep({ name, state, detail }, this.#open.size === 0);
  }

  /** Marks all unfinished steps as failed when the drain times out. */
  cutOff(): void {
    for (const name of [...this.#open]) this.end(name, { state: 'failed', detail: 'timed out' });
  }
}

/** Maximum number of ids listed in a step's detail, which is gossiped to every node. */
const MAX_NAMES = 10;

/** Lists the first `MAX_NAMES` ids and counts the rest. */
export function namesOf(ids: readonly string[]): string {
  const more = ids.length - MAX_NAMES;
  return ids.slice(0, MAX_NAMES).join(', ') + (more > 0 ? ` and ${more} more` : '');
}
