import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { CLI, eventually, freePort } from '../../scripts/lib/node-process.js';
import { ProcessCluster } from '../support/process-cluster.js';

/** Runs a program with a small private tmpfs mounted at `$DISK`. */
const withDisk = (program) => ['unshare', '-m', 'sh', '-c', `mount -t tmpfs -o size=64k tmpfs "$DISK" && ${program}`];
const ALONE = { REPRAM_NETWORK: 'private', REPRAM_HOST: '127.0.0.1', REPRAM_HTTP_PORT: '0' };
const FILL = 'head -c 100000 /dev/zero >"$DISK/fill" 2>/dev/null;';

let disk = '';
let cluster = new ProcessCluster();

beforeEach(() => {
  disk = mkdtempSync(join(tmpdir(), 'disk-'));
  cluster = new ProcessCluster({ REPRAM_PROFILE: 'local', DISK: disk });
});
afterEach(async () => {
  await cluster.stop();
  rmSync(disk, { recursive: true });
});

const run = (program) => {
  const [command, ...args] = withDisk(program);
  const env = { PATH: process.env.PATH, DISK: disk, ...ALONE };
  return spawnSync(command, [...args, process.execPath, CLI], { env, encoding: 'utf8' });
};
/** Mounting requires root, and some containers forbid it even then. */
const canMount = spawnSync('unshare', ['-m', 'mount', '-t', 'tmpfs', 'tmpfs', tmpdir()]).status === 0;

describe.runIf(canMount)('a full disk', () => {
  test.each([
    ['start --data-dir "$DISK/data"', 69],
    ['omega keygen --out "$DISK/data/key"', 1],
    ['tls init --nodes a,b --out "$DISK/data"', 1],
  ])('is reported by `%s`, which leaves no files behind', (command, code) => {
    const { status, stderr, stdout } = run(`${FILL} "$0" "$1" ${command}; code=$?; ls "$DISK/data"; exit $code`);
    expect([status, stdout]).toEqual([code, '']);
    expect(stderr).toMatch(/^repram-node: cannot write to --\S+ ".*" \(ENOSPC\): the disk is full\n$/);
  });

  test('fails a claim with 503 until there is room again', async () => {
    const node = cluster.add('alone', await freePort(), { REPRAM_DATA_DIR: disk });
    await node.start({ command: [...withDisk('exec "$0" "$1"'), process.execPath, CLI] });
    const claim = (key, ttl) =>
      node.request(`/v1/data/${key}?ttl=${ttl}&hold=true`, {
        method: 'PUT',
        headers: { 'If-None-Match': '*' },
        body: 'x',
      });
    await eventually(async () => (await claim('first', 1)).status === 201, 'the node to become a voter');
    const fill = join(`/proc/${node.pid}/root`, disk, 'fill');
    expect(() => writeFileSync(fill, Buffer.alloc(100_000))).toThrow('ENOSPC');
    expect(await claim('lock', 50)).toMatchObject({ status: 503, text: expect.stringContaining('data directories') });
    truncateSync(fill);
    await eventually(async () => (await claim('lock', 50)).status === 201, 'the claim to be granted');
  });

  test('on the target fails the migration, but both nodes keep running', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'data-'));
    await cluster.start(2, (number) => ({ REPRAM_DATA_DIR: join(folder, `${number}`) }));
    const [first, source] = cluster.nodes;
    const env = { REPRAM_DATA_DIR: disk, REPRAM_PEERS: first.endpoint };
    const target = cluster.add('target', await freePort(), env);
    await target.start({ command: [...withDisk('exec "$0" "$1"'), process.execPath, CLI] });
    await cluster.complete();
    expect(readdirSync(disk)).toEqual([]);
    const fill = join(`/proc/${target.pid}/root`, disk, 'fill');
    expect(() => writeFileSync(fill, Buffer.alloc(100_000))).toThrow('ENOSPC');

    const move = async () => {
      const body = JSON.stringify({ source: source.id, target: target.id });
      const { status, text } = await first.request('/v1/cluster/migrations', { method: 'POST', body });
      expect([status, text]).toEqual([202, expect.any(String)]);
      const path = `/v1/cluster/migrations/${JSON.parse(text).id}`;
      await eventually(async () => (await first.json(path)).state !== 'running', 'the migration to finish');
      return first.json(path);
    };
    const { state, steps } = await move();
    expect([state, steps.at(-1).detail]).toEqual(['failed', expect.stringContaining('the disk is full')]);
    expect(await target.put('k', 'value')).toBe(201);
    expect(source.hasExited).toBe(false);

    truncateSync(fill);
    expect(await move()).toMatchObject({ state: 'done' });
    expect(await source.exited()).toBe(0);
    rmSync(folder, { recursive: true });
  });
});
