import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, json, metric } from '../support/ask.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { SkippingClock } from '../support/skipping-clock.js';
import { silentLog, startTestNode } from '../support/test-node.js';

const clock = new SkippingClock();
let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode({}, silentLog, { clock });
  await node.ready;
});
afterAll(() => node.stop());

const FAR = 9e14;
const timeIn = ({ headers }) => Number(headers['x-repram-time']);
const clusterMs = async () => timeIn(await ask(node.port, 'GET', '/v1/health'));

test.each([
  ['lane', (span) => ['', [`X-REPRAM-Deadline: ${span}`]]],
  ['router', (span) => ['', [`X-REPRAM-Deadline: ${span}`, 'X-Unusual: 1']]],
  ['suffix', (span) => ['', [`X-REPRAM-Deadline: ${span}-id`]]],
  ['query', (span) => [`?deadline=${span}`, []]],
])('a write counts only within its span (%s)', async (key, form) => {
  const put = (span: string) => {
    const [query, headers] = form(span);
    return ask(node.port, 'PUT', `/v1/data/${key}${query}`, { headers, body: 'x' });
  };
  const nowMs = await clusterMs();
  for (const span of [`0-${nowMs - 1}`, `${nowMs + 3_600_000}-${FAR}`]) {
    const answer = await put(span);
    expect([answer.status, timeIn(answer) >= nowMs]).toEqual([408, true]);
  }
  expect((await put('soon')).body.toString()).toContain('expected FROM-UNTIL');
  expect(await node.client.exists(key)).toBe(false);
  expect((await put(`${nowMs}-${FAR}`)).status).toBe(201);
});

test('in a session, a deadline applies to the later changes, but not to reads', async () => {
  const { ws, answers } = await openSession(node.port);
  onTestFinished(() => ws.close());
  const { DEADLINE, PUT, GET, INCREMENT } = OPERATIONS;
  const calls = [[DEADLINE, '0-1'], [PUT], [INCREMENT], [GET], [DEADLINE, `0-${FAR}`], [PUT]] as const;
  const nowMs = await clusterMs();
  ws.send(encodeCalls(calls.map(([operation, body], id) => [id, { operation, key: 'session', body }])));
  await expect.poll(() => answers.size).toBe(calls.length);
  expect(calls.map((_, id) => answers.get(id).status)).toEqual([204, 408, 408, 404, 204, 201]);
  expect(answers.get(1).createdMs).toBeGreaterThanOrEqual(nowMs);
});

test('a take that waits beyond its deadline returns `more` instead of leasing a task', async () => {
  const untilMs = (await clusterMs()) + 30_000;
  const headers = [`X-REPRAM-Deadline: 0-${untilMs}`];
  const taking = ask(node.port, 'POST', '/v1/queues/q/take?wait=60s', { headers, body: '' });
  const working = node.client.queue('q2').take({ wait: 60 });
  await expect.poll(() => metric(node.port, 'repram_waits')).toBe(2);
  clock.skip(30_001);
  await expect.poll(clusterMs).toBeGreaterThan(untilMs);
  for (const queue of ['q', 'q2']) await node.client.queue(queue).add(1);
  expect(json(await taking)).toEqual({ task: null, more: true });
  expect(await node.client.queue('q').stats()).toMatchObject({ waiting: 1, running: 0 });
  expect(await working).toMatchObject({ attempts: 1 });
});
