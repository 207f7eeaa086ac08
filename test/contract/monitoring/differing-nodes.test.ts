import { afterEach, expect, test, vi } from 'vitest';
import { RateLimiter } from '../../../src/network/http/request-admission.js';
import type { RunningNode } from '../../../src/node/node.js';
import { RecordingLog } from '../../support/ports.js';
import { ask, json } from '../support/ask.js';
import { metricIs, put, status, TreeNodes } from '../support/tree-nodes.js';

const TOKEN = 't'.repeat(32);
const OTHER = 'o'.repeat(32);
const BEARER = `Authorization: Bearer ${TOKEN}`;

const nodes = new TreeNodes({ drainTimeoutMs: 0 });
afterEach(() => {
  vi.restoreAllMocks();
  return nodes.stop();
});

async function read({ port }: RunningNode, path = '/v1/status?verbose', ...more: string[]) {
  return json(await ask(port, 'GET', path, { headers: [BEARER, ...more] }));
}

test('status names the members of its enclave with other tokens, and no client sees a hash', async () => {
  const n1 = await nodes.substrate('n1', [], { clientToken: TOKEN });
  await n1.ready;
  await nodes.substrate('west', [n1], { clientToken: OTHER, enclave: 'west' });
  await nodes.substrate('n2', [n1], { clientToken: OTHER });
  const n3 = await nodes.substrate('n3', [n1], { clientToken: TOKEN });
  await metricIs(n1, 'repram_quorum_basis', 3);
  const detail = expect.stringContaining('n2 has different client tokens or permissions than n1 and n3');
  await expect.poll(() => read(n1)).toMatchObject({ token_gaps: { detail, different: ['n2'] } });
  expect(JSON.stringify(await read(n1))).not.toMatch(/[\da-f]{64}/);
  expect((await read(n3, '/v1/topology'))['tokens']).toEqual({ client: true, admin: false });
});

test('each new hash that differs counts as a wrong token', async () => {
  const node = await nodes.start({ rateLimit: 0, clientToken: TOKEN });
  const penalize = vi.spyOn(RateLimiter.prototype, 'penalize');
  for (const hash of ['a', 'a', 'b'])
    expect(await read(node, '/v1/topology', `X-Repram-Tokens: ${hash}`)).toMatchObject({ tokens: { same: false } });
  expect(penalize).toHaveBeenCalledTimes(2);
});

test.each([
  ['it has a different cluster secret', [TOKEN], [OTHER]],
  ['it has no cluster secret', [TOKEN], []],
  ['it has a cluster secret, but this node has none', [], [OTHER]],
])('a rejected node reports no quorum, and its seed logs once: %s', async (fault, ofSeed, clusterSecrets) => {
  const log = new RecordingLog();
  const seed = await nodes.start({ clusterSecrets: ofSeed }, log);
  await seed.ready;
  for (const nodeId of ['a', 'b']) {
    const joiner = await nodes.start({ nodeId, clusterSecrets, peers: [{ host: '127.0.0.1', port: seed.port }] });
    await expect
      .poll(() => status(joiner))
      .toMatchObject({ alone: { cause: 'secret' }, quorum: { needed: 2, live: 1 } });
  }
  expect(log.lines.filter(({ message }) => message.includes('joining node'))).toEqual([
    { level: 'warn', message: `rejected a joining node: ${fault}`, fields: { address: '127.0.0.1' } },
  ]);
  expect([(await status(seed))['quorum'], await put(seed, 'k', 'v')]).toEqual([{ needed: 1, live: 1 }, 201]);
});

test("status and next quote a waiting node's advice with its URL", async () => {
  const n1 = await nodes.substrate('n1');
  await n1.ready;
  const n2 = await nodes.substrate('n2', [n1], { enclave: 'west' });
  const detail = expect.stringContaining(`"repram-node begin --url ${n2.url}"`);
  await expect.poll(async () => (await fetch(`${n1.url}/v1/cluster/next`)).json()).toMatchObject({ detail });
  const command = 'repram-node begin';
  expect(await read(n1)).toMatchObject({ assessment: { advice: detail }, notices: [{}, { command, url: n2.url }] });
  expect(await read(n2)).toMatchObject({ notices: [{ code: 'state', level: 'error', command }] });
});

test('status names the members with --replication 1 or 2, but not a lone node', async () => {
  const n1 = await nodes.substrate('n1', [], { replication: 1 });
  await n1.ready;
  expect(await read(n1)).not.toHaveProperty('low_replication');
  await nodes.substrate('n2', [n1], { replication: 2 });
  const n3 = await nodes.substrate('n3', [n1]);
  const detail = expect.stringMatching(/^n1 has --replication 1.*one copy.*n2 has --replication 2.*four or more/);
  await expect.poll(() => read(n3)).toMatchObject({ low_replication: { detail, nodes: ['n1', 'n2'] } });
});
