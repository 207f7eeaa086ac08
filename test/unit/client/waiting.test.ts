import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { connect, type Repram } from '../../../src/client/index.js';
import {
  answerCallsWith,
  answerWith,
  asked,
  type FetchCall,
  hang,
  type Script,
  skipClusterChoice,
  unreached,
  useScriptedFetch,
} from './scripted-fetch.js';

useScriptedFetch();

const HEADERS = { etag: '"1"', 'x-original-ttl': '300', 'x-remaining-ttl': '300', 'x-fencing-number': '1' };
const TASK = { id: 'k', value: 'x', attempts: 1, max_attempts: 3, fence: 1, lease: 300, waited_ms: 0 };

const NOT_REACHABLE = expect.stringContaining('NotReachable');

const isLongPoll = ({ path }: FetchCall) => /wait=(?![01]ms)/.test(path);

/** A node on which nothing has come yet. */
const empty: Script = (call) => {
  if (isLongPoll(call)) return hang(call);
  if (call.method === 'PUT') return new Response('', { status: 412 });
  if (call.path.endsWith('quorum')) return new Response('other', { headers: HEADERS });
  if (call.path.startsWith('/v1/data')) return new Response(null, { status: 404 });
  return Response.json({ turn: false, task: call.path.includes('/task') ? { state: 'running' } : null });
};

const ready: Script = ({ method, path }) => {
  if (path.startsWith('/v1/data/lock') && method === 'GET') return new Response(null, { status: 404 });
  const json = { turn: true, task: { ...TASK, state: 'done' } };
  return Response.json(json, { status: method === 'PUT' ? 201 : 200, headers: HEADERS });
};

const WAITS = Object.entries<(client: Repram, name?: string) => Promise<unknown>>({
  'a value': (client, name = '') => client.wait(`k${name}`, { for: '5m' }),
  'a claim': (client, name = '') => client.claim(`lock${name}`, { wait: '5m' }),
  'a task': (client, name = '') => client.queue(`q${name}`).take({ wait: '5m' }),
  'an outcome': (client, name = '') => client.queue('q').wait(`k${name}`, { for: '5m' }),
});

const FAULTS = Object.entries<Script>({
  'a restart': unreached,
  'a 504': () => new Response('No majority', { status: 504 }),
  'a 503': () => new Response('Busy', { status: 503 }),
});

/** Returns a function that advances the clock, and says how the call has ended. */
function follow(call: Promise<unknown>): (ms: number) => Promise<string> {
  let state = 'waiting';
  void call
    .then((result) => (result ? 'came' : 'timed out'), String)
    .then((end) => {
      state = end;
    });
  return (ms) => vi.advanceTimersByTimeAsync(ms).then(() => state);
}

describe.each(WAITS)('a wait for %s', (_, wait) => {
  test('leaves two frozen nodes within 1.5 s', async () => {
    answerWith(empty);
    const stateAfter = follow(wait(connect(['a', 'b', 'c'])));
    expect(await stateAfter(3000)).toBe('waiting');
    answerWith((call) => (call.host === 'c:8080' ? ready(call) : hang(call)));
    expect(await stateAfter(1500)).toBe('came');
  });

  test.each(FAULTS)('survives %s that outlasts the timeout', async (_, fault) => {
    const client = connect('a', { timeout: 5 });
    answerWith(empty);
    await client.get('k');
    answerWith(fault);
    const stateAfter = follow(wait(client));
    expect(await stateAfter(20_000)).toBe('waiting');
    answerWith(ready);
    expect(await stateAfter(1500)).toBe('came');
  });

  test('fails at its deadline if the client never reaches a node', async () => {
    const stateAfter = follow(wait(connect('a', { onWarning() {} })));
    expect([await stateAfter(299_000), await stateAfter(1100)]).toEqual(['waiting', NOT_REACHABLE]);
  });

  test('gets its result while other waits occupy all sockets', async () => {
    // The other locks read as unchanged. After a 404, their waits would try many times a second.
    const crowded: Script = (call) =>
      call.method === 'GET' && /lock-\d+$/.test(call.path) ? new Response(null, { status: 304 }) : empty(call);
    answerWith(crowded);
    const client = connect('a');
    for (let i = 0; i < 100; i++) follow(wait(client, `-${i}`));
    await vi.advanceTimersByTimeAsync(100);
    const stateAfter = follow(wait(client, '-last'));
    expect(await stateAfter(3000)).toBe('waiting');
    expect(asked.filter(isLongPoll)).toHaveLength(64);
    answerWith((call) => (call.path.includes('-last') ? ready(call) : crowded(call)));
    expect(await stateAfter(1100)).toBe('came');
  });
});

