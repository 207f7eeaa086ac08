import { DEFAULT_TTL_SECONDS } from '../../client/http-api.js';
import { BY_HTTP, IF_ABSENT, MAX_BODY_BYTES, MAX_HELD_S, OPERATIONS } from '../../client/session-format.js';
import type { Entry } from '../../gossip/basics/entry.js';
import { faultOf } from '../../gossip/basics/error.js';
import { MAX_KEY_BYTES } from '../../gossip/basics/limits.js';
import { counters, type Log, type Metrics } from '../../gossip/ports/ports.js';
import type { ReadOutcome } from '../../gossip/replication/quorum-reader.js';
import {
  type ChangeOutcome,
  type Condition,
  KEEP_TTL,
  IF_ABSENT as NOTHING_THERE,
} from '../../gossip/wire/conditional-change.js';
import type { Core } from '../core.js';
import { answerToChange, ifMatching, KEEP_NEEDS_MATCH, WRITE_ANSWERS } from '../http/conditions.js';
import type { InFlight } from '../http/connections.js';
import { REMOVED, REMOVED_FOR_S } from '../http/replies.js';
import type { RequestAdmission } from '../http/request-admission.js';
import { countMalformed } from '../http/request-target.js';
import type { ClientAccess } from '../routes/client-access.js';
import { unreadText } from '../routes/data-routes.js';
import type { Waits } from '../routes/waits.js';
import type { WatchRoutes } from '../routes/watch-routes.js';
import { hasNews } from '../store/entry-facts.js';
import { accept, type Parsed, refuse as refused } from '../text.js';
import type { CallAnswer, DecodedCall } from './frames.js';
import type { Rights, Session } from './session.js';

const MAX_TOKEN_BYTES = 4096;
/** A read's body is an ETag or a prefix, and stays in memory while the read waits. */
const MAX_READ_BODY_BYTES = 4096;
const NO_BODY = Buffer.alloc(0);

/** The body of a watch call: an optional event id, a newline and a prefix. */
const WATCH_QUERY = /^(\d{0,15})\n(.*)$/s;

export interface CallParts {
  readonly core: Pick<Core, 'store' | 'gossip' | 'serving' | 'tree'>;
  readonly admission: Pick<RequestAdmission, 'admitCall' | 'countGuessOf' | 'retryAfterSeconds'>;
  readonly access: Pick<ClientAccess, 'refusalOf' | 'revision'>;
  /** Client writes in progress, over both HTTP and sessions. */
  readonly writes: Pick<InFlight, 'begin' | 'end'>;
  readonly waits: Pick<Waits, 'refusalOf' | 'hold'>;
  readonly watch: Pick<WatchRoutes, 'poll'>;
}

/** Executes the calls of client sessions. Reads and writes behave like `/v1/data`, with the same checks and errors. */
export class SessionCalls {
  readonly #log: Log;
  readonly #parts: CallParts;
  readonly #counters;
  readonly #malformed;

