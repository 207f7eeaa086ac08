import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { type Entry, NO_BYTES } from '../../basics/entry.js';
import { ownedText } from '../../basics/text.js';
import { LIFETIME_FORM, parseWholeSeconds } from '../../config/value-types.js';
import {
  CREATED_AT_HEADER,
  CURRENT_PARAMETER,
  DATA_PREFIX,
  DEFAULT_TTL_SECONDS,
  FENCE_HEADER,
  KEY_HEADER,
  MAX_WAIT_SECONDS,
  ORIGINAL_TTL_HEADER,
  parseDuration,
  parseLifetime,
  REMAINING_TTL_HEADER,
  SIZE_HEADER,
  TTL_HEADER,
  UNCONFIRMED_PARAMETER,
  WEAK_HEADER,
} from '../../contract/http-api.js';
import { whyNotServing } from '../../gossip/state/node-state.js';
import type { UnreadAnswers } from '../../network/http/answers.js';
import { mayFailOverIn } from '../../network/http/attempts.js';
import {
  type ChangeAnswer,
  conditionOf,
  isMatched,
  refusalOfChange,
  unmetText,
} from '../../network/http/conditions.js';
import { onceGone } from '../../network/http/connections.js';
import { type Deadline, timeHeaders } from '../../network/http/deadlines.js';
import type { OnAnswer, PlainHandler } from '../../network/http/fast-lane.js';
import { type PlainRequest, TTL_FIELD } from '../../network/http/plain-requests.js';
import {
  CUT_OFF,
  codeHeader,
  type HttpReply,
  logFailure,
  markCutOff,
  type RawHeaders,
  type Reply,
  redirectReply,
  refusalReply,
  type StreamedReply,
  textReply,
  UTF8_TEXT,
} from '../../network/http/replies.js';
import { networkOf } from '../../network/http/request-admission.js';
import { encodedValuesIn, flagIn, parameterIn, parseTarget, percentDecode } from '../../network/http/request-target.js';
import type { Log } from '../../ports/ports.js';
import type { ReadOutcome } from '../../replication/read-outcome.js';
import type { TtlRange } from '../../replication/ttl-limits.js';
import { awakeMs } from '../../runtime/real-time.js';
import { accept, type Parsed, quoted, refuse } from '../../runtime/text.js';
import { entityTag, hasNews, isoTime, remainingSeconds, valueIn } from '../../store/entry-facts.js';
import { type Condition, holdMark, KEEP_TTL } from '../../wire/conditional-change.js';
import { isClientKey } from '../../wire/fields.js';
import { readRequestId } from '../../wire/request-id.js';
import { countAs, countAsWait, UNTIMED } from '../calls/call-counts.js';
import type { ClientAccess } from '../calls/client-access.js';
import { checkScope, RefusedRequest, valid } from '../calls/refusals.js';
import { attemptOf, requestIdIn } from '../calls/repeats.js';
import type { LaterReply, RouteRequest } from '../calls/route-request.js';
import { type Checked, readTtl } from '../calls/ttls.js';
import { CACHE_PUT, CALL_BY_METHOD, type ChangeCall, type ReadCall, type Ttl } from '../calls/value-calls.js';
import {
  type AnyRead,
  busy,
  departureOf,
  failedRead,
  INVALID_KEY,
  keptExpiry,
  ttlRuleOf,
  type Unavailable,
} from '../calls/value-checks.js';
import type { Core } from '../parts/core.js';
import { waitCurrent } from './current-wait.js';
import type { RouteParts } from './route-parts.js';

export const WAIT_FORM: string = `whole seconds from 0 to ${MAX_WAIT_SECONDS}, such as 30, 30s or 5m`;
/** Read consistency levels. The first is the default. */
export const CONSISTENCIES = ['one', 'quorum'] as const;

const TEXT: RawHeaders = ['Content-Type', 'text/plain'];
const CLOSE: RawHeaders = ['Connection', 'close'];
const VALUE_TYPE = 'application/octet-stream';

