import { MAX_KEY_BYTES } from '../../basics/limits.js';
import type { Lookup } from '../../cluster/calls/lookups.js';
import { type NodeState, whyNotServing } from '../../gossip/state/node-state.js';
import { REMOVED, REMOVED_FOR_S } from '../../network/http/replies.js';
import type { ReadOutcome } from '../../replication/read-outcome.js';
import { accept, type Parsed, refuse } from '../../runtime/text.js';
import { type Condition, KEEP_TTL } from '../../wire/conditional-change.js';
import { TTL_RULES, type TtlRule } from './ttls.js';
import type { Ttl } from './value-calls.js';

// The rules that HTTP and sessions both apply to calls on a value.

export const KEY_FORM: string = `1 to ${MAX_KEY_BYTES} bytes of UTF-8 that don't start with U+10FFFF and "queue/"`;
export const INVALID_KEY: string = `Invalid key: must be ${KEY_FORM}`;

/** Ends the error for a write that wants to keep the expiry, but doesn't say which value it replaces. */
const KEEP_NEEDS_MATCH = 'only a write with If-Match can keep the expiry; add If-Match, or pass a duration';

/** @param subject what the error calls invalid */
export function keptExpiry(subject: string, condition: Condition | undefined): Parsed<Ttl> {
  return condition?.ifMatch === undefined ? refuse(`Invalid ${subject}: ${KEEP_NEEDS_MATCH}`) : accept(KEEP_TTL);
}

export function ttlRuleOf(condition: Condition | undefined): TtlRule {
  if (condition === undefined) return TTL_RULES.plain;
  return condition.isLock ? TTL_RULES.lock : TTL_RULES.conditional;
}

/** Why the node can't answer a call now. It is sent with status 503. */
export interface Unavailable {
  readonly text: string;
  /** In seconds. */
  readonly retryAfter: number;
}

export function busy(text: string): Unavailable {
  return { text, retryAfter: 1 };
}

/** Returns why a draining or removed node rejects calls. A replaced node redirects them instead. */
export function departureOf(state: NodeState): Unavailable | undefined {
  const refusal = whyNotServing(state);
  if (refusal === 'draining') return busy('Shutting down');
  return refusal === 'removed' ? { text: REMOVED, retryAfter: REMOVED_FOR_S } : undefined;
}

/** Too many requests are waiting. */
export interface RefusedWait {
  readonly kind: 'refused';
  readonly why: string;
}

export type AnyRead = ReadOutcome | Lookup | RefusedWait;

export function failedRead(outcome: Exclude<AnyRead, { readonly kind: 'found' | 'absent' }>): Unavailable {
  if (outcome.kind === 'refused') return busy(outcome.why);
  if (outcome.kind === 'unsure')
    return busy(`Cannot tell ${outcome.isOutdated ? 'the current value' : 'which keys exist'}: ${outcome.why}`);
  if (outcome.kind === 'overloaded') return busy('Too many reads are waiting for a quorum');
  return busy(`Quorum not reached: ${outcome.why ?? `${outcome.answered} of ${outcome.needed} replicas answered`}`);
}
