import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { CLI, freePort } from '../../scripts/lib/node-process.js';
import type { RunningNode } from '../../src/node/node.js';
import { isTreeLeft } from '../../src/runtime/process-tree.js';
import { startTestNode } from '../contract/support/test-node.js';
import { run } from '../unit/cli/harness.js';

/** Runs until its stdin gets a line, and then exits with 7. */
const SERVER = [
  'sh',
  '-c',
  'trap "echo usr1" USR1; trap "exit 9" TERM; echo "up $$"; until read -r _; do :; done; exit 7',
];

const folder = mkdtempSync(join(tmpdir(), 'repram-keep-'));
let node: RunningNode;

beforeAll(async () => {
  node = await startTestNode();
  await node.ready;
});
afterAll(async () => {
  await node.stop();
  rmSync(folder, { recursive: true });
});

class Keep {
  readonly process: ChildProcess;
  readonly code: Promise<number | null>;
  output = '';

  constructor(words: readonly string[], url = node.url) {
    const env = { PATH: process.env['PATH'], REPRAM_URL: url };
    this.process = spawn(process.execPath, [CLI, 'keep', ...words], { cwd: folder, env });
    this.code = once(this.process, 'close').then(([code]) => code);
    for (const stream of [this.process.stdout, this.process.stderr])
      stream?.on('data', (text) => (this.output += text));
    onTestFinished(() => void this.process.kill('SIGKILL'));
  }

  async prints(text: string): Promise<void> {
    await expect.poll(() => this.output).toContain(text);
  }

  endCommand(): Promise<number | null> {
    this.process.stdin?.write('\n');
    return this.code;
  }
}

function isRunning(group: number): boolean {
  return isTreeLeft({ pid: group } as ChildProcess);
}

test('forwards signals, deletes the key when the command ends, and returns its exit code', async () => {
  const keep = new Keep(['signals', 'v', ...SERVER]);
  await Promise.all([keep.prints('up'), keep.prints('keeping "signals" with a TTL of 15 s')]);
  keep.process.kill('SIGUSR1');
  await keep.prints('usr1');
  expect(await node.client.get('signals')).toBe('v');
  keep.process.kill('SIGTERM');
  expect([await keep.code, await node.client.get('signals')]).toEqual([9, undefined]);
});

test('leaves no key behind if the command ends at once or cannot start', async () => {
  const codes = [new Keep(['short', 'v', '--', 'true']).code, new Keep(['none', 'v', '--', './missing']).code];
  expect(await Promise.all(codes)).toEqual([0, 127]);
  expect((await node.client.getMany(['short', 'none'])).size).toBe(0);
});

test('follows the check, kills a check that hangs, and never stops the command', async () => {
  const setCheck = (script: string): void => writeFileSync(join(folder, 'check'), script);
  setCheck('echo not yet >&2; exit 3');
  const timing = ['--ttl', '1h', '--check-interval', '50ms', '--check-timeout', '1s'];
  const keep = new Keep(['checked', 'v', '--check', '. ./check', ...timing, '--', ...SERVER]);
  await keep.prints('waiting for the check to pass; it exited with 3: not yet');
  expect(await node.client.get('checked')).toBeUndefined();
  setCheck('true');
  await node.client.wait('checked');

  setCheck('[ -e hung ] || echo $$ >hung; sleep 600');
  await keep.prints('it did not finish within 1');
  await expect.poll(() => node.client.get('checked')).toBeUndefined();
  await expect.poll(() => isRunning(Number(readFileSync(join(folder, 'hung'), 'utf8')))).toBe(false);
  setCheck('true');
  await node.client.wait('checked');
  expect([await keep.endCommand(), await node.client.get('checked')]).toEqual([7, undefined]);
});

test('without a command, runs until a signal, and leaves the value of a later process alone', async () => {
  const first = new Keep(['shared', 'same', '--ttl', '1h']);
  await first.prints('keeping');
  const second = new Keep(['shared', 'same', '--ttl', '1h']);
  await second.prints('keeping');
  first.process.kill('SIGINT');
  expect([await first.code, await node.client.get('shared')]).toEqual([0, 'same']);
  expect(first.output).toContain('did not delete "shared"');
  second.process.kill('SIGTERM');
  expect([await second.code, await node.client.get('shared')]).toEqual([0, undefined]);
});

test('if it is killed, its command stops and its key expires', async () => {
  const keep = new Keep(['killed', 'v', '--ttl', '1s', '--', 'sh', '-c', 'echo "up $$"; sleep 600']);
  await Promise.all([keep.prints('up'), keep.prints('keeping')]);
  keep.process.kill('SIGKILL');
  await expect.poll(() => isRunning(Number(/up (\d+)/.exec(keep.output)?.[1]))).toBe(false);
  await expect.poll(() => node.client.get('killed')).toBeUndefined();
});

test('runs the command while the cluster is down, at the start and later', async () => {
  const httpPort = await freePort();
  const keep = new Keep(['outage', 'v', '--ttl', '1s', '--timeout', '500ms', '--', ...SERVER], `127.0.0.1:${httpPort}`);
  await Promise.all([keep.prints('up'), keep.prints('cannot write "outage", still trying')]);
  const late = await startTestNode({ httpPort });
  await keep.prints('keeping').finally(() => late.stop());
  await keep.prints('cannot renew "outage"');
  expect(await keep.endCommand()).toBe(7);
  expect(keep.output).toContain('could not delete "outage"; it expires within 1 s');
});

test('says when its renewals work again', async () => {
  const httpPort = await freePort();
  const first = await startTestNode({ httpPort });
  const keep = new Keep(['back', 'v', '--ttl', '1s', '--timeout', '500ms', '--', ...SERVER], `127.0.0.1:${httpPort}`);
  await Promise.all([keep.prints('up'), keep.prints('keeping')]).finally(() => first.stop());
  await keep.prints('cannot renew "back"');
  const second = await startTestNode({ httpPort });
  await keep.prints('renewing "back" again').finally(() => second.stop());
  expect(await keep.endCommand()).toBe(7);
});

test('a refused write ends it only if it has no command', async () => {
  const words = ['refused', 'v', '--ttl', '999d'];
  const keep = new Keep([...words, '--', ...SERVER]);
  expect(await new Keep(words).code).toBe(1);
  await keep.prints('cannot write "refused"');
  expect(await keep.endCommand()).toBe(7);
});

test.each([
  [['k', '--'], 'missing value before --'],
  [['', 'v', '--'], 'key must be'],
  [['k', 'v', '--check', '', '--'], 'Expected a shell command'],
])('rejects %j without running the command', async (words, message) => {
  const file = join(folder, 'ran');
  expect(await run({}, 'keep', ...words, 'touch', file)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining(message),
  });
  expect(existsSync(file)).toBe(false);
});
