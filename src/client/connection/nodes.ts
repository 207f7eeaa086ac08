import type { ClientAnswer } from '../entry.js';
import {
  BadUsage,
  BLOCK_POLL_MS,
  Busy,
  canWaitOut,
  isPassing,
  mayHaveHappened,
  NotReachable,
  needsUpgrade,
  OutcomeUnknown,
  stillBusy,
  unreachable,
} from '../errors.js';
import { HEALTH_PATH, parseNodeUrl } from '../http-api.js';
import { OPERATIONS } from '../session-format.js';
import { pause, TimeUp } from '../time.js';
import type { WebSocketClass } from '../types.js';
import { Attempt } from './attempt.js';
import { Deadlines } from './deadlines.js';
import { type Exchange, exchangeOver, fetchOf } from './exchange.js';
import { Link } from './link.js';
import { CHECK_MS, LEAVE_MS, type Reach, STALE_MS, Unresponsive } from './liveness.js';
import { firstToPass, MajoritySearch } from './majority.js';
import { isOnQueue, isSentOnce, type NodeRequest, waitMsOf } from './node-request.js';

/**
 * Chooses the node for each call. A call goes to the node that last responded, and fails over to the others. Each
 * node's `Link` sends the call, and ends it if the node is silent. If a node says that it is cut off from its cluster,
 * `MajoritySearch` looks for a better one.
 */
export class Nodes {
  readonly timeoutMs: number;
  readonly #links: ReadonlyMap<string, Link>;
  readonly #majority = new MajoritySearch((url) => this.linkTo(url).isWithMajority());
  readonly #deadlines: Deadlines;
  #hasAnswered = false;
  /** Base URLs, starting with the node that last responded. */
  #urls: readonly string[];

