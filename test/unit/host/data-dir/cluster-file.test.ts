import { mkdir, mkdtemp, readdir, readFile, rm, rmdir, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { MAX_ID_BYTES } from '../../../../src/basics/limits.js';
import type { ClusterRecord } from '../../../../src/gossip/formation/memory.js';
import { MAX_MEMBERS } from '../../../../src/gossip/peers/member-table.js';
import {
  clusterFileText,
  MAX_CLUSTER_FILE_BYTES,
  readClusterFile,
} from '../../../../src/host/data-dir/cluster-file.js';
import { checkDataDir, type DataDir, openDataDir } from '../../../../src/host/data-dir/data-dir.js';

/** Files like this are on operators' disks. Never edit it: every future release must open it. */
const FORMAT_1 = `{
  "format": 1,
  "cluster_id": "9f86d081884c7d65",
  "epoch": 2,
  "cluster": "blue",
  "network": "private",
  "seeds": "10.0.0.2:8080,n4.example:8080",
  "enclave": "orders",
  "members": [
    {
      "id": "n2",
      "address": "10.0.0.2:8080",
      "enclave": "orders"
    },
    {
      "id": "n3",
      "address": "[fd00::3]:8081",
      "enclave": "default"
    },
    {
      "id": "n4",
      "address": "n4.example:8080",
      "enclave": "orders"
    }
  ]
}
`;

const RECORD: ClusterRecord = {
  identity: { id: '9f86d081884c7d65', epoch: 2 },
  name: 'blue',
  network: 'private',
  seeds: '10.0.0.2:8080,n4.example:8080',
  enclave: 'orders',
  members: [
    { id: 'n2', address: { host: '10.0.0.2', port: 8080 }, enclave: 'orders' },
    { id: 'n3', address: { host: 'fd00::3', port: 8081 }, enclave: 'default' },
    { id: 'n4', address: { host: 'n4.example', port: 8080 }, enclave: 'orders' },
  ],
};

const changed = (fields: object): string => JSON.stringify({ ...JSON.parse(FORMAT_1), ...fields });

let directory: string;
let path: string;
let dataDir: DataDir | undefined;

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'cluster-file-'));
  path = join(directory, 'cluster.json');
  dataDir = undefined;
});

afterEach(async () => {
  await dataDir?.close();
  await rm(directory, { recursive: true });
});

/** Opens the directory as a restarted node would. */
async function open(): Promise<DataDir> {
  await dataDir?.close();
  dataDir = await openDataDir(directory, { given: 'n1', create: () => 'unused' });
  return dataDir;
}

test('reads a file in format 1', async () => {
  await writeFile(path, FORMAT_1);
  expect((await open()).cluster.former).toEqual(RECORD);
});

test('writes a record in format 1, and reads it back after a restart', async () => {
  const { cluster } = await open();
  expect(cluster.former).toBeUndefined();
  // Closing the directory must wait for this write.
  void cluster.write(RECORD);
  expect((await open()).cluster.former).toEqual(RECORD);
  expect(await readFile(path, 'utf8')).toBe(FORMAT_1);
});

test('round-trips a single node without a cluster name', () => {
  const record = { identity: { id: 'c1', epoch: 0 }, network: 'private', seeds: '', enclave: 'default', members: [] };
  expect(readClusterFile(clusterFileText(record))).toEqual(record);
});

test.each(['stand-in', 'attached'] as const)('round-trips the role %s', (role) => {
  expect(readClusterFile(clusterFileText({ ...RECORD, role }))).toEqual({ ...RECORD, role });
});

test('round-trips a full member table with the longest names', () => {
  const longest = (n: number): string => String(n).padStart(MAX_ID_BYTES, '"');
  const host = Array.from({ length: 4 }, () => 'h'.repeat(62)).join('.');
  const members = Array.from({ length: MAX_MEMBERS }, (_, n) => {
    return { id: longest(n), address: { host, port: 65_535 }, enclave: longest(0) };
  });
  const text = clusterFileText({ ...RECORD, members });
  expect(Buffer.byteLength(text)).toBeLessThanOrEqual(MAX_CLUSTER_FILE_BYTES);
  expect(readClusterFile(text)).toHaveProperty('members.length', MAX_MEMBERS);
});

test('ignores fields from a later release', () => {
  expect(readClusterFile(changed({ later: true }))).toEqual(RECORD);
});

test.each([
  ['is empty', '', 'expected a JSON object'],
  ['is truncated', FORMAT_1.slice(0, 100), 'expected a JSON object'],
  ['contains an array', '[]', 'expected a JSON object'],
  ['has another format', changed({ format: 2 }), 'expected "format" to be 1'],
  ['has no cluster id', changed({ cluster_id: undefined }), 'invalid "cluster_id"'],
  ['has an empty cluster id', changed({ cluster_id: '' }), 'invalid "cluster_id"'],
  ['has a negative epoch', changed({ epoch: -1 }), 'invalid "epoch"'],
  ['has a number as its name', changed({ cluster: 7 }), 'invalid "cluster"'],
  ['has no network', changed({ network: undefined }), 'invalid "network"'],
  ['has a list as its seeds', changed({ seeds: [] }), 'invalid "seeds"'],
  ['has no enclave', changed({ enclave: undefined }), 'invalid "enclave"'],
  ['has no member list', changed({ members: undefined }), 'invalid "members"'],
  ['has a member without an id', FORMAT_1.replace('"n3"', '""'), 'invalid "members"'],
  ['has a member with a bad address', FORMAT_1.replace(':8081', ':port'), 'invalid "members"'],
])('fails to start with a clear error, and leaves the file untouched, if it %s', async (_, text, fault) => {
  await writeFile(path, text);
  const message = expect.stringContaining(`cannot read "${path}": ${fault}. Delete the file`);
  await expect(checkDataDir(directory, 'n1')).rejects.toMatchObject({ code: 'BAD_CONFIG', message });
  await expect(open()).rejects.toMatchObject({ code: 'BAD_CONFIG', message });
  expect(await readFile(path, 'utf8')).toBe(text);
  // The failed start must have released the lock.
  await rm(path);
  expect((await open()).cluster.former).toBeUndefined();
});

test('deletes the leftover of an interrupted write, and uses the last complete file', async () => {
  await writeFile(path, FORMAT_1);
  await writeFile(`${path}.12345`, FORMAT_1.slice(0, 100));
  expect((await open()).cluster.former).toEqual(RECORD);
  expect(await readdir(directory)).not.toContain('cluster.json.12345');
});

test('a failed write returns the reason, and the next write can succeed', async () => {
  const { cluster } = await open();
  // Unlike file permissions, a directory at this path also makes the write fail for root.
  await mkdir(path);
  const reason = await cluster.write(RECORD);
  expect(reason).toContain('--data-dir');
  // The node warns again whenever the reason changes.
  expect(await cluster.write(RECORD)).toBe(reason);
  await rmdir(path);
  expect([await cluster.write(RECORD), await readFile(path, 'utf8')]).toEqual([undefined, FORMAT_1]);
});

test('writes nothing after the directory is closed, because another node may own it', async () => {
  const { cluster, close } = await open();
  await close();
  await cluster.write(RECORD);
  expect(await readdir(directory)).not.toContain('cluster.json');
});
