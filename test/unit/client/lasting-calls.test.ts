import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../../src/client/index.js';
import type { Change } from '../../../src/client/types.js';
import {
  answerWith as answerAllWith,
  asked,
  type FetchCall,
  hang,
  reset,
  type Script,
  unreached,
  useScriptedFetch,
} from './scripted-fetch.js';

useScriptedFetch();

const notFound = () => new Response(null, { status: 404 });
const found = (etag: string, body = 'x', remaining = 30, status = 200) =>
  new Response(body, { status, headers: { etag, 'x-original-ttl': '30', 'x-remaining-ttl': `${remaining}` } });
const isCheck = ({ path }: FetchCall) => path === '/v1/health';
const answerWith = (script: Script) => answerAllWith((call) => (isCheck(call) ? new Response('{}') : script(call)));
const paths = () => asked.filter((call) => !isCheck(call)).map(({ host, path }) => `${host[0]} ${path}`);

const READ = '/v1/data/k?current=true';

const later = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));

test('wait fails over to another node when the connection drops', async () => {
  const waiting = connect(['a', 'b']).wait('k');
  answerWith(({ host, path, ms }) => {
    if (path === READ) return notFound();
    if (host === 'a:8080') return reset();
    return ms < 20_000 ? later(20_000).then(notFound) : found('"2"', 'late');
  });
  await vi.advanceTimersByTimeAsync(20_000);
  expect((await waiting).text()).toBe('late');
  const first = READ;
  const wait = '/v1/data/k?current=true&wait=20s&failover=true';
  expect(paths()).toEqual([`a ${first}`, `a ${wait}`, `a ${wait}`, `b ${wait}`, `b ${wait}`]);
});

test('wait for a new version polls upstream nodes, and returns undefined on timeout', async () => {
  const after = { version: '2026-01-01T00:00:00.000Z' };
  const waiting = connect('a').wait('k', { after, for: '2500ms' });
  answerWith(() => new Response('x', { headers: { 'x-created-at': after.version } }));
  await vi.advanceTimersByTimeAsync(2500);
  expect(await waiting).toBeUndefined();
  expect(asked.map(({ ms }) => ms)).toEqual([0, 0, 1000, 2000, 2500]);
});

test('wait stops sending If-None-Match after a delete, because the node would answer immediately', async () => {
  const answers = [found('"1"'), notFound(), found('"2"', 'next')];
  answerWith(() => answers.shift() as Response);
  const waiting = connect('a').wait('k', { after: { version: '"1"' } });
  await vi.advanceTimersByTimeAsync(1000);
  expect((await waiting).text()).toBe('next');
  expect(asked.map(({ headers }) => headers['if-none-match'])).toEqual(['"1"', '"1"', undefined]);
});

test('wait throws if no node is reachable at the start or at the deadline', async () => {
  const repram = connect('a', { onWarning() {} });
  const failed = expect(repram.wait('k')).rejects.toThrow(/connection refused/);
  await Promise.all([failed, vi.advanceTimersByTimeAsync(30_000)]);
  answerWith(({ path, ms }) => (path === READ && ms === 30_000 ? notFound() : unreached()));
  const waiting = expect(repram.wait('k', { for: 1 })).rejects.toThrow(/connection refused/);
  await vi.advanceTimersByTimeAsync(1000);
  await waiting;
});

test('wait ends with a plain read if the node keeps rejecting waiting requests', async () => {
  answerWith(({ path }) =>
    path === READ ? notFound() : new Response('Too many wait', { status: 503, headers: { 'retry-after': '1' } }),
  );
  const waiting = expect(connect('a', { timeout: 5 }).wait('k', { for: 8 })).resolves.toBeUndefined();
  await vi.advanceTimersByTimeAsync(12_000);
  await waiting;
});

test('wait outlasts an outage that began before it', async () => {
  const noMajority = () => new Response('No majority', { status: 503, headers: { 'retry-after': '1' } });
  answerWith(({ ms }) => (ms < 100_000 ? noMajority() : found('"1"', 'back')));
  const waiting = connect('a').wait('k');
  await vi.advanceTimersByTimeAsync(102_000);
  expect((await waiting).text()).toBe('back');
});

