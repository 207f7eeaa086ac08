import { mkdtemp, rename, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { JOB_CALLS } from '../../../src/api/calls/job-calls.js';
import { CALL_BY_CODE, CALL_BY_METHOD } from '../../../src/api/calls/value-calls.js';
import { PlainRoutes } from '../../../src/api/data/data-routes.js';
import type { SessionCall } from '../../../src/client/connection/session-frames.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import { waiterOf } from '../../../src/mcp/lock-ids.js';
import { TOOLS } from '../../../src/mcp/tools.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, metric } from '../support/ask.js';
import { waitUntil } from '../support/mux-world.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { silentLog, startTestNode } from '../support/test-node.js';

const SCOPES = {
  all: '',
  team: 'keys=ours: keys=ü/ queues=ours:',
  keys: 'keys=ours:',
  queues: 'queues=ours:',
  // Out of order and overlapping.
  lister: 'keys=l:d keys=l:b keys=l:b1 queues=l:d queues=l:b queues=l:b1',
  narrowed: 'keys=kept: keys=lost: queues=kept: queues=lost:',
  unlimited: '',
};
type Holder = keyof typeof SCOPES;

const VISIBLE = ['l:b', 'l:b1', 'l:b2', 'l:d1'];
/** Each is both a key and a queue. */
const NAMES = ['rivalteam', 'l:a-rivalteam', 'l:c-rivalteam', 'l:e-rivalteam', ...VISIBLE];
const ID = '00000000-0000-4000-8000-000000000000';

interface Answer {
  readonly status: number;
  readonly text: string;
}

let directory = '';
let node: RunningNode;
let routerOnly: RunningNode;

const tokenOf = (holder: string) => `token-that-is-for-${holder}`;
const bearer = (holder: Holder) => [`Authorization: Bearer ${tokenOf(holder)}`];

async function saveTokens(scopes: typeof SCOPES): Promise<void> {
  const lines = Object.entries(scopes).map(([name, scope]) => `${tokenOf(name)} ${name} read,write ${scope}\n`);
  await writeFile(join(directory, 'new'), lines.join(''));
  await rename(join(directory, 'new'), join(directory, 'tokens'));
}

async function http(holder: Holder, method: string, target: string, body = '', { port } = node): Promise<Answer> {
  const answer = await ask(port, method, target, { headers: bearer(holder), body });
  return { status: answer.status, text: answer.body.toString() };
}

async function session(holder: Holder, call: SessionCall): Promise<Answer> {
  const { ws, answers } = await openSession(node.port);
  ws.send(
    encodeCalls([
      [0, { operation: OPERATIONS.TOKEN, key: '', body: tokenOf(holder) }],
      [1, call],
    ]),
  );
  await waitUntil(() => answers.has(1));
  ws.close();
  return { status: answers.get(1)?.status ?? 0, text: new TextDecoder().decode(answers.get(1)?.body) };
}

async function mcp(holder: Holder, method: string, params: object): Promise<string> {
  const response = await fetch(`${node.url}/mcp`, {
    method: 'POST',
    headers: {
      authorization: `Bearer ${tokenOf(holder)}`,
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
    },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }),
  });
  return response.text();
}

const tool = (holder: Holder, name: string, args: object) => mcp(holder, 'tools/call', { name, arguments: args });

/** Reads a stream until it contains `last`. */
async function stream(holder: Holder, target: string, last: string, onOpen?: () => Promise<void>): Promise<string> {
  const { body } = await fetch(node.url + target, { headers: { authorization: `Bearer ${tokenOf(holder)}` } });
  await onOpen?.();
  let text = '';
  for await (const chunk of body ?? []) {
    text += Buffer.from(chunk).toString();
    if (text.includes(last)) break;
  }
  return text;
}

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'scopes-'));
  await saveTokens(SCOPES);
  const config = { clientTokensFile: join(directory, 'tokens'), protectMetrics: true };
  node = await startTestNode(config);
  routerOnly = await startTestNode(config, silentLog, { hasFastLane: false });
  for (const name of NAMES) {
    await node.client.put(name, name);
    await node.client.queue(name).add(name);
  }
  await routerOnly.client.put('rivalteam', 'rivalteam');
});

afterAll(async () => {
  await Promise.all([node.stop(), routerOnly.stop()]);
  await rm(directory, { recursive: true });
});

