import { describe, expect, test } from 'vitest';
import type { OmegaStatus } from '../../src/omega/refresher.js';
import { watch } from './oracle/oracle.js';
import { DOMAIN, PUBLIC_KEY } from './world/discovery.js';
import type { SimNode } from './world/node.js';
import { World } from './world/world.js';

function lie({ omega }: SimNode, change: (status: OmegaStatus) => OmegaStatus): void {
  if (omega === undefined) throw new Error('omega is not running');
  const status = omega.status();
  Object.assign(omega, { status: () => change(status) });
}

describe('the root list invariants', () => {
  async function listed(): Promise<{ readonly world: World; readonly node: SimNode }> {
    const world = new World(1);
    watch(world);
    const config = { network: 'public', omegaDomain: DOMAIN, omegaPublicKeys: [PUBLIC_KEY] } as const;
    world.discovery.publish([{ host: '10.1.1.1', port: 1 }], world.trueMs / 1000 + 600);
    const node = world.startNode({ config });
    await world.run(2000);
    return { world, node };
  }

  test('catch the use of an expired list and a rollback to an older list', async () => {
    const used = await listed();
    const seeds = used.node.omega?.seeds() ?? [];
    Object.assign(used.node.omega ?? {}, { seeds: () => seeds });
    await expect(used.world.run(901_000)).rejects.toThrow('only signed, unexpired root lists');
    const { world, node } = await listed();
    const former = node.omega?.status();
    world.discovery.publish([{ host: '10.1.1.1', port: 1 }], world.trueMs / 1000 + 700);
    void node.omega?.refresh();
    await world.run(2000);
    lie(node, (status) => ({ ...status, ...(former?.list && { list: former.list }) }));
    await expect(world.run(2000)).rejects.toThrow('never goes back to an older root list');
  });
});