test.each([0, '0s', 0.0004, 5e-7])('wait for %s reads once', async (left) => {
  const repram = connect('a');
  answerWith(() => found('"1"', 'there'));
  expect((await repram.wait('k', { for: left }))?.text()).toBe('there');
  expect(await repram.wait('k', { for: left, after: '"1"' })).toBeUndefined();
  answerWith(notFound);
  expect(await repram.wait('k', { for: left })).toBeUndefined();
  expect(paths()).toEqual(Array(3).fill(`a ${READ}`));
});

test.each([-1, Number.NaN, '', 'soon'])('wait rejects the duration %j', async (left) => {
  await expect(connect('a').wait('k', { for: left })).rejects.toThrow(/^option 'for' must be a duration/);
});

test('wait ends on time although nodes wait for whole seconds', async () => {
  answerWith((call) => (call.path.includes('wait=') ? hang(call) : notFound()));
  const waiting = connect('a').wait('k', { for: '200ms' });
  await vi.advanceTimersByTimeAsync(200);
  expect(asked.map(({ ms }) => ms)).toEqual([0, 0, 200]);
  expect(await waiting).toBeUndefined();
});

test('keep renews three times per TTL until stopped, and retries sooner after a failure', async () => {
  let count = 0;
  answerWith(({ ms }) => (ms === 10_000 ? unreached() : found('"1"', 'OK', 30, 201)));
  const presence = await connect('a').keep('k', () => ++count, { ttl: 30 });
  await vi.advanceTimersByTimeAsync(25_000);
  presence.stop();
  await vi.advanceTimersByTimeAsync(60_000);
  expect(asked.map(({ ms }) => ms)).toEqual([0, 10_000, 12_500, 22_500]);
  expect(count).toBe(4);
});

test('keep renews at once and carries on if the clock is set forward', async () => {
  answerWith(() => found('"1"', 'OK', 30, 201));
  const presence = await connect('a').keep('k', 'v', { ttl: 30 });
  const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 60_000);
  onTestFinished(() => now.mockRestore());
  await vi.advanceTimersByTimeAsync(11_000);
  expect(asked.map(({ ms }) => ms)).toEqual([0, 250, 10_250]);
  presence[Symbol.dispose]();
});

/** An event stream that either breaks after three seconds or stays open. */
function stream(call: FetchCall, events: readonly object[], end: 'breaks' | 'stays'): Response {
  const text = events.map((event) => `event: x\ndata: ${JSON.stringify(event)}\n\n`).join('');
  const body = new ReadableStream({
    start(controller) {
      controller.enqueue(new TextEncoder().encode(text));
      call.signal.addEventListener('abort', () => controller.error(call.signal.reason));
    },
    async pull(controller) {
      await later(3000);
      if (end === 'breaks') controller.error(new Error('broken'));
    },
  });
  return new Response(body);
}

const value = (key: string, etag: string, age = 0) => ({
  key,
  size: 1,
  original_ttl: 99,
  remaining_ttl: 99 - age,
  etag,
});
const written = (id: number, key: string, etag: string) => ({ id, kind: 'written', ...value(key, etag) });
const hello = (id: number) => ({ id, kind: 'hello' });

async function collect(changes: AsyncIterable<Change>, into: string[]): Promise<void> {
  for await (const change of changes) into.push(`${change.kind} ${change.key}`);
}

test('watch resumes on the same node, and compares keys after a gap or a failover', async () => {
  const seen = [] as string[];
  const abort = new AbortController();
  const done = collect(connect(['a', 'b']).watch('', abort), seen);
  let streams = 0;
  answerWith((call) => {
    if (call.path.startsWith('/v1/keys')) {
      return Response.json({ keys: [value('1', '"1"'), value('missed', '"2"'), value('old', '"3"', 50)] });
    }
    streams++;
    if (streams === 1) return stream(call, [hello(10), written(11, '1', '"1"')], 'breaks');
    if (streams === 2 || call.host === 'a:8080') return unreached();
    if (streams === 3) return stream(call, [hello(70), written(71, 'missed', '"2"')], 'breaks');
    return stream(call, [hello(71), { id: 80, kind: 'gap' }, { id: 81, kind: 'expired', key: '1' }], 'stays');
  });
  await vi.advanceTimersByTimeAsync(10_000);
  abort.abort();
  await done;
  expect(seen).toEqual(['written 1', 'written missed', 'expired 1']);
  const resumed = asked.filter(({ path }) => path.startsWith('/v1/watch'));
  expect(resumed.map(({ host, headers }) => `${host[0]} ${headers['last-event-id']}`)).toEqual([
    'a undefined',
    'a 11',
    'b undefined',
    'b 71',
  ]);
});