/** Tells clients that a 400 or 404 is about the key in `?key=`. Upstream nodes send those for the empty path. */
const KEY_IN_QUERY = [KEY_HEADER, 'query'] as const;

const ABSENT: HttpReply = { status: 404, headers: codeHeader('no_value'), body: NO_BYTES };

/** Serves `VALUE_CALLS` at `/v1/data/{key}`. The fast lane shares `answerTo` and `replyTo` through `PlainRoutes`. */
export class DataRoutes {
  readonly #parts: RouteParts;
  readonly #core: Core;

  constructor(parts: RouteParts) {
    this.#parts = parts;
    this.#core = parts.core;
  }

  /** Builds the response to an unconditional read. */
  answerTo(entry: Entry | undefined): HttpReply {
    if (entry === undefined) return ABSENT;
    const headers = this.#headersOf(entry, entityTag(entry));
    headers.push('Content-Type', VALUE_TYPE);
    return { status: 200, headers, body: entry.bytes };
  }

  answerToRead(outcome: ReadOutcome): HttpReply {
    if (outcome.kind === 'found') return this.answerTo(outcome.entry);
    if (outcome.kind === 'absent') return ABSENT;
    const { text, retryAfter } = failedRead(outcome);
    const headers = [...UTF8_TEXT, 'Retry-After', String(retryAfter), ...codeHeader('unavailable')];
    return { status: 503, headers, body: Buffer.from(text) };
  }

