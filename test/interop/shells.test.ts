import { once } from 'node:events';
import { describe, expect, test } from 'vitest';
import { guarded } from '../support/guarded.js';
import { works } from './programs.js';

describe.each(['/bin/sh', 'dash', 'bash', 'busybox sh'])('with %s', (line) => {
  const shell = line.split(' ');
  test.runIf(works(shell[0], ...shell.slice(1), '-c', 'sleep 0')).each([
    ['SIGTERM', 'echo; exec sleep 60'],
    ['SIGKILL', 'trap "" TERM; echo; exec sleep 60'],
  ])('the guard ends the command with %s if this process dies', async (signal, script) => {
    const { command, guard } = await guarded(script, shell);
    // The system closes the pipe in the same way when a process dies.
    guard.stdin?.destroy();
    expect(await once(command, 'exit')).toEqual([null, signal]);
  });
});