test('watch fails over from a stream without heartbeats, and exits quietly on abort', async () => {
  const seen = [] as string[];
  const abort = new AbortController();
  const done = collect(connect(['a', 'b']).watch('', { existing: true, signal: abort.signal }), seen);
  answerWith((call) => {
    if (call.path.startsWith('/v1/keys')) return Response.json({ keys: [value('there', '"1"', 50)] });
    return stream(call, [hello(1)], 'stays');
  });
  await vi.advanceTimersByTimeAsync(45_000);
  expect(paths().map((path) => path.slice(0, 10))).toEqual(['a /v1/watc', 'a /v1/keys', 'b /v1/watc', 'b /v1/keys']);
  abort.abort();
  await done;
  expect(seen).toEqual(['written there']);
});

test('watch leaves a node that hangs within 2 s', async () => {
  const abort = new AbortController();
  const done = collect(connect(['a', 'b']).watch('', abort), []);
  answerAllWith((call) => {
    if (call.host === 'a:8080' && call.ms >= 5000) return hang(call);
    return call.path.startsWith('/v1/watch') ? stream(call, [hello(1)], 'stays') : Response.json({ keys: [] });
  });
  await vi.advanceTimersByTimeAsync(7000);
  expect(paths()).toContainEqual(expect.stringContaining('b /v1/watch'));
  abort.abort();
  await done;
});

test.each([true, false])('watch reports keys that vanished during a failover (existing: %s)', async (existing) => {
  const seen = [] as string[];
  const abort = new AbortController();
  const done = collect(connect(['a', 'b']).watch('', { existing, signal: abort.signal }), seen);
  const keys = [value('brief', '"1"', 97), value('gone', '"2"', 50), value('lagging', '"3"', 50)];
  const first = (call: FetchCall) => {
    if (call.ms > 0) return unreached();
    return call.path.startsWith('/v1/watch') ? stream(call, [hello(1)], 'breaks') : Response.json({ keys });
  };
  answerWith((call) => {
    const { host, path, ms } = call;
    if (host === 'a:8080') return first(call);
    if (path.startsWith('/v1/watch')) return stream(call, [hello(1)], 'stays');
    if (path.startsWith('/v1/keys')) return Response.json({ keys: [] });
    // At first there is no quorum, which must neither count as a deletion nor hide one.
    if (ms < 4000) return new Response('Quorum not reached', { status: 503 });
    return path === '/v1/data/lagging?consistency=quorum' ? found('"3"') : notFound();
  });
  const gone = () => seen.filter((change) => !change.startsWith('written'));
  await vi.advanceTimersByTimeAsync(3900);
  expect(gone()).toEqual(['expired brief']);
  await vi.advanceTimersByTimeAsync(5000);
  abort.abort();
  await done;
  expect(gone()).toEqual(['expired brief', 'deleted gone']);
  expect(seen).toHaveLength(existing ? 5 : 2);
});

test('watch reports a deletion although its node stalled during the first listing', async () => {
  const seen = [] as string[];
  const abort = new AbortController();
  const done = collect(connect(['a', 'b']).watch('', abort), seen);
  answerAllWith((call) => {
    const { host, path, ms } = call;
    if (path.startsWith('/v1/watch')) return stream(call, [hello(1)], 'stays');
    if (host === 'a:8080') return asked.length === 1 ? Response.json({}) : hang(call);
    if (!path.startsWith('/v1/keys')) return notFound();
    return Response.json({ keys: ms < 2000 ? [value('gone', '"1"')] : [] });
  });
  await vi.advanceTimersByTimeAsync(60_000);
  abort.abort();
  await done;
  expect(seen).toEqual(['deleted gone']);
});

