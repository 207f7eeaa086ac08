import { describe, expect, test } from 'vitest';
import type { SimNode } from './world/node.js';
import { World } from './world/world.js';

const MINUTE_MS = 60_000;
const SERVICE = { host: 'service.test', port: 8080 } as const;

describe('a seed name that resolves to several nodes', () => {
  test('merges separate groups even if the name previously resolved to the querying node itself', async () => {
    const world = new World(1);
    const nodes: SimNode[] = [];
    /** For each node, the index of the node that the name resolves to. */
    let leadsTo = [1, 0, 3, 2];
    const { network } = world;
    const route = network.route.bind(network);
    network.route = (from, to) => {
      const asking = nodes.findIndex(({ machine }) => machine === from);
      // A starting node contacts its seed before it has been added to `nodes`.
      const there = nodes[leadsTo[asking < 0 ? nodes.length : asking] ?? 0];
      return route(from, to.host === SERVICE.host && there !== undefined ? there.address : to);
    };
    for (let i = 1; i <= 4; i++) nodes.push(world.startNode({ id: `n${i}`, seeds: [SERVICE] }));
    await world.run(MINUTE_MS);
    expect(nodes.map(({ peers }) => peers)).toEqual([['n2'], ['n1'], ['n4'], ['n3']]);
    leadsTo = [0, 1, 2, 3];
    await world.run(10 * MINUTE_MS);
    leadsTo = [2, 3, 0, 1];
    await world.run(10 * MINUTE_MS);
    expect(nodes.map(({ peers }) => peers.length)).toEqual([3, 3, 3, 3]);
  });
});
