import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { Command } from 'commander';
import { expect, onTestFinished, test, vi } from 'vitest';
import { addCommands } from '../../../src/cli/all-commands.js';
import type { CliIo } from '../../../src/cli/io.js';
import { answer, FakeWorld, failing, jsonAnswer, run, script } from './harness.js';

const A = 'http://a:8080';
const B = 'http://b:8080';
const env = { REPRAM_URL: 'a,b' };
const NOTICE = `repram-node: ${A} is unavailable or slow; using ${B}\n`;
const STATUS = { status: 'healthy', node_id: 'b', network: 'private', enclave: 'default', peers: [] };

const CHANGES = ['nodes rm n -y', 'migrate start n m -y', 'migrate cancel m'];
const FAILING_OVER = [
  ...['get k', 'wait k', 'exists k', 'put k v', 'rm k', 'ls', 'claim k -- true', 'increment k', 'work q -- true'],
  ...['queue add q v', 'queue stats q', 'queue set-aside q', 'queue restore q t', 'queue tasks q', 'queue requeue q t'],
  ...['queue get q t', 'queue wait q t', 'queue cancel q t', 'queue clear q', 'queue ls'],
  ...['keep k v', 'du', 'locks', 'ls --long', 'rm --prefix p -y', 'export', 'import'],
  ...['status', 'peers', 'watch', 'omega show --url a,b', 'join-token', 'next'],
  ...[
    'nodes ls',
    'nodes show n',
    'tasks ls',
    'operations ls',
    'operations show t',
    'operations watch',
    'migrate status',
    'migrate watch',
  ],
  ...['group status', 'group plan', 'group pause', 'group resume', ...CHANGES],
];
const STOPPING = ['drain -y', 'join', 'begin', 'merge c:1 -y', 'omega refresh', 'nodes rm n -y --force', 'bench -y'];

function namesWithUrl({ commands }: Command): string[] {
  return commands.flatMap((command) => [
    ...(command.options.some(({ long }) => long === '--url') ? [command.name()] : []),
    ...namesWithUrl(command).map((name) => `${command.name()} ${name}`),
  ]);
}

/** The first node is dead. The second rejects every request, which ends any command. */
function runWithFirstDead(line: string) {
  const reply = ({ origin }: { readonly origin: string }) =>
    origin === A ? failing('ECONNREFUSED')() : answer(403, 'rejected by b');
  const stdin = line === 'import' ? readFileSync('test/compat/export-v1.jsonl', 'utf8') : 'token';
  return run({ env, stdin, answer: reply }, ...line.split(' '));
}

test('every command with --url is in one of the lists', () => {
  const program = new Command();
  addCommands(program, {} as CliIo, () => undefined);
  const isListed = (name: string): boolean =>
    [...FAILING_OVER, ...STOPPING].some((line) => `${line} `.startsWith(`${name} `));
  expect(namesWithUrl(program).filter((name) => !isListed(name))).toEqual([]);
});

test.each(FAILING_OVER)('%s asks the next node if the first is dead', async (line) => {
  expect((await runWithFirstDead(line)).stderr).toContain('rejected by b');
});

test.each(STOPPING)('%s fails if the first node is dead, and leaves the next alone', async (line) => {
  const { code, calls } = await runWithFirstDead(line);
  expect([code, ...new Set(calls.map(({ origin }) => origin))]).toEqual([5, A]);
});

test.each(['status', 'peers'])('%s leaves a frozen node after a second, and says so', async (name) => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  const frozen = (): Promise<never> => new Promise(() => void vi.advanceTimersByTimeAsync(1000));
  const ran = await run(
    { env, answer: ({ origin }) => (origin === A ? frozen() : jsonAnswer(STATUS)) },
    name,
    '--json',
  );
  expect(ran).toMatchObject({ code: 0, stderr: NOTICE });
  expect(JSON.parse(ran.stdout)).toMatchObject({ node_id: 'b' });
});

test('work sends no waiting take to a node that has never answered', async () => {
  const { calls } = await runWithFirstDead('work q -- true');
  expect(new Set(calls.filter(({ origin }) => origin === A).map(({ path }) => path))).toEqual(new Set(['/v1/health']));
});

