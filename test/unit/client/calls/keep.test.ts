import { expect, onTestFinished, test, vi } from 'vitest';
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

/** A 0.3.0 node with a TTL range of 300 to 600 s. `conditional` may override its response to a conditional write. */
function useNode(conditional: (call: FetchCall) => Response | undefined = () => undefined): void {
  answerWith((call) => {
    if (call.method !== 'PUT') return new Response('healthy');
    const [exact] = /exact:\d+/.exec(call.path) ?? [];
    if (exact) return new Response(`Invalid ttl "${exact}": expected a positive duration`, { status: 400 });
    const ttl = Math.min(600, Number(/ttl=(\d+)/.exec(call.path)?.[1] ?? 600));
    if (kindOf(call) === 'put') return stored(Math.max(300, ttl));
    return conditional(call) ?? stored(ttl, { 'x-fencing-number': '7' });
  });
}

const undecided = () => new Response('Nothing was changed', { status: 503, headers: { 'retry-after': '1' } });

async function start(ttl: number) {
  const onWarning = vi.fn();
  const presence = await connect('a', { onWarning }).keep('k', 'v', { ttl });
  onTestFinished(() => presence.stop());
  return { presence, onWarning };
}

test('keep uses only plain writes with an exact TTL, even after an outage', async () => {
  answerWith(({ ms }) => (ms > 0 && ms < 5000 ? undecided() : stored(6)));
  await start(6);
  await vi.advanceTimersByTimeAsync(10_000);
  const puts = asked.filter(({ method }) => method === 'PUT');
  expect([...new Set(puts.map((call) => `${kindOf(call)} ${call.path}`))]).toEqual(['put /v1/data/k?ttl=exact:6']);
});

test.each(['put', 'create', 'keep'] as const)('%s fails if the node lacks or ignores exactTtl', async (method) => {
  const call = () => connect('a', { exactTtl: true })[method]('k', 'v', { ttl: 6 });
  useNode();
  await expect(call()).rejects.toThrow('has no exact TTLs; upgrade it');
  answerWith((sent) => (sent.method !== 'PUT' ? new Response('healthy') : stored(3600, { 'x-fencing-number': '7' })));
  await expect(call()).rejects.toThrow('for 3600 s instead of exactly 6 s');
});

test('keep switches to conditional writes if the node raises its TTL', async () => {
  useNode();
  const { presence, onWarning } = await start(6);
  expect(presence.ttl).toBe(6);
  await vi.advanceTimersByTimeAsync(4000);
  presence.stop();
  await vi.advanceTimersByTimeAsync(10_000);
  expect(writes()).toEqual(['put 0', 'replace 0', 'replace 2000', 'replace 4000']);
  expect(onWarning).not.toHaveBeenCalled();
});

test('keep waits for a node that has just started to accept conditional writes', async () => {
  useNode(({ ms }) => (ms < 3000 ? undecided() : undefined));
  const starting = start(3);
  await vi.advanceTimersByTimeAsync(3000);
  expect((await starting).presence.ttl).toBe(3);
});

test('keep takes its key back after another client deleted and created it', async () => {
  const isMet = [true, false, false, true];
  useNode(() => (isMet.shift() ? undefined : new Response('No', { status: 412 })));
  await start(6);
  await vi.advanceTimersByTimeAsync(2000);
  expect(writes().slice(2)).toEqual(['replace 2000', 'create 2000', 'replace 2000']);
});

test('keep falls back to plain writes while there is no majority, and says so', async () => {
  useNode(({ ms }) => (ms > 0 && ms < 5000 ? undecided() : undefined));
  const { presence, onWarning } = await start(6);
  await vi.advanceTimersByTimeAsync(4000);
  expect([presence.ttl, writes().at(-1), onWarning.mock.calls.length]).toEqual([300, 'put 4000', 1]);
  await vi.advanceTimersByTimeAsync(2000);
  expect([presence.ttl, writes().at(-1)]).toEqual([6, 'replace 6000']);
});

