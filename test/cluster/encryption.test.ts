import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { Client } from '@modelcontextprotocol/sdk/client/index.js';
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js';
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { CLI } from '../../scripts/lib/node-process.js';
import { PYTHON } from '../../scripts/lib/python.mjs';
import { connect, createSecret } from '../../src/client/index.js';
import { ProcessCluster } from '../support/process-cluster.js';

const PATH = process.env['PATH'];

function run(program, args, env = {}) {
  return new Promise((resolve) => {
    execFile(program, args, { env: { PATH, ...env } }, (error, stdout, stderr) =>
      resolve({ code: error?.code ?? 0, stdout, stderr }),
    );
  });
}

const command = (env, ...args) => run(process.execPath, [CLI, ...args], env);

/** Connects an MCP client. `call` returns a tool's result. */
async function agentOver(transport) {
  const client = new Client({ name: 'test', version: '1' });
  await client.connect(transport);
  const call = async (name, args) =>
    JSON.parse((await client.callTool({ name: `repram_${name}`, arguments: args })).content[0].text);
  return { client, call };
}

const agentWith = (env) =>
  agentOver(
    new StdioClientTransport({
      command: process.execPath,
      args: [CLI, 'mcp'],
      env: { PATH, ...env },
      stderr: 'ignore',
    }),
  );

/** Answers PUT, GET and HEAD as the upstream nodes do: with no ETag, and with no metadata for a write. */
function upstreamNode() {
  const values = new Map();
  return createServer(async (req, res) => {
    const { pathname } = new URL(req.url, 'http://node');
    res.setHeader('X-REPRAM-Node', '1.0.0');
    if (req.method === 'PUT') {
      values.set(pathname, await buffer(req));
      return res.writeHead(201).end('OK');
    }
    const times = { 'X-Created-At': new Date().toISOString(), 'X-Original-TTL': 3600, 'X-Remaining-TTL': 3599 };
    return values.has(pathname) ? res.writeHead(200, times).end(values.get(pathname)) : res.writeHead(404).end();
  });
}

const folder = mkdtempSync(join(tmpdir(), 'repram-encryption-'));
const file = join(folder, 'team.secret');
const older = upstreamNode();
let secret: string;
let cluster: ProcessCluster;
let hasCryptography: boolean;

beforeAll(async () => {
  await command({}, 'secret', '--out', file);
  secret = readFileSync(file, 'utf8').trim();
  // The node has the secret in its environment, as it would if it were started from the user's shell.
  cluster = await new ProcessCluster({ REPRAM_VALUE_SECRET: secret }).start(1);
  await once(older.listen(0, '127.0.0.1'), 'listening');
  hasCryptography = (await run(PYTHON, ['-c', 'import cryptography'])).code === 0;
});
afterAll(async () => {
  older.close();
  await cluster.stop();
  rmSync(folder, { recursive: true });
});

test.concurrent.for([
  ['this release', () => cluster.node(0).url],
  ['an upstream node', () => `http://127.0.0.1:${older.address().port}`],
])('each kind of client reads what the others wrote through %s', async ([, urlOf], { skip, onTestFinished }) => {
  skip(!hasCryptography, "Python's cryptography package is not installed");
  const env = { REPRAM_URL: urlOf(), REPRAM_VALUE_SECRET_FILE: file };
  const repram = connect(urlOf(), { secret });
  const agent = await agentWith(env);
  onTestFinished(() => agent.client.close());
  const keys = ['javascript', 'python', 'command', 'agent'];
  const notes = keys.map((key) => `private note from ${key} ✓`);
  const python = (code) =>
    run(PYTHON, ['-B', '-X', 'utf8', '-c', `import repram\nnotes = repram.connect()\n${code}`], {
      ...env,
      PYTHONPATH: 'clients/python',
    });

  await Promise.all([
    repram.put(keys[0], notes[0]),
    python(`notes.put("${keys[1]}", "${notes[1]}")`),
    command(env, 'put', keys[2], notes[2]),
    agent.call('store', { key: keys[3], data: notes[3] }),
  ]);

  const each = (read) => Promise.all(keys.map(read));
  const read = await Promise.all([
    each((key) => repram.get(key)),
    python(`print(*map(notes.get, ${JSON.stringify(keys)}), sep="|", end="")`).then(({ stdout }) => stdout.split('|')),
    each(async (key, at) => (await command(env, at % 2 ? 'get' : 'wait', key)).stdout),
    each(async (key) => (await agent.call('retrieve', { key })).data),
  ]);
  expect(read).toEqual([notes, notes, notes, notes]);
  const stored = await each(async (key) => (await fetch(`${urlOf()}/v1/data/${key}`)).text());
  expect(stored).toEqual(keys.map(() => expect.stringMatching(/^.REPRAM(?!.*private)/s)));
});

test.concurrent("a node's own /mcp never uses the secret", async ({ onTestFinished }) => {
  const { url } = cluster.node(0);
  const agent = await agentOver(new StreamableHTTPClientTransport(new URL(`${url}/mcp`)));
  onTestFinished(() => agent.client.close());
  await connect(url, { secret }).put('team', 'private');
  expect(await agent.call('retrieve', { key: 'team' })).toEqual({
    error: expect.stringContaining('is encrypted'),
    code: 'secret_needed',
  });
});

test.concurrent('an MCP server with an embedded node encrypts, and its store tool says so', async ({
  onTestFinished,
}) => {
  const { url, endpoint } = cluster.node(0);
  const agent = await agentWith({ REPRAM_PEERS: endpoint, REPRAM_VALUE_SECRET: secret });
  onTestFinished(() => agent.client.close());
  await agent.call('store', { key: 'embedded', data: 'private' });
  expect((await connect(url, { secret }).wait('embedded')).text()).toBe('private');
  expect((await agent.client.listTools()).tools[0].description).toContain('Notes are encrypted');
});

test.concurrent.for([
  ['get', {}, 'is encrypted'],
  ['wait', {}, 'is encrypted'],
  ['get', { REPRAM_VALUE_SECRET: createSecret() }, 'a different secret'],
])('%s prints nothing and exits with 65 if it lacks the secret (%#)', async ([name, env, message]) => {
  const { url } = cluster.node(0);
  await connect(url, { secret }).put('locked', 'private');
  const ran = await command(env, name, 'locked', '--url', url);
  expect(ran).toEqual({ code: 65, stdout: '', stderr: expect.stringContaining(message) });
});

test.concurrent('wait reads its secret from a pipe, which can be read only once', async () => {
  const { url } = cluster.node(0);
  await connect(url, { secret }).put('piped', 'private');
  const env = { REPRAM_URL: url, REPRAM_VALUE_SECRET_FILE: '/dev/stdin' };
  const ran = await run('sh', ['-c', 'cat "$0" | "$1" "$2" wait piped', file, process.execPath, CLI], env);
  expect(ran).toEqual({ code: 0, stdout: 'private', stderr: '' });
});

test.concurrent('a secret in a misspelled variable or in a flag is rejected, and is not repeated', async () => {
  const put = ['put', 'k', 'v', '--url', cluster.node(0).url];
  const runs = [await command({ REPRAM_SECRET: secret }, ...put), await command({}, ...put, `--secret=${secret}`)];
  expect(runs.map(({ code, stderr }) => [code, stderr.includes(secret)])).toEqual([
    [2, false],
    [2, false],
  ]);
});

test.concurrent('a secret file is private and is never overwritten', async () => {
  expect((await command({}, 'secret', '--out', file)).code).toBe(1);
  expect([readFileSync(file, 'utf8').trim(), statSync(file).mode & 0o777]).toEqual([secret, 0o600]);
});
