import { orElse } from '../../basics/error.js';
import {
  CLUSTER_ID_HEADER,
  CLUSTER_TIME_HEADER,
  CUT_OFF_HEADER,
  DATA_PREFIX,
  DEADLINE_HEADER,
  ENCLAVE_HEADER,
  ERROR_HEADER,
  HEALTH_PATH,
  isFromNode,
  MEMBERS_HEADER,
  NODE_HEADER,
  READY_PATH,
  REQUEST_ID_PARAMETER,
  WEAK_HEADER,
} from '../../contract/http-api.js';
import { MAX_BODY_BYTES } from '../../contract/session-format.js';
import { type ClientAnswer, factsIn, whole } from '../entry.js';
import { errorOfResponse, tooOld, unknownCall, unsendableKey } from '../errors.js';
import { KeyPaths } from '../key-paths.js';
import { everyTick, noAnswerWithin, within } from '../time.js';
import { UpstreamCheck } from '../upstream.js';
import type { Attempt } from './attempt.js';
import type { Deadlines } from './deadlines.js';
import type { Exchange, ExchangeRequest, Fetch, HttpReply, RequestExtras } from './exchange.js';
import { DROPPED_MS, LEAVE_MS, type Liveness, type Reach, STALE_MS } from './liveness.js';
import type { MemberNews } from './member-list.js';
import {
  featureOf,
  isAboutValue,
  isChange,
  isExpected,
  isOnQueue,
  isQuorumRead,
  type NodeRequest,
  pathOf,
  risksDoubt,
  waitMsOf,
  withFailover,
  withQuery,
} from './node-request.js';
import { hasCors } from './platform.js';
import { hidesHealth, type Report } from './report.js';
import { type Limit, streamEvents } from './stream.js';

/** Maximum number of requests to one node at once. As many long polls may be open beside them. Each needs a socket. */
export const MAX_REQUESTS = 64;

/** On a connection in use, a call that needs a quorum counts as dropped only after this time. It may be queued. */
const QUORUM_MS = 6000;

/** A proxy that compresses drops Content-Length, and upstream nodes give the size only in that header. */
const UNCOMPRESSED = { 'accept-encoding': 'identity' } as const;

/** A stream brings the members only when it opens. While it lasts, a cheap request asks for them at this interval. */
const MEMBERS_MS = 3000;
/** Any key would do, because the members come in a header. The node gives this one no special meaning. */
const MEMBERS_PATH = `${DATA_PREFIX}repram-members`;

type Topology = Partial<Record<'peers' | 'dead', readonly { readonly address: string; readonly http_port: number }[]>>;

export interface HttpParts {
  readonly exchange: Exchange;
  /** Only streams need it. */
  readonly fetch: Fetch;
  readonly deadlines: Deadlines;
  readonly timeoutMs: number;
  /** Whether the node is told that the client has other nodes. */
  readonly canFailOver: boolean;
  /** Whether the client has learned this address. Its probes then go without the token. */
  readonly isLearned: boolean;
  readonly members: MemberNews | undefined;
  warn(message: string): void;
}

/** The HTTP requests to one node. */
export class HttpChannel {
  readonly #url: string;
  readonly #parts: HttpParts;
  readonly #liveness: Liveness;
  readonly #report: Report;
  readonly #keyPaths = new KeyPaths();
  readonly #upstream = new UpstreamCheck();
  /** Whether the node has reported its time, and so allows `DEADLINE_HEADER`. */
  #isTimed = false;
  /** An estimate, because `fetch` hides its connections. */
  #idleConnections = 0;
  #calls = 0;
  #hasWarned = false;
  #membersAskedMs = Number.NEGATIVE_INFINITY;

  constructor(url: string, parts: HttpParts, { liveness, report }: { liveness: Liveness; report: Report }) {
    this.#url = url;
    this.#parts = parts;
    this.#liveness = liveness;
    this.#report = report;
  }

  /** The number of calls in flight. */
  get calls(): number {
    return this.#calls;
  }

