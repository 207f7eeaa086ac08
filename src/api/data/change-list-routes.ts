import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Entry } from '../../basics/entry.js';
import type { Scope } from '../../config/scope.js';
import { type Attempt, parseAttempt } from '../../network/http/attempts.js';
import type { BodyReader } from '../../network/http/bodies.js';
import { answerToChange, type ChangeAnswer, refusedChange } from '../../network/http/conditions.js';
import { DEADLINE_FIELD, isMissed, timeHeaders } from '../../network/http/deadlines.js';
import { reply, replyMethodNotAllowed, replyRefusal, replyRemoved } from '../../network/http/replies.js';
import type { RequestAdmission } from '../../network/http/request-admission.js';
import { countMalformed, encodedValuesIn, type RequestTarget } from '../../network/http/request-target.js';
import type { Metrics } from '../../ports/ports.js';
import { awakeMs } from '../../runtime/real-time.js';
import { factsOf, isoTime } from '../../store/entry-facts.js';
import type { CallCounts } from '../calls/call-counts.js';
import { requestIdOf } from '../calls/repeats.js';
import type { Invalid } from '../calls/ttls.js';
import { changesIn, type ListedChange, MAX_LIST_BYTES } from '../calls/value-lists.js';
import type { Core } from '../parts/core.js';
import { type DataRoutes, replyToBadBody } from './data-routes.js';

const LIMITED = refusedChange('rate_limited', 'Rate limit exceeded');

interface ListParts {
  readonly core: Core;
  readonly bodies: BodyReader;
  readonly data: Pick<DataRoutes, 'changes' | 'writes' | 'replyTo'>;
  readonly admission: Pick<RequestAdmission, 'addressOf' | 'admitCall'>;
  readonly counts: Pick<CallCounts, 'count'>;
}

/** Handles `POST /v1/change`, which creates and deletes many keys. Each key is limited and counted like a single call. */
export class ChangeListRoutes {
  readonly names = 'key';
  readonly #parts: ListParts;
  readonly #malformed;

  constructor(metrics: Metrics, parts: ListParts) {
    this.#parts = parts;
    this.#malformed = countMalformed(metrics);
  }

  async handle(req: IncomingMessage, res: ServerResponse, { query }: RequestTarget, scope: Scope): Promise<void> {
    if (req.method !== 'POST') return replyMethodNotAllowed(res, 'POST, OPTIONS');
    const deadline = req.headers[DEADLINE_FIELD] ?? encodedValuesIn(query, 'deadline')[0];
    const attempt = parseAttempt(deadline, requestIdOf(req.headers, query));
    if (!attempt.ok) return this.#refuse(res, attempt);
    return this.#parts.data.writes.during(() => this.#answer(req, res, attempt.value, scope));
  }

  async #answer(req: IncomingMessage, res: ServerResponse, attempt: Attempt, scope: Scope): Promise<void> {
    const { core, bodies, data, admission } = this.#parts;
    const sent = await bodies.read(req, MAX_LIST_BYTES, 'clients');
    if (!sent.ok) return replyToBadBody(res, sent.reason, MAX_LIST_BYTES);
    // The node may have been removed while the body was arriving.
    if (core.state.now.removal !== undefined) return replyRemoved(res);
    const changes = changesIn(sent.bytes, core.ttl);
    if (!changes.ok) return this.#refuse(res, changes);
    for (const { call, key } of changes.value) {
      const outside = scope.refusalOf(call, key);
      if (outside !== undefined) return replyRefusal(res, 'out_of_scope', outside);
    }
    if (isMissed(attempt.deadline, core.clock)) {
      const { status, body, headers } = data.replyTo(answerToChange('late'), undefined, attempt.deadline);
      return reply(res, status, body, headers);
    }
    const results = await this.#run(changes.value, attempt, admission.addressOf(req));
    const headers = ['Content-Type', 'application/json', ...(attempt.deadline ? timeHeaders(core) : [])];
    reply(res, 200, Buffer.from(JSON.stringify({ results })), headers);
  }

  /** Starts all changes in one tick, so that they share vote messages. Receipts are per key, so they can share the id. */
  #run(changes: readonly ListedChange[], attempt: Attempt, address: string): Promise<readonly object[]> {
    const { data, admission, counts } = this.#parts;
    const startedMs = awakeMs();
    const results = new Array<object>(changes.length);
    let open = changes.length;
    return new Promise((resolve, reject) => {
      const end = (answer: ChangeAnswer, written: Entry | undefined, at: number): void => {
        counts.count(changes[at]?.call, answer.status, startedMs);
        if (answer.status === 500) reject(answer.error);
        results[at] = this.#resultOf(answer, written);
        if (--open === 0) resolve(results);
      };
      if (open === 0) resolve(results);
      for (const [at, { call, key, value, ttl, condition }] of changes.entries()) {
        // The request itself has paid for the first key.
        if (at > 0 && !admission.admitCall(address)) end(LIMITED, undefined, at);
        else data.changes.start({ call, key, value, ttl, condition, attempt, address }, at, end);
      }
    });
  }

  #resultOf({ status, code, text }: ChangeAnswer, written: Entry | undefined): object {
    if (written === undefined) return status < 300 ? { status } : { status, code, error: Buffer.from(text).toString() };
    const { clock } = this.#parts.core;
    const created = isoTime(clock.wallAt(written.createdMs));
    return { status, ...factsOf(written, clock.nowMs()), created_at: created, fence: written.version.ms };
  }

  #refuse(res: ServerResponse, { code, detail = 'Bad request' }: Invalid): void {
    this.#malformed.inc();
    replyRefusal(res, code ?? 'invalid_request', detail);
  }
}