test.each(['deleted', 'expired'])('watch reports an unlisted key as %s after its node failed', async (kind) => {
  const seen: string[] = [];
  const abort = new AbortController();
  const done = collect(connect(['a', 'b']).watch('', abort), seen);
  const first = value('first', '"1"', 20);
  const stallsAfterOnePage = (call: FetchCall) => {
    if (call.ms > 0 || call.path.includes('cursor=')) return hang(call);
    if (call.path.startsWith('/v1/watch')) return stream(call, [hello(1)], 'stays');
    return Response.json({ keys: [first], next_cursor: 'first' });
  };
  const works = (call: FetchCall) => {
    // The key `second` goes away at 500 ms, so only a stream that was open by then reports it.
    const events = call.ms < 500 ? [hello(1), { id: 2, kind, key: 'second' }] : [hello(2)];
    if (call.path.startsWith('/v1/watch')) return stream(call, events, 'stays');
    if (call.path.startsWith('/v1/data')) return notFound();
    return Response.json({ keys: call.path.includes('cursor=') ? [] : [first] });
  };
  answerAllWith((call) => (call.host === 'a:8080' ? stallsAfterOnePage(call) : works(call)));
  await vi.advanceTimersByTimeAsync(60_000);
  abort.abort();
  await done;
  expect(seen).toEqual([`${kind} second`]);
});

test('watch reports a delete once, if both its node and another see it during a slow first listing', async () => {
  const seen: string[] = [];
  const abort = new AbortController();
  const done = collect(connect(['a', 'b']).watch('', abort), seen);
  const events = [hello(1), { id: 2, kind: 'deleted', key: 'k' }];
  answerWith((call) => {
    const { host, path, ms } = call;
    if (host === 'a:8080' && ms > 1000) return unreached();
    if (path.startsWith('/v1/watch'))
      return ms > 1000 ? stream(call, [hello(3)], 'stays') : stream(call, events, 'breaks');
    return path.startsWith('/v1/keys') ? later(200).then(() => Response.json({ keys: [] })) : notFound();
  });
  await vi.advanceTimersByTimeAsync(20_000);
  abort.abort();
  await done;
  expect(seen).toEqual(['deleted k']);
  expect(paths().filter((path) => path.startsWith('b /v1/watch'))).toHaveLength(2);
});

test('watch fails over if a poll over a session times out', async () => {
  vi.useRealTimers();
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval', 'performance'] });
  class SilentSocket {
    onopen = () => {};
    constructor(url: string) {
      if (!url.startsWith('ws://a')) throw new Error('no session');
      setTimeout(() => this.onopen(), 1);
    }
    send() {}
    close() {}
  }
  const seen = [] as string[];
  const abort = new AbortController();
  const done = collect(connect(['a', 'b'], { WebSocket: SilentSocket as never }).watch('', abort), seen);
  answerWith((call) =>
    call.path.startsWith('/v1/keys') ? Response.json({ keys: [value('k', '"1"')] }) : stream(call, [hello(1)], 'stays'),
  );
  await vi.advanceTimersByTimeAsync(35_000);
  abort.abort();
  await done;
  expect(seen).toEqual(['written k']);
});

test('watch does not take a key that an upstream node lacks for deleted', async () => {
  const seen = [] as string[];
  const abort = new AbortController();
  const done = collect(connect(['a', 'b']).watch('', abort), seen);
  answerWith((call) => {
    const { host, path, ms } = call;
    if (host === 'b:8080') return path.startsWith('/v1/keys') ? Response.json({ keys: [] }) : notFound();
    if (ms > 0) return unreached();
    if (path.startsWith('/v1/watch')) return stream(call, [hello(1)], 'breaks');
    return Response.json({ keys: [value('k', '"1"', 79)] });
  });
  await vi.advanceTimersByTimeAsync(19_000);
  expect(seen).toEqual([]);
  await vi.advanceTimersByTimeAsync(4000);
  abort.abort();
  await done;
  expect(seen).toEqual(['expired k']);
});

test('watch reports a write that its first listing includes, and a missed delete among 12,000 keys', async () => {
  const seen = [] as string[];
  const abort = new AbortController();
  const done = collect(connect(['a', 'b']).watch('', abort), seen);
  answerWith((call) => {
    const isFirst = call.host === 'a:8080';
    if (isFirst && call.ms > 0) return unreached();
    if (call.path.startsWith('/v1/data')) return notFound();
    if (call.path.startsWith('/v1/watch'))
      return isFirst ? stream(call, [hello(1), written(2, '1/0', '"1"')], 'breaks') : stream(call, [hello(1)], 'stays');
    const page = Number(/cursor=(\d+)/.exec(call.path)?.[1] ?? 0) + 1;
    const keys = Array.from({ length: 1000 }, (_, i) => value(`${page}/${i}`, '"1"', 50));
    if (page < 12) return Response.json({ keys, next_cursor: `${page}` });
    return Response.json({ keys: isFirst ? keys : keys.slice(0, -1) });
  });
  await vi.advanceTimersByTimeAsync(10_000);
  abort.abort();
  await done;
  expect(seen).toEqual(['written 1/0', 'deleted 12/999']);
});