  /** Builds the response to a change. */
  replyTo(
    { status, code, text, decided, present, weakness, retryAfter = 1 }: ChangeAnswer,
    written: Entry | undefined,
    deadline: Deadline | undefined,
  ): HttpReply {
    const headers = [...TEXT];
    if (deadline !== undefined) headers.push(...timeHeaders(this.#core));
    if (written !== undefined) headers.push(...this.#headersOf(written, entityTag(written)));
    if (decided !== undefined) headers.push(FENCE_HEADER, String(decided.version.ms));
    if (present !== undefined) headers.push(...this.#headersOf(present, present.tag));
    if (weakness !== undefined) headers.push(WEAK_HEADER, weakness);
    if (code !== undefined) headers.push(...codeHeader(code));
    if (status === 503) headers.push('Retry-After', String(retryAfter));
    return { status, headers, body: text };
  }

  /** Metadata headers for reads, writes and 304 responses. */
  #headersOf(entry: Pick<Entry, 'createdMs' | 'ttlSeconds' | 'expiresAtMs'>, tag: string): string[] {
    const { clock } = this.#core;
    const created = isoTime(clock.wallAt(entry.createdMs));
    const ttl = String(entry.ttlSeconds);
    const remaining = String(remainingSeconds(entry, clock.nowMs()));
    return ['ETag', tag, CREATED_AT_HEADER, created, ORIGINAL_TTL_HEADER, ttl, REMAINING_TTL_HEADER, remaining];
  }

  handle(call: ReadCall | ChangeCall, request: RouteRequest): LaterReply {
    const { req, query, subject: key } = request;
    checkScope(request.scope, call, key);
    if (call.kind === 'read') return query === '' ? this.#read(request) : this.#readWithQuery(request);
    const refusal = refusalOfChange(req.headers);
    if (refusal !== undefined) return refusalReply(refusal.code, refusal.text);
    const asked = valid(conditionOf(req.headers));
    const change = valid(parseChange(call, this.#core.ttl, query, String(req.headers[TTL_FIELD] ?? ''), asked));
    return this.#parts.writes.during(() => this.#change(request, change));
  }

  #readWithQuery(request: RouteRequest): LaterReply {
    const read = valid(parseRead(request.query));
    const { isCurrent, wait } = read;
    const isQuorum = needsQuorum(read, this.#core);
    if (wait === undefined) return isQuorum ? this.#readQuorum(request) : this.#read(request);
    const seconds = parseDuration(wait) === 0 ? 0 : (parseWholeSeconds(wait) ?? Number.POSITIVE_INFINITY);
    if (seconds > MAX_WAIT_SECONDS) throw new RefusedRequest(`Invalid wait ${quoted(wait)}: expected ${WAIT_FORM}`);
    if (!isQuorum) return this.#readLater(request, seconds);
    if (isCurrent) return this.#waitCurrent(request, seconds);
    throw new RefusedRequest('Invalid wait: cannot be combined with consistency=quorum; use current=true');
  }

  #read(request: RouteRequest): LaterReply {
    const { store, cluster } = this.#core;
    const key = request.subject;
    const entry = store.get(key);
    if (cluster.calls.lookups.trusts(key, entry)) return this.#replyWithEntry(request, entry, 'store');
    return cluster.calls.lookups.find(key).then((outcome) => this.#replyWithOutcome(request, outcome));
  }

  async #readQuorum(request: RouteRequest): Promise<Reply> {
    return this.#replyWithOutcome(request, await this.#core.cluster.calls.read(request.subject));
  }

  /**
   * Long poll. Responds when the key has a value that is new to the client, the client's value is deleted, or the wait
   * times out.
   */
  async #readLater(request: RouteRequest, seconds: number): Promise<Reply> {
    const { req, res, subject: key } = request;
    const { admission, memberList, waits } = this.#parts;
    const { cluster, tree } = this.#core;
    const wantsCutOff = valid(flagIn(request.query, 'failover'));
    let lacked: Entry | undefined;
    if (seconds > 0 && !isNews(req, waits.currentEntry(key))) {
      const address = admission.addressOf(req);
      const refusal = waits.whyCannotWait(address);
      if (refusal !== undefined) return unavailableReply(busy(refusal));
      const waiter = { key, address, isNews: isNews.bind(undefined, req), wantsCutOff };
      countAsWait(res);
      lacked = await waits.hold(waiter, seconds * 1000, (end) => onceGone(res, end));
      markCutOff(res, tree.sendsClientsAway);
      memberList.tell(req, res);
    }
    if (lacked !== undefined) return this.#replyWithEntry(request, valueIn(lacked), 'copy');
    const departure = isNews(req, valueIn(waits.currentEntry(key))) ? undefined : this.#departureReply(request);
    return departure ?? this.#replyWithOutcome(request, await cluster.calls.lookups.findCurrent(key));
  }

  async #waitCurrent(request: RouteRequest, seconds: number): Promise<Reply> {
    const { req, res, subject: key } = request;
    const { admission, memberList, waits } = this.#parts;
    if (seconds > 0) countAsWait(res);
    const outcome = await waitCurrent(this.#core, waits, {
      key,
      address: admission.addressOf(req),
      known: req.headers['if-none-match'],
      ms: seconds * 1000,
      onGone: (end) => onceGone(res, end),
    });
    memberList.tell(req, res);
    const isFound = outcome.kind === 'found' && isNews(req, outcome.entry);
    const departure = isFound ? undefined : this.#departureReply(request);
    return departure ?? this.#replyWithOutcome(request, outcome);
  }

  /** If this node is leaving, returns a reply that tells the client to wait elsewhere. */
  #departureReply(request: RouteRequest): Reply | undefined {
    const { now } = this.#core.state;
    if (now.successor !== undefined) return redirectReply(request.req, now.successor, request);
    const departure = departureOf(now);
    return departure && unavailableReply(departure, now.isDraining ? CLOSE : []);
  }

  #replyWithOutcome(request: RouteRequest, outcome: AnyRead): Reply {
    markCutOff(request.res, this.#core.tree.sendsClientsAway);
    if (outcome.kind === 'found') return this.#replyWithEntry(request, outcome.entry, 'lookup');
    return outcome.kind === 'absent' ? ABSENT : unavailableReply(failedRead(outcome));
  }

