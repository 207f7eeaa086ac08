import { expect, onTestFinished, test } from 'vitest';
import { MAX_QUEUES, registerQueueGauges } from '../../../src/api/status/queue-gauges.js';
import { PrometheusMetrics } from '../../../src/runtime/metrics.js';
import { ask, json, metric } from '../support/ask.js';
import { startTestNode } from '../support/test-node.js';

test('a node that is full of tasks says so, and counts neither tasks nor receipts as keys', async () => {
  const { port, client, stop } = await startTestNode({ maxStorageBytes: 2 ** 20 });
  onTestFinished(stop);
  await client.put('note', 'x');
  await client.queue('mail').add('x', { id: 'leaves-a-receipt' });
  await (await client.queue('mail').take()).done();
  let added = 0;
  while ((await ask(port, 'POST', '/v1/queues/mail/add', { body: 'x'.repeat(30_000) })).status === 201) added++;

  const { storage, usage, assessment } = json(await ask(port, 'GET', '/v1/status?verbose'));
  expect(storage.keys).toBe(1);
  expect(usage).toMatchObject({ values: 261, deletions: 0 });
  expect(usage.tasks).toBeGreaterThan(added * 30_000);
  expect(usage.finished_tasks).toBeGreaterThan(0);
  expect(usage.votes).toBeGreaterThanOrEqual(0);
  expect(assessment.advice).toContain(`for ${added} tasks, all in queue mail`);
  expect(await metric(port, 'repram_queue_tasks{queue="mail",state="waiting"}')).toBe(added);
  expect(json(await ask(port, 'GET', '/v1/overview')).calls).toMatchObject({ writes: 1, counters: 0, full: 1 });
});

test('an error counts with its task, and a result with the finished tasks', async () => {
  const { port, client, stop, ready } = await startTestNode();
  onTestFinished(stop);
  await ready;
  await client.create('ready', 1);
  const post = (path: string, size = 0) => ask(port, 'POST', `/v1/queues/mail/${path}`, { body: 'x'.repeat(size) });
  const usage = async () => json(await ask(port, 'GET', '/v1/status?verbose')).usage;
  const lease = `lease_id=${'x'.repeat(16)}`;
  for (const path of ['add?id=a&result_ttl=1m', `take?${lease}`]) await post(path);
  await post(`retry?id=a&${lease}`, 10);
  expect(await usage()).toMatchObject({ finished_tasks: 0 });
  await post(`take?${lease}`);
  await post(`done?id=a&${lease}`, 50_000);
  expect(await usage()).toMatchObject({ tasks: 0, detail: expect.stringMatching(/^[^;]+ for finished tasks/) });
});

test('queues beyond the limit share one label, and an empty queue loses its label', async () => {
  const metrics = new PrometheusMetrics();
  const names = Array.from({ length: MAX_QUEUES + 2 }, (_, at) => `q${at}`);
  const counts = () => ({ waiting: 1, running: 0, delayed: 0, aside: 3, oldestMs: 5000 });
  registerQueueGauges(
    metrics,
    { jobs: { copies: { names, counts } }, state: { now: { isCutOff: false } } },
    () => true,
  );
  const text = await metrics.text();
  expect(text.match(/^repram_queue/gm)).toHaveLength(505);
  expect(text).toContain('repram_queue_tasks{queue="(other)",state="set_aside"} 6');
  expect(text).toContain('repram_queue_oldest_age_seconds{queue="(other)"} 5');
  names.shift();
  expect(await metrics.text()).not.toContain('"q0"');
});

test('a cut-off node reports no queues, because its old copy would raise alerts', async () => {
  const metrics = new PrometheusMetrics();
  const now = { isCutOff: true };
  const counts = () => ({ waiting: 1, running: 0, delayed: 0, aside: 3, oldestMs: 5000 });
  registerQueueGauges(metrics, { jobs: { copies: { names: ['mail'], counts } }, state: { now } }, () => true);
  expect(await metrics.text()).not.toMatch(/^repram_queue/m);
  now.isCutOff = false;
  expect(await metrics.text()).toContain('repram_queue_oldest_age_seconds{queue="mail"} 5');
});