test.each([
  ['throws at a gap', 3000, [expect.stringMatching(/^NotReachable.*may have missed deletes.*Cannot list/)]],
  ['lists again later, and then reports a missed delete', 12_000, ['deleted gone']],
])('if its first listing fails, watch %s', async (_, gapMs, end) => {
  const seen: string[] = [];
  const abort = new AbortController();
  const done = collect(connect('a').watch('', abort), seen).catch((error) => seen.push(String(error)));
  let listings = 0;
  answerWith((call) => {
    if (call.path.startsWith('/v1/data')) return notFound();
    if (call.path.startsWith('/v1/keys')) {
      if (call.ms === 0) return new Response('Cannot list', { status: 503 });
      return Response.json({ keys: [value('k', '"1"'), ...(listings++ === 0 ? [value('gone', '"2"', 50)] : [])] });
    }
    if (call.ms > gapMs) return stream(call, [hello(3), { id: 9, kind: 'gap' }], 'stays');
    return stream(call, [hello(1), written(2, 'k', '"1"')], 'breaks');
  });
  await vi.advanceTimersByTimeAsync(20_000);
  abort.abort();
  await done;
  expect(seen).toEqual(['written k', ...end]);
});

test('watch stays with a node that is cut off while the better node refuses it', async () => {
  const seen = [] as string[];
  const abort = new AbortController();
  const done = collect(connect(['a', 'b']).watch('', abort), seen);
  answerWith((call) => {
    if (call.path === '/readyz') return new Response('ready');
    if (call.host === 'b:8080') return new Response('Too many subscribers', { status: 503 });
    if (call.path.startsWith('/v1/keys')) return Response.json({ keys: [] });
    return stream(call, [{ id: 1, kind: 'cut-off' }, hello(1), written(2, 'k', '"1"')], 'stays');
  });
  await vi.advanceTimersByTimeAsync(30_000);
  abort.abort();
  await done;
  expect(seen).toEqual(['written k']);
  expect(
    paths()
      .filter((path) => path.includes('/v1/watch'))
      .map((path) => path[0]),
  ).toEqual(['a', 'b', 'a']);
});

test.each([
  ['fails with the cause if it times out', 'TimeoutError', expect.stringContaining('Too many subscribers')],
  ['ends quietly if it is cancelled', 'AbortError', undefined],
])('a watch that no node has accepted yet %s', async (_, name, outcome) => {
  const abort = new AbortController();
  const done = collect(connect('a').watch('', abort), []).catch(String);
  answerWith(() => new Response('Too many subscribers', { status: 503, headers: { 'retry-after': '10' } }));
  await vi.advanceTimersByTimeAsync(15_000);
  abort.abort(new DOMException('over', name));
  expect(await done).toEqual(outcome);
});

test.each([
  [60_000, expect.stringContaining('Too many subscribers')],
  [5000, undefined],
])(
  'a watch that loses its stream for %i ms reports at its timeout whether it could listen',
  async (lostMs, outcome) => {
    const abort = new AbortController();
    const done = collect(connect('a').watch('', abort), []).catch(String);
    answerWith((call) => {
      if (call.path.startsWith('/v1/keys')) return Response.json({ keys: [] });
      if (call.ms > 0 && call.ms < lostMs) return new Response('Too many subscribers', { status: 503 });
      return stream(call, [hello(1)], call.ms === 0 ? 'breaks' : 'stays');
    });
    await vi.advanceTimersByTimeAsync(15_000);
    abort.abort(new DOMException('over', 'TimeoutError'));
    expect(await done).toEqual(outcome);
  },
);

