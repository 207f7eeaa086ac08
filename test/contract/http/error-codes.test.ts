import { once } from 'node:events';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { failure } from '../../../src/api/calls/job-answers.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import { answerToChange } from '../../../src/network/http/conditions.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask } from '../support/ask.js';
import { connectBySession, encodeCalls, openSession } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';

const LEASE = `lease_id=${'a'.repeat(20)}`;

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
  await node.ready;
  await ask(node.port, 'PUT', '/v1/data/text', { body: 'words' });
  for (const call of ['add?id=t', `take?${LEASE}&lease=1h`, 'cancel?id=t'])
    await ask(node.port, 'POST', `/v1/queues/q/${call}`);
});
afterAll(() => node.stop());

test.each([
  ['GET', '/v1/data/text', [], undefined],
  ['GET', '/v1/data/none', [], 'no_value'],
  ['HEAD', '/v1/data/none', [], 'no_value'],
  ['DELETE', '/v1/data/none', [], 'no_value'],
  ['GET', '/nowhere', [], 'not_found'],
  ['GET', '/v1/data/text', ['no header'], 'invalid_request'],
  ['PUT', '/v1/data/text', ['If-None-Match: *'], 'condition_failed'],
  ['PUT', '/v1/data/text', ['X-REPRAM-Deadline: 1-2'], 'deadline_passed'],
  ['PUT', '/v1/data/text', ['If-Unmodified-Since: today'], 'unsupported_header'],
  ['POST', '/v1/queues/q/clear', ['X-REPRAM-Deadline: 1-2'], 'deadline_passed'],
])('%s %s with %j has the code %s', async (method, path, headers, code) => {
  expect((await ask(node.port, method, path, { headers })).headers['x-repram-error']).toBe(code);
});

test.each([
  ['RENEW', `id=t&${LEASE}`, 'task_cancelled'],
  ['RENEW', `id=none&${LEASE}`, 'lease_lost'],
  ['RESTORE', 'id=none', 'not_set_aside'],
  ['RESTORE', 'what=1', 'invalid_request'],
] as const)('%s %s is %s over HTTP and sessions', async (name, query, code) => {
  const { status, headers } = await ask(node.port, 'POST', `/v1/queues/q/${name.toLowerCase()}?${query}`);
  expect(headers['x-repram-error']).toBe(code);
  const { ws, answers } = await openSession(node.port);
  ws.send(encodeCalls([[1, { operation: OPERATIONS[name], key: 'q', body: query }]]));
  await once(ws, 'message');
  ws.close();
  expect(answers.get(1)).toMatchObject({ status, code });
});

test('the client reports the code', async () => {
  const repram = await connectBySession(node.port);
  await expect(repram.increment('text')).rejects.toMatchObject({ name: 'Refused', code: 'not_a_number' });
  await expect(repram.queue('q').wait('none')).rejects.toMatchObject({ name: 'Refused', code: 'task_not_found' });
  await repram.close();
});

test.each([
  [{ why: 'no majority' }, 'unavailable'],
  [{ why: 'other words', blockedMs: 1000 }, 'blocked'],
])('an undecided call with %j is %s', (fields, code) => {
  const outcome = { kind: 'undecided', ...fields } as const;
  expect([answerToChange(outcome).code, failure(outcome).code]).toEqual([code, code]);
});