  /** Rejects if the caller aborts, the time is up, the connection fails or the node is silent. */
  async ask(attempt: Attempt): Promise<ClientAnswer | Error> {
    const { call, ms, startMs } = attempt;
    this.#calls++;
    try {
      return await within(ms, call.signal, (signal, giveUp) => this.#askWatched(attempt, signal, giveUp), startMs);
    } finally {
      this.#calls--;
    }
  }

  #askWatched(attempt: Attempt, signal: AbortSignal, end: (reason: Error) => void): Promise<ClientAnswer | Error> {
    const { call, stays } = attempt;
    const liveness = this.#liveness;
    const droppedMs = this.#droppedMsOf(call);
    const onDropped = this.#mayDrop(attempt) ? () => end(new Error('the connection was dropped')) : undefined;
    const endWatch = liveness.watch({ waitsMs: waitMsOf(call), stays, droppedMs, onSilence: end, onDropped });
    return this.#send(attempt, signal).finally(endWatch);
  }

  /** A first request gets longer than one on an idle connection, because the line may simply be slow. */
  #droppedMsOf(call: NodeRequest): number {
    if (this.#liveness.responses === 0) return needsQuorum(call) ? QUORUM_MS : DROPPED_MS;
    return needsQuorum(call) && this.#liveness.wasHeardWithin(STALE_MS) ? QUORUM_MS : LEAVE_MS;
  }

