import { execFile } from 'node:child_process';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { RunningNode } from '../../../src/node/node.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.stop());

/** Runs a script, in which `repram` is the command. Node.js itself can only pass arguments as UTF-8. */
function shell(script: string): Promise<{ code: unknown; stdout: string; stderr: string }> {
  const env = { PATH: process.env['PATH'], REPRAM_URL: node.url };
  const words = ['-c', `repram() { "$0" dist/node/cli/main.js "$@"; }; ${script}`, process.execPath];
  return new Promise((resolve) =>
    execFile('sh', words, { env }, (error, stdout, stderr) => resolve({ code: error?.code ?? 0, stdout, stderr })),
  );
}

describe.runIf(process.platform === 'linux')('in a shell', () => {
  test.each([
    `repram put "$(printf 'm\\374ller')" x`,
    `repram queue add q "$(printf 'm\\374ller')"`,
    `repram claim k -- echo "$(printf 'm\\374ller')"`,
    'export npm_lifecycle_event=npx; repram put m\ufffdller x',
  ])('an argument that may have lost bytes is refused: %s', async (script) => {
    expect(await shell(script)).toEqual({ code: 2, stdout: '', stderr: expect.stringContaining('not valid UTF-8') });
  });

  test('a real U+FFFD is kept, and ls takes a bare prefix', async () => {
    await node.client.put('other', 'x');
    const ran = await shell('repram put real/\ufffd x >/dev/null && repram ls real/');
    expect(ran).toMatchObject({ code: 0, stdout: 'real/\ufffd\n' });
    expect(await shell('repram ls real/ --prefix other')).toMatchObject({ code: 2, stdout: '' });
  });

  test.each([
    ['repram --config /dev/zero --print-config', 78],
    ['repram get k --ca-file /dev/zero', 2],
    ['export REPRAM_VALUE_SECRET_FILE=/dev/zero; repram get k', 2],
  ])('an endless file is refused: %s', async (script, code) => {
    expect(await shell(script)).toMatchObject({ code, stderr: expect.stringContaining('larger than 4 MiB') });
  });

  test('a config file may be a pipe that needs several reads', async () => {
    const config = `yes '#' | head -n 100000; echo 'network = "private"'; echo 'node_id = "piped"'`;
    const ran = await shell(`(${config}) | repram --config /dev/stdin --print-config`);
    expect(ran).toMatchObject({ code: 0, stdout: expect.stringContaining('piped') });
  });

  test('help work shows how to read a task', async () => {
    expect((await shell('repram help work')).stdout).toContain('No newline is added, so use name=$(cat)');
  });
});
