import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { zombie } from '../support/zombie.js';
import { useShells } from './support/shells.js';

const NOT_RUNNING = 3;

let folder: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'repram-start-manager-'));
  // Stands in for a node: it logs its start id, and exits by itself once the folder is gone.
  const program = `#!/bin/sh\necho "$REPRAM_HEAL_START"\nwhile [ -d '${folder}' ]; do sleep 0.1; done\n`;
  writeFileSync(join(folder, 'repram-node'), program, { mode: 0o755 });
});

afterEach(() => rmSync(folder, { recursive: true }));

describe.each(useShells())('with $name', ({ path }) => {
  function run(verb: string, start: string): number | null {
    const env = { PATH: `${folder}:${path}`, REPRAM_LOGICAL_ID: 'L2', REPRAM_HEAL_START: start };
    return spawnSync('sh', [join('deploy', 'start-manager.sh'), folder, verb], { env, stdio: 'ignore' }).status;
  }

  /** Delivers one start twice, and returns the start ids of the two processes. */
  async function startTwice(): Promise<readonly string[]> {
    expect([run('start', 'start-1'), run('start', 'start-1')]).toEqual([0, 0]);
    const logs = (): string[] => readdirSync(folder).filter((name) => name.endsWith('.log'));
    const ids = (): string[] => logs().map((name) => readFileSync(join(folder, name), 'utf8').trim());
    await expect.poll(() => new Set(ids().filter((id) => id.startsWith('start-1-'))).size).toBe(2);
    return ids();
  }

  test('destroys only the named process of a start that was delivered twice, however often it is asked', async () => {
    const [surplus = '', good = ''] = await startTwice();
    expect([run('destroy', surplus), run('destroy', surplus)]).toEqual([0, 0]);
    expect([surplus, good, 'start-1'].map((id) => run('describe', id))).toEqual([NOT_RUNNING, 0, 0]);
  });

  test('destroys every process of a start if the id has no suffix', async () => {
    const ids = await startTwice();
    const pidFiles = ids.map((id) => join(folder, `L2-${id}.pid`));
    const pids = pidFiles.map((path) => readFileSync(path, 'utf8'));
    expect(run('destroy', 'start-1')).toBe(0);
    // Restore the files, so that `describe` looks at the processes.
    for (const [i, path] of pidFiles.entries()) writeFileSync(path, pids[i] ?? '');
    await expect.poll(() => run('describe', 'start-1')).toBe(NOT_RUNNING);
  });

  test.runIf(existsSync('/proc/self/stat'))('reports a zombie as not running', async () => {
    writeFileSync(join(folder, 'L2-start-1.pid'), String(await zombie()));
    expect(run('describe', 'start-1')).toBe(NOT_RUNNING);
  });

  test.each([
    ['another program', ['other']],
    ['a program that reads its log', ['tail', 'L2-start-1.log']],
    ['a manager with a longer id', ['repram-node', '--node-id', 'L2-start-12', '--http-port', '0']],
  ])("doesn't stop %s that has reused a manager's pid", async (_, args) => {
    const other = spawn('sh', ['-c', 'read line; exit 7', ...args]);
    onTestFinished(() => void other.kill());
    writeFileSync(join(folder, 'L2-start-1.pid'), String(other.pid));
    expect([run('describe', 'start-1'), run('destroy', 'start-1')]).toEqual([NOT_RUNNING, 0]);
    other.stdin.end();
    expect(await once(other, 'exit')).toEqual([7, null]);
  });
});
