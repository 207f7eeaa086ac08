import { type Entry, NO_BYTES } from '../../basics/entry.js';
import { faultOf } from '../../basics/error.js';
import {
  BY_HTTP,
  CURRENT_READ,
  IF_ABSENT,
  MAX_BODY_BYTES,
  MAX_HELD_S,
  MEMBERS_STATUS,
  OPERATIONS,
  TIME_STATUS,
} from '../../contract/session-format.js';
import { whyNotServing } from '../../gossip/state/node-state.js';
import { type ChangeAnswer, ifMatching } from '../../network/http/conditions.js';
import { clusterIdOf, parseDeadline } from '../../network/http/deadlines.js';
import type { RequestAdmission } from '../../network/http/request-admission.js';
import { countMalformed } from '../../network/http/request-target.js';
import { counters, type Log, type Metrics } from '../../ports/ports.js';
import { accept, type Parsed, refuse as refused } from '../../runtime/text.js';
import { hasNews, valueIn } from '../../store/entry-facts.js';
import { type Condition, IF_ABSENT as NOTHING_THERE } from '../../wire/conditional-change.js';
import { readRequestId } from '../../wire/request-id.js';
import { type CallCounts, UNTIMED } from '../calls/call-counts.js';
import type { ClientAccess } from '../calls/client-access.js';
import { JOB_BY_CODE, type JobRoute } from '../calls/job-calls.js';
import type { MemberList } from '../calls/member-list.js';
import { type Checked, grantTtl, type Invalid } from '../calls/ttls.js';
import {
  CACHE_PUT,
  CALL_BY_CODE,
  type ChangeCall,
  type ReadCall,
  type Ttl,
  type ValueCall,
} from '../calls/value-calls.js';
import type { ValueChanges } from '../calls/value-changes.js';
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
import { waitCurrent } from '../data/current-wait.js';
import type { JobRequest, JobRoutes } from '../data/job-routes.js';
import type { Waits } from '../data/waits.js';
import type { WatchRoutes } from '../data/watch-routes.js';
import type { Core } from '../parts/core.js';
import type { CallAnswer, DecodedCall } from './frames.js';
import type { Rights, Session } from './session.js';

const MAX_TOKEN_BYTES = 4096;
const MAX_TAG_BYTES = 64;
/** A read's body is an ETag or a prefix, and stays in memory while the read waits. */
const MAX_READ_BODY_BYTES = 4096;
const LONG_READ_BODY: string = `Invalid body: the ETag or prefix of a read may have ${MAX_READ_BODY_BYTES} bytes`;
const NO_BODY = Buffer.alloc(0);

/** The body of a watch call: an optional event id, a newline and a prefix. */
const WATCH_QUERY = /^(\d{0,15})\n(.*)$/s;

export interface CallParts {
  readonly core: Pick<Core, 'self' | 'store' | 'cluster' | 'state' | 'tree' | 'ttl'>;
  readonly admission: Pick<RequestAdmission, 'admitCall' | 'countGuessOf' | 'retryAfterSeconds'>;
  readonly access: Pick<ClientAccess, 'whyNotPermitted' | 'revision' | 'holderOf' | 'isNarrowed'>;
  readonly changes: Pick<ValueChanges, 'start'>;
  readonly counts: Pick<CallCounts, 'countSessionCall'>;
  readonly jobs: Pick<JobRoutes, 'answer'>;
  readonly memberList: Pick<MemberList, 'newsFor'>;
  readonly waits: Pick<Waits, 'whyCannotWait' | 'hold' | 'currentEntry'>;
  readonly watch: Pick<WatchRoutes, 'poll'>;
}