  constructor({ log, metrics }: { readonly log: Log; readonly metrics: Metrics }, parts: CallParts) {
    this.#log = log;
    this.#parts = parts;
    this.#counters = counters(metrics, {
      repram_session_calls_total: 'Client calls received over sessions.',
    });
    this.#malformed = countMalformed(metrics);
  }

  /** Catches errors, so that they fail the call instead of crashing the process. */
  make(session: Session, call: DecodedCall): void {
    if (call.operation === OPERATIONS.TOKEN) return this.#takeToken(session, call.body);
    this.#counters.repram_session_calls_total.inc();
    session.canFailOver ||= call.canFailOver;
    try {
      const refusal = this.#refusalOf(session, call);
      if (refusal !== undefined) session.answer(refusal);
      else if (call.operation === OPERATIONS.PUT) this.#write(session, call);
      else if (CHANGES.has(call.operation)) this.#change(session, call);
      else if (call.operation === OPERATIONS.WAIT) this.#wait(session, detached(call));
      else if (call.operation === OPERATIONS.WATCH) this.#watch(session, detached(call));
      else if (call.isQuorum) this.#readFromQuorum(session, detached(call));
      else session.answer(readAnswer(call, this.#parts.core.store.get(call.key as string)));
    } catch (error) {
      session.answer(this.#failed(call, error));
    }
  }

  #failed(call: DecodedCall, error: unknown): CallAnswer {
    const [operation] = Object.entries(OPERATIONS).find(([, code]) => code === call.operation) ?? [];
    this.#log.error('session call failed with an internal error', { operation, key: call.key, ...faultOf(error) });
    return refuse(call, 500, 'Internal error');
  }

  #takeToken(session: Session, body: Buffer): void {
    if (body.length > MAX_TOKEN_BYTES) return session.refuse('token too long');
    session.token = body.toString('latin1');
    session.rights = undefined;
  }

  /** Runs the checks in the same order as for HTTP data requests. */
  #refusalOf(session: Session, call: DecodedCall): CallAnswer | undefined {
    const { admission, core } = this.#parts;
    const departure = this.#departureOf(call);
    if (core.serving.refusal === 'draining') return departure;
    if (!admission.admitCall(session.address))
      return refuse(call, 429, 'Rate limit exceeded', admission.retryAfterSeconds);
    const refusal = this.#rightsOf(session)[WRITES.has(call.operation) ? 'write' : 'read'];
    if (refusal?.status === 403) admission.countGuessOf(session.address, session.token);
    if (refusal !== undefined) return refuse(call, refusal.status, refusal.text);
    if (departure !== undefined) return departure;
    if (call.body.length > MAX_BODY_BYTES) return { id: call.id, status: BY_HTTP };
    const fault = refusalOfForm(call);
    if (fault === undefined) return undefined;
    this.#malformed.inc();
    return refuse(call, 400, fault);
  }

  /** Returns the response that sends clients elsewhere if this node was replaced, is draining or was removed. */
  #departureOf(call: DecodedCall): CallAnswer | undefined {
    switch (this.#parts.core.serving.refusal) {
      case 'moved':
        return { id: call.id, status: BY_HTTP };
      case 'draining':
        return refuse(call, 503, 'Shutting down', 1);
      case 'removed':
        return refuse(call, 503, REMOVED, REMOVED_FOR_S);
      default:
        return undefined;
    }
  }

  #rightsOf(session: Session): Rights {
    const { access } = this.#parts;
    const { rights, token } = session;
    if (rights?.revision === access.revision) return rights;
    const [read, write] = [access.refusalOf(token, true), access.refusalOf(token, false)];
    session.rights = { revision: access.revision, read, write };
    return session.rights;
  }

  #write(session: Session, call: DecodedCall): void {
    const { id, key, body, ttlSeconds } = call;
    const { core, writes } = this.#parts;
    // Copy the value if it is small compared with its message. A slice would keep the whole message in memory until the
    // write reaches its quorum.
    const value = 2 * body.length < body.buffer.byteLength ? Buffer.from(body) : body;
    const end = (answer: CallAnswer): void => {
      session.end(answer);
      writes.end();
    };
    session.begin();
    writes.begin();
    try {
      core.gossip.writer.begin(key as string, value, ttlSeconds || DEFAULT_TTL_SECONDS, (outcome, entry) => {
        const [status, text] = WRITE_ANSWERS[outcome];
        end(status < 300 ? { id, status, entry } : refuse({ id }, status, text, status === 503 ? 1 : 0));
      });
    } catch (error) {
      end(this.#failed(call, error));
    }
  }

  /** Handles a conditional write or a delete. */
  #change(session: Session, call: DecodedCall): void {
    const { writes } = this.#parts;
    const change = changeIn(call);
    if (!change.ok) {
      this.#malformed.inc();
      return session.answer(refuse(call, 400, change.detail ?? 'Invalid condition'));
    }
    session.begin();
    writes.begin();
    void this.#answerToChange({ ...call, body: NO_BODY }, change.value).then((answer) => {
      session.end(answer);
      writes.end();
    });
  }

  async #answerToChange(call: DecodedCall, { condition, value }: SessionChange): Promise<CallAnswer> {
    const { conditional } = this.#parts.core.gossip;
    const key = call.key as string;
    const ttl = call.operation === OPERATIONS.CHANGE_KEEPING_EXPIRY ? KEEP_TTL : call.ttlSeconds || DEFAULT_TTL_SECONDS;
    try {
      const outcome =
        value === undefined
          ? await conditional.delete(key, condition)
          : await conditional.write(key, value, ttl, condition);
      return changeAnswer(call, outcome);
    } catch (error) {
      return this.#failed(call, error);
    }
  }

  /** The session equivalent of `?wait=`. */
  #wait(session: Session, call: DecodedCall): void {
    const { core, waits } = this.#parts;
    const { address, canFailOver } = session;
    const key = call.key as string;
    const answer = (): CallAnswer => readAnswer(call, core.store.get(key));
    const isReady = (): boolean => hasNews(knownBy(call), core.store.entry(key));
    const refusal = isReady() ? undefined : waits.refusalOf(address);
    if (refusal !== undefined) return session.answer(refuse(call, 503, refusal, 1));
    if (isReady()) return session.answer(answer());
    this.#hold(session, call, (ms, onGone) =>
      waits.hold({ key, address, isReady, canFailOver }, ms, onGone).then(answer),
    );
  }

  /** The session equivalent of `/v1/watch`. It responds once, and then the client polls again. */
  #watch(session: Session, call: DecodedCall): void {
    const { id, body } = call;
    const [, since, prefix] = WATCH_QUERY.exec(body.toString()) ?? [];
    if (since === undefined || prefix === undefined) return session.answer(refuse(call, 400, 'Invalid query'));
    const position = since === '' ? undefined : Number(since);
    this.#hold(session, call, async (ms, onGone) => {
      const events = await this.#parts.watch.poll({ prefix, canFailOver: session.canFailOver }, position, ms, onGone);
      return events === undefined
        ? refuse(call, 503, 'Too many subscribers to key changes', 10)
        : { id, status: 200, body: events };
    });
  }

  /**
   * Responds when `wait` resolves. Checks access again first, because the token may have been revoked in the meantime.
   */
  #hold(session: Session, call: DecodedCall, wait: (ms: number, onGone: OnGone) => Promise<CallAnswer>): void {
    let end: (() => void) | undefined;
    session.begin();
    void wait(1000 * Math.min(call.ttlSeconds, MAX_HELD_S), (callback) => {
      end = callback;
      session.onGone.add(callback);
    })
      .then((answer) => {
        const refusal = this.#rightsOf(session).read;
        if (refusal !== undefined) return refuse(call, refusal.status, refusal.text);
        return answer.entry === undefined ? (this.#departureOf(call) ?? answer) : answer;
      })
      .catch((error: unknown) => this.#failed(call, error))
      .then((answer) => {
        if (end !== undefined) session.onGone.delete(end);
        session.end(answer);
      });
  }

  #readFromQuorum(session: Session, call: DecodedCall): void {
    session.begin();
    const answerTo = (outcome: ReadOutcome): CallAnswer => {
      if (outcome.kind === 'found') return readAnswer(call, outcome.entry);
      return outcome.kind === 'absent' ? readAnswer(call, undefined) : refuse(call, 503, unreadText(outcome), 1);
    };
    void this.#parts.core.gossip.reader
      .read(call.key as string)
      .then(answerTo)
      .catch((error: unknown) => this.#failed(call, error))
      .then((answer) => session.end(answer));
  }
}

