import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client';
import { Client as FormerClient } from '@modelcontextprotocol/sdk/client/index.js';
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js';
import { StreamableHTTPClientTransport as FormerHttpTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { CLI } from '../../scripts/lib/node-process.js';
import { ProcessCluster } from '../support/process-cluster.js';

const ME = { name: 'test', version: '1' };

/** An agent that uses an MCP SDK client. */
class Agent {
  readonly #client;
  /** Client errors, including any server output that isn't a protocol message. */
  readonly faults: Error[] = [];

  constructor(client) {
    this.#client = client;
    client.onerror = (error) => this.faults.push(error);
  }

  async over(transport): Promise<this> {
    await this.#client.connect(transport);
    return this;
  }

  async call(name: string, args: object): Promise<unknown> {
    const { content } = await this.#client.callTool({ name: `repram_${name}`, arguments: { ...args } });
    const [{ text }] = content as [{ text: string }];
    return text.startsWith('{') ? JSON.parse(text) : text;
  }

  stop(): Promise<void> {
    return this.#client.close();
  }
}

/** Creates an agent that talks to its own MCP server process over stdio. */
function withProcess(env: Readonly<Record<string, string>>): Promise<Agent> {
  const variables = { PATH: process.env['PATH'] ?? '', REPRAM_LOG_LEVEL: 'debug', ...env };
  const command = process.execPath;
  const args = [CLI, 'mcp'];
  const transport = new StdioClientTransport({ command, args, env: variables, stderr: 'ignore' });
  return new Agent(new FormerClient(ME)).over(transport);
}

const CLAIM = { key: 'task/1', data: 'mine', only_if_absent: true };

const cluster = new ProcessCluster({ REPRAM_PROFILE: 'local' });
let embedded: Agent;
let remote: Agent;
let byUrl: Agent;
let byUrlToo: Agent;
const agents = () => [embedded, remote, byUrl, byUrlToo];

beforeAll(async () => {
  await cluster.start(2);
  const { url, endpoint } = cluster.node(0);
  const other = cluster.node(1);
  const withoutHandshake = new Client(ME, { versionNegotiation: { mode: 'auto' } });
  [embedded, remote, byUrl, byUrlToo] = await Promise.all([
    withProcess({ REPRAM_PEERS: endpoint }),
    withProcess({ REPRAM_URL: url }),
    new Agent(new FormerClient(ME)).over(new FormerHttpTransport(new URL(`${url}/mcp`))),
    new Agent(withoutHandshake).over(new StreamableHTTPClientTransport(new URL(`${other.url}/mcp`))),
  ]);
});
afterAll(async () => {
  await Promise.all(agents().map((agent) => agent.stop()));
  await cluster.stop();
});

test("agents read, list and wait for each other's values, through an embedded or a remote node", async () => {
  for (const [writer, reader] of [[embedded, remote] as const, [remote, embedded] as const]) {
    const key = writer === embedded ? 'notes/ü 1' : 'notes/2';
    const awaited = reader.call('wait', { key });
    const stored = await writer.call('store', { key, data: 'a "note"', ttl_seconds: 60 });
    expect(stored).toEqual({ key, ttl_seconds: 60, expires_at: expect.any(String) });
    const times = { remaining_ttl_seconds: expect.any(Number), expires_at: expect.any(String) };
    const value = { data: 'a "note"', ...times, created_at: expect.any(String), version: expect.any(String) };
    expect(await awaited).toEqual(value);
    expect(await reader.call('retrieve', { key })).toEqual(value);
    expect(await reader.call('exists', { key })).toMatchObject({ exists: true });
    expect(await reader.call('exists', { key: 'notes/' })).toEqual({ exists: false });
  }
  const claims = await Promise.all(agents().map((agent) => agent.call('store', { ...CLAIM })));
  expect(claims.filter((claim) => (claim as { stored: boolean }).stored)).toHaveLength(1);
  expect(await embedded.call('delete', { key: CLAIM.key })).toEqual({ deleted: true });
  expect(await embedded.call('list_keys', { prefix: 'notes/' })).toEqual({ keys: ['notes/2', 'notes/ü 1'] });
  expect(await remote.call('retrieve', { key: 'nobody' })).toBe('null — key not found or expired');
});

test('two agents connected to different nodes by URL hand over ten notes', async () => {
  const received = [];
  let after: string | undefined;
  for (let i = 0; i < 10; i++) {
    const awaited = byUrlToo.call('wait', { key: 'handover', ...(after && { after }) });
    await byUrl.call('store', { key: 'handover', data: `note ${i}` });
    const { data, version } = (await awaited) as { data: string; version: string };
    received.push(data);
    after = version;
  }
  expect(received).toEqual(Array.from({ length: 10 }, (_, i) => `note ${i}`));
});

test('a lock id works on every node, and with or without a session', async () => {
  const key = 'deploy.lock';
  const { lock_id } = (await byUrlToo.call('lock', { key })) as { lock_id: string };
  for (const agent of agents()) {
    expect(await agent.call('renew_lock', { key, lock_id })).toMatchObject({ renewed: true });
    expect(await agent.call('store', { key, data: 'note' })).toMatchObject({ code: 'key_is_lock' });
  }
  expect(await embedded.call('unlock', { key, lock_id })).toEqual({ unlocked: true });
});

test('an inbox returns its notes one by one, and reports when it is empty', async () => {
  for (const name of ['b', 'a']) await byUrl.call('store', { key: `inbox/ada/${name}`, data: name });
  for (const name of ['a', 'b']) {
    const key = `inbox/ada/${name}`;
    expect(await byUrlToo.call('wait', { prefix: 'inbox/ada/' })).toMatchObject({ key, data: name });
    expect(await byUrlToo.call('delete', { key })).toEqual({ deleted: true });
  }
  expect(await byUrlToo.call('wait', { prefix: 'inbox/ada/', timeout_seconds: 1 })).toBe(
    'null — no value under this prefix after 1 s',
  );
  expect(agents().flatMap(({ faults }) => faults)).toEqual([]);
});
