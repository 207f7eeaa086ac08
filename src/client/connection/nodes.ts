import { HEALTH_PATH, parseNodeUrl } from '../../contract/http-api.js';
import type { ClientAnswer } from '../entry.js';
import { BadUsage, hasCode, isInterruption, isPassing, NotReachable, Refused } from '../errors.js';
import { orNothing, TimeUp, unlessAborted } from '../time.js';
import type { WebSocketClass } from '../types.js';
import { Attempt } from './attempt.js';
import { Call } from './call.js';
import type { CallTerms, In } from './call-state.js';
import { CutOffWarning } from './cut-off-warning.js';
import { Deadlines } from './deadlines.js';
import { type Exchange, exchangeOver, fetchOf } from './exchange.js';
import type { HttpParts } from './http-channel.js';
import { Link } from './link.js';
import { LEAVE_MS, type Reach } from './liveness.js';
import { bestToPass, firstToPass, MajoritySearch } from './majority.js';
import { MajorityCheck } from './majority-check.js';
import { MemberChecks } from './member-checks.js';
import { type Discovery, Members } from './members.js';
import { isLocal, isQuorumRead, isUnconfirmed, type NodeRequest } from './node-request.js';
import { OwnCluster } from './own-cluster.js';
import { RequestIds } from './request-ids.js';
import type { SessionParts } from './sessions.js';
import { UnconfirmedWrites } from './unconfirmed-writes.js';

/** Starts the warning of `awaitsContact`. */
export const NO_CONTACT = 'no node has answered yet, still trying';

type SharedParts = Omit<HttpParts & SessionParts, 'canFailOver' | 'isLearned' | 'members'>;

export interface NodesOptions {
  readonly timeoutMs: number;
  readonly token: string | undefined;
  readonly send: typeof fetch | undefined;
  readonly Socket: WebSocketClass | undefined;
  readonly exchange: Exchange | undefined;
  /** Unset if the client doesn't learn members. */
  readonly discovery: Discovery | undefined;
  warn(message: string): void;
}

/**
 * What a client knows about its nodes. A `Call` starts with the node that last responded, and fails over to the others.
 * Each node's `Link` sends one attempt, and ends it if the node is silent. If a node says that it is cut off from its
 * cluster, `MajoritySearch` looks for a better one.
 *
 * `Members` are spares. If no given URL works, one spare joins `urls`, and stays until the client moves again.
 */
export class Nodes {
  readonly timeoutMs: number;
  readonly deadlines: Deadlines;
  readonly ids: RequestIds = new RequestIds();
  readonly unconfirmed: UnconfirmedWrites = new UnconfirmedWrites();
  readonly majorityCheck: MajorityCheck = new MajorityCheck(this);
  readonly cluster: OwnCluster;
  readonly cutOffWarning: CutOffWarning;
  /** One for each open mirror. Called before a call settles, without an answer if it has failed. */
  readonly observers: Set<(request: NodeRequest, answer: ClientAnswer | undefined) => void> = new Set();
  readonly members: Members | undefined;
  readonly checks: MemberChecks | undefined;
  readonly #given: ReadonlySet<string>;
  readonly #parts: SharedParts;
  /** The given URLs, and the learned ones that were needed. Each new list of members drops those that are gone. */
  readonly #links = new Map<string, Link>();
  readonly #majority = new MajoritySearch((url) => this.#isWithMajority(this.linkTo(url)));
  #hasAnswered = false;
  #isClosed = false;
  /** Unset once it has been used. */
  #warnOfNoContact: NodesOptions['warn'] | undefined;
  #servedBy: string | undefined;
  /** Base URLs, starting with the node that last responded. */
  #urls: readonly string[];

