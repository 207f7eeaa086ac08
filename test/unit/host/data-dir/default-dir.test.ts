import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { openDefaultDir } from '../../../../src/host/data-dir/default-dir.js';
import { stateFolder } from '../../../../src/host/data-dir/default-path.js';
import type { Machine } from '../../../../src/host/data-dir/machine.js';
import { pathsOfNode, setAside } from '../../../../src/host/data-dir/outdated-dirs.js';
import { type Owner, readOwner } from '../../../../src/host/data-dir/owner-file.js';

const machine = { id: ['i'], name: ['n'], cards: ['c', 'd'], ips: ['p'] };
const OWNER: Owner = { machine, host: undefined, isLone: false, seeds: ['a:1', 'b:1'], nodeId: undefined };
const LONE = { isLone: true, seeds: [] };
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
  ['the name and one card', { machine: { ...machine, name: ['x'], cards: ['c', 'x'] } }, EMPTY],
  ['the name, and adds a card', { machine: { ...machine, name: ['x'], cards: ['c', 'd', 'x'] } }, KEPT],
  ['the name, and omits a bridge that 0.7.0 saved', { machine: { ...machine, name: ['x'], cards: ['c'] } }, KEPT],
  ['one card and the IP address', { machine: { ...machine, cards: ['c', 'x'], ips: ['x'] } }, EMPTY],
  ['the IP address, without id and cards', { machine: { ...machine, id: [], cards: [], ips: ['x'] } }, KEPT],
  [
    'the IP address and the name, without id and cards',
    { machine: { id: [], name: ['x'], cards: [], ips: ['x'] } },
    EMPTY,
  ],
  ['the only known mark', { machine: { id: [], name: ['x'], cards: [], ips: [] } }, EMPTY],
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

/** What releases up to 0.8.0 saw of one Mac in three places. */
const HOME = { id: [], name: ['mini.lan'], cards: ['c'], ips: ['p'] };
const CAFE = { id: [], name: ['guest-7'], cards: ['private'], ips: ['q'] };
const OFFLINE = { id: [], name: ['Mini.local'], cards: [], ips: [] };
const mac = (place: Machine, uuid = ['u']): Machine => ({ ...place, uuid });

test.each<[string, Machine[], object]>([
  ['keeps its directory on any network', [mac(HOME), mac(OFFLINE), mac(CAFE)], KEPT],
  ['keeps a directory of 0.8.0 on any network', [HOME, mac(HOME), mac(CAFE)], KEPT],
  ['finds a directory of 0.8.0 while offline', [HOME, mac(OFFLINE)], KEPT],
  ['finds a directory that 0.8.0 last used offline', [OFFLINE, mac(CAFE)], KEPT],
  ['stays with one of two directories of 0.8.0', [HOME, CAFE, mac(HOME), mac(CAFE)], KEPT],
  ['prefers the directory that 0.8.0 would open', [HOME, OFFLINE, mac(HOME)], KEPT],
  ['keeps its directory after a downgrade', [mac(HOME), HOME, mac(CAFE)], KEPT],
  ['keeps its directory and UUID if ioreg fails', [mac(HOME), mac(HOME, []), mac(CAFE)], KEPT],
  ['keeps a directory that it created while ioreg failed', [mac(HOME, []), mac(HOME), mac(CAFE)], KEPT],
  ['ignores a directory copied from another Mac', [HOME, mac(HOME), mac(HOME, ['other'])], EMPTY],
  ['ignores the directory of another Mac that runs 0.8.0', [HOME, mac(CAFE)], EMPTY],
  ['ignores the directory of a Linux machine', [machine, mac(OFFLINE)], EMPTY],
])('a Mac %s', async (_, starts, expected) => {
  let last = {};
  for (const each of starts) last = await run({ machine: each });
  expect(last).toMatchObject(expected);
});

test('a Mac creates no second directory if ioreg fails on another network', async () => {
  await run({ machine: mac(HOME) });
  expect(await open({ machine: mac(CAFE, []) })).toEqual({ fault: expect.stringContaining('ioreg') });
  expect(readdirSync(folder)).toHaveLength(1);
  expect(await run({ machine: mac(CAFE) })).toMatchObject(KEPT);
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

test('a second node on the port gets no directory, and does not empty or move it', async () => {
  const { path } = await run();
  const { dataDir } = await open();
  const [second] = await Promise.all([open({ seeds: ['x:1'] }), setAside(console, path, undefined)]);
  expect(second).toEqual({ fault: expect.stringContaining('in use') });
  await dataDir?.close();
  expect(await run()).toMatchObject(KEPT);
});

test("a lone node and a cluster's member keep separate directories on one port", async () => {
  await run();
  expect(await run(LONE)).toMatchObject(EMPTY);
  expect(await run()).toMatchObject(KEPT);
  expect(await run(LONE)).toMatchObject({ id: 'id-2', found: 2 });
});

test('a lone node keeps its directory when it gets seeds', async () => {
  await run(LONE);
  expect(await run()).toMatchObject(KEPT);
});

test('a node keeps its directory when --host changes', async () => {
  for (const host of ['127.0.0.1', '10.0.0.1', undefined]) expect(await run({ host })).toMatchObject({ id: 'id-1' });
});

test('nodes that share a port on different addresses each keep a directory', async () => {
  const hosts = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];
  const opened = [];
  for (const host of hosts) opened.push(await open({ host }));
  for (const { dataDir } of opened) await dataDir?.close();
  for (const at of [2, 0, 1]) expect(await run({ host: hosts[at] })).toMatchObject({ id: `id-${at + 1}` });
});

test('finds the directories of a node on any port, but only in its cluster', async () => {
  const generated = await run();
  const named = await run({ nodeId: 'n1' }, 81);
  expect(await pathsOfNode(folder, 'id-1', 'c1')).toEqual([generated.path]);
  expect(await pathsOfNode(folder, 'n1', 'c1')).toEqual([named.path]);
  expect(await pathsOfNode(folder, 'n1', 'c2')).toEqual([]);
});

test('sets a directory aside with a warning, unless --data-dir names it', async () => {
  const log = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const { path } = await run();
  await setAside(log, path, `${path}/.`);
  expect(await run()).toMatchObject(KEPT);
  await setAside(log, path, undefined);
  expect(await run()).toMatchObject(EMPTY);
  await setAside(log, path, folder);
  expect(readFileSync(join(`${path}.outdated`, 'node-id'), 'utf8')).toBe('id-2\n');
  expect(log.warn).toHaveBeenCalledTimes(2);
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
