import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { ask, json } from '../support/ask.js';
import { silentLog } from '../support/test-node.js';
import { TreeNodes } from '../support/tree-nodes.js';

const nodes = new TreeNodes();
afterAll(() => nodes.stop());

const HEADERS = ['Content-Type: application/json', 'Accept: application/json, text/event-stream'];
const STORE = { name: 'repram_store', arguments: { key: 'note', data: 'text' } };
const READ = { name: 'repram_retrieve', arguments: { key: 'note' } };

/** Sends one request without a handshake, which the 2025 protocol versions also allow. */
function rpc({ port }, method: string, params = {}, headers: readonly string[] = []) {
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params });
  return ask(port, 'POST', '/mcp', { headers: [...HEADERS, ...headers], body });
}

function call(node, params, authorization?: string) {
  return resultOf(node, 'tools/call', params, authorization);
}

async function resultOf({ url }, method: string, params: unknown, authorization?: string) {
  const response = await fetch(`${url}/mcp`, {
    method: 'POST',
    headers: {
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
      ...(authorization && { authorization }),
    },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }),
  });
  const [, data] = /^data: (.*)$/m.exec(await response.text()) ?? [];
  return data === undefined ? { status: response.status } : JSON.parse(data).result;
}

test('every node serves the MCP tools at /mcp unless they are disabled', async () => {
  const node = await nodes.start({});
  expect(await call(node, STORE)).toMatchObject({
    content: [{ text: expect.stringContaining('"ttl_seconds": 3600') }],
  });
  expect(await call(node, READ)).toMatchObject({ content: [{ text: expect.stringContaining('"data": "text"') }] });
  const get = await ask(node.port, 'GET', '/mcp');
  expect([get.status, get.body.toString()]).toEqual([
    405,
    expect.stringContaining('use the Streamable HTTP transport'),
  ]);
  expect(await rpc(await nodes.start({ noMcp: true }), 'tools/list')).toMatchObject({ status: 404 });
});

test('the tools bypass the built-in fetch, which may be set up to use a proxy', async () => {
  const node = await nodes.start({});
  const builtIn = vi.spyOn(globalThis, 'fetch');
  onTestFinished(() => builtIn.mockRestore());
  expect(await call(node, STORE)).not.toHaveProperty('isError');
  expect(builtIn.mock.calls.map(([url]) => url)).toEqual([`${node.url}/mcp`]);
});

test('a trailing slash leads to the same server, with the same guards', async () => {
  const { port } = await nodes.start({});
  const body = '{"jsonrpc":"2.0","id":1,"method":"ping"}';
  const page = 'Origin: https://page.example';
  expect(await ask(port, 'POST', '/mcp/', { headers: HEADERS, body })).toMatchObject({ status: 200 });
  expect(await ask(port, 'POST', '/mcp/', { headers: [...HEADERS, page], body })).toMatchObject({ status: 403 });
  const { headers } = await ask(port, 'OPTIONS', '/mcp/', { headers: [page, 'Access-Control-Request-Method: POST'] });
  expect(headers).not.toHaveProperty('access-control-allow-origin');
});

test('a client only has to accept event streams', async () => {
  const { port } = await nodes.start({});
  const body = '{"jsonrpc":"2.0","id":1,"method":"ping"}';
  for (const [accept, status] of [
    [undefined, 200],
    ['*/*', 200],
    ['text/*;q=0.5', 200],
    ['text/event-stream', 200],
    ['Application/JSON, Text/Event-Stream', 200],
    ['application/json', 406],
    ['*/*, text/event-stream; q=0', 406],
  ]) {
    const headers = ['Content-Type: application/json', ...(accept ? [`Accept: ${accept}`] : [])];
    expect([accept, (await ask(port, 'POST', '/mcp', { headers, body })).status]).toEqual([accept, status]);
  }
});

test.each([
  ['tools/list', null],
  ['tools/list', { cursor: null, _meta: null }],
  ['tools/call', { name: 'repram_list_keys', arguments: null }],
  ['tools/call', { name: 'repram_list_keys', arguments: [] }],
])('empty fields of a message count as omitted: %s %j', async (method, params) => {
  const result = await resultOf(await nodes.start({}), method, params);
  expect(result).toHaveProperty(method === 'tools/list' ? 'tools' : 'content');
  expect(result).not.toHaveProperty('isError');
});

