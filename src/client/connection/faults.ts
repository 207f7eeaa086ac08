import {
  Busy,
  hasCode,
  isBlock,
  isDenial,
  isLate,
  isPassing,
  isUnsuitable,
  lacksRoomForResult,
  mayHaveHappened,
  NotReachable,
  OutcomeUnknown,
  Refused,
  stillBusy,
  unreachable,
  wasSetAside,
} from '../errors.js';
import { TimeUp } from '../time.js';
import { Unresponsive } from './liveness.js';
import { isOnQueue, type NodeRequest, subjectOf } from './node-request.js';
import type { Fault } from './retry-policy.js';

/** The node declined a call in a session, and expects it over HTTP. */
export class NeedsHttp extends NotReachable {}

export class SessionClosed extends Error {
  constructor() {
    super('session closed before the response arrived');
  }
}

/** Why an attempt gave no answer. */
export interface Failure {
  readonly fault: Fault;
  /** What the caller may get to see. */
  readonly error: Error;
  readonly mayHaveHappened: boolean;
}

/** For an error that a link returned: the node refused the call, or nothing was sent. */
export function refusedFailure(error: Error): Failure {
  // A node that is too old may have run the call, but repeating it there can never give a result.
  if (isUnsuitable(error)) return { fault: 'elsewhere', error, mayHaveHappened: false };
  return { fault: faultOfRefusal(error), error, mayHaveHappened: mayHaveHappened(error) };
}

function faultOfRefusal(error: Error): Fault {
  if (error instanceof NeedsHttp) return 'needs-http';
  if (error instanceof NotReachable) return silenceOf(error.cause) ?? 'unsent';
  if (error instanceof Busy) return isBlock(error) ? 'blocked' : 'busy';
  if (isDenial(error)) return 'denied';
  if (isLate(error)) return 'late';
  if (lacksRoomForResult(error)) return 'refused';
  if (mayHaveHappened(error) && isPassing(error)) return 'unknown';
  return isPassing(error) ? 'elsewhere' : 'refused';
}

/** For an error that a link threw: a request got no response. */
export function unansweredFailure(url: string, cause: unknown): Failure {
  const error = unreachable(url, cause);
  const wasSent = mayHaveHappened(cause);
  const lost = cause instanceof SessionClosed ? 'closed' : 'broken';
  return { fault: silenceOf(cause) ?? (wasSent ? lost : 'unsent'), error, mayHaveHappened: wasSent };
}

function silenceOf(cause: unknown): Fault | undefined {
  if (cause instanceof Unresponsive) return cause.hasOther ? 'silent' : 'all-silent';
  return cause instanceof TimeUp ? 'timeout' : undefined;
}

/** Whether the error shows that the node doesn't serve this client now, and isn't about one call. */
export function isOutage(error: unknown): boolean {
  if (error instanceof NotReachable) return !(error instanceof NeedsHttp);
  return hasCode(error, 'unavailable', 'token_required', 'forbidden', 'not_a_node');
}

/** Whether the caller must see this refusal even if an earlier attempt may have taken effect. */
export function outweighsDoubt(error: Error): boolean {
  return wasSetAside(error) || lacksRoomForResult(error);
}

export function outcomeUnknown(call: NodeRequest, cause: Error): OutcomeUnknown {
  return new OutcomeUnknown(`${doubtAbout(call)}: ${cause.message}`, { cause });
}

function doubtAbout(call: NodeRequest): string {
  const { type, method, path } = call;
  const subject = subjectOf(call);
  if (type !== 'job') return `'${subject}' may or may not have been ${method === 'PUT' ? 'written' : 'deleted'}`;
  if (!isOnQueue(call)) return `'${subject}' may or may not have been incremented`;
  return `'${path.split('/').at(-1)}' on the queue '${subject}' may or may not have been applied`;
}

/** Picks the more useful of one node's errors. A `Busy` response explains more than a later timeout. */
export function moreTelling(former: Error | undefined, latter: Error): Error {
  return former instanceof Busy && latter.cause instanceof TimeUp ? former : latter;
}

/**
 * Returns a node's rejection of the token, unless another node probably accepts the token and may recover.
 *
 * @param errors each node's error, by URL
 * @param servedBy the node that last accepted the token
 */
export function finalDenial(errors: ReadonlyMap<string, Error>, servedBy: string | undefined): Error | undefined {
  const isNodeError = (error: Error) => error instanceof Refused && error.isFromNode && error.status >= 500;
  const mayAccept = ([url, error]: [string, Error]) => isPassing(error) && (url === servedBy || isNodeError(error));
  return [...errors].some(mayAccept) ? undefined : [...errors.values()].find(isDenial);
}

/** Picks the error for a call that no node has answered. Prefers a `finalDenial`, and then any response. */
export function finalError(byUrl: ReadonlyMap<string, Error>, servedBy: string | undefined, timeoutMs: number): Error {
  const denial = finalDenial(byUrl, servedBy);
  const errors = [...byUrl.values()];
  if (denial !== undefined) return denial;
  // An unsuitable node is to blame only if all are. Otherwise the call may work when another node is back.
  const areAllUnsuitable = errors.every(isUnsuitable);
  const said = errors.find(
    (error) => areAllUnsuitable || !(error instanceof NotReachable || isUnsuitable(error) || isDenial(error)),
  );
  if (said instanceof Busy) return stillBusy(said, timeoutMs);
  // A silent node may only be stalled, and waits go on for it.
  const cause = (errors.find(({ cause }) => cause instanceof TimeUp) ?? errors[0])?.cause;
  return said ?? new NotReachable(errors.map(({ message }) => message).join('; '), { cause });
}