describe.each(
  Object.entries<(client: Repram) => Promise<unknown>>({
    keep: (client) => client.keep('k', 'x'),
    watch: (client) => client.watch('k', { existing: true }).next(),
    take: (client) => client.queue('q').take(),
    claim: (client) => client.claim('lock'),
    wait: (client) => client.wait('k'),
  }),
)('before the first contact, %s', (_, call) => {
  const listed = { key: 'k', size: 1, original_ttl: 300, remaining_ttl: 300, etag: '"1"' };
  const event = JSON.stringify({ id: 1, kind: 'written', ...listed });

  test.each([['a'], ['a', 'b']])('keeps trying, and warns once', async (...urls) => {
    const onWarning = vi.fn();
    const stateAfter = follow(call(connect(urls, { onWarning })));
    expect(await stateAfter(20_000)).toBe('waiting');
    expect(onWarning.mock.calls).toEqual([[expect.stringContaining('still trying: cannot reach http://')]]);
    answerWith((asked) => (asked.path.startsWith('/v1/watch') ? new Response(`data: ${event}\n\n`) : ready(asked)));
    expect(await stateAfter(2100)).toBe('came');
  });

  test('fails within the timeout', async () => {
    const stateAfter = follow(call(connect('a', { onWarning() {} })));
    expect([await stateAfter(27_000), await stateAfter(3000)]).toEqual(['waiting', NOT_REACHABLE]);
  });
});

const unconfirmed: Script = ({ method }) =>
  new Response('', { status: method === 'PUT' ? 202 : 404, headers: HEADERS });
const noMajority: Script = () => new Response('No majority', { status: 504 });

describe.each(
  Object.entries<(client: Repram) => Promise<unknown>>({
    keep: (client) => client.keep('k', 'x'),
    claim: (client) => client.claim('lock'),
    wait: (client) => client.wait('k'),
    'a wait for an outcome': (client) => client.queue('q').wait('k'),
  }),
)('%s without a deadline', (_, call) => {
  test.each(
    Object.entries<Script>({
      silence: hang,
      'a 504': noMajority,
      'a 503': () => new Response('Busy', { status: 503 }),
    }),
  )('outlasts %s at its start', async (_, stall) => {
    const client = connect('a', { onWarning() {} });
    onTestFinished(() => client.close());
    answerWith(empty);
    await client.get('k');
    answerWith(stall);
    const stateAfter = follow(call(client));
    expect(await stateAfter(120_000)).toBe('waiting');
    answerWith(ready);
    expect(await stateAfter(60_000)).toBe('came');
  });

  test('fails if its only URL has always been silent', async () => {
    answerWith(hang);
    expect(await follow(call(connect('a', { onWarning() {} })))(45_000)).toMatch(/NotReachable|Unconfirmed/);
  });
});

test('keep repeats an unconfirmed first write, warns once, and leaves nothing behind if it is aborted', async () => {
  const onWarning = vi.fn();
  const abort = new AbortController();
  answerWith(unconfirmed);
  const stateAfter = follow(connect('a', { onWarning }).keep('k', 'x', { signal: abort.signal }));
  expect([await stateAfter(20_000), onWarning.mock.calls.length]).toEqual(['waiting', 0]);
  expect([await stateAfter(40_000), onWarning.mock.calls.length]).toEqual(['waiting', 1]);
  abort.abort('enough');
  const count = asked.length;
  expect([await stateAfter(600_000), asked.length, vi.getTimerCount()]).toEqual(['enough', count, 0]);
});

