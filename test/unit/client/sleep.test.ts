import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { connect, type Repram } from '../../../src/client/index.js';
import { answerCallsWith, asked, reset, unreached, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

/** As on Linux, timers and the monotonic clock stop. */
function sleep(seconds: number): void {
  const nowMs = Date.now() + seconds * 1000;
  const now = vi.spyOn(Date, 'now').mockReturnValue(nowMs);
  onTestFinished(() => now.mockRestore());
}

function facts(key: string, seconds: number): object {
  return { key, size: 1, original_ttl: seconds, remaining_ttl: seconds, etag: `"${key}"` };
}

function value(key: string, seconds: number): Response {
  return new Response('x', { headers: { etag: `"${key}"`, 'x-original-ttl': '60', 'x-remaining-ttl': `${seconds}` } });
}

const absent = (): Response => new Response(null, { status: 404 });

/** The node records the writes `atS` seconds after its `hello`. */
function watchOf(writes: readonly object[], head: () => Response, atS = 0) {
  const at = (seconds: number): string => new Date(1e12 + seconds * 1000).toISOString();
  const events = [{ kind: 'hello', at: at(0) }, ...writes.map((item) => ({ kind: 'written', at: at(atS), ...item }))];
  const stream = events.map((event, id) => `data: ${JSON.stringify({ id, ...event })}\n\n`).join('');
  answerCallsWith(({ method, path }) => {
    if (method === 'HEAD') return head();
    return path.startsWith('/v1/watch') ? new Response(stream) : Response.json({ keys: [] });
  });
  return connect('http://node').watch('', { existing: true });
}

test('a read asks again if its answer has waited during a sleep', async () => {
  const answers = [value('command', 3), absent()];
  answerCallsWith(() => {
    if (answers.length === 2) sleep(20);
    return answers.shift() as Response;
  });
  expect(await connect('http://node').get('command')).toBeUndefined();
});

test('a read that finds its connection broken on waking starts its timeout again', async () => {
  answerCallsWith(() => {
    if (asked.length > 1) return value('command', 3);
    vi.spyOn(performance, 'now').mockReturnValue(performance.now() + 60_000);
    return reset();
  });
  expect(await connect('http://node').get('command')).toBe('x');
});

test('a process that keeps stalling still gets an answer', async () => {
  answerCallsWith(() => {
    sleep(20);
    return value('command', 3);
  });
  expect(await connect('http://node').getEntry('command')).toMatchObject({ expiresIn: 3 });
  expect(asked).toHaveLength(3);
});

describe.each(
  Object.entries<(client: Repram) => Promise<unknown>>({
    create: (client) => client.create('k', 'x'),
    replace: (client) => client.replace('k', 'x', { etag: '"old"' }),
    update: (client) => client.update('k', () => 'x'),
    increment: (client) => client.increment('k'),
  }),
)('the time left after %s', (_, write) => {
  test.each([
    ['counts a sleep', 20, () => value('k', 40), 40],
    ['counts a sleep if the node is gone', 20, unreached, 40],
    ['is 0 if the value has expired during a sleep', 3600, absent, 0],
    ['stays if the wall clock is only set forward', 3600, () => value('k', 60), 60],
    ['needs no read without a sleep', 0, () => value('k', 1), 60],
  ])('%s', async (_, seconds, head, expiresIn) => {
    answerCallsWith(({ method }) => {
      if (method === 'GET' || method === 'HEAD') return method === 'GET' ? absent() : head();
      sleep(seconds);
      const headers = { ...Object.fromEntries(value('k', 60).headers), 'x-fencing-number': '1' };
      return Response.json({ counted: true, value: 1, expires_in: 60, ttl: 60 }, { headers });
    });
    expect(await write(connect('http://node'))).toMatchObject({ expiresIn });
  });
});

test('a listing asks again from a key that may have expired', async () => {
  const first = [facts('a', 60), facts('b', 60), facts('c', 3)];
  answerCallsWith(({ path }) => Response.json({ keys: path.includes('cursor=b') ? [facts('d', 3)] : first }));
  const listed: string[] = [];
  for await (const { key, expiresIn } of connect('http://node').list('')) {
    if (listed.push(`${key} ${expiresIn}`) === 1) sleep(20);
  }
  expect(listed).toEqual(['a 60', 'b 40', 'd 3']);
});

test('a watch skips a write that has expired during a sleep, and counts the sleep for the others', async () => {
  const changes = watchOf([facts('a', 60), facts('short', 3), facts('long', 60)], absent);
  await changes.next();
  sleep(20);
  expect((await changes.next()).value).toMatchObject({ key: 'long', expiresIn: 40 });
  await changes.return();
});

test('a watch skips a replayed write that has expired', async () => {
  const changes = watchOf([facts('short', 3), facts('long', 60)], absent, -20);
  expect((await changes.next()).value).toMatchObject({ key: 'long', expiresIn: 40 });
  await changes.return();
});

test('a watch loses no write if the wall clock is only set forward', async () => {
  const changes = watchOf([facts('a', 60), facts('b', 60), facts('c', 60)], () => value('b', 60));
  await changes.next();
  sleep(3600);
  expect((await changes.next()).value).toMatchObject({ key: 'b', expiresIn: 60 });
  expect((await changes.next()).value).toMatchObject({ key: 'c', expiresIn: 60 });
  await changes.return();
});
