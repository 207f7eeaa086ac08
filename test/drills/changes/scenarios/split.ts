import { EXIT } from '../../../../src/cli/errors.js';
import { isInside, NamespaceNetwork } from '../../network.js';
import type { DrillNode, NodeLocation } from '../../nodes.js';
import { command, expect, expectOneCluster, expectSoon, order, sharedClusterId } from '../operator.js';
import type { Scenario } from '../scenario.js';

const VALUES_PER_HALF = 200;

/** Shared by the runs for all cluster sizes, because a process can create only one network. */
let shared: NamespaceNetwork | undefined;

function network(): NamespaceNetwork {
  shared ??= new NamespaceNetwork(0);
  return shared;
}

export const halvesRemoved: Scenario = {
  name: 'halves-removed',
  title: 'two halves remove each other during a partition, and reunite on their own',
  whyLeftOut: () => (isInside() ? undefined : 'it needs network namespaces'),
  places: (nodes) => network().grow(nodes),
  async play(trial) {
    const { cluster, stage } = trial;
    await cluster.start();
    await trial.load();
    const id = await sharedClusterId(cluster.nodes);
    await expectOneCluster(cluster.nodes, id);
    const all = stage.places.map((_, number) => cluster.node(number));
    const size = Math.floor((all.length - 1) / 2);
    const minority = all.slice(0, size);
    const majority = all.slice(size);

    // Take the minority out of the load balancer, because it may answer 202 until it has removed the unreachable nodes.
    await Promise.all(minority.map((node) => cluster.turnAway(node)));
    network().cut(placesOf(minority), placesOf(majority));
    try {
      await Promise.all([untilLost(minority, majority), untilLost(majority, minority)]);
      await expectRefusals(minority, majority);
      await Promise.all([remove(minority, majority), remove(majority, minority)]);
      for (const node of minority) await cluster.admit(node);
      await trial.keep(minority, VALUES_PER_HALF, 'minority-');
      await trial.keep(majority, VALUES_PER_HALF, 'majority-');
    } finally {
      network().heal();
    }

    await Promise.all(all.map(expectAlarm));
    await expectOneCluster(all, id);
  },
};

function placesOf(nodes: readonly DrillNode[]): readonly NodeLocation[] {
  return nodes.map(({ place }) => place);
}

function untilLost(half: readonly DrillNode[], others: readonly DrillNode[]): Promise<void> {
  return expectSoon('each half to declare the other dead', async () => {
    const lists = await Promise.all(half.map((node) => node.members()));
    return lists.every((listed) => others.every(({ id }) => !listed.has(id)));
  });
}

async function expectRefusals(minority: readonly DrillNode[], majority: readonly DrillNode[]): Promise<void> {
  for (const { id } of majority) {
    const { code, text } = await command(minority.slice(0, 1), 'nodes', 'rm', id, '--yes');
    const isRefused = code === EXIT.refused && text.includes('majority');
    expect(isRefused, `"nodes rm ${id}" should be rejected in the minority, but exited with ${code}: ${text}`);
  }
}

async function remove(half: readonly DrillNode[], others: readonly DrillNode[]): Promise<void> {
  for (const { id } of others) await order(half.slice(0, 1), 'nodes', 'rm', id, '--yes', '--force');
}

/** Checks that the node counts the split, logs a warning and blocks a rollout. */
async function expectAlarm(node: DrillNode): Promise<void> {
  await expectSoon(`${node.id} to count the split`, async () => (await node.metric('repram_cluster_splits_total')) > 0);
  const { code, text } = await command([node], 'next');
  expect(code === EXIT.failure && text.startsWith('no:'), `"next" on ${node.id} should say no at first: ${text}`);
  expect(node.log.includes('had removed each other'), `${node.id} has not logged the split`);
}
