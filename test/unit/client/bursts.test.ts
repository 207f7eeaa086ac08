import { expect, test, vi } from 'vitest';
import { Busy, connect, NotReachable, Unconfirmed } from '../../../src/client/index.js';
import { answerWith, asked, hang, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

const FACTS = { etag: '"1"', 'x-original-ttl': '300', 'x-remaining-ttl': '299', 'x-fencing-number': '1' };
const STATUS = { GET: 200, PUT: 201, DELETE: 200 };
const answer = ({ method }) => new Response('1', { status: STATUS[method], headers: FACTS });
const after = (ms: number) => (call) => new Promise((resolve) => setTimeout(() => resolve(answer(call)), ms));
const dataCalls = () => asked.filter(({ path }) => path.startsWith('/v1/data'));
const keys = (count: number) => Array.from({ length: count }, (_, index) => `k${index}`);

test('sends at most 64 requests to a node at once', async () => {
  answerWith(after(10));
  const repram = connect('a');
  const reads = Promise.all(keys(200).map((key) => repram.get(key)));
  await vi.advanceTimersByTimeAsync(40);
  expect(await reads).toEqual(Array(200).fill('1'));
  expect([0, 10, 20, 30].map((ms) => asked.filter((call) => call.ms === ms).length)).toEqual([64, 64, 64, 8]);
});

test('moves all waiting calls away from a node that hangs', async () => {
  answerWith((call) => (call.host === 'a:8080' ? hang(call) : answer(call)));
  const repram = connect(['a', 'b']);
  const reads = Promise.all(keys(500).map((key) => repram.get(key)));
  await vi.advanceTimersByTimeAsync(1000);
  expect(await reads).toHaveLength(500);
});

test('a conditional write that never got a socket has a known outcome', async () => {
  answerWith((call) => (call.path.startsWith('/v1/data/k') ? hang(call) : answer(call)));
  const repram = connect('a', { timeout: 5 });
  await repram.get('first');
  const reads = Promise.allSettled(keys(64).map((key) => repram.get(key)));
  const create = expect(repram.create('late', 'x')).rejects.toBeInstanceOf(NotReachable);
  await vi.advanceTimersByTimeAsync(5000);
  await Promise.all([create, reads]);
  expect(asked.filter(({ method }) => method === 'PUT')).toEqual([]);
});

test('makes all kinds of write to one key in the order of the calls, and others at once', async () => {
  answerWith(after(10));
  const repram = connect('a');
  const writes = Promise.all([
    repram.put('k', new Blob(['slow to read']), { ttl: 300 }),
    repram.delete('k'),
    repram.create('k', 'x'),
    repram.update('k', () => 2),
    repram.put('k', 'last'),
    repram.put('other', 'x'),
  ]);
  await vi.waitFor(() => expect(dataCalls()).toHaveLength(7), { interval: 5 });
  await vi.advanceTimersByTimeAsync(10);
  await writes;
  const [ofKey, [other]] = ['/k', '/other'].map((name) => dataCalls().filter(({ path }) => path.includes(name)));
  expect(
    ofKey.map(({ method, path }) => `${method} ${path.slice('/v1/data/k'.length).replace(/[?&]request=.*/, '')}`),
  ).toEqual([
    ...['PUT ?ttl=exact:300', 'DELETE ', 'PUT ', 'GET ?consistency=quorum', 'PUT ?ttl=keep&hold=false', 'PUT '],
  ]);
  expect(ofKey.slice(1).every(({ ms }, index) => ms >= ofKey[index].ms + 10)).toBe(true);
  expect(other.ms).toBeLessThan(ofKey[1].ms);
});

test('a long queue of writes outlasts the timeout while it moves, but not if it is stuck', async () => {
  const repram = connect('a', { timeout: 1 });
  answerWith(after(400));
  const moving = Promise.all(keys(10).map((value) => repram.put('k', value)));
  await vi.advanceTimersByTimeAsync(4000);
  await moving;
  answerWith(hang);
  const stuck = Promise.allSettled(keys(10).map((value) => repram.put('k', value)));
  await vi.advanceTimersByTimeAsync(1000);
  expect((await stuck).map(({ reason }) => reason.constructor)).toEqual([Unconfirmed, ...Array(9).fill(Busy)]);
});

test('an aborted or invalid write leaves the queue without holding up the rest', async () => {
  answerWith(after(10));
  const repram = connect('a');
  const stop = new AbortController();
  const values = [
    repram.put('k', 1),
    repram.put('k', 2, { signal: stop.signal }),
    repram.put('k', 3n),
    repram.put('k', 4),
  ];
  const results = Promise.allSettled(values);
  stop.abort();
  await vi.advanceTimersByTimeAsync(20);
  expect((await results).map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'rejected', 'fulfilled']);
  expect(asked).toHaveLength(2);
});

test('the first write of `keep` waits for earlier writes', async () => {
  answerWith(after(10));
  const repram = connect('a');
  const writes = Promise.all([repram.put('k', 1), repram.put('k', 2), repram.keep('k', 3)]);
  await vi.advanceTimersByTimeAsync(30);
  (await writes)[2].stop();
  expect(dataCalls().map(({ path }) => path.slice('/v1/data/k'.length))).toEqual(['', '', '?ttl=300']);
});

test('the function of an update may wait for a write to its own key', async () => {
  answerWith(after(10));
  const repram = connect('a');
  const remove = async () => void (await repram.delete('k'));
  const calls = Promise.all([repram.update('k', remove), repram.update('k', remove), repram.put('k', 'x')]);
  await vi.advanceTimersByTimeAsync(100);
  await calls;
  expect(dataCalls().map(({ method }) => method)).toEqual(['GET', 'GET', 'PUT', 'DELETE', 'DELETE']);
});

test("the calls of a claim don't wait for the client's other writes to the key", async () => {
  answerWith(after(10));
  const repram = connect('a');
  const writes = Promise.all(keys(50).map((value) => repram.create('k', value)));
  const released = repram.claim('k', { ttl: 300 }).then((claim) => claim.release());
  await vi.advanceTimersByTimeAsync(100);
  await released;
  expect(dataCalls().length).toBeLessThan(20);
  await vi.advanceTimersByTimeAsync(500);
  await writes;
});
