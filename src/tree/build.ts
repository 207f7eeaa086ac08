import type { Self } from '../gossip/peers/self.js';
import { createFrameCodec } from './messages/codecs.js';
import type { SeedList, Signer, TreePorts } from './ports.js';
import { type ClusterForTree, TreeManager, type TreeOptions } from './tree-manager.js';

/** Builds the tree, and subscribes it to new seeds and to the end of this node's membership. */
export function buildTree(
  ports: Omit<TreePorts, 'codecs'> & { readonly signer: Signer },
  self: Self,
  options: TreeOptions,
  cluster: ClusterForTree,
  seeds: SeedList & { subscribe(listener: () => void): void },
): TreeManager {
  const codecs = { json: createFrameCodec('json', ports.signer), cbor: createFrameCodec('cbor', ports.signer) };
  const tree = new TreeManager({ ...ports, codecs }, self, options, cluster, seeds);
  seeds.subscribe(() => tree.transient.seedsChanged());
  cluster.formation.actions.subscribe((action) => {
    if (action === 'attach') tree.becomeTransient();
    if (action === 'rejoin') tree.becomeSubstrate();
  });
  cluster.state.removals.subscribe(() => tree.removed());
  return tree;
}
