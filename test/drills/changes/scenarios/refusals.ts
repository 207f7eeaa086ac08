// Scenarios in which one node rejects another and then goes away. The rejected node must recover.
import { endpoints, type NodeLocation } from '../../nodes.js';
import { expect, expectClusterId, expectOneCluster, expectSoon, sharedClusterId } from '../operator.js';
import { expectReady, expectWaiting, idOf } from '../rolled-cluster.js';
import type { Scenario } from '../scenario.js';
import { KEPT } from '../trial.js';

export const startFirst: Scenario = {
  name: 'start-first',
  title: "each node's new process starts with the same id before the old one stops",
  async play(trial) {
    const { cluster, stage } = trial;
    await cluster.start();
    await trial.load();
    const id = await sharedClusterId(cluster.nodes);
    const peers = { REPRAM_PEERS: endpoints([...stage.places, ...stage.vacant]) };
    for (const [number, place] of stage.vacant.entries()) {
      const old = cluster.node(number);
      const successor = await cluster.add(old.id, place, peers);
      // Don't assume that the new process is still waiting. It may already be ready if another seed answered first.
      await expectSoon(`the old ${old.id} to reject its successor`, () => successor.log.includes('same node id'));
      await cluster.stop(old);
      await cluster.admit(successor);
      await expectClusterId([successor], id);
    }
    await expectOneCluster(cluster.nodes, id);
  },
};

export const staleRefusal: Scenario = {
  name: 'stale-refusal',
  title: "the first node's only seed rejects it and then stops for good",
  async play(trial) {
    const { cluster, stage } = trial;
    const seed = await cluster.add('other-1', stage.vacant[0] as NodeLocation, {
      REPRAM_CLUSTER: 'old',
      REPRAM_PEERS: '',
    });
    await expectReady(seed);
    const named = { REPRAM_CLUSTER: 'new' };
    const first = await cluster.add(idOf(0), stage.places[0] as NodeLocation, {
      ...named,
      REPRAM_PEERS: seed.endpoint,
      REPRAM_START_ALONE: 'true',
    });
    await expectWaiting(first, /another cluster/);
    await cluster.stop(seed);

    // The node must forget the rejection. Otherwise, while still alone, it would answer writes with 202 and fail quorum
    // reads.
    await cluster.admit(first);
    await trial.load();
    const { status } = await first.request(`/v1/data/${KEPT}0?consistency=quorum`);
    expect(status === 200, `${first.id} answered a quorum read with ${status}`);

    const id = await sharedClusterId([first]);
    for (const [number, place] of [...stage.places.entries()].slice(1)) {
      await cluster.admit(await cluster.add(idOf(number), place, named));
    }
    await expectOneCluster(cluster.nodes, id);
  },
};
