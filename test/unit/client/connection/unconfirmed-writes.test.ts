import { expect, onTestFinished, test, vi } from 'vitest';
import { MAX_UNCONFIRMED_KEYS, UnconfirmedWrites } from '../../../../src/client/connection/unconfirmed-writes.js';
import { connect, type Repram, Unconfirmed } from '../../../../src/client/index.js';
import { answerWith, asked, hang, reset, type Script, unreached, useScriptedFetch } from '../scripted-fetch.js';

useScriptedFetch();

const A = 'http://a:8080';

function stored(status: number, ttl = 600): Response {
  return new Response('', { status, headers: { 'x-original-ttl': `${ttl}` } });
}

/** The nodes are healthy, and have nothing to delete. */
function answerPuts(script: Script): void {
  answerWith((call) => {
    if (call.method === 'PUT') return script(call);
    return new Response('{}', { status: call.method === 'GET' ? 200 : 404 });
  });
}

async function settled(call: Promise<unknown>): Promise<unknown> {
  const outcome = call.catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(5000);
  return outcome;
}

/** Deletes the key, and returns the seconds that the request named. */
async function secondsSent(repram: Repram, key = 'k'): Promise<number | undefined> {
  expect(await repram.delete(key)).toBe(false);
  const text = new URL(asked.findLast(({ method }) => method === 'DELETE')?.path ?? '', A).searchParams.get(
    'unconfirmed',
  );
  return text === null ? undefined : Number(text);
}

test.each<[string, Script]>([
  ['confirmed', () => stored(201)],
  ['refused', () => new Response('Full', { status: 507 })],
  ['never sent', unreached],
])('a delete is ordinary after a write that was %s', async (_, script) => {
  answerPuts(script);
  const repram = connect(A);
  await settled(repram.put('k', 'v'));
  expect(await secondsSent(repram)).toBeUndefined();
});

test('after a 202, each delete of the key names the remaining TTL, whatever has been written since', async () => {
  answerPuts(() => stored(202));
  const repram = connect(A, { timeout: 0.1 });
  await expect(repram.put('k', 'v')).rejects.toThrow(Unconfirmed);
  expect([await secondsSent(repram), await secondsSent(repram, 'other')]).toEqual([600, undefined]);
  for (const status of [201, 202]) {
    answerPuts(() => stored(status, 5));
    await repram.put('k', 'v', { quorum: false });
  }
  vi.advanceTimersByTime(599_500);
  expect(await secondsSent(repram)).toBe(1);
  vi.advanceTimersByTime(500);
  expect(await secondsSent(repram)).toBeUndefined();
});

test('a delete of any version drops its condition, and a delete of one version keeps it', async () => {
  answerPuts(() => stored(202));
  const repram = connect(A, { timeout: 0.1 });
  await expect(repram.put('k', 'v')).rejects.toThrow(Unconfirmed);
  for (const etag of ['*', '"a-b"']) await repram.delete('k', { etag });
  const deletes = asked.filter(({ method }) => method === 'DELETE');
  expect(deletes.map(({ headers }) => headers['if-match'])).toEqual([undefined, '"a-b"']);
});

test.each([
  [{}, 3600],
  [{ ttl: 10, exactTtl: false }, 300],
  [{ ttl: 10 }, 10],
])('a write with %o and no answer counts for %i s', async (options, seconds) => {
  answerPuts(reset);
  const repram = connect(A);
  expect(await settled(repram.put('k', 'v', options))).toBeInstanceOf(Error);
  // Five seconds have passed, and a node could store the write until its deadline.
  expect(await secondsSent(repram)).toBe(seconds - 4);
});

test('an unanswered attempt counts even if a repeat is confirmed, with the TTL that the repeat got', async () => {
  answerPuts(({ host }) => (host === 'a:8080' ? reset() : stored(201, 900)));
  const warn = vi.spyOn(console, 'warn').mockReturnValue();
  onTestFinished(() => warn.mockRestore());
  const repram = connect([A, 'http://b:8080']);
  expect(await settled(repram.put('k', 'v', { ttl: 10, exactTtl: false }))).toMatchObject({ quorum: true });
  expect(await secondsSent(repram)).toBeGreaterThan(890);
});

test('an aborted write counts', async () => {
  const repram = connect(A);
  const controller = new AbortController();
  answerPuts(hang);
  const put = repram.put('k', 'v', { ttl: 600, signal: controller.signal }).catch(() => 'aborted');
  await vi.advanceTimersByTimeAsync(10);
  controller.abort();
  expect([await secondsSent(repram), await put]).toEqual([601, 'aborted']);
});

test.each([
  ['between renewals', 1000, undefined],
  ['during a renewal', 200_010, 600],
])('a delete right after a keep has stopped %s', async (_, ms, seconds) => {
  answerPuts(() => stored(201));
  const repram = connect(A);
  const presence = await repram.keep('k', 'v', { ttl: 600 });
  // This makes the node's last response recent, so that the delete needs no health check.
  await vi.advanceTimersByTimeAsync(ms - 500);
  await secondsSent(repram);
  answerPuts(hang);
  await vi.advanceTimersByTimeAsync(500);
  presence.stop();
  expect(await secondsSent(repram)).toBe(seconds);
});

test('a full table drops expired keys first, and then the oldest', () => {
  const writes = new UnconfirmedWrites();
  const fill = (prefix: string, seconds: number) => {
    for (let at = 1; at < MAX_UNCONFIRMED_KEYS; at++) writes.add(prefix + at, seconds);
  };
  writes.add('oldest', 600);
  fill('short', 1);
  vi.advanceTimersByTime(1000);
  fill('long', 600);
  expect(writes.secondsLeft('oldest')).toBe(599);
  writes.add('newest', 600);
  expect([writes.secondsLeft('oldest'), writes.secondsLeft('newest')]).toEqual([undefined, 600]);
});
