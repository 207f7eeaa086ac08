import type { ChildProcess } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { RunningNode } from '../../../src/node/node.js';
import { isTreeLeft } from '../../../src/runtime/process-tree.js';
import { FakeWorld, type World } from '../../unit/cli/harness.js';
import { startTestNode } from '../support/test-node.js';

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode();
  await node.ready;
});
afterAll(() => node.stop());

const queue = (...args: string[]) => new FakeWorld({ client: node.client }).run('queue', ...args);
const add = (name: string, ...flags: string[]) =>
  queue('add', name, 'hello', '--id', 't', '--result-ttl', '10m', '--max-attempts', '1', ...flags);
const stateOf = async (name: string) => JSON.parse((await queue('get', name, 't', '--json')).stdout);

function work(name: string, script: string, flags: string[] = [], settings: World = {}) {
  const world = new FakeWorld({ client: node.client, env: { PATH: process.env['PATH'] ?? '' }, ...settings });
  const ended = world.run('work', name, ...flags, 'sh', '-c', script);
  onTestFinished(async () => {
    world.signal('SIGTERM');
    await ended;
  });
  const printedPid = async (): Promise<number> => {
    await expect.poll(() => world.stdout.chunks).not.toEqual([]);
    return Number(String(world.stdout.bytes()));
  };
  return { world, ended, printedPid };
}

const isRunning = (pid: number): boolean => isTreeLeft({ pid } as ChildProcess);
const WITH_CHILD = 'sleep 60 & echo $$; wait';

test('a command can open its streams by name, and its output is the result', async () => {
  await add('result');
  work('result', 'echo note >/dev/stderr && cat /dev/stdin >/dev/stdout && printf "\\377"');
  expect(await queue('wait', 'result', 't')).toMatchObject({
    code: 0,
    stdoutBytes: Buffer.from('hello\xff', 'latin1'),
  });
});

test('a failure keeps the exit code and the end of stderr, and leaves no children', async () => {
  await add('fails', '--max-attempts', '5');
  const { printedPid } = work('fails', 'sleep 60 & echo $$; seq 9999 >&2; exit 9', ['--set-aside-on', '8,9']);
  expect(await queue('wait', 'fails', 't')).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/with 9: .*9999\n$/),
  });
  expect(await stateOf('fails')).toMatchObject({ state: 'set_aside', attempts: 1 });
  expect(isRunning(await printedPid())).toBe(false);
});

test('too much output sets the task aside at once', async () => {
  await add('large', '--max-attempts', '5');
  work('large', 'head -c 2000000 /dev/zero');
  expect((await queue('wait', 'large', 't')).code).toBe(3);
  expect(await stateOf('large')).toMatchObject({ attempts: 1, error: expect.stringContaining('result') });
});

test('postponing uses no attempt', async () => {
  await add('later');
  work('later', 'exit 75', ['--postpone-on', '75']);
  await expect.poll(() => stateOf('later')).toMatchObject({ state: 'delayed', attempts: 0 });
});

test.each(['worker', 'command'])('a deploy uses no attempt if the %s gets the next signal', async (name) => {
  await add(name);
  const { world, ended, printedPid } = work(name, WITH_CHILD);
  const pid = await printedPid();
  world.signal('SIGTERM');
  if (name === 'worker') world.signal('SIGTERM');
  else process.kill(pid);
  expect([(await ended).code, isRunning(pid)]).toEqual([name === 'worker' ? 143 : 0, false]);
  expect(await stateOf(name)).toMatchObject({ state: 'waiting', attempts: 0 });
});

test('a closed output stops the worker and uses no attempt', async () => {
  await queue('add', 'closed', 'hello', '--id', 't');
  expect((await work('closed', 'cat', [], { closesStdout: true }).ended).code).toBe(1);
  expect(await stateOf('closed')).toMatchObject({ state: 'waiting', attempts: 0 });
});

test('the time limit kills a command and children that ignore SIGTERM', async () => {
  await add('slow', '--time-limit', '1s', '--exact-ttl');
  const pid = await work('slow', `trap '' TERM; ${WITH_CHILD}`).printedPid();
  expect((await queue('wait', 'slow', 't')).stderr).toContain('time limit');
  await expect.poll(() => isRunning(pid)).toBe(false);
});

test('cancel stops a command and its children', async () => {
  await add('cancel');
  const pid = await work('cancel', WITH_CHILD, ['--lease', '2s', '--exact-ttl']).printedPid();
  for (const code of [0, 1]) expect((await queue('cancel', 'cancel', 't')).code).toBe(code);
  expect(await queue('wait', 'cancel', 't')).toMatchObject({ code: 3, stderr: expect.stringContaining('cancelled') });
  await expect.poll(() => isRunning(pid)).toBe(false);
});

test('after a requeue, the next command starts only when the old one has exited', async () => {
  await add('requeue');
  const folder = await mkdtemp(join(tmpdir(), 'repram-work-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const first = `trap 'sleep 0.5; echo exited >log; exit' TERM; echo running >log; ${WITH_CHILD}`;
  const script = `cd '${folder}'; if [ -e log ]; then cat log; else ${first}; fi`;
  await work('requeue', script, ['--lease', '3s', '--exact-ttl']).printedPid();
  expect((await queue('requeue', 'requeue', 't')).code).toBe(0);
  expect(await queue('wait', 'requeue', 't')).toMatchObject({ code: 0, stdout: 'exited\n' });
});

test('lists and clears queues, and explains a missing outcome', async () => {
  await queue('add', 'idle', 'hello', '--id', 't');
  expect((await queue('ls', '--prefix', 'id')).stdout).toMatch(/^idle\t1\t0\t0\t0\t\d+s\t0\n$/);
  expect((await queue('wait', 'idle', 't', '--for', '0')).stderr).toContain('has not ended');
  expect((await queue('clear', 'idle')).stdout).toBe('1\n');
  for (const call of ['get', 'wait'])
    expect(await queue(call, 'idle', 'x')).toMatchObject({ code: 1, stderr: expect.stringContaining('--result-ttl') });
});