test('keep repeats a conditional write whose outcome is unknown, instead of raising the TTL', async () => {
  useNode(({ ms }) => (ms === 2000 ? new Response('No answer from the leader', { status: 504 }) : undefined));
  const { presence, onWarning } = await start(6);
  await vi.advanceTimersByTimeAsync(3500);
  expect(writes().slice(2)).toEqual(['replace 2000', 'replace 3100']);
  expect([presence.ttl, onWarning.mock.calls]).toEqual([6, []]);
});

test('keep with a TTL of one second falls back before the value expires', async () => {
  useNode(({ ms }) => (ms > 0 ? undecided() : undefined));
  const { presence } = await start(1);
  await vi.advanceTimersByTimeAsync(900);
  expect(presence.ttl).toBe(300);
});

test('keep without a TTL accepts the minimum of the node, and needs no majority', async () => {
  answerWith(() => stored(900));
  const presence = await connect('a').keep('k', 'v');
  await vi.advanceTimersByTimeAsync(301_000);
  presence.stop();
  expect(writes()).toEqual(['put 0', 'put 300000']);
});

test('keep reports the longer TTL of an older node, and renews at that pace', async () => {
  useNode(() => stored(300));
  const { presence, onWarning } = await start(6);
  await vi.advanceTimersByTimeAsync(100_000);
  expect(presence.ttl).toBe(300);
  expect(writes()).toEqual(['put 0', 'replace 0', 'replace 100000', 'put 100000']);
  expect(onWarning.mock.calls).toEqual([
    ['the node stored "k" for 300 s instead of 6 s because of its --min-ttl; the option exactTtl allows a shorter TTL'],
  ]);
});

test.each(['put', 'create', 'claim', 'keep'] as const)('%s warns once about each cut TTL', async (method) => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  useNode();
  const repram = connect('a');
  const call = (ttl?: number) => (method === 'claim' ? repram.claim('k', { ttl }) : repram[method]('k', 'v', { ttl }));
  await Promise.all([call(), call(400)]);
  expect(warn).not.toHaveBeenCalled();
  expect([(await call(900))?.ttl, (await call(800))?.ttl]).toEqual([600, 600]);
  await call(900);
  expect(warn.mock.calls).toEqual([
    ['repram: the node stored "k" for 600 s instead of 900 s because of its --max-ttl'],
    ['repram: the node stored "k" for 600 s instead of 800 s because of its --max-ttl'],
  ]);
});

test('keep warns once if its function throws, and keeps trying until the client closes', async () => {
  answerWith(() => stored(3));
  const [onWarning, value] = [vi.fn(), vi.fn(() => 'idle')];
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

const noExactTtls = () => new Response('Invalid ttl "exact:6"', { status: 400 });

test.each(['put', 'create', 'keep'] as const)('%s looks for a node with exact TTLs', async (method) => {
  answerWith((call) => {
    if (call.method !== 'PUT') return new Response('healthy');
    return call.host.startsWith('a') ? noExactTtls() : stored(6, { 'x-fencing-number': '7' });
  });
  const repram = connect(['a', 'b'], { exactTtl: true });
  expect((await repram[method]('k', 'v', { ttl: 6 }))?.ttl).toBe(6);
  await repram.close();
});

test('keep uses a 0.3.0 node while the other nodes are down', async () => {
  answerWith(({ host, path }) => {
    if (host.startsWith('b')) throw new Error('down');
    if (path === '/v1/health') return new Response('healthy');
    return path.includes('exact:') ? noExactTtls() : stored(6);
  });
  const presence = await connect(['a', 'b']).keep('k', 'v', { ttl: 6 });
  presence.stop();
  expect(presence.ttl).toBe(6);
});

test('keep without a TTL accepts whatever the node grants', async () => {
  answerWith(() => stored(600));
  (await connect('a', { exactTtl: true }).keep('k', 'v')).stop();
  expect(asked.map(({ path }) => path)).toEqual(['/v1/data/k?ttl=300']);
});
