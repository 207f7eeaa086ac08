import type { SimNode } from '../../world/node.js';
import { reached, running, SimCluster } from '../cluster.js';
import { pick, wholeBetween } from '../random.js';
import type { Scenario } from '../scenario.js';

const VOTERS_MS = 20_000;
const ROUNDS = 12;
const ROUND_MS = 300;
/** Lets the calls of a round end, so that the checker never has too many orders to try. */
const REST_MS = 700;
const READERS = 4;

export const busyKey: Scenario = {
  name: 'busy-key',
  summary: 'readers on every node read a key that changes all the time, over uneven lines; no read goes back',
  play: async (world, oracle) => {
    const { contenders, network } = world;
    const rng = world.fork('busy key');
    const { nodes } = await running(new SimCluster(world), wholeBetween(rng, 3, 5));
    const areVoters = (): boolean => nodes.every(({ metrics }) => metrics.value('repram_voters') === nodes.length);
    await reached(world, 'all nodes are voters', areVoters, VOTERS_MS);
    for (let round = 0; round < ROUNDS; round++) {
      for (const { machine: from } of nodes) {
        for (const { machine: to } of nodes.filter(({ machine }) => machine !== from)) {
          const minMs = wholeBetween(rng, 0, 3) ** 3;
          network.setLink(from, to, { delay: { kind: 'uniform', minMs, maxMs: minMs + 3 } });
        }
      }
      const key = `default/busy-${round}`;
      const endMs = world.elapsedMs + ROUND_MS;
      const repeat = (mostPauseMs: number, call: (node: SimNode, onAnswer: () => void) => void): void => {
        const node = pick(rng, nodes);
        if (node === undefined || world.elapsedMs >= endMs) return;
        call(node, () => world.after(wholeBetween(rng, 1, mostPauseMs), () => repeat(mostPauseMs, call)));
      };
      repeat(5, (node, onAnswer) => contenders.put(node, key, 600, onAnswer));
      for (let reader = 0; reader < READERS; reader++)
        repeat(5, (node, onAnswer) => contenders.readOnQuorum(node, key, onAnswer));
      if (round % 3 === 2) repeat(100, (node, onAnswer) => contenders.delete(node, key, undefined, onAnswer));
      await world.run(ROUND_MS + REST_MS);
    }
    network.heal();
    await oracle.atRest();
  },
};
