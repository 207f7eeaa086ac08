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

const ttlsSent = () => asked.filter(({ method }) => method === 'PUT').map(({ path }) => path.split('ttl=')[1]);

test.each([
  ['a node that promises confirmed writes', OURS, undefined, 'unconfirmed'],
  ['a node that promises confirmed writes', OURS, false, 'accepted'],
  ['a node that cannot promise them', WEAK, undefined, 'accepted'],
  ['a node that cannot promise them', WEAK, true, 'unconfirmed'],
  ['an upstream node', {}, undefined, 'accepted'],
])('a 202 from %s (%o) with quorum %s is %s', async (_, headers, quorum, outcome) => {
  answerPuts(202, headers);
  for (const put of [() => connect('a').put('k', 'v', { quorum }), () => connect('a', { quorum }).put('k', 'v')]) {
    if (outcome === 'accepted') expect(await put()).toMatchObject({ quorum: false });
    else await expect(put()).rejects.toMatchObject({ code: outcome, message: expect.stringMatching(/may still take/) });
  }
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

test('an upstream node fails a write that names exactTtl', async () => {
  answerPuts(201, {});
  await expect(connect('a').put('k', 'v', { ttl: 10, exactTtl: true })).rejects.toMatchObject({
    code: 'option_ignored',
  });
});
