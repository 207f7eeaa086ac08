import { access, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest';
import { RepramError } from '../../../src/basics/error.js';
import type { StoppableNode } from '../../../src/cli/io.js';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { FakeWorld, run } from './harness.js';

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'repram-start-'));
});
afterAll(() => rm(directory, { recursive: true }));
afterEach(() => void vi.useRealTimers());

/** A promise that the test settles. */
class Deferred {
  resolve: () => void = () => undefined;
  reject: (error: Error) => void = () => undefined;
  readonly promise: Promise<void> = new Promise((resolve, reject) => {
    this.resolve = resolve;
    this.reject = reject;
  });
}

/** Starts a node, stops it immediately, and returns its configuration. */
async function configStartedWith(env: Readonly<Record<string, string>>, ...args: string[]): Promise<NodeConfig> {
  let started: NodeConfig | undefined;
  const world = new FakeWorld({
    env,
    startNode: async (config) => {
      started = config;
      queueMicrotask(() => world.signal('SIGTERM'));
      return { stop: () => Promise.resolve() };
    },
  });
  const ran = await world.run(...args);
  if (started === undefined) throw new Error(ran.stderr);
  return started;
}

test('stops a node that refuses to run, and exits with its reason', async () => {
  let stops = 0;
  const refused = Promise.resolve(new RepramError('NO_ROOT_LIST', 'EXPIRED: the cached root list expired'));
  const stop = async (): Promise<void> => void stops++;
  const ran = await run({ startNode: async () => ({ refused, stop }) });
  expect([ran.code, stops]).toEqual([69, 1]);
  expect(ran.stderr).toContain('EXPIRED: the cached root list expired');
});

test('exits with 75 if the node could not hand over all its values', async () => {
  const stopped = async (leftBehind: number): Promise<number> => {
    const world = new FakeWorld({
      startNode: async () => {
        queueMicrotask(() => world.signal('SIGTERM'));
        return { stop: () => Promise.resolve(), leftBehind };
      },
    });
    return (await world.run()).code;
  };
  expect([await stopped(0), await stopped(3)]).toEqual([0, 75]);
});

test('uses the same exit codes if the node stops without a signal', async () => {
  const ended = async (leftBehind: number, stop: () => Promise<void>): Promise<number> => {
    const { code } = await run({ startNode: async () => ({ stop, stopped: Promise.resolve(), leftBehind }) });
    return code;
  };
  const stopped = (): Promise<void> => Promise.resolve();
  const failed = (): Promise<void> => Promise.reject(new Error('stuck'));
  expect([await ended(0, stopped), await ended(3, stopped), await ended(0, failed)]).toEqual([0, 75, 1]);
});

describe('flags', () => {
  test('start a node with or without the start command', async () => {
    for (const command of [[], ['start']]) {
      expect(await configStartedWith({}, ...command, '--http-port', '0')).toMatchObject({ httpPort: 0 });
    }
  });

  test.each([
    [['--trust-proxy'], true],
    [['--trust-proxy', 'true'], true],
    [['--trust-proxy', 'false'], false],
    [['--trust-proxy=no'], false],
    [['--no-trust-proxy'], false],
    [['--trust-proxy', '--http-port', '0'], true],
  ])('%j set a boolean to %j, overriding the environment', async (args, expected) => {
    const env = { REPRAM_TRUST_PROXY: String(!expected) };
    expect((await configStartedWith(env, ...args)).trustProxy).toBe(expected);
  });

  test('--no-page is a flag in its own right, not a negation', async () => {
    expect((await configStartedWith({})).noPage).toBe(false);
    expect((await configStartedWith({}, '--no-page')).noPage).toBe(true);
    expect((await configStartedWith({ REPRAM_NO_PAGE: '1' })).noPage).toBe(true);
  });

  test('a repeated list flag accumulates', async () => {
    const { peers } = await configStartedWith({}, '--peers', 'localhost:1,[::1]:2', '--peers', '127.0.0.1:3');
    expect(peers.map(({ port }) => port)).toEqual([1, 2, 3]);
  });

  test('--config and --cluster-secret-file read real files', async () => {
    const config = join(directory, 'r.toml');
    const secret = join(directory, 'secret');
    await writeFile(config, 'replication = 5\n');
    await writeFile(secret, 's3cret\n');
    const started = await configStartedWith({}, '--config', config, '--cluster-secret-file', secret);
    expect(started).toMatchObject({ replication: 5, clusterSecrets: ['s3cret'] });
  });
});