describe('a claim that was taken during a stall', () => {
  const taken: Script = (call) =>
    call.method === 'PUT' ? new Response('', { status: 412, headers: HEADERS }) : empty(call);

  /** The node rejects a repeat of the write, and can't say who holds the claim. Then it recovers. */
  async function takeUnnoticed(signal?: AbortSignal) {
    let text: FetchCall['body'];
    answerWith((call) => {
      if (call.method === 'PUT') text = call.body;
      return call.path.endsWith('quorum') ? new Response('Busy', { status: 503 }) : taken(call);
    });
    const stateAfter = follow(connect('a').claim('lock', { signal }));
    await stateAfter(100);
    answerWith((call) => {
      if (call.path.endsWith('quorum')) return new Response(text, { headers: HEADERS });
      if (call.method === 'DELETE') return new Response('', { status: call.headers['if-match'] === '"1"' ? 200 : 412 });
      return call.headers['if-match'] ? ready(call) : taken(call);
    });
    return stateAfter;
  }

  test("doesn't wait in line behind itself", async () => {
    const stateAfter = await takeUnnoticed();
    expect(await stateAfter(1100)).toBe('came');
  });

  test('is released if the call is aborted', async () => {
    const abort = new AbortController();
    const stateAfter = await takeUnnoticed(abort.signal);
    abort.abort('enough');
    expect([await stateAfter(1100), asked.at(-1)]).toMatchObject([
      'enough',
      { method: 'DELETE', headers: { 'if-match': '"1"' } },
    ]);
  });
});

describe('a claim that ends while the nodes are stalled', () => {
  /** The node accepts the write without answering, and shows it only after another vote. */
  function stallAfterWrite() {
    const node = { answers: (_: FetchCall) => false, text: undefined as FetchCall['body'], isDecided: false };
    const read = () =>
      node.isDecided ? new Response(node.text, { headers: HEADERS }) : new Response(null, { status: 404 });
    answerCallsWith((call) => {
      if (call.method === 'PUT') node.text = call.body;
      if (!node.answers(call)) return hang(call);
      if (call.method === 'GET') return read();
      node.isDecided = true;
      if (call.headers['if-match'] !== HEADERS.etag) return new Response('', { status: 412, headers: HEADERS });
      node.text = undefined;
      return new Response('');
    });
    return node;
  }

  test.each([
    ['its wait ends', { wait: 1 }, expect.stringContaining('OutcomeUnknown')],
    ['it tries once', { wait: 0 }, expect.stringContaining('OutcomeUnknown')],
    ['it is aborted', {}, 'enough'],
  ])('frees its lock when they are back, if %s', async (_, options, end) => {
    const node = stallAfterWrite();
    const abort = new AbortController();
    const stateAfter = follow(connect('a').claim('lock', { ttl: 300, signal: abort.signal, ...options }));
    await stateAfter(100);
    if (end === 'enough') abort.abort(end);
    expect([await stateAfter(120_000), node.text]).toEqual([end, expect.stringContaining('holder')]);
    node.answers = () => true;
    await stateAfter(7000);
    expect(node.text).toBeUndefined();
  });

  test('frees its lock before close() resolves', async () => {
    const node = stallAfterWrite();
    const client = connect('a');
    const textAfterClose = client.claim('lock', { ttl: 300, wait: 0 }).catch(async () => {
      await client.close();
      return node.text;
    });
    await vi.advanceTimersByTimeAsync(100);
    expect(node.text).toContain('holder');
    node.answers = ({ method }) => method !== 'PUT';
    await vi.advanceTimersByTimeAsync(120_000);
    expect(await textAfterClose).toBeUndefined();
  });

  test.each(['the TTL has passed', 'the client is closed'])('stops trying once %s', async (why) => {
    stallAfterWrite();
    const client = connect('a');
    const isClosed = why.endsWith('closed');
    const stateAfter = follow(client.claim('lock', { ttl: isClosed ? 3000 : 15, wait: 0 }));
    await stateAfter(70_000);
    if (isClosed) await client.close();
    await stateAfter(20_000);
    const count = asked.length;
    await stateAfter(60_000);
    expect(asked).toHaveLength(count);
  });
});

