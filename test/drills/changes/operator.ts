// The commands and checks that an operator runs during a scenario.
import { execFile } from 'node:child_process';
import { CLI, eventually } from '../../../scripts/lib/node-process.js';
import type { DrillNode } from '../nodes.js';

/** Nodes in other network namespaces require a token for operator commands. */
export const ADMIN: Readonly<Record<string, string>> = { REPRAM_ADMIN_TOKEN: 'the-admin-token-of-this-drill' };

const PATIENCE_MS = 60_000;
const LOOK_EVERY_MS = 250;

interface Result {
  /** The exit code, or `undefined` if the command timed out or couldn't start. */
  readonly code: number | undefined;
  /** Standard output and standard error, on one line. */
  readonly text: string;
}

export function expect(holds: boolean, otherwise: string): void {
  if (!holds) throw new Error(otherwise);
}

/**
 * Polls until the condition holds.
 *
 * @throws if that takes more than a minute
 */
export async function expectSoon(what: string, condition: () => Promise<unknown> | unknown): Promise<void> {
  await eventually(condition, what, PATIENCE_MS, LOOK_EVERY_MS);
}

/** Runs `repram-node ARGS --url NODES`. */
export function command(nodes: readonly DrillNode[], ...args: readonly string[]): Promise<Result> {
  return commandWithin(2 * PATIENCE_MS, nodes, ...args);
}

export function commandWithin(
  timeoutMs: number,
  nodes: readonly DrillNode[],
  ...args: readonly string[]
): Promise<Result> {
  const words = [CLI, ...args, '--url', nodes.map(({ url }) => url).join(',')];
  return new Promise((resolve) => {
    const child = execFile(process.execPath, words, { env: ADMIN, timeout: timeoutMs }, (_, stdout, stderr) =>
      resolve({ code: child.exitCode ?? undefined, text: `${stdout} ${stderr}`.replace(/\s+/g, ' ').trim() }),
    );
  });
}

/** Runs a command that must succeed, and returns its output. */
export async function order(nodes: readonly DrillNode[], ...args: readonly string[]): Promise<string> {
  const { code, text } = await command(nodes, ...args);
  expect(code === 0, `"${args.join(' ')}" exited with ${code}: ${text}`);
  return text;
}

/** Returns `undefined` if the node has no cluster yet. */
export async function clusterIdOf(node: DrillNode): Promise<string | undefined> {
  return (await node.json<{ cluster_id?: string | null }>('/v1/status')).cluster_id ?? undefined;
}

/** Waits until all nodes report the same `cluster_id`, and returns it. */
export async function sharedClusterId(nodes: readonly DrillNode[]): Promise<string> {
  let ids: readonly (string | undefined)[] = [];
  await expectSoon('all nodes to report the same cluster_id', async () => {
    ids = await Promise.all(nodes.map(clusterIdOf));
    expect(ids[0] !== undefined && new Set(ids).size === 1, ids.map((id) => id ?? 'none').join(', '));
    return true;
  });
  return ids[0] ?? '';
}

/**
 * Checks that all nodes have this cluster id. Doesn't wait, because a ready node must already be in the right cluster.
 */
export async function expectClusterId(nodes: readonly DrillNode[], expected: string): Promise<void> {
  for (const node of nodes) {
    const id = await clusterIdOf(node);
    expect(id === expected, `${node.id} is in cluster ${id ?? 'none'} instead of ${expected}`);
  }
}

/**
 * Waits until `repram-node next` reports that it is safe to stop a node, then checks that all nodes have this
 * `cluster_id`.
 */
export async function expectOneCluster(nodes: readonly DrillNode[], id: string): Promise<void> {
  await order(nodes, 'next', '--wait', `${PATIENCE_MS / 1000}s`);
  await expectClusterId(nodes, id);
}
