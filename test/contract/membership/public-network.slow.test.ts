import { mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { ApiClient } from '../../../src/api/client/api-client.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { RunningNode } from '../../../src/node/node.js';
import { encodeBase64 } from '../../../src/wire/fields.js';
import { DAY_S, KEYS, signedLine } from '../../support/root-lists.js';
import { startTestNode, stopAndKeepPort } from '../support/test-node.js';

const TOKEN = 'a-token-of-the-tests';
const folder = mkdtempSync(join(tmpdir(), 'public-network-'));
const omegaFile = join(folder, 'roots');
const running: RunningNode[] = [];

afterAll(async () => {
  await Promise.all(running.map((node) => node.stop()));
  rmSync(folder, { recursive: true });
});

async function start(nodeId: string, adminToken?: string, file = omegaFile): Promise<RunningNode> {
  const omega = { network: 'public', omegaFile: file, omegaPublicKeys: [encodeBase64(KEYS.publicKey)] } as const;
  const cacheDir = join(folder, nodeId);
  const node = await startTestNode({ ...omega, cacheDir, nodeId, adminToken, recoveryIntervalMs: 500 });
  running.push(node);
  return node;
}

function clientOf({ port }: RunningNode, adminToken?: string): ApiClient {
  return new ApiClient({ request: createHttpRequest() }, { url: `127.0.0.1:${port}`, timeoutMs: 60_000, adminToken });
}

function refusal(status: number, text: string) {
  return { meta: { status }, message: expect.stringContaining(text) };
}

test("a volunteer passes commands on to a root, which asks for the roots' admin token", async () => {
  // The list names the ports that the system has picked, so it appears after the roots have started.
  const roots = [await start('r1', TOKEN), await start('r2', TOKEN), await start('r3', TOKEN)] as const;
  expect((await clientOf(roots[0]).status({ verbose: true })).no_root_list?.nodes).toEqual(['r1']);
  const nodes = roots.map(({ port }) => `127.0.0.1:${port}`);
  writeFileSync(`${omegaFile}.new`, signedLine({ nodes, expiresS: Math.floor(Date.now() / 1000) + DAY_S }));
  renameSync(`${omegaFile}.new`, omegaFile);
  const atRoot = clientOf(roots[0], TOKEN);
  await expect.poll(() => atRoot.next()).toMatchObject({ ok: true, detail: 'all 3 roots are ready' });
  expect((await atRoot.status({ verbose: true })).no_root_list).toBeUndefined();
  const volunteer = await start('v1');
  const other = await start('v2');
  const stranger = clientOf(volunteer);
  const owner = clientOf(volunteer, TOKEN);
  await Promise.all([volunteer.ready, other.ready]);

  const marks = async (client: ApiClient) => (await client.nodes()).map(({ id, root }) => (root ? `${id} root` : id));
  await expect.poll(() => marks(stranger)).toEqual(['v1', 'r1 root', 'r2 root', 'r3 root', 'v2']);
  for (const root of roots) await expect.poll(() => marks(clientOf(root, TOKEN))).toHaveLength(5);
  await expect
    .poll(() => stranger.status({ verbose: true }))
    .toMatchObject({
      assessment: { state: 'healthy' },
      quorum: { needed: 2, live: 3 },
      roots: { total: 3, up: ['r1', 'r2', 'r3'], self: false },
      token_gaps: { client: [], admin: ['v1', 'v2'] },
    });

  for (const command of [
    () => stranger.removeNode('r2', { force: true }),
    () => stranger.removeNode('v2', { force: true }),
    () => stranger.migrate({ source: 'r3', target: 'v1' }),
    () => stranger.merge(`127.0.0.1:${other.port}`),
    () => stranger.begin(),
  ])
    await expect(command()).rejects.toMatchObject(refusal(401, 'the root at 127.0.0.1:'));
  await expect(clientOf(volunteer, 'a-wrong-token-of-the-tests').begin()).rejects.toMatchObject(refusal(403, 'root'));
  expect(await stranger.operations()).toEqual([]);

  expect(await owner.begin()).toEqual({ status: 'in_a_cluster' });
  await expect(owner.migrate({ source: 'r3', target: 'v1' })).rejects.toMatchObject(
    refusal(409, 'publish a root list'),
  );
  await expect(atRoot.migrate({ source: 'v2', target: 'v1' })).rejects.toMatchObject(refusal(409, 'on one of them'));
  const removal = await owner.removeNode('v2', { force: true });
  if (removal === 'already-removed') throw new Error('the node was already removed');
  expect(removal.by).toMatch(/^r/);
  expect(await owner.operation(removal.id)).toBeDefined();
  await expect.poll(async () => (await owner.operation(removal.id))?.state).toBe('done');

  await Promise.all(roots.map(stopAndKeepPort));
  await expect(owner.removeNode('r1', { force: true })).rejects.toMatchObject(refusal(503, 'cannot reach any root'));
});

test('a refresh on one node changes the roots of all, and their lagging files block nothing', async () => {
  const publish = (id: string, nodes: readonly RunningNode[], days: number): void => {
    const addresses = nodes.map(({ port }) => `127.0.0.1:${port}`);
    const expiresS = Math.floor(Date.now() / 1000) + days * DAY_S;
    writeFileSync(join(folder, `${id}.list`), signedLine({ nodes: addresses, expiresS }));
  };
  const ids = ['a', 'b', 'c', 'd'];
  const nodes = await Promise.all(ids.map((id) => start(id, TOKEN, join(folder, `${id}.list`))));
  const [a, b] = nodes.map((node) => clientOf(node, TOKEN)) as [ApiClient, ApiClient];
  await expect(a.refreshRoots()).rejects.toMatchObject(refusal(502, 'cannot read the file'));
  for (const id of ids) publish(id, nodes.slice(0, 3), 1);
  await Promise.all(nodes.map(({ ready }) => ready));
  await expect.poll(() => b.next()).toMatchObject({ ok: true, detail: 'all 3 roots are ready' });
  expect(await a.refreshRoots()).toMatchObject({ status: 'unchanged', unreached: [] });
  await expect(clientOf(nodes[0] as RunningNode).refreshRoots()).rejects.toMatchObject({ meta: { status: 401 } });

  publish('a', nodes.slice(1), 2);
  await a.refreshRoots();
  const mayStop = { ok: true, detail: 'all 3 roots are ready; the old root a may stop now' };
  await expect.poll(() => b.next()).toMatchObject(mayStop);
  await expect(b.refreshRoots()).rejects.toMatchObject(refusal(502, 'has already seen a newer list'));
  expect(await b.next()).toMatchObject(mayStop);
  await expect.poll(async () => (await b.status({ verbose: true })).older_root_list).toBeUndefined();
});

test('a node without a root list refuses a refresh', async () => {
  const node = await startTestNode({});
  running.push(node);
  await expect(clientOf(node).refreshRoots()).rejects.toMatchObject(refusal(409, 'uses no root list'));
});