describe('a bad configuration', () => {
  test('exits with 78, lists every problem and starts nothing', async () => {
    const ran = await run(
      { env: { REPRAM_NETWORK: 'x', REPRAM_HTPP_PORT: '1' } },
      '--http-port',
      'x',
      '--cluster-secret=hunter2',
    );
    expect(ran).toMatchObject({ code: 78, stdout: '' });
    expect(ran.stderr.trimEnd().split('\n')).toEqual([
      expect.stringContaining('warning: ignoring unknown variable REPRAM_HTPP_PORT'),
      expect.stringContaining('--cluster-secret: secrets cannot be passed as flags'),
      expect.stringContaining('REPRAM_NETWORK: invalid value "x"'),
      expect.stringContaining('--http-port: invalid value "x"'),
    ]);
    expect(ran.stderr).not.toContain('hunter2');
  });
});

describe('--print-config', () => {
  test('prints values with their origin and starts nothing', async () => {
    const ran = await run({ env: { REPRAM_WRITE_TIMEOUT: '2' } }, '--print-config', '--http-port', '0');
    expect([ran.code, ran.stderr]).toEqual([0, '']);
    expect(ran.stdout).toContain('http-port\t0\t--http-port\n');
    expect(ran.stdout).toContain('write-timeout\t2s\tREPRAM_WRITE_TIMEOUT\n');
    expect(ran.stdout).toContain('enclave\tdefault\tdefault\n');
  });

  test('prints a table on a terminal, and an object with --json', async () => {
    expect((await run({ tty: true }, '--print-config')).stdout).toMatch(/^OPTION +VALUE +SOURCE\n/);
    const json = JSON.parse((await run({}, 'start', '--print-config', '--json', '--peers', 'localhost:1')).stdout);
    expect(json).toMatchObject({
      http_port: { value: 8080, source: 'default' },
      peers: { value: 'localhost:1', source: '--peers' },
      trust_proxy: { value: false, source: 'default' },
      ping_timeout: { value: '500ms', source: 'profile lan' },
      node_id: { value: null, source: 'default' },
    });
  });

  test.each<[string, Readonly<Record<string, string>>, string | RegExp]>([
    ['a file without tokens', { REPRAM_CLIENT_TOKENS_FILE: 'comment', REPRAM_CLUSTER_SECRET: 's' }, 'no tokens found'],
    [
      'an invalid certificate',
      { REPRAM_TLS_CERT_FILE: 'comment', REPRAM_TLS_KEY_FILE: 'comment' },
      'no PEM certificate',
    ],
    ['an invalid join token', { REPRAM_JOIN_TOKEN: 'x', REPRAM_CLUSTER_SECRET: 's' }, 'the join token is malformed'],
    [
      'an invalid public key',
      { REPRAM_OMEGA_FILE: 'comment', REPRAM_OMEGA_PUBKEY: Buffer.alloc(32, 0xff).toString('base64') },
      'is not an Ed25519 key',
    ],
    ['a data directory that is a file', { REPRAM_DATA_DIR: 'comment' }, /cannot write to --data-dir ".*" \(ENOTDIR\)/],
  ])('runs the same checks as a start: %s', async (_, names, message) => {
    await writeFile(join(directory, 'comment'), '# no content\n');
    const env = Object.fromEntries(
      Object.entries(names).map(([name, value]) => [name, value === 'comment' ? join(directory, value) : value]),
    );
    expect(await run({ env }, '--print-config')).toMatchObject({
      code: 78,
      stdout: '',
      stderr: typeof message === 'string' ? expect.stringContaining(message) : expect.stringMatching(message),
    });
  });

  test('does not create the data directory', async () => {
    const path = join(directory, 'data');
    expect((await run({}, '--print-config', '--data-dir', path)).code).toBe(0);
    await expect(access(path)).rejects.toThrow('ENOENT');
  });
});