test('watch polls upstream nodes every two seconds, and detects rewritten keys', async () => {
  const seen = [] as string[];
  const abort = new AbortController();
  const done = collect(connect('a').watch('', abort), seen);
  answerWith(({ method, path, ms }) => {
    if (path.startsWith('/v1/watch')) return notFound();
    if (method === 'GET') return Response.json({ keys: ms < 2000 ? ['k'] : ms < 6000 ? ['k', 'new'] : ['new'] });
    if (path.endsWith('/new')) return found('"1"');
    return ms < 4000 ? found('"1"', 'x', 6) : found('"2"', 'x', 1);
  });
  await vi.advanceTimersByTimeAsync(7000);
  abort.abort();
  await done;
  expect(seen).toEqual(['written new', 'written k', 'expired k']);
});

/** A node without keys whose stream stays open. */
function quietNode(call: FetchCall, events: readonly object[] = []): Response {
  return call.path.startsWith('/v1/keys') ? Response.json({ keys: [] }) : stream(call, [hello(1), ...events], 'stays');
}

test.each(['return', 'throw'] as const)('%s() ends a waiting watch and closes its connection', async (how) => {
  answerWith(quietNode);
  const changes = connect('a').watch();
  const next = changes.next();
  await vi.advanceTimersByTimeAsync(100);
  const ended = how === 'return' ? changes.return() : expect(changes.throw('gone')).rejects.toBe('gone');
  expect(asked[1]?.signal.aborted).toBe(true);
  expect(await next).toEqual({ done: true, value: undefined });
  await ended;
});

test('a signal closes the connection of a watch that nobody reads', async () => {
  answerWith((call) => quietNode(call, [written(2, 'k', '"1"')]));
  const abort = new AbortController();
  await connect('a').watch('', abort).next();
  abort.abort();
  expect(asked[1]?.signal.aborted).toBe(true);
});

test('watch reports keys with unescaped Unicode line breaks', async () => {
  const key = 'a\u2028b\u2029data: c\x85';
  answerWith((call) => quietNode(call, [written(2, key, '"1"')]));
  const seen = [] as string[];
  const abort = new AbortController();
  const done = collect(connect('a').watch('', abort), seen);
  await vi.advanceTimersByTimeAsync(100);
  abort.abort();
  await done;
  expect(seen).toEqual([`written ${key}`]);
});

const busy = (status: number) => new Response('Slow down', { status, headers: { 'retry-after': '3' } });

test.each([429, 503])('watch waits out a %i at its start, even if another node is down', async (status) => {
  answerWith((call) => {
    if (call.host === 'b:8080') return unreached();
    return call.ms < 6000 ? busy(status) : quietNode(call, [written(2, 'k', '"1"')]);
  });
  const seen = [] as string[];
  const abort = new AbortController();
  const done = collect(connect(['a', 'b']).watch('', abort), seen);
  await vi.advanceTimersByTimeAsync(6000);
  abort.abort();
  await done;
  expect(seen).toEqual(['written k']);
});

test('watch throws Busy if the node stays busy for the whole timeout', async () => {
  answerWith(() => busy(429));
  const next = expect(connect('a', { timeout: 7 }).watch().next()).rejects.toThrow(/429.*within the 7 s timeout/);
  await vi.advanceTimersByTimeAsync(6000);
  await next;
  expect(asked.filter(({ path }) => path !== '/v1/health').map(({ ms }) => ms)).toEqual([0, 3000, 6000]);
});

test("calls reject with the signal's reason on abort", async () => {
  const repram = connect('a');
  const abort = new AbortController();
  answerWith(hang);
  const { signal } = abort;
  const calls = [repram.put('k', 'v', { signal }), repram.keep('k', 'v', { signal }), repram.wait('k', { signal })];
  const ends = [...calls, repram.keys('', { signal })].map((call) => expect(call).rejects.toBe('enough'));
  abort.abort('enough');
  await Promise.all(ends);
  expect(vi.getTimerCount()).toBe(0);
});

test.each([401, 403, 407])('a waiting take fails when a proxy starts to answer %i', async (status) => {
  const answers = [Response.json({ task: null }, { headers: { 'x-repram-node': '1.0.0' } })];
  const fetch = async () => answers.shift() ?? new Response('no', { status });
  const failed = vi.fn();
  connect('a', { fetch }).queue('q').take({ wait: '1h' }).catch(failed);
  await vi.advanceTimersByTimeAsync(5000);
  expect(failed.mock.calls).toMatchObject([[{ status, code: 'not_a_node' }]]);
});
