import { isMet, type RegisterChange, type RegisterOperation, SOME_VALUE } from './operation.js';

/**
 * Plain writes are ordered by node clocks, which differ by about a millisecond. A write may therefore win over a change
 * that was made up to this much later.
 */
const CLOCKS_APART_MS = 3;

/**
 * Prepares the history of one key for the search. A plain write is ordered like any other change, but it can take
 * effect twice before it is acknowledged: if it is repeated, or if a conditional write misses it. Reads that may have
 * seen such a write early are left out. So are failed conditions that may have seen any unacknowledged plain write.
 */
export function withPlainRules(
  operations: readonly RegisterOperation[],
  keepsEveryRead = false,
): readonly RegisterOperation[] {
  const relaxed = operations.map((each) => (isPlain(each) ? answeredLater(each) : each));
  const writes = relaxed.filter(isPlain);
  const doubtful = new Set(writes.filter((write) => !write.isSingle || relaxed.some((each) => races(each, write))));
  const isExcused = (look: RegisterOperation, write: RegisterChange): boolean =>
    !keepsEveryRead && (look.kind === 'change' || doubtful.has(write)) && mayHaveSeenEarly(look, write);
  return relaxed.filter((each) => !writes.some((write) => isExcused(each, write) || namesFormerTag(each, write)));
}

/** Whether a conditional change may have been decided while the write was on its way to a majority. */
function races(change: RegisterOperation, write: RegisterChange): boolean {
  if (change.kind !== 'change' || change.isPlain || (change.outcome !== 'done' && change.outcome !== 'unknown'))
    return false;
  return change.invokedMs <= settledMs(write) && write.invokedMs <= settledMs(change);
}

function settledMs({ outcome, completedMs = Infinity }: RegisterChange): number {
  return outcome === 'done' ? completedMs : Infinity;
}

function isPlain(operation: RegisterOperation): operation is RegisterChange {
  return operation.kind === 'change' && operation.isPlain === true && operation.outcome !== 'undone';
}

function answeredLater(write: RegisterChange): RegisterChange {
  return write.completedMs === undefined ? write : { ...write, completedMs: write.completedMs + CLOCKS_APART_MS };
}

function mayHaveSeenEarly(look: RegisterOperation, write: RegisterChange): boolean {
  if (look.kind === 'change' && look.outcome !== 'unmet') return false;
  const { invokedMs, completedMs = Infinity, found } = look;
  if (completedMs < write.invokedMs || invokedMs > settledMs(write)) return false;
  if (found === undefined) return completedMs >= write.invokedMs + write.lifetimeMs;
  return found === write.value || found === SOME_VALUE;
}

/**
 * Whether `change` failed only because `write` was retried. A retry gets a new entity tag, so a condition on the old
 * tag fails although the value is the same.
 */
function namesFormerTag(change: RegisterOperation, write: RegisterChange): boolean {
  const hasFailed = change.kind === 'change' && change.outcome === 'unmet';
  return hasFailed && change.found === write.value && isMet(change.needs, change.found) && change.needs !== 'anything';
}
