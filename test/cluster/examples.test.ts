import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { RunningNode } from '../../src/node/node.js';
import { startTestNode } from '../contract/support/test-node.js';

const run = promisify(execFile);

let node: RunningNode;

beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.stop());

const environment = (): NodeJS.ProcessEnv => ({ ...process.env, REPRAM_URL: `http://127.0.0.1:${node.port}` });

async function outputOf(command: string, ...args: string[]): Promise<string> {
  return (await run(command, args, { env: environment() })).stdout;
}

test('the handover and presence examples work with the built client', async () => {
  const [handover, presence] = await Promise.all([
    outputOf(process.execPath, 'examples/handover.mjs'),
    outputOf(process.execPath, 'examples/presence.mjs', '3s'),
  ]);
  expect(handover).toBe("received { title: 'What I found', pages: 3 }\n");
  expect(presence).toBe(
    'present: 10\nnine workers stopped; waiting for their keys to expire in 3s\npresent: workers/0 at work\n',
  );
  expect(await node.client.exists('handover/report')).toBe(true);
});

test('copies of the rate limiter share one limit and one window', async () => {
  const outputs = await Promise.all([1, 2, 3].map(() => outputOf(process.execPath, 'examples/rate-limit.mjs')));
  const count = (word: string) => outputs.join('').split(word).length - 1;
  expect([count('allowed'), count('rejected')]).toEqual([5, 19]);
  expect((await node.client.getInfo('requests/ada'))?.expiresIn).toBeLessThan(60);
});

/** The tasks that the workers reported as done. */
const doneIn = (outputs: readonly string[]): string[] =>
  [...outputs.join('').matchAll(/^done (.*)$/gm)].map(([, task = '']) => task);

test('JavaScript and Python workers run every task exactly once', async ({ skip }) => {
  const tasks = Array.from({ length: 9 }, (_, i) => `task ${i}`);
  await Promise.all(tasks.map((task) => node.client.queue('jobs').add(task)));
  const javaScript = [1, 2, 3].map(() => outputOf(process.execPath, 'examples/queue.mjs'));
  const python = outputOf('python3', 'examples/queue.py').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  });
  const outputs = await Promise.all([...javaScript, python]);
  expect(doneIn(outputs.map((output) => output ?? '')).sort()).toEqual(tasks);
  skip(outputs.at(-1) === undefined, 'Python is not installed');
});

test('another worker picks up the task of a dead worker', async () => {
  await node.client.queue('jobs').add('left');
  await fetch(`${node.url}/v1/queues/jobs/take?lease=1`, { method: 'POST' });
  expect(doneIn([await outputOf(process.execPath, 'examples/queue.mjs')])).toEqual(['left']);
});

test('the Python example reads back its own write', async ({ skip }) => {
  const output = await outputOf('python3', 'examples/notes.py').catch((error: NodeJS.ErrnoException) => {
    skip(error.code === 'ENOENT', 'Python is not installed');
    throw error;
  });
  expect(output).toMatch(/^from Python for \d+ s\n$/);
});

test('the programs in the pages on counters and queues work', async () => {
  const pages = ['counters', 'queues'].map((name) => readFileSync(`docs/use/${name}.md`, 'utf8')).join('');
  const programs = [...pages.replaceAll('http://127.0.0.1:8080', node.url).matchAll(/^```js\n(.*?)^```$/gms)];
  const outputs = programs.map(([, code = '']) => outputOf(process.execPath, '--input-type=module', '-e', code));
  expect(await Promise.all(outputs)).toEqual([
    expect.stringMatching(/^request \d of 100\n$/),
    "{ host: 'example.com' }\n",
    '',
  ]);
  expect(await node.client.queue('pages').stats()).toEqual({
    waiting: 0,
    running: 0,
    delayed: 0,
    setAside: 0,
    expired: 0,
  });
});
