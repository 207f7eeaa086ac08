import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { afterEach, expect, onTestFinished, test } from 'vitest';
import { CLI, type NodeProcess } from '../../scripts/lib/node-process.js';
import type { ClusterOperation } from '../../src/api/client/answers.js';
import { ProcessCluster } from '../support/process-cluster.js';

let cluster: ProcessCluster;
afterEach(() => cluster.stop());

interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Runs a CLI command in a separate process, as an operator would. */
function command(...args: readonly string[]): Promise<Outcome> {
  const env = { PATH: process.env['PATH'] };
  return new Promise((resolve) => {
    execFile(process.execPath, [CLI, ...args, '--timeout', '1m'], { env }, (error, stdout, stderr) =>
      resolve({ code: Number(error?.code ?? 0), stdout, stderr }),
    );
  });
}

/** Runs `nodes rm`, and resumes the paused node as soon as the removal has started. */
async function removePaused(asked: NodeProcess, paused: NodeProcess): Promise<Outcome> {
  let hasExited = false;
  const removal = command('nodes', 'rm', paused.id, '--yes', '--url', asked.url).finally(() => {
    hasExited = true;
  });
  const operations = async () => (await asked.json<{ tasks: ClusterOperation[] }>('/v1/cluster/tasks')).tasks;
  await expect.poll(async () => hasExited || (await operations()).length > 0).toBe(true);
  if (!hasExited) {
    expect(await operations()).toMatchObject([{ kind: 'remove', target: paused.id, state: 'running' }]);
    paused.signal('SIGCONT');
  }
  return removal;
}

/** A node rejects a removal if the other voter doesn't answer within a second, which can happen on a busy machine. */
const NO_MAJORITY = 'with 1 live voter, but a majority is 2';
const ATTEMPTS = 5;

test('a paused node is not removed, and a drain that leaves values behind fails both the command and the node', async () => {
  // With this interval, the test would time out before the paused node is evicted.
  cluster = await new ProcessCluster({ REPRAM_WRITE_TIMEOUT: '100ms', REPRAM_PING_INTERVAL: '15s' }).start(3);
  const first = cluster.node(0);
  const second = cluster.node(1);
  const third = cluster.node(2);
  third.signal('SIGSTOP');
  let removal = await removePaused(first, third);
  for (let attempt = 1; attempt < ATTEMPTS && removal.stderr.includes(NO_MAJORITY); attempt++) {
    removal = await removePaused(first, third);
  }
  expect(removal, removal.stderr).toMatchObject({
    code: 3,
    stdout: expect.stringContaining('use --force (force=true in the API) to remove it anyway'),
  });
  await cluster.ready([third]);

  await Promise.all([second.kill(), third.kill()]);
  expect(await first.put('last', 'copy')).toBe(202);
  const { code, stdout } = await command('drain', '--yes', '--url', first.url);
  expect({ code, stdout }).toEqual({
    code: 3,
    stdout: expect.stringContaining('1 value not confirmed on any other node'),
  });
  expect(await first.exited()).toBe(75);
});

test('after a drain, `next --wait` says at once to remove the node, and says yes once it is removed', async () => {
  cluster = await new ProcessCluster().start(3);
  const first = cluster.node(0);
  const retired = cluster.node(2);
  expect(await command('drain', '--yes', '--url', retired.url)).toMatchObject({ code: 0 });
  await retired.exited();
  const advice = `if it is gone for good, remove it with "repram-node nodes rm ${retired.id}"`;
  const listingIt = await command('next', '--url', `${retired.url},${first.url}`);
  expect(listingIt).toMatchObject({ code: 1, stdout: expect.stringContaining(advice) });

  const waiting = spawn(process.execPath, [CLI, 'next', '--wait', '50s', '--url', first.url], { env: {} });
  onTestFinished(() => void waiting.kill());
  const exited = once(waiting, 'exit');
  expect(String((await once(waiting.stderr, 'data'))[0])).toContain(advice);
  expect(await command('nodes', 'rm', retired.id, '--yes', '--url', first.url)).toMatchObject({ code: 0 });
  expect((await exited)[0]).toBe(0);
  expect((await command('next', '--url', `${retired.url},${first.url}`)).stdout).toContain('leave it out of the URLs');
});