/** Serves `VALUE_CALLS` and `JOB_CALLS` over sessions, with the same checks and errors as over HTTP. */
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
    session.wantsCutOff ||= call.canFailOver;
    session.wantsMarks ||= call.canFailOver || call.wantsMarks;
    // A mirror's watch has that mode even if its client has only one node.
    session.mayFailOver ||= call.canFailOver && call.operation !== OPERATIONS.WATCH;
    if (call.operation === OPERATIONS.TOKEN) return this.#takeToken(session, call.body);
    if (call.operation === OPERATIONS.DEADLINE) return this.#takeDeadline(session, call);
    if (call.operation === OPERATIONS.REQUEST_ID) return this.#takeRequestId(session, call.body);
    if (call.operation === OPERATIONS.ABANDON) return session.onGone.get(call.ttlSeconds)?.();
    if (call.operation === OPERATIONS.MEMBERS) return this.#followMembers(session, call);
    this.#counters.repram_session_calls_total.inc();
    try {
      const declared = CALL_BY_CODE.get(call.operation) ?? JOB_BY_CODE.get(call.operation);
      const refusal = this.#checkAdmission(session, call, declared);
      if (refusal !== undefined) session.answer(call.operation, refusal);
      else if (declared === undefined) session.answer(call.operation, this.#invalid(call, 'Unknown operation'));
      else if (declared.kind === 'job') void this.#job(session, detached(call), declared);
      else this.#dispatch(session, call, declared);
    } catch (error) {
      session.answer(call.operation, this.#failed(call, error));
    }
    session.requestId = undefined;
  }

  #dispatch(session: Session, call: DecodedCall, declared: ValueCall): void {
    const { key } = call;
    if (declared.kind !== 'change' && call.body.length > MAX_READ_BODY_BYTES)
      return session.answer(call.operation, this.#invalid(call, LONG_READ_BODY));
    if (declared.kind === 'watch') return this.#watch(session, detached(call), declared);
    if (key === undefined) return session.answer(call.operation, this.#invalid(call, INVALID_KEY));
    const denial = this.#denialOf(session, call, declared, key);
    if (denial !== undefined) return session.answer(call.operation, denial);
    if (declared.kind === 'change') return this.#change(session, call, declared, key);
    if (call.operation === OPERATIONS.WAIT) return this.#wait(session, detached(call), declared, key);
    const { cluster } = this.#parts.core;
    const isQuorum = call.isQuorum && (call.ttlSeconds !== CURRENT_READ || cluster.calls.weakness === undefined);
    if (isQuorum) return this.#readElsewhere(session, detached(call), declared, cluster.calls.read(key));
    this.#read(session, call, declared, key);
  }

  #read(session: Session, call: DecodedCall, declared: ReadCall, key: string): void {
    const { store, cluster } = this.#parts.core;
    const entry = store.get(key);
    if (cluster.calls.lookups.trusts(key, entry)) session.answer(call.operation, readAnswer(call, declared, entry));
    else this.#readElsewhere(session, detached(call), declared, cluster.calls.lookups.find(key));
  }

  #invalid(call: DecodedCall, fault: string, code?: Invalid['code']): CallAnswer {
    this.#malformed.inc();
    return { ...refuse(call, 400, fault), code };
  }

  #failed(call: Pick<DecodedCall, 'id' | 'operation' | 'key'>, error: unknown): CallAnswer {
    const [operation] = Object.entries(OPERATIONS).find(([, code]) => code === call.operation) ?? [];
    this.#log.error('session call failed with an internal error', { operation, key: call.key, ...faultOf(error) });
    return refuse(call, 500, 'Internal error');
  }

  #takeToken(session: Session, body: Buffer): void {
    if (body.length > MAX_TOKEN_BYTES) return session.refuse('token too long');
    session.token = body.toString('latin1');
    session.rights = undefined;
  }

  /** An invalid deadline ends the session, because the calls behind it rely on it. */
  #takeDeadline(session: Session, { id, operation, body }: DecodedCall): void {
    const deadline = parseDeadline(body.toString('latin1'));
    if (!deadline.ok) return session.refuse('invalid deadline: expected FROM-UNTIL');
    session.deadline = deadline.value;
    const { core } = this.#parts;
    const enclave = Buffer.from(core.self.enclave);
    session.answer(operation, { id, status: TIME_STATUS, clusterId: clusterIdOf(core), body: enclave });
  }

  /** Counts only once in a session, because the answer shows whether the token is right. */
  #followMembers(session: Session, { id, body }: DecodedCall): void {
    if (session.members !== undefined) return;
    session.members = { id, tag: body.toString('latin1', 0, MAX_TAG_BYTES) };
    if (this.#rightsOf(session).read?.status === 403)
      this.#parts.admission.countGuessOf(session.address, session.token);
    else this.tellMembers(session);
  }

  /** Sends the list of members if the client has asked for it and lacks the current one. */
  tellMembers(session: Session): void {
    if (session.members === undefined) return;
    const { id, tag } = session.members;
    const line = this.#parts.memberList.newsFor(tag);
    if (line === undefined || this.#rightsOf(session).read !== undefined) return;
    session.members = { id, tag: line.tag };
    session.answer(OPERATIONS.MEMBERS, { id, status: MEMBERS_STATUS, body: Buffer.from(line.text) });
  }

  /** An invalid id also ends the session. */
  #takeRequestId(session: Session, body: Buffer): void {
    session.requestId = readRequestId(body.toString('latin1'));
    if (session.requestId === undefined) session.refuse('invalid request id: expected CLIENT[.SERIAL.OLDEST[.SINCE]]');
  }

  /** Runs the checks in the same order as for HTTP data requests. */
  #checkAdmission(
    session: Session,
    call: DecodedCall,
    declared: ValueCall | JobRoute | undefined,
  ): CallAnswer | undefined {
    const { admission, core } = this.#parts;
    const departure = this.#departureOf(call);
    if (whyNotServing(core.state.now) === 'draining') return departure;
    if (!admission.admitCall(session.address))
      return refuse(call, 429, 'Rate limit exceeded', admission.retryAfterSeconds);
    // An unknown operation never runs, so any valid token may learn that it is unknown.
    const refusal = this.#rightsOf(session)[declared?.permission ?? 'read'];
    if (refusal?.status === 403) admission.countGuessOf(session.address, session.token);
    if (refusal !== undefined) return refuse(call, refusal.status, refusal.text);
    if (departure !== undefined) return departure;
    return call.body.length > MAX_BODY_BYTES ? { id: call.id, status: BY_HTTP } : undefined;
  }

  /** Returns the response that sends clients elsewhere if this node was replaced, is draining or was removed. */
  #departureOf(call: DecodedCall): CallAnswer | undefined {
    const { state } = this.#parts.core;
    if (whyNotServing(state.now) === 'moved') return { id: call.id, status: BY_HTTP };
    const departure = departureOf(state.now);
    return departure && unavailable(call, departure);
  }

  /** Checks the call against what the token allows now. */
  #denialOf(session: Session, call: DecodedCall, declared: ValueCall | JobRoute, name: string): CallAnswer | undefined {
    const rights = this.#rightsOf(session);
    const refusal = rights[declared.permission];
    if (refusal !== undefined) return refuse(call, refusal.status, refusal.text);
    const outside = rights.holder.scope.whyOutside(declared, name);
    return outside === undefined ? undefined : outOfScope(call, outside);
  }

  #rightsOf(session: Session): Rights {
    const { access } = this.#parts;
    const { rights, token } = session;
    if (rights?.revision === access.revision) return rights;
    const read = access.whyNotPermitted(token, 'read');
    const write = access.whyNotPermitted(token, 'write');
    session.rights = { revision: access.revision, holder: access.holderOf(token), read, write };
    return session.rights;
  }

  #change(session: Session, call: DecodedCall, declared: ChangeCall, key: string): void {
    const { id, operation, body } = call;
    let condition: Condition | undefined;
    let value: Uint8Array;
    if (operation === OPERATIONS.PUT || operation === OPERATIONS.EXACT_PUT) {
      // Copy the value if it is small compared with its message. A slice would keep the whole message in memory until
      // the write reaches its quorum.
      value = 2 * body.length < body.buffer.byteLength ? Buffer.from(body) : body;
    } else {
      const change = changeIn(call, declared);
      if (!change.ok) return session.answer(call.operation, this.#invalid(call, change.detail ?? 'Invalid condition'));
      condition = withUnconfirmed(change.value.condition, call);
      value = change.value.value;
    }
    const isExact = operation === OPERATIONS.EXACT_PUT || operation === OPERATIONS.EXACT_CHANGE;
    const ttl: Checked<Ttl> =
      operation === OPERATIONS.CHANGE_KEEPING_EXPIRY
        ? keptExpiry('condition', condition)
        : grantTtl(ttlRuleOf(condition), this.#parts.core.ttl, call.ttlSeconds, isExact);
    if (!ttl.ok) return session.answer(operation, this.#invalid(call, ttl.detail ?? 'Invalid ttl', ttl.code));
    const startedMs = session.begin();
    const pending = { session, id, operation, key, startedMs };
    const variant = call.isCache && declared.takesValue ? CACHE_PUT : declared;
    const { address } = session;
    const change = { call: variant, key, value, ttl: ttl.value, condition, attempt: session, address };
    this.#parts.changes.start(change, pending, this.#endChange);
  }

  readonly #endChange = (answer: ChangeAnswer, written: Entry | undefined, call: PendingChange): void => {
    const result = answer.status === 500 ? this.#failed(call, answer.error) : changeAnswer(call.id, answer, written);
    call.session.end(call.operation, result, call.startedMs);
  };

  async #job(session: Session, call: DecodedCall, declared: JobRoute): Promise<void> {
    const { id, key: subject = '', body } = call;
    const split = body.includes(LINE_FEED) ? body.indexOf(LINE_FEED) : body.length;
    const query = body.toString('utf8', 0, split);
    const data = body.subarray(split + 1);
    let forget: (() => void) | undefined;
    const onGone: OnGone = (end) => {
      forget = session.hold(id, end);
    };
    const startedMs = session.begin();
    try {
      const request: JobRequest = {
        subject,
        scope: this.#rightsOf(session).holder.scope,
        query,
        data,
        deadline: session.deadline,
        requestId: session.requestId,
        address: session.address,
        onGone,
      };
      const answer = await this.#parts.jobs.answer(declared, request);
      // The token may have been revoked or narrowed while a take waited.
      const refusal = forget && this.#denialOf(session, call, declared, subject);
      const { status, code, retryAfter } = answer;
      const result = refusal ?? { id, status, code, body: Buffer.from(answer.body), retryAfter };
      session.end(call.operation, result, request.hasWaited ? UNTIMED : startedMs);
      // After a change of a key, its commit should leave first, so that the client's next read finds it on any node.
      if (declared.names === 'queue') session.hurry();
    } catch (error) {
      session.end(call.operation, this.#failed(call, error), UNTIMED);
    }
    forget?.();
  }

  /** The session equivalent of `?wait=`. */
  #wait(session: Session, call: DecodedCall, declared: ReadCall, key: string): void {
    const { core, waits } = this.#parts;
    const { address, wantsCutOff } = session;
    const { cluster } = core;
    if (call.isQuorum && cluster.calls.weakness === undefined) {
      return this.#hold(session, call, declared, key, async (ms, onGone) => {
        const outcome = await waitCurrent(core, waits, { key, address, known: knownBy(call), ms, onGone });
        return answerToRead(call, declared, outcome);
      });
    }
    const isNews = (entry: Entry | undefined): boolean => hasNews(knownBy(call), entry);
    if (isNews(waits.currentEntry(key))) return this.#read(session, call, declared, key);
    const refusal = waits.whyCannotWait(address);
    if (refusal !== undefined) return session.answer(call.operation, unavailable(call, busy(refusal)));
    const answer = async (lacked: Entry | undefined): Promise<CallAnswer> =>
      lacked
        ? readAnswer(call, declared, valueIn(lacked))
        : answerToRead(call, declared, await cluster.calls.lookups.findCurrent(key));
    this.#hold(session, call, declared, key, (ms, onGone) =>
      waits.hold({ key, address, isNews, wantsCutOff }, ms, onGone).then(answer),
    );
  }

  /** The session equivalent of `/v1/watch`. It responds once, and then the client polls again. */
  #watch(session: Session, call: DecodedCall, declared: ValueCall): void {
    const { id, body } = call;
    const [, since, prefix] = WATCH_QUERY.exec(body.toString()) ?? [];
    if (since === undefined || prefix === undefined)
      return session.answer(call.operation, refuse(call, 400, 'Invalid query'));
    const position = since === '' ? undefined : Number(since);
    const denial = this.#denialOf(session, call, declared, prefix);
    if (denial !== undefined) return session.answer(call.operation, denial);
    const prefixes = this.#rightsOf(session).holder.scope.within('key-prefix', prefix);
    this.#hold(session, call, declared, prefix, async (ms, onGone) => {
      const events = await this.#parts.watch.poll({ prefixes, wantsCutOff: session.wantsCutOff }, position, ms, onGone);
      // The token may have lost some of the prefixes by now.
      const outside = this.#rightsOf(session).holder.scope.whyKeysOutside(prefixes);
      if (outside !== undefined) return outOfScope(call, outside);
      return events === undefined
        ? refuse(call, 503, 'Too many subscribers to key changes', 10)
        : { id, status: 200, body: events };
    });
  }

  /**
   * Responds when `wait` resolves. Checks access again first, because the token may have changed in the meantime.
   */
  #hold(
    session: Session,
    call: DecodedCall,
    declared: ValueCall,
    name: string,
    wait: (ms: number, onGone: OnGone) => Promise<CallAnswer>,
  ): void {
    let forget: (() => void) | undefined;
    session.begin();
    void wait(1000 * Math.min(call.ttlSeconds, MAX_HELD_S), (end) => {
      forget = session.hold(call.id, end);
    })
      .then((answer) => {
        const denial = this.#denialOf(session, call, declared, name);
        if (denial !== undefined) return denial;
        return answer.entry === undefined ? (this.#departureOf(call) ?? answer) : answer;
      })
      .catch((error: unknown) => this.#failed(call, error))
      .then((answer) => {
        forget?.();
        session.end(call.operation, answer, UNTIMED);
      });
  }

  #readElsewhere(session: Session, call: DecodedCall, declared: ReadCall, read: Promise<AnyRead>): void {
    // The own copy is usually as large as the answer.
    const own = declared.sendsValue ? this.#parts.core.store.get(call.key as string) : undefined;
    const expectedBytes = Math.min(own?.bytes.byteLength ?? 0, MAX_BODY_BYTES);
    const startedMs = session.begin(expectedBytes);
    void read
      .then((outcome) => answerToRead(call, declared, outcome))
      .catch((error: unknown) => this.#failed(call, error))
      .then((answer) => session.end(call.operation, answer, startedMs, expectedBytes));
  }
}

type OnGone = (end: () => void) => void;

/** Copies the body of a call that may take long. A slice would keep its whole message in memory. */
function detached(call: DecodedCall): DecodedCall {
  return { ...call, body: call.body.length === 0 ? NO_BODY : Buffer.from(call.body) };
}

/** Omits the call's body, which would keep the whole message in memory. */
interface PendingChange extends Pick<DecodedCall, 'id' | 'operation' | 'key'> {
  readonly session: Session;
  readonly startedMs: number;
}

interface SessionChange {
  readonly condition: Condition;
  readonly value: Uint8Array;
}

const LINE_FEED = 10;

/** Parses a condition, a line feed and a value. If the call takes no value, the body is an optional condition. */
function changeIn(call: DecodedCall, { takesValue }: ChangeCall): Parsed<SessionChange> {
  const { body, isInLine, isLock, isData, isLongHeld } = call;
  const end = takesValue ? body.indexOf(LINE_FEED) : body.length;
  if (end < 0) return refused('Invalid condition: must be followed by a line feed');
  // Copy the value, because a slice would keep the whole message in memory.
  const value = takesValue ? Buffer.from(body.subarray(end + 1)) : NO_BYTES;
  const text = body.toString('latin1', 0, end);
  if (text === '' && !takesValue) return accept({ condition: isData ? { isData } : {}, value });
  const condition = text === IF_ABSENT ? accept({ ...NOTHING_THERE, ...(isInLine && { isInLine }) }) : ifMatching(text);
  if (!condition.ok) return condition;
  const marks = { ...(isData && { isData }), ...(isLongHeld && { isLongHeld }), ...(isLock && { isLock }) };
  return accept({ condition: { ...condition.value, ...marks }, value });
}

function withUnconfirmed(condition: Condition, { operation, ttlSeconds }: DecodedCall): Condition {
  return operation === OPERATIONS.DELETE && ttlSeconds > 0
    ? { ...condition, unconfirmedSeconds: ttlSeconds }
    : condition;
}

function changeAnswer(
  id: number,
  { status, code, text, decided, present, outcome, weakness, retryAfter = 1 }: ChangeAnswer,
  entry: Entry | undefined,
): CallAnswer {
  if (status >= 300)
    return { ...refuse({ id }, status, text, status === 503 ? retryAfter : 0), code, present, outcome };
  if (weakness !== undefined) return { id, status, entry, body: Buffer.from(weakness) };
  return decided === undefined
    ? { id, status, entry }
    : { id, status, entry, body: Buffer.from(String(decided.version.ms)) };
}

/** Returns the ETag of the value that the client already has, if it sent one. */
function knownBy({ body }: DecodedCall): string | undefined {
  return body.length > 0 ? body.toString('latin1') : undefined;
}

function answerToRead(call: DecodedCall, declared: ReadCall, outcome: AnyRead): CallAnswer {
  if (outcome.kind === 'found') return readAnswer(call, declared, outcome.entry);
  return outcome.kind === 'absent' ? readAnswer(call, declared, undefined) : unavailable(call, failedRead(outcome));
}

function readAnswer(call: DecodedCall, { sendsValue }: ReadCall, entry: Entry | undefined): CallAnswer {
  const { id } = call;
  if (entry === undefined) return { id, status: 404 };
  if (!hasNews(knownBy(call), entry)) return { id, status: 304, entry };
  if (!sendsValue) return { id, status: 200, entry };
  const { bytes } = entry;
  return bytes.byteLength > MAX_BODY_BYTES ? { id, status: BY_HTTP } : { id, status: 200, entry, body: bytes };
}

function outOfScope(call: DecodedCall, text: string): CallAnswer {
  return { ...refuse(call, 403, text), code: 'out_of_scope' };
}

function unavailable(call: DecodedCall, { text, retryAfter }: Unavailable): CallAnswer {
  return refuse(call, 503, text, retryAfter);
}

function refuse(
  { id }: Pick<DecodedCall, 'id'>,
  status: number,
  text: string | Uint8Array,
  retryAfter = 0,
): CallAnswer {
  return { id, status, body: typeof text === 'string' ? Buffer.from(text) : text, retryAfter };
}
