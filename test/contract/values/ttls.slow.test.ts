import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { JOB_CALLS, type JobRoute } from '../../../src/api/calls/job-calls.js';
import { VALUE_CALLS } from '../../../src/api/calls/value-calls.js';
import { BadUsage, connect, type Repram, type TtlOptions } from '../../../src/client/index.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, metric } from '../support/ask.js';
import { callsBySession, connectBySession, keepSessionsOpen } from '../support/session-calls.js';
import { startTestNode } from '../support/test-node.js';
import { get, TreeNodes } from '../support/tree-nodes.js';

/** The maximum is below a day, so that a lock or a lease can exceed it too. */
const MIN = 300;
const MAX = 43_200;

let node: RunningNode;
beforeAll(async () => {
  node = await startTestNode({ minTtlSeconds: MIN, maxTtlSeconds: MAX });
  // The client waits until the node can vote.
  await node.client.create('ready', 1);
});
afterAll(() => node.stop());

/** Returns a target for a call on a new counter or queue, with whatever the call needs. */
async function jobTarget({ path, needs, takes }: JobRoute): Promise<string> {
  const name = randomUUID();
  if (needs[0] === 'queue') await node.client.queue(name).add('x', { id: name });
  if (path.endsWith('/restore')) await (await node.client.queue(name).take())?.setAside(new Error('x'));
  if (needs.includes('lease_id')) await ask(node.port, 'POST', `/v1/queues/${name}/take?lease=9&lease_id=${name}`);
  const next = takes.includes('next') ? `next=${randomUUID()}&` : '';
  if (next) await node.client.queue(name).add('y');
  return `${path.replace('{queue}', name)}?${next}${needs.map((need) => (need === 'queue' ? '' : `${need}=${name}&`)).join('')}`;
}

const HTTP_CALLS = [
  ...Object.entries(VALUE_CALLS).flatMap(([name, call]) =>
    call.kind === 'change' && call.takesTtl
      ? [[], ['X-Unusual: 1'], ['If-None-Match: *'], ['If-None-Match: *', 'X-Unusual: 1']].map((headers) => ({
          name,
          method: call.method,
          headers,
          parameter: 'ttl',
          least: headers.includes('If-None-Match: *') ? 1 : MIN,
          target: async () => `/v1/data/${randomUUID()}?`,
        }))
      : [],
  ),
  ...Object.entries(JOB_CALLS).flatMap(([name, call]) =>
    call.ttl
      ? {
          name,
          method: call.method,
          headers: [],
          parameter: call.ttl.name,
          least: 1,
          isList: 'each' in call,
          target: () => jobTarget(call.each ?? call),
        }
      : [],
  ),
];

describe.each(HTTP_CALLS)('$name $headers', ({ method, headers, parameter, least, isList, target }) => {
  async function granted(inQuery: string, inHeader: string): Promise<number | string> {
    const [route, query] = (await target()).split('?');
    const path = (isList ? `${route}-many?` : `${route}?${query}`) + (inQuery && `${parameter}=${inQuery}`);
    const answer = await ask(node.port, method, path, {
      headers: [...headers, ...(inHeader ? [`X-TTL: ${inHeader}`] : [])],
      body: isList ? JSON.stringify({ tasks: [Object.fromEntries(new URLSearchParams(query))] }) : '',
    });
    const text = answer.body.toString();
    return answer.status === 400 || text.includes('"status":400')
      ? text
      : Number(answer.headers['x-original-ttl'] ?? /"(?:ttl|lease)":(\d+)/.exec(text)?.[1]);
  }

  test('reads its TTL from the query or else the header, and grants it', async () => {
    for (const [ttl, expected] of [
      ['10', Math.max(least, 10)],
      ['400.2', 401],
      ['0.25d', MAX / 2],
      ['20h', MAX],
      ['exact:10s', 10],
      ['exact:12h', MAX],
      ['exact:20h', expect.stringContaining('--max-ttl')],
      ...['0', 'exact:', 'exact:0', 'exact:keep'].map((bad) => [bad, expect.stringContaining('positive duration')]),
    ])
      expect([await granted(ttl, '999'), await granted('', ttl)], ttl).toEqual([expected, expected]);
  });
});

test.each(['result_ttl', 'time_limit'])('add grants its %s like any TTL', async (parameter) => {
  for (const [ttl, expected] of [
    ['9.2', 10],
    ['20h', MAX],
    ['exact:10s', 10],
    ['exact:20h', expect.stringContaining('--max-ttl')],
    ['0', expect.stringContaining(`Invalid ${parameter}`)],
  ]) {
    const { status, body } = await ask(node.port, 'POST', `/v1/queues/options/add?${parameter}=${ttl}`);
    expect(status === 400 ? String(body) : JSON.parse(String(body))[parameter], ttl).toEqual(expected);
  }
});

type ClientCall = (repram: Repram, key: string, ttl: number | string, options?: TtlOptions) => Promise<unknown>;

