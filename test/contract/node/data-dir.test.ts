import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { LISTEN_MS } from '../../../src/gossip/formation/evidence.js';
import { ask, json, metric } from '../support/ask.js';
import { SkippingClock } from '../support/skipping-clock.js';
import { silentLog, startTestNode } from '../support/test-node.js';

let dataDir = '';

beforeEach(async () => {
  dataDir = await mkdtemp(join(tmpdir(), 'data-dir-'));
});

afterEach(() => rm(dataDir, { recursive: true }));

test('a node keeps its id and starts despite an unreadable migration record', async () => {
  const first = await startTestNode({ dataDir });
  expect(await metric(first.port, 'repram_move_records_unreadable_total')).toBe(0);
  await first.stop();
  await writeFile(join(dataDir, 'move.json'), '{"format":1,');
  const second = await startTestNode({ dataDir });
  expect(second.nodeId).toBe(first.nodeId);
  expect(await metric(second.port, 'repram_move_records_unreadable_total')).toBe(1);
  const headers = ['Host: localhost'];
  const { tasks } = json(await ask(second.port, 'GET', '/v1/cluster/tasks', { headers }));
  const detail = expect.stringMatching(/^it is truncated or not a JSON object; see move\.unreadable-/);
  expect(tasks).toMatchObject([{ kind: 'move-record', state: 'failed', target: first.nodeId, steps: [{ detail }] }]);
  await second.stop();
});

test('a node that fails to start releases its data directory', async () => {
  const other = await startTestNode();
  const taken = startTestNode({ dataDir, httpPort: other.port });
  await expect(taken).rejects.toMatchObject({ code: 'CANNOT_BIND' });
  const config = { dataDir, cacheDir: dataDir, omegaFile: join(dataDir, 'list'), omegaPublicKeys: [] };
  await expect(startTestNode(config)).rejects.toMatchObject({ code: 'BAD_CONFIG' });
  const node = await startTestNode({ dataDir });
  await Promise.all([other.stop(), node.stop()]);
});

test('a restarted node rejects conditional writes that could conflict with earlier ones, until an operator overrides it', async () => {
  const headers = ['Host: localhost', 'If-None-Match: *', 'X-TTL: 60'];
  const create = async (port) => (await ask(port, 'PUT', '/v1/data/lock?hold=true', { headers, body: 'x' })).status;
  const clock = new SkippingClock();
  const first = await startTestNode({ dataDir }, silentLog, { clock });
  clock.skip(LISTEN_MS);
  await expect.poll(() => create(first.port)).toBe(201);
  await first.stop();
  const second = await startTestNode({ dataDir }, silentLog, { clock });
  const refusal = await ask(second.port, 'PUT', '/v1/data/lock', { headers, body: 'x' });
  expect([refusal.status, String(refusal.body)]).toEqual([503, expect.stringContaining('most voters have restarted')]);
  const begun = await ask(second.port, 'POST', '/v1/cluster/begin', { headers: ['Host: localhost'] });
  expect(json(begun)).toEqual({ status: 'begun' });
  await expect.poll(() => create(second.port)).toBe(201);
  await second.stop();
});
