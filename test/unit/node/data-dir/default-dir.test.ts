import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { openDefaultDir } from '../../../../src/node/data-dir/default-dir.js';
import { stateFolder } from '../../../../src/node/data-dir/default-path.js';
import { type Owner, readOwner } from '../../../../src/node/data-dir/owner-file.js';

const machine = { id: ['i'], name: ['n'], cards: ['c', 'd'], ips: ['p'] };
const OWNER: Owner = { machine, seeds: ['a:1', 'b:1'], nodeId: undefined };
const members = [{ id: 'm', address: { host: 'member', port: 1 }, enclave: 'default' }];
const RECORD = { identity: { id: 'c1', epoch: 0 }, network: 'private', seeds: '', enclave: 'default', members };

let folder = '';
let ids = 0;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'repram-state-'));
  ids = 0;
});
afterEach(() => rmSync(folder, { recursive: true }));

const open = (changes: Partial<Owner> = {}, port = 80) =>
  openDefaultDir(folder, port, { ...OWNER, ...changes }, () => `id-${++ids}`);

/** Uses the directory as a node does, and returns what it found there. */
async function run(changes: Partial<Owner> = {}, port = 80) {
  const { dataDir, path = '' } = await open(changes, port);
  await dataDir?.cluster.write(RECORD);
  await dataDir?.claims.write({ leftMs: 60_000, voters: [] });
  await dataDir?.close();
  return { path, id: dataDir?.nodeId, found: [dataDir?.cluster.former, dataDir?.claims.former].filter(Boolean).length };
}
const KEPT = { id: 'id-1', found: 2 };
const EMPTY = { id: 'id-2', found: 0 };

test.each<[string, Partial<Owner>, object]>([
  ['nothing', {}, KEPT],
  ['the host name', { machine: { ...machine, name: ['x'] } }, KEPT],
  ['the machine id', { machine: { ...machine, id: ['x'] } }, KEPT],
  ['all cards', { machine: { ...machine, cards: ['x'] } }, KEPT],
  ['the name and one card', { machine: { ...machine, name: ['x'], cards: ['c', 'x'] } }, KEPT],
  ['the name, while the network is down', { machine: { ...machine, name: ['x'], cards: [] } }, KEPT],
  ['the name and all cards', { machine: { ...machine, name: ['x'], cards: ['x'] } }, EMPTY],
  ['the IP address and the name', { machine: { ...machine, name: ['x'], ips: ['x'] } }, KEPT],
  ['all cards and IP addresses', { machine: { ...machine, cards: ['x'], ips: ['x'] } }, EMPTY],
  ['one seed', { seeds: ['b:1', 'x:1'] }, KEPT],
  ['the seeds to a member', { seeds: ['member:1'] }, KEPT],
  ['the seeds to unknown', { seeds: [] }, KEPT],
  ['all seeds', { seeds: ['x:1'] }, EMPTY],
  ['--node-id to the saved id', { nodeId: 'id-1' }, KEPT],
  ['--node-id', { nodeId: 'id-2' }, EMPTY],
])('a restart that changes %s', async (_, changes, expected) => {
  await run();
  expect(await run(changes)).toMatchObject(expected);
  expect(await run(changes)).toMatchObject({ found: 2 });
});

test('other ports and machines leave a directory alone', async () => {
  await run();
  expect(await run({}, 8)).toMatchObject(EMPTY);
  await run({ machine: { ips: ['x'], id: ['x'], name: ['x'], cards: ['x'] } });
  expect(await run()).toMatchObject(KEPT);
});

test.each([
  ['node-id', EMPTY],
  ['cluster.json', EMPTY],
  ['owner.json', KEPT],
])('a node starts with a damaged %s', async (name, expected) => {
  writeFileSync(join((await run()).path, name), '\0');
  expect(await run()).toMatchObject(expected);
});

test('a second node on the port gets no directory, and does not empty it', async () => {
  await run();
  const { dataDir } = await open();
  expect(await open({ seeds: ['x:1'] })).toEqual({ fault: expect.stringContaining('in use') });
  await dataDir?.close();
  expect(await run()).toMatchObject(KEPT);
});

test('reads owner.json in format 1', async () => {
  const text =
    '{"format":1,"machine":{"id":["i"],"name":["n"],"cards":["c","d"],"ips":["p"]},"seeds":["a:1","b:1"],"node_id":"n1"}';
  writeFileSync(join(folder, 'owner.json'), text);
  expect(await readOwner(folder)).toEqual({ ...OWNER, nodeId: 'n1' });
});

test('finds the state directory of each system', () => {
  const env = { HOME: folder, LOCALAPPDATA: '/local', XDG_STATE_HOME: 'relative' };
  expect(stateFolder(env, 'linux')).toBe(join(folder, '.local/state/repram-node'));
  expect(stateFolder(env, 'darwin')).toBe(join(folder, 'Library/Application Support/repram-node'));
  expect(stateFolder(env, 'win32')).toBe(join('/local/repram-node'));
  expect(stateFolder({ ...env, XDG_STATE_HOME: '/state' }, 'linux')).toBe(join('/state/repram-node'));
  expect(stateFolder({ HOME: join(folder, 'missing') }, 'linux')).toBeUndefined();
});
