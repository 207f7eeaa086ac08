import { expect, test } from 'vitest';
import { errorBody } from '../../../src/client/jobs/content.js';

const stored = async (error: unknown) =>
  new TextDecoder().decode(await errorBody({ cipher: undefined, queue: 'jobs', id: 'id' }, error));
const wrap = (message: string, cause: unknown) => new Error(message, { cause });
const withGetter = (message: string, get: () => unknown) => Object.defineProperty(new Error(message), 'cause', { get });

const cycle = new Error('a');
cycle.cause = wrap('b', cycle);

test.each([
  ['a chain', wrap('a', wrap('b', { code: 7 })), 'a; caused by: b; caused by: an object without a message (code 7)'],
  ['only the name and code', wrap('a', { name: 'Http', code: 'E1', token: 'secret' }), 'a; caused by: Http (code E1)'],
  ['only the message', { message: 'a', token: 'secret' }, 'a'],
  ['no nested fields', { message: ['secret'], name: ['secret'], code: ['secret'] }, 'an object without a message'],
  ['no URL', wrap('a', new URL('https://u:secret@example.org')), 'a; caused by: an object without a message'],
  ['a cycle', cycle, 'a; caused by: b'],
  ['a repeated message', wrap('a', wrap('a', 'b')), 'a; caused by: b'],
  ['a null cause', wrap('a', null), 'a'],
  ['a getter that throws', withGetter('a', () => JSON.parse('')), 'a'],
  [
    'an aggregate error',
    wrap('a', new AggregateError([wrap('b', 'c'), 'd', 'e', 'f'])),
    'a; caused by: AggregateError; 1 of 4: b; caused by: c; 2 of 4: d; 3 of 4: e',
  ],
  ['a long wrapper', wrap('€'.repeat(2000), 'refused'), `${'€'.repeat(334)}; caused by: refused`],
  ['a long text', 'x'.repeat(2000), 'x'.repeat(1024)],
])("a task's error describes %s", async (_, error, text) => {
  expect(await stored(error)).toBe(text);
});

test('an endless chain of long messages fits the limit', async () => {
  const endless = (depth: number): Error => withGetter(depth + '😀'.repeat(500), () => endless(depth + 1));
  const text = await stored(endless(1));
  expect(text).toMatch(/caused by: 16😀+$/u);
  expect(Buffer.byteLength(text)).toBeLessThanOrEqual(1024);
});
