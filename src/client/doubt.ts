// The one rule for a call that fails after an earlier attempt may have taken effect: the doubt outranks the refusal.
// A refusal is only about the attempt that got it. That holds for a wrong token or a size limit too, because nodes differ.

import { codeOfRefusal, ERROR_CODES } from '../contract/error-codes.js';
import { ClientError, hasCode, OutcomeUnknown, Unconfirmed } from './errors.js';

/** Returns the error for a change that failed with `cause`. `doubt` says what may have happened before. */
export function inDoubt(doubt: string, cause: unknown, Kind: typeof OutcomeUnknown = OutcomeUnknown): unknown {
  if (!(cause instanceof ClientError) || cause instanceof OutcomeUnknown || hasCode(cause, 'client_closed'))
    return cause;
  return new Kind(`${doubt}: ${reasonIn(cause)}`, { cause });
}

/** Like `inDoubt`, for a plain write that a node may have stored. */
export function unconfirmedAfter(key: string, cause: unknown): unknown {
  return inDoubt(`the write of '${key}' is unconfirmed, but may still take effect`, cause, Unconfirmed);
}

/** Whether an item of a list may have taken effect although its result is an error. */
export function mayHaveChanged({
  status,
  code,
}: {
  readonly status: number;
  readonly code?: string | undefined;
}): boolean {
  return status >= 400 && ERROR_CODES[codeOfRefusal(status, code)].happened === 'maybe';
}

/** Returns a refusal's message without the node's promise that nothing was changed. */
export function reasonIn({ message }: Error): string {
  return message.replace(/Nothing was changed: |\. Nothing was changed/g, '');
}
