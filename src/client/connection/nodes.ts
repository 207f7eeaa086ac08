import { type ClientAnswer, factsIn, whole } from '../entry.js';
import {
  BadUsage,
  BLOCK_POLL_MS,
  Busy,
  canWaitOut,
  isInterruption,
  isLate,
  isPassing,
  mayHaveHappened,
  NotReachable,
  needsUpgrade,
  OutcomeUnknown,
  refusal,
  sessionRefusal,
  stillBusy,
  TooOld,
  unreachable,
  unsendableKey,
} from '../errors.js';
import {
  CLUSTER_TIME_HEADER,
  CUT_OFF_HEADER,
  DEADLINE_HEADER,
  ERROR_HEADER,
  HEALTH_PATH,
  isFromNode,
  parseNodeUrl,
  READY_PATH,
} from '../http-api.js';
import { KeyPaths } from '../key-paths.js';
import { BY_HTTP, OPERATIONS } from '../session-format.js';
import { Slots } from '../slots.js';
import { noAnswerWithin, pause, TimeUp, within } from '../time.js';
import type { WebSocketClass } from '../types.js';
import { type Deadline, Deadlines } from './deadlines.js';
import { type Exchange, type ExchangeRequest, exchangeOver, type Fetch, fetchOf, type HttpReply } from './exchange.js';
import { MajoritySearch } from './majority.js';
import { isChange, isOnQueue, isSentOnce, type NodeRequest, pathOf, withQuery } from './node-request.js';
import { canShareWork, hasCors, mustUseFetch } from './platform.js';
import { Pulse } from './pulse.js';
import { resendIfDropped } from './resend.js';
import type { SessionAnswer } from './session-frames.js';
import { answerOf, Sessions } from './sessions.js';
import { Suspects } from './suspects.js';

/** Long-poll duration for changes, in seconds. Proxies may close connections that stay idle for longer. */
const WATCH_S = 20;

const NONE = Promise.resolve(undefined);

/** A proxy that compresses drops Content-Length, and only that header gives the size on earlier releases. */
const UNCOMPRESSED = { 'accept-encoding': 'identity' } as const;

/** Statuses that are returned to the caller instead of being treated as errors. */
const EXPECTED = {
  GET: [200, 304, 404],
  HEAD: [200, 304, 404],
  PUT: [201, 202],
  POST: [200],
  DELETE: [200, 404, 412],
} as const;
const EXPECTED_OF_JOB: readonly number[] = [200, 201, 409];
const EXPECTED_OF_CHANGE: readonly number[] = [200, 201, 412];

/** The calls on queues that 0.3.0 lacks. */
const RECENT_JOBS: readonly number[] = [
  OPERATIONS.POSTPONE,
  OPERATIONS.TASK,
  OPERATIONS.CANCEL,
  OPERATIONS.CLEAR,
  OPERATIONS.QUEUES,
];

/**
 * A node counts as hung after this many milliseconds without any response. The last node left to try gets longer, since
 * it may just be busy.
 */
const HANGS_MS = 1000;
const LAST_HANGS_MS = 10_000;
/** After this share of that time, a waiting call is no longer sent. */
const HUNG_SHARE = 0.9;

/**
 * A call that must not be applied twice is preceded by a health check, unless the node has responded within this many
 * milliseconds. Sending the call to a dead node would leave its outcome unknown.
 */
const SURE_MS = 5000;

/** Maximum number of HTTP requests to one node at once, apart from long polls and streams. Each needs a socket. */
const MAX_REQUESTS = 64;

/** A change moves on to the next node after missing this many deadlines. */
const MAX_MISSES = 8;

/** Timeout for opening a stream if there are other nodes to try. It allows time to set up a new connection. */
const OPENING_MS = 2000;

/**
 * Sends the client's calls to the nodes of a cluster. Each call goes to the node that last responded and fails over to
 * the others. It uses a WebSocket session if `Sessions` has one open, and HTTP otherwise. `Pulse` detects hung nodes so
 * that failover doesn't have to wait for the timeout, and `Suspects` does so after calls that ended sooner. If a node
 * says that it is cut off from its cluster, `MajoritySearch` looks for a better one.
 */
