import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';

test('the agents example collects all 20 outcomes, although an agent and a node are killed', async ({ signal }) => {
  const { stdout } = await promisify(execFile)(process.execPath, ['examples/agents.mjs'], { signal });
  const expected = Array.from({ length: 20 }, (_, index) => index - 2).map(
    (n) => `sqrt(${n}) ${n < 0 ? 'set_aside: negative number' : `done: ${Math.sqrt(n).toFixed(2)}`}`,
  );
  expect(stdout).toContain('killed the agent');
  expect(stdout.match(/^sqrt.*/gm)?.sort()).toEqual(expected.sort());
});
