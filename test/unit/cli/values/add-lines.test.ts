import { expect, test, vi } from 'vitest';
import { inputLines } from '../../../../src/cli/values/input-lines.js';
import { Full, NotReachable, OutcomeUnknown, TasksNotAdded } from '../../../../src/client/errors.js';
import type { FailedAdd, NewTask, Queue } from '../../../../src/client/types.js';
import { FakeWorld, type World } from '../harness.js';

async function linesIn(chunks: readonly string[]): Promise<string[]> {
  async function* source(): AsyncGenerator<Uint8Array> {
    for (const chunk of chunks) yield Buffer.from(chunk, 'latin1');
  }
  const found: string[] = [];
  for await (const lines of inputLines(source(), 4))
    for (const { number, bytes } of lines) found.push(`${number} ${bytes && Buffer.from(bytes).toString('latin1')}`);
  return found;
}

test('finds the same lines wherever the chunks end', async () => {
  const input = '\xef\xbb\xbfabcd\r\n\r\n\n\xff\0\r \nabcde\nfar too long a line\n\xef\xbb\xbf\nend';
  const expected = ['1 abcd', '4 \xff\0\r ', '5 undefined', '6 undefined', '7 \xef\xbb\xbf', '8 end'];
  expect(await linesIn([input])).toEqual(expected);
  expect(await linesIn([...input])).toEqual(expected);
});

test('yields a line before it reads on, and an endless line before it ends', async () => {
  async function* source(): AsyncGenerator<Uint8Array> {
    yield Buffer.from('a\nfar too long a line');
    throw new Error('read too far');
  }
  expect((await inputLines(source(), 4).next()).value).toMatchObject([{ number: 1 }, { number: 2, bytes: undefined }]);
});

const FAILURES: Readonly<Record<string, object>> = {
  full: { added: false, error: new Full('no room', 507) },
  down: { added: false, error: new NotReachable('no node') },
  lost: { added: undefined, error: new OutcomeUnknown('no answer') },
};

/** Each task's text is its id, or names its failure. */
function adding(settings: World, onCall: () => unknown = () => undefined) {
  const addMany = vi.fn(async (tasks: readonly NewTask[]) => {
    await onCall();
    const results = tasks.map(({ value }) => FAILURES[String(value)] ?? { id: String(value), added: true, ttl: 300 });
    if (results.some((result) => 'error' in result)) throw new TasksNotAdded('failed', results as FailedAdd[]);
    return results;
  });
  const world = new FakeWorld({ ...settings, client: { queue: () => ({ addMany }) as unknown as Queue } });
  return { world, addMany, run: (...flags: string[]) => world.run('queue', 'add', 'q', '--lines', ...flags) };
}

const said = (...lines: string[]): string => lines.map((line) => `repram-node: ${line}\n`).join('');

test('prints the ids, or their number on a terminal', async () => {
  expect(await adding({ stdin: 'a\n\nb' }).run()).toMatchObject({ code: 0, stdout: 'a\nb\n', stderr: '' });
  expect(await adding({ stdin: 'a\n\nb', tty: true }).run()).toMatchObject({ code: 0, stdout: 'added 2 tasks\n' });
  expect(await adding({ stdin: '' }).run('-')).toMatchObject({ code: 0, stdout: '', stderr: '' });
});

test('passes the options on, and warns of a changed TTL once', async () => {
  const { addMany, run } = adding({ stdin: 'a\n'.repeat(101) });
  expect((await run('--ttl', '5s', '--delay', '1s')).stderr).toMatch(/^.*raised the TTL.*\n$/);
  expect(addMany).toHaveBeenLastCalledWith([{ value: Buffer.from('a') }], { ttl: 5, delay: 1 });
});

test.each([
  [{ stdin: 'a' }, ['--id', 'x'], '--id names one task'],
  [{ stdin: 'a' }, ['task'], 'leave out the task'],
  [{ stdin: '' }, [], 'stdin is empty'],
  [{ typed: 'a' }, [], 'missing lines'],
  [{ stdin: Buffer.from('\ufeffa\nb', 'utf16le') }, [], 'UTF-16'],
])('refuses %j with %j', async (settings, flags, text) => {
  const { addMany, run } = adding(settings);
  expect(await run(...flags)).toMatchObject({ code: 2, stderr: expect.stringContaining(text) });
  expect(addMany).not.toHaveBeenCalled();
});

const LONG = 'x'.repeat(70_000);

test.each([
  [`a ${LONG}`, 1, ['line 2 failed: a task must be at most 61440 bytes', 'added 1 task, 1 line failed']],
  [
    'lost lost full a',
    5,
    [
      'lines 1 to 2 may or may not have been added',
      'line 3 failed: no room',
      'added 1 task, 1 line failed, 2 lines may have been added',
    ],
  ],
  [`a full ${LONG} full`, 1, ['added 1 task; stopped early, so resume from line 2', 'no room']],
  [
    'lost full',
    5,
    [
      'line 1 may or may not have been added',
      'added 0 tasks, 1 line may have been added; stopped early, so resume from line 2',
      'no room',
    ],
  ],
])('names the lines that failed, case %#', async (words, code, lines) => {
  const stdin = `${words.replaceAll(' ', '\n')}\n`;
  expect(await adding({ stdin }).run()).toMatchObject({ code, stderr: said(...lines) });
});

test('stops if the cluster is down', async () => {
  const { addMany, run } = adding({ stdin: 'a\n'.repeat(150) + 'down\n'.repeat(500) });
  expect(await run()).toMatchObject({ code: 5, stderr: expect.stringContaining('resume from line 151\n') });
  expect(addMany).toHaveBeenCalledTimes(2);
});

test('--json prints an object for each line', async () => {
  const { stdout } = await adding({ stdin: 'lost\n\na\n' }).run('--json');
  expect(stdout.split('\n', 2).map((line) => JSON.parse(line))).toEqual([
    { line: 1, id: null, added: null, code: 'outcome_unknown', error: 'no answer' },
    { line: 3, id: 'a', added: true, ttl: 300 },
  ]);
});

test('Ctrl-C lets the request finish, and drops a line that the producer left unfinished', async () => {
  const { world, run } = adding({ stdin: 'a\nhal' }, () => world.signal('SIGINT'));
  const stderr = said('added 1 task; stopped early, so resume from line 2');
  expect(await run()).toMatchObject({ code: 130, stdout: 'a\n', stderr });
});

test("Ctrl-C doesn't wait long for a silent node", async ({ onTestFinished }) => {
  onTestFinished(() => void vi.useRealTimers());
  const { world, run } = adding({ stdin: 'a\nb\n' }, () => {
    vi.useFakeTimers({ toFake: ['setTimeout'] });
    world.signal('SIGINT');
    return new Promise(() => vi.runAllTimers());
  });
  expect(await run()).toMatchObject({ code: 130, stderr: expect.stringContaining('lines 1 to 2 may or may not') });
});
