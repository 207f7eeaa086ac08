import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { afterAll, expect, test } from 'vitest';
import { ask, json } from './support/ask.js';
import { silentLog } from './support/test-node.js';
import { TreeNodes } from './support/tree-nodes.js';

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

async function call({ url }, params, authorization?: string) {
  const response = await fetch(`${url}/mcp`, {
    method: 'POST',
    headers: {
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
      ...(authorization && { authorization }),
    },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params }),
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
  expect(await ask(node.port, 'GET', '/mcp')).toMatchObject({ status: 405 });
  expect(await rpc(await nodes.start({ noMcp: true }), 'tools/list')).toMatchObject({ status: 404 });
});

test('an invalid message is rejected with a reason, and the next message is answered', async () => {
  const node = await nodes.start({});
  const answer = await ask(node.port, 'POST', '/mcp', { headers: HEADERS, body: '{"jsonrpc":' });
  expect([answer.status, json(answer)]).toMatchObject([400, { error: { code: -32700 } }]);
  expect(await ask(node.port, 'POST', '/mcp', { headers: HEADERS, body: '[]' })).toMatchObject({ status: 400 });
  expect(await ask(node.port, 'POST', '/mcp', { headers: HEADERS, body: 'null' })).toMatchObject({ status: 400 });
  expect(await rpc(node, 'tools/list')).toMatchObject({ status: 200 });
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
    content: [{ text: expect.stringContaining('is read-only') }],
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
  expect(await result).toMatchObject({ isError: true, content: [{ text: expect.stringContaining('shutting down') }] });
  await client.close();
});
