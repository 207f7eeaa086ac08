import { vi } from 'vitest';
import { Formation } from '../../../src/gossip/formation/formation.js';
import { OwnState } from '../../../src/gossip/state/own-state.js';
import { startTestNode } from './test-node.js';

/**
 * Starts two nodes that share no values, as on two sides of a partition. The first says that it is cut off while
 * `state.isCutOff` is true. A real partition would take ten seconds to detect.
 */
export async function startDivided() {
  const state = { isCutOff: true };
  // A node's state isn't exposed, so see which one the first node changes while it starts.
  const apply = vi.spyOn(OwnState.prototype, 'apply');
  const first = await startTestNode();
  const own = apply.mock.contexts.at(-1);
  apply.mockRestore();
  const nodes = [first, await startTestNode()] as const;
  // Clients only move to a node that is ready. The client retries the write until the node can decide it.
  await Promise.all(nodes.map((node) => node.ready));
  await nodes[1].client.create('first-decision', 'x');
  // Both sides of a partition name the same cluster. Otherwise clients wouldn't move.
  const clusterId = vi.spyOn(Formation.prototype, 'clusterId', 'get').mockReturnValue('divided');
  const get = () => ({ ...Reflect.get(OwnState.prototype, 'now', own), isCutOff: state.isCutOff });
  Object.defineProperty(own, 'now', { get, configurable: true });
  const stop = async (): Promise<void> => {
    Reflect.deleteProperty(own, 'now');
    clusterId.mockRestore();
    await Promise.all(nodes.map((node) => node.stop()));
  };
  return { nodes, state, stop };
}
