// How an outage ends a call, and what the agent reads about it.

import { ClientError, hasCode, OutcomeUnknown, withCode } from '../client/errors.js';
import { unlessAborted } from '../client/time.js';
import type { ErrorCode } from '../contract/error-codes.js';
import type { Outage } from './contact.js';
import type { ToolAnswer } from './tool.js';
import { isPlainRead, type Runner, type ToolCall, waitMsOf } from './tool-call.js';

const LOOK_MS = 250;

/** Without a majority, a read or a waiting call fails this long after its wait. The client alone would retry for 30 s. */
export const NO_MAJORITY_MS = 3000;

/**
 * Runs a call, and ends it with any error that `look` throws.
 *
 * @param look is called regularly, with the time since the end of the agent's wait
 */
export function runWatched(call: ToolCall, run: Runner, look: (overdueMs: number) => unknown): Promise<ToolAnswer> {
  const ended = new AbortController();
  const waitEndMs = performance.now() + waitMsOf(call);
  // Counting ticks keeps a pause of this process from using up the time.
  let overdueMs = 0;
  const looking = setInterval(async () => {
    if (performance.now() > waitEndMs) overdueMs += LOOK_MS;
    try {
      await look(overdueMs);
    } catch (error) {
      ended.abort(error);
    }
  }, LOOK_MS);
  const signal = AbortSignal.any([call.context.signal, ended.signal]);
  const running = run({ ...call, context: { ...call.context, signal } });
  return unlessAborted(running, ended.signal).finally(() => clearInterval(looking));
}

function timeOf({ sinceMs }: Outage): string {
  return new Date(sinceMs).toISOString();
}

function describe(outage: Outage): string {
  return `${outage.why}, since ${timeOf(outage)}`;
}

/** Adds `warning` to a result. A result that is text gets only the warning, and not the `fields`. */
export function withWarning(answer: ToolAnswer, warning: string, fields: object): ToolAnswer {
  if (typeof answer === 'string') return `${answer.replace(/\.$/, '')}. Warning: ${warning}`;
  return { ...answer, ...fields, warning: 'warning' in answer ? `${answer['warning']} ${warning}` : warning };
}

/**
 * Marks a read that may be outdated, and explains an unconfirmed store. A quorum has given every other result.
 *
 * @param hasOutbox whether the node will send the note again by itself
 */
export function marked(call: ToolCall, answer: ToolAnswer, outage: Outage | undefined, hasOutbox = false): ToolAnswer {
  if (outage === undefined) return answer;
  if (isPlainRead(call))
    return withWarning(answer, `This answer may be outdated: ${describe(outage)}.`, { outdated_since: timeOf(outage) });
  if (typeof answer === 'string' || answer['quorum'] !== false) return answer;
  if (!hasOutbox) return withWarning(answer, `The cause: ${describe(outage)}.`, {});
  const outlook =
    'The node will send it when the cluster is back, and the later write of a key wins. It may be lost if the node stops first.';
  return { ...answer, warning: `This note is unconfirmed: ${describe(outage)}. ${outlook}` };
}

/** The error of a call that has changed nothing. */
export function needsCluster(outage: Outage, code: ErrorCode = 'unavailable'): ClientError {
  return withCode(new ClientError(`this call needs the cluster, but ${describe(outage)}`), code);
}

/** The error of a call that was running when the cluster went out of reach. */
export function interrupted({ tool }: ToolCall, outage: Outage, code?: ErrorCode): ClientError {
  if (tool.isReadOnly) return needsCluster(outage, code);
  return new OutcomeUnknown(`this call may or may not have taken effect: ${describe(outage)}`);
}

/** Names the outage in an error that it may have caused. */
export function explained(error: unknown, outage: Outage | undefined): unknown {
  if (outage === undefined || !hasCode(error, 'unavailable', 'outcome_unknown', 'unconfirmed', 'timed_out'))
    return error;
  const { message, code } = error as ClientError;
  return message.includes(outage.why) ? error : withCode(new ClientError(`${message}; ${describe(outage)}`), code);
}