  constructor(nodes: readonly string[], options: NodesOptions) {
    const { timeoutMs, token, send, Socket, exchange, discovery, warn } = options;
    if (nodes.length === 0) throw new BadUsage("connect needs at least one node URL, such as 'http://localhost:8080'");
    if (send === undefined)
      throw new BadUsage("fetch is not available on this platform; pass it to connect as the 'fetch' option");
    this.#given = new Set(nodes.map(baseUrl));
    this.#urls = [...this.#given];
    this.timeoutMs = timeoutMs;
    this.#warnOfNoContact = warn;
    this.deadlines = new Deadlines(this.hasSeveralUrls);
    const request = fetchOf(send, token);
    this.#parts = {
      ...{ fetch: request, exchange: exchange ?? exchangeOver(request), Socket, token },
      ...{ timeoutMs, deadlines: this.deadlines, warn },
    };
    const given: Link[] = [];
    this.members = discovery && new Members(discovery, { given, warn, changed: () => this.#dropOldLinks() });
    const uses = (url: string): boolean => this.#urls.includes(url);
    this.checks = this.members && new MemberChecks(this.members, { linkTo: (url) => this.linkTo(url), uses, warn });
    for (const url of this.#urls) given.push(this.linkTo(url));
    this.cluster = new OwnCluster(given, { timeoutMs, warn, checks: this.checks, avoid: this.avoid.bind(this) });
    this.cutOffWarning = new CutOffWarning(warn);
  }

  close(): void {
    this.#isClosed = true;
    this.cluster.close();
    for (const link of this.#links.values()) link.close();
  }

  /** @param url a given URL or a learned one */
  linkTo(url: string): Link {
    return this.#links.get(url) ?? this.#addLink(url);
  }

  #addLink(url: string): Link {
    const isLearned = !this.#given.has(url);
    // A lone given URL isn't told about the spares, so that it keeps the writes that it takes offline.
    const canFailOver = isLearned || this.#given.size > 1;
    const members = this.members && {
      tag: () => link.report.members?.tag ?? '0',
      heard: (text: string) => this.members?.heard(link, text),
      isIndirect: () => this.members?.isIndirect(link) === true,
    };
    const parts = { ...this.#parts, canFailOver, isLearned, members };
    const link: Link = new Link(url, parts, {
      canFailOver,
      hasOthers: () => canFailOver || this.hasSeveralUrls || this.spares.length > 0,
      avoid: () => this.avoid(url),
      findOther: (reach, signal) => this.#findOther(url, reach, signal),
      moveToMajority: () => this.moveToMajority(url, undefined),
    });
    if (this.#isClosed) link.close();
    this.#links.set(url, link);
    return link;
  }

  /** Their calls may finish. Their sessions close by themselves when they are idle. */
  #dropOldLinks(): void {
    const kept = new Set([...this.#urls, ...this.spares]);
    for (const url of this.#links.keys()) if (!kept.has(url)) this.#links.delete(url);
  }

  /** The learned URLs. The client may be using one of them. */
  get spares(): readonly string[] {
    return this.members?.spares ?? [];
  }

  /** Returns a learned URL that answers and is ours, but only if all of `urls` have failed or left the cluster. */
  async findSpare(failed: ReadonlySet<string>, signal: AbortSignal | undefined): Promise<string | undefined> {
    const { members, checks } = this;
    if (members === undefined || checks === undefined) return undefined;
    if (!this.#urls.every((url) => failed.has(url) || members.hasLeft(this.linkTo(url)))) return undefined;
    await orNothing(LEAVE_MS, signal, (limited) => unlessAborted(members.settle(), limited));
    const untried = this.spares.filter((url) => !failed.has(url));
    const search = firstToPass(untried, (url) => checks.passes(this.linkTo(url)));
    return unlessAborted(search, signal);
  }

  #sparesBeside(url: string): readonly string[] {
    return this.spares.filter((spare) => spare !== url && !this.#urls.includes(spare));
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
    if (!this.hasSeveralUrls || this.#servedBy !== undefined) return;
    const link = this.linkTo(url);
    if (link.report.enclave === undefined) await this.#check(link, signal).catch(() => undefined);
    this.cluster.answered(link);
  }

  #check(link: Link, signal: AbortSignal | undefined): Promise<ClientAnswer | Error | undefined> {
    return link.check(new Attempt({ type: 'plain', method: 'GET', path: '', signal }, this.timeoutMs, false));
  }

  get urls(): readonly string[] {
    return this.#urls;
  }

  /** Counts the given URLs, and a learned one that is in use. */
  get hasSeveralUrls(): boolean {
    return this.#urls.length > 1;
  }

  /**
   * Returns a node to use instead of `url`, which is cut off, or `undefined` if none is better for now.
   *
   * @param onlyGiven leaves out learned addresses
   */
  async betterThan(url: string, signal: AbortSignal | undefined, onlyGiven = false): Promise<string | undefined> {
    const isCandidate = (other: string): boolean => other !== url && (!onlyGiven || this.#given.has(other));
    const others = this.#urls.filter(isCandidate);
    // A missing quorum for one write is no reason to leave the given URLs.
    const spares = this.linkTo(url).liveness.isCutOff ? this.#sparesBeside(url).filter(isCandidate) : [];
    if (others.length + spares.length === 0) return undefined;
    const found = await this.#majority.find(others, signal, spares);
    // A shared search may have been started because of another node, or by another kind of call.
    return found !== undefined && isCandidate(found) ? found : undefined;
  }

  /** Reports that the node from `betterThan` failed, so that callers stay with their node for a while. */
  wasNoBetter(): void {
    this.#majority.failed();
  }

  /** Makes later calls try these nodes last. */
  avoid(...urls: readonly string[]): void {
    const last = new Set(urls.filter((url) => this.#urls.includes(url)));
    this.#urls = [...this.#urls.filter((other) => !last.has(other)), ...last];
  }

  /** Makes later calls start with this node, and leaves any other learned address. */
  prefer(url: string): void {
    this.#urls = [url, ...this.#urls.filter((other) => other !== url && this.#given.has(other))];
  }

  /** A local call must not take the other calls away from a learned address. */
  #preferFor({ reach }: CallTerms, url: string): void {
    if (reach !== 'given' || this.#given.has(this.#urls[0] as string)) this.prefer(url);
    else this.avoid(...this.#urls.filter((other) => other !== url && this.#given.has(other)));
  }

  async #findOther(url: string, reach: Reach, signal: AbortSignal): Promise<(() => void) | undefined> {
    const others = this.#urls.filter((other) => other !== url);
    const responds = (other: string) => this.#responds(this.linkTo(other), reach, signal);
    const found = await bestToPass(others, this.#sparesBeside(url), responds);
    if (found === undefined) return undefined;
    return () => {
      this.avoid(url);
      // Other calls may already have moved to a node that works.
      if (!this.linkTo(this.#urls[0] as string).liveness.wasHeardWithin(LEAVE_MS)) this.prefer(found);
    };
  }

  async moveToMajority(url: string, signal: AbortSignal | undefined): Promise<boolean> {
    const better = await this.betterThan(url, signal);
    if (better === undefined) return false;
    this.avoid(url);
    this.prefer(better);
    return true;
  }

  async #responds(link: Link, reach: Reach, signal: AbortSignal): Promise<boolean> {
    return (
      (await link.liveness.check(reach, signal)) && (await this.cluster.errorIfUnusable(link, signal)) === undefined
    );
  }

  async #isWithMajority(link: Link): Promise<boolean> {
    if (link.isLearned && !(await this.checks?.passes(link))) return false;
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
    const error = health instanceof Error ? health : await this.cluster.errorIfUnusable(link, signal);
    if (error !== undefined) throw error;
  }

  /** Sends a call to each node in turn, or only to those in `urls`. See `retry-policy.ts` for what is repeated. */
  async ask(request: NodeRequest, urls?: readonly string[]): Promise<ClientAnswer> {
    const terms = this.#termsOf(request, urls);
    const preferred = (urls === undefined ? terms.urls : this.#urls)[0];
    let answer: ClientAnswer | undefined;
    try {
      const end = await new Call(this).run(request, terms);
      const { url } = end;
      answer = end.answer;
      this.#hasAnswered = true;
      if (request.path !== HEALTH_PATH) this.#servedBy = url;
      this.cluster.answered(this.linkTo(url));
      // A late answer from the node that we preferred at the start must not undo a move that happened since.
      if (url !== preferred) this.#preferFor(terms, url);
      // A node whose peers refuse connections answers 202 before it knows that it is cut off.
      if (!(answer.isCutOff || isUnconfirmed(answer)) || urls !== undefined) return answer;
      answer = await this.#leave(end, request);
      if (end.answer.isCutOff && this.#termsOf(request).urls[0] === url) this.cutOffWarning.answered(url, request);
      return answer;
    } catch (error) {
      if (terms.reach === 'any') this.members?.explain(error);
      throw error;
    } finally {
      for (const observe of this.observers) observe(request, answer);
    }
  }

  #termsOf(request: NodeRequest, urls?: readonly string[]): CallTerms {
    const { timeoutMs } = this;
    if (urls !== undefined) return { urls, reach: undefined, timeoutMs, comesBack: true };
    if (!isLocal(request)) return { urls: this.#urls, reach: 'any', timeoutMs, comesBack: true };
    const hasLearned = this.#urls.length > this.#given.size;
    const given = hasLearned ? this.#urls.filter((url) => this.#given.has(url)) : this.#urls;
    return { urls: given, reach: 'given', timeoutMs, comesBack: true };
  }

  /**
   * Moves to a node that can reach a majority, and asks that node if `answer` may be stale or unconfirmed. Returns
   * `answer` if no node does better.
   */
  async #leave({ call, url, answer }: In<'answered'>, request: NodeRequest): Promise<ClientAnswer> {
    const better = await this.betterThan(url, request.signal, call.terms.reach === 'given');
    if (better === undefined) return answer;
    const timeoutMs = call.endMs - performance.now();
    const terms = { ...call.terms, urls: [better], reach: undefined, comesBack: false };
    try {
      const asksAgain = timeoutMs > 0 && isWorthRepeating(request, answer);
      const second = asksAgain ? await new Call(this).run({ ...request, timeoutMs }, terms) : { answer };
      this.#preferFor(call.terms, better);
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
function isWorthRepeating(request: NodeRequest, { status }: ClientAnswer): boolean {
  const { type, untilMs } = request;
  const needsQuorum = type === 'conditional' || type === 'job' || type === 'list' || isQuorumRead(request);
  return !needsQuorum && status !== 201 && untilMs === undefined;
}

function baseUrl(node: unknown): string {
  const url = typeof node === 'string' ? parseNodeUrl(node) : undefined;
  if (url !== undefined) return url.origin + url.prefix;
  throw new BadUsage(`invalid node URL '${node}': expected a URL such as 'http://localhost:8080'`);
}
