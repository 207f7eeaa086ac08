import { OPERATIONS } from '../../contract/session-format.js';
import { dataPath, wholeNumber } from '../arguments.js';
import type { JobRequest } from '../connection/node-request.js';
import type { Nodes } from '../connection/nodes.js';
import type { ClientAnswer } from '../entry.js';
import { outOfTime } from '../errors.js';
import { jsonIn } from '../json-answers.js';
import { queryOf } from '../query.js';
import type { Slots } from '../slots.js';
import { askedTtl, secondsIn, type TtlWarnings } from '../ttls.js';
import type { Count, IncrementOptions } from '../types.js';

/**
 * How many increments a client sends at once. The others wait in the client, where a timeout leaves no doubt about
 * their outcome. This also leaves room for renewals in a session.
 */
const MAX_INCREMENTS = 512;
/** A new client starts with this many. If many clients sent more at once, most would miss their deadlines on the node. */
export const MIN_INCREMENTS = 32;
const QUICK_MS = 150;
const CONGESTED_MS = 2000;

/** As in TCP, the limit doubles with each round of quick answers, then grows slowly, and halves if they get very slow. */
function limitAfter(limit: number, tookMs: number): number {
  return Math.max(MIN_INCREMENTS, Math.min(MAX_INCREMENTS, limit + stepAfter(tookMs)));
}

function stepAfter(tookMs: number): number {
  if (tookMs < QUICK_MS) return 1;
  return tookMs < CONGESTED_MS ? 1 / 8 : -1 / 2;
}

/** All keys share one line. */
const LINE = '';

interface CountJson {
  readonly counted: boolean;
  readonly value: number;
  readonly expires_in: number;
  readonly ttl: number;
}

/** Unlike other writes, increments don't take turns: the node decides those that arrive together in one write. */
export async function increment(
  nodes: Nodes,
  slots: Slots,
  warnings: TtlWarnings,
  key: string,
  options: IncrementOptions,
  exactTtl: boolean,
): Promise<Count> {
  dataPath(key);
  const asked = askedTtl('initialTtl', options.initialTtl, exactTtl);
  const query = queryOf({
    by: wholeNumber('by', options.by),
    limit: wholeNumber('limit', options.limit),
    initial_ttl: asked,
  });
  const answer = await sendInTurn(nodes, slots, {
    type: 'job',
    method: 'POST',
    path: `/v1/increment?key=${encodeURIComponent(key)}`,
    job: { operation: OPERATIONS.INCREMENT, subject: key, query: () => query },
    signal: options.signal,
  });
  const { counted, value, expires_in: expiresIn, ttl } = jsonIn<CountJson>(answer, 'counted');
  if (asked === undefined || ttl === secondsIn(asked)) return { counted, value, expiresIn };
  warnings.check('counter', key, asked, ttl);
  return { counted, value, expiresIn, adjustedTtl: ttl };
}

/** New calls are rejected while the line is a timeout behind. */
function sendInTurn(nodes: Nodes, slots: Slots, request: JobRequest): Promise<ClientAnswer> {
  const timedOut = (): Error =>
    outOfTime(`did not increment '${request.job.subject}': this client's earlier increments did not succeed in time`);
  if (slots.longestWaitMs(LINE) > nodes.timeoutMs) throw timedOut();
  return slots.run(LINE, { signal: request.signal, timeoutMs: nodes.timeoutMs, timedOut }, async () => {
    const sentMs = performance.now();
    const answer = await nodes.ask(request);
    slots.resize(limitAfter(slots.size, performance.now() - sentMs));
    return answer;
  });
}
