// Whether a node needs its join token to start again.
import type { NodeConfig } from '../config/node-config.js';
import { type ClusterRecord, ifApplicable } from '../gossip/formation/memory.js';
import type { Outlook } from '../operations/expiries.js';
import type { WholeCore } from './core.js';

/** Whether a saved record shows that the node has joined a cluster. */
export function showsJoin({ cluster, network }: NodeConfig, saved: ClusterRecord | undefined): boolean {
  return ifApplicable(saved, cluster, network) !== undefined;
}

const SPENT =
  'it would get a new id, and its join token is used up or has expired; ' +
  'put a new token into its --join-token-file, and restart it with --data-dir';

/**
 * Without `--node-id` and a data directory, a node restarts as a stranger, which needs a fresh token. Tokens in the
 * environment aren't checked, because the next process may get another one.
 */
export function spentTokenOutlook(config: NodeConfig, { self, tokens, cluster }: WholeCore): Outlook | undefined {
  const { dataDir, nodeId, joinTokenFile } = config;
  if (dataDir !== undefined || nodeId !== undefined || joinTokenFile === undefined) return undefined;
  const { gate } = cluster.members;
  const needsToken = gate !== undefined && !gate.isExempt(self.address);
  return needsToken && tokens.isSpent(cluster.joiner.token ?? '') ? { unstartable: SPENT } : undefined;
}
