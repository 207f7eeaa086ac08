import { expect, test, vi } from 'vitest';
import { BadUsage, connect, type Entry, NotReachable, OutcomeUnknown } from '../../../../src/client/index.js';
import { answerWith, asked, hang, useScriptedFetch } from '../scripted-fetch.js';

useScriptedFetch();

const increment = (entry?: Entry) => (entry?.json<number>() ?? 0) + 1;
const writes = () => asked.filter(({ method }) => method === 'PUT');
const dataCalls = () => asked.filter(({ path }) => path !== '/v1/health');
const later = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));

/** A node with one counter. Each write takes 10 ms, gets the status from `statusOf`, and increments the counter. */
function counterNode(statusOf: (count: number) => number = () => 200, text = ''): void {
  let count = 1;
  answerWith(async ({ method }) => {
    if (method !== 'PUT') return new Response(`${count}`, { headers: { etag: `"${count}"` } });
    await later(10);
    const headers = { etag: `"${count + 1}"`, 'x-fencing-number': '1', 'x-original-ttl': '20' };
    return new Response(text, { status: statusOf(count++), headers });
  });
}

/** Lets time pass, and returns the call's result or error. */
async function outcomeOf(call: Promise<unknown>, ms = 1000): Promise<unknown> {
  const outcome = call.catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(ms);
  return outcome;
}

test('update reads from a quorum again after each lost race', async () => {
  counterNode((count) => (count < 3 ? 412 : 200));
  expect(await outcomeOf(connect('a').update('k', increment))).toMatchObject({ value: 4, version: '"4"' });
  expect(writes().map(({ headers }) => headers['if-match'])).toEqual(['"1"', '"2"', '"3"']);
  expect(new Set(asked.map(({ path }) => path.replace(/&request=.*/, '')))).toEqual(
    new Set(['/v1/data/k?consistency=quorum', '/v1/health', '/v1/data/k?ttl=keep&hold=false']),
  );
});

test('update does not start over if its write may have been applied', async () => {
  counterNode(() => 504);
  expect(await outcomeOf(connect('a').update('k', increment), 40_000)).toBeInstanceOf(OutcomeUnknown);
  expect(new Set(writes().map(({ headers }) => headers['if-match']))).toEqual(new Set(['"1"']));
});

test('concurrent updates take turns, and do not time out while the queue moves', async () => {
  counterNode();
  const repram = connect('a', { timeout: '100ms' });
  const calls = Array.from({ length: 100 }, async () => (await repram.update('k', increment))?.value);
  expect(await outcomeOf(Promise.all(calls))).toEqual(calls.map((_, i) => i + 2));
  expect(dataCalls()).toHaveLength(200);
});

test('update throws Busy if it keeps losing', async () => {
  counterNode(() => 412);
  const error = await outcomeOf(connect('a', { timeout: 5 }).update('k', increment), 5000);
  expect(error).toMatchObject({ name: 'Busy', message: expect.stringContaining('kept changing') });
});

test('all waiting updates fail within one timeout if the node hangs', async () => {
  answerWith(hang);
  const repram = connect('a', { timeout: 5 });
  const calls = [1, 2, 3].map(() => repram.update('k', increment).catch((error: unknown) => error));
  const timedOut = { name: 'Busy' };
  expect(await outcomeOf(Promise.all(calls), 5000)).toMatchObject([expect.any(NotReachable), timedOut, timedOut]);
});

test('a function that throws or hangs writes nothing and does not block later calls', async () => {
  counterNode();
  const repram = connect('a', { timeout: 1 });
  await expect(repram.update('k', () => Promise.reject('mine'))).rejects.toBe('mine');
  const error = await outcomeOf(repram.update('k', () => new Promise(() => {})));
  expect(error).toMatchObject({ name: 'Busy', message: expect.stringContaining('its function') });
  expect(await outcomeOf(repram.update('k', increment))).toMatchObject({ value: 2 });
});

test('an aborted call leaves the queue at once, and the others keep their order', async () => {
  counterNode();
  const repram = connect('a');
  const abort = new AbortController();
  const first = repram.update('k', (entry) => later(100).then(() => increment(entry)));
  const second = repram.update('k', increment, { signal: abort.signal });
  const third = repram.update('k', increment);
  abort.abort('enough');
  await expect(second).rejects.toBe('enough');
  expect(await outcomeOf(Promise.all([first, third]))).toMatchObject([{ value: 2 }, { value: 3 }]);
});

test('update checks its arguments before it sends anything', async () => {
  const repram = connect('a');
  await expect(repram.update('k', 1 as never)).rejects.toBeInstanceOf(BadUsage);
  await expect(repram.update('k', increment, { initialTtl: 'keep' })).rejects.toThrow(/^option 'initialTtl'/);
  await expect(repram.update('k', increment, { ttl: -1 })).rejects.toThrow(/^option 'ttl'/);
  expect(asked).toEqual([]);
});

test('waiting updates share a read, unless it predates their call or a write', async () => {
  counterNode();
  const repram = connect('a');
  const seen: unknown[] = [];
  const look = () =>
    repram.update('k', (entry) => {
      seen.push(entry?.json());
      entry?.bytes().fill(0);
    });
  await outcomeOf(Promise.all([look(), look(), look(), look(), repram.update('k', increment), look(), look()]));
  expect(seen).toEqual([1, 1, 1, 1, 2, 2]);
  expect(dataCalls().map(({ method }) => method)).toEqual(['GET', 'GET', 'PUT', 'GET']);
});

test('new updates are rejected while the line is more than one timeout behind', async () => {
  counterNode();
  const repram = connect('a', { timeout: '50ms' });
  const burst = Promise.all(Array.from({ length: 10 }, () => repram.update('k', increment)));
  await vi.advanceTimersByTimeAsync(60);
  await expect(repram.update('k', increment)).rejects.toMatchObject({ name: 'Busy' });
  expect(await outcomeOf(burst)).toHaveLength(10);
  expect(await outcomeOf(repram.update('k', increment))).toMatchObject({ value: 12 });
});
