import { isMet, type RegisterChange, type RegisterOperation, SOME_VALUE } from './operation.js';

/**
 * Plain writes are ordered by node clocks, which differ by about a millisecond. A write may therefore win over a change
 * that was made up to this much later.
 */
const CLOCKS_APART_MS = 3;

/**
 * Prepares the history of one key for the search. A plain write is ordered like any other change, but some replicas
 * serve it before it is acknowledged. Reads and failed conditions that may have seen an unacknowledged plain write
 * prove nothing about the order, so they are left out.
 */
export function withPlainRules(
  operations: readonly RegisterOperation[],
  keepsEveryRead = false,
): readonly RegisterOperation[] {
  const relaxed = operations.map((each) => (isPlain(each) ? answeredLater(each) : each));
  const writes = relaxed.filter(isPlain);
  return relaxed.filter(
    (each) =>
      !writes.some((write) => (!keepsEveryRead && mayHaveSeenEarly(each, write)) || namesFormerTag(each, write)),
  );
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
  const acknowledgedMs = write.outcome === 'done' ? (write.completedMs ?? Infinity) : Infinity;
  if (completedMs < write.invokedMs || invokedMs > acknowledgedMs) return false;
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
