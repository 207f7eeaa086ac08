import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { cpuSeconds, eventually } from '../scripts/lib/node-process.js';
import { type Kind, type KindNode, MixedCluster } from '../scripts/live-wire-compat/cluster/nodes.js';

/** Upstream nodes may not have a complete topology until their sync, which runs every 30 s. */
const TOPOLOGY_TIMEOUT_MS = 90_000;

/**
 * All load comes from one address, so the rate limit must be high. Request logging is off because it would distort the
 * results.
 */
const ENVIRONMENT = { REPRAM_RATE_LIMIT: '1000000', REPRAM_LOG_LEVEL: 'warn' };

/**
 * Runs `use` with `count` fresh nodes that all list each other, then kills them. `environment` adds variables to every
 * node. With a `folder`, each node gets a data directory in it.
 */
export async function withNodes<T>(
  kind: Kind,
  count: number,
  use: (nodes: readonly KindNode[], cluster: MixedCluster) => Promise<T>,
  environment: Readonly<Record<string, string>> = {},
  folder?: string,
): Promise<T> {
  const prefix = `bench-${randomBytes(3).toString('hex')}`;
  const cluster = new MixedCluster({ prefix, environment: { ...ENVIRONMENT, ...environment } });
  try {
    for (let index = 0; index < count; index += 1) {
      const own = folder && {
        environment: { ...ENVIRONMENT, ...environment, REPRAM_DATA_DIR: join(folder, String(index)) },
      };
      await cluster.add(kind, { ...own });
    }
    await cluster.untilComplete(TOPOLOGY_TIMEOUT_MS);
    return await use(cluster.nodes, cluster);
  } finally {
    await Promise.all(cluster.nodes.map((node) => node.kill()));
  }
}

/** Runs `use` with one fresh node. */
export function withNode<T>(kind: Kind, use: (node: KindNode) => Promise<T>): Promise<T> {
  return withNodes(kind, 1, async ([node]) => {
    if (node === undefined) throw new TypeError('the cluster has no node');
    return use(node);
  });
}

/** Total CPU seconds that the nodes have used so far. */
export function cpuSecondsOf(nodes: readonly Pick<KindNode, 'pid'>[]): number {
  return nodes.reduce((sum, node) => sum + (cpuSeconds(node.pid) ?? Number.NaN), 0);
}

/** A node counts as idle below this share of one core. */
const REST = 0.02;

/**
 * Waits until the nodes are idle. After starting, they spend a few seconds discovering each other.
 *
 * @param forMs how long they must stay idle
 */
export async function untilRested(nodes: readonly Pick<KindNode, 'pid'>[], forMs = 1000): Promise<void> {
  const isRested = async (): Promise<boolean> => {
    const before = cpuSecondsOf(nodes);
    await delay(forMs);
    return cpuSecondsOf(nodes) - before < (REST * nodes.length * forMs) / 1000;
  };
  await eventually(isRested, 'the nodes to become idle', TOPOLOGY_TIMEOUT_MS);
}
