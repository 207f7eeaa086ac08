import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { RunningNode } from '../../src/node/node.js';
import { callsBySession } from '../contract/support/session-calls.js';
import { startTestNode } from '../contract/support/test-node.js';

const ROOT = fileURLToPath(new URL('../..', import.meta.url));
/** Outside test/interop, whose package.json would keep these tests from importing `repram-node` by name. */
const USER_TESTS = 'test/cluster/user-tests';

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.stop());

const JEST_CONFIG = JSON.stringify({ roots: [USER_TESTS], transform: {}, watchman: false });

test.each([
  ['Jest', ['test/interop/node_modules/jest/bin/jest.js', '--runInBand', '--config', JEST_CONFIG]],
  ['Vitest', ['node_modules/vitest/vitest.mjs', 'run', '--root', USER_TESTS]],
])('a test with fake timers uses a session, passes and exits under %s', async (_, args) => {
  const before = await callsBySession(node.port);
  const options = { cwd: ROOT, env: { REPRAM_URL: node.url, NO_COLOR: '1' }, timeout: 100_000 };
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args, options);
  expect(stdout + stderr).toMatch(/Tests:? +2 passed/);
  expect(await callsBySession(node.port)).toBeGreaterThan(before);
});
