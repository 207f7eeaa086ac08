import { expect, test } from 'vitest';
import { expiryReport, overdue } from '../../../src/operations/expiries.js';

const HOUR_MS = 3_600_000;

test('names the running nodes that must renew something, and ignores unknown kinds', () => {
  const report = expiryReport([
    { id: 'a', state: 'alive', answer: overdue('certificate', 72 * HOUR_MS) },
    { id: 'b', state: 'alive', answer: overdue('certificate', 5 * HOUR_MS) },
    { id: 'c', state: 'dead', answer: overdue('ca', 0) },
    { id: 'd', state: 'alive', answer: { expiring: [{ what: 'constructor', seconds: 1 }] } },
    { id: 'e', state: 'alive' },
  ]);
  expect(report).toEqual({
    detail: 'the TLS certificate of b expires in 5 h (also due on a): renew it and replace the files',
    items: [{ what: 'certificate', seconds: 18_000, nodes: ['a', 'b'] }],
  });
});
