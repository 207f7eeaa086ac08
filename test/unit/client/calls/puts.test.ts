import { expect, test, vi } from 'vitest';
import { connect, OutcomeUnknown, Unconfirmed } from '../../../../src/client/index.js';
import { answerWith, asked, useScriptedFetch } from '../scripted-fetch.js';

useScriptedFetch();

const OURS = { 'x-original-ttl': '300' };
const WEAK = { ...OURS, 'x-repram-weak': '--replication is 1' };

/** Answers writes like this, and reads with a TTL of 300 s. */
function answerPuts(status: number, headers: Record<string, string>): void {
  answerWith(({ method }) => new Response(null, method === 'PUT' ? { status, headers } : { headers: OURS }));
}

/** Returns the call's result or error, if it has one after this time. */
async function settled(call: Promise<unknown>, ms = 30_000): Promise<unknown> {
  const ended = vi.fn();
  call.then(ended, ended);
  await vi.advanceTimersByTimeAsync(ms);
  return ended.mock.lastCall?.[0];
}

const ttlsSent = () => asked.filter(({ method }) => method === 'PUT').map(({ path }) => path.split('ttl=')[1]);

test.each([
  ['a node that promises confirmed writes', OURS, undefined, 'unconfirmed'],
  ['a node that promises confirmed writes', OURS, false, 'accepted'],
  ['a node that cannot promise them', WEAK, undefined, 'accepted'],
  ['a node that cannot promise them', WEAK, true, 'unconfirmed'],
  ['an upstream node', {}, undefined, 'unconfirmed'],
  ['an upstream node', {}, false, 'accepted'],
])('a 202 from %s (%o) with quorum %s is %s', async (_, headers, quorum, outcome) => {
  answerPuts(202, headers);
  for (const put of [() => connect('a').put('k', 'v', { quorum }), () => connect('a', { quorum }).put('k', 'v')]) {
    if (outcome === 'accepted') expect(await put()).toMatchObject({ quorum: false });
    else
      expect(await settled(put())).toMatchObject({ code: outcome, message: expect.stringMatching(/may still take/) });
  }
});

/** An attached node that is offline until then. */
function offlineUntil(endMs: number): void {
  answerWith(({ method, ms }) => {
    if (method === 'PUT') return new Response(null, { status: ms < endMs ? 202 : 201, headers: OURS });
    return new Response(null, { status: ms < endMs ? 503 : 404, headers: { 'retry-after': '1' } });
  });
}

const putTimes = () => asked.filter(({ method }) => method === 'PUT').map(({ ms }) => ms);

test('an unconfirmed write waits for a majority, and is repeated only then', async () => {
  offlineUntil(20_000);
  expect(await settled(connect('a').put('k', 'v'))).toMatchObject({ quorum: true });
  expect(putTimes()).toEqual([0, 20_200]);
});

test('it throws Unconfirmed within the timeout, with the reason as its cause', async () => {
  offlineUntil(Number.POSITIVE_INFINITY);
  const error = await settled(connect('a', { timeout: 5 }).put('k', 'v'), 5000);
  expect([error, putTimes()]).toMatchObject([{ code: 'unconfirmed', cause: { status: 503 } }, [0]]);
});

test('its repeats slow down if only writes lack a majority', async () => {
  answerPuts(202, OURS);
  expect(await settled(connect('a', { timeout: 4 }).put('k', 'v'), 4000)).toBeInstanceOf(Unconfirmed);
  expect(putTimes()).toEqual([0, 200, 600, 1400, 2400, 3400]);
});

test('its wait ends with its signal', async () => {
  offlineUntil(Number.POSITIVE_INFINITY);
  const abort = new AbortController();
  setTimeout(() => abort.abort('enough'), 3000);
  expect(await settled(connect('a').put('k', 'v', { signal: abort.signal }), 3000)).toBe('enough');
});

test('a node that cannot promise confirmed writes gets no repeat', async () => {
  answerPuts(202, WEAK);
  await expect(connect('a').put('k', 'v', { quorum: true })).rejects.toThrow(Unconfirmed);
});

test('Unconfirmed is an OutcomeUnknown, but not the other way round', () => {
  expect(new Unconfirmed()).toBeInstanceOf(OutcomeUnknown);
  expect(new OutcomeUnknown()).not.toBeInstanceOf(Unconfirmed);
});

test('an upstream node gets a TTL that it understands, until it is upgraded', async () => {
  const onWarning = vi.fn();
  const repram = connect('a', { onWarning });
  answerPuts(201, {});
  expect(await repram.put('k', 'v', { ttl: 10 })).toMatchObject({ ttl: 300, adjusted: 'raised' });
  await repram.put('k', 'v', { ttl: 20 });
  answerPuts(201, OURS);
  await repram.put('k', 'v', { ttl: 300 });
  expect(ttlsSent()).toEqual(['exact:10', '10', '20', '300', 'exact:300']);
  expect(onWarning).toHaveBeenCalledOnce();
});

test('an unconfirmed write on an upstream node is repeated with a TTL that the node understands', async () => {
  answerWith(({ method, ms }) =>
    method === 'PUT' ? new Response(null, { status: ms < 500 ? 202 : 201 }) : new Response(null, { headers: OURS }),
  );
  expect(await settled(connect('a').put('k', 'v', { ttl: 300 }))).toMatchObject({ quorum: true, ttl: 300 });
  expect(ttlsSent()).toEqual(['exact:300', '300', '300', '300']);
});

test('a write that names exactTtl fails if an upstream node changes the TTL', async () => {
  answerPuts(201, {});
  await expect(connect('a').put('k', 'v', { ttl: 10, exactTtl: true })).rejects.toMatchObject({
    code: 'option_ignored',
  });
});
