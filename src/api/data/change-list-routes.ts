import type { Entry } from '../../basics/entry.js';
import { type Attempt, mayFailOverIn } from '../../network/http/attempts.js';
import { answerToChange, type ChangeAnswer, refusedChange } from '../../network/http/conditions.js';
import { isMissed, timeHeaders } from '../../network/http/deadlines.js';
import { jsonReply, markCutOff, type Reply } from '../../network/http/replies.js';
import { awakeMs } from '../../runtime/real-time.js';
import { factsOf, isoTime } from '../../store/entry-facts.js';
import { checkScope, valid } from '../calls/refusals.js';
import { attemptOf } from '../calls/repeats.js';
import type { RouteRequest } from '../calls/route-request.js';
import { changesIn, type ListedChange } from '../calls/value-lists.js';
import type { Core } from '../parts/core.js';
import type { DataRoutes } from './data-routes.js';
import type { RouteParts } from './route-parts.js';

const LIMITED = refusedChange('rate_limited', 'Rate limit exceeded');

type ListParts = RouteParts & { readonly values: DataRoutes };

/** Handles `POST /v1/change`, which changes many keys. Each key is limited and counted like a single call. */
export function changeMany(parts: ListParts, request: RouteRequest): Promise<Reply> {
  const { req, res, query, scope } = request;
  const { core, values, admission, writes } = parts;
  const attempt = { ...attemptOf(req.headers, query), mayFailOver: mayFailOverIn(query) };
  return writes.during(async () => {
    const changes = valid(changesIn(await request.body(), core.ttl));
    for (const { call, key } of changes) checkScope(scope, call, key);
    if (isMissed(attempt.deadline, core.clock))
      return values.replyTo(answerToChange('late'), undefined, attempt.deadline);
    const results = await runAll(parts, changes, attempt, admission.addressOf(req));
    // A write may have waited for its quorum until the node found that it is cut off.
    markCutOff(res, core.tree.sendsClientsAway);
    return jsonReply(200, { results }, attempt.deadline ? timeHeaders(core) : []);
  });
}

/** Starts all changes in one tick, so that they share vote messages. Receipts are per key, so they can share the id. */
function runAll(
  parts: RouteParts,
  changes: readonly ListedChange[],
  attempt: Attempt,
  address: string,
): Promise<readonly object[]> {
  const { core, admission, counts } = parts;
  const startedMs = awakeMs();
  const results = new Array<object>(changes.length);
  let open = changes.length;
  return new Promise((resolve, reject) => {
    const end = (answer: ChangeAnswer, written: Entry | undefined, at: number): void => {
      counts.count(changes[at]?.call, answer.status, startedMs, answer.outcome);
      if (answer.status === 500) reject(answer.error);
      results[at] = resultOf(core, answer, written);
      if (--open === 0) resolve(results);
    };
    if (open === 0) resolve(results);
    for (const [at, { call, key, value, ttl, condition }] of changes.entries()) {
      // The request itself has paid for the first key.
      if (at > 0 && !admission.admitCall(address)) end(LIMITED, undefined, at);
      else parts.changes.start({ call, key, value, ttl, condition, attempt, address }, at, end);
    }
  });
}

function resultOf(
  { clock }: Core,
  { status, code, text, decided, weakness }: ChangeAnswer,
  written: Entry | undefined,
): object {
  if (written === undefined) return status < 300 ? { status } : { status, code, error: Buffer.from(text).toString() };
  const created = isoTime(clock.wallAt(written.createdMs));
  const facts = factsOf(written, clock.nowMs());
  return { status, ...facts, created_at: created, fence: decided?.version.ms, weak: weakness };
}
