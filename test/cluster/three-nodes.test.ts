import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { eventually, type NodeProcess } from '../../scripts/lib/node-process.js';
import { ProcessCluster } from '../support/process-cluster.js';

describe('three nodes', () => {
  const cluster = new ProcessCluster({ REPRAM_PROFILE: 'local' });
  let first: NodeProcess;
  let second: NodeProcess;
  let third: NodeProcess;

  beforeAll(async () => {
    await cluster.start(3);
    first = cluster.node(0);
    second = cluster.node(1);
    third = cluster.node(2);
  });
  afterAll(() => cluster.stop());

  const everywhere = (key: string, value: Uint8Array | string) =>
    eventually(async () => {
      const copies = await Promise.all(cluster.nodes.map((node) => node.get(key)));
      return copies.every((copy) => copy?.equals(Buffer.from(value)));
    }, `${key} on every node`);

  it('a write on any node is acknowledged by a quorum and readable on all', async () => {
    for (const node of cluster.nodes) {
      expect(await node.put(`from-${node.id}`, `by ${node.id}`)).toBe(201);
      await everywhere(`from-${node.id}`, `by ${node.id}`);
    }
  });

  it('an overwrite through another node within the same second wins on all nodes', async () => {
    for (let round = 0; round < 10; round++) {
      expect(await first.put('contested', `old ${round}`)).toBe(201);
      expect(await second.put('contested', `new ${round}`)).toBe(201);
      await everywhere('contested', `new ${round}`);
    }
  });

  it('binary and empty values replicate', async () => {
    const everyByte = Buffer.from(Array.from({ length: 256 }, (_, i) => i));
    expect(await first.put('binary', everyByte)).toBe(201);
    expect(await first.put('empty', '')).toBe(201);
    await everywhere('binary', everyByte);
    await everywhere('empty', '');
  });

  it('a killed node is evicted, writes continue, and the node rejoins after a restart', async () => {
    await second.kill();
    await cluster.complete([first, third]);
    expect(await first.put('while-down', 'x')).toBe(201);
    await second.start();
    await cluster.complete();
    expect(await second.put('back', 'y')).toBe(201);
    await everywhere('back', 'y');
  });

  it('a paused node is evicted although its port still accepts connections, and rejoins when resumed', async () => {
    third.signal('SIGSTOP');
    await cluster.complete([first, second]);
    third.signal('SIGCONT');
    await cluster.complete();
  });

  it('a node leaves the cluster immediately on SIGTERM and exits with 0', async () => {
    third.signal('SIGTERM');
    expect(await third.exited()).toBe(0);
    expect(await first.peerIds()).toEqual([second.id]);
    expect(await second.peerIds()).toEqual([first.id]);
    await third.start();
    await cluster.complete();
  });
});
