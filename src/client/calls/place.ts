import { OPERATIONS } from '../../contract/session-format.js';
import type { JobRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import { jsonIn } from '../json-answers.js';
import { queryOf, randomId } from '../query.js';

/** How long a node has to answer, beyond the wait. A claim can do without the line, so this is short. */
const ANSWER_MS = 500;

/** A waiting claim's place in the line that the nodes keep. */
export class Place {
  readonly #nodes: Nodes;
  readonly #key: string;
  readonly #sinceMs: number;
  readonly #id = randomId();
  /** The node that may still have our poll or our turn. */
  #url: string | undefined;

  /** @param sinceMs when the claim was called, which keeps its place across polls and nodes */
  constructor(nodes: Nodes, key: string, sinceMs: number) {
    this.#nodes = nodes;
    this.#key = key;
    this.#sinceMs = sinceMs;
  }

  /** Returns true once the key looks free and we are first, or false at `untilMs`. */
  async waitForTurn(untilMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    const answer = await this.#nodes.ask({ ...this.#request(1), untilMs, signal });
    const { turn } = jsonIn<{ readonly turn: boolean }>(answer, 'turn');
    if (!turn) this.#url = undefined;
    return turn;
  }

  /** Never rejects, because the node soon passes a waiter that doesn't use its turn. */
  async leave(): Promise<void> {
    if (this.#url !== undefined) await this.#nodes.ask(this.#request(0), [this.#url]).catch(() => undefined);
    this.#url = undefined;
  }

  /** @param leastMs the minimum wait. Pass 0 to leave the line */
  #request(leastMs: number): JobRequest {
    const query = (url: string, waitMs: number): string => {
      this.#url = url;
      const waited = duration(performance.now() - this.#sinceMs);
      return queryOf({ wait: duration(Math.max(leastMs, waitMs)), waited, request_id: this.#id });
    };
    return {
      type: 'job',
      method: 'POST',
      path: `/v1/turn?key=${encodeURIComponent(this.#key)}`,
      job: { operation: OPERATIONS.TURN, subject: this.#key, query },
      timeoutMs: ANSWER_MS,
    };
  }
}

function duration(ms: number): string {
  return `${Math.max(0, Math.ceil(ms))}ms`;
}
