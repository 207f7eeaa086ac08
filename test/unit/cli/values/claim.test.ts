import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { resolvable } from '../../../../src/basics/promises.js';
import { OutcomeUnknown } from '../../../../src/client/errors.js';
import type { Claim, ClaimOptions, Repram } from '../../../../src/client/types.js';
import { listening } from '../../../support/listening.js';
import { type CliResult, FakeWorld, run } from '../harness.js';

let folder = '';
beforeEach(async () => {
  folder = await mkdtemp(join(tmpdir(), 'repram-claim-'));
});
afterEach(() => rm(folder, { recursive: true }));

const untilCleanedUp = async () => undefined;

/** A client that grants every claim. */
function giving() {
  const lost = new AbortController();
  const released = vi.fn(async () => undefined);
  const asked: [string, ClaimOptions | undefined][] = [];
  const claim = async (key: string, options?: ClaimOptions): Promise<Claim> => {
    asked.push([key, options]);
    return { key, ttl: 10, fence: 17, signal: lost.signal, release: released, [Symbol.asyncDispose]: released };
  };
  return { client: { claim, untilCleanedUp } as Partial<Repram>, lost, released, asked };
}

const node = (code: string, ...args: string[]): string[] => ['--', process.execPath, '-e', code, ...args];

describe('claim', () => {
  test('passes the arguments to the command unchanged, and returns its exit code', async () => {
    const { client, released, asked } = giving();
    const file = join(folder, 'a b');
    const code = `require('fs').writeFileSync(process.argv[1], JSON.stringify([process.env.REPRAM_FENCE, ...process.argv.slice(2)])); process.exit(7)`;
    const words = ['a "quoted" word', "$HOME 'x'", '', '*', '--', '--ttl', '-x;'];
    const ran = await run({ client }, 'claim', 'my name', '--ttl', '10s', '--wait', '0', ...node(code, file, ...words));
    expect(ran).toMatchObject({ code: 7, stderr: '' });
    expect(JSON.parse(await readFile(file, 'utf8'))).toEqual(['17', ...words]);
    expect(asked).toEqual([['my name', expect.objectContaining({ ttl: 10, wait: 0 })]]);
    expect(released).toHaveBeenCalledOnce();
  });

  test('leaves the command its flags without --, and rejects those that could be ours', async () => {
    const claim = (...words: string[]) => run({ client: giving().client }, 'claim', 'k', '-w', '0', ...words);
    expect((await claim('/bin/sh', '-c', 'exit $#', 'sh', '-t', '1', '-V', '--', '-h')).code).toBe(5);
    expect(await claim('true', '--ttl=5s')).toMatchObject({ code: 2, stderr: expect.stringContaining('then --') });
  });

  test('warns if the node changed the TTL', async () => {
    const ran = await run({ client: giving().client }, 'claim', 'k', '--ttl', '1m', ...node(''));
    expect(ran).toMatchObject({
      code: 0,
      stderr: 'repram-node: the node lowered the TTL from 60 s to 10 s because of its --max-ttl\n',
    });
  });

  test('does not run the command if another client holds the claim', async () => {
    const client = { untilCleanedUp, claim: async () => undefined } as unknown as Partial<Repram>;
    const ran = await run({ client }, 'claim', 'k', '--wait', '2s', ...node('process.exit(0)'));
    expect(ran).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('"k" is still locked by another client after 2 s'),
    });
  });

  test('after a failure, tries to free the lock only until 4 s after --wait', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance'] });
    onTestFinished(() => void vi.useRealTimers());
    const closing = resolvable();
    const close = () => new Promise<void>(() => closing.resolve());
    const client = { close, claim: () => Promise.reject(new OutcomeUnknown('no majority')) } as Partial<Repram>;
    const ended = vi.fn();
    const ran = run({ client }, 'claim', 'k', '--wait', '1s', 'true').finally(ended);
    await closing.promise;
    await vi.advanceTimersByTimeAsync(4900);
    expect(ended).not.toHaveBeenCalled();
    await vi.advanceTimersByTimeAsync(100);
    expect(await ran).toMatchObject({ code: 5 });
  });

  test.each([
    ['claim k --wait 0 true', 'still locked'],
    ['put k v --if-absent', 'already exists'],
  ])('the loser of %s says why only on a terminal', async (line, why) => {
    const client = {
      untilCleanedUp,
      claim: async () => undefined,
      create: async () => undefined,
    } as unknown as Partial<Repram>;
    expect(await run({ client }, ...line.split(' '))).toMatchObject({ code: 1, stdout: '', stderr: '' });
    expect((await run({ client, tty: true }, ...line.split(' '))).stderr).toContain(why);
  });

  test.each([
    ['queue add q v --id t', 0, 'nothing was added'],
    ['increment k --limit 1', 1, 'would pass the limit'],
  ])('a %s that changes nothing says why only on a terminal', async (line, code, why) => {
    const client = {
      queue: () => ({ add: async () => ({ id: 't', added: false }) }),
      increment: async () => ({ counted: false, value: 1 }),
    } as unknown as Partial<Repram>;
    expect(await run({ client }, ...line.split(' '))).toMatchObject({ code, stderr: '' });
    expect((await run({ client, tty: true }, ...line.split(' '))).stderr).toContain(why);
  });

  test.each([
    [127, ['no-such-program-here']],
    [126, [tmpdir()]],
    [126, [join(process.execPath, 'x')]],
    [126, ['']],
  ])('exits with %i and releases the claim if the command cannot be run', async (code, command) => {
    const { client, released } = giving();
    const ran = await run({ client }, 'claim', 'k', '--', ...command);
    expect(ran).toMatchObject({ code, stderr: expect.stringContaining('cannot run') });
    expect(released).toHaveBeenCalledOnce();
  });

  /** Runs a command under a claim, and calls `then` once the command is ready. */
  const running = async (
    client: Partial<Repram>,
    onSignal: string,
    then: (world: FakeWorld) => unknown,
    env = {},
  ): Promise<CliResult> => {
    const file = join(await mkdtemp(join(folder, 'run-')), 'ready');
    const world = new FakeWorld({ client, env });
    const code = `${onSignal}; require('fs').writeFileSync(process.argv[1], 'ready'); setInterval(() => {}, 1000)`;
    const ran = world.run('claim', 'k', ...node(code, file));
    await expect.poll(() => readFile(file, 'utf8').catch(() => '')).toBe('ready');
    await then(world);
    return ran;
  };

  /** Records the signals sent to the command. */
  const watchKills = () => {
    const kill = vi.spyOn(process, 'kill');
    onTestFinished(() => kill.mockRestore());
    return { kill, sent: () => kill.mock.calls.map(([, signal]) => signal).filter((signal) => signal !== 0) };
  };

  test('forwards signals to the command', async () => {
    const { client } = giving();
    expect(await running(client, '', (world) => world.signal('SIGINT'))).toMatchObject({ code: 130 });
    const handler = `process.on('SIGTERM', () => process.exit(3))`;
    expect(await running(client, handler, (world) => world.signal('SIGTERM'))).toMatchObject({ code: 3 });
    expect(await running(client, '', () => process.emit('SIGQUIT'))).toMatchObject({ code: 131 });
  });

  test.each(['SIGUSR2', 'SIGALRM', 'SIGVTALRM'] as const)('forwards %s instead of dying from it', async (signal) => {
    const listeners = process.listenerCount(signal);
    const ran = await running(giving().client, '', () => process.emit(signal));
    expect([ran.code, process.listenerCount(signal)]).toEqual([128 + constants.signals[signal], listeners]);
  });

  test('keeps the claim while the command runs, even without permission to signal it', async () => {
    const { client, released } = giving();
    const { kill } = watchKills();
    const ran = await running(client, '', (world) => {
      kill.mockImplementationOnce(() => {
        throw Object.assign(new Error('kill EPERM'), { code: 'EPERM' });
      });
      world.signal('SIGINT');
      expect(released).not.toHaveBeenCalled();
      world.signal('SIGTERM');
    });
    expect(ran).toMatchObject({ code: 143, stderr: expect.stringContaining('cannot send SIGINT to the command') });
    expect(released).toHaveBeenCalledOnce();
  });

  test('exits only on a second signal if releasing the lock hangs', async () => {
    const { client, released } = giving();
    let leave = () => {};
    released.mockReturnValue(new Promise<undefined>((resolve) => (leave = () => resolve(undefined))));
    const world = new FakeWorld({ client });
    const ran = world.run('claim', 'k', ...node('process.exit(7)'));
    await expect.poll(() => released.mock.calls).toHaveLength(1);
    world.signal('SIGINT');
    expect(world.exits).toEqual([]);
    world.signal('SIGINT');
    expect(world.exits).toEqual([7]);
    leave();
    await ran;
  });

  test('lets the client free a claim in doubt before it fails, unless two signals arrive', async () => {
    let freed = () => {};
    const close = vi.fn(() => new Promise<void>((resolve) => (freed = resolve)));
    const claim = () => Promise.reject(new OutcomeUnknown('no majority'));
    const world = new FakeWorld({ client: { claim, close } });
    const ran = world.run('claim', 'k', '--wait', '1s', 'true');
    await expect.poll(() => close.mock.calls).toHaveLength(1);
    world.signal('SIGINT');
    world.signal('SIGINT');
    expect([world.exits, world.stderr.bytes().length]).toEqual([[130], 0]);
    freed();
    expect(await ran).toMatchObject({ code: 5, stderr: expect.stringContaining('no majority') });
  });

  test('stops the command and fails when the claim is lost', async () => {
    const { client, lost } = giving();
    const handler = `process.on('SIGTERM', () => process.exit(0))`;
    const ran = await running(client, handler, () => lost.abort(new Error('it was not renewed in time')));
    expect(ran).toMatchObject({ code: 1, stderr: expect.stringContaining('not renewed in time') });
  });

  test("kills the command's children when the claim is lost, even if they ignore SIGTERM", async () => {
    const { client, lost } = giving();
    const server = createServer();
    const port = await listening(server);
    onTestFinished(() => void server.close());
    const stubborn = `process.on('SIGTERM', () => {}); require('net').connect(${port}, '127.0.0.1')`;
    const script = `require('child_process').spawn(process.execPath, ['-e', ${JSON.stringify(stubborn)}]); setInterval(() => {}, 1000)`;
    const ran = new FakeWorld({ client }).run('claim', 'k', ...node(script));
    const [socket] = (await once(server, 'connection')) as [Socket];
    const gone = once(
      socket.resume().on('error', () => undefined),
      'close',
    );
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    const { kill, sent } = watchKills();
    lost.abort(new Error('it was not renewed in time'));
    // The script has exited, but its child is still running.
    await expect.poll(() => kill.mock.calls.at(-1)?.[1]).toBe(0);
    vi.advanceTimersByTime(5000);
    expect(await ran).toMatchObject({ code: 143 });
    await gone;
    expect(sent()).toEqual(['SIGTERM', 'SIGKILL']);
  });

  test('passes on a signal that arrives while the command starts', async () => {
    const { client, released } = giving();
    const world = new FakeWorld({ client });
    const claim = await (client as Repram).claim('k');
    // The command's environment is the last thing that it needs.
    const fence = { toString: () => `${world.signal('SIGTERM')}` };
    client.claim = async () => ({ ...claim, fence: fence as unknown as number });
    expect(await world.run('claim', 'k', ...node('setInterval(() => {}, 1000)'))).toMatchObject({ code: 143 });
    expect(released).toHaveBeenCalledOnce();
  });

  test('exits on a signal while waiting for the claim', async () => {
    const claim = vi.fn(
      (_key: string, { signal }: ClaimOptions) =>
        new Promise((_, reject) => signal?.addEventListener('abort', () => reject(signal.reason))),
    );
    const world = new FakeWorld({ client: { claim, untilCleanedUp } as unknown as Partial<Repram> });
    const ran = world.run('claim', 'k', ...node(''));
    await expect.poll(() => claim.mock.calls).toHaveLength(1);
    world.signal('SIGTERM');
    expect(await ran).toMatchObject({ code: 143, stderr: '' });
  });
});

