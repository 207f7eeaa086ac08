import { KeyHistory } from './key-history.js';
import type { Operation } from './operation.js';
import { processViolations } from './process-rules.js';
import { type Rest, restViolations } from './rest-rules.js';
import { Skew, type SkewMs } from './skew.js';
import { valueViolations } from './value-rules.js';
import type { Violation } from './violation.js';

export interface HistoryOptions {
  /** Defaults to 0, meaning that every node's clock equals the history's clock. */
  readonly skewMs?: SkewMs;
  /** Nodes that must have all data from `sinceMs` on. Without this option, nodes aren't compared with each other. */
  readonly complete?: Rest;
}

/**
 * Checks a history of client operations against the cluster's guarantees: the newest version of a key wins, and expired
 * values never come back. A violation is only reported if it occurs in every event order that the timestamps allow.
 * Takes O(n log n). Violations are ordered by key, then by rule.
 *
 * Throws a `RangeError` if the history can't be checked: two writes to a key have the same value, or a node listed in
 * `complete` was not read at rest.
 */
export function checkHistory(operations: readonly Operation[], options: HistoryOptions = {}): readonly Violation[] {
  const skew = new Skew(options.skewMs ?? 0);
  const { complete } = options;
  if (complete !== undefined) demandReads(operations, complete);
  return [...byKey(operations)].flatMap(([key, ofKey]) => {
    const history = new KeyHistory(key, ofKey, skew);
    return [
      ...valueViolations(history),
      ...processViolations(history),
      ...(complete === undefined ? [] : restViolations(history, complete)),
    ];
  });
}

/** Throws if a node was never read, because such a node would pass every check. */
function demandReads(operations: readonly Operation[], { nodes, sinceMs }: Rest): void {
  const final = operations.filter((operation) => operation.kind === 'read' && operation.invokedMs >= sinceMs);
  const read = new Set(final.map((operation) => operation.node));
  const unread = nodes.filter((node) => !read.has(node));
  if (unread.length > 0) throw new RangeError(`nodes not read at rest (since ${sinceMs} ms): ${unread.join(', ')}`);
}

/** Groups operations by key, preserving their order. */
export function byKey<Keyed extends { readonly key: string }>(operations: readonly Keyed[]): Map<string, Keyed[]> {
  const keys = new Map<string, Keyed[]>();
  for (const operation of operations) {
    const ofKey = keys.get(operation.key);
    if (ofKey === undefined) keys.set(operation.key, [operation]);
    else ofKey.push(operation);
  }
  return keys;
}
