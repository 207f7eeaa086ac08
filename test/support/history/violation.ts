import type { Operation } from './operation.js';

const VIOLATION_CODES = [
  /** A read returned a value that was never written to the key. */
  'unwritten',
  /** A read returned the value of a refused write. */
  'refused',
  /** A read returned a value before its write started. */
  'premature',
  /** A read returned an expired value. */
  'expired',
  /** A process served an older value than before. */
  'went-back',
  /** A process served a value again after reporting the key as missing. */
  'resurrected',
  /** A process served an older value than it had acknowledged. */
  'own-write-missed',
  /** A process lost a value that it had served or acknowledged, and that can't have expired. */
  'lost',
  /** At rest, a node served a value that an acknowledged write had superseded. */
  'stale-at-rest',
  /** At rest, a node was missing an acknowledged write that can't have expired. */
  'missing-at-rest',
  /** At rest, two nodes answered differently. */
  'diverged',
] as const;

export type ViolationCode = (typeof VIOLATION_CODES)[number];

export interface Violation {
  readonly code: ViolationCode;
  readonly key: string;
  /** The node that served the offending read. */
  readonly node: string;
  /** One sentence with the key, the nodes, the operations and their times. */
  readonly message: string;
  /** The offending read, followed by the operations it contradicts. */
  readonly operations: readonly Operation[];
}
