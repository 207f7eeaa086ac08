import { cp, mkdtemp, rm } from 'node:fs/promises';
import { request } from 'node:http';
import { createServer } from 'node:net';
import { basename, dirname, join, resolve } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { CLI, eventually, freePort, NodeProcess } from '../../scripts/lib/node-process.js';
import { listening } from '../support/listening.js';
import { ProcessCluster } from '../support/process-cluster.js';

describe('lifecycle', () => {
  let cluster = new ProcessCluster();
  const fresh = (env?: Readonly<Record<string, string>>) => {
    cluster = new ProcessCluster(env);
    return cluster;
  };
  afterEach(() => cluster.stop());

  it('the cluster reconnects to a restarted seed that has no peers configured', async () => {
    fresh({ REPRAM_PROFILE: 'local' });
    const port = await freePort();
    const seed = await cluster.add('seed', port).start();
    const seeds = { REPRAM_PEERS: `127.0.0.1:${port}` };
    await Promise.all(['a', 'b'].map(async (id) => cluster.add(id, await freePort(), seeds).start()));
    await cluster.complete();
    await cluster.ready();
    await cluster.voting();
    await seed.kill();
    await cluster.complete(cluster.nodes.slice(1));
    await seed.start();
    await cluster.complete();
  });

  it('a node finds seeds that start later without waiting for the recovery tick', async () => {
    fresh();
    const port = await freePort();
    const early = await cluster.add('early', await freePort(), { REPRAM_PEERS: `127.0.0.1:${port}` }).start();
    await cluster.ready();
    expect(await early.put('alone', 'x')).toBe(202);
    await cluster.add('late', port).start();
    await cluster.complete();
    await eventually(async () => (await early.put('together', 'x')) === 201, 'the cluster to start');
  });

  it('a single node still accepts joins after its package is replaced on disk', async () => {
    fresh();
    const installed = await mkdtemp(resolve('build/installed-'));
    await cp(dirname(CLI), installed, { recursive: true });
    const command = [process.execPath, join(installed, basename(CLI))];
    const first = new NodeProcess('first', await freePort(), {}, { command });
    cluster.nodes.push(first);
    await first.start();
    await eventually(async () => (await fetch(`${first.url}/readyz`)).ok, 'the node to be ready');
    await rm(installed, { recursive: true });
    await cluster.add('second', await freePort(), { REPRAM_PEERS: first.endpoint }).start();
    await cluster.complete();
  });

  it('a second signal stops a node that is still draining', async () => {
    fresh();
    const node = await cluster.add('stuck', await freePort()).start();
    const upload = request(`${node.url}/v1/data/slow`, { method: 'PUT', headers: { 'content-length': '100' } });
    upload.on('error', () => undefined);
    upload.write('half');
    await eventually(async () => (await node.metric('repram_bodies_held_bytes')) === 4, 'the upload to start');
    node.signal('SIGTERM');
    await eventually(() => node.log.includes('draining'), 'draining');
    // Signals within half a second count as one, so repeat it.
    const repeat = setInterval(() => node.signal('SIGTERM'), 100);
    expect(await node.exited().finally(() => clearInterval(repeat))).toBe(143);
  });

  it('two signals at once count as one, so the node finishes its drain', async () => {
    fresh();
    const node = await cluster.add('twice', await freePort()).start();
    node.signal('SIGINT');
    node.signal('SIGTERM');
    expect([await node.exited(), node.log]).toEqual([0, expect.stringContaining('stopped')]);
  });

  it('a node exits with 69 and explains why if its port is in use', async () => {
    fresh();
    const holder = createServer();
    const port = await listening(holder);
    const node = cluster.add('late', port);
    await node.spawn();
    expect(await node.exited()).toBe(69);
    expect(node.log).toContain(`cannot bind 127.0.0.1:${port}: another process is already listening on it`);
    holder.close();
  });
});
