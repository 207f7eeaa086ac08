import type { RequestBody } from '../arguments.js';
import { AGAIN_MS } from '../connection/retry-policy.js';
import type { ClientAnswer } from '../entry.js';
import { blocksUntil, mayPassSoon, OutcomeUnknown, Refused } from '../errors.js';
import { jsonIn } from '../json-answers.js';
import { type Parameters, queryOf } from '../query.js';
import { pause } from '../time.js';
import type { CallOptions } from '../types.js';
import { checkSize, encode, errorBody } from './content.js';
import { messageOf } from './error-text.js';
import { type QueueContext, queueRequest } from './requests.js';
import type { Take } from './take.js';

/** How a worker ends its lease. */
export interface Ending extends CallOptions {
  readonly as: 'DONE' | 'RETRY' | 'POSTPONE';
  readonly id: string;
  readonly leaseId: string;
  /** From `delayText`. */
  readonly delay?: string | undefined;
  /** For `DONE`. */
  readonly result?: unknown;
  /** For `DONE`: a take that travels in the same request. */
  readonly next?: Take | undefined;
  /** For `RETRY`. */
  readonly error?: unknown;
  readonly setAside?: boolean | undefined;
  /** An ending that had no effect is repeated for this long, but not beyond the client's timeout. */
  readonly leaseLeftMs?: number;
}

/** Why a worker no longer has its task. */
export type Loss = 'lost' | 'cancelled' | 'time_limit';

/** `unsure` means that the lease has ended, perhaps through an attempt of this call whose response was lost. */
export type Finish = 'done' | 'queued' | 'set_aside' | 'expired' | 'unsure' | Loss;

export interface Renewal extends CallOptions, Pick<Ending, 'id' | 'leaseId'> {
  /** In seconds. */
  readonly lease?: number | undefined;
}

/** Returns the seconds that the node granted. */
export function renewalIn(answer: ClientAnswer): number | Loss {
  return answer.status === 200 ? jsonIn<{ readonly lease: number }>(answer, 'lease').lease : lossIn(answer);
}

function lossIn({ code }: ClientAnswer): Loss {
  if (code === 'task_cancelled') return 'cancelled';
  return code === 'time_limit_passed' ? 'time_limit' : 'lost';
}

/** Whether the node says what has ended the lease. An earlier attempt of the call can't have ended it then. */
function namesCause({ code }: ClientAnswer): boolean {
  return code === 'task_cancelled' || code === 'task_requeued' || code === 'time_limit_passed';
}

export function finishIn({ as }: Pick<Ending, 'as'>, answer: ClientAnswer): Finish {
  if (answer.status !== 200) return answer.doubt === undefined || namesCause(answer) ? lossIn(answer) : 'unsure';
  if (as === 'DONE') return 'done';
  const json = jsonIn<{ readonly set_aside: boolean; readonly state?: string }>(answer, 'set_aside');
  if (json.state === 'expired') return 'expired';
  return json.set_aside ? 'set_aside' : 'queued';
}

/** Sends the ending as it is. The node judges the size of a result, because only it knows whether one is wanted. */
export async function sendEnding(context: QueueContext, queue: string, ending: Ending): Promise<ClientAnswer> {
  const { as, id, result, error } = ending;
  const owner = { cipher: context.cipher, queue, id };
  if (as === 'DONE' && result !== undefined) return send(context, queue, ending, await encode(owner, 'result', result));
  return send(context, queue, ending, as === 'RETRY' ? await errorBody(owner, error) : undefined);
}

/** Like `sendEnding`, but also ends the lease if the result can't be encoded. */
export async function endLease(context: QueueContext, queue: string, ending: Ending): Promise<ClientAnswer> {
  if (ending.as !== 'DONE' || ending.result === undefined) return sendEnding(context, queue, ending);
  let body: RequestBody;
  try {
    body = checkSize('result', await encode({ cipher: context.cipher, queue, id: ending.id }, 'result', ending.result));
  } catch (cause) {
    const error = `the work was done, but its result can't be saved: ${messageOf(cause)}`;
    await sendEnding(context, queue, { ...ending, as: 'RETRY', setAside: true, error });
    throw cause;
  }
  return send(context, queue, ending, body);
}

async function send(
  { nodes, batches }: QueueContext,
  queue: string,
  ending: Ending,
  body?: RequestBody,
): Promise<ClientAnswer> {
  const { as, id, leaseId, delay, setAside, signal, leaseLeftMs = 0 } = ending;
  const next = as === 'DONE' ? ending.next : undefined;
  const parameters = (url: string): Parameters => ({
    id,
    lease_id: leaseId,
    delay,
    set_aside: setAside ? 'true' : undefined,
    ...next?.parametersForDone(url),
  });
  const head = queueRequest(as, queue, (url) => queryOf(parameters(url)), signal);
  const request = Object.assign(head, { body, isGuarded: next === undefined });
  const startMs = performance.now();
  const endMs = startMs + Math.min(leaseLeftMs, nodes.timeoutMs);
  let asking = as === 'DONE' ? batches.ask('DONE_MANY', queue, { request, parameters }) : nodes.ask(request);
  for (;;) {
    try {
      const answer = await asking;
      next?.readDone(answer);
      return answer;
    } catch (error) {
      // After a failover, the node may reject the take's exact lease. Only the first request carries the take.
      if (next !== undefined && error instanceof Refused && error.status === 400) return nodes.ask(request);
      // A call in doubt has had its repeats.
      const mayRepeat = mayPassSoon(error) && !(error instanceof OutcomeUnknown || blocksUntil(error, endMs));
      if (!mayRepeat || performance.now() + 2 * AGAIN_MS >= endMs) throw error;
    }
    await pause(AGAIN_MS, signal);
    asking = nodes.ask({ ...request, timeoutMs: startMs + nodes.timeoutMs - performance.now() });
  }
}
