import { readFileSync } from 'node:fs';
import { describe, expect, test, vi } from 'vitest';
import { Turns } from '../../../src/client/calls/turns.js';
import { Liveness } from '../../../src/client/connection/liveness.js';
import { MajoritySearch } from '../../../src/client/connection/majority.js';
import type { Nodes } from '../../../src/client/connection/nodes.js';
import { connect, type Repram } from '../../../src/client/index.js';
import { answerWith, asked, skipClusterChoice, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

test('uses a fetch that was replaced after connect', async () => {
  const repram = connect('a');
  vi.stubGlobal('fetch', async () => new Response('mocked', { headers: { 'x-repram-node': '1.0.0' } }));
  expect(await repram.get('k')).toBe('mocked');
});

test('the public types avoid the generic Uint8Array of TypeScript 5.7', () => {
  const types = readFileSync(new URL('../../../src/client/types.ts', import.meta.url), 'utf8');
  expect(types.replace(/\/\*.*?\*\//gs, '')).not.toContain('Uint8Array<');
});

test.each([
  ['Workers', new Error('Network connection lost.')],
  ['Electron', new Error('net::ERR_CONNECTION_REFUSED')],
  ['Bun', Object.assign(new Error('Unable to connect'), { code: 'ConnectionRefused' })],
  ['a fetch that throws text', 'error sending request'],
])('a read fails over after a network failure as %s reports it', async (_, error) => {
  answerWith(({ host }) => (host === 'a:8080' ? Promise.reject(error) : new Response('x')));
  expect(await connect(['a', 'b']).get('k')).toBe('x');
});

describe('in Next.js', () => {
  const CALLS: Readonly<Record<string, (repram: Repram) => PromiseLike<unknown>>> = {
    get: (repram) => repram.get('k'),
    put: (repram) => repram.put('k', 'v'),
    create: (repram) => repram.create('k', 'v'),
    delete: (repram) => repram.delete('k'),
    update: (repram) => repram.update('k', () => 'v'),
    claim: (repram) => repram.claim('k', { wait: '1m' }),
    keep: (repram) => repram.keep('k', 'v'),
    wait: (repram) => repram.wait('k', { for: '1m' }),
    keys: (repram) => repram.keys(''),
    watch: (repram) => repram.watch('')[Symbol.asyncIterator]().next(),
  };

  describe.each([
    ['digest', 'DYNAMIC_SERVER_USAGE'],
    ['$$typeof', Symbol.for('react.postpone')],
  ])('an error from fetch that has %s', (mark, value) => {
    const interruption = Object.assign(new Error('this page is dynamic'), { [mark]: value });

    test.each(Object.keys(CALLS))('passes through %s, with no retry and no failover', async (name) => {
      skipClusterChoice();
      const repram = connect(['a', 'b']);
      answerWith(() => new Response('x'));
      await repram.get('earlier');
      answerWith(() => Promise.reject(interruption));
      await expect(CALLS[name]?.(repram)).rejects.toBe(interruption);
      answerWith(() => new Response('x'));
      await repram.get('later');
      expect(asked.map(({ host }) => host)).toEqual(['a:8080', 'a:8080', 'a:8080']);
    });
  });

  test('a busy client opens no session, even if it was created before fetch was patched', async () => {
    const Socket = vi.fn();
    vi.stubGlobal('WebSocket', Socket);
    const repram = connect('a');
    vi.stubGlobal(Symbol.for('next-patch'), true);
    answerWith(() => new Response('x'));
    await Promise.all(Array.from({ length: 20 }, () => repram.get('k')));
    expect(Socket).not.toHaveBeenCalled();
  });
});

describe('on Deno', () => {
  const failing = (error: Error) =>
    answerWith(({ host, method }) => {
      if (method === 'GET') return new Response('healthy');
      if (host === 'a:8080') throw error;
      return new Response('OK', { status: 201, headers: { etag: '"1"', 'x-fencing-number': '7' } });
    });
  const refused = 'error sending request for url (http://a/): client error (Connect): tcp connect error';

  test.each([new TypeError(refused), new TypeError('fetch failed', { cause: new Error(refused) })])(
    'a conditional write fails over if the connection was refused (%#)',
    async (error) => {
      failing(error);
      expect(await connect(['a', 'b']).create('k', 'v')).toMatchObject({ fence: 7 });
    },
  );

  test('a conditional write is repeated only after its deadline if the connection broke', async () => {
    failing(new TypeError('error sending request for url (http://a/): client error (SendRequest): connection closed'));
    const [created] = await Promise.all([connect(['a', 'b']).create('k', 'v'), vi.advanceTimersByTimeAsync(1000)]);
    expect(created).toMatchObject({ fence: 7 });
    expect(asked.find(({ host, method }) => host === 'b:8080' && method === 'PUT')?.ms).toBeGreaterThan(800);
  });
});

describe('on Cloudflare Workers, where the work of a finished request never completes', () => {
  const useWorkers = () => vi.stubGlobal('WebSocketPair', class {});
  const never = () => new Promise<never>(() => {});

  test('a busy client opens no session', async () => {
    useWorkers();
    const Socket = vi.fn();
    vi.stubGlobal('WebSocket', Socket);
    answerWith(() => new Response('x'));
    const repram = connect('a');
    await Promise.all(Array.from({ length: 20 }, () => repram.get('k')));
    expect(Socket).not.toHaveBeenCalled();
  });

  test('a call makes its own health check', async () => {
    useWorkers();
    const checkHealth = vi.fn(never);
    const liveness = new Liveness(checkHealth, undefined);
    liveness.watch({ onSilence: vi.fn() });
    await vi.advanceTimersByTimeAsync(500);
    // The first request ends, and its timers stop.
    vi.clearAllTimers();
    liveness.watch({ onSilence: vi.fn() });
    await vi.advanceTimersByTimeAsync(500);
    expect(checkHealth).toHaveBeenCalledTimes(2);
  });

  test('a call makes its own search for a majority', async () => {
    useWorkers();
    const search = new MajoritySearch(vi.fn().mockImplementationOnce(never).mockResolvedValue(true));
    void search.find(['b'], undefined);
    expect(await search.find(['b'], undefined)).toBe('b');
  });

  test("a claim doesn't queue behind another call", async () => {
    useWorkers();
    const turns = new Turns({ ask: async () => ({ status: 404 }) } as unknown as Nodes);
    const patience = { endMs: performance.now() + 1000, signal: undefined };
    void turns.take('k', never, patience);
    const taking = turns.take('k', vi.fn().mockResolvedValueOnce({}).mockResolvedValue({ taken: 'mine' }), patience);
    await vi.advanceTimersByTimeAsync(1000);
    expect(await taking).toBe('mine');
  });
});