describe('conditional writes', () => {
  const written = { key: 'k', ttl: 60, version: '"2"', fence: 5 };

  test('put supports --if-absent and --if-match, but not both', async () => {
    const create = vi.fn(async () => written);
    const replace = vi.fn(async () => undefined);
    const client = { create, replace } as unknown as Partial<Repram>;
    expect(await run({ client }, 'put', 'k', 'v', '--if-absent', '--ttl', '1m')).toMatchObject({ stdout: 'stored\n' });
    expect(create).toHaveBeenCalledWith('k', Buffer.from('v'), { ttl: 60 });
    const cut = await run({ client }, 'put', 'k', 'v', '--if-absent', '--ttl', '2m');
    expect(cut.stderr).toContain('the node lowered the TTL from 120 s to 60 s');
    const { stdout } = await run({ client }, 'put', 'k', 'v', '--if-absent', '--json');
    expect(JSON.parse(stdout)).toEqual({ key: 'k', size: 1, outcome: 'stored', ttl: 60, etag: '"2"', fence: 5 });
    const refused = await run({ client }, 'put', 'k', 'v', '--if-match', '"1"');
    expect(refused).toMatchObject({
      code: 1,
      stdout: '',
      stderr: expect.stringContaining('no value with ETag "1"'),
    });
    const both = await run({ client }, 'put', 'k', 'v', '--if-match', '"1"', '--if-absent');
    expect(both).toMatchObject({ code: 2 });
  });

  test('put --ttl keep needs --if-match, and reports no changed TTL', async () => {
    const replace = vi.fn(async () => written);
    const client = { replace } as unknown as Partial<Repram>;
    const put = (...flags: string[]) => run({ client }, 'put', 'k', 'v', '--ttl', 'keep', ...flags);
    expect(await put('--if-match', '"1"')).toMatchObject({ code: 0, stdout: 'stored\n', stderr: '' });
    expect(replace).toHaveBeenCalledWith('k', Buffer.from('v'), { ttl: 'keep', etag: '"1"' });
    for (const refused of [await put(), await put('--if-absent')])
      expect(refused).toMatchObject({ code: 2, stderr: expect.stringContaining('needs --if-match'), calls: [] });
  });

  test('rm deletes a value, and fails if the key is missing', async () => {
    const remove = vi.fn(async (key: string) => key === 'k');
    const client = { delete: remove } as unknown as Partial<Repram>;
    expect(await run({ client }, 'rm', 'k', '--if-match', '"1"')).toMatchObject({ code: 0, stdout: 'deleted\n' });
    expect(remove).toHaveBeenCalledWith('k', { etag: '"1"' });
    expect(await run({ client }, 'rm', 'x')).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('key "x" not found'),
    });
    expect(remove).toHaveBeenCalledWith('x', {});
  });
});