  constructor(
    nodes: readonly string[],
    timeoutMs: number,
    token?: string,
    send: typeof fetch | undefined = globalThis.fetch,
    Socket?: WebSocketClass | undefined,
    exchange?: Exchange | undefined,
  ) {
    if (nodes.length === 0) throw new BadUsage("connect needs at least one node URL, such as 'http://localhost:8080'");
    if (send === undefined)
      throw new BadUsage("fetch is not available on this platform; pass it to connect as the 'fetch' option");
    this.#urls = [...new Set(nodes.map(baseUrl))];
    this.timeoutMs = timeoutMs;
    this.#deadlines = new Deadlines(this.canFailOver);
    const request = fetchOf(send, token);
    const parts = {
      ...{ fetch: request, exchange: exchange ?? exchangeOver(request), Socket, token },
      ...{ timeoutMs, deadlines: this.#deadlines, canFailOver: this.canFailOver },
    };
    const linkTo = (url: string): Link =>
      new Link(url, parts, {
        avoid: () => this.avoid(url),
        findOther: (reach, signal) => this.#findOther(url, reach, signal),
      });
    this.#links = new Map(this.#urls.map((url) => [url, linkTo(url)]));
  }

  close(): void {
    for (const link of this.#links.values()) link.close();
  }

  /** @param url one of `urls` */
  linkTo(url: string): Link {
    return this.#links.get(url) as Link;
  }

  /** Whether a node has ever answered a call, which shows that the URLs are right. */
  get hasAnswered(): boolean {
    return this.#hasAnswered;
  }

  get urls(): readonly string[] {
    return this.#urls;
  }

  get canFailOver(): boolean {
    return this.#urls.length > 1;
  }

  /** Returns a node to use instead of `url`, which is cut off, or `undefined` if none is better for now. */
  async betterThan(url: string, signal: AbortSignal | undefined): Promise<string | undefined> {
    if (!this.canFailOver) return undefined;
    const others = this.#urls.filter((other) => other !== url);
    const found = await this.#majority.find(others, signal);
    // A shared search may have been started because of another node.
    return found === url ? undefined : found;
  }

  /** Reports that the node from `betterThan` failed, so that callers stay with their node for a while. */
  wasNoBetter(): void {
    this.#majority.failed();
  }

  /** Makes later calls try this node last. */
  avoid(url: string): void {
    this.#urls = [...this.#urls.filter((other) => other !== url), url];
  }

  #prefer(url: string): void {
    this.#urls = [url, ...this.#urls.filter((other) => other !== url)];
  }

  async #findOther(url: string, reach: Reach, signal: AbortSignal): Promise<(() => void) | undefined> {
    const others = this.#urls.filter((other) => other !== url);
    const found = await firstToPass(others, (other) => this.linkTo(other).liveness.check(reach, signal));
    if (found === undefined) return undefined;
    return () => {
      this.avoid(url);
      // Other calls may already have moved to a node that works.
      if (!this.linkTo(this.#urls[0] as string).liveness.wasHeardWithin(LEAVE_MS)) this.#prefer(found);
    };
  }

  /**
   * Tries each node in turn, or only those in `urls`. A node that sends `Retry-After` is retried after that delay if
   * the timeout allows.
   *
   * A plain PUT is repeated once the deadline of its last attempt has passed. A conditional write or a delete that may
   * have been applied rejects with `OutcomeUnknown` instead.
   */
  async ask(call: NodeRequest, urls?: readonly string[]): Promise<ClientAnswer> {
    const [preferred] = this.#urls;
    const { url, answer, endMs } = await this.#askInTurn(call, urls ?? this.#urls);
    this.#hasAnswered = true;
    // A late answer from the node that we preferred at the start must not undo a move that happened since.
    if (url !== preferred) this.#prefer(url);
    return answer.isCutOff && urls === undefined ? this.#leave(url, call, answer, endMs) : answer;
  }

  /** Returns the first answer, the node that sent it, and the call's deadline. */
  async #askInTurn(
    call: NodeRequest,
    urls: readonly string[],
  ): Promise<{ url: string; answer: ClientAnswer; endMs: number }> {
    const { signal, timeoutMs = this.timeoutMs } = call;
    const faults = new Map<string, Error>();
    const queue: Queue = urls.map((url) => ({ url, atMs: 0 }));
    let endMs = performance.now() + timeoutMs;
    for (let next = queue.shift(); next !== undefined && next.atMs < endMs; next = queue.shift()) {
      const { url, atMs } = next;
      await pause(atMs - performance.now(), signal);
      const askedMs = performance.now();
      // The pause can overrun the deadline if this process is busy.
      if (askedMs >= endMs && faults.size > 0) break;
      const shareMs = shareOf(call, endMs - askedMs, queue);
      if (isTooLate(call, faults.get(url), shareMs)) continue;
      const waitsMs = waitMsOf(call);
      const ask = isSentOnce(call) ? this.#askOnce : this.#askOne;
      const outcome = await ask.call(this, url, call, shareMs + waitsMs, isLastResort(call, queue, faults));
      // Extend the deadline only by the time actually waited. Otherwise a node that keeps refusing immediately would be
      // retried forever.
      endMs += Math.min(waitsMs, performance.now() - askedMs);
      if (!(outcome instanceof Error)) return { url, answer: outcome, endMs };
      if (!mayTryOthers(call, outcome)) throw outcome;
      noteFault(queue, faults, url, outcome, endMs);
      // While this node failed, the client may have found one that responds.
      queue.sort((a, b) => a.atMs - b.atMs || this.#urls.indexOf(a.url) - this.#urls.indexOf(b.url));
    }
    throw failure([...faults.values()], timeoutMs);
  }

  /**
   * Moves to a node that can reach a majority, and repeats the call there if `answer` may be stale or unconfirmed.
   * Returns `answer` if no node does better.
   */
  async #leave(url: string, call: NodeRequest, answer: ClientAnswer, endMs: number): Promise<ClientAnswer> {
    const better = await this.betterThan(url, call.signal);
    if (better === undefined) return answer;
    const leftMs = endMs - performance.now();
    const second =
      leftMs > 0 && isWorthRepeating(call, answer) ? await this.#askOne(better, call, leftMs, false) : answer;
    if (second instanceof Error) {
      this.wasNoBetter();
      return answer;
    }
    this.#prefer(better);
    return second;
  }

  /** Returns errors instead of throwing them. Throws only if the caller or its framework stopped the call. */
  async #askOne(url: string, call: NodeRequest, ms: number, stays: boolean): Promise<ClientAnswer | Error> {
    try {
      return await this.linkTo(url).send(new Attempt(call, ms, stays, this.#deadlines));
    } catch (error) {
      call.signal?.throwIfAborted();
      return unreachable(url, error);
    }
  }

  /**
   * Like `#askOne`, for calls that must not be applied twice. Throws `OutcomeUnknown` if the call may have been
   * applied. A dead node would cause that too, so a node that has been quiet gets a health check first.
   */
  async #askOnce(url: string, call: NodeRequest, ms: number, stays: boolean): Promise<ClientAnswer | Error> {
    const [link, attempt] = [this.linkTo(url), new Attempt(call, ms, stays, this.#deadlines)];
    if (needsCheck(call, link)) {
      const fault = await this.#faultOf(url, attempt);
      if (fault !== undefined) return fault;
    }
    let fault: unknown;
    try {
      const answer = await link.send(attempt);
      if (!(answer instanceof Error && mayHaveHappened(answer))) return answer;
      fault = answer;
    } catch (error) {
      call.signal?.throwIfAborted();
      fault = unreachable(url, error);
      if (!mayHaveHappened(error)) return fault as Error;
    }
    if (call.job !== undefined) this.avoid(url);
    throw new OutcomeUnknown(`${doubtAbout(call)}: ${(fault as Error).message}`, { cause: fault });
  }

  async #faultOf(url: string, { call: { signal }, ms, stays }: Attempt): Promise<Error | undefined> {
    const health = await this.#askOne(url, { method: 'GET', path: HEALTH_PATH, signal }, ms, stays);
    if (health instanceof Error) return health;
    const hasBetter = health.isCutOff && (await this.betterThan(url, signal)) !== undefined;
    return hasBetter ? new NotReachable(`${url} is cut off from its cluster`) : undefined;
  }
}

/** Calls on queues are safe to repeat. But an earlier release could lease a task to an abandoned take when it thaws. */
function needsCheck(call: NodeRequest, { liveness, isInProcess }: Link): boolean {
  if (isInProcess) return false;
  if (!isOnQueue(call)) return !call.isRenewal && !liveness.wasHeardWithin(STALE_MS);
  return call.job?.operation === OPERATIONS.TAKE && liveness.failover !== undefined && liveness.responses === 0;
}

function doubtAbout(call: NodeRequest): string {
  const { method, path, value, job } = call;
  if (job === undefined) return `'${value?.key}' may or may not have been ${method === 'PUT' ? 'written' : 'deleted'}`;
  if (!isOnQueue(call)) return `'${job.subject}' may or may not have been incremented`;
  return `'${path.split('/').at(-1)}' on the queue '${job.subject}' may or may not have been applied`;
}

/** The nodes to try next, each with its earliest start on the `performance.now()` clock. */
type Queue = { readonly url: string; readonly atMs: number }[];

function mayTryOthers(call: NodeRequest, fault: Error): boolean {
  return isPassing(fault) || (needsUpgrade(fault) && !call.hasFallback);
}

/**
 * Splits the remaining time so that one slow node can't use all of it. A long poll gets all of it, because the next
 * poll can try another node.
 */
function shareOf({ untilMs }: NodeRequest, leftMs: number, queue: Queue): number {
  return untilMs === undefined ? leftMs / (queue.length + 1) : leftMs;
}

/** Whether all other nodes have failed. Never true for a long poll, because they may recover while it waits. */
function isLastResort({ untilMs }: NodeRequest, queue: Queue, faults: ReadonlyMap<string, Error>): boolean {
  return queue.length === 0 && faults.size > 0 && untilMs === undefined;
}

/** Records why a node failed, and requeues it if a later attempt may succeed. */
function noteFault(queue: Queue, faults: Map<string, Error>, url: string, fault: Error, endMs: number): void {
  const [nowMs, former, { cause }] = [performance.now(), faults.get(url), fault];
  faults.set(url, moreTelling(former, fault));
  if (fault instanceof Busy) {
    queue.push({ url, atMs: nowMs + (canWaitOut(fault, endMs) ? BLOCK_POLL_MS : fault.retryAfterMs) });
  } else if (cause instanceof Unresponsive && !cause.hasOther) {
    // The other nodes have failed their health checks all this time.
    for (const other of queue.splice(0)) faults.set(other.url, faults.get(other.url) ?? unreachable(other.url, cause));
  } else if (cause instanceof TimeUp && former === undefined && queue.length + faults.size > 1) {
    // Retry once: the node may have stalled only briefly, and the others may fail.
    queue.push({ url, atMs: nowMs });
  }
}

/** If the retry of a conditional call timed out, a clear rejection would turn into an unknown outcome. */
function isTooLate(call: NodeRequest, former: Error | undefined, leftMs: number): boolean {
  return isSentOnce(call) && former instanceof Busy && leftMs < CHECK_MS;
}

/** Picks the more useful error. A node's `Busy` response explains more than a later timeout. */
function moreTelling(former: Error | undefined, latter: Error): Error {
  return former instanceof Busy && latter.cause instanceof TimeUp ? former : latter;
}

/**
 * Whether another node may give a better answer than one that is cut off. An answer that a quorum gave is final. A long
 * poll isn't repeated here, because only its caller knows how much longer to wait.
 */
function isWorthRepeating({ value, job, untilMs }: NodeRequest, { status }: ClientAnswer): boolean {
  if (job !== undefined) return false;
  return status !== 201 && value?.condition === undefined && !value?.isQuorum && untilMs === undefined;
}

/** Picks the error to throw, preferring a node's response to a connection error. */
function failure(faults: readonly Error[], timeoutMs: number): Error {
  // An old node is to blame only if all are old. Otherwise the call may work when another node is back.
  const isAllOld = faults.every(needsUpgrade);
  const said = faults.find((fault) => isAllOld || !(fault instanceof NotReachable || needsUpgrade(fault)));
  if (said instanceof Busy) return stillBusy(said, timeoutMs);
  return said ?? new NotReachable(faults.map(({ message }) => message).join('; '), { cause: faults[0]?.cause });
}

function baseUrl(node: unknown): string {
  const url = typeof node === 'string' ? parseNodeUrl(node) : undefined;
  if (url !== undefined) return url.origin + url.prefix;
  throw new BadUsage(`invalid node URL '${node}': expected a URL such as 'http://localhost:8080'`);
}
