import type { ClientAnswer } from '../entry.js';
import { BadUsage, hasCode, isInterruption, isPassing, NotReachable, Refused } from '../errors.js';
import { HEALTH_PATH, parseNodeUrl } from '../http-api.js';
import { TimeUp } from '../time.js';
import type { WebSocketClass } from '../types.js';
import { Attempt } from './attempt.js';
import { Call } from './call.js';
import type { In } from './call-state.js';
import { CutOffWarning } from './cut-off-warning.js';
import { Deadlines } from './deadlines.js';
import { type Exchange, exchangeOver, fetchOf } from './exchange.js';
import { Link } from './link.js';
import { LEAVE_MS, type Reach } from './liveness.js';
import { firstToPass, MajoritySearch } from './majority.js';
import { isUnconfirmed, type NodeRequest } from './node-request.js';
import { OwnCluster } from './own-cluster.js';
import { canShareWork } from './platform.js';
import { RequestIds } from './request-ids.js';
import { UnconfirmedWrites } from './unconfirmed-writes.js';

/** Starts the warning of `awaitsContact`. */
export const NO_CONTACT = 'no node has answered yet, still trying';

export interface NodesOptions {
  readonly timeoutMs: number;
  readonly token: string | undefined;
  readonly send: typeof fetch | undefined;
  readonly Socket: WebSocketClass | undefined;
  readonly exchange: Exchange | undefined;
  warn(message: string): void;
}

/**
 * What a client knows about its nodes. A `Call` starts with the node that last responded, and fails over to the others.
 * Each node's `Link` sends one attempt, and ends it if the node is silent. If a node says that it is cut off from its
 * cluster, `MajoritySearch` looks for a better one.
 */
export class Nodes {
  readonly timeoutMs: number;
  readonly deadlines: Deadlines;
  readonly ids: RequestIds = new RequestIds();
  readonly unconfirmed: UnconfirmedWrites = new UnconfirmedWrites();
  readonly cluster: OwnCluster;
  readonly cutOffWarning: CutOffWarning;
  /** One for each open mirror. Called before a call settles, without an answer if it has failed. */
  readonly observers: Set<(request: NodeRequest, answer: ClientAnswer | undefined) => void> = new Set();
  readonly #links: ReadonlyMap<string, Link>;
  readonly #majority = new MajoritySearch((url) => this.#isWithMajority(this.linkTo(url)));
  #majorityCheck: Promise<boolean> | undefined;
  #hasAnswered = false;
  /** Unset once it has been used. */
  #warnOfNoContact: NodesOptions['warn'] | undefined;
  #servedBy: string | undefined;
  /** Base URLs, starting with the node that last responded. */
  #urls: readonly string[];