describe('a node that fails to start', () => {
  test.each([
    [new RepramError('CANNOT_BIND', 'port 8080 is taken'), 69, 'repram-node: port 8080 is taken\n'],
    ['a string', 1, 'repram-node: internal error: a string\n'],
  ])('with %s exits with %i and a one-line message', async (error, code, stderr) => {
    expect(await run({ startNode: () => Promise.reject(error) })).toMatchObject({ code, stderr, stdout: '' });
  });

  test.each([
    ['EADDRINUSE', '10.0.0.1', '--http-port'],
    ['EACCES', '10.0.0.1', '--http-port'],
    ['EADDRNOTAVAIL', '10.0.0.1', '--host'],
    ['ENOTFOUND', 'nowhere', '--host'],
    ['EAI_AGAIN', 'nowhere', '--host'],
    ['EINVAL', 'fe80::1', '--host'],
    ['EMFILE', '10.0.0.1', undefined],
    ['EINVAL', undefined, undefined],
  ])('with %s on the host %s advises to change %s', async (code, host, flag) => {
    const error = new RepramError('CANNOT_BIND', 'cannot bind', { meta: { port: 80, host, code } });
    const { stderr } = await run({ startNode: () => Promise.reject(error) });
    expect(/--[\w-]+/.exec(stderr)?.[0]).toBe(flag);
  });
});

test('prints a stack trace for an internal error', async () => {
  const { code, stderr } = await run({ startNode: () => Promise.reject(new TypeError('oops\u001b')) });
  expect(code).toBe(1);
  expect(stderr).toMatch(/^repram-node: internal error: TypeError: oops\\x1b\n {4}at .*start\.test\.ts:\d+:\d+\)?\n/);
});

describe('signals', () => {
  interface Running {
    readonly world: FakeWorld;
    readonly ended: Promise<{ code: number; stderr: string }>;
    readonly stopping: Promise<void>;
    readonly finishStop: (error?: Error) => void;
  }

  async function startRunning(): Promise<Running> {
    const started = new Deferred();
    const stopping = new Deferred();
    const stopped = new Deferred();
    const node: StoppableNode = {
      stop: () => {
        stopping.resolve();
        return stopped.promise;
      },
    };
    const world = new FakeWorld({
      startNode: async () => {
        started.resolve();
        return node;
      },
    });
    const ended = world.run('--drain-timeout', '3s');
    await started.promise;
    const finishStop = (error?: Error): void => (error === undefined ? stopped.resolve() : stopped.reject(error));
    return { world, ended, stopping: stopping.promise, finishStop };
  }

  test.each(['SIGTERM', 'SIGINT'] as const)('the first %s drains the node and exits with 0', async (signal) => {
    const { world, ended, stopping, finishStop } = await startRunning();
    world.signal(signal);
    await stopping;
    expect(world.exits).toEqual([]);
    finishStop();
    expect(await ended).toMatchObject({ code: 0 });
  });

  test.each([
    ['SIGTERM', 'SIGINT', 130],
    ['SIGINT', 'SIGTERM', 143],
    ['SIGINT', 'SIGINT', 130],
  ] as const)('%s followed by %s exits immediately with %i', async (first, second, code) => {
    const { world, ended, stopping, finishStop } = await startRunning();
    world.signal(first);
    await stopping;
    world.signal(second);
    expect(world.exits).toEqual([code]);
    finishStop();
    await ended;
  });

  test('a signal during startup stops the node once it has started', async () => {
    const stop = vi.fn(() => Promise.resolve());
    const world = new FakeWorld({
      startNode: async () => {
        world.signal('SIGTERM');
        await Promise.resolve();
        return { stop };
      },
    });
    expect(await world.run()).toMatchObject({ code: 0 });
    expect(stop).toHaveBeenCalledOnce();
  });

  test('a failed stop exits with 1', async () => {
    const { world, ended, finishStop } = await startRunning();
    world.signal('SIGTERM');
    finishStop(new Error('stuck'));
    expect(await ended).toMatchObject({ code: 1, stderr: expect.stringContaining('stuck') });
  });

  test('a hanging stop forces an exit after the drain timeout plus a grace period', async () => {
    vi.useFakeTimers();
    const { world, ended, stopping, finishStop } = await startRunning();
    world.signal('SIGTERM');
    await stopping;
    vi.advanceTimersByTime(4999);
    expect(world.exits).toEqual([]);
    vi.advanceTimersByTime(1);
    expect(world.exits).toEqual([1]);
    finishStop();
    await ended;
  });
});
