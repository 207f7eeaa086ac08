// Decides whether, when and where a call is sent again. The Python client has the same two functions, and both are
// tested against test/support/retry-cases.json, which also explains the kinds and the faults.

export type Kind = 'read' | 'put' | 'change' | 'exclusive' | 'queue';

export type Fault =
  | 'needs-http'
  | 'unsent'
  | 'late'
  | 'busy'
  | 'blocked'
  | 'elsewhere'
  | 'denied'
  | 'refused'
  | 'closed'
  | 'broken'
  | 'timeout'
  | 'silent'
  | 'all-silent'
  | 'unknown';

/** The pause between the repeats of a call in doubt. */
export const AGAIN_MS = 200;

/** How often to ask again during a block, because it can end early. */
export const BLOCK_POLL_MS = 1000;

/** How long nodes remember a result, counted from the start of the first attempt's deadline. */
export const RECEIPT_MS = 10_000;

/**
 * How long after its first attempt in doubt an `add` with a generated id may still take effect. Nodes remember a finished
 * task for at least 60 s. After that, a repeat would add it again.
 */
export const REPEAT_ADD_MS = 55_000;

/** With less time than this, an attempt could turn a clear refusal into an unknown outcome. */
const SHORT_MS = 500;

/** After missing this many deadlines on a node, a change tries the other nodes, and pauses before it comes back. */
const MAX_MISSES = 8;

interface CallState {
  readonly kind: Kind;
  /** Whether an attempt may have taken effect. */
  readonly isInDoubt: boolean;
  /** The age of the first attempt in doubt, counted from the start of its deadline. */
  readonly doubtMs: number;
  /** What is left of the call's timeout. */
  readonly leftMs: number;
  /** Whether any node has rejected this call's token. */
  readonly wasDenied: boolean;
}

export interface BeforeAttempt extends CallState {
  /** Whether the node has answered a health check or a deadline. */
  readonly isKnown: boolean;
  /** False for a renewal, for a node in this process, and right after a health check. */
  readonly mayCheck: boolean;
  /** Whether this node has answered this call with `busy` or `blocked`. */
  readonly wasBusy: boolean;
  /** For an `add` with a generated id: the time since its first attempt in doubt, including sleep. Otherwise 0. */
  readonly addAgeMs: number;
}

export interface AfterFault extends CallState {
  readonly fault: Fault;
  /** How often this call had the same fault on this node before. */
  readonly times: number;
  /** Whether the node has ever responded to this client. */
  readonly wasHeard: boolean;
  readonly hasOthers: boolean;
  readonly tookMs: number;
  /** `Infinity` if the node named no delay. */
  readonly retryAfterMs: number;
}

export type FirstStep = 'send' | 'send-with-id' | 'check' | 'skip';

export type Step =
  /** Send to the same node at once. */
  | { readonly step: 'again' }
  /** Try the other nodes, and this one again after the pause. */
  | { readonly step: 'later'; readonly pauseMs: number }
  /** Try only the other nodes. */
  | { readonly step: 'next' }
  | { readonly step: 'fail' };

const AGAIN = { step: 'again' } as const;
const NEXT = { step: 'next' } as const;
const FAIL = { step: 'fail' } as const;

/** Whether the call ends with `OutcomeUnknown` if an attempt may have taken effect and none gives a result. */
export function canBeInDoubt(kind: Kind): boolean {
  return kind !== 'read' && kind !== 'put';
}

/** Whether a node can still recognize a repeat of the call. */
function hasReceipt({ isInDoubt, doubtMs }: CallState): boolean {
  return isInDoubt && doubtMs < RECEIPT_MS;
}

/** Decides how to send a call to a node. After `check`, ask for the node's health and call this again. */
export function firstStep(state: BeforeAttempt): FirstStep {
  const { kind, isInDoubt, isKnown, mayCheck } = state;
  if (!canBeInDoubt(kind)) return 'send';
  if (state.addAgeMs >= REPEAT_ADD_MS) return 'skip';
  if (!isInDoubt && state.wasBusy && state.leftMs < SHORT_MS) return 'skip';
  // A silent node must not turn a wrong token into an unknown outcome.
  if (!isInDoubt && state.wasDenied && mayCheck) return 'check';
  if (kind === 'queue') return 'send';
  if (isInDoubt && !hasReceipt(state)) return kind === 'exclusive' ? 'send' : 'skip';
  // The check brings the cluster time, and keeps the change from a node that is too old.
  return mayCheck && !isKnown ? 'check' : 'send-with-id';
}

/** Decides what follows a failed attempt. `isInDoubt` already includes that attempt. */
export function nextStep(state: AfterFault): Step {
  const { kind, fault, isInDoubt, times } = state;
  const isPastSettling = kind === 'change' && isInDoubt && !hasReceipt(state);
  if (fault === 'refused' || isPastSettling) return FAIL;
  if (fault === 'denied') return NEXT;
  if (fault === 'needs-http') return AGAIN;
  if (fault === 'late' && times + 1 < MAX_MISSES && state.leftMs > Math.min(state.tookMs, SHORT_MS)) return AGAIN;
  // Behind one URL, each attempt may reach a node with another time. Their times soon agree again.
  if (fault === 'late' && state.leftMs > AGAIN_MS + SHORT_MS) return later(AGAIN_MS);
  if (fault === 'busy' || fault === 'blocked') return stepWhenBusy(state);
  return isInDoubt ? stepInDoubt(state) : stepWithoutDoubt(state);
}

function stepWhenBusy({ fault, isInDoubt, retryAfterMs, leftMs }: AfterFault): Step {
  // A node that names no delay may be stopping or electing a coordinator. That is worth waiting for only in doubt.
  if (!Number.isFinite(retryAfterMs)) return isInDoubt ? later(AGAIN_MS) : NEXT;
  if (retryAfterMs >= leftMs) return NEXT;
  return later(fault === 'blocked' ? BLOCK_POLL_MS : retryAfterMs);
}

function stepWithoutDoubt({ kind, fault, times, wasHeard, hasOthers, wasDenied }: AfterFault): Step {
  if (fault === 'all-silent') return FAIL;
  if (fault === 'closed' && times < 2) return AGAIN;
  // A connection goes stale when its node restarts, and we only find out by using it.
  if (fault === 'broken' && times === 0 && wasHeard) return AGAIN;
  // The token is probably wrong, and the caller should learn that soon.
  if (wasDenied) return NEXT;
  // The node may be fine. It also reports an unknown outcome when another change has overtaken a slow put.
  if (kind === 'put' && fault === 'unknown' && times === 0) return later(0);
  // The node may have stalled only briefly, and the others may fail.
  const isFirstStall = (fault === 'timeout' || fault === 'silent') && times === 0;
  return isFirstStall && hasOthers ? later(0) : NEXT;
}

function stepInDoubt(state: AfterFault): Step {
  const { kind, fault, times } = state;
  // The node may be restarting, and the other voters still have the result.
  if (fault === 'unsent' && hasReceipt(state)) return later(AGAIN_MS);
  const hadNoEffect = fault === 'unsent' || fault === 'elsewhere' || fault === 'late';
  // A call on a queue waits for a node to come back, because its task would be lost or run twice.
  if (kind === 'queue' && hadNoEffect) return later(AGAIN_MS);
  if (kind !== 'queue' && (hadNoEffect || fault === 'all-silent')) return NEXT;
  return later(times === 0 ? 0 : AGAIN_MS);
}

function later(pauseMs: number): Step {
  return { step: 'later', pauseMs };
}
