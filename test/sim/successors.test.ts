import { beforeEach, describe, expect, test } from 'vitest';
import { running, SimCluster } from './scenarios/cluster.js';
import type { SimNode } from './world/node.js';
import { type SimUpstream, startUpstream } from './world/upstream-host.js';
import { World } from './world/world.js';

const MINUTE_MS = 60_000;

let world: World;
let nodes: readonly [SimNode, SimNode, SimNode];

beforeEach(async () => {
  world = new World(5);
  const [a, b, c] = (await running(new SimCluster(world), 3)).nodes;
  if (a === undefined || b === undefined || c === undefined) throw new Error('expected three nodes');
  nodes = [a, b, c];
});

function old(id: string, at?: SimUpstream): SimUpstream {
  const address = at && { address: at.address };
  return startUpstream(world, { id, enclave: 'default', seeds: [nodes[0].address], flavour: 'go', ...address });
}

/** Kills an upstream node after two minutes. After `afterMs`, restarts it under a new id. */
async function restarted(afterMs: number): Promise<void> {
  const first = old('first');
  await world.run(2 * MINUTE_MS);
  expect(nodes.every(({ peers }) => peers.includes('first'))).toBe(true);
  world.kill(first);
  await world.run(afterMs);
  old('second', first);
}

describe('an upstream node that restarts at the same address with a new id', () => {
  test.each([300, 600, 900, 1500, 3000])(
    'is no longer listed under its old id (restart after %i ms)',
    async (afterMs) => {
      await restarted(afterMs);
      await world.run(2 * MINUTE_MS);
      expect(nodes.map(({ peers }) => peers)).toEqual([
        ['n2', 'n3', 'second'],
        ['n1', 'n3', 'second'],
        ['n1', 'n2', 'second'],
      ]);
    },
  );

  test('does not count twice for quorum reads', async () => {
    await restarted(600);
    await world.run(2 * MINUTE_MS);
    const [writer, , reader] = nodes;
    const written = world.clients.put(writer, 'default/key', 600);
    await world.run(1000);
    const read = reader.core.cluster.calls.read('default/key');
    await world.run(10_000);
    expect([written.status, (await read).kind]).toEqual([201, 'found']);
  });

  test('is listed once by a later joiner, even though another upstream node still announces its old id', async () => {
    old('talker');
    await restarted(600);
    await world.run(2 * MINUTE_MS);
    const late = world.startNode({ id: 'late', seeds: [nodes[0].address] });
    await world.run(3 * MINUTE_MS);
    expect(late.peers).toEqual(['n1', 'n2', 'n3', 'second', 'talker']);
  });
});