export class Nodes {
  readonly timeoutMs: number;
  /** Sends a single request to one node, without failover. Only streams need it. */
  readonly fetch: Fetch;
  readonly #exchange: Exchange;
  readonly #allSessions: Sessions | undefined;
  readonly #pulse: Pulse;
  readonly #majority = new MajoritySearch((url) => this.#isWithMajority(url));
  readonly #suspects = new Suspects({
    urls: () => this.#urls,
    hasHeard: (url, sinceMs) => this.#pulse.hasHeard(url, sinceMs),
    responds: async (url, signal) => isFromNode(await this.#exchange(url, HEALTH_PATH, { method: 'GET', signal })),
    onHung: (url, other) => {
      if (this.#urls[0] === url) this.#prefer(other);
      this.avoid(url);
    },
  });
  readonly #deadlines: Deadlines;
  /** The nodes that have reported their time, and so allow `DEADLINE_HEADER`. */
  readonly #timed = new Set<string>();
  readonly #keyPaths = new KeyPaths();
  readonly #sockets = new Slots(MAX_REQUESTS);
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
    this.fetch = (url, path, init) => this.#suspecting(url, false, request(url, path, init));
    this.#exchange = exchange ?? exchangeOver(request);
    this.#pulse = new Pulse((url, signal) => this.#exchange(url, HEALTH_PATH, { method: 'GET', signal }));
    this.#allSessions =
      Socket &&
      new Sessions(
        Socket,
        token,
        (url, onHung) => this.#pulse.watch(url, HANGS_MS, onHung),
        (ms) => this.#deadlines.heard(ms),
      );
  }

  /** Checked for each call, because a client may be created before its framework replaces `fetch`. */
  get #sessions(): Sessions | undefined {
    return mustUseFetch() ? undefined : this.#allSessions;
  }

  /** Closes the sessions for good. Reads that are still running finish over HTTP. */
  close(): void {
    this.#allSessions?.close();
    this.#suspects.close();
  }

  get urls(): readonly string[] {
    return this.#urls;
  }

  get canFailOver(): boolean {
    return this.#urls.length > 1;
  }

  /** Ends the query string of a wait or a watch. It asks the node to tell us early if it is cut off. */
  get failoverQuery(): string {
    return this.canFailOver ? '&failover=true' : '';
  }

  /** Timeout for a stream's response headers, which nodes send immediately. */
  get openingMs(): number {
    return Math.min(this.timeoutMs, this.canFailOver ? OPENING_MS : LAST_HANGS_MS);
  }

  /**
   * Long-polls a node for changes over a session (see `OPERATIONS.WATCH`). Returns `undefined` if no session is
   * available.
   */
  askChanges(url: string, body: string, signal: AbortSignal | undefined): Promise<SessionAnswer | undefined> {
    const call = { operation: OPERATIONS.WATCH, key: '', body, ttl: WATCH_S, canFailOver: this.canFailOver };
    return this.#suspecting(url, true, this.#sessions?.hold(url, call, signal) ?? NONE);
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

  /** An attempt that rejects can't fail over: it was aborted, or may have been applied. Later calls still must. */
  #suspecting<T>(url: string, isLongPoll: boolean, attempt: Promise<T>): Promise<T> {
    if (!this.canFailOver) return attempt;
    const sinceMs = performance.now();
    attempt.catch((error: unknown) => {
      if (canShareWork()) this.#suspects.add(url, sinceMs);
      // A check can't outlive its request on this platform, so a missed deadline has to be proof enough.
      else if (!isLongPoll && isTimeout(error) && !this.#pulse.hasHeard(url, sinceMs)) this.avoid(url);
    });
    return attempt;
  }

  /** Asks for readiness rather than health: a node that has just restarted isn't cut off, but has no data yet. */
  #isWithMajority(url: string): Promise<boolean> {
    return within(this.openingMs, undefined, async (signal) => {
      const response = await this.#exchange(url, READY_PATH, { method: 'GET', signal });
      return response.status === 200 && isFromNode(response) && !response.headers.has(CUT_OFF_HEADER);
    });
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
    // A late answer from the node that we preferred at the start must not undo a move that happened since.
    if (url !== preferred) this.#prefer(url);
    return answer.isCutOff && urls === undefined ? this.#leave(url, call, answer, endMs) : answer;
  }

  /** Returns the first answer, the node that sent it, and the call's deadline. */
  async #askInTurn(
    call: NodeRequest,
    urls: readonly string[],
  ): Promise<{ url: string; answer: ClientAnswer; endMs: number }> {
    const { signal, timeoutMs = this.timeoutMs, waitsMs = 0 } = call;
    const faults = new Map<string, Error>();
    const queue: Queue = urls.map((url) => ({ url, atMs: 0 }));
    let endMs = performance.now() + timeoutMs;
    for (let next = queue.shift(); next !== undefined && next.atMs < endMs; next = queue.shift()) {
      const { url, atMs } = next;
      await pause(atMs - performance.now(), signal);
      const askedMs = performance.now();
      // The pause can overrun the deadline if this process is busy.
      if (askedMs >= endMs && faults.size > 0) break;
      // Split the remaining time so that one slow node can't use all of it.
      const shareMs = (endMs - askedMs) / (queue.length + 1);
      if (isTooLate(call, faults.get(url), shareMs)) continue;
      const hangsMs = (queue.length > 0 ? HANGS_MS : LAST_HANGS_MS) + waitsMs;
      const ask = isSentOnce(call) ? this.#askOnce : this.#askOne;
      const outcome = await this.#suspecting(url, waitsMs > 0, ask.call(this, url, call, shareMs + waitsMs, hangsMs));
      // Extend the deadline only by the time actually waited. Otherwise a node that keeps refusing immediately would be
      // retried forever.
      endMs += Math.min(waitsMs, performance.now() - askedMs);
      if (!(outcome instanceof Error)) return { url, answer: outcome, endMs };
      if (!mayTryOthers(call, outcome)) throw outcome;
      const former = faults.get(url);
      faults.set(url, moreTelling(former, outcome));
      askAgain(queue, url, outcome, former === undefined, endMs);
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
      leftMs > 0 && isWorthRepeating(call, answer) ? await this.#askOne(better, call, leftMs, HANGS_MS) : answer;
    if (second instanceof Error) {
      this.wasNoBetter();
      return answer;
    }
    this.#prefer(better);
    return second;
  }

  /** Returns errors instead of throwing them. Throws only if the caller or its framework stopped the call. */
  async #askOne(url: string, call: NodeRequest, ms: number, hangsMs: number): Promise<ClientAnswer | Error> {
    try {
      return await this.#send({ url, call, startMs: performance.now(), ms, hangsMs, open: undefined }, ms);
    } catch (error) {
      call.signal?.throwIfAborted();
      return unreachable(url, error);
    }
  }

  /**
   * Like `#askOne`, for calls that must not be applied twice. Throws `OutcomeUnknown` if the call may have been
   * applied.
   */
  async #askOnce(url: string, call: NodeRequest, ms: number, hangsMs: number): Promise<ClientAnswer | Error> {
    const startMs = performance.now();
    if (this.#needsCheck(url, call)) {
      const { signal, waitsMs = 0 } = call;
      const check = { method: 'GET', path: HEALTH_PATH, signal } as const;
      const health = await this.#askOne(url, check, ms - waitsMs, hangsMs - waitsMs);
      if (health instanceof Error) return health;
      if (health.isCutOff && (await this.betterThan(url, call.signal)) !== undefined) {
        return new NotReachable(`${url} is cut off from its cluster`);
      }
    }
    let fault: unknown;
    try {
      const answer = await this.#send({ url, call, startMs, ms, hangsMs, open: undefined });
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

  /** Calls on queues are safe to repeat. But a first take would spend its whole wait on a frozen node. */
  #needsCheck(url: string, call: NodeRequest): boolean {
    if (isOnQueue(call)) return call.waitsMs !== undefined && this.canFailOver && !this.#pulse.hasHeard(url);
    return !call.isRenewal && this.#wasIdle(url);
  }

  #wasIdle(url: string): boolean {
    return !this.#pulse.hasHeard(url, performance.now() - SURE_MS);
  }

  #send(attempt: Attempt, leftMs = leftOf(attempt)): Promise<ClientAnswer | Error> {
    return isChange(attempt.call) ? this.#sendChange(attempt) : this.#transmit(attempt, leftMs);
  }

  /** Sends a change again if it misses its deadline. If its outcome is unknown, this ends only after the deadline. */
  async #sendChange(attempt: Attempt): Promise<ClientAnswer | Error> {
    for (let misses = 1; ; misses++) {
      const sentMs = performance.now();
      const outcome = await this.#transmit(attempt).catch(async (error: unknown) => {
        await this.#abandon(attempt, error);
        throw error;
      });
      if (!(outcome instanceof Error)) {
        this.#deadlines.met(performance.now() - sentMs);
        return outcome;
      }
      await this.#abandon(attempt, outcome);
      if (!isLate(outcome) || misses === MAX_MISSES) return outcome;
      const tookMs = performance.now() - sentMs;
      const pauseMs = this.#deadlines.missed(tookMs);
      await pause(Math.min(pauseMs, leftOf(attempt)), attempt.call.signal);
      // A timeout would turn this clear refusal into an unknown outcome.
      if (leftOf(attempt) <= 1 + Math.min(tookMs, HANGS_MS / 2)) return outcome;
    }
  }

  async #abandon(attempt: Attempt, fault: unknown): Promise<void> {
    const { url, call } = attempt;
    if (call.signal?.aborted || isInterruption(fault) || !mayHaveHappened(fault)) attempt.open = undefined;
    // Other calls shouldn't meet the same fault while this one waits.
    if (attempt.open !== undefined) this.avoid(url);
    await this.#waitOut(attempt, call.signal);
  }

  #stamp(attempt: Attempt): string | undefined {
    const { call } = attempt;
    if (!isChange(call)) return undefined;
    const deadline = this.#deadlines.next(call.body?.length ?? 0, leftOf(attempt));
    if (!call.isGuarded) attempt.open = deadline;
    return deadline.text;
  }

  async #waitOut(attempt: Attempt, signal: AbortSignal | undefined): Promise<void> {
    if (attempt.open !== undefined) await this.#deadlines.waitOut(attempt.open, signal);
    attempt.open = undefined;
  }

  /** Uses the node's session if one is open, and otherwise HTTP. */
  async #transmit(attempt: Attempt, leftMs = leftOf(attempt)): Promise<ClientAnswer | Error> {
    const { url, call } = attempt;
    const hadSession = this.#sessions?.isOpenTo(url) === true;
    const answer = await this.#askSession(attempt, leftMs);
    if (answer !== undefined) return answer;
    let outcome: ClientAnswer | Error | undefined;
    try {
      outcome = await this.#askOnSocket(attempt, hadSession);
    } catch (error) {
      // Retry once, because a keep-alive connection goes stale when its node restarts and we only find out by using it.
      const mayRepeat = !isSentOnce(call) && !(error instanceof TimeUp);
      if (!mayRepeat || isInterruption(error) || !this.#pulse.hasHeard(url)) throw error;
      if (!mayHaveHappened(error)) attempt.open = undefined;
      outcome = await this.#askOnSocket(attempt, true);
    }
    return outcome ?? this.#transmit(attempt);
  }

  /** Uses one of a limited number of sockets. Returns `undefined` if a session has opened while the call waited. */
  async #askOnSocket(attempt: Attempt, needsHttp: boolean): Promise<ClientAnswer | Error | undefined> {
    const { url, call } = attempt;
    if (attempt.open !== undefined) await this.#waitOut(attempt, call.signal);
    if (call.waitsMs !== undefined) return this.#askByHttp(attempt);
    const fault = this.#sockets.take(url) ? undefined : await this.#waitForSocket(attempt);
    if (fault !== undefined) return fault;
    try {
      return needsHttp || !this.#sessions?.isOpenTo(url) ? await this.#askByHttp(attempt) : undefined;
    } finally {
      this.#sockets.release(url);
    }
  }

  /** Returns an error if the call got no socket. Nothing was sent then, so even a conditional write may move on. */
  async #waitForSocket(attempt: Attempt): Promise<Error | undefined> {
    const { url, call, ms, hangsMs } = attempt;
    const sinceMs = performance.now();
    try {
      await this.#watching(attempt, (signal) => this.#sockets.wait(url, signal));
    } catch (error) {
      call.signal?.throwIfAborted();
      return unreachable(url, error);
    }
    // The socket may be free only because the calls ahead gave up, just before this one would have.
    const quietMs = performance.now() - HUNG_SHARE * hangsMs;
    const isHung = sinceMs < quietMs && !this.#pulse.hasHeard(url, quietMs);
    const isShort = isSentOnce(call) && leftOf(attempt) < Math.min(ms, HANGS_MS) / 2;
    if (!isHung && !isShort) return undefined;
    this.#sockets.release(url);
    return unreachable(url, isHung ? unresponsive(hangsMs) : noAnswerWithin(ms));
  }

  /** Returns `undefined` if the call should use HTTP instead, including when the session closed before the response. */
  async #askSession(attempt: Attempt, ms: number): Promise<ClientAnswer | Error | undefined> {
    const { url, call } = attempt;
    const answer = await this.#sessions?.ask(url, call, ms, this.canFailOver, () => this.#stamp(attempt));
    if (answer?.status === BY_HTTP) attempt.open = undefined;
    if (answer === undefined || answer.status === BY_HTTP) return undefined;
    this.#pulse.heard(url);
    return isExpected(call, answer.status) ? answerOf(call, answer) : sessionRefusal(url, answer);
  }

  async #askByHttp(attempt: Attempt): Promise<ClientAnswer | Error> {
    const sessions = this.#sessions;
    if (sessions !== undefined) sessions.requests++;
    try {
      return await this.#request(attempt);
    } finally {
      if (sessions !== undefined) sessions.requests--;
    }
  }

  #request(attempt: Attempt): Promise<ClientAnswer | Error> {
    const { url, call } = attempt;
    const { method, body } = call;
    const send = async (signal: AbortSignal): Promise<ClientAnswer | Error> => {
      if (attempt.open !== undefined) await this.#waitOut(attempt, signal);
      const { path, headers } = this.#headOf(attempt);
      const reply = await this.#keyPaths.send<HttpReply>(url, path, {
        send: (sent) => this.#read(url, sent, { method, headers, body, signal }),
        get: (sent) => this.#read(url, sent, { method: 'GET', signal }),
        hasHeader: (answer, name) => answer.headers.has(name),
      });
      return reply === undefined ? unsendableKey(url) : answerIn(url, call, reply);
    };
    // Until the node has responded once, there is no old connection to suspect.
    if (!this.#pulse.hasHeard(url)) return this.#watching(attempt, send);
    const checkNode = (isThorough: boolean) => this.#pulse.check(url, OPENING_MS, isThorough);
    const resend = { call, send, wasIdle: this.#wasIdle(url), checkNode };
    return this.#watching(attempt, (signal) => resendIfDropped(resend, signal));
  }

  #headOf(attempt: Attempt): { readonly path: string; readonly headers: Readonly<Record<string, string>> } {
    const { url, call } = attempt;
    const [path, { headers = {} }, deadline] = [pathOf(call, url), call, this.#stamp(attempt)];
    if (deadline === undefined)
      return { path, headers: call.method === 'HEAD' ? { ...headers, ...UNCOMPRESSED } : headers };
    // Older nodes would make a browser reject the header.
    if (call.job === undefined && hasCors() && !this.#timed.has(url))
      return { path: withQuery(path, `deadline=${deadline}`), headers };
    return { path, headers: { ...headers, [DEADLINE_HEADER]: deadline } };
  }

  /** Runs `task` with a signal that aborts if the caller does, the time is up, or the node hangs. */
  #watching<T>({ url, call, startMs, ms, hangsMs }: Attempt, task: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const watched = async (limited: AbortSignal, giveUp: (reason: Error) => void): Promise<T> => {
      const endWatch = this.#pulse.watch(url, hangsMs, () => giveUp(unresponsive(hangsMs)));
      try {
        return await task(limited);
      } finally {
        endWatch();
      }
    };
    return within(ms, call.signal, watched, startMs);
  }

  async #read(url: string, path: string, request: ExchangeRequest): Promise<HttpReply> {
    const reply = await this.#pulse.counting(url, this.#exchange(url, path, request));
    this.#pulse.heard(url);
    const clusterMs = whole(reply.headers.get(CLUSTER_TIME_HEADER) ?? '');
    if (clusterMs === undefined) return reply;
    this.#deadlines.heard(clusterMs);
    this.#timed.add(url);
    return reply;
  }
}

