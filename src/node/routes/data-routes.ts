import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import {
  CREATED_AT_HEADER,
  DATA_PREFIX,
  DEFAULT_TTL_SECONDS,
  FENCE_HEADER,
  KEY_HEADER,
  MAX_WAIT_SECONDS,
  ORIGINAL_TTL_HEADER,
  parseDuration,
  REMAINING_TTL_HEADER,
  SIZE_HEADER,
  TTL_HEADER,
} from '../../client/http-api.js';
import type { Entry } from '../../gossip/basics/entry.js';
import { MAX_KEY_BYTES, MAX_VALUE_BYTES } from '../../gossip/basics/limits.js';
import type { Log, Metrics } from '../../gossip/ports/ports.js';
import type { ReadOutcome } from '../../gossip/replication/quorum-reader.js';
import { type ChangeOutcome, type Condition, KEEP_TTL } from '../../gossip/wire/conditional-change.js';
import { isKey } from '../../gossip/wire/fields.js';
import { LIFETIME_FORM, parseLifetime } from '../config/value-types.js';
import type { Core } from '../core.js';
import type { AnswerWriter, UnreadAnswers } from '../http/answers.js';
import type { BodyFault, BodyReader } from '../http/bodies.js';
import {
  answerToChange,
  conditionOf,
  isMatched,
  KEEP_NEEDS_MATCH,
  refusalOfChange,
  unmetText,
  WRITE_ANSWERS,
} from '../http/conditions.js';
import { InFlight, onceClosed, onceHalfClosed } from '../http/connections.js';
import type { OnAnswer, PlainHandler } from '../http/fast-lane.js';
import { type PlainRequest, TTL_FIELD } from '../http/plain-requests.js';
import {
  BASE_HEADERS,
  CUT_OFF,
  corsHeaders,
  type HttpReply,
  logFailure,
  markCutOff,
  type RawHeaders,
  RETRY,
  redirect,
  reply,
  replyMethodNotAllowed,
  replyRemoved,
  replyText,
} from '../http/replies.js';
import { clientAddress, type RequestAdmission } from '../http/request-admission.js';
import {
  countMalformed,
  encodedValuesIn,
  flagIn,
  parameterIn,
  parseTarget,
  percentDecode,
  type RequestTarget,
} from '../http/request-target.js';
import { entityTag, hasNews, isoTime, remainingSeconds } from '../store/entry-facts.js';
import { accept, type Parsed, quoted, refuse } from '../text.js';
import type { ClientAccess } from './client-access.js';
import { Waits } from './waits.js';

const ALLOW = 'GET, HEAD, PUT, DELETE, OPTIONS';
export const WAIT_FORM: string = `whole seconds from 0 to ${MAX_WAIT_SECONDS}, such as 30, 30s or 5m`;
/** Read consistency levels. The first is the default. */
export const CONSISTENCIES = ['one', 'quorum'] as const;
const EMPTY = new Uint8Array(0);

const TEXT: RawHeaders = ['Content-Type', 'text/plain'];
const VALUE_TYPE = 'application/octet-stream';

/** Tells clients that a 400 or 404 is about the key in `?key=`. Earlier releases send those for the empty path. */
const KEY_IN_QUERY = [KEY_HEADER, 'query'] as const;

const ABSENT: HttpReply = { status: 404, headers: [], body: EMPTY };

/** How long a write lasts, in seconds, and its condition. Only a conditional write can keep the expiry. */
type WriteTerms =
  | { readonly ttl: number; readonly condition: undefined }
  | { readonly ttl: number | typeof KEEP_TTL; readonly condition: Condition };

type DataCore = Pick<Core, 'clock' | 'store' | 'gossip' | 'serving' | 'tree'>;

/**
 * Handles `GET`, `HEAD`, `PUT` and `DELETE /v1/data/{key}`. This is the hot path, so it uses node:http directly. The
 * fast lane shares `answerTo` and `write` through `PlainRoutes`.
 */
