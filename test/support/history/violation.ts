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
  /** A process lost an unexpired value that it had already served or acknowledged. */
  'lost',
  /** Once the cluster was idle, a node still served a value that an acknowledged write had replaced. */
  'stale-at-rest',
  /** Once the cluster was idle, a node was still missing an acknowledged, unexpired write. */
  'missing-at-rest',
  /** Once the cluster was idle, two nodes still gave different answers. */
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
