import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { build } from 'esbuild';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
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

  test('claim passes on variables that are not UTF-8, and still reports a missing program', async () => {
    const setup = `export ODD="$(printf 'm\\374ller')"`;
    const ran = await shell(`${setup}; repram claim odd -- sh -c 'printf %s "$ODD" | od -An -tx1; echo $REPRAM_FENCE'`);
    expect(ran.stdout).toMatch(/^ 6d fc 6c 6c 65 72\n\d+\n$/);
    const missing = await shell(`${setup}; repram claim odd -- no-such-program`);
    expect(missing).toMatchObject({ code: 127, stderr: expect.stringContaining('cannot run "no-such-program"') });
  });

  test('work passes on variables that are not UTF-8', async () => {
    await node.client.queue('odd').add('input', { id: 'one' });
    const command = `cat; echo " $REPRAM_TASK_ID"; printf %s "$ODD" | od -An -tx1; kill $PPID`;
    const ran = await shell(`export ODD="$(printf '\\374')"; repram work odd -- sh -c '${command}'`);
    expect(ran).toMatchObject({ code: 0, stdout: 'input one\n fc\n' });
  });

  test("a heal command gets variables that are not UTF-8, and the new manager's settings instead of ours", async () => {
    const contents = `
      import { createProvisioner } from '../slow/src/host/provisioner/create-provisioner.js';
      const healCommand = 'printf %s "$ODD" | od -An -tx1; echo "[$REPRAM_NODE_ID] $REPRAM_LOGICAL_ID"';
      const before = { ...process.env };
      createProvisioner({ healCommand, clusterSecrets: [] })
        .run('start', { logicalId: 'L2', peers: [] })
        .then(({ detail }) => console.log(detail, require('node:util').isDeepStrictEqual({ ...process.env }, before)));`;
    const folder = await mkdtemp(join(tmpdir(), 'repram-heal-'));
    onTestFinished(() => rm(folder, { recursive: true }));
    const outfile = join(folder, 'heal.cjs');
    await build({ stdin: { contents, resolveDir: '.' }, bundle: true, platform: 'node', outfile });
    const setup = `export ODD="$(printf 'm\\374')" REPRAM_NODE_ID=own REPRAM_LOGICAL_ID=L1`;
    const ran = await shell(`${setup}; "$0" '${outfile}'`);
    expect(ran).toEqual({ code: 0, stdout: 'exit code 0: 6d fc [] L2 start true\n', stderr: '' });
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
