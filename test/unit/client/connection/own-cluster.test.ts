import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../../../src/client/index.js';
import { answerWith, asked, hang, unreached, useScriptedFetch } from '../scripted-fetch.js';

useScriptedFetch();

/** Each node's cluster id, or how it fails. A read returns the node's name. */
type States = Record<string, string | undefined | typeof hang>;

async function start(states: States, peers: readonly string[] = []) {
  answerWith((call) => {
    const state = states[call.host.charAt(0)];
    if (typeof state === 'function') return state(call);
    if (call.path === '/v1/topology')
      return Response.json({ dead: peers.map((address) => ({ address, http_port: 8080 })) });
    if (call.method === 'GET' && call.path !== '/v1/health') return new Response(call.host.charAt(0));
    const headers = { 'x-repram-time': `${Date.now()}`, ...(state && { 'x-repram-cluster-id': state }) };
    return new Response('', {
      status: call.method === 'PUT' ? 201 : 200,
      headers: { ...headers, 'x-original-ttl': '1' },
    });
  });
  const onWarning = vi.fn();
  const repram = connect(Object.keys(states), { onWarning });
  onTestFinished(() => repram.close());
  await repram.put('k', 'x');
  return { repram, onWarning };
}

const OTHER = 'http://b:8080 belongs to a different cluster than http://a:8080';

test('a client skips the node of another cluster, and warns once', async () => {
  const states: States = { a: 'one', b: 'two', c: 'one' };
  const { repram, onWarning } = await start(states);
  states.a = unreached;
  expect(await repram.get('k')).toBe('c');
  states.c = unreached;
  await expect(repram.get('k')).rejects.toThrow(OTHER);
  expect(onWarning).toHaveBeenCalledExactlyOnceWith(expect.stringContaining(OTHER));
});

test('a call waits for its silent node rather than move to another cluster', async () => {
  const states: States = { a: 'one', b: 'two' };
  const { repram } = await start(states);
  states.a = hang;
  await Promise.all([expect(repram.get('k')).rejects.toThrow(OTHER), vi.advanceTimersByTimeAsync(11_000)]);
  expect(asked.filter(({ host, path }) => host === 'b:8080' && path.startsWith('/v1/data'))).toEqual([]);
});

test('a watch keeps to the cluster too', async () => {
  const states: States = { a: 'one', b: 'two' };
  const { repram } = await start(states);
  states.a = unreached;
  await expect(repram.watch('').next()).rejects.toThrow(OTHER);
});

test('a node that names no cluster is used', async () => {
  const states: States = { a: 'one', b: undefined };
  const { repram } = await start(states);
  states.a = unreached;
  expect(await repram.get('k')).toBe('b');
});

test('a client follows a new id, even if its first node never comes back', async () => {
  const states: States = { a: 'one', b: 'one', c: unreached };
  const { repram, onWarning } = await start(states);
  expect(asked).toHaveLength(1);
  await vi.advanceTimersByTimeAsync(1000);
  Object.assign(states, { a: unreached, b: 'two', c: 'two' });
  await repram.put('k', 'x');
  states.b = unreached;
  expect(await repram.get('k')).toBe('c');
  expect(onWarning).not.toHaveBeenCalled();
});

test('a client follows a merge of the two clusters', async () => {
  const states: States = { a: 'one', b: 'two' };
  const { repram } = await start(states);
  await vi.advanceTimersByTimeAsync(3000);
  Object.assign(states, { a: unreached, b: 'one' });
  expect(await repram.get('k')).toBe('b');
});

test('a node with another id is used if our node is its peer', async () => {
  const states: States = { a: 'one', b: 'two' };
  const { repram } = await start(states, ['a']);
  states.a = unreached;
  expect(await repram.get('k')).toBe('b');
});

test.each([undefined, 'two'])('a client remembers its cluster after its node names the id %s', async (id) => {
  const states: States = { a: 'one', b: 'one' };
  const { repram } = await start(states);
  states.a = id;
  await repram.put('k', 'x');
  states.a = unreached;
  expect(await repram.get('k')).toBe('b');
});

test.each([403, 404])('a node is used if its proxy answers health checks with %i', async (status) => {
  const [scripted, rejected] = [fetch, vi.fn(async () => new Response('', { status }))];
  vi.stubGlobal('fetch', (url: string, init: RequestInit) =>
    url === 'http://b:8080/v1/health' ? rejected() : scripted(url, init),
  );
  const states: States = { a: 'one', b: 'one' };
  const { repram } = await start(states);
  states.a = unreached;
  expect([await repram.get('k'), await repram.get('k')]).toEqual(['b', 'b']);
  expect(rejected).toHaveBeenCalledOnce();
});
