import { CLI } from '../../../../scripts/lib/node-process.js';
import { atRate } from '../../load.js';
import { type VariablesOf, withDataDir } from '../changes.js';
import { clusterIdOf, expect, expectOneCluster, sharedClusterId } from '../operator.js';
import type { Scenario } from '../scenario.js';
import type { Trial } from '../trial.js';

const LOOKS_PER_SECOND = 10;

/** @param former the path to the previous release's executable */
export function upgrades(former: string | undefined): readonly Scenario[] {
  const row = (name: string, how: string, variablesOf: VariablesOf): Scenario => ({
    name,
    title: `an upgrade from the previous release and back, ${how}`,
    whyLeftOut: () =>
      former === undefined ? 'it needs --former PATH, the executable of the previous release' : undefined,
    play: (trial) => upAndDown(trial, former ?? CLI, variablesOf),
  });
  return [row('upgrade', 'without --data-dir', () => ({})), row('upgrade-data-dir', 'with --data-dir', withDataDir)];
}

async function upAndDown(trial: Trial, former: string, variablesOf: VariablesOf): Promise<void> {
  const { cluster } = trial;
  cluster.program = former;
  await cluster.start(variablesOf);
  await trial.load();

  const seen = new Set<string>();
  const stopLooking = atRate(LOOKS_PER_SECOND, async () => {
    // A node that is restarting doesn't answer.
    const ids = await Promise.all(cluster.nodes.map((node) => clusterIdOf(node).catch(() => undefined)));
    for (const id of ids) if (id !== undefined) seen.add(id);
  });
  try {
    cluster.program = CLI;
    await cluster.roll(variablesOf);
    await expectOneCluster(cluster.nodes, await sharedClusterId(cluster.nodes));
    // Also check the merge counter, because polling can miss a brief change of `cluster_id`.
    for (const node of cluster.nodes) {
      const merges = await node.metric('repram_cluster_merges_total');
      expect(merges === 0, `${node.id} has changed its cluster_id ${merges} times`);
    }
    cluster.program = former;
    await cluster.roll(variablesOf);
  } finally {
    await stopLooking();
  }
  expect(seen.size === 1, `the cluster has had ${seen.size} identities: ${[...seen].join(', ')}`);
}