test('drain ends when a frozen node times out', async () => {
  const frozen = ({ path }: { readonly path: string }) =>
    path.endsWith('wait=true') ? new Promise<never>(() => undefined) : failing('ETIMEDOUT')();
  const ran = await run({ env, answer: frozen }, 'drain', '-y');
  expect(ran).toMatchObject({ code: 5, stderr: expect.stringContaining('may still drain') });
});

test.each(CHANGES)('%s sends its change once, even if the answer is lost', async (line) => {
  const world = new FakeWorld({
    env: { REPRAM_URL: 'a,b,c' },
    answer: ({ origin, method }) =>
      origin !== A && method === 'GET' ? jsonAnswer({ tasks: [] }) : failing('ECONNRESET')(),
  });
  const { code, calls, stderr } = await world.run(...line.split(' '));
  expect(calls.filter(({ method }) => method !== 'GET')).toMatchObject([{ origin: B }]);
  expect([code, stderr]).toEqual([5, expect.stringContaining(NOTICE)]);
});

test('watch resumes on the same node, and on another reports a gap and what it has missed', async () => {
  const at = (second: number) => `2026-01-01T00:00:0${second}.000Z`;
  const hello = (id: number, second: number) => ({ id, kind: 'hello', at: at(second), node_id: 'a', members: [] });
  const evicted = (id: number, second: number, name: string) => {
    const member = { id: name, address: '::1', http_port: 81, enclave: 'e', state: 'dead' };
    return { id, kind: 'evicted', at: at(second), member };
  };
  async function* events(origin: string): AsyncGenerator<Uint8Array> {
    const sent = origin === A ? [hello(7, 2)] : [hello(0, 5), evicted(1, 1, 'old'), evicted(2, 3, 'a')];
    for (const event of sent) yield Buffer.from(`data: ${JSON.stringify(event)}\n\n`);
    if (origin === B) world.signal('SIGINT');
  }
  const up = jsonAnswer(STATUS);
  const world: FakeWorld = new FakeWorld({
    env,
    answer: script({ [`${A} GET /v1/topology`]: [up, up, failing('ECONNREFUSED')], 'GET /v1/topology': [up] }),
    stream: ({ origin }) => ({ ...answer(200), body: events(origin) }),
  });
  const { streamCalls, stdout, stderr } = await world.run('watch');
  const lines = stdout.trimEnd().split('\n');
  expect(lines.slice(2).map((line) => JSON.parse(line))).toEqual([
    hello(0, 5),
    { id: 0, at: at(5), kind: 'gap', after: 7 },
    evicted(2, 3, 'a'),
  ]);
  expect(streamCalls.map(({ origin, path }) => origin + path)).toEqual([
    `${A}/v1/events`,
    `${A}/v1/events?since=7`,
    `${B}/v1/events?since=0`,
  ]);
  expect(stderr).toContain(NOTICE);
});

test.each([
  ['a,b', 4000, B],
  ['a', 17_000, A],
])('watch notices that its node hangs (URLs: %s)', async (urls, withinMs, next) => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  onTestFinished(() => void vi.useRealTimers());
  const hello = { id: 1, kind: 'hello', at: '2026-01-01T00:00:00.000Z', node_id: 'a', members: [] };
  let isFrozen = false;
  let listening = (): void => {};
  async function* events(signal: AbortSignal): AsyncGenerator<Uint8Array> {
    yield Buffer.from(`data: ${JSON.stringify(hello)}\n\n`);
    listening();
    await once(signal, 'abort');
  }
  const world = new FakeWorld({
    env: { REPRAM_URL: urls },
    answer: ({ origin }) => (isFrozen && origin === A ? new Promise<never>(() => undefined) : jsonAnswer(STATUS)),
    stream: ({ signal }) => ({ ...answer(200), body: events(signal) }),
  });
  const running = world.run('watch');
  await new Promise<void>((resolve) => (listening = resolve));
  await vi.advanceTimersByTimeAsync(30_000);
  expect(world.streamCalls).toHaveLength(1);
  isFrozen = true;
  const reconnected = new Promise<void>((resolve) => (listening = resolve));
  await vi.advanceTimersByTimeAsync(withinMs);
  expect(world.streamCalls[0]?.signal.aborted).toBe(true);
  await reconnected;
  world.signal('SIGINT');
  expect(world.streamCalls.map(({ origin }) => origin)).toEqual([A, next]);
  expect((await running).stderr).toContain(`reconnecting: ${A} is not responding`);
});