/** Operations handled by `#change`. `WRITES` lists all operations that need write access. */
const CHANGES: ReadonlySet<number> = new Set([OPERATIONS.CHANGE, OPERATIONS.CHANGE_KEEPING_EXPIRY, OPERATIONS.DELETE]);
const WRITES: ReadonlySet<number> = new Set([OPERATIONS.PUT, ...CHANGES]);

type OnGone = (end: () => void) => void;

/** Copies the body of a call that may take long. A slice would keep its whole message in memory. */
function detached(call: DecodedCall): DecodedCall {
  return { ...call, body: call.body.length === 0 ? NO_BODY : Buffer.from(call.body) };
}

function refusalOfForm({ operation, key, body }: DecodedCall): string | undefined {
  if (operation > OPERATIONS.CHANGE_KEEPING_EXPIRY) return 'Unknown operation';
  if (!WRITES.has(operation) && body.length > MAX_READ_BODY_BYTES)
    return `Invalid body: the ETag or prefix of a read may have ${MAX_READ_BODY_BYTES} bytes`;
  if (operation === OPERATIONS.WATCH || key !== undefined) return undefined;
  return `Invalid key: must be 1 to ${MAX_KEY_BYTES} bytes of UTF-8`;
}

interface SessionChange {
  readonly condition: Condition;
  /** `undefined` for a delete. */
  readonly value?: Uint8Array | undefined;
}

const LINE_FEED = 10;

function changeIn({ operation, body }: DecodedCall): Parsed<SessionChange> {
  const end = operation === OPERATIONS.DELETE ? body.length : body.indexOf(LINE_FEED);
  if (end < 0) return refused('Invalid condition: must be followed by a line feed');
  // Copy the value, because a slice would keep the whole message in memory.
  const value = operation === OPERATIONS.DELETE ? undefined : Buffer.from(body.subarray(end + 1));
  const text = body.toString('latin1', 0, end);
  if (text === '' && value === undefined) return accept({ condition: {} });
  if (text === IF_ABSENT && operation === OPERATIONS.CHANGE_KEEPING_EXPIRY)
    return refused(`Invalid condition: ${KEEP_NEEDS_MATCH}`);
  const condition = text === IF_ABSENT ? accept(NOTHING_THERE) : ifMatching(text);
  return condition.ok ? accept({ condition: condition.value, value }) : condition;
}

function changeAnswer({ id }: DecodedCall, outcome: ChangeOutcome): CallAnswer {
  const { status, text, entry, present } = answerToChange(outcome);
  if (entry !== undefined) return { id, status, entry, body: Buffer.from(String(entry.version.ms)) };
  if (status === 200) return { id, status };
  return { ...refuse({ id }, status, text, status === 503 ? 1 : 0), present };
}

/** Returns the ETag of the value that the client already has, if it sent one. */
function knownBy({ body }: DecodedCall): string | undefined {
  return body.length > 0 ? body.toString('latin1') : undefined;
}

function readAnswer(call: DecodedCall, entry: Entry | undefined): CallAnswer {
  const { id, operation } = call;
  if (entry === undefined) return { id, status: 404 };
  if (!hasNews(knownBy(call), entry)) return { id, status: 304, entry };
  if (operation === OPERATIONS.HEAD) return { id, status: 200, entry };
  const { bytes } = entry;
  return bytes.byteLength > MAX_BODY_BYTES ? { id, status: BY_HTTP } : { id, status: 200, entry, body: bytes };
}

function refuse(
  { id }: Pick<DecodedCall, 'id'>,
  status: number,
  text: string | Uint8Array,
  retryAfter = 0,
): CallAnswer {
  return { id, status, body: typeof text === 'string' ? Buffer.from(text) : text, retryAfter };
}
