import { LIFETIME_FORM } from '../../config/value-types.js';
import { DEFAULT_TTL_SECONDS, EXACT_PREFIX, parseLifetime, TTL_HEADER } from '../../contract/http-api.js';
import type { TtlRange } from '../../replication/ttl-limits.js';
import { accept, quoted, refuse } from '../../runtime/text.js';
import { MAX_HOLD_S } from '../../wire/conditional-change.js';

// Reads and grants the TTL of every client call: writes, counters, tasks and leases.

/** A task waits for a day by default, so it outlasts a night without workers. */
const DEFAULT_TASK_TTL_S = 86_400;

/** How one kind of call takes its TTL. */
export interface TtlRule {
  /** The query parameter. Without it, the call reads the `X-TTL` header. */
  readonly name: 'ttl' | 'initial_ttl' | 'lease' | 'result_ttl' | 'time_limit';
  readonly defaultSeconds: number;
  /** Whether `--min-ttl` applies, unless the TTL is exact. */
  readonly hasMinimum: boolean;
  /** Set if the caller holds something for this time. `MAX_HOLD_S` then applies. */
  readonly holds?: 'lock' | 'lease';
}

/** A refusal without a code is an `invalid_request`. */
export interface Invalid {
  readonly ok: false;
  readonly detail?: string;
  readonly code?: 'ttl_too_long';
}

export type Checked<T> = { readonly ok: true; readonly value: T } | Invalid;

export const TTL_RULES = {
  plain: { name: 'ttl', defaultSeconds: DEFAULT_TTL_SECONDS, hasMinimum: true },
  conditional: { name: 'ttl', defaultSeconds: DEFAULT_TTL_SECONDS, hasMinimum: false },
  lock: { name: 'ttl', defaultSeconds: DEFAULT_TTL_SECONDS, hasMinimum: false, holds: 'lock' },
  counter: { name: 'initial_ttl', defaultSeconds: DEFAULT_TTL_SECONDS, hasMinimum: false },
  task: { name: 'ttl', defaultSeconds: DEFAULT_TASK_TTL_S, hasMinimum: false },
  lease: { name: 'lease', defaultSeconds: 30, hasMinimum: false, holds: 'lease' },
  result: { name: 'result_ttl', defaultSeconds: 0, hasMinimum: false },
  attempt: { name: 'time_limit', defaultSeconds: 0, hasMinimum: false },
} as const satisfies Record<string, TtlRule>;

/** For the OpenAPI description. */
export const ABOUT_EXACT: string = `With \`${EXACT_PREFIX}\` in front, as in \`${EXACT_PREFIX}10s\`, the node grants exactly this time or returns 400.`;

/**
 * Returns the seconds that a call gets.
 *
 * @param asked in seconds; 0 selects the default
 */
export function grantTtl(rule: TtlRule, range: TtlRange, asked: number, isExact: boolean): Checked<number> {
  const seconds = asked || rule.defaultSeconds;
  const { minSeconds, maxSeconds } = range;
  if (rule.holds && seconds > MAX_HOLD_S)
    return tooLong(
      `Invalid ${rule.name}: a ${rule.holds} lasts at most a day (${MAX_HOLD_S} s), not ${seconds} s; ask for less, and renew it`,
    );
  if (!isExact || asked === 0)
    return accept(Math.min(maxSeconds, rule.hasMinimum ? Math.max(minSeconds, seconds) : seconds));
  if (seconds <= maxSeconds) return accept(seconds);
  return tooLong(
    `Invalid ${rule.name}: cannot grant exactly ${seconds} s, because this node allows at most ${maxSeconds} s; ` +
      "raise its --max-ttl (and its parent's, if it is attached), or ask for less",
  );
}

function tooLong(detail: string): Invalid {
  return { ok: false, detail, code: 'ttl_too_long' };
}

/** Reads a TTL from the query or else from the header, and grants it. An empty text counts as missing. */
export function readTtl(rule: TtlRule, range: TtlRange, inQuery: string, inHeader: string): Checked<number> {
  const text = inQuery || inHeader;
  const isExact = text.startsWith(EXACT_PREFIX);
  const asked = text === '' ? 0 : parseLifetime(isExact ? text.slice(EXACT_PREFIX.length) : text);
  if (asked !== undefined) return grantTtl(rule, range, asked, isExact);
  return refuse(`Invalid ${inQuery ? rule.name : TTL_HEADER} ${quoted(text)}: expected ${LIFETIME_FORM}`);
}
