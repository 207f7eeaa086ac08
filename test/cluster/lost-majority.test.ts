import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { eventually, freePort, freePorts, type NodeProcess } from '../../scripts/lib/node-process.js';
import { ProcessCluster } from '../support/process-cluster.js';

describe('a full node that reaches no node with all values', () => {
  const cluster = new ProcessCluster();
  const small = { REPRAM_MAX_STORAGE_MB: '1' };
  const full: Record<string, NodeProcess> = {};

  beforeAll(async () => {
    await cluster.start(3, (number) => (number === 1 ? small : {}));
    const [member, ...others] = cluster.nodes;
    const env = { ...small, REPRAM_INBOUND: 'false', REPRAM_PEERS: member.endpoint };
    const transient = await cluster.add('transient', await freePort(), env).start();
    Object.assign(full, { member, transient });
    await cluster.ready([transient]);
    expect(await others[0].put('small', 'x')).toBe(201);
    expect(await others[0].put('large', Buffer.alloc(1024 * 1024 + 1))).toBe(201);
    for (const node of [member, transient])
      for (const key of ['small', 'large']) expect((await node.request(`/v1/data/${key}?wait=20s`)).status).toBe(200);
    await Promise.all(others.map((node) => node.kill()));
  });
  afterAll(() => cluster.stop());

  test.each(['member', 'transient'])('answers 503 instead of a miss as a %s', async (name) => {
    const node = full[name];
    const answers = await Promise.all([
      ...['data/large', 'data/never', 'data/large?wait=1s', 'keys', 'keys?values=true'].map((path) =>
        node.request(`/v1/${path}`),
      ),
      node.request('/v1/read', { method: 'POST', body: JSON.stringify({ keys: ['small', 'large'] }) }),
    ]);
    for (const { status, headers, text } of answers) {
      expect([status, headers.get('retry-after')]).toEqual([503, '1']);
      expect(text).toContain('Cannot tell which keys exist');
    }
    expect(String(await node.get('small'))).toBe('x');
  });
});

describe('while claims are blocked for an hour', () => {
  const cluster = new ProcessCluster();
  const call = (method: string, path: string, headers = {}, body?: string) =>
    cluster.node(0).request(`/v1/${path}`, { method, headers, body });
  const claim = (key: string) => call('PUT', `data/${key}?ttl=1h&hold=true`, { 'If-None-Match': '*' }, 'x');
  const retryAfter = ({ headers }) => Number(headers.get('retry-after'));

  beforeAll(async () => {
    await cluster.start(3);
    expect((await claim('lock')).status).toBe(201);
    const lost = cluster.nodes.slice(1);
    await Promise.all(lost.map((node) => node.kill()));
    await Promise.all(lost.map((node) => node.start()));
    await cluster.complete();
    await eventually(async () => retryAfter(await claim('other-lock')) > 3000, 'the block', 60_000);
    // The new voters may still be copying values.
    const canRead = async () => (await call('GET', 'data/lock?consistency=quorum')).status === 200;
    await eventually(canRead, 'a quorum read', 60_000);
  });
  afterAll(() => cluster.stop());

  test('a task can be added, and taking it waits only for the lease limit', async () => {
    expect((await call('POST', 'queues/q/add', {}, 'task')).status).toBe(201);
    const take = await call('POST', 'queues/q/take');
    expect([take.status, take.headers.get('x-repram-error')]).toEqual([503, 'blocked']);
    expect(take.text).toContain('taking tasks is blocked for');
    expect(retryAfter(take)).toBeLessThan(120);
  });

  test('a counter counts', async () => {
    for (const value of [1, 2])
      expect(JSON.parse((await call('POST', 'increment?key=hits')).text)).toMatchObject({ value });
  });

  test('writes and deletes without a hold pass, and still check their conditions', async () => {
    const create = () => call('PUT', 'data/data?hold=false', { 'If-None-Match': '*' }, 'one');
    const created = await create();
    expect([created.status, (await create()).status]).toEqual([201, 412]);
    const replace = () => call('PUT', 'data/data?hold=false', { 'If-Match': created.headers.get('etag') }, 'two');
    expect([(await replace()).status, (await replace()).status]).toEqual([200, 412]);
    expect((await call('DELETE', 'data/data?hold=false')).status).toBe(200);
    expect((await call('GET', 'data/data?consistency=quorum')).status).toBe(404);
  });

  test('claims and deletes with a hold wait, also on a key that holds data', async () => {
    await call('POST', 'increment?key=counter');
    for (const answer of [
      await claim('free'),
      await call('DELETE', 'data/lock'),
      await call('DELETE', 'data/counter'),
    ]) {
      expect([answer.status, answer.headers.get('x-repram-error')]).toEqual([503, 'blocked']);
      expect(retryAfter(answer)).toBeGreaterThan(3000);
    }
  });
});

test('two recreated containers serve data at once, and locks after `begin`', async () => {
  const cluster = new ProcessCluster();
  const folder = mkdtempSync(join(tmpdir(), 'recreated-'));
  onTestFinished(async () => {
    await cluster.stop();
    rmSync(folder, { recursive: true });
  });
  const ports = await freePorts(3);
  const env = { REPRAM_NODE_ID: '', REPRAM_PEERS: ports.map((port) => `127.0.0.1:${port}`).join() };
  const [first, ...lost] = ports.map((port) =>
    cluster.add(`${port}`, port, { ...env, REPRAM_DATA_DIR: join(folder, `${port}`) }),
  );
  await Promise.all(cluster.nodes.map((node) => node.spawn()));
  await cluster.ready();
  await cluster.voting();
  const ids = await Promise.all(lost.map(async (node) => (await node.json('/v1/health')).node_id));
  await Promise.all(lost.map((node) => node.kill()));
  for (const { port } of lost) rmSync(join(folder, `${port}`), { recursive: true });
  await Promise.all(lost.map((node) => node.spawn()));
  await cluster.ready();
  const missing = async () => (await first.json('/v1/status?verbose')).assessment.blocked?.missing?.sort();
  await expect.poll(missing).toEqual(ids.sort());
  expect(await first.put('note', 'x')).toBe(201);

  const claim = () =>
    first.request('/v1/data/lock?ttl=30s&hold=true', { method: 'PUT', headers: { 'If-None-Match': '*' }, body: 'x' });
  expect((await claim()).status).toBe(503);
  // The status has the names from any voter, and this voter may still be asking the members.
  await expect.poll(claim).toMatchObject({ status: 503, text: expect.stringContaining(ids[0]) });
  expect((await first.request('/v1/cluster/begin', { method: 'POST' })).status).toBe(200);
  await expect.poll(async () => (await claim()).status).toBe(201);
});
