import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { CLI, freePort, type NodeProcess } from '../../scripts/lib/node-process.js';
import { ProcessCluster } from '../support/process-cluster.js';

let folder: string;
let tokenFile: string;
let cluster: ProcessCluster;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'repram-tokens-'));
  tokenFile = join(folder, 'token');
  const env = { REPRAM_PROFILE: 'local', REPRAM_CLUSTER_SECRET: 'a secret of this test', REPRAM_JOIN_POLICY: 'token' };
  cluster = await new ProcessCluster(env).start(2);
});
afterEach(async () => {
  await cluster.stop();
  rmSync(folder, { recursive: true, force: true });
});

async function invite(): Promise<string> {
  const { token } = await cluster.node(0).json<{ token: string }>('/v1/cluster/join-token?once=true');
  writeFileSync(tokenFile, token);
  return token;
}

async function joined(env: Readonly<Record<string, string>>): Promise<NodeProcess> {
  const node = await cluster.add('new', await freePort(), env).start();
  await cluster.voting();
  return node;
}

async function next(): Promise<string> {
  const { ok, detail } = await cluster.node(0).json<{ ok: boolean; detail: string }>('/v1/cluster/next');
  return ok ? 'yes' : detail;
}

/** Returns the exit code of the configuration check. */
async function check(node: NodeProcess): Promise<number | string> {
  await node.spawn({ command: [process.execPath, CLI, '--print-config'] });
  return node.exited();
}

test.each([
  ['deleted', () => rmSync(tokenFile)],
  ['emptied', () => writeFileSync(tokenFile, '')],
])('a member with a data directory restarts after its token file was %s', async (_, spoil) => {
  await invite();
  const node = await joined({ REPRAM_JOIN_TOKEN_FILE: tokenFile, REPRAM_DATA_DIR: join(folder, 'data') });
  spoil();
  await expect.poll(next).toBe('yes');
  await node.stop();
  expect(await check(node), node.log).toBe(0);
  await node.start();
  await expect.poll(next).toBe('yes');
});

test('a member restarts with a token in its environment that is no longer valid', async () => {
  const token = await invite();
  const node = await joined({ REPRAM_JOIN_TOKEN: token, REPRAM_DATA_DIR: join(folder, 'data') });
  await node.stop();
  await node.start({ env: { REPRAM_JOIN_TOKEN: token.slice(0, -1) } });
  await expect.poll(next).toBe('yes');
});

test('`next` says no if a member without a data directory has lost its token file', async () => {
  await invite();
  const node = await joined({ REPRAM_JOIN_TOKEN_FILE: tokenFile });
  await expect.poll(next).toBe('yes');
  rmSync(tokenFile);
  await expect.poll(next).toMatch(/new .*token/);
  await node.stop();
  expect(await check(node)).toBe(69);
});

test('`next` says no until a member that would get a new id has a new token', async () => {
  await invite();
  const env = { REPRAM_JOIN_TOKEN_FILE: tokenFile, REPRAM_NODE_ID: '' };
  const node = cluster.add('new', await freePort(), env);
  await node.spawn();
  await expect.poll(next).toContain('its join token is used up or has expired');
  await invite();
  await expect.poll(next).toBe('yes');
  await node.stop();
  await node.spawn();
  await cluster.ready([node]);
});

test('a node that was never admitted still needs its token', async () => {
  await invite();
  await joined({ REPRAM_JOIN_TOKEN_FILE: tokenFile });
  const env = { REPRAM_JOIN_TOKEN_FILE: tokenFile, REPRAM_DATA_DIR: join(folder, 'data') };
  const node = await cluster.add('late', await freePort(), env).start();
  await expect.poll(() => node.log).toMatch(/token.* used/);
  await node.stop();
  rmSync(tokenFile);
  expect(await check(node)).toBe(69);
  await expect(node.start()).rejects.toThrow(/exited with 69:.*--join-token-file.*cannot read the file/s);
});
