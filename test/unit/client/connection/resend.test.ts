import { expect, test, vi } from 'vitest';
import { connect, type Repram } from '../../../../src/client/index.js';
import { answerWith, asked, hang, useScriptedFetch } from '../scripted-fetch.js';

useScriptedFetch();

const headers = { etag: '"1"', 'x-original-ttl': '300', 'x-fencing-number': '1' };
const writes = () => asked.filter(({ method }) => method === 'PUT');

/** Returns a client with five idle connections, all of them dead. */
async function afterDrop(idleMs: number, ofOthers = 0): Promise<Repram> {
  let dead = 0;
  answerWith((call) =>
    dead-- > 0 ? hang(call) : new Response('x', { status: call.method === 'PUT' ? 201 : 200, headers }),
  );
  const repram = connect('a');
  await repram.create('k', 'x');
  asked.length = 0;
  await Promise.all([1, 2, 3, 4, 5].map(() => repram.get('k')));
  await vi.advanceTimersByTimeAsync(idleMs);
  dead = 5 + ofOthers;
  return repram;
}

test.each(['getEntry', 'put', 'create'])('the first %s after a long pause takes one second', async (method) => {
  const repram = await afterDrop(60_000);
  const call = repram[method]('k', method === 'getEntry' ? {} : 'x');
  await vi.advanceTimersByTimeAsync(1000);
  expect(await call).toMatchObject({ version: '"1"' });
});

test('a read also gets past dead connections that other code has opened', async () => {
  const call = (await afterDrop(0, 20)).get('k');
  await vi.advanceTimersByTimeAsync(3000);
  expect(await call).toBe('x');
});

test('a slow first read does not start over', async () => {
  answerWith((call) => (call.path === '/v1/health' ? new Response('') : hang(call)));
  const call = connect('a', { timeout: 9 })
    .get('k')
    .catch(() => 'timed out');
  await vi.advanceTimersByTimeAsync(9100);
  expect([await call, asked.filter(({ path }) => path !== '/v1/health').length]).toEqual(['timed out', 1]);
});

test('a first quorum read is resent if only its own connection is dropped', async () => {
  answerWith((call) => (asked.length === 1 ? hang(call) : new Response('x')));
  const call = connect('a').get('k', { quorum: true });
  await vi.advanceTimersByTimeAsync(6500);
  expect(await call).toBe('x');
});

test('a write gets time for its quorum, and is aborted before it is resent', async () => {
  const call = (await afterDrop(0)).put('k', 'x');
  await vi.advanceTimersByTimeAsync(6000);
  await call;
  expect(writes().map(({ ms, signal }) => `${ms} ${signal.aborted}`)).toEqual(['0 true', '6000 false']);
});
