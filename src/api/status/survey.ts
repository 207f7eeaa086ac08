import type { Member } from '../../gossip/peers/member.js';
import type { AskNode, NodeAnswer } from '../../operations/node-answer.js';
import type { Clock } from '../../ports/ports.js';
import { within } from '../../ports/timers.js';

/** Minimum time between the starts of two polling rounds, in milliseconds. */
const ROUND_MS = 2000;
/** A polling round lasts at least this many milliseconds per node, which limits polling to 20 requests per second. */
const ROUND_PER_NODE_MS = 50;
/** A node's last response is kept for two polling rounds plus this many milliseconds. */
const KEPT_MS = 20_000;
const ANSWER_MS = 1000;
const AT_A_TIME = 16;

/** A transient doesn't know when its possible parents restart, so they have no `arrival`. */
type SurveyedNode = Pick<Member, 'id' | 'address'> & Partial<Pick<Member, 'arrival'>>;

/**
 * Polls other nodes for their status. It only polls on request, and the rate doesn't depend on the number of requests.
 *
 * A newcomer, which has joined, returned or restarted since the last request, is asked at once. Otherwise it would pass
 * for ready until the next round.
 */
export class Survey {
  readonly #clock: Clock;
  readonly #askNode: AskNode;
  readonly #timeoutMs: number;
  /** The latest response from each node, keyed by node id. It only contains nodes that were polled recently. */
  readonly #answers = new Map<string, { readonly answer: NodeAnswer; readonly atMs: number }>();
  /** Ids of the nodes that didn't respond to the last poll. */
  readonly #silent = new Set<string>();
  /** The `arrival` of each node in the last request. */
  #arrivals: ReadonlyMap<string, number> = new Map();
  /** The running polls of newcomers. */
  readonly #firstPolls = new Set<Promise<unknown>>();
  #round: Promise<void> | undefined;
  #nextMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, askNode: AskNode, timeoutMs: number = ANSWER_MS) {
    this.#clock = clock;
    this.#askNode = askNode;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Returns a node's last response. The response is kept for a while after the node is gone, because it may list the
   * node's children.
   */
  answerOf(id: string): NodeAnswer | undefined {
    return this.#answers.get(id)?.answer;
  }

  isSilent(id: string): boolean {
    return this.#silent.has(id);
  }

  /** Starts polling `nodes` in the background. If the last round is still running or too recent, only newcomers are asked. */
  ask(nodes: readonly SurveyedNode[]): void {
    const newcomers = nodes.filter((node) => !this.#isCurrent(node));
    const others = nodes.filter((node) => this.#isCurrent(node));
    this.#arrivals = new Map(nodes.map(({ id, arrival = 0 }) => [id, arrival]));
    if (newcomers.length > 0) this.#askNewcomers(newcomers);
    const nowMs = this.#clock.monotonicMs();
    if (this.#round !== undefined || nowMs < this.#nextMs) return;
    const roundMs = Math.max(ROUND_MS, nodes.length * ROUND_PER_NODE_MS);
    this.#nextMs = nowMs + roundMs;
    for (const [id, { atMs }] of this.#answers) if (nowMs - atMs > 2 * roundMs + KEPT_MS) this.#answers.delete(id);
    const ids = new Set(nodes.map(({ id }) => id));
    for (const id of this.#silent) if (!ids.has(id)) this.#silent.delete(id);
    this.#round = this.#askAll(others).finally(() => {
      this.#round = undefined;
    });
  }

  /** Waits for all running polls, but no longer than one node may take to answer. */
  async answered(): Promise<void> {
    await within(this.#clock, Promise.all([this.#round, ...this.#firstPolls]), ANSWER_MS);
  }

  /** Waits for the newcomers' first responses, but no longer than one node may take to answer. */
  async newcomersAnswered(): Promise<void> {
    await Promise.all(this.#firstPolls);
  }

  #isCurrent({ id, arrival = 0 }: SurveyedNode): boolean {
    return this.#arrivals.get(id) === arrival;
  }

  #askNewcomers(nodes: readonly SurveyedNode[]): void {
    for (const { id } of nodes) {
      this.#answers.delete(id);
      this.#silent.delete(id);
    }
    const poll = within(this.#clock, this.#askAll(nodes), ANSWER_MS).finally(() => this.#firstPolls.delete(poll));
    this.#firstPolls.add(poll);
  }

  async #askAll(nodes: readonly SurveyedNode[]): Promise<void> {
    const left = [...nodes];
    const askOneByOne = async (): Promise<void> => {
      for (let node = left.pop(); node !== undefined; node = left.pop()) {
        const answer = await this.#askNode(node.address, this.#timeoutMs);
        // The node has restarted or gone in the meantime.
        if (!this.#isCurrent(node)) continue;
        if (answer === undefined) {
          this.#silent.add(node.id);
          continue;
        }
        this.#silent.delete(node.id);
        this.#answers.set(node.id, { answer, atMs: this.#clock.monotonicMs() });
      }
    };
    await Promise.all(Array.from({ length: AT_A_TIME }, askOneByOne));
  }
}
