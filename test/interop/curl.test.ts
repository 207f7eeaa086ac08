import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { startReplaced } from '../contract/support/replaced-node.js';
import { works } from './programs.js';

const run = promisify(execFile);
const LARGE = Buffer.alloc(9 * 1024 * 1024, 'x');

test.runIf(works('curl', '--version'))('curl -L reads and writes through the redirect of a replaced node', async () => {
  const { nodes, stop } = await startReplaced();
  onTestFinished(stop);
  const directory = await mkdtemp(join(tmpdir(), 'curl-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  const file = join(directory, 'large');
  await writeFile(file, LARGE);
  const curl = async (...args) => (await run('curl', ['-sSL', ...args], { maxBuffer: 2 * LARGE.length })).stdout;
  const url = `${nodes[0].url}/v1/data`;
  expect(await curl(`${url}/before`)).toBe('x');
  expect(await curl('-X', 'PUT', '-d', 'small', `${url}/small`)).toMatch(/^(OK|Accepted)/);
  expect(await curl('-T', file, `${url}/large`)).toMatch(/^(OK|Accepted)/);
  expect(await curl(`${url}/small`)).toBe('small');
  expect(await curl(`${url}/large`)).toBe(LARGE.toString());
});