test('a request that no web page started is accepted under any host name', async () => {
  const node = await nodes.start({});
  for (const [headers, status] of [
    [['Sec-Fetch-Site: none'], 200],
    [['Sec-Fetch-Site: none', 'Origin: http://notes.example'], 403],
    [['Sec-Fetch-Site: none', 'Origin: null'], 403],
    [['Sec-Fetch-Site: same-origin'], 403],
    [['Sec-Fetch-Site: cross-site'], 403],
  ] as const) {
    const answer = await rpc(node, 'tools/list', {}, ['Host: notes.example', ...headers]);
    expect([headers, answer.status]).toEqual([headers, status]);
  }
});

test('an invalid message is rejected with a reason, and the next message is answered', async () => {
  const node = await nodes.start({});
  const answer = await ask(node.port, 'POST', '/mcp', { headers: HEADERS, body: '{"jsonrpc":' });
  expect([answer.status, json(answer)]).toMatchObject([400, { error: { code: -32700 } }]);
  expect(await ask(node.port, 'POST', '/mcp', { headers: HEADERS, body: '[]' })).toMatchObject({ status: 400 });
  expect(await ask(node.port, 'POST', '/mcp', { headers: HEADERS, body: 'null' })).toMatchObject({ status: 400 });
  expect(await rpc(node, 'tools/list')).toMatchObject({ status: 200 });
});

test('a message with too many JSON values is rejected, but a string may hold any number of brackets', async () => {
  const node = await nodes.start({});
  const nested = `${'['.repeat(300_000)}${']'.repeat(300_000)}`;
  const answer = await ask(node.port, 'POST', '/mcp', { headers: HEADERS, body: nested });
  expect([answer.status, answer.body.toString()]).toEqual([413, expect.stringContaining('250000 JSON values')]);
  const call = { name: 'repram_store', arguments: { key: 'brackets', data: `"\\"${nested}` } };
  expect(await rpc(node, 'tools/call', call)).toMatchObject({ status: 200 });
  expect((await ask(node.port, 'GET', '/v1/data/brackets')).body.toString()).toBe(call.arguments.data);
});

const storing = (data: string) =>
  `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"repram_store","arguments":{"key":"k","data":${data},"ttl_seconds":600.00000000000000001}}}`;

test('a note keeps the digits of its numbers', async () => {
  const node = await nodes.start({});
  const notes = ['4611686018427388123', '{"a":[-4611686018427388123,"1e999\\"",1.000000000000000001,1e999,2]}'];
  for (const data of [...notes, '6.02e+23', `${'['.repeat(990)}1e-999${']'.repeat(990)}`]) {
    await ask(node.port, 'POST', '/mcp', { headers: HEADERS, body: storing(data) });
    expect((await ask(node.port, 'GET', '/v1/data/k')).body.toString()).toBe(data);
  }
});

test('a message that is too deep or not UTF-8 is rejected', async () => {
  const node = await nodes.start({});
  const post = (body: string | Buffer) => ask(node.port, 'POST', '/mcp', { headers: HEADERS, body });
  expect(await post(storing('['.repeat(10_000) + ']'.repeat(10_000)))).toMatchObject({ status: 413 });
  expect(await post(Buffer.from(storing('"müller"'), 'latin1'))).toMatchObject({ status: 400 });
});

test('cross-origin requests are rejected, whichever host name they use', async () => {
  const node = await nodes.start({});
  const own = `127.0.0.1:${node.port}`;
  for (const [host, origin, status] of [
    [own, `http://${own}`, 200],
    [own, 'https://page.example', 403],
    ['page.example', 'http://page.example', 403],
    [own, 'null', 403],
  ]) {
    const answer = await rpc(node, 'tools/list', {}, [`Host: ${host}`, `Origin: ${origin}`]);
    expect([origin, answer.status]).toEqual([origin, status]);
  }
  const asked = ['Origin: https://page.example', 'Access-Control-Request-Method: POST'];
  const { headers } = await ask(node.port, 'OPTIONS', '/mcp', { headers: asked });
  expect(headers).not.toHaveProperty('access-control-allow-origin');
});

