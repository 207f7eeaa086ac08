import { vi } from 'vitest';
import { Formation } from '../../../src/gossip/formation/formation.js';
import { TreeManager } from '../../../src/tree/tree-manager.js';
import { startTestNode } from './test-node.js';

/**
 * Starts two nodes that share no values, as on two sides of a partition. The first says that it is cut off while
 * `state.isCutOff` is true. A real partition would take ten seconds to detect.
 */
export async function startDivided() {
  const state = { isCutOff: true };
  const nodes = [await startTestNode(), await startTestNode()] as const;
  // Clients only move to a node that is ready. The client retries the write until the node can decide it.
  await Promise.all(nodes.map((node) => node.caughtUp));
  await nodes[1].client.create('first-decision', 'x');
  // Both sides of a partition name the same cluster. Otherwise clients wouldn't move.
  const clusterId = vi.spyOn(Formation.prototype, 'clusterId', 'get').mockReturnValue('divided');
  const isCutOff = vi.spyOn(TreeManager.prototype, 'isCutOff', 'get');
  // A node's `TreeManager` isn't exposed, so see which one a request to the first node consults.
  await (await fetch(`${nodes[0].url}/v1/health`)).text();
  const tree = isCutOff.mock.contexts.at(-1);
  isCutOff.mockImplementation(function (this: TreeManager) {
    return this === tree && state.isCutOff;
  });
  const stop = async (): Promise<void> => {
    isCutOff.mockRestore();
    clusterId.mockRestore();
    await Promise.all(nodes.map((node) => node.stop()));
  };
  return { nodes, state, stop };
}
