import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { CLI, eventually, freePorts, NodeProcess } from '../../scripts/lib/node-process.js';
import { ProcessCluster } from '../support/process-cluster.js';

const folder = mkdtempSync(join(tmpdir(), 'repram-managers-'));
const pidFile = join(folder, 'pid');
const cluster = new ProcessCluster({
  REPRAM_PROFILE: 'local',
  REPRAM_CLUSTER_SECRET: 'a secret of this test',
  REPRAM_JOIN_POLICY: 'token',
  REPRAM_GROUP: 'managers',
  REPRAM_GROUP_SIZE: '3',
  REPRAM_HEAL_AFTER: '1s',
});

afterAll(async () => {
  await cluster.stop();
  if (existsSync(pidFile)) process.kill(Number(readFileSync(pidFile, 'utf8')), 'SIGKILL');
  rmSync(folder, { recursive: true, force: true });
});

it('a manager started in the background by the heal command joins, and outlives the node that started it', async () => {
  const [port = 0, secondPort = 0, thirdPort = 0] = await freePorts(3);
  const flags = `--host 127.0.0.1 --address 127.0.0.1 --http-port ${thirdPort} --node-id third`;
  // The command starts at most one node, which inherits the starting node's output pipes.
  const command = `mkdir ${folder}/once && exec sh -c 'echo $$ > ${pidFile}; exec ${process.execPath} ${CLI} ${flags}' &`;
  const peers = { REPRAM_PEERS: `127.0.0.1:${port},127.0.0.1:${secondPort}` };
  const first = cluster.add('first', port, { ...peers, REPRAM_LOGICAL_ID: 'L1', REPRAM_HEAL_COMMAND: command });
  const second = cluster.add('second', secondPort, { ...peers, REPRAM_LOGICAL_ID: 'L2' });
  const third = new NodeProcess('third', thirdPort, {});
  await Promise.all([first.start(), second.start()]);
  const resume = () => fetch(`${first.url}/v1/cluster/groups/managers/resume`, { method: 'POST' });
  await eventually(async () => (await resume()).ok, 'the new group to be resumed', 60_000);
  await eventually(() => third.isUp(), 'the third manager', 60_000);
  await cluster.complete([first, second, third]);
  await cluster.ready([first, second, third]);
  await cluster.voting([first, second, third]);
  const managers = () => third.metric('repram_group_managers');
  await eventually(async () => (await managers()) === 3, 'the third manager to claim its slot', 60_000);
  await first.kill();
  await eventually(async () => (await managers()) === 2, 'the third manager to notice', 60_000);
  expect(await third.put('after', 'x')).toBe(201);
  expect(await third.metric('repram_log_lines_dropped_total')).toBeGreaterThan(0);
});
