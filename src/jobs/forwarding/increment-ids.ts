import { readRequestId, requestIdText } from '../../wire/request-id.js';
import type { CallOf, Increment, JobCall } from '../calls.js';

/**
 * Gives request ids to the increments of clients that send none, so that this node can repeat them. A key has only one
 * such batch open at a time, so each batch makes the receipts of the earlier ones obsolete.
 */
export class IncrementIds {
  readonly #client: string;
  #serials = 0;

  constructor(instance: string) {
    this.#client = instance;
  }

  addTo(call: CallOf<'increment'>): CallOf<'increment'> {
    if (call.steps.every(({ id }) => id !== undefined)) return call;
    const oldest = this.#serials;
    const next = (): string =>
      requestIdText({ client: this.#client, serial: this.#serials++, oldest, sinceMs: undefined });
    return { ...call, steps: call.steps.map((step) => (step.id === undefined ? withId(step, next()) : step)) };
  }
}

/** Marks the increments of a call as repeats of an attempt from `sinceMs`, unless they are repeats already. */
export function asRepeat(call: JobCall, sinceMs: number): JobCall {
  if (call.kind !== 'increment') return call;
  const repeated = (step: Increment): Increment => {
    const id = readRequestId(step.id);
    return id ? withId(step, requestIdText({ ...id, sinceMs: Math.min(sinceMs, id.sinceMs ?? sinceMs) })) : step;
  };
  return { ...call, steps: call.steps.map(repeated) };
}

function withId({ by, limit, ttlSeconds }: Increment, id: string): Increment {
  return { by, limit, ttlSeconds, id };
}
