import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { parseMemberList } from '../../../src/client/connection/member-list.js';
import { createClient } from '../../../src/client/create-client.js';
import type { ConnectOptions } from '../../../src/client/types.js';

const IPS: Record<string, string> = { a: '10.0.0.1', alias: '10.0.0.1', proxy: '10.0.0.9' };
const NODE = { 'x-repram-node': '0.11.0', 'x-repram-cluster-id': 'ours', 'x-repram-enclave': 'default' };

/** Returns the headers that differ from a healthy member's, or a whole response. A missing host refuses connections. */
type Hosts = Record<string, (() => Record<string, string> | Response) | undefined>;

/** The cluster has the members `a:8080` and `b:8080`. Each value is the name of the host that answers. */
function cluster(url: string, options: ConnectOptions = {}) {
  const hosts: Hosts = { [new URL(url).hostname]: () => ({}), b: () => ({}) };
  const requests: { url: string; token: string | null }[] = [];
  const send: typeof fetch = async (input, init) => {
    const { hostname } = new URL(String(input));
    const asked = new Headers(init?.headers);
    requests.push({ url: String(input), token: asked.get('authorization') });
    const own = hosts[hostname]?.();
    if (own === undefined) throw new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } });
    if (own instanceof Response) return own;
    const headers = new Headers({ ...NODE, 'x-original-ttl': '60', ...own });
    const self = hostname === 'b' ? 'b' : 'a';
    if (asked.get('x-repram-members') === '0' && !headers.has('x-repram-members'))
      headers.set('x-repram-members', `t1 ours default ${self}:8080 a:8080 b:8080`);
    return new Response(hostname, { status: init?.method === 'PUT' ? 201 : 200, headers });
  };
  const lookup = vi.fn(async (host: string) => [IPS[host] ?? host]);
  const client = createClient(url, { fetch: send, onWarning: () => undefined, ...options }, undefined, lookup);
  const readAfterLoss = async () => {
    await client.get('key');
    hosts[new URL(url).hostname] = undefined;
    return client.get('key');
  };
  return { client, hosts, requests, lookup, readAfterLoss };
}

test('a healthy call makes one request, and waits for no lookup', async () => {
  const { client, requests, lookup } = cluster('http://alias:8080');
  await client.get('key');
  await client.get('key');
  expect(requests).toHaveLength(2);
  expect(lookup).not.toHaveBeenCalled();
});

test.for(['http://a:8080', 'http://alias:8080'])(
  'a client learns through %s, and stays where it has moved',
  async (url) => {
    const { client, hosts, readAfterLoss } = cluster(url);
    expect(await readAfterLoss()).toBe('b');
    hosts[new URL(url).hostname] = () => ({});
    expect(await client.get('key', { quorum: false })).not.toBe('b');
    expect(await client.get('key')).toBe('b');
    hosts['b'] = undefined;
    expect(await client.get('key')).toBe(new URL(url).hostname);
  },
);

test.for(['http://proxy:8080', 'http://a:9090', 'http://a:8080/path'])(
  'a client learns nothing through %s',
  async (url) => {
    await expect(cluster(url).readAfterLoss()).rejects.toMatchObject({ code: 'not_reachable' });
  },
);

test('a client with a token needs https or the option, and checks an address without the token', async () => {
  const token = 'secret';
  await expect(cluster('http://a:8080', { token }).readAfterLoss()).rejects.toThrow(/option 'discover'/);
  expect(await cluster('http://a:8080', { token, discover: true }).readAfterLoss()).toBe('b');
  const { requests, readAfterLoss } = cluster('https://a:8080', { token });
  expect(await readAfterLoss()).toBe('b');
  expect(requests.slice(2)).toEqual([
    { url: 'https://b:8080/v1/health', token: null },
    { url: 'https://b:8080/v1/data/key?current=true', token: 'Bearer secret' },
  ]);
});

const STRANGERS = [
  ['another cluster', () => ({ 'x-repram-cluster-id': 'other' })],
  ['another enclave', () => ({ 'x-repram-enclave': 'other' })],
  ['another server', () => new Response('not found', { status: 404 })],
] as const;

test.for(STRANGERS)('a learned address that now leads to %s gets no call and no token', async ([, stranger]) => {
  const { client, hosts, requests, readAfterLoss } = cluster('https://a:8080', { token: 'secret' });
  await readAfterLoss();
  hosts['b'] = undefined;
  await expect(client.get('key')).rejects.toMatchObject({ code: 'not_reachable' });
  hosts['b'] = stranger;
  requests.length = 0;
  await expect(client.get('key')).rejects.toMatchObject({ code: 'not_reachable' });
  expect(requests.filter(({ url, token }) => url.startsWith('https://b') && token !== null)).toEqual([]);
});

