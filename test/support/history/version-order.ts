import type { WriteVersion } from './operation.js';

/**
 * Returns a negative number, zero or a positive number if `a` is older than, equal to or newer than `b`. Reimplemented
 * here so that the checker can't inherit a bug from the node.
 */
export function compareVersions(a: WriteVersion, b: WriteVersion): number {
  if (a.ms !== b.ms) return a.ms - b.ms;
  if (a.logical !== b.logical) return a.logical - b.logical;
  if (a.origin === b.origin) return 0;
  return a.origin < b.origin ? -1 : 1;
}