export class DataRoutes {
  /** Client writes in progress, counted from the start of the request until the response. */
  readonly writes: InFlight = new InFlight();
  readonly waits: Waits;
  readonly #malformed;
  readonly #core: DataCore;
  readonly #bodies: BodyReader;
  readonly #writer: AnswerWriter;
  readonly #trustProxy: boolean;

  constructor(
    metrics: Metrics,
    core: DataCore,
    options: { readonly trustProxy: boolean },
    bodies: BodyReader,
    writer: AnswerWriter,
  ) {
    this.waits = new Waits(
      { clock: core.clock, metrics },
      core.store,
      () => core.serving.refusal !== undefined,
      () => core.tree.isCutOff,
    );
    this.#trustProxy = options.trustProxy;
    this.#malformed = countMalformed(metrics);
    this.#core = core;
    this.#bodies = bodies;
    this.#writer = writer;
  }

  /** Builds the response to an unconditional read. */
  answerTo(entry: Entry | undefined): HttpReply {
    if (entry === undefined) return ABSENT;
    const headers = this.#headersOf(entry, entityTag(entry));
    headers.push('Content-Type', VALUE_TYPE);
    return { status: 200, headers, body: entry.bytes };
  }

  /**
   * Writes a value. The store takes ownership of `bytes`. `onAnswer` is called when the outcome is known, which may be
   * synchronously.
   */
  write(key: string, bytes: Uint8Array, { ttl, condition }: WriteTerms, onAnswer: (answer: HttpReply) => void): void {
    const { conditional, writer } = this.#core.gossip;
    if (condition !== undefined) {
      void conditional.write(key, bytes, ttl, condition).then((outcome) => onAnswer(this.#answerTo(outcome)));
      return;
    }
    writer.begin(key, bytes, ttl, (outcome, entry) => {
      const [status, body] = WRITE_ANSWERS[outcome];
      const more =
        status < 300 && entry !== undefined ? this.#headersOf(entry, entityTag(entry)) : status === 503 ? RETRY : [];
      onAnswer({ status, headers: [...TEXT, ...more], body });
    });
  }

  /** Metadata headers for reads, writes and 304 responses. */
  #headersOf(entry: Pick<Entry, 'createdMs' | 'ttlSeconds' | 'expiresAtMs'>, tag: string): string[] {
    const { clock } = this.#core;
    const created = isoTime(clock.wallAt(entry.createdMs));
    const [ttl, remaining] = [String(entry.ttlSeconds), String(remainingSeconds(entry, clock.nowMs()))];
    return ['ETag', tag, CREATED_AT_HEADER, created, ORIGINAL_TTL_HEADER, ttl, REMAINING_TTL_HEADER, remaining];
  }

  async handle(req: IncomingMessage, res: ServerResponse, target: RequestTarget): Promise<void> {
    const found = keyOf(res, target);
    if (!found.ok) return this.#refuse(req, res, found.detail ?? 'Invalid key');
    const key = found.value;
    if (req.method === 'GET' || req.method === 'HEAD') {
      if (target.query !== '') return this.#readWithQuery(req, res, key, target);
      return this.#answer(req, res, this.#core.store.get(key));
    }
    if (req.method !== 'PUT' && req.method !== 'DELETE') return replyMethodNotAllowed(req, res, ALLOW);
    const refusal = refusalOfChange(req.headers);
    if (refusal !== undefined) return replyText(req, res, refusal.status, refusal.text);
    const condition = conditionOf(req.headers);
    if (!condition.ok) return this.#refuse(req, res, condition.detail ?? 'Invalid condition');
    if (req.method === 'DELETE') {
      const { conditional } = this.#core.gossip;
      return this.writes.during(async () => {
        const { status, body, headers } = this.#answerTo(await conditional.delete(key, condition.value));
        reply(req, res, status, body, headers);
      });
    }
    const terms = termsOf(target.query, String(req.headers[TTL_FIELD] ?? ''), condition.value);
    if (!terms.ok) return this.#refuse(req, res, terms.detail ?? 'Invalid ttl');
    return this.writes.during(() => this.#write(req, res, key, terms.value));
  }

  #refuse(req: IncomingMessage, res: ServerResponse, fault: string): void {
    this.#malformed.inc();
    replyText(req, res, 400, fault);
  }

  async #readWithQuery(req: IncomingMessage, res: ServerResponse, key: string, target: RequestTarget): Promise<void> {
    const search = new URLSearchParams(target.query);
    const consistency = parameterIn(search, 'consistency') ?? CONSISTENCIES[0];
    if (!CONSISTENCIES.some((known) => known === consistency)) {
      const allowed = CONSISTENCIES.join(' or ');
      return this.#refuse(req, res, `Invalid consistency ${quoted(consistency)}: must be ${allowed}`);
    }
    const wait = parameterIn(search, 'wait');
    if (wait !== undefined) {
      const seconds = parseDuration(wait) === 0 ? 0 : (parseLifetime(wait) ?? Number.POSITIVE_INFINITY);
      if (seconds > MAX_WAIT_SECONDS)
        return this.#refuse(req, res, `Invalid wait ${quoted(wait)}: expected ${WAIT_FORM}`);
      if (consistency === 'quorum') {
        return this.#refuse(req, res, 'Invalid wait: cannot be combined with consistency=quorum');
      }
      return this.#readLater(req, res, key, seconds, target);
    }
    if (consistency === 'quorum') return this.#readFromQuorum(req, res, key);
    return this.#answer(req, res, this.#core.store.get(key));
  }

