import { expect } from 'vitest';
import type { NodeConfig } from '../../../src/config/node-config.js';
import type { Replaced, RunningNode } from '../../../src/node/node.js';
import type { Log } from '../../../src/ports/ports.js';
import { ask, json, metric } from './ask.js';
import { silentLog, startTestNode } from './test-node.js';

/** Starts substrates and transients in this process. Always call `stop`, even if the test fails. */
export class TreeNodes {
  readonly #common: Partial<NodeConfig>;
  readonly #replaced: Omit<Replaced, 'log'>;
  readonly #nodes: RunningNode[] = [];

  constructor(common: Partial<NodeConfig> = {}, replaced: Omit<Replaced, 'log'> = {}) {
    this.#common = common;
    this.#replaced = replaced;
  }

  /** Starts a substrate and waits until it has joined the seeds. */
  async substrate(nodeId: string, seeds: readonly RunningNode[] = [], parts: Partial<NodeConfig> = {}) {
    const node = await this.start({ nodeId, inbound: 'true', peers: seeds.map(addressOf), ...parts });
    await node.joined;
    return node;
  }

  /** Starts substrates and waits until each is ready and counts all of them for its quorum. */
  async substrates(...ids: readonly string[]): Promise<RunningNode[]> {
    const nodes: RunningNode[] = [];
    for (const id of ids) nodes.push(await this.substrate(id, nodes.slice(0, 1)));
    for (const node of nodes) await metricIs(node, 'repram_quorum_basis', ids.length);
    await Promise.all(nodes.map(({ ready }) => ready));
    return nodes;
  }

  /** Starts a transient with `seeds` as its candidate parents. Doesn't wait for it to attach. */
  transient(nodeId: string, seeds: readonly RunningNode[], parts: Partial<NodeConfig> = {}): Promise<RunningNode> {
    return this.start({ nodeId, inbound: 'false', peers: seeds.map(addressOf), ...parts });
  }

  /** Starts a transient and waits until it is attached. */
  async child(nodeId: string, seeds: readonly RunningNode[], parts: Partial<NodeConfig> = {}): Promise<RunningNode> {
    const node = await this.transient(nodeId, seeds, parts);
    await node.joined;
    return node;
  }

  async start(
    parts: Partial<NodeConfig>,
    log: Log = silentLog,
    replaced: Omit<Replaced, 'log'> = {},
  ): Promise<RunningNode> {
    const node = await startTestNode({ ...this.#common, ...parts }, log, { ...this.#replaced, ...replaced });
    this.#nodes.push(node);
    return node;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#nodes.splice(0).map((node) => node.stop()));
  }
}

function addressOf({ port }: RunningNode): { readonly host: string; readonly port: number } {
  return { host: '127.0.0.1', port };
}

/** Writes a value and returns the response status. */
export async function put({ port }: RunningNode, key: string, body: string | Uint8Array): Promise<number> {
  return (await ask(port, 'PUT', `/v1/data/${key}`, { body })).status;
}

/** Reads a key. `query` must include the leading question mark. */
export function get(node: RunningNode, key: string, query = '') {
  return ask(node.port, 'GET', `/v1/data/${key}${query}`);
}

export async function status(node: RunningNode): Promise<Record<string, unknown>> {
  return json(await ask(node.port, 'GET', '/v1/status'));
}

export async function topology(node: RunningNode): Promise<Record<string, unknown>> {
  return json(await ask(node.port, 'GET', '/v1/topology'));
}

export async function metricIs({ port }: RunningNode, series: string, value: number): Promise<void> {
  await expect.poll(() => metric(port, series)).toBe(value);
}

/** Returns the sorted ids of the attached nodes. */
export async function childrenOf(node: RunningNode): Promise<readonly string[]> {
  const { children } = (await topology(node)) as { readonly children: readonly { readonly id: string }[] };
  return children.map(({ id }) => id).sort();
}

export async function parentOf(node: RunningNode): Promise<string | undefined> {
  const { parent } = (await status(node)) as { readonly parent?: { readonly id: string } | null };
  return parent?.id;
}

export async function attachedTo(node: RunningNode, ...parents: readonly RunningNode[]): Promise<void> {
  const ids = parents.map(({ nodeId }) => nodeId);
  await expect.poll(() => parentOf(node)).toBeOneOf(ids);
}

/** Waits until the node stores this value. */
export async function holds(node: RunningNode, key: string, value: string): Promise<void> {
  await expect.poll(async () => (await get(node, key)).body.toString()).toBe(value);
}
