// Pins the order of the router's checks. Each request fails several checks, and its answer shows which one ran first.
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { requestText } from '../hostile/input.js';
import { exchange, type RawAnswer, RawConnection, statusOf } from '../support/raw-connection.js';
import { type ScriptedNode, startScriptedNode } from '../support/scripted-node.js';

const bearer = (holder: string): string => `Authorization: Bearer token-that-is-for-${holder}`;
const WRITER = bearer('writer');
const READER = bearer('reader');
const SCOPED = bearer('scoped');
const ADMIN = bearer('admin');

const SITE = 'https://site.example';
const OTHER_SITE = `Origin: ${SITE}`;
const STRANGER = 'X-Forwarded-For: 203.0.113.9';
const REBOUND = ['Host: site.example', 'Accept-Language: en'];
const HUGE_BODY = 'Content-Length: 999999999';
const SIGNED = 'X-Repram-Signature: 00';

/** No route has this method. */
const ODD = 'PROPFIND';

/** The routes that any node of the cluster can serve. */
const DATA = [
  '/v1/data/k',
  '/v1/keys',
  '/v1/locks',
  '/v1/read',
  '/v1/change',
  '/v1/watch',
  '/v1/increment',
  '/v1/queues',
  '/v1/queues/q/add',
  '/mcp',
  '/mcp/',
];
const EVENTS = '/v1/events';
/** Reports about one node that need a token. */
const REPORTS = ['/v1/status', '/v1/topology', '/v1/overview', '/v1/openapi.json'];
const METRICS = ['/v1/metrics', '/metrics'];
const HEALTH = '/v1/health';
const PROBES = ['/livez', '/readyz', '/'];
const ADMINS = ['/v1/cluster/nodes', '/v1/cluster/nodes/n', '/v1/cluster/join'];
const PEERS = ['/v1/gossip/message', '/v1/bootstrap', '/v1/replica'];
const PROTECTED = [...DATA, EVENTS, ...REPORTS];

const started: ScriptedNode[] = [];
let directory = '';
let credentials: Partial<NodeConfig> = {};
/** Has no credentials, and its rate limits are used up. */
let openAndLimited: ScriptedNode;
/** These have credentials. */
let secured: ScriptedNode;
let limited: ScriptedNode;

async function start(config: Partial<NodeConfig>): Promise<ScriptedNode> {
  const node = await startScriptedNode({ network: 'private', rateLimit: 1_000_000, ...config });
  started.push(node);
  return node;
}

/** Starts a node that allows one request in 1,000 seconds, and sends that request as a client and as an operator. */
async function startLimited(config: Partial<NodeConfig>): Promise<ScriptedNode> {
  const node = await start({ ...config, rateLimit: 0.001 });
  for (const path of [HEALTH, '/v1/metrics']) await send(node, 'GET', path);
  return node;
}

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'repram-order-'));
  const clientTokensFile = join(directory, 'tokens');
  const tokens = [
    'token-that-is-for-writer writer read,write',
    'token-that-is-for-reader reader read',
    'token-that-is-for-scoped scoped read,write keys=ours: queues=ours:',
  ];
  await writeFile(clientTokensFile, tokens.join('\n'));
  credentials = { clientTokensFile, adminToken: 'token-that-is-for-admin', clusterSecrets: ['s'.repeat(32)] };
  openAndLimited = await startLimited({});
  secured = await start(credentials);
  limited = await startLimited(credentials);
});

afterAll(async () => {
  for (const node of started) node.stop();
  await rm(directory, { recursive: true });
});

async function send(node: ScriptedNode, method: string, path: string, ...headers: string[]): Promise<RawAnswer> {
  const host = headers.some((header) => header.startsWith('Host:')) ? [] : ['Host: localhost'];
  const answer = await exchange(node.port, requestText(method, path, [...host, ...headers]));
  if (typeof answer === 'string') throw new Error(`${method} ${path}: ${answer}`);
  return answer;
}