describe('every call', () => {
  async function walk(kind: 'keys' | 'queues', call: (holder: Holder, name: string) => Promise<Answer>) {
    for (const holder of ['team', kind] as const) {
      expect([200, 201, 404, 409, 412]).toContain((await call(holder, 'ours:1')).status);
      const existing = await call(holder, 'rivalteam');
      const missing = await call(holder, 'missing');
      expect(existing).toEqual({ status: 403, text: expect.stringMatching(/^$|ours:/) });
      expect(missing).toEqual(existing);
    }
    expect((await call(kind === 'keys' ? 'queues' : 'keys', 'ours:1')).status).toBe(403);
  }

  test.each([...CALL_BY_METHOD.keys()])('%s in the fast lane and the router', async (method) => {
    const lane = vi.spyOn(PlainRoutes.prototype, 'answer');
    onTestFinished(() => lane.mockRestore());
    const options = method === 'GET' ? ['/NAME?wait=0', '/NAME?consistency=quorum'] : [];
    for (const server of [node, routerOnly])
      for (const form of ['/NAME', '/?key=NAME', ...options])
        await walk('keys', (holder, name) =>
          http(holder, method, `/v1/data${form.replace('NAME', name)}`, method === 'PUT' ? '1' : '', server),
        );
    if (method === 'GET' || method === 'PUT') expect(lane).toHaveReturnedWith(true);
  });

  const BODIES: Record<number, string> = {
    [OPERATIONS.PUT]: '1',
    [OPERATIONS.EXACT_PUT]: '1',
    [OPERATIONS.CHANGE]: '-\n1',
    [OPERATIONS.EXACT_CHANGE]: '-\n1',
    [OPERATIONS.CHANGE_KEEPING_EXPIRY]: '*\n1',
  };

  test.each([...CALL_BY_CODE])('session operation %i', (operation, { kind }) =>
    walk('keys', (holder, key) =>
      session(
        holder,
        kind === 'watch'
          ? { operation, key: '', body: `\n${key}` }
          : { operation, key, body: BODIES[operation] ?? '', ttl: kind === 'change' ? 600 : 0 },
      ),
    ),
  );

  test.each(Object.entries(JOB_CALLS))(
    '%s over HTTP and in a session',
    async (_, { method, path, code, needs, each }) => {
      const list = each ? JSON.stringify({ tasks: [{}] }) : '';
      const [subject = 'prefix', ...others]: readonly string[] = needs;
      const kind = subject === 'key' ? 'keys' : 'queues';
      const query = others.map((name) => `${name}=${ID}`).join('&');
      for (const server of [node, routerOnly])
        await walk(kind, (holder, name) =>
          http(
            holder,
            method,
            `${path.replace('{queue}', name)}?${subject === 'queue' ? query : `${subject}=${name}`}`,
            list,
            server,
          ),
        );
      await walk(kind, (holder, key) =>
        session(holder, {
          operation: code,
          ...(subject === 'prefix'
            ? { key: '', body: each ? `\n${list}` : `prefix=${key}` }
            : { key, body: each ? `${query}\n${list}` : query }),
        }),
      );
    },
  );

  test('on several keys', async () => {
    await walk('keys', (holder, name) => http(holder, 'POST', '/v1/read', JSON.stringify({ keys: ['ours:1', name] })));
    await walk('keys', (holder, name) =>
      http(holder, 'POST', '/v1/change', JSON.stringify({ changes: [{ delete: 'ours:none' }, { delete: name }] })),
    );
    await walk('keys', (holder, name) => http(holder, 'GET', `/v1/keys?prefix=${name}`));
    await walk('keys', (holder, name) => http(holder, 'GET', `/v1/locks?prefix=${name}`));
    expect((await http('team', 'GET', '/v1/watch?prefix=rivalteam')).status).toBe(403);
  });

  test.each(Object.keys(TOOLS))('%s', async (name) => {
    const listed: { name: string; inputSchema: { properties: object } }[] = JSON.parse(
      /\{.*/.exec(await mcp('team', 'tools/list', {}))?.[0] ?? '',
    ).result.tools;
    const fields = Object.keys(listed.find((each) => each.name === name)?.inputSchema.properties ?? {});
    const rest = Object.entries({
      data: '1',
      id: ID,
      lease_id: ID,
      attempt_id: ID,
      lock_id: waiterOf(undefined).id,
      timeout_seconds: 0,
    }).filter(([field]) => fields.includes(field));
    const subjects = fields.filter((field) => ['key', 'keys', 'queue', 'prefix'].includes(field));
    expect(subjects).not.toEqual([]);
    for (const field of subjects) {
      const call = (value: string) =>
        tool('team', name, { ...Object.fromEntries(rest), [field]: field === 'keys' ? [value] : value });
      expect(await call(`ours:${name}`)).not.toContain('"isError":true');
      expect(await call('rivalteam')).toMatch(/^(?=.*"isError":true)(?=.*ours:)(?=.*out_of_scope)/s);
    }
  });

  afterAll(async () => {
    expect([await node.client.get('rivalteam'), await node.client.exists('missing')]).toEqual(['rivalteam', false]);
    expect(await node.client.queue('rivalteam').stats()).toMatchObject({ waiting: 1, running: 0 });
  });
});

test('only the decoded name counts, however it is spelled', async () => {
  const part = fc.constantFrom(
    'ours:',
    'OURS:',
    'ours',
    'ours%3A',
    'ü/',
    'u\u0308/',
    '../',
    '/',
    ' ',
    '\uFEFF',
    'rivalteam',
  );
  const escapes = fc.array(fc.boolean(), { minLength: 1 });
  await fc.assert(
    fc.asyncProperty(fc.array(part, { minLength: 1, maxLength: 3 }), escapes, async (parts, escaped) => {
      const key = `${parts.join('')}x`;
      const spelled = [...key]
        .map((char, index) =>
          escaped[index % escaped.length] ? Buffer.from(char).toString('hex').replace(/../g, '%$&') : encodeURI(char),
        )
        .join('');
      await node.client.put(key, key);
      const expected = /^(ours:|ü\/)/.test(key) ? { status: 200 } : { status: 403 };
      for (const form of [spelled, `?key=${spelled}`, `${spelled}?wait=0`])
        expect(await http('team', 'GET', `/v1/data/${form}`)).toMatchObject(expected);
      expect(await session('team', { operation: OPERATIONS.GET, key })).toMatchObject(expected);
      expect(await http('team', 'POST', '/v1/read', JSON.stringify({ keys: [key] }))).toMatchObject(expected);
      const isQueue = /^[\w:]+$/.test(key);
      expect(isQueue ? [expected.status] : [400, 403, 404]).toContain(
        (await http('team', 'GET', `/v1/queues/${spelled}`)).status,
      );
    }),
    { numRuns: 50 },
  );
});

test.each([
  '/v1/data/ours:/../rivalteam',
  '/v1/data/ours:1?key=rivalteam',
  '/v1/data/rivalteam?key=ours:1',
  '/v1/data/?key=ours:1&key=rivalteam',
  '/v1/data/?key=rivalteam&key=ours:1',
  '/v1/queues/ours:1?queue=rivalteam',
  '/v1/queues/rivalteam?queue=ours:1',
])('a second name in %s opens nothing', async (target) => {
  expect((await http('team', 'GET', target)).text).not.toContain('rivalteam');
});

describe('a token sees only its own names', () => {
  const get = async (target: string) => JSON.parse((await http('lister', 'GET', target)).text);

  test.each(['', '&prefix=l:', '&values=true', '&details=true'])('in pages of keys%s', async (query) => {
    for (const limit of [1, 2, 3, 4, 5]) {
      const pages = [await get(`/v1/keys?limit=${limit}${query}`)];
      while (pages.at(-1).next_cursor)
        pages.push(await get(`/v1/keys?limit=${limit}${query}&cursor=${pages.at(-1).next_cursor}`));
      expect(pages.flatMap(({ keys }) => keys).map((item) => item.key ?? item)).toEqual(VISIBLE);
      expect(JSON.stringify(pages)).not.toContain('rivalteam');
    }
  });

  test('in a listing of locks', async () => {
    const keys = ['l:a-rivalteam-lock', 'l:b-lock', 'l:c-rivalteam-lock', 'l:d-lock'];
    const claims = await Promise.all(keys.map((key) => node.client.claim(key)));
    const first = await get('/v1/locks?limit=1');
    const pages = [first, await get(`/v1/locks?cursor=${first.next_cursor}`)];
    const listed = await tool('lister', 'repram_list_locks', {});
    await Promise.all(claims.map((claim) => claim.release()));
    expect(pages).toMatchObject([{ locks: [{ key: 'l:b-lock' }] }, { locks: [{ key: 'l:d-lock' }] }]);
    expect(listed).toContain('l:d-lock');
    expect(JSON.stringify(pages) + listed).not.toContain('rivalteam');
  });

  test.each(['a', ...NAMES])('after the cursor %s', async (cursor) => {
    const rest = VISIBLE.filter((name) => name > cursor);
    expect((await get(`/v1/keys?cursor=${cursor}`)).keys).toEqual(rest);
    expect((await get(`/v1/queues?cursor=${cursor}`)).queues).toMatchObject(
      VISIBLE.filter((name) => name >= cursor).map((name) => ({ name })),
    );
  });

  test('in watches, MCP listings and the overview', async () => {
    const watched = await stream('lister', '/v1/watch?values=true', 'l:d1', async () => {
      for (const name of NAMES) await node.client.put(name, name);
    });
    const texts = [
      watched,
      await stream('lister', '/v1/watch?since=0', 'l:d1'),
      (await session('lister', { operation: OPERATIONS.WATCH, key: '', body: '0\nl:' })).text,
      (await session('lister', { operation: OPERATIONS.QUEUES, key: '' })).text,
      (await http('lister', 'GET', '/v1/overview')).text,
      await tool('lister', 'repram_list_keys', { values: true }),
      await tool('lister', 'repram_list_queues', {}),
      await tool('lister', 'repram_wait', { prefix: 'l:' }),
    ];
    for (const text of texts) expect(text).toMatch(/^(?!.*rivalteam).*l:b/s);
  });

  test.each([
    '/v1/overview',
    '/v1/overview?queue=rivalteam',
    '/v1/status?verbose',
    '/v1/topology?verbose',
    '/metrics',
    '/v1/metrics',
  ])('in %s, even right after a token that sees all', async (target) => {
    expect((await http('all', 'GET', target)).status).toBe(200);
    expect((await http('lister', 'GET', target)).text).not.toContain('rivalteam');
  });
});

test('MCP names the prefixes, and generates keys inside them', async () => {
  const hello = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo: { name: 'test', version: '1' } };
  expect(await mcp('team', 'initialize', hello)).toContain('ours:');
  expect(await mcp('all', 'initialize', hello)).not.toContain('ours:');
  expect(await tool('keys', 'repram_store', { data: 'x' })).toMatch(/ours:[\da-f-]{36}/);
});