test.each(
  Object.entries<(client: Repram) => Promise<unknown>>({
    'a value': (client) => client.wait('k', { for: 1 }),
    'a claim': (client) => client.claim('lock', { wait: 1 }),
    'a task': (client) => client.queue('q').take({ wait: 1 }),
    'an outcome': (client) => client.queue('q').wait('k', { for: 1 }),
  }),
)('without a majority, a wait for %s fails at its deadline, and sends nothing more', async (_, wait) => {
  const headers = { 'retry-after': '1', 'x-repram-cut-off': 'true' };
  answerCallsWith(() => new Response('No majority', { status: 503, headers }));
  const stateAfter = follow(wait(connect('a')));
  expect([await stateAfter(900), await stateAfter(200)]).toEqual(['waiting', expect.stringContaining('Busy')]);
  const count = asked.length;
  await stateAfter(60_000);
  expect(asked).toHaveLength(count);
});

const MARK = { 'x-repram-cut-off': 'true' };
const refuse = () => new Response('No majority', { status: 503, headers: { ...MARK, 'retry-after': '1' } });
const delayed = (ms: number, answer: () => Response | Promise<Response>) =>
  new Promise((resolve) => setTimeout(resolve, ms)).then(answer);

describe('while the peers of its node are frozen', () => {
  const isHealth = ({ path }: FetchCall) => path === '/v1/health';
  const releases = () => asked.filter(({ path }) => path.includes('/release'));

  /** The node marks its answers, and holds the first call for 10 s. */
  function holdFirst(others: Script): void {
    let calls = 0;
    answerWith((call) => {
      if (isHealth(call)) return Response.json({}, { headers: MARK });
      return calls++ === 0 ? Promise.race([hang(call), delayed(10_000, () => ready(call))]) : others(call);
    });
  }

  describe.each<[string, (client: Repram) => Promise<unknown>, string]>([
    ['a value', (client) => client.wait('k', { for: 1 }), 'Busy'],
    ['a task', (client) => client.queue('q').take({ wait: 1 }), 'OutcomeUnknown'],
    ['an outcome', (client) => client.queue('q').wait('k', { for: 1 }), 'Busy'],
  ])('a wait for %s', (_, wait, error) => {
    test('fails a second after its deadline', async () => {
      holdFirst(refuse);
      const stateAfter = follow(wait(connect('a')));
      expect([await stateAfter(1900), await stateAfter(200)]).toEqual(['waiting', expect.stringContaining(error)]);
    });

    test.each([[['a']], [['a', 'b', 'c']], [['c', 'b', 'a']]])(
      'ends at most 4 s late if the node holds every read too, with the URLs %j',
      async (urls) => {
        skipClusterChoice();
        answerWith((call) =>
          call.host === 'a:8080' && isHealth(call) ? Response.json({}, { headers: MARK }) : hang(call),
        );
        expect(await follow(wait(connect(urls)))(5000)).toMatch(new RegExp(`^${error}.*no majority`));
      },
    );

    test('goes on if the mark disappears while the read is held', async () => {
      answerWith((call) => {
        if (isHealth(call)) return Response.json({}, { headers: call.ms < 3200 ? MARK : {} });
        return delayed(8000, () => ready(call));
      });
      expect(await follow(wait(connect('a')))(9000)).toBe('came');
    });

    test('goes on if a node that pauses needs 3 s for the read', async () => {
      answerWith((call) => {
        if (isHealth(call)) return delayed(700, () => Response.json({}, { headers: MARK }));
        return delayed(call.ms < 1000 ? 8000 : 3000, () => ready(call));
      });
      expect(await follow(wait(connect('a')))(10_000)).toBe('came');
    });

    test('goes on if the node can still read from a majority', async () => {
      holdFirst(ready);
      expect(await follow(wait(connect('a')))(11_000)).toBe('came');
    });
  });

  test('a take that has given up releases its task once the peers are back', async () => {
    holdFirst(refuse);
    await follow(connect('a').queue('q').take({ wait: 1 }))(25_000);
    const leaseId = /lease_id=[\w-]+/.exec(asked.map(({ path }) => path).join())?.[0];
    const refused = releases().length;
    answerWith(ready);
    await vi.advanceTimersByTimeAsync(60_000);
    expect(releases().slice(refused)).toMatchObject([{ path: `/v1/queues/q/release?${leaseId}` }]);
  });

  test('so does a take without a wait, whose outcome is unknown', async () => {
    answerWith(({ path }) => (path.includes('/take') ? new Response('Unknown', { status: 504 }) : refuse()));
    const stateAfter = follow(connect('a', { timeout: 2 }).queue('q').take({ wait: 0 }));
    expect(await stateAfter(20_000)).toContain('OutcomeUnknown');
    const refused = releases().length;
    answerWith(ready);
    await vi.advanceTimersByTimeAsync(60_000);
    expect(releases().slice(refused)).toHaveLength(1);
  });

  test('a take that has failed waits no longer for its release, and keeps its doubt', async () => {
    let takes = 0;
    answerWith((call) => {
      if (isHealth(call)) return Response.json({}, { headers: MARK });
      if (!call.path.includes('/take')) return hang(call);
      if (takes++ === 0) return delayed(2500, noMajority);
      return new Response('Nothing was changed: bad request', { status: 400 });
    });
    const state = await follow(connect('a').queue('q').take({ wait: 1 }))(4000);
    expect(state).toMatch(/^OutcomeUnknown/);
    expect(state).not.toContain('Nothing was changed');
    expect(releases()).toHaveLength(1);
  });

  test('the shared check outlasts the wait that started it', async () => {
    answerWith((call) => (isHealth(call) ? Response.json({}, { headers: MARK }) : hang(call)));
    const client = connect('a');
    const abort = new AbortController();
    follow(client.wait('first', { for: 1, signal: abort.signal }));
    const stateAfter = follow(client.wait('second', { for: 1 }));
    await stateAfter(3000);
    abort.abort();
    expect(await stateAfter(600)).toContain('no majority');
  });

  test('waits share one check', async () => {
    answerWith((call) => (isHealth(call) ? Response.json({}, { headers: MARK }) : hang(call)));
    const client = connect('a');
    for (let i = 0; i < 5; i++) follow(client.wait(`k${i}`, { for: 1 }));
    await vi.advanceTimersByTimeAsync(2500);
    expect(asked.filter(({ method }) => method === 'HEAD')).toHaveLength(1);
    await client.close();
  });
});