/** Expects each path to answer with this status, and with a body that contains `text`. */
async function expectAll(
  node: ScriptedNode,
  [method, ...headers]: readonly [method: string, ...headers: string[]],
  paths: readonly string[],
  status: number,
  text = '',
): Promise<void> {
  for (const path of paths) {
    const answer = await send(node, method, path, ...headers);
    expect([path, answer.status, answer.body.toString()]).toEqual([path, status, expect.stringContaining(text)]);
  }
}

describe('before any route', () => {
  const CLOSED = [...PROTECTED, ...METRICS, ...ADMINS, ...PEERS, '/unknown'];

  test('a malformed request is rejected before the entry rule', async () => {
    await expectAll(openAndLimited, ['GET', STRANGER, 'Host: a b'], [...CLOSED, ...PROBES], 400, 'Bad Host');
  });

  test('a preflight passes every check', async () => {
    const preflight = ['OPTIONS', STRANGER, OTHER_SITE, 'Access-Control-Request-Method: PUT'] as const;
    for (const node of [openAndLimited, limited]) await expectAll(node, preflight, CLOSED, 200);
  });

  test('any other OPTIONS request meets only the rate limit', async () => {
    await expectAll(secured, ['OPTIONS'], CLOSED, 200);
    await expectAll(openAndLimited, ['OPTIONS', STRANGER], CLOSED, 429);
  });

  test('the entry rule checks the address, then the page, and both come before the rate limit and 405', async () => {
    await expectAll(openAndLimited, [ODD, STRANGER, OTHER_SITE], CLOSED, 403, 'Address not allowed');
    await expectAll(openAndLimited, [ODD, OTHER_SITE], CLOSED, 403, 'Site not allowed');
    await expectAll(openAndLimited, [ODD, ...REBOUND], CLOSED, 403, 'Host name not allowed');
  });

  test('the entry rule of a private port comes before the token', async () => {
    const laptop = await start({ ...credentials, inbound: 'false', isPortPrivate: true });
    await expectAll(laptop, [ODD], [...PROTECTED, ...ADMINS], 403, 'This port is private');
  });
});

