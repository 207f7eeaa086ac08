import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { CLI, freePort, freePorts, NodeProcess } from '../../scripts/lib/node-process.js';
import { thisMachine } from '../../src/host/data-dir/machine.js';
import { startNode, startTestNode } from '../../src/node/index.js';
import { loneRoot } from '../support/lone-root.js';

function newHome(): string {
  const home = mkdtempSync(join(tmpdir(), 'repram-home-'));
  onTestFinished(() => rmSync(home, { recursive: true }));
  return home;
}

async function startAt(home: string, port: number, peers: readonly number[] = []): Promise<NodeProcess> {
  const seeds = peers.map((peer) => `127.0.0.1:${peer}`).join();
  const node = new NodeProcess(`n${port}`, port, { XDG_STATE_HOME: home, ...(seeds && { REPRAM_PEERS: seeds }) });
  onTestFinished(() => node.kill());
  return node.start();
}

async function rootAtHome() {
  const home = newHome();
  const root = loneRoot(await freePort(), { HOME: home, XDG_STATE_HOME: home });
  onTestFinished(() => root.process.kill());
  return { home, root, node: root.process };
}

async function lock(node: NodeProcess, key: string): Promise<number> {
  const init = { method: 'PUT', body: 'x', headers: { 'if-none-match': '*' } };
  return (await node.request(`/v1/data/${key}?ttl=3600&hold=true`, init)).status;
}

/**
 * Copies the files of a 0.7.0 root that crashed while the lock `held` was taken. Only the machine, the port and the
 * time of the crash are adapted.
 */
async function copyDirOf070(path: string, port: number): Promise<void> {
  const fixture = 'test/compat/data-dir-0.7.0';
  const read = (name: string): string => readFileSync(join(fixture, name), 'utf8').replaceAll(':8080', `:${port}`);
  mkdirSync(path, { recursive: true });
  for (const name of readdirSync(fixture)) writeFileSync(join(path, name), read(name));
  const owner = JSON.parse(read('owner.json'));
  const claims = JSON.parse(read('claims.json'));
  const at = Date.now();
  writeFileSync(join(path, 'owner.json'), JSON.stringify({ ...owner, machine: await thisMachine() }));
  writeFileSync(join(path, 'claims.json'), JSON.stringify({ ...claims, at, until: at + claims.until - claims.at }));
}

test('without --data-dir, a root keeps its id in a crash, and does not grant a held lock again', async () => {
  const { home, root, node } = await rootAtHome();
  const id = await root.restart();
  await expect.poll(() => lock(node, 'held')).toBe(201);
  expect(node.log).toContain(join(home, 'repram-node', `${node.port}-`));

  expect(await root.restart()).toBe(id);
  await expect.poll(() => lock(node, 'free')).toBe(201);
  expect(await lock(node, 'held')).toBe(503);
});

test.each(['stop', 'kill'] as const)('a lone node does not grant a held lock again after a %s', async (end) => {
  const node = await startAt(newHome(), await freePort());
  await expect.poll(() => lock(node, 'held')).toBe(201);
  await node[end]();
  await node.start();
  await expect.poll(() => lock(node, 'free')).toBe(201);
  expect(await lock(node, 'held')).toBe(503);
});

test('a lone node neither waits for the local cluster that had its port, nor erases its votes', async () => {
  const home = newHome();
  const ports = await freePorts(3);
  const cluster = await Promise.all(ports.map((port) => startAt(home, port, ports)));
  const first = cluster[0] as NodeProcess;
  await expect.poll(() => first.json('/v1/status')).toMatchObject({ voters: { live: 3 } });
  await expect.poll(() => lock(first, 'held')).toBe(201);
  for (const node of [...cluster].reverse()) await node.stop();

  const lone = await startAt(home, first.port);
  await expect.poll(() => lock(lone, 'trial')).toBe(201);
  await lone.stop();

  await Promise.all(cluster.map((node) => node.start()));
  await expect.poll(() => lock(first, 'free')).toBe(201);
  expect(await lock(first, 'held')).toBe(503);
});

test('an embedded node on a fixed port has a default directory, but a test node has none', async () => {
  const home = newHome();
  const httpPort = await freePort();
  vi.stubEnv('XDG_STATE_HOME', home);
  onTestFinished(() => void vi.unstubAllEnvs());
  await (await startTestNode({ httpPort })).stop();
  expect(readdirSync(home)).toEqual([]);
  await (await startNode({ network: 'private', host: '127.0.0.1', httpPort, logLevel: 'error' })).stop();
  expect(readdirSync(join(home, 'repram-node'))).toEqual([expect.stringContaining(`${httpPort}-`)]);
});

test('a root keeps the id, cluster and lock in a default directory of 0.7.0', async () => {
  const { home, root, node } = await rootAtHome();
  const name = `${node.port}-0123abcd`;
  await copyDirOf070(join(home, 'repram-node', name), node.port);

  expect(await root.restart()).toBe('host-0123456789ab');
  await expect.poll(() => lock(node, 'free')).toBe(201);
  expect(await lock(node, 'held')).toBe(503);
  expect((await node.request('/v1/status')).text).toContain('a22d74e6c80263cb');
  expect(readdirSync(join(home, 'repram-node'))).toEqual([name]);
});

test('--no-data-dir turns off the default, and overrides REPRAM_DATA_DIR', async () => {
  const { home, root } = await rootAtHome();
  const env = { REPRAM_DATA_DIR: join(home, 'repram-node') };
  await root.restart({ command: [process.execPath, CLI, '--no-data-dir'], env });
  expect(readdirSync(home)).not.toContain('repram-node');
});

test('a root starts as a new node after it has run without its default directory', async () => {
  const { root, node } = await rootAtHome();
  const id = await root.restart();
  await root.restart({ command: [process.execPath, CLI, '--no-data-dir'] });
  await expect.poll(() => node.log).toContain('"set aside an outdated');
  expect(await root.restart({ command: [process.execPath, CLI] })).not.toBe(id);
});

test('a node warns and runs if it cannot create the default directory', async () => {
  const { root, node } = await rootAtHome();
  await root.restart({ env: { XDG_STATE_HOME: CLI } });
  await expect.poll(() => node.log).toContain('running without a data directory');
});
