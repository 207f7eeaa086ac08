import type { JobRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import { reasonIn } from '../doubt.js';
import type { ClientAnswer } from '../entry.js';
import { ClientError, isPassing, OutcomeUnknown, withCode } from '../errors.js';

/**
 * Repeats the adds that their list hasn't settled, one at a time, so that they keep their order. They share one timeout,
 * which restarts whenever the cluster settles a task. Otherwise each would wait for a timeout of its own.
 */
export class OrderedRepeats {
  readonly #nodes: Nodes;
  #last: Promise<unknown> | undefined;
  #movedMs = 0;
  /** Set once the shared timeout has passed. */
  #outage: ClientError | undefined;

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
  }

  ask(request: JobRequest): Promise<ClientAnswer> {
    if (this.#last === undefined) this.#movedMs = performance.now();
    const repeat = (): Promise<ClientAnswer> => this.#repeat(request);
    const answer = this.#last?.then(repeat, repeat) ?? repeat();
    this.#last = answer;
    return answer;
  }

  async #repeat(request: JobRequest): Promise<ClientAnswer> {
    const cause = this.#outage;
    if (cause !== undefined && request.earlier === undefined) throw notSentAfter(cause);
    if (cause !== undefined)
      throw new OutcomeUnknown(`the task may or may not have been added: ${reasonIn(cause)}`, { cause });
    try {
      const answer = await this.#nodes.ask(request);
      this.#movedMs = performance.now();
      return answer;
    } catch (error) {
      if (!isPassing(error)) this.#movedMs = performance.now();
      else if (performance.now() - this.#movedMs >= this.#nodes.timeoutMs) this.#outage = error as ClientError;
      throw error;
    }
  }
}

/** The error of a task that is certainly not added, because an earlier task has failed with `cause`. */
export function notSentAfter(cause: ClientError): ClientError {
  const error = new ClientError(`not sent, because the tasks before it failed: ${cause.message}`, { cause });
  return withCode(error, cause instanceof OutcomeUnknown ? 'unavailable' : cause.code);
}
