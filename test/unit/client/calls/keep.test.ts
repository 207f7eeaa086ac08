import { expect, onTestFinished, test, vi } from 'vitest';
import type { Client } from '../../../../src/client/client.js';
import { connect } from '../../../../src/client/index.js';
import { answerWith, asked, type FetchCall, useScriptedFetch } from '../scripted-fetch.js';

useScriptedFetch();

function kindOf({ headers }: FetchCall): string {
  return headers['if-match'] ? 'replace' : headers['if-none-match'] ? 'create' : 'put';
}

/** The writes without an exact TTL. */
const writes = () =>
  asked
    .filter(({ method, path }) => method === 'PUT' && !path.includes('exact:'))
    .map((call) => `${kindOf(call)} ${call.ms}`);

function stored(ttl: number, more: object = {}): Response {
  return new Response('OK', { status: 201, headers: { etag: '"1"', 'x-original-ttl': `${ttl}`, ...more } });
}

/** A node with a TTL range of 300 to 600 s. */
function useNode(): void {
  answerWith((call) => {
    if (call.method !== 'PUT') return new Response('healthy');
    const [, exact, ttl = 600] = /ttl=(exact:)?(\d+)/.exec(call.path) ?? [];
    if (exact && Number(ttl) > 600) return new Response('Invalid ttl: cannot grant it', { status: 400 });
    const cut = Math.min(600, Number(ttl));
    return stored(exact || kindOf(call) !== 'put' ? cut : Math.max(300, cut), { 'x-fencing-number': '7' });
  });
}

const undecided = () => new Response('Nothing was changed', { status: 503, headers: { 'retry-after': '1' } });

async function start(ttl: number) {
  const onWarning = vi.fn();
  const presence = await connect('a', { onWarning }).keep('k', 'v', { ttl });
  onTestFinished(() => presence.stop());
  return { presence, onWarning };
}

test('keep reports the end of each outage that it has warned about, and of no other', async () => {
  const outages = [
    [1000, 3000],
    [10_000, 20_000],
    [30_000, 40_000],
  ];
  answerWith(({ ms }) => (outages.some(([from, to]) => ms > from && ms < to) ? undecided() : stored(6)));
  const told: string[] = [];
  const repram = connect('a', { onWarning: (warning) => told.push(warning.split(',')[0]) }) as Client;
  repram.onRenewingAgain = (key) => told.push(`again ${key}`);
  const presence = await repram.keep('k', 'v', { ttl: 6 });
  await vi.advanceTimersByTimeAsync(60_000);
  presence.stop();
  expect(told).toEqual(['cannot renew "k"', 'again k', 'cannot renew "k"', 'again k']);
});

test('keep uses only plain writes with an exact TTL, even after an outage', async () => {
  answerWith(({ ms }) => (ms > 0 && ms < 5000 ? undecided() : stored(6)));
  await start(6);
  await vi.advanceTimersByTimeAsync(10_000);
  const puts = asked.filter(({ method }) => method === 'PUT');
  expect([...new Set(puts.map((call) => `${kindOf(call)} ${call.path}`))]).toEqual(['put /v1/data/k?ttl=exact:6']);
});

test.each(['put', 'create', 'keep'] as const)('%s fails if the node rejects or ignores exactTtl', async (method) => {
  const call = () => connect('a')[method]('k', 'v', { ttl: 900 });
  useNode();
  await expect(call()).rejects.toThrow('cannot grant it');
  answerWith((sent) => (sent.method !== 'PUT' ? new Response('healthy') : stored(3600, { 'x-fencing-number': '7' })));
  await expect(call()).rejects.toThrow('for 3600 s instead of exactly 900 s');
});

test('keep without a TTL accepts the minimum of the node', async () => {
  answerWith(() => stored(900));
  const presence = await connect('a').keep('k', 'v');
  await vi.advanceTimersByTimeAsync(301_000);
  presence.stop();
  expect(writes()).toEqual(['put 0', 'put 300000']);
});

test('keep reports the longer TTL of an upstream node, and renews at that pace', async () => {
  answerWith(({ method }) =>
    method === 'PUT' ? new Response('OK', { status: 201 }) : new Response(null, { headers: stored(300).headers }),
  );
  const { presence, onWarning } = await start(6);
  await vi.advanceTimersByTimeAsync(100_000);
  expect(presence.ttl).toBe(300);
  expect(writes()).toEqual(['put 0', 'put 100000']);
  expect(onWarning.mock.calls).toEqual([['the node stored "k" for 300 s instead of 6 s because of its --min-ttl']]);
});

test.each(['put', 'create', 'claim', 'keep'] as const)(
  '%s with exactTtl: false warns once about a cut TTL',
  async (method) => {
    const warn = vi.spyOn(console, 'warn').mockImplementation(() => {});
    onTestFinished(() => warn.mockRestore());
    useNode();
    const repram = connect('a', { exactTtl: false });
    const call = (ttl?: number) =>
      method === 'claim' ? repram.claim('k', { ttl }) : repram[method]('k', 'v', { ttl });
    await Promise.all([call(), call(400)]);
    expect(warn).not.toHaveBeenCalled();
    expect([(await call(900))?.ttl, (await call(800))?.ttl]).toEqual([600, 600]);
    await call(900);
    expect(warn.mock.calls).toEqual([
      ['repram: the node stored "k" for 600 s instead of 900 s because of its --max-ttl'],
    ]);
  },
);