test('narrowing a token ends its open waits and watches', async () => {
  const waits = () => metric(node.port, 'repram_waits', bearer('all'));
  const untouched = http('lister', 'GET', '/v1/data/l:b-late?wait=60s');
  const holders = ['narrowed', 'unlimited'] as const;
  const inSessions = holders.flatMap((holder) => [
    session(holder, { operation: OPERATIONS.TAKE, key: 'lost:1', body: 'wait=60s' }),
    session(holder, { operation: OPERATIONS.WATCH, key: '', body: '0\nlost:', ttl: 60 }),
    session(holder, { operation: OPERATIONS.WAIT, key: 'lost:1', ttl: 60 }),
  ]);
  const overHttp = Promise.allSettled(
    holders.flatMap((holder) => [
      http(holder, 'POST', '/v1/queues/lost:1/take?wait=60s'),
      http(holder, 'GET', '/v1/data/lost:1?wait=60s'),
      stream(holder, '/v1/watch', 'lost:1'),
      tool(holder, 'repram_wait', { prefix: 'lost:', timeout_seconds: 60 }),
    ]),
  );
  await expect.poll(waits).toBeGreaterThanOrEqual(7);
  await saveTokens({ ...SCOPES, narrowed: 'keys=kept:', unlimited: 'keys=kept:' });
  for (const answer of inSessions) expect((await answer).status).toBe(403);
  await overHttp;
  await node.client.queue('lost:1').add('x');
  expect(await node.client.queue('lost:1').stats()).toMatchObject({ waiting: 1 });
  expect((await http('narrowed', 'PUT', '/v1/data/kept:1', 'x')).status).toBe(201);
  await node.client.put('l:b-late', 'x');
  expect((await untouched).status).toBe(200);
  await node.client.delete('l:b-late');
});
