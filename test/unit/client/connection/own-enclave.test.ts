import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../../../src/client/index.js';
import { answerWith, asked, hang, unreached, useScriptedFetch } from '../scripted-fetch.js';

useScriptedFetch();

/** Each node's enclave, or how it fails. A read returns the node's name. */
type States = Record<string, string | undefined | typeof hang>;

/** @param old the nodes that name their enclave only in the body of their health */
async function start(states: States, old = '') {
  answerWith((call) => {
    const name = call.host.charAt(0);
    const enclave = states[name];
    if (typeof enclave === 'function') return enclave(call);
    const headers = new Headers({
      'x-repram-time': `${Date.now()}`,
      'x-repram-cluster-id': 'one',
      'x-original-ttl': '1',
    });
    if (enclave && !old.includes(name)) headers.set('x-repram-enclave', encodeURIComponent(enclave));
    if (call.path === '/v1/health') return Response.json({ enclave }, { headers });
    return call.method === 'PUT' ? new Response('', { status: 201, headers }) : new Response(name);
  });
  const onWarning = vi.fn();
  const repram = connect(Object.keys(states), { onWarning });
  onTestFinished(() => repram.close());
  await repram.put('k', 'x');
  return { repram, onWarning };
}

const OTHER = "http://b:8080 is in the enclave 'west', not 'öst'";

test.each(['', 'bc', 'abc'])("a client skips another enclave, and warns once (upstream nodes: '%s')", async (old) => {
  const states: States = { a: 'öst', b: 'west', c: 'öst' };
  const { repram, onWarning } = await start(states, old);
  if (old.includes('a')) await vi.advanceTimersByTimeAsync(1000);
  states.a = unreached;
  expect(await repram.get('k')).toBe('c');
  states.c = unreached;
  await expect(repram.get('k')).rejects.toThrow(OTHER);
  await expect(repram.watch('').next()).rejects.toThrow();
  expect(asked.filter(({ host, path }) => host === 'b:8080' && path !== '/v1/health')).toEqual([]);
  expect(onWarning).toHaveBeenCalledExactlyOnceWith(expect.stringContaining(OTHER));
});

test('a call waits for its silent node rather than move to another enclave', async () => {
  const states: States = { a: 'öst', b: unreached };
  const { repram } = await start(states);
  Object.assign(states, { a: hang, b: 'west' });
  await Promise.all([expect(repram.get('k')).rejects.toThrow(OTHER), vi.advanceTimersByTimeAsync(11_000)]);
});

test('a first URL that was dead does not choose the enclave, and causes a warning without a failover', async () => {
  const states: States = { b: unreached, a: 'öst' };
  const { repram, onWarning } = await start(states, 'ab');
  states.b = 'west';
  await vi.advanceTimersByTimeAsync(1000);
  expect(onWarning).toHaveBeenCalledExactlyOnceWith(expect.stringContaining(OTHER));
  expect(await repram.get('k')).toBe('a');
});

test.each(['', 'abc'])("a client uses the enclave of most URLs, or throws (upstream nodes: '%s')", async (old) => {
  await expect(start({ a: 'west', b: 'öst' }, old)).rejects.toMatchObject({ code: 'different_clusters' });
  const { repram } = await start({ a: 'west', b: 'öst', c: 'öst' }, old);
  expect(await repram.get('k')).toBe('b');
  expect(asked.filter(({ host, path }) => host === 'a:8080' && path !== '/v1/health')).toEqual([]);
});

test('a node that names no enclave is used', async () => {
  const states: States = { a: 'öst', b: undefined };
  const { repram } = await start(states);
  states.a = unreached;
  expect(await repram.get('k')).toBe('b');
});

test('a client changes its enclave only after all its URLs have', async () => {
  const states: States = { a: 'öst', b: 'öst' };
  const { repram, onWarning } = await start(states);
  for (const name of ['a', 'b']) {
    states[name] = 'west';
    await repram.put('k', 'x');
    expect(await repram.get('k')).toBe('b');
  }
  expect(onWarning).toHaveBeenLastCalledWith(expect.stringContaining("now leads to the enclave 'west'"));
});
