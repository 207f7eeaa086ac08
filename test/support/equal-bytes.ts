// Vitest compares byte arrays one element at a time, which takes seconds for a megabyte. This module adds a
// shortcut for equal arrays. Node.js is stricter than Vitest, so Vitest still decides about all others.
import { isDeepStrictEqual } from 'node:util';
import { expect } from 'vitest';

const equalBytes = (a: unknown, b: unknown): true | undefined =>
  (a instanceof Uint8Array && isDeepStrictEqual(a, b)) || undefined;

expect.addEqualityTesters([equalBytes]);