/** One try of a call on one node. */
interface Attempt {
  readonly url: string;
  readonly call: NodeRequest;
  /** When the timeout `ms` started. */
  readonly startMs: number;
  readonly ms: number;
  readonly hangsMs: number;
  /** The deadline of a request that was sent, and may still take effect. */
  open: Deadline | undefined;
}

function doubtAbout(call: NodeRequest): string {
  const { method, path, value, job } = call;
  if (job === undefined) return `'${value?.key}' may or may not have been ${method === 'PUT' ? 'written' : 'deleted'}`;
  if (!isOnQueue(call)) return `'${job.subject}' may or may not have been incremented`;
  return `'${path.split('/').at(-1)}' on the queue '${job.subject}' may or may not have been applied`;
}

function isTimeout(error: unknown): boolean {
  if (error instanceof OutcomeUnknown || error instanceof NotReachable) return isTimeout(error.cause);
  return error instanceof TimeUp || (error as Error | undefined)?.name === 'TimeoutError';
}

function unresponsive(hangsMs: number): TimeUp {
  return new TimeUp(`the node has been unresponsive for ${hangsMs / 1000} s`);
}

function leftOf({ startMs, ms }: Attempt): number {
  return Math.max(1, startMs + ms - performance.now());
}

function answerIn(url: string, call: NodeRequest, response: HttpReply): ClientAnswer | Error {
  const { status, body } = response;
  if (call.job !== undefined && status === 404 && isFromNode(response))
    return new TooOld(url, RECENT_JOBS.includes(call.job.operation));
  const facts = factsIn(response.headers);
  // A 404 with a body means that the path is unknown, not that the key is missing. DELETE is the exception.
  const size = call.method === 'HEAD' ? facts.size : body.length;
  const isUnknownPath = status === 404 && call.method !== 'DELETE' && size > 0;
  if (!isFromNode(response) || !isExpected(call, status) || isUnknownPath) return refusal(url, response, body);
  const code = status < 400 ? undefined : (response.headers.get(ERROR_HEADER) ?? undefined);
  return { status, code, isCutOff: response.headers.has(CUT_OFF_HEADER), facts, bytes: body };
}