  /** @param source where the bytes come from. A lookup may return the store's own memory, or another replica's value. */
  #replyWithEntry({ req, res }: RouteRequest, entry: Entry | undefined, source: 'store' | 'copy' | 'lookup'): Reply {
    if (entry === undefined) return ABSENT;
    const tag = entityTag(entry);
    const headers = this.#headersOf(entry, tag);
    if (!valid(isMatched(req.headers['if-match'], tag))) return textReply(412, unmetText({ tag }), headers);
    if (!isNews(req, entry)) return notModified(headers);
    const size = String(entry.bytes.byteLength);
    headers.push('Content-Type', VALUE_TYPE, 'Content-Length', size);
    // A proxy that compresses drops Content-Length, and browsers can't ask it not to.
    if (req.method === 'HEAD') headers.push(SIZE_HEADER, size);
    const writeBody = (): void => {
      const isStored = source === 'store' || (source === 'lookup' && this.#isStored(entry));
      this.#parts.answers.endWithValue(res, entry.bytes, isStored);
    };
    return { status: 200, headers, writeBody };
  }

  #isStored({ key, bytes }: Entry): boolean {
    return this.#core.store.get(key)?.bytes.buffer === bytes.buffer;
  }

  async #change(request: RouteRequest, { call, ttl, condition, isForced }: ParsedChange): Promise<Reply> {
    const { req, res, query, subject: key } = request;
    const attempt = { ...attemptOf(req.headers, query), mayFailOver: mayFailOverIn(query) };
    const address = this.#parts.admission.addressOf(req);
    const value = call.takesValue ? await request.body() : NO_BYTES;
    const asked = { call, key, value, ttl, condition, isForced, attempt, address };
    const reply = await new Promise<HttpReply>((resolve, reject) => {
      this.#parts.changes.start(asked, undefined, (answer, written) => {
        if (answer.status === 500) return reject(answer.error);
        if (answer.outcome !== undefined) countAs(res, answer.outcome);
        resolve(this.replyTo(answer, written, attempt.deadline));
      });
    });
    // A write may have waited for its quorum until the node found that it is cut off.
    if (call.takesValue) markCutOff(res, this.#core.tree.sendsClientsAway);
    return reply;
  }
}

/** Decodes the key in the path. If the path has none, reads it from `?key=` and says so in the response's headers. */
export function parseKey(inPath: string, { res, query }: RouteRequest): Parsed<string> {
  const inQuery = inPath === '' ? encodedValuesIn(query, 'key') : [];
  if (inQuery.length > 0) res.setHeader(...KEY_IN_QUERY);
  if (inQuery.length > 1) return refuse('Invalid key: must be given only once');
  const key = percentDecode(inQuery[0] ?? inPath);
  if (key === undefined) return refuse('Invalid key: must be percent-encoded UTF-8');
  return isClientKey(key) ? accept(key) : refuse(INVALID_KEY);
}

/** Returns true if the entry differs from what the client says it has in `If-None-Match`. */
function isNews(req: IncomingMessage, entry: Entry | undefined): boolean {
  return hasNews(req.headers['if-none-match'], entry);
}

/** A 304 has no Content-Length, because that would describe the value. */
function notModified(headers: RawHeaders): StreamedReply {
  return { status: 304, headers, writeBody: (res) => void res.end() };
}

function unavailableReply(why: Unavailable, more: RawHeaders = []): Reply {
  return textReply(503, why.text, ['Retry-After', String(why.retryAfter), ...more]);
}

interface ParsedRead {
  readonly isCurrent: boolean;
  readonly asksQuorum: boolean;
  readonly wait: string | undefined;
}

/** Parses the options of a read, for both the router and the fast lane. */
function parseRead(query: string): Parsed<ParsedRead> {
  const search = new URLSearchParams(query);
  const consistency = parameterIn(search, 'consistency') ?? CONSISTENCIES[0];
  if (!CONSISTENCIES.some((known) => known === consistency))
    return refuse(`Invalid consistency ${quoted(consistency)}: must be ${CONSISTENCIES.join(' or ')}`);
  const current = flagIn(query, CURRENT_PARAMETER);
  if (!current.ok) return current;
  return accept({ isCurrent: current.value, asksQuorum: consistency === 'quorum', wait: parameterIn(search, 'wait') });
}