describe('routes for clients', () => {
  test('a probe meets no check but 405, and the health route only the rate limit', async () => {
    await expectAll(openAndLimited, [ODD, STRANGER, OTHER_SITE], PROBES, 405);
    await expectAll(limited, [ODD], PROBES, 405);
    await expectAll(openAndLimited, [ODD, STRANGER, OTHER_SITE], [HEALTH], 429);
    await expectAll(secured, [ODD], [HEALTH, ...METRICS], 405);
  });

  test('the rate limit comes before the token', async () => {
    await expectAll(limited, [ODD], [...PROTECTED, ...METRICS, '/unknown'], 429);
  });

  test('operators have their own rate limit', async () => {
    const node = await start({ ...credentials, rateLimit: 0.001 });
    await expectAll(node, [ODD], ['/v1/status'], 401);
    await expectAll(node, [ODD], ['/v1/status', '/v1/topology', '/v1/overview', ...METRICS, ...ADMINS], 429);
    await expectAll(node, [ODD], ['/v1/keys'], 401);
  });

  test('the token and its permission come before 404 and 405', async () => {
    await expectAll(secured, [ODD], [...PROTECTED, '/unknown', '/v1/queues/q/unknown'], 401);
    await expectAll(secured, [ODD, bearer('nobody')], PROTECTED, 403, 'Invalid or revoked');
    const onlyRead = ['/v1/read', '/mcp', '/mcp/'];
    const others = PROTECTED.filter((path) => !onlyRead.includes(path));
    await expectAll(secured, [ODD, READER], others, 403, 'is read-only');
    await expectAll(secured, [ODD, READER], onlyRead, 405);
    await expectAll(secured, [ODD, WRITER], ['/unknown', '/v1/queues/q/unknown'], 404);
  });

  test('a percent-encoded path gets the checks of an unknown path', async () => {
    await expectAll(secured, ['GET'], ['/%6civez', '/v1/%68ealth', '/v1/%6detrics'], 401);
    await expectAll(secured, ['GET', WRITER], ['/%6civez', '/v1/%68ealth', '/v1/%6detrics'], 200);
    await expectAll(secured, ['GET', WRITER], ['/v1/%6beys', '/v1/%6fverview', '/v1/%63luster/nodes'], 404);
  });

  test('405 comes after an invalid key, and before the scope and the body limit', async () => {
    await expectAll(secured, [ODD, SCOPED], ['/v1/data/%ff'], 400, 'Invalid key');
    await expectAll(secured, [ODD, SCOPED, HUGE_BODY], PROTECTED, 405);
  });

  test('the scope of a name in the URL comes before the body limit', async () => {
    const outside = "Outside the token's scope";
    await expectAll(secured, ['PUT', SCOPED, HUGE_BODY], ['/v1/data/k'], 403, outside);
    await expectAll(secured, ['POST', SCOPED, HUGE_BODY], ['/v1/queues/q/add'], 403, outside);
    const listings = ['/v1/keys?prefix=k', '/v1/locks?prefix=k', '/v1/watch?prefix=k', '/v1/overview?queue=q'];
    await expectAll(secured, ['GET', SCOPED], listings, 403, outside);
    await expectAll(secured, ['PUT', SCOPED, HUGE_BODY], ['/v1/data/ours:k'], 413);
    await expectAll(secured, ['POST', SCOPED, HUGE_BODY], ['/v1/queues/ours:q/add', '/v1/read', '/v1/change'], 413);
    await expectAll(secured, ['POST', SCOPED, HUGE_BODY], ['/mcp'], 413);
  });

  test('a draining node rejects clients before the rate limit, unless they ask for the members', async () => {
    const node = await start(credentials);
    const nodeOverLimit = await startLimited(credentials);
    for (const each of [node, nodeOverLimit]) each.refuseClients();
    await expectAll(nodeOverLimit, [ODD], [...PROTECTED, HEALTH], 503, 'Shutting down');
    await expectAll(nodeOverLimit, [ODD, 'X-REPRAM-Members: 0'], DATA, 429);
    await expectAll(node, [ODD, 'X-REPRAM-Members: 0'], DATA, 401);
    await expectAll(node, [ODD, 'X-REPRAM-Members: 0', WRITER], DATA, 503, 'Shutting down');
    await expectAll(node, [ODD, ADMIN], [...ADMINS, ...PROBES], 405);
  });

  test('a replaced node redirects after the token, and before 405', async () => {
    const node = await start(credentials);
    node.moveTo({ host: '127.0.0.1', port: secured.port });
    await expectAll(node, [ODD], DATA, 401);
    await expectAll(node, [ODD, WRITER], [...DATA, EVENTS], 307);
  });

  test('a removal is checked after the token and before 405, and again between the body and its scope', async () => {
    const node = await start(credentials);
    const uploads = [
      { method: 'PUT', path: '/v1/data/ours:k', body: 'value' },
      { method: 'POST', path: '/v1/read', body: '{"keys":["k"]}' },
      { method: 'POST', path: '/v1/change', body: '{"changes":[{"key":"k","value":"v"}]}' },
      { method: 'POST', path: '/v1/queues/q/add', body: 'task' },
      { method: 'POST', path: '/v1/increment?key=ours:k', body: 'unwanted' },
      { method: 'POST', path: '/mcp', body: '{"jsonrpc":"2.0","id":1,"method":"ping"}' },
    ];
    const waiting = [];
    for (const { method, path, body } of uploads) {
      const connection = await RawConnection.open(node.port);
      connection.send(requestText(method, path, [SCOPED, 'Expect: 100-continue', `Content-Length: ${body.length}`]));
      expect(statusOf(await connection.answer()), path).toBe(100);
      waiting.push({ connection, path, body });
    }
    node.remove();
    for (const { connection, path, body } of waiting) {
      connection.send(body);
      expect(await connection.answer(), path).toMatchObject({ status: 503, headers: { 'retry-after': '10' } });
      connection.close();
    }
    await expectAll(node, [ODD], DATA, 401);
    await expectAll(node, [ODD, WRITER], DATA, 503, 'was removed');
    await expectAll(node, [ODD, WRITER], [EVENTS, ...REPORTS], 405);
  });
});

