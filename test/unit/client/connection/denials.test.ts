import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../../../src/client/index.js';
import { answerWith, asked, hang, type Script, unreached, useScriptedFetch } from '../scripted-fetch.js';

useScriptedFetch();

const EVENTS = 'data: {"id":1,"kind":"hello"}\n\ndata: {"id":2,"kind":"deleted","key":"k"}\n\n';

/** A healthy node that gives every other call this status. A read returns the node's name. */
function node(status: number, cluster = 'one'): Script {
  return ({ path, host }) => {
    if (path === '/v1/health') return new Response('', { headers: { 'x-repram-cluster-id': cluster } });
    if (status !== 200) return new Response('No', { status });
    if (path.startsWith('/v1/keys')) return Response.json({ keys: [] });
    return new Response(path.startsWith('/v1/watch') ? EVENTS : host.charAt(0));
  };
}

function start(nodes: Record<string, Script>) {
  answerWith((call) => nodes[call.host.charAt(0)](call));
  const repram = connect(Object.keys(nodes), { onWarning() {} });
  onTestFinished(() => repram.close());
  return repram;
}

const calledNodes = () => asked.flatMap(({ host, path }) => (path === '/v1/health' ? [] : host.charAt(0))).join('');
const FORBIDDEN = { code: 'forbidden', message: expect.stringContaining('valid token') };

test.each([401, 403])('after a %i, a client moves to a node that accepts its token', async (status) => {
  const repram = start({ a: node(status), b: node(200) });
  expect([await repram.get('k'), await repram.get('k'), calledNodes()]).toEqual(['b', 'b', 'abb']);
});

type Client = ReturnType<typeof start>;
const CALLS = Object.entries<(repram: Client) => Promise<unknown>>({
  get: (repram) => repram.get('k'),
  increment: (repram) => repram.increment('k'),
  work: (repram) => repram.queue('q').work(() => {}),
  watch: (repram) => repram.watch('').next(),
  mirror: (repram) => repram.mirror('').ready(),
});

test.each(CALLS)('%s fails soon with a wrong token, although nodes are dead or silent', async (_, call) => {
  const repram = start({ a: node(403), b: unreached, c: node(403), d: hang });
  await Promise.all([expect(call(repram)).rejects.toMatchObject(FORBIDDEN), vi.advanceTimersByTimeAsync(1500)]);
  expect(calledNodes()).toBe('ac');
});

test.each(CALLS)('%s does not move to another cluster after a denial', async (_, call) => {
  await expect(call(start({ a: node(403), b: node(200, 'two'), c: node(403) }))).rejects.toMatchObject(FORBIDDEN);
});

test('a denial is not final while the node that accepted the token is down', async () => {
  const nodes = { a: node(200), b: node(403) };
  const repram = start(nodes);
  await repram.get('k');
  nodes.a = unreached;
  await expect(repram.get('k')).rejects.toMatchObject({ ...FORBIDDEN, code: 'not_reachable' });
  for (nodes.a of [node(403), unreached]) await expect(repram.get('k')).rejects.toMatchObject(FORBIDDEN);
});

test('a node that accepts the token explains the failure', async () => {
  await expect(start({ a: node(403), b: node(507) }).put('k', 'x')).rejects.toMatchObject({ code: 'storage_full' });
});

test('a watch waits for the only node that accepts its token, and ends if that node revokes it', async () => {
  const nodes = { a: node(403), b: node(200) };
  const changes = start(nodes).watch('');
  await changes.next();
  nodes.b = unreached;
  const next = changes.next();
  await vi.advanceTimersByTimeAsync(5000);
  nodes.b = node(200);
  await vi.advanceTimersByTimeAsync(2000);
  expect(await next).toMatchObject({ value: { key: 'k' } });
  nodes.b = node(403);
  await Promise.all([expect(changes.next()).rejects.toMatchObject(FORBIDDEN), vi.advanceTimersByTimeAsync(2000)]);
});