test.each([
  ['--allow-origin', 'https://page.example', { allowOrigins: ['https://page.example'] }],
  ['a token', 'null', { clientToken: 't'.repeat(32), host: '127.0.0.1' }],
])('%s lets a page at %s use the tools', async (_, origin, config) => {
  const node = await nodes.start(config);
  const page = [`Origin: ${origin}`];
  const asked = ['Access-Control-Request-Method: POST', 'Access-Control-Request-Headers: mcp-session-id'];
  expect((await ask(node.port, 'OPTIONS', '/mcp', { headers: [...page, ...asked] })).headers).toMatchObject({
    'access-control-allow-origin': origin,
    'access-control-allow-headers': expect.stringContaining('mcp-session-id'),
  });
  expect(await rpc(node, 'tools/list', {}, [...page, `Authorization: Bearer ${'t'.repeat(32)}`])).toMatchObject({
    status: 200,
    headers: {
      'access-control-allow-origin': origin,
      'access-control-expose-headers': expect.stringContaining('mcp-session-id'),
    },
  });
});

test('a read-only client token can only read, and a request without a token is rejected', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'mcp-'));
  const clientTokensFile = join(directory, 'tokens');
  await writeFile(clientTokensFile, 'token-of-the-reader reader read\ntoken-of-the-writer writer read,write\n');
  const node = await nodes.start({ clientTokensFile });
  const [reader, writer] = ['reader', 'writer'].map((name) => `Bearer token-of-the-${name}`);
  expect(await call(node, STORE)).toEqual({ status: 401 });
  expect(await call(node, STORE, writer)).not.toHaveProperty('isError');
  expect(await call(node, READ, reader)).toMatchObject({ content: [{ text: expect.stringContaining('"data"') }] });
  expect(await call(node, STORE, reader)).toMatchObject({
    isError: true,
    content: [{ text: expect.stringMatching(/is read-only.*"code": "forbidden"/s) }],
  });
  await rm(directory, { recursive: true });
});

test.each([
  ['2025', 'legacy', { key: 'never' }, 'waits'],
  ['2025', 'legacy', { prefix: 'never/' }, 'session_calls_total'],
  ['2026', 'auto', { key: 'never' }, 'waits'],
] as const)('a shutdown ends a wait with a reason: %s revision, %s, %j', async (_, mode, args, metric) => {
  const endings: unknown[] = [];
  const log = { ...silentLog, info: (text: string, fields) => text === 'stopped' && endings.push(fields.ending) };
  const node = await nodes.start({}, log);
  const client = new Client({ name: 'test', version: '1' }, { versionNegotiation: { mode } });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`)));
  const result = client.callTool({ name: 'repram_wait', arguments: { ...args, timeout_seconds: 300 } });
  const metrics = async () => (await ask(node.port, 'GET', '/v1/metrics')).body.toString();
  await expect.poll(metrics, { timeout: 5000 }).toMatch(new RegExp(`^repram_${metric} [1-9]`, 'm'));
  await node.stop();
  expect(endings).toEqual(['drained']);
  expect(await result).toMatchObject({
    isError: true,
    content: [{ text: expect.stringMatching(/shutting down.*"code": "unavailable"/s) }],
  });
  await client.close();
});

test.each(['legacy', 'auto'] as const)("an agent's cancellation ends only its own take: %s", async (mode) => {
  const node = await nodes.start({});
  const take = async (signal?: AbortSignal) => {
    const client = new Client({ name: 'test', version: '1' }, { versionNegotiation: { mode } });
    onTestFinished(() => client.close());
    await client.connect(new StreamableHTTPClientTransport(new URL(`${node.url}/mcp`)));
    return client.callTool({ name: 'repram_take_task', arguments: { queue: 'q', timeout_seconds: 50 } }, { signal });
  };
  const metrics = async () => (await ask(node.port, 'GET', '/v1/metrics')).body.toString();
  const waits = (count: number) => expect.poll(metrics, { timeout: 5000 }).toContain(`\nrepram_waits ${count}\n`);
  const cancel = new AbortController();
  const cancelled = take(cancel.signal);
  const patient = take();
  await waits(2);
  cancel.abort();
  await expect(cancelled).rejects.toThrow();
  await waits(1);
  await node.client.queue('q').add('mine');
  expect(await patient).toMatchObject({ content: [{ text: expect.stringContaining('mine') }] });
});
