import { expect, test } from 'vitest';
import { expiredNotice } from '../../../src/api/status/expired-notice.js';
import type { Scope } from '../../../src/config/scope.js';

const expired = { namesWithExpired: ['invoices', 'mail'], expiredIn: (name: string) => (name === 'mail' ? 2 : 7) };
const under = (prefix: string) => ({ allows: (_: string, name: string) => name.startsWith(prefix) }) as Scope;

test.each([
  ['', '9 tasks expired unfinished in the last day, in queues invoices and mail.', ['invoices', 'mail']],
  ['m', '2 tasks expired unfinished in the last day, in queue mail.', ['mail']],
])('a token for the prefix "%s" sees only its own queues', (prefix, text, queues) => {
  expect(expiredNotice(expired, under(prefix))).toEqual({ detail: expect.stringContaining(text), queues });
});

test('a token for other queues gets no notice, and the log names no queue', () => {
  expect(expiredNotice(expired, under('other'))).toBeUndefined();
  expect(expiredNotice(expired, undefined)?.detail).toContain('in 2 queues.');
});
