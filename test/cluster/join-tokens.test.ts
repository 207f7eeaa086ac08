import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { eventually, freePort, type NodeProcess } from '../../scripts/lib/node-process.js';
import { parseHostPort } from '../../src/basics/address.js';
import { systemClock } from '../../src/runtime/system-clock.js';
import { joinTokensOf } from '../support/join-tokens.js';
import { ProcessCluster } from '../support/process-cluster.js';

const SECRET = 'a secret of this test';

describe('three nodes with --join-policy token', () => {
  const cluster = new ProcessCluster({
    REPRAM_PROFILE: 'local',
    REPRAM_CLUSTER_SECRET: SECRET,
    REPRAM_JOIN_POLICY: 'token',
  });
  let directory: string;
  let first: NodeProcess;
  let second: NodeProcess;
  let third: NodeProcess;

  beforeAll(async () => {
    directory = await mkdtemp(join(tmpdir(), 'repram-tokens-'));
    await cluster.start(3);
    first = cluster.node(0);
    second = cluster.node(1);
    third = cluster.node(2);
  });
  afterAll(async () => {
    await cluster.stop();
    await rm(directory, { recursive: true, force: true });
  });

  it('a new node with a token replaces a dead member, and rejoins after a restart although the token is used up', async () => {
    expect(await first.put('before', 'x')).toBe(201);
    await third.kill();
    await cluster.complete([first, second]);
    const path = join(directory, 'token');
    const seeds = [first, second].flatMap(({ endpoint }) => parseHostPort(endpoint) ?? []);
    const made = joinTokensOf(systemClock, { secrets: [SECRET] }).create(seeds, { ttlMs: 60_000, once: true });
    await writeFile(path, `${made?.text}\n`);
    const fourth = await cluster.add('node-4', await freePort(), { REPRAM_JOIN_TOKEN_FILE: path }).start();
    const members = [first, second, fourth];
    await cluster.complete(members);
    await eventually(async () => (await fourth.get('before'))?.toString() === 'x', 'the value on the new node');
    await fourth.kill();
    await fourth.start();
    await cluster.complete(members);
  });
});