  constructor(nodes: readonly string[], { timeoutMs, token, send, Socket, exchange, warn }: NodesOptions) {
    if (nodes.length === 0) throw new BadUsage("connect needs at least one node URL, such as 'http://localhost:8080'");
    if (send === undefined)
      throw new BadUsage("fetch is not available on this platform; pass it to connect as the 'fetch' option");
    this.#urls = [...new Set(nodes.map(baseUrl))];
    this.timeoutMs = timeoutMs;
    this.#warnOfNoContact = warn;
    this.deadlines = new Deadlines(this.canFailOver);
    const request = fetchOf(send, token);
    const parts = {
      ...{ fetch: request, exchange: exchange ?? exchangeOver(request), Socket, token },
      ...{ timeoutMs, deadlines: this.deadlines, canFailOver: this.canFailOver, warn },
    };
    const linkTo = (url: string): Link =>
      new Link(url, parts, {
        avoid: () => this.avoid(url),
        findOther: (reach, signal) => this.#findOther(url, reach, signal),
        moveToMajority: () => this.moveToMajority(url, undefined),
      });
    this.#links = new Map(this.#urls.map((url) => [url, linkTo(url)]));
    this.cluster = new OwnCluster([...this.#links.values()], { timeoutMs, warn, avoid: this.avoid.bind(this) });
    this.cutOffWarning = new CutOffWarning(warn);
  }

  close(): void {
    this.cluster.close();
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

  /** Whether the URLs have proved right, and the error only means that nodes are stalled or lack a majority. */
  isStall(error: unknown): boolean {
    const isSilence = error instanceof NotReachable && error.cause instanceof TimeUp;
    const isUnanswered = isSilence || hasCode(error, 'unconfirmed');
    return isUnanswered ? this.#hasAnswered : hasCode(error, 'outcome_unknown', 'unavailable');
  }

  /** Whether the error may only mean that the program started before its network or its nodes. Warns the first time. */
  awaitsContact(error: unknown): boolean {
    const isFromProxy = error instanceof Refused && !error.isFromNode && error.status >= 500;
    const isUnreached = (isFromProxy && isPassing(error)) || hasCode(error, 'not_reachable', 'unconfirmed');
    if (this.#hasAnswered || !isUnreached) return false;
    this.#warnOfNoContact?.(`${NO_CONTACT}: ${(error as Error).message}`);
    this.#warnOfNoContact = undefined;
    return true;
  }

  /** The node that last accepted the token, unless it has rejected it since. */
  get servedBy(): string | undefined {
    return this.#servedBy;
  }

  /** Notes that a node rejected the token. It counts as reached, so the call can't move on to another cluster. */
  async deniedBy(url: string, signal: AbortSignal | undefined): Promise<void> {
    if (url === this.#servedBy) this.#servedBy = undefined;
    if (!this.canFailOver || this.#servedBy !== undefined) return;
    const link = this.linkTo(url);
    if (link.report.enclave === undefined) await this.#check(link, signal).catch(() => undefined);
    this.cluster.answered(link);
  }

  #check(link: Link, signal: AbortSignal | undefined): Promise<ClientAnswer | Error | undefined> {
    return link.check(new Attempt({ method: 'GET', path: '', signal }, this.timeoutMs, false));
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

  /**
   * Whether no node reaches a majority. Concurrent callers share one check, so that they don't add load to a slow cluster.
   *
   * @param probe a read that needs a majority
   */
  lacksMajority(probe: NodeRequest): Promise<boolean> {
    if (this.#majorityCheck === undefined || !canShareWork()) this.#majorityCheck = this.#checkMajority(probe);
    return this.#majorityCheck;
  }

  async #checkMajority(probe: NodeRequest): Promise<boolean> {
    // The answer has the mark only if no node is better. But a node that is merely stalling sets the mark too.
    const health = await this.ask({ method: 'GET', path: HEALTH_PATH, signal: probe.signal }).catch(() => undefined);
    const url = health?.isCutOff && this.#urls.find((one) => this.linkTo(one).liveness.isCutOff);
    const result = url && (await this.ask({ ...probe, isOptional: true }, [url]).catch((error) => error));
    this.#majorityCheck = undefined;
    return hasCode(result, 'unavailable');
  }

  /** Reports that the node from `betterThan` failed, so that callers stay with their node for a while. */
  wasNoBetter(): void {
    this.#majority.failed();
  }

  /** Makes later calls try these nodes last. */
  avoid(...urls: readonly string[]): void {
    const last = new Set(urls);
    this.#urls = [...this.#urls.filter((other) => !last.has(other)), ...last];
  }

  #prefer(url: string): void {
    this.#urls = [url, ...this.#urls.filter((other) => other !== url)];
  }

  async #findOther(url: string, reach: Reach, signal: AbortSignal): Promise<(() => void) | undefined> {
    const others = this.#urls.filter((other) => other !== url);
    const found = await firstToPass(others, (other) => this.#responds(this.linkTo(other), reach, signal));
    if (found === undefined) return undefined;
    return () => {
      this.avoid(url);
      // Other calls may already have moved to a node that works.
      if (!this.linkTo(this.#urls[0] as string).liveness.wasHeardWithin(LEAVE_MS)) this.#prefer(found);
    };
  }

  async moveToMajority(url: string, signal: AbortSignal | undefined): Promise<boolean> {
    const better = await this.betterThan(url, signal);
    if (better === undefined) return false;
    this.avoid(url);
    this.#prefer(better);
    return true;
  }

  async #responds(link: Link, reach: Reach, signal: AbortSignal): Promise<boolean> {
    return (await link.liveness.check(reach, signal)) && (await this.cluster.refusalOf(link, signal)) === undefined;
  }

  async #isWithMajority(link: Link): Promise<boolean> {
    if (!(await link.http.isWithMajority())) return false;
    await this.admit(link.url, undefined);
    return true;
  }

  /** For requests that bypass `ask`. Rejects if the node is too old, belongs to another cluster, or can't be asked. */
  async admit(url: string, signal: AbortSignal | undefined): Promise<void> {
    const link = this.linkTo(url);
    if (!this.cluster.isChosen) {
      await this.cluster.choose(this.timeoutMs, signal);
      if (this.cluster.isChosen && link.liveness.responses === 0) throw new NotReachable(`${url} has not responded`);
    }
    // A session doesn't show the node's release.
    if ((link.liveness.responses > 0 || link.isInProcess) && this.cluster.accepts(link)) return;
    const health = this.cluster.needsReport(link) ? await this.#check(link, signal) : undefined;
    const error = health instanceof Error ? health : await this.cluster.refusalOf(link, signal);
    if (error !== undefined) throw error;
  }

  /** Sends a call to each node in turn, or only to those in `urls`. See `retry-policy.ts` for what is repeated. */
  async ask(request: NodeRequest, urls?: readonly string[]): Promise<ClientAnswer> {
    const preferred = this.#urls[0];
    const terms = { urls: urls ?? this.#urls, timeoutMs: this.timeoutMs, comesBack: true };
    let answer: ClientAnswer | undefined;
    try {
      const end = await new Call(this).run(request, terms);
      const { url } = end;
      answer = end.answer;
      this.#hasAnswered = true;
      if (request.path !== HEALTH_PATH) this.#servedBy = url;
      this.cluster.answered(this.linkTo(url));
      // A late answer from the node that we preferred at the start must not undo a move that happened since.
      if (url !== preferred) this.#prefer(url);
      // A node whose peers refuse connections answers 202 before it knows that it is cut off.
      if (!(answer.isCutOff || isUnconfirmed(answer)) || urls !== undefined) return answer;
      answer = await this.#leave(end, request);
      if (end.answer.isCutOff && this.#urls[0] === url) this.cutOffWarning.answered(url, request);
      return answer;
    } finally {
      for (const observe of this.observers) observe(request, answer);
    }
  }

  /**
   * Moves to a node that can reach a majority, and asks that node if `answer` may be stale or unconfirmed. Returns
   * `answer` if no node does better.
   */
  async #leave({ call, url, answer }: In<'answered'>, request: NodeRequest): Promise<ClientAnswer> {
    const better = await this.betterThan(url, request.signal);
    if (better === undefined) return answer;
    const timeoutMs = call.endMs - performance.now();
    const terms = { ...call.terms, urls: [better], comesBack: false };
    try {
      const asksAgain = timeoutMs > 0 && isWorthRepeating(request, answer);
      const second = asksAgain ? await new Call(this).run({ ...request, timeoutMs }, terms) : { answer };
      this.#prefer(better);
      return second.answer;
    } catch (error) {
      if (request.signal?.aborted || isInterruption(error)) throw error;
      this.wasNoBetter();
      return answer;
    }
  }
}

/**
 * Whether another node may give a better answer than one that is cut off. An answer that a quorum gave is final. A long
 * poll isn't repeated here, because only its caller knows how much longer to wait.
 */
function isWorthRepeating({ value, job, list, untilMs }: NodeRequest, { status }: ClientAnswer): boolean {
  const needsQuorum = (job ?? list ?? value?.condition) !== undefined || value?.isQuorum;
  return !needsQuorum && status !== 201 && untilMs === undefined;
}

function baseUrl(node: unknown): string {
  const url = typeof node === 'string' ? parseNodeUrl(node) : undefined;
  if (url !== undefined) return url.origin + url.prefix;
  throw new BadUsage(`invalid node URL '${node}': expected a URL such as 'http://localhost:8080'`);
}