/** The nodes to try next, each with its earliest start on the `performance.now()` clock. */
type Queue = { readonly url: string; readonly atMs: number }[];

function mayTryOthers(call: NodeRequest, fault: Error): boolean {
  return isPassing(fault) || (needsUpgrade(fault) && !call.hasFallback);
}

/** Requeues a failed node if a later attempt may succeed. */
function askAgain(queue: Queue, url: string, fault: Error, isFirst: boolean, endMs: number): void {
  const nowMs = performance.now();
  if (fault instanceof Busy)
    queue.push({ url, atMs: nowMs + (canWaitOut(fault, endMs) ? BLOCK_POLL_MS : fault.retryAfterMs) });
  // Retry once after a timeout: the node may have stalled only briefly, and all the others may be down.
  if (fault.cause instanceof TimeUp && queue.length > 0 && isFirst) queue.push({ url, atMs: nowMs });
  queue.sort((a, b) => a.atMs - b.atMs);
}

/** If the retry of a conditional call timed out, a clear rejection would turn into an unknown outcome. */
function isTooLate(call: NodeRequest, former: Error | undefined, leftMs: number): boolean {
  return isSentOnce(call) && former instanceof Busy && leftMs < HANGS_MS / 2;
}

/** Picks the more useful error. A node's `Busy` response explains more than a later timeout. */
function moreTelling(former: Error | undefined, latter: Error): Error {
  return former instanceof Busy && latter.cause instanceof TimeUp ? former : latter;
}

/**
 * Whether another node may give a better answer than one that is cut off. An answer that a quorum gave is final. A long
 * poll isn't repeated here, because only its caller knows how much longer to wait.
 */
function isWorthRepeating({ value, job, waitsMs }: NodeRequest, { status }: ClientAnswer): boolean {
  if (job !== undefined) return false;
  return status !== 201 && value?.condition === undefined && !value?.isQuorum && waitsMs === undefined;
}

function isExpected({ method, value, job }: NodeRequest, status: number): boolean {
  if (job !== undefined) return EXPECTED_OF_JOB.includes(status);
  const isChange = method === 'PUT' && value?.condition !== undefined;
  return (isChange ? EXPECTED_OF_CHANGE : (EXPECTED[method] as readonly number[])).includes(status);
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
