import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { CLI, freePort } from '../../scripts/lib/node-process.js';
import { loneRoot } from '../support/lone-root.js';

async function rootAtHome() {
  const home = mkdtempSync(join(tmpdir(), 'repram-home-'));
  const root = loneRoot(await freePort(), { HOME: home, XDG_STATE_HOME: home });
  onTestFinished(() => root.process.kill().then(() => rmSync(home, { recursive: true })));
  return { home, root, node: root.process };
}

test('without --data-dir, a root keeps its id in a crash, and does not grant a held lock again', async () => {
  const { home, root, node } = await rootAtHome();
  const lock = async (key: string): Promise<number> =>
    (await node.request(`/v1/data/${key}?ttl=3600`, { method: 'PUT', body: 'x', headers: { 'if-none-match': '*' } }))
      .status;
  const id = await root.restart();
  await expect.poll(() => lock('held')).toBe(201);
  expect(node.log).toContain(join(home, 'repram-node', `${node.port}-`));

  expect(await root.restart()).toBe(id);
  await expect.poll(() => lock('free')).toBe(201);
  expect(await lock('held')).toBe(503);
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