test('admin routes check the rate limit, the token, the path, the id, the method and the body limit', async () => {
  await expectAll(limited, [ODD], ADMINS, 429);
  await expectAll(secured, [ODD], [...ADMINS, '/v1/cluster/unknown'], 401);
  await expectAll(secured, [ODD, WRITER], ADMINS, 403, 'Invalid admin token');
  await expectAll(secured, [ODD, ADMIN], ['/v1/cluster/unknown'], 404);
  await expectAll(secured, [ODD, ADMIN], ['/v1/cluster/nodes/%ff'], 400, 'Invalid id');
  await expectAll(secured, [ODD, ADMIN, HUGE_BODY], ADMINS, 405);
  await expectAll(secured, ['POST', ADMIN, HUGE_BODY], ['/v1/cluster/join', '/v1/cluster/migrations'], 413);
});

test('peer routes check the method, that there is a signature, the body limit and the signature', async () => {
  await expectAll(limited, [ODD, HUGE_BODY], PEERS, 405);
  await expectAll(secured, ['POST', HUGE_BODY], PEERS, 403, 'Missing signature');
  await expectAll(limited, ['POST', SIGNED, HUGE_BODY], PEERS, 413);
  await expectAll(secured, ['POST', SIGNED], PEERS, 403, 'Invalid signature');
  // A sender without a valid signature is no peer, so it has a client's rate limit.
  await expectAll(limited, ['POST'], PEERS, 429);
  await expectAll(limited, ['POST', SIGNED], PEERS, 429);
});

describe('CORS', () => {
  /** Returns the paths whose answer another site's page may read. */
  async function readable(node: ScriptedNode, method: string, paths: string[], ...headers: string[]) {
    const answers = await Promise.all(paths.map((path) => send(node, method, path, OTHER_SITE, ...headers)));
    return paths.filter((_, at) => answers[at]?.headers['access-control-allow-origin'] === SITE);
  }

  test('a page can read why a client route rejected it', async () => {
    for (const node of [openAndLimited, limited, secured])
      expect(await readable(node, 'GET', PROTECTED)).toEqual(PROTECTED);
    expect(await readable(secured, ODD, DATA, WRITER)).toEqual(DATA);
  });

  test('a page with a token can read the answers, but not the overview or the status page', async () => {
    const open = ['/v1/data/k', '/v1/keys', '/v1/watch', EVENTS, '/v1/status', '/v1/metrics', HEALTH];
    expect(await readable(secured, 'GET', [...open, '/v1/overview', '/'], WRITER, 'Accept: text/html')).toEqual(open);
    expect(await readable(secured, ODD, ['/v1/overview'], WRITER)).toEqual([]);
  });

  test('a page can read nothing from an admin route but its rate limit', async () => {
    expect(await readable(openAndLimited, 'GET', ADMINS)).toEqual([]);
    expect(await readable(secured, 'GET', ADMINS)).toEqual([]);
    expect(await readable(secured, 'GET', ADMINS, ADMIN)).toEqual([]);
    expect(await readable(limited, 'GET', ADMINS)).toEqual(ADMINS);
  });

  test('a preflight opens no admin route, and opens MCP only to a page that may enter', async () => {
    const paths = ['/v1/data/k', '/mcp', '/mcp/', ...ADMINS];
    const asked = 'Access-Control-Request-Method: POST';
    expect(await readable(openAndLimited, 'OPTIONS', paths, asked)).toEqual(['/v1/data/k']);
    expect(await readable(secured, 'OPTIONS', paths, asked)).toEqual(['/v1/data/k', '/mcp', '/mcp/']);
  });
});