  async #readFromQuorum(req: IncomingMessage, res: ServerResponse, key: string): Promise<void> {
    const outcome = await this.#core.gossip.reader.read(key);
    switch (outcome.kind) {
      case 'found':
        return this.#answer(req, res, outcome.entry, this.#isStored(outcome.entry));
      case 'absent':
        return this.#answer(req, res, undefined);
      default:
        return replyText(req, res, 503, unreadText(outcome), RETRY);
    }
  }

  /**
   * Long poll. Responds when the key has a value that is new to the client, the client's value is deleted, or the wait
   * times out.
   */
  async #readLater(
    req: IncomingMessage,
    res: ServerResponse,
    key: string,
    seconds: number,
    target: RequestTarget,
  ): Promise<void> {
    const { store, serving, tree } = this.#core;
    const failover = flagIn(target.query, 'failover');
    if (!failover.ok) return this.#refuse(req, res, failover.detail ?? 'Invalid failover');
    const isReady = (): boolean => isNews(req, store.entry(key));
    if (seconds > 0 && !isReady()) {
      const address = clientAddress(req, this.#trustProxy);
      const refusal = this.waits.refusalOf(address);
      if (refusal !== undefined) return replyText(req, res, 503, refusal, RETRY);
      await this.waits.hold({ key, address, isReady, canFailOver: failover.value }, seconds * 1000, (end) => {
        // A half-close almost always means that the client is gone. Otherwise we'd only notice when a write fails.
        onceHalfClosed(res, end);
        onceClosed(res, end);
      });
      markCutOff(res, tree.isCutOff);
    }
    const entry = store.get(key);
    if (!isNews(req, entry)) {
      if (serving.successor !== undefined) return redirect(req, res, serving.successor, target);
      if (serving.isDraining) return replyText(req, res, 503, 'Shutting down', [...RETRY, 'Connection', 'close']);
      if (serving.removal !== undefined) return replyRemoved(req, res);
    }
    this.#answer(req, res, entry);
  }

  /**
   * Returns true if the bytes are the local store's own memory. A quorum read may return another replica's value
   * instead.
   */
  #isStored({ key, bytes }: Entry): boolean {
    return this.#core.store.get(key)?.bytes.buffer === bytes.buffer;
  }

  #answer(req: IncomingMessage, res: ServerResponse, entry: Entry | undefined, isStored = true): void {
    if (res.headersSent || res.destroyed) return;
    if (entry === undefined) return reply(req, res, 404, EMPTY, []);
    const tag = entityTag(entry);
    const facts = this.#headersOf(entry, tag);
    const matched = isMatched(req.headers['if-match'], tag);
    if (!matched.ok) return this.#refuse(req, res, matched.detail ?? 'Invalid If-Match');
    if (!matched.value) return replyText(req, res, 412, unmetText({ tag }), facts);
    const headers = [...BASE_HEADERS, ...facts];
    const { origin } = req.headers;
    if (origin !== undefined) headers.push(...corsHeaders(origin));
    if (!isNews(req, entry)) return void res.writeHead(304, headers).end();
    const size = String(entry.bytes.byteLength);
    headers.push('Content-Type', VALUE_TYPE, 'Content-Length', size);
    // A proxy that compresses drops Content-Length, and browsers can't ask it not to.
    if (req.method === 'HEAD') headers.push(SIZE_HEADER, size);
    res.writeHead(200, headers);
    if (req.method === 'HEAD') res.end();
    else this.#writer.endWithValue(res, entry.bytes, isStored);
  }

  async #write(req: IncomingMessage, res: ServerResponse, key: string, terms: WriteTerms): Promise<void> {
    const body = await this.#bodies.read(req, MAX_VALUE_BYTES, 'clients');
    if (!body.ok) return replyToBadBody(req, res, body.reason, MAX_VALUE_BYTES);
    // The node may have been removed while the body was arriving. It is then already handing its data over.
    if (this.#core.serving.removal !== undefined) return replyRemoved(req, res);
    const answer = await new Promise<HttpReply>((resolve) => {
      this.write(key, body.bytes, terms, resolve);
    });
    // A write may have waited for its quorum until the node found that it is cut off.
    markCutOff(res, this.#core.tree.isCutOff);
    reply(req, res, answer.status, answer.body, answer.headers);
  }

  #answerTo(outcome: ChangeOutcome): HttpReply {
    const { status, text, entry, present } = answerToChange(outcome);
    const headers = [...TEXT];
    if (entry !== undefined) {
      headers.push(...this.#headersOf(entry, entityTag(entry)), FENCE_HEADER, String(entry.version.ms));
    }
    if (present !== undefined) headers.push(...this.#headersOf(present, present.tag));
    if (status === 503) headers.push(...RETRY);
    return { status, headers, body: text };
  }
}

/** Reads the key from the path. If the path has none, reads it from `?key=` and says so in the response's headers. */
function keyOf(res: ServerResponse, { path, query }: RequestTarget): Parsed<string> {
  const inQuery = path === DATA_PREFIX ? encodedValuesIn(query, 'key') : [];
  if (inQuery.length > 0) res.setHeader(...KEY_IN_QUERY);
  if (inQuery.length > 1) return refuse('Invalid key: must be given only once');
  const key = percentDecode(inQuery[0] ?? path.slice(DATA_PREFIX.length));
  if (key === undefined) return refuse('Invalid key: must be percent-encoded UTF-8');
  return isKey(key) ? accept(key) : refuse(`Invalid key: must be 1 to ${MAX_KEY_BYTES} bytes of UTF-8`);
}

/** Returns true if the entry differs from what the client says it has in `If-None-Match`. */
function isNews(req: IncomingMessage, entry: Entry | undefined): entry is Entry {
  return hasNews(req.headers['if-none-match'], entry);
}

/** Returns the error text for a failed quorum read. */
export function unreadText(outcome: Exclude<ReadOutcome, { readonly kind: 'found' }>): string {
  if (outcome.kind !== 'unreached') return 'Too many reads are waiting for a quorum';
  return `Quorum not reached: ${outcome.why ?? `${outcome.answered} of ${outcome.needed} replicas answered`}`;
}

/** Sends the error response for a rejected body. */
export function replyToBadBody(req: IncomingMessage, res: ServerResponse, reason: BodyFault, maxBytes: number): void {
  if (reason === 'too-large') replyText(req, res, 413, `Body too large: the limit is ${maxBytes} bytes`);
  if (reason === 'busy') replyText(req, res, 503, 'Too many concurrent uploads', ['Retry-After', '1']);
  if (reason === 'slow') replyText(req, res, 408, 'Request body arrived too slowly', ['Connection', 'close']);
}

/** Reads the TTL from `?ttl=`, falling back to the `X-TTL` header and then the default. Doesn't clamp it. */
function termsOf(query: string, field: string, condition: Condition | undefined): Parsed<WriteTerms> {
  const inQuery = query === '' ? '' : (parameterIn(new URLSearchParams(query), 'ttl') ?? '');
  const [name, text] = inQuery === '' ? [TTL_HEADER, field] : ['ttl', inQuery];
  const canKeep = condition?.ifMatch !== undefined;
  if (text === KEEP_TTL) {
    return canKeep ? accept({ ttl: text, condition }) : refuse(`Invalid ${name} ${quoted(text)}: ${KEEP_NEEDS_MATCH}`);
  }
  const ttl = text === '' ? DEFAULT_TTL_SECONDS : parseLifetime(text);
  if (ttl !== undefined) return accept({ ttl, condition });
  return refuse(`Invalid ${name} ${quoted(text)}: expected ${LIFETIME_FORM}${canKeep ? `, or ${KEEP_TTL}` : ''}`);
}

/**
 * Values up to this size are copied into the response. Larger ones go through node:http, which sends them without
 * copying.
 */
const MAX_COPIED_BYTES = 16 * 1024;

interface PlainRouteParts {
  readonly log: Log;
  readonly core: Pick<Core, 'store' | 'serving' | 'gossip' | 'tree'>;
  readonly admission: RequestAdmission;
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
    if (!fields.isUsual || !url.startsWith(DATA_PREFIX)) return false;
    const { core, access } = this.#parts;
    if (core.serving.refusal !== undefined || !access.allows(socket, request.token, method === 'GET')) return false;
    const target = parseTarget(url);
    if (target === undefined) return false;
    const path = target.path.slice(DATA_PREFIX.length);
    // A GET doesn't store its key, so the key can be a substring of the request. Other requests get a copy from
    // `percentDecode`.
    const key = method === 'GET' && !path.includes('%') ? path : percentDecode(path);
    if (!isKey(key)) return false;
    if (method === 'PUT') return this.#write(key, target.query, request, body, socket, onAnswer);
    const isRead = method === 'GET' && target.query === '' && body.length === 0 && fields.condition === undefined;
    return isRead && this.#read(key, socket, onAnswer);
  }

  failed(request: PlainRequest, error: unknown): HttpReply {
    logFailure(this.#parts.log, request, error);
    return { status: 500, headers: ['Content-Type', 'text/plain; charset=utf-8'], body: Buffer.from('Internal error') };
  }

  unread(socket: Socket): void {
    this.#parts.unread.followWritten(socket);
  }

  #read(key: string, socket: Socket, onAnswer: OnAnswer): boolean {
    const { core, admission, data } = this.#parts;
    const answer = data.answerTo(core.store.get(key));
    if (answer.body.byteLength > MAX_COPIED_BYTES || !admission.admitsPlain(socket)) return false;
    onAnswer(this.#marked(answer));
    return true;
  }

  #marked(answer: HttpReply): HttpReply {
    return this.#parts.core.tree.isCutOff ? { ...answer, headers: [...answer.headers, ...CUT_OFF] } : answer;
  }

  #write(
    key: string,
    query: string,
    { fields, token }: PlainRequest,
    body: Buffer,
    socket: Socket,
    onAnswer: OnAnswer,
  ): boolean {
    const { access, admission, data } = this.#parts;
    const terms = termsOf(query, fields.ttl, fields.condition);
    if (!terms.ok || !admission.admitsPlain(socket)) return false;
    data.writes.begin();
    access.follow(socket, token);
    const end = (): void => {
      data.writes.end();
      access.unfollow(socket);
    };
    try {
      data.write(key, body, terms.value, (answer) => {
        end();
        onAnswer(this.#marked(answer));
      });
    } catch (error) {
      end();
      throw error;
    }
    return true;
  }
}
