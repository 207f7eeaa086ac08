import { expect, test, vi } from 'vitest';
import { connect } from '../../../src/client/index.js';
import { answerWith, asked, skipClusterChoice, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

async function errorOf(call: Promise<unknown>): Promise<unknown> {
  const caught = call.catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(30_000);
  return caught;
}

function refuseWith(status: number, text: string, code?: string): void {
  answerWith(() => new Response(text, { status, headers: code ? { 'x-repram-error': code } : {} }));
}

test.each([
  [400, 'Invalid ttl "exact:5": expected a duration', 'invalid_request', 'invalid_request'],
  [408, 'Request body arrived too slowly', undefined, 'request_too_slow'],
  [503, 'Nothing was changed: this key is blocked for 9 s', undefined, 'unavailable'],
  [503, 'other words', 'blocked', 'blocked'],
  [503, 'other words', 'from_a_later_release', 'unavailable'],
])('%i "%s" with the code %s is %s', async (status, text, sent, code) => {
  refuseWith(status, text, sent);
  expect(await errorOf(connect('a').put('k', 'v'))).toMatchObject({ status, code });
});

test.each([
  [408, 'request_too_slow', 'ab'],
  [408, 'deadline_passed', 'a{8}b{8}[ab]+'],
  [507, 'storage_full', 'ab'],
  [413, 'result_too_large', 'a'],
])('after %i %s, a write has gone to the nodes %s', async (status, code, hosts) => {
  skipClusterChoice();
  refuseWith(status, 'no', code);
  await errorOf(connect(['a', 'b']).put('k', 'v'));
  const writes = asked.filter(({ method }) => method === 'PUT');
  expect(writes.map(({ host }) => host[0]).join('')).toMatch(new RegExp(`^${hosts}$`));
});

test.each([
  [403, 'not_a_node'],
  [503, 'proxy_failed'],
])("a proxy's %i is %s", async (status, code) => {
  const repram = connect('a', { fetch: async () => new Response('no', { status }) });
  expect(await errorOf(repram.get('k'))).toMatchObject({ code });
});

test("the client's own errors have codes", async () => {
  const repram = connect('a');
  expect(await errorOf(repram.get(''))).toMatchObject({ code: 'bad_usage' });
  expect(await errorOf(repram.get('k'))).toMatchObject({ code: 'not_reachable' });
  await repram.close();
  expect(await errorOf(repram.get('k'))).toMatchObject({ name: 'BadUsage', code: 'client_closed' });
});