function needsQuorum({ isCurrent, asksQuorum }: ParsedRead, { cluster }: Pick<Core, 'cluster'>): boolean {
  return isCurrent ? cluster.calls.weakness === undefined : asksQuorum;
}

interface ParsedChange {
  readonly call: ChangeCall;
  readonly ttl: Ttl;
  readonly condition: Condition | undefined;
  readonly isForced: boolean;
}

/** Parses the options of a change, for both the router and the fast lane. */
function parseChange(
  call: ChangeCall,
  range: TtlRange,
  query: string,
  ttlField: string,
  asked: Condition | undefined,
): Checked<ParsedChange> {
  const marked = withOptions(call, asked, query);
  if (!marked.ok) return marked;
  const condition = call.takesValue ? withLock(marked.value, query) : withUnconfirmed(marked.value, query);
  if (!condition.ok) return condition;
  const ttl = ttlIn(call, range, query, ttlField, condition.value);
  if (!ttl.ok) return ttl;
  const cache = call.takesValue ? rareFlagIn(query, 'cache') : UNSET;
  if (!cache.ok) return cache;
  const force = rareFlagIn(query, 'force');
  if (!force.ok) return force;
  return accept({
    call: cache.value ? CACHE_PUT : call,
    ttl: ttl.value,
    condition: condition.value,
    isForced: force.value,
  });
}

const UNSET: Parsed<boolean> = accept(false);

/** Like `flagIn`, but doesn't parse a query that lacks the name. */
function rareFlagIn(query: string, name: string): Parsed<boolean> {
  return query.includes(name) ? flagIn(query, name) : UNSET;
}

function withLock(condition: Condition | undefined, query: string): Parsed<Condition | undefined> {
  const lock = rareFlagIn(query, 'lock');
  if (!lock.ok) return lock;
  if (!lock.value) return accept(condition);
  if (condition === undefined) return refuse('Invalid lock: requires If-None-Match: * or If-Match');
  return condition.isData
    ? refuse('lock and hold=false cannot be used together')
    : accept({ ...condition, isLock: true });
}

/** Adds what the query says about the condition. A plain write has none, and never holds its key. */
function withOptions(call: ChangeCall, condition: Condition | undefined, query: string): Parsed<Condition | undefined> {
  if (condition === undefined && call.takesValue) return accept(condition);
  const hold = holdIn(query);
  if (!hold.ok) return hold;
  const marked = hold.value === undefined ? condition : { ...condition, ...holdMark(hold.value) };
  const isCreation = condition?.ifNoneMatch === '*' && condition.ifMatch === undefined;
  if (isCreation && query.split('&').includes('in_line=true'))
    return hold.value === false
      ? refuse('in_line and hold=false cannot be used together')
      : accept({ ...marked, isInLine: true });
  return accept(marked);
}

function holdIn(query: string): Parsed<boolean | undefined> {
  const isGiven = query.includes('hold') && parameterIn(new URLSearchParams(query), 'hold') !== undefined;
  return isGiven ? flagIn(query, 'hold') : accept(undefined);
}

function withUnconfirmed(condition: Condition | undefined, query: string): Parsed<Condition | undefined> {
  if (!query.includes(UNCONFIRMED_PARAMETER)) return accept(condition);
  const text = parameterIn(new URLSearchParams(query), UNCONFIRMED_PARAMETER);
  if (text === undefined) return accept(condition);
  const unconfirmedSeconds = parseLifetime(text);
  return unconfirmedSeconds === undefined
    ? refuse(`Invalid ${UNCONFIRMED_PARAMETER} ${quoted(text)}: expected ${LIFETIME_FORM}`)
    : accept({ ...condition, unconfirmedSeconds });
}