/** Each returns the TTL that it got. */
const CLIENT_CALLS: Readonly<Record<string, ClientCall>> = {
  put: async (repram, key, ttl, options) => (await repram.put(key, 1, { ...options, ttl })).ttl,
  keep: async (repram, key, ttl, options) => (await repram.keep(key, 1, { ...options, ttl })).ttl,
  create: async (repram, key, ttl, options) => (await repram.create(key, 1, { ...options, ttl }))?.ttl,
  replace: async (repram, key, ttl, options) =>
    (await repram.replace(key, 2, { ...options, ttl, etag: await repram.put(key, 1) }))?.ttl,
  update: async (repram, key, initialTtl, options) =>
    (await repram.update(key, () => 1, { ...options, initialTtl }))?.ttl,
  claim: async (repram, key, ttl, options) => (await repram.claim(key, { ...options, ttl })).ttl,
  increment: async (repram, key, initialTtl, options) => {
    await repram.increment(key, { ...options, initialTtl });
    return (await repram.getInfo(key))?.ttl;
  },
  add: async (repram, key, ttl, options) => (await repram.queue(key).add(1, { ...options, ttl })).ttl,
  queue: async (repram, key, ttl, options) => (await repram.queue(key, { ...options, ttl }).add(1)).ttl,
  take: async (repram, key, lease, options) => {
    await repram.queue(key).add(1);
    return (await repram.queue(key).take({ ...options, lease }))?.lease;
  },
};

test.each(Object.entries(CLIENT_CALLS))('%s gets an exact TTL, fails, or warns', async (_, call) => {
  const onWarning = vi.fn();
  const byHttp = connect(node.url, { WebSocket: false, onWarning });
  keepSessionsOpen();
  const bySession = await connectBySession(node.port, { onWarning });
  onTestFinished(async () => void (await Promise.all([byHttp.close(), bySession.close()])));
  const before = await callsBySession(node.port);
  for (const repram of [bySession, byHttp]) {
    expect(await call(repram, randomUUID(), 19.2)).toBe(20);
    await expect(call(repram, randomUUID(), '20h')).rejects.toThrow('raise its --max-ttl');
  }
  expect(await callsBySession(node.port)).toBeGreaterThan(before);
  await expect(call(byHttp, randomUUID(), 5, { exactTtl: '5s' as never })).rejects.toThrow(BadUsage);
  expect(await call(bySession, randomUUID(), '20h', { exactTtl: false })).toBe(MAX);
  expect(onWarning.mock.calls).toEqual([[expect.stringContaining('--max-ttl')]]);
});

test('each kind of warning comes once, and hides no other kind', async () => {
  const onWarning = vi.fn();
  await using repram = connect(node.url, { onWarning, exactTtl: false });
  for (let ttl = 1; ttl < 15; ttl++) await repram.put('short', 1, { ttl });
  for (const name of ['put', 'increment', 'add', 'take']) await CLIENT_CALLS[name]?.(repram, randomUUID(), '20h');
  expect(onWarning).toHaveBeenCalledTimes(1 + 4);
});

test("an attached node grants no more than its parent's maximum", async () => {
  const peers = [{ host: '127.0.0.1', port: node.port }];
  const attached = await startTestNode({ inbound: 'false', peers, maxTtlSeconds: 60 * MAX });
  onTestFinished(() => attached.stop());
  await vi.waitUntil(async () => (await fetch(`${attached.url}/readyz`)).ok, 10_000);
  const { client } = attached;
  const exact = { ttl: '30d' };
  for (const call of [
    () => client.put('long', 1, exact),
    () => client.create('long', 1, exact),
    () => client.increment('long', { initialTtl: '30d' }),
    () => client.queue('long').add(1, exact),
  ])
    await expect(call()).rejects.toThrow(`at most ${MAX} s`);
  expect(await client.get('long')).toBeUndefined();
  const added = await fetch(`${attached.url}/v1/queues/long/add?ttl=30d`, { method: 'POST', body: 'x' });
  expect(await added.json()).toMatchObject({ ttl: MAX });
});

test.each(['true', 'false'] as const)(
  'a lower maximum limits clients but not copies, with inbound %s',
  async (inbound) => {
    const nodes = new TreeNodes();
    onTestFinished(() => nodes.stop());
    const writer = await nodes.substrate('writer');
    await writer.client.put('repaired', 1, { ttl: MAX });
    const peers = [{ host: '127.0.0.1', port: writer.port }];
    const short = await nodes.start({ inbound, peers, maxTtlSeconds: 2 * MIN });
    await expect.poll(async () => (await ask(short.port, 'GET', '/readyz')).status).toBe(200);
    await writer.client.put('replicated', 1, { ttl: MAX });
    await writer.client.create('decided', 1, { ttl: MAX });
    for (const key of ['repaired', 'replicated', 'decided']) {
      const { headers } = await get(short, key, '?wait=1m');
      expect(headers['x-original-ttl'], key).toBe(String(MAX));
      expect(Number(headers['x-remaining-ttl']), key).toBeGreaterThan(MAX - MIN);
    }
    expect(await metric(short.port, 'repram_lookups_total{outcome="found"}')).toBe(0);
    const own = await ask(short.port, 'PUT', `/v1/data/own?ttl=${MAX}`, { body: 'x' });
    expect(own.headers['x-original-ttl']).toBe(String(2 * MIN));
  },
);
