import { execFile } from 'node:child_process';
import { afterEach, expect, test } from 'vitest';
import { CLI } from '../../scripts/lib/node-process.js';
import type { ClusterTask } from '../../src/node/api-client/answers.js';
import { ProcessCluster } from '../support/process-cluster.js';

let cluster: ProcessCluster;
afterEach(() => cluster.stop());

/** Runs a CLI command in a separate process, as an operator would. */
function command(...args: readonly string[]): Promise<{ readonly code: number; readonly stdout: string }> {
  return new Promise((resolve) => {
    execFile(process.execPath, [CLI, ...args], { env: { PATH: process.env['PATH'] } }, (error, stdout) =>
      resolve({ code: Number(error?.code ?? 0), stdout }),
    );
  });
}

test('a paused node is not removed, and a drain that leaves values behind fails both the command and the node', async () => {
  cluster = await new ProcessCluster({ REPRAM_WRITE_TIMEOUT: '100ms' }).start(3);
  const [first, second, third] = [0, 1, 2].map((index) => cluster.node(index));
  if (first === undefined || second === undefined || third === undefined) throw new Error('expected three nodes');
  third.signal('SIGSTOP');
  const removal = command('nodes', 'rm', third.id, '--yes', '--url', first.url);
  const tasks = async () => (await first.json<{ tasks: ClusterTask[] }>('/v1/cluster/tasks')).tasks;
  await expect.poll(tasks).toMatchObject([{ kind: 'remove', target: third.id, state: 'running' }]);
  third.signal('SIGCONT');
  expect(await removal).toMatchObject({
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