describe('a claim that overruns its wait', () => {
  const writes = () => asked.filter(({ method }) => method === 'PUT');

  /** Node `a` marks its answers, and holds each write for 5 s. The other nodes answer like `others`. */
  function markedNode(write: Script, read: Script = refuse, others: Script = unreached): void {
    answerWith((call) => {
      if (call.host !== 'a:8080') return others(call);
      if (call.path === '/v1/health') return Response.json({}, { headers: MARK });
      return call.method === 'PUT' ? delayed(5000, () => write(call)) : read(call);
    });
  }

  test.each([
    ['is refused', refuse, ['a']],
    ['is in doubt', noMajority, ['a']],
    ['is in doubt, and the other nodes are gone', noMajority, ['a', 'b', 'c']],
  ])('fails a second later without a majority, if its write %s', async (_, write, urls) => {
    markedNode(write);
    const stateAfter = follow(connect(urls).claim('lock', { wait: 1 }));
    expect([await stateAfter(1900), await stateAfter(200)]).toEqual([
      'waiting',
      expect.stringContaining('no majority'),
    ]);
    await stateAfter(60_000);
    expect(writes()).toHaveLength(1);
  });

  test('ends at most 4 s late if its node holds every read too, and the others are frozen', async () => {
    skipClusterChoice();
    markedNode(refuse, hang, hang);
    expect(await follow(connect(['a', 'b', 'c']).claim('lock', { wait: 1 }))(4900)).toMatch(/^OutcomeUnknown/);
  });

  test('releases the lock before close() resolves, if its write succeeds after all', async () => {
    markedNode(ready, (call) => (call.method === 'HEAD' ? refuse() : ready(call)));
    const client = connect('a');
    const failed = client.claim('lock', { wait: 1 }).catch(() => client.close().then(() => asked.at(-1)));
    await vi.advanceTimersByTimeAsync(6000);
    expect(await failed).toMatchObject({ method: 'DELETE', headers: { 'if-match': HEADERS.etag } });
  });

  test('succeeds on a node that is only stalling', async () => {
    markedNode(ready, () => new Response(null, { status: 404, headers: MARK }));
    expect(await follow(connect('a').claim('lock', { wait: '1ms' }))(5100)).toBe('came');
  });

  test('succeeds on another node that has a majority', async () => {
    skipClusterChoice();
    markedNode(noMajority, refuse, (call) => (call.method === 'PUT' ? delayed(4000, () => ready(call)) : ready(call)));
    expect(await follow(connect(['a', 'b']).claim('lock', { wait: '1ms' }))(10_000)).toBe('came');
    expect(writes().map(({ host }) => host)).toEqual(['b:8080']);
  });
});