/** Stops both clocks, but no timers. */
function stopClocks(): void {
  vi.useFakeTimers({ toFake: ['Date', 'performance'] });
  onTestFinished(() => void vi.useRealTimers());
}

describe.for([
  ['was idle', () => vi.advanceTimersByTime(2000)],
  ['slept', () => vi.setSystemTime(Date.now() + 2000)],
] as const)('while the client %s', ([, passTime]) => {
  test.for(STRANGERS)('%s took its learned address, and gets no call and no token', async ([, stranger]) => {
    stopClocks();
    const { client, hosts, requests, readAfterLoss } = cluster('https://a:8080', { token: 'secret' });
    await readAfterLoss();
    passTime();
    hosts['a'] = () => ({});
    hosts['b'] = stranger;
    requests.length = 0;
    await client.put('key', 'value');
    expect(requests.filter(({ url }) => url.startsWith('https://b'))).toEqual([
      { url: 'https://b:8080/v1/health', token: null },
    ]);
  });
});

test('a learned address is checked once after a pause, and not between calls', async () => {
  stopClocks();
  const { client, requests, readAfterLoss } = cluster('http://a:8080');
  await readAfterLoss();
  vi.advanceTimersByTime(2000);
  requests.length = 0;
  for (let calls = 0; calls < 4; calls++) {
    await client.get('key');
    vi.advanceTimersByTime(900);
  }
  expect(requests.map(({ url }) => url.endsWith('/v1/health'))).toEqual([true, false, false, false, false]);
});

/** Makes these hosts one cluster. */
function form(hosts: Hosts, id: string, names: readonly string[]): void {
  const addresses = names.map((name) => `${name}:8080`).join(' ');
  for (const name of names)
    hosts[name] = () => ({
      'x-repram-cluster-id': id,
      'x-repram-members': `${id} ${id} default ${name}:8080 ${addresses}`,
    });
}

test('two retired machines that start a new cluster together win no client back', async () => {
  const { client, hosts } = cluster('http://a:8080');
  form(hosts, 'ours', ['a', 'b', 'c']);
  expect(await client.get('key')).toBe('a');
  form(hosts, 'ours', ['c']);
  form(hosts, 'other', ['a', 'b']);
  expect(await client.get('key')).toBe('c');
});

test("a retired machine's refusal doesn't reach the caller", async () => {
  const { client, hosts } = cluster('http://a:8080');
  await client.get('key');
  const headers = { ...NODE, 'x-repram-members': 'new other default a:8080 a:8080', 'x-repram-error': 'storage_full' };
  hosts['a'] = () => new Response('Node storage capacity exceeded', { status: 507, headers });
  await expect(client.put('key', 'value')).resolves.toMatchObject({ quorum: true });
});

test('a client on a learned address follows a complete restart that changes the id', async () => {
  const { client, hosts, readAfterLoss } = cluster('http://a:8080');
  form(hosts, 'ours', ['a', 'b', 'c']);
  expect(await readAfterLoss()).toBe('b');
  hosts['b'] = undefined;
  hosts['c'] = undefined;
  await expect(client.get('key')).rejects.toMatchObject({ code: 'not_reachable' });
  form(hosts, 'restarted', ['b', 'c']);
  expect(await client.get('key')).toBe('b');
});

test('a cut-off node keeps the local calls, unmarked, and loses the others', async () => {
  const { client, hosts, requests } = cluster('http://a:8080');
  await client.get('key');
  hosts['a'] = () => ({ 'x-repram-cut-off': 'true' });
  expect(await client.get('key')).toBe('b');
  requests.length = 0;
  await client.put('key', 'value', { quorum: false });
  expect(requests.map(({ url }) => url)).toEqual(['http://a:8080/v1/data/key']);
});

test('REPRAM_DISCOVER stands for the option', async () => {
  onTestFinished(() => void vi.unstubAllEnvs());
  vi.stubEnv('REPRAM_DISCOVER', 'false');
  await expect(cluster('http://a:8080').readAfterLoss()).rejects.toMatchObject({ code: 'not_reachable' });
  vi.stubEnv('REPRAM_DISCOVER', 'perhaps');
  expect(() => cluster('http://a:8080')).toThrow('REPRAM_DISCOVER must be true or false');
});

test('a list is parsed strictly', () => {
  const list = parseMemberList('t id my%20enclave [::1]:1 a:1 user@b:1 c/d:1 e:99999 [::1]:1 +');
  expect(list).toMatchObject({ enclave: 'my enclave', addresses: ['a:1', '[::1]:1'], isComplete: false });
  for (const text of ['', 't id default', 't id % a:1', 't\n id default a:1', `t id default ${'a:1 '.repeat(2000)}`])
    expect(parseMemberList(text)).toBeUndefined();
});