/** The queries that our clients send with plain writes. `URLSearchParams` takes several times as long to read them. */
const USUAL_QUERY = /^ttl=([\w:]+)(?:&failover=true)?$/;

function ttlTextIn(query: string): string {
  if (query === '' || query === 'failover=true') return '';
  return USUAL_QUERY.exec(query)?.[1] ?? parameterIn(new URLSearchParams(query), 'ttl') ?? '';
}

/** Like `readTtl`, but a write may also keep the expiry. */
function ttlIn(
  call: ChangeCall,
  range: TtlRange,
  query: string,
  field: string,
  condition: Condition | undefined,
): Checked<Ttl> {
  if (!call.takesTtl) return accept(DEFAULT_TTL_SECONDS);
  const inQuery = ttlTextIn(query);
  if ((inQuery || field) === KEEP_TTL)
    return keptExpiry(`${inQuery ? 'ttl' : TTL_HEADER} ${quoted(KEEP_TTL)}`, condition);
  const ttl = readTtl(ttlRuleOf(condition), range, inQuery, field);
  if (ttl.ok || condition?.ifMatch === undefined || !ttl.detail?.endsWith(LIFETIME_FORM)) return ttl;
  return refuse(`${ttl.detail}, or ${KEEP_TTL}`);
}

/**
 * Values up to this size are copied into the response. Larger ones go through node:http, which sends them without
 * copying.
 */
const MAX_COPIED_BYTES = 16 * 1024;

/** The queries of our clients' reads, parsed in advance. */
const USUAL_READS: ReadonlyMap<string, Parsed<ParsedRead>> = new Map(
  ['', 'consistency=quorum', `${CURRENT_PARAMETER}=true`, `consistency=quorum&${CURRENT_PARAMETER}=true`].map(
    (query) => [query, parseRead(query)],
  ),
);

interface PlainRouteParts extends RouteParts {
  readonly log: Log;
  readonly guard: { admitsPlain(socket: Socket): boolean };
  readonly access: ClientAccess;
  readonly data: DataRoutes;
  readonly unread: UnreadAnswers;
}

/**
 * The fast lane's handler for simple reads and writes, with the same results as `Router`. Everything else falls through
 * to the router, including requests that will be rejected, so that rejections live in one place.
 */
export class PlainRoutes implements PlainHandler {
  readonly #parts: PlainRouteParts;

  constructor(parts: PlainRouteParts) {
    this.#parts = parts;
  }

  answer(request: PlainRequest, body: Buffer, socket: Socket, onAnswer: OnAnswer): boolean {
    const { method, url, fields } = request;
    const call = CALL_BY_METHOD.get(method);
    if (call === undefined || !fields.isUsual || !url.startsWith(DATA_PREFIX)) return false;
    const { core, guard, access, memberList } = this.#parts;
    if (fields.membersTag !== undefined && memberList.newsFor(fields.membersTag) !== undefined) return false;
    const target = parseTarget(url);
    if (target === undefined || whyNotServing(core.state.now) !== undefined || !guard.admitsPlain(socket)) return false;
    const path = target.path.slice(DATA_PREFIX.length);
    // A local read doesn't store its key, so the key can be a substring of the request. Other requests get a copy from
    // `percentDecode`.
    const key = call.kind === 'read' && !path.includes('%') ? path : percentDecode(path);
    if (!isClientKey(key) || !access.allows(socket, request.token, call, key)) return false;
    if (call.kind === 'change')
      return call.takesValue && this.#write(call, key, target.query, request, body, socket, onAnswer);
    const isPlain = call.sendsValue && body.length === 0 && fields.condition === undefined;
    return isPlain && this.#read(call, key, target.query, request, socket, onAnswer);
  }