test('close() ends a keep whose first write finds no majority', async () => {
  answerWith(undecided);
  const repram = connect('a', { onWarning: vi.fn() });
  const kept = vi.fn();
  const closed = vi.fn();
  repram.keep('k', 'v').catch(kept);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(kept).not.toHaveBeenCalled();
  void repram.close().then(closed);
  await vi.advanceTimersByTimeAsync(60_000);
  expect([kept.mock.calls.length, closed.mock.calls.length]).toEqual([1, 1]);
});

test('keep warns once if its function throws, and keeps trying until the client closes', async () => {
  answerWith(() => stored(3));
  const onWarning = vi.fn();
  const value = vi.fn(() => 'idle');
  const repram = connect('a', { onWarning });
  await repram.keep('k', value, { ttl: 3 });
  value.mockImplementation(() => {
    throw new Error('no load');
  });
  await vi.advanceTimersByTimeAsync(2000);
  expect(onWarning.mock.calls).toEqual([['cannot renew "k", still trying: Error: no load']]);
  value.mockReturnValue('idle');
  await vi.advanceTimersByTimeAsync(250);
  await repram.close();
  await vi.advanceTimersByTimeAsync(5000);
  expect(asked).toHaveLength(2);
});

test('keep warns of an outage only once the value has expired', async () => {
  answerWith(() => stored(3));
  const onWarning = vi.fn();
  const presence = await connect('a', { onWarning }).keep('k', 'x', { ttl: 3 });
  answerWith(() => Promise.reject(new Error('down')));
  await vi.advanceTimersByTimeAsync(1500);
  expect(onWarning).not.toHaveBeenCalled();
  await vi.advanceTimersByTimeAsync(3000);
  expect(onWarning).toHaveBeenCalledOnce();
  presence[Symbol.dispose]();
});

test('keep repeats a renewal that no majority has confirmed, and reports it', async () => {
  answerWith(({ method, ms }) => {
    if (method === 'HEAD') return new Response(null, { status: 404 });
    return ms > 0 && ms < 8000 ? new Response('', { status: 202, headers: stored(6).headers }) : stored(6);
  });
  const { onWarning } = await start(6);
  await vi.advanceTimersByTimeAsync(9000);
  const putTimes = asked.filter(({ method }) => method === 'PUT').map(({ ms }) => ms);
  expect(putTimes).toEqual([
    0, 2000, 2200, 2600, 3400, 3900, 4100, 4500, 5300, 5800, 6000, 6400, 7200, 7700, 7900, 8300,
  ]);
  expect(onWarning.mock.calls).toEqual([[expect.stringContaining('still trying: Unconfirmed')]]);
});

test('keep does not renew early if its TTL is too long for a timer', async () => {
  const ttl = 400 * 86_400;
  answerWith(() => stored(ttl));
  await start(ttl);
  await vi.advanceTimersByTimeAsync(60_000);
  expect(asked).toHaveLength(1);
});

test('keep without a TTL accepts whatever the node grants', async () => {
  answerWith(() => stored(600));
  (await connect('a', { exactTtl: true }).keep('k', 'v')).stop();
  expect(asked.map(({ path }) => path)).toEqual(['/v1/data/k?ttl=300']);
});

/** Numbers the versions of the writes. `renew` answers every write but the first. */
function useVersions(renew: (answer: Response) => Response | Promise<Response>): void {
  let version = 0;
  answerWith(({ method }) => {
    if (method !== 'PUT') return new Response('OK', { headers: { 'x-fencing-number': '7' } });
    const answer = stored(6, { etag: `"${++version}"` });
    return version === 1 ? answer : renew(answer);
  });
}

const changes = () =>
  asked
    .filter(({ path }) => path.startsWith('/v1/data/'))
    .map(({ method, headers }) => `${method} ${headers['if-match'] ?? ''}`.trim());

test('end() waits for the renewal in flight, deletes its version, and precedes later writes', async () => {
  useVersions((answer) => new Promise((resolve) => setTimeout(() => resolve(answer), 200)));
  const repram = connect('a');
  const presence = await repram.keep('k', 'v', { ttl: 6 });
  await vi.advanceTimersByTimeAsync(2100);
  const calls = Promise.all([presence.end(), repram.put('k', 'later', { ttl: 6 })]);
  await vi.advanceTimersByTimeAsync(20_000);
  expect((await calls)[0]).toBe(true);
  expect(changes()).toEqual(['PUT', 'PUT', 'DELETE "2"', 'PUT']);
});

test('end() stops the renewals even if it fails, and can be repeated', async () => {
  useVersions((answer) => answer);
  const { presence } = await start(6);
  await expect(presence.end({ signal: AbortSignal.abort(new Error('no time')) })).rejects.toThrow('no time');
  await vi.advanceTimersByTimeAsync(5000);
  expect(await presence.end()).toBe(true);
  expect(changes()).toEqual(['PUT', 'DELETE "1"']);
});
