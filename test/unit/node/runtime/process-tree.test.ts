import childProcess, { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { syncBuiltinESMExports } from 'node:module';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { guardTree, isTreeLeft } from '../../../../src/node/runtime/process-tree.js';
import { zombie } from '../../../support/zombie.js';

/** Starts a shell script with a guard, and waits until the script prints something. */
async function guarded(script: string, [shell, ...words] = ['/bin/sh']) {
  const command = spawn('sh', ['-c', script], { detached: true });
  onTestFinished(() => void command.kill('SIGKILL'));
  await once(command.stdout, 'data');
  // Test files share their modules, so `vi.mock` would come too late for a module that is already loaded.
  const start = spawn;
  const spawned = vi.spyOn(childProcess, 'spawn');
  spawned.mockImplementation((_, args, options) => start(shell, [...words, ...args], options));
  syncBuiltinESMExports();
  const dismiss = guardTree(command, 0);
  const guard = spawned.mock.results[0]?.value as ChildProcess;
  spawned.mockRestore();
  syncBuiltinESMExports();
  return { command, dismiss, guard };
}

describe.each(['/bin/sh', 'dash', 'bash', 'busybox sh'])('with %s', (line) => {
  const shell = line.split(' ');
  test.skipIf(spawnSync(shell[0], [...shell.slice(1), '-c', ':']).status !== 0).each([
    ['SIGTERM', 'echo; exec sleep 60'],
    ['SIGKILL', 'trap "" TERM; echo; exec sleep 60'],
  ])('the guard ends the command with %s if this process dies', async (signal, script) => {
    const { command, guard } = await guarded(script, shell);
    // The system closes the pipe in the same way when a process dies.
    guard.stdin?.destroy();
    expect(await once(command, 'exit')).toEqual([null, signal]);
  });
});

test('a dismissed guard leaves the command alone', async () => {
  const { command, dismiss, guard } = await guarded('echo; read line; exit 7');
  dismiss();
  await once(guard, 'exit');
  command.stdin.end();
  expect(await once(command, 'exit')).toEqual([7, null]);
});

test('a process group is left if one of its processes is running', async () => {
  const command = spawn('sh', ['-c', 'read line'], { detached: true });
  expect(isTreeLeft(command)).toBe(true);
  command.stdin.end();
  await once(command, 'exit');
  expect(isTreeLeft(command)).toBe(false);
});

test.runIf(process.platform === 'linux')('a process group is not left if it has only zombies', async () => {
  expect(isTreeLeft({ pid: await zombie() } as ChildProcess)).toBe(false);
});