test('a claim is released when its node is back from a restart', async () => {
  answerWith(ready);
  const claim = await connect('a').claim('lock');
  answerWith(unreached);
  const stateAfter = follow(claim.release().then(() => asked.at(-1)?.method === 'DELETE'));
  expect(await stateAfter(3000)).toBe('waiting');
  answerWith(ready);
  expect(await stateAfter(300)).toBe('came');
});

test('a wait without a deadline fails if it cannot start within the timeout', async () => {
  const client = connect('a');
  answerWith(empty);
  await client.get('k');
  answerWith(unreached);
  const stateAfter = follow(client.claim('lock'));
  expect([await stateAfter(25_000), await stateAfter(5000)]).toEqual([
    'waiting',
    expect.stringContaining('NotReachable'),
  ]);
});

test('many waits share their pings, and an idle client sends nothing', async () => {
  skipClusterChoice();
  const client = connect(['a', 'b']);
  const abort = new AbortController();
  onTestFinished(() => client.close());
  answerWith(empty);
  for (let i = 0; i < 20; i++) follow(client.wait(`k${i}`, { signal: abort.signal }));
  await vi.advanceTimersByTimeAsync(5000);
  abort.abort();
  await vi.advanceTimersByTimeAsync(60_000);
  expect([
    asked
      .filter(({ path }) => path === '/v1/health')
      .map(({ host }) => host[0])
      .join(''),
    vi.getTimerCount(),
  ]).toEqual(['abaaaaaaaaa', 0]);
});

test('each call gives the only node ten seconds', async () => {
  const client = connect('a');
  answerWith(hang);
  expect(await follow(client.get('k'))(9000)).toBe('waiting');
  const stateAfter = follow(client.get('k'));
  expect([await stateAfter(9900), await stateAfter(100)]).toEqual([
    'waiting',
    expect.stringContaining('unresponsive for 10 s'),
  ]);
});

test('a wait without a deadline survives a long outage during its first long poll', async () => {
  const client = connect('a', { timeout: 5 });
  answerWith(empty);
  await client.get('k');
  const stateAfter = follow(client.queue('q').wait('k'));
  await stateAfter(6000);
  answerWith(unreached);
  expect(await stateAfter(60_000)).toBe('waiting');
  answerWith(ready);
  expect(await stateAfter(1000)).toBe('came');
});
