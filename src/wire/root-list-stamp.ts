import { MAX_HASH } from '../basics/limits.js';
import { isCount } from './fields.js';

/** Maximum length of a signed root list in UTF-8 bytes, which is the size limit of a DNS record. */
export const MAX_LINE_BYTES = 65_535;

/** Says which root list a node has. It is only a claim, and gives the node no authority. */
export interface RootListStamp {
  /** The list's expiry, in Unix seconds. */
  readonly expiresS: number;
  /** A hash of the roots' addresses. Renewing a list doesn't change it. */
  readonly hash: number;
}

/** The stamp of a node that could verify a list, but has none. */
export const NO_ROOT_LIST: RootListStamp = { expiresS: 0, hash: 0 };

/** Whether a node with the stamp `theirs` may lack the list `ours`. If both expire together, only the lists can tell. */
export function mayLack(theirs: RootListStamp, ours: RootListStamp): boolean {
  return theirs.expiresS === ours.expiresS ? theirs.hash !== ours.hash : theirs.expiresS < ours.expiresS;
}

export function rootListStampRow({ expiresS, hash }: RootListStamp): readonly number[] {
  return [expiresS, hash];
}

export function readRootListStamp(row: unknown): RootListStamp | undefined {
  const [expiresS, hash] = Array.isArray(row) ? (row as readonly unknown[]) : [];
  return isCount(expiresS, Number.MAX_SAFE_INTEGER) && isCount(hash, MAX_HASH) ? { expiresS, hash } : undefined;
}

/** Checks only the length. The receiver parses and verifies the line. */
export function readRootListLine(line: unknown): string | undefined {
  return typeof line === 'string' && line.length <= MAX_LINE_BYTES ? line : undefined;
}
