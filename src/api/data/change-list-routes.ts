import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Entry } from '../../basics/entry.js';
import type { Scope } from '../../config/scope.js';
import { type Attempt, mayFailOverIn } from '../../network/http/attempts.js';
import { answerToChange, type ChangeAnswer, refusedChange } from '../../network/http/conditions.js';
import { isMissed, timeHeaders } from '../../network/http/deadlines.js';
import { markCutOff, reply, replyJson, replyMethodNotAllowed, replyRemoved } from '../../network/http/replies.js';
import type { RequestTarget } from '../../network/http/request-target.js';
import { awakeMs } from '../../runtime/real-time.js';
import { factsOf, isoTime } from '../../store/entry-facts.js';
import { checkScope, valid } from '../calls/refusals.js';
import { attemptOf } from '../calls/repeats.js';
import { changesIn, type ListedChange, MAX_LIST_BYTES } from '../calls/value-lists.js';
import { type DataRoutes, replyToBadBody } from './data-routes.js';
import type { RouteParts } from './route-parts.js';

const LIMITED = refusedChange('rate_limited', 'Rate limit exceeded');

type ListParts = RouteParts & { readonly data: DataRoutes };

/** Handles `POST /v1/change`, which changes many keys. Each key is limited and counted like a single call. */
export class ChangeListRoutes {
  readonly names = 'key';
  readonly #parts: ListParts;

  constructor(parts: ListParts) {
    this.#parts = parts;
  }

  async handle(req: IncomingMessage, res: ServerResponse, { query }: RequestTarget, scope: Scope): Promise<void> {
    if (req.method !== 'POST') return replyMethodNotAllowed(res, 'POST, OPTIONS');
    const attempt = { ...attemptOf(req.headers, query), mayFailOver: mayFailOverIn(query) };
    return this.#parts.writes.during(() => this.#answer(req, res, attempt, scope));
  }

  async #answer(req: IncomingMessage, res: ServerResponse, attempt: Attempt, scope: Scope): Promise<void> {
    const { core, bodies, data, admission } = this.#parts;
    const sent = await bodies.read(req, MAX_LIST_BYTES, 'clients');
    if (!sent.ok) return replyToBadBody(res, sent.reason, MAX_LIST_BYTES);
    // The node may have been removed while the body was arriving.
    if (core.state.now.removal !== undefined) return replyRemoved(res);
    const changes = valid(changesIn(sent.bytes, core.ttl));
    for (const { call, key } of changes) checkScope(scope, call, key);
    if (isMissed(attempt.deadline, core.clock)) {
      const { status, body, headers } = data.replyTo(answerToChange('late'), undefined, attempt.deadline);
      return reply(res, status, body, headers);
    }
    const results = await this.#run(changes, attempt, admission.addressOf(req));
    // A write may have waited for its quorum until the node found that it is cut off.
    markCutOff(res, core.tree.sendsClientsAway);
    replyJson(res, 200, { results }, attempt.deadline ? timeHeaders(core) : []);
  }

  /** Starts all changes in one tick, so that they share vote messages. Receipts are per key, so they can share the id. */
  #run(changes: readonly ListedChange[], attempt: Attempt, address: string): Promise<readonly object[]> {
    const { admission, counts } = this.#parts;
    const startedMs = awakeMs();
    const results = new Array<object>(changes.length);
    let open = changes.length;
    return new Promise((resolve, reject) => {
      const end = (answer: ChangeAnswer, written: Entry | undefined, at: number): void => {
        counts.count(changes[at]?.call, answer.status, startedMs, answer.outcome);
        if (answer.status === 500) reject(answer.error);
        results[at] = this.#resultOf(answer, written);
        if (--open === 0) resolve(results);
      };
      if (open === 0) resolve(results);
      for (const [at, { call, key, value, ttl, condition }] of changes.entries()) {
        // The request itself has paid for the first key.
        if (at > 0 && !admission.admitCall(address)) end(LIMITED, undefined, at);
        else this.#parts.changes.start({ call, key, value, ttl, condition, attempt, address }, at, end);
      }
    });
  }

  #resultOf({ status, code, text, decided, weakness }: ChangeAnswer, written: Entry | undefined): object {
    if (written === undefined) return status < 300 ? { status } : { status, code, error: Buffer.from(text).toString() };
    const { clock } = this.#parts.core;
    const created = isoTime(clock.wallAt(written.createdMs));
    const facts = factsOf(written, clock.nowMs());
    return { status, ...facts, created_at: created, fence: decided?.version.ms, weak: weakness };
  }
}
