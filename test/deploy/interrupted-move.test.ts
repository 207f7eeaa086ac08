import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { Failpoint } from '../../scripts/lib/failpoint.js';
import { eventually, freePort } from '../../scripts/lib/node-process.js';
import { ProcessCluster } from '../support/process-cluster.js';

let cluster = new ProcessCluster();
let directory = '';

beforeEach(async () => {
  cluster = new ProcessCluster({ REPRAM_PROFILE: 'local' });
  directory = await mkdtemp(join(tmpdir(), 'cluster-'));
});

afterEach(async () => {
  await cluster.stop();
  await rm(directory, { recursive: true });
});

const operationAt = async (node) => (await node.json('/v1/cluster/tasks')).tasks.find(({ kind }) => kind === 'move');

test('a migration target that is killed resumes the migration after a restart', async () => {
  await cluster.start(3, (number) => ({ REPRAM_DATA_DIR: join(directory, `${number}`) }));
  const [first, , source] = cluster.nodes;
  expect(await first.put('k', 'value')).toBe(201);
  const failpoint = new Failpoint(join(directory, 'failpoint'));
  const env = { REPRAM_DATA_DIR: join(directory, 'target'), REPRAM_PEERS: first.endpoint };
  const target = cluster.add('target', await freePort(), env);
  const { command } = failpoint;
  await target.start({ command });
  await cluster.complete();
  failpoint.arm('after checkpoint CatchUp', target);
  const ask = {
    type: 'MOVE',
    from: first.id,
    timestamp: 1,
    message_id: 'm',
    x: { ask: 'begin', move: 'move-1', source: source.id },
  };
  const begun = await target.request('/v1/gossip/message', { method: 'POST', body: JSON.stringify(ask) });
  expect(begun.status).toBe(200);
  expect(await target.exited()).toBe('SIGKILL');
  expect(failpoint.isArmed).toBe(false);
  expect(JSON.parse(await readFile(join(directory, 'target', 'move.json'), 'utf8')).move.phase).toBe('CatchUp');
  await target.start({ command });
  expect(await source.exited()).toBe(0);
  await eventually(async () => (await operationAt(first))?.state === 'done', 'the migration to finish');
  expect((await target.get('k'))?.toString()).toBe('value');
  await cluster.complete(cluster.nodes.filter((node) => node !== source));
});
