import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect, onTestFinished, test, vi } from 'vitest';
import { guardTree } from '../../../src/node/process-tree.js';

vi.mock('node:child_process', { spy: true });

/** Starts a shell script with a guard, and waits until the script prints something. */
async function guarded(script: string) {
  const command = spawn('sh', ['-c', script], { detached: true });
  onTestFinished(() => void command.kill('SIGKILL'));
  await once(command.stdout, 'data');
  const dismiss = guardTree(command, 0);
  return { command, dismiss, guard: vi.mocked(spawn).mock.results.at(-1)?.value as ChildProcess };
}

test.each([
  ['SIGTERM', 'echo; exec sleep 60'],
  ['SIGKILL', 'trap "" TERM; echo; exec sleep 60'],
])('the guard ends the command with %s if this process dies', async (signal, script) => {
  const { command, guard } = await guarded(script);
  // The system closes the pipe in the same way when a process dies.
  guard.stdin?.destroy();
  expect(await once(command, 'exit')).toEqual([null, signal]);
});

test('a dismissed guard leaves the command alone', async () => {
  const { command, dismiss, guard } = await guarded('echo; read line; exit 7');
  dismiss();
  await once(guard, 'exit');
  command.stdin.end();
  expect(await once(command, 'exit')).toEqual([7, null]);
});