  /** A large upload or a first download may only be slow, and would start over. */
  #mayDrop({ call, mayDrop, requestId }: Attempt): boolean {
    const isRepeatable = requestId !== undefined || isOnQueue(call) || !risksDoubt(call);
    const isFirstDownload = this.#liveness.responses === 0 && call.path !== HEALTH_PATH && !needsQuorum(call);
    const mayBeSlow = isFirstDownload || (call.body?.length ?? 0) > MAX_BODY_BYTES;
    return mayDrop && isRepeatable && !mayBeSlow;
  }

  async #send(attempt: Attempt, signal: AbortSignal): Promise<ClientAnswer | Error> {
    const { method, body } = attempt.call;
    const feature = this.#upstream.isUpstream && featureOf(attempt.call);
    // An upstream node would ignore a condition and write.
    if (feature && (await this.#isStillUpstream(signal))) return unknownCall(this.#url, feature);
    const { path, headers } = this.#headOf(attempt);
    const reply = await this.#keyPaths.send<HttpReply>(this.#url, path, {
      send: (sent) => this.#read(sent, this.#askingForMembers(path, { method, headers, body, signal })),
      get: (sent) => this.#read(sent, { method: 'GET', signal }),
      hasHeader: (answer, name) => answer.headers.has(name),
    });
    if (typeof reply === 'string') return unsendableKey(this.#url, reply);
    return tooOld(this.#url, reply.headers.get(NODE_HEADER)) ?? answerIn(this.#url, attempt.call, reply);
  }

  #askingForMembers<T extends Pick<ExchangeRequest, 'headers'>>(path: string, request: T): T & RequestExtras {
    const { members } = this.#parts;
    if (members === undefined || isProbe(path)) return request as T & RequestExtras;
    const headers = { ...request.headers, [MEMBERS_HEADER]: members.tag() };
    return { ...request, headers, onHeaders: this.#hearMembers };
  }

  readonly #hearMembers = (headers: HttpReply['headers']): void => {
    const text = headers.get(MEMBERS_HEADER);
    if (text !== null) this.#parts.members?.heard(text);
  };

  /** One of our nodes may have replaced the upstream node. */
  async #isStillUpstream(signal: AbortSignal): Promise<boolean> {
    await this.#read(HEALTH_PATH, { method: 'GET', signal });
    return this.#upstream.isUpstream;
  }

  #headOf(attempt: Attempt): { readonly path: string; readonly headers: Readonly<Record<string, string>> } {
    const { call, requestId } = attempt;
    const deadline = attempt.stamp(this.#parts.deadlines);
    const plain = pathOf(call, this.#url, this.#parts.canFailOver || attempt.isRepeatedWrite);
    const { headers = {} } = call;
    const path = requestId === undefined ? plain : withQuery(plain, `${REQUEST_ID_PARAMETER}=${requestId}`);
    if (deadline === undefined)
      return { path, headers: call.method === 'HEAD' ? { ...headers, ...UNCOMPRESSED } : headers };
    // Upstream nodes would make a browser reject the header.
    if (call.type !== 'job' && hasCors() && !this.#isTimed)
      return { path: withQuery(path, `deadline=${deadline}`), headers };

    return { path, headers: { ...headers, [DEADLINE_HEADER]: deadline } };
  }

  async #read(path: string, request: ExchangeRequest): Promise<HttpReply> {
    this.#idleConnections = Math.max(0, this.#idleConnections - 1);
    const reply = await this.#exchange(path, request);
    this.#idleConnections = Math.min(MAX_REQUESTS, this.#idleConnections + 1);
    this.#hear(reply, path);
    return reply;
  }

  /** Every response from a node then passes `isFromNode`. */
  async #exchange(path: string, request: ExchangeRequest): Promise<HttpReply> {
    const { signal } = request;
    const reply = await this.#exchangeOnce(path, request);
    const askHealth = () => this.#exchangeOnce(HEALTH_PATH, { method: 'GET', signal });
    return (await this.#upstream.vouchesFor(path, reply, askHealth, signal)) ? asFromNode(reply) : reply;
  }

  #exchangeOnce(path: string, request: ExchangeRequest): Promise<HttpReply> {
    const { exchange, isLearned } = this.#parts;
    return exchange(this.#url, path, isLearned && isProbe(path) ? { ...request, isAnonymous: true } : request);
  }

  /** Returns false for a proxy's report that it can't reach the node. */
  #hear(reply: HttpReply, path: string): boolean {
    if (reply.status >= 500 && !isFromNode(reply)) return false;
    this.#liveness.heard(reply.headers.has(CUT_OFF_HEADER));
    // Such a node must not set the client's time, cluster or enclave.
    if (this.#isTooOld(reply)) return true;
    const clusterMs = whole(reply.headers.get(CLUSTER_TIME_HEADER) ?? '');
    if (clusterMs !== undefined) this.#parts.deadlines.heard(clusterMs);
    this.#isTimed ||= clusterMs !== undefined;
    const isHealth = path === HEALTH_PATH && (reply.status === 200 || hidesHealth(reply.status, isFromNode(reply)));
    this.#report.enclave = enclaveIn(reply, isHealth) ?? this.#report.enclave ?? (isHealth ? '' : undefined);
    // Upstream nodes report no time. A proxy's rejection of a health check counts only until the node has reported.
    const isReport = isHealth && (reply.status === 200 || !this.#report.isKnown);
    // Any server may have taken over a learned address, so its old report never counts.
    const isCheck = this.#parts.isLearned && path === HEALTH_PATH;
    if (clusterMs !== undefined || isReport || isCheck) this.#report.heard(reply.headers.get(CLUSTER_ID_HEADER));
    return true;
  }

  /** Warns if calls can fail over, because the program then sees no error. */
  #isTooOld({ headers }: HttpReply): boolean {
    const error = tooOld(this.#url, headers.get(NODE_HEADER));
    this.#report.tooOld = error;
    if (error === undefined) return false;
    if (this.#parts.canFailOver && !this.#hasWarned) this.#parts.warn(error.message);
    this.#hasWarned = true;
    return true;
  }

  /**
   * Rejects unless the node responds. `fetch` can't be told to use a new connection, so this sends a health check for
   * each idle one, and one more. A check that gets no response closes its connection.
   */
  checkHealth(reach: Reach, signal: AbortSignal): Promise<void> {
    const idle = { one: 0, known: this.#idleConnections, all: this.#calls > 0 ? MAX_REQUESTS : 0 }[reach];
    // Start counting anew, or a node with slow writes would get a burst of checks for each of them.
    if (idle > 0) this.#idleConnections = 0;
    const check = async (): Promise<void> => {
      if (!this.#hear(await this.#get(HEALTH_PATH, STALE_MS, signal), HEALTH_PATH))
        throw new Error('only a proxy responded');
    };
    return Promise.any(Array.from({ length: 1 + idle }, check));
  }

  /** Updates the node's report. Returns false if the node doesn't say where it belongs, or is too old. */
  async askReport(signal: AbortSignal | undefined, ms: number): Promise<boolean> {
    const reply = await this.#get(HEALTH_PATH, ms, signal);
    return this.#hear(reply, HEALTH_PATH) && this.#report.tooOld === undefined && this.#report.enclave !== undefined;
  }

  /** Returns the `host:port` of each member that the node knows, dead or alive. */
  async peers(): Promise<readonly string[]> {
    const { body } = await this.#get('/v1/topology', Math.min(this.#parts.timeoutMs, STALE_MS), undefined);
    const { peers = [], dead = [] }: Topology = JSON.parse(new TextDecoder().decode(body));
    return [...peers, ...dead].map(({ address, http_port: port }) => `${address}:${port}`);
  }

  /** Asks for readiness rather than health: a node that has just restarted isn't cut off, but has no data yet. */
  async isWithMajority(): Promise<boolean> {
    const reply = await this.#get(READY_PATH, Math.min(this.#parts.timeoutMs, DROPPED_MS), undefined);
    return reply.status === 200 && isFromNode(reply) && !reply.headers.has(CUT_OFF_HEADER);
  }

  #get(path: string, ms: number, signal: AbortSignal | undefined): Promise<HttpReply> {
    return within(ms, signal, (limited) => this.#exchange(path, { method: 'GET', signal: limited }));
  }

  /** Keeps the list of members fresh while a stream is open. Returns a function that stops that. */
  followMembers(): () => void {
    const { members } = this.#parts;
    if (members === undefined) return () => {};
    const ended = new AbortController();
    const cancel = everyTick(MEMBERS_MS, () => {
      // Another stream may have just asked.
      if (performance.now() - this.#membersAskedMs < MEMBERS_MS / 2 || members.isIndirect()) return;
      // While nobody reads the stream, we don't notice if a stranger takes over the address.
      if (this.#parts.isLearned && !this.#liveness.isInTouch) return;
      this.#membersAskedMs = performance.now();
      const ask = (signal: AbortSignal) =>
        this.#exchangeOnce(
          MEMBERS_PATH,
          this.#askingForMembers<ExchangeRequest>(MEMBERS_PATH, { method: 'HEAD', signal }),
        );
      within(MEMBERS_MS, ended.signal, ask).catch(() => undefined);
    });
    return () => {
      cancel();
      ended.abort();
    };
  }

  /** See `streamEvents`. */
  stream<T>(
    path: string,
    headers: Record<string, string>,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<T, void, undefined> {
    const { fetch, timeoutMs, canFailOver } = this.#parts;
    const open = (limited: AbortSignal) =>
      fetch(this.#url, withFailover(path, canFailOver), this.#askingForMembers(path, { headers, signal: limited }));
    const limit: Limit = (waitsMs, step) =>
      within(waitsMs + timeoutMs, signal, async (limited, onSilence) => {
        const onDropped = (): void => onSilence(noAnswerWithin(waitsMs + DROPPED_MS));
        const result = await step(limited).finally(this.#liveness.watch({ waitsMs, onSilence, onDropped }));
        if (waitsMs > 0) this.#liveness.heard();
        return result;
      });
    return streamEvents<T>(open, signal, limit, (response, body) => this.#streamRefusal(response, body));
  }

  #streamRefusal(response: Response, body: Uint8Array): Error {
    const isUnknown = response.status === 404 && (this.#upstream.isUpstream || isFromNode(response));
    return isUnknown ? unknownCall(this.#url, 'streams of changes') : errorOfResponse(this.#url, response, body);
  }
}

function isProbe(path: string): boolean {
  return path === HEALTH_PATH || path === READY_PATH;
}

function asFromNode({ status, redirected, url, body, headers }: HttpReply): HttpReply {
  const get = (name: string): string | null => (name === NODE_HEADER ? '' : headers.get(name));
  return { status, redirected, url, body, headers: { get, has: (name) => get(name) !== null } };
}

/** Upstream nodes name their enclave only in the body of their health. */
function enclaveIn({ headers, body }: HttpReply, isHealth: boolean): string | undefined {
  const header = headers.get(ENCLAVE_HEADER);
  if (header) return orElse(() => decodeURIComponent(header), undefined);
  const name: unknown = isHealth && orElse(() => JSON.parse(new TextDecoder().decode(body)).enclave, undefined);
  return typeof name === 'string' ? name : undefined;
}

function needsQuorum(call: NodeRequest): boolean {
  return isChange(call) || isQuorumRead(call);
}

function answerIn(url: string, call: NodeRequest, response: HttpReply): ClientAnswer | Error {
  const { status, body } = response;
  const feature = status === 404 && !isAboutValue(call) && isFromNode(response) && featureOf(call);
  if (feature) return unknownCall(url, feature);
  const facts = factsIn(response.headers);
  // A 404 with a body means that the path is unknown, not that the key is missing. DELETE is the exception.
  const size = call.method === 'HEAD' ? facts.size : body.length;
  const isUnknownPath = status === 404 && call.method !== 'DELETE' && size > 0;
  const code = status < 400 ? undefined : (response.headers.get(ERROR_HEADER) ?? undefined);
  if (!isFromNode(response) || !isExpected(call, status, code) || isUnknownPath)
    return errorOfResponse(url, response, body);
  const isCutOff = response.headers.has(CUT_OFF_HEADER);
  const isWeak = response.headers.has(WEAK_HEADER);
  return { status, code, isCutOff, isWeak, facts, bytes: body };
}
