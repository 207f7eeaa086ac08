import { afterEach, beforeEach, expect, type TestContext, test } from 'vitest';
import { CLI, eventually, freePorts } from '../../scripts/lib/node-process.js';
import { connect, type Queue, type Repram, type Task } from '../../src/client/index.js';
import { earlierRelease } from '../support/earlier-release.js';
import { ProcessCluster } from '../support/process-cluster.js';

const CAP_MB = 4;
/** 0.10.0 counts this much for each task of these tests. */
const TASK_BYTES = 2114;
let cluster: ProcessCluster;
let client: Repram | undefined;

beforeEach(() => {
  // This is the default. A deletion is purged only after two write timeouts.
  cluster = new ProcessCluster({ REPRAM_MAX_STORAGE_MB: String(CAP_MB), REPRAM_WRITE_TIMEOUT: '5' });
});
afterEach(async () => {
  await client?.close();
  await cluster.stop();
});

/** Starts three nodes of 0.10.0, and fills this share of their storage with tasks. */
async function fill(skip: TestContext['skip'], share: number): Promise<{ queue: Queue; count: number }> {
  const command = earlierRelease(skip);
  const ports = await freePorts(3);
  const env = { REPRAM_PEERS: ports.map((port) => `127.0.0.1:${port}`).join() };
  await Promise.all(ports.map((port, at) => cluster.add(`node-${at}`, port, env).start({ command })));
  await cluster.voting();
  client = connect(cluster.node(0).url, { timeout: 60, secret: false, discover: false });
  const queue = client.queue('jobs', { ttl: '1h' });
  const count = Math.floor((share * CAP_MB * 2 ** 20) / TASK_BYTES);
  await queue.addMany(Array.from({ length: count }, (_, at) => ({ value: `${at}`.padEnd(1000) })));
  return { queue, count };
}

async function upgrade(index: number): Promise<void> {
  const node = cluster.node(index);
  await node.stop();
  await node.start({ command: [process.execPath, CLI] });
  await cluster.ready([node]);
  await cluster.voting();
}

async function untilConverted(count: number): Promise<void> {
  const hasLog = async (index: number): Promise<boolean> =>
    (await cluster.node(index).metric('repram_queue_tasks')) === count;
  await eventually(async () => (await hasLog(0)) && (await hasLog(1)), 'the queue to be converted', 60_000);
}

test('the conversion of a queue does not fill a node that was 60 % full', async ({ skip }) => {
  const { count } = await fill(skip, 0.6);
  for (const index of [0, 1]) await upgrade(index);
  await untilConverted(count);
  for (const node of cluster.nodes) expect(node.log).not.toMatch(/storage is (nearly )?full/);
});

test('workers drain a full queue after its conversion, which stays within the cap', async ({ skip }) => {
  const { queue, count } = await fill(skip, 0.945);
  for (const index of [0, 1]) await upgrade(index);
  await untilConverted(count);
  const first = await queue.take();
  expect(await cluster.node(0).metric('repram_store_bytes')).toBeLessThanOrEqual(CAP_MB * 2 ** 20);
  expect(await first?.done()).toBe(true);
  const started = [Number(first?.text())];
  const stop = new AbortController();
  const run = (task: Task): void => {
    if (started.push(Number(task.text())) === count) stop.abort();
  };
  await queue.work(run, { concurrency: 64, signal: stop.signal });
  expect(started.toSorted((a, b) => a - b)).toEqual(Array.from({ length: count }, (_, at) => at));
});
