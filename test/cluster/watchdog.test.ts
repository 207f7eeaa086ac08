import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';

test('a test that blocks the event loop fails the run', async ({ signal }) => {
  const cwd = mkdtempSync(resolve('build', 'watchdog-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const setupFiles = [resolve('test/support/setup.ts')];
  const config = { test: { globals: true, setupFiles, testTimeout: 1000, env: { MAX_BLOCKED_MS: '5000' } } };
  writeFileSync(join(cwd, 'vitest.config.mjs'), `export default ${JSON.stringify(config)}`);
  const block = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60_000)';
  writeFileSync(join(cwd, 'a.test.mjs'), `test('stuck', () => ${block})`);

  const run = promisify(execFile)(process.execPath, [resolve('node_modules/vitest/vitest.mjs'), 'run'], {
    cwd,
    signal,
  });
  await expect(run).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringContaining('a.test.mjs > stuck blocked the event loop'),
  });
});
