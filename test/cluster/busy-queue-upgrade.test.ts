import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CLI, eventually, freePorts } from '../../scripts/lib/node-process.js';
import { ClientError, connect, type Queue, type Repram } from '../../src/client/index.js';
import { earlierRelease } from '../support/earlier-release.js';
import { ProcessCluster } from '../support/process-cluster.js';

let cluster: ProcessCluster;
let clients: Repram[];
let directory: string;

beforeEach(() => {
  cluster = new ProcessCluster({ REPRAM_WRITE_TIMEOUT: '5' });
  clients = [];
  directory = mkdtempSync(join(tmpdir(), 'busy-queue-upgrade-'));
});
afterEach(async () => {
  await Promise.all(clients.map((client) => client.close()));
  await cluster.stop();
  rmSync(directory, { recursive: true });
});

async function killAndUpgrade(index: number): Promise<void> {
  const node = cluster.node(index);
  await node.kill();
  await node.start({ command: [process.execPath, CLI] });
  await cluster.ready([node]);
  await cluster.voting();
}

test.for([
  [1, 0],
  [0, 2],
])('no finished task returns if the voters %i and %i are killed and upgraded under load', async (order, { skip }) => {
  const command = earlierRelease(skip);
  const ports = await freePorts(3);
  const peers = ports.map((port) => `127.0.0.1:${port}`).join();
  const envOf = (at: number) => ({ REPRAM_PEERS: peers, REPRAM_DATA_DIR: join(directory, String(at)) });
  await Promise.all(ports.map((port, at) => cluster.add(`node-${at}`, port, envOf(at)).start({ command })));
  await cluster.ready();
  await cluster.voting();

  // Each client stays with its node, so that a restarted node gets calls at once.
  clients = cluster.nodes.map(({ url }) => connect(url, { timeout: 30, secret: false, discover: false }));
  const queues = clients.map((client) => client.queue('jobs', { ttl: '1h', lease: '10m' }));
  const finished: string[] = [];
  const stop = new AbortController();
  const working = queues.map(async (queue) => {
    while (!stop.signal.aborted) {
      try {
        await queue.add('work');
        const task = await queue.take({ wait: 0 });
        if (task && (await task.done())) finished.push(task.id);
      } catch (error) {
        // A call to a killed node may fail.
        if (!(error instanceof ClientError)) throw error;
      }
    }
  });
  const untilMoreAreFinished = (): Promise<unknown> => {
    const goal = finished.length + 30;
    return eventually(() => finished.length >= goal, 'more tasks to be finished', 60_000);
  };
  for (const index of order) {
    await untilMoreAreFinished();
    await killAndUpgrade(index);
  }
  await untilMoreAreFinished();
  stop.abort();
  await Promise.all(working);

  expect(finished.filter((id, at) => finished.indexOf(id) !== at)).toEqual([]);
  const left: string[] = [];
  for await (const { id } of (queues[0] as Queue).listTasks()) left.push(id);
  expect(left.filter((id) => finished.includes(id))).toEqual([]);
});