  failed(request: PlainRequest, error: unknown): HttpReply {
    logFailure(this.#parts.log, request, error);
    this.#parts.counts.count(CALL_BY_METHOD.get(request.method), 500, UNTIMED);
    return {
      status: 500,
      headers: [...UTF8_TEXT, ...codeHeader('internal_error')],
      body: Buffer.from('Internal error'),
    };
  }

  unread(socket: Socket): void {
    this.#parts.unread.followWritten(socket);
  }

  #read(
    call: ReadCall,
    key: string,
    query: string,
    request: PlainRequest,
    socket: Socket,
    onAnswer: OnAnswer,
  ): boolean {
    const read = USUAL_READS.get(query) ?? parseRead(query);
    if (!read.ok || read.value.wait !== undefined) return false;
    return needsQuorum(read.value, this.#parts.core)
      ? this.#readCurrent(call, ownedText(key), request, socket, onAnswer)
      : this.#readOwn(call, key, socket, onAnswer);
  }

  #readOwn(call: ReadCall, key: string, socket: Socket, onAnswer: OnAnswer): boolean {
    const { core, admission, data, counts } = this.#parts;
    const startedMs = awakeMs();
    const entry = core.store.get(key);
    if (!core.cluster.calls.lookups.trusts(key, entry)) return false;
    const answer = data.answerTo(entry);
    if (answer.body.byteLength > MAX_COPIED_BYTES || !admission.admitsPlain(socket)) return false;
    counts.count(call, answer.status, startedMs);
    onAnswer(this.#marked(answer));
    return true;
  }

  /** The own copy shows whether the value is small. If it has grown meanwhile, it is copied all the same. */
  #readCurrent(call: ReadCall, key: string, request: PlainRequest, socket: Socket, onAnswer: OnAnswer): boolean {
    const { core, access, admission, data, counts } = this.#parts;
    const startedMs = awakeMs();
    const own = core.store.get(key);
    const isSmall = core.cluster.calls.lookups.trusts(key, own) && (own?.bytes.byteLength ?? 0) <= MAX_COPIED_BYTES;
    if (!isSmall || !admission.admitsPlain(socket)) return false;
    access.follow(socket, request.token, socket);
    void core.cluster.calls
      .read(key)
      .then((outcome) => {
        const answer = data.answerToRead(outcome);
        counts.count(call, answer.status, startedMs);
        return this.#marked(answer);
      })
      .catch((error: unknown) => this.failed(request, error))
      .then((answer) => {
        access.unfollow(socket);
        onAnswer(answer);
      });
    return true;
  }

  #marked(answer: HttpReply): HttpReply {
    return this.#parts.core.tree.sendsClientsAway ? { ...answer, headers: [...answer.headers, ...CUT_OFF] } : answer;
  }

  #write(
    call: ChangeCall,
    key: string,
    query: string,
    request: PlainRequest,
    body: Buffer,
    socket: Socket,
    onAnswer: OnAnswer,
  ): boolean {
    const { access, admission, changes, data } = this.#parts;
    const { fields, token } = request;
    const change = parseChange(call, this.#parts.core.ttl, query, fields.ttl, fields.condition);
    const idText = fields.requestId ? undefined : requestIdIn(query);
    const requestId = fields.requestId ?? readRequestId(idText);
    const isValid = idText === undefined || requestId !== undefined;
    const needsRouter = !isValid || query.includes('deadline=');
    if (!change.ok || needsRouter || !admission.admitsPlain(socket)) return false;
    const attempt = { deadline: fields.deadline, requestId, mayFailOver: mayFailOverIn(query) };
    const { call: variant, ttl, condition, isForced } = change.value;
    const address = networkOf(socket);
    const startedMs = awakeMs();
    access.follow(socket, token, socket);
    const asked = { call: variant, key, value: body, ttl, condition, isForced, attempt, address };
    changes.start(asked, undefined, (answer, written) => {
      access.unfollow(socket);
      if (answer.status === 500) return onAnswer(this.failed(request, answer.error));
      this.#parts.counts.count(call, answer.status, startedMs, answer.outcome);
      onAnswer(this.#marked(data.replyTo(answer, written, fields.deadline)));
    });
    return true;
  }
}
