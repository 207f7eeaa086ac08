import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

test('the failover example prints what the README shows', async ({ signal }) => {
  const { stdout } = await promisify(execFile)(process.execPath, ['examples/failover.mjs'], { signal });
  expect(stdout).toBe(/^```text\n(.*?)^```$/ms.exec(readFileSync('README.md', 'utf8'))?.[1]);
});
