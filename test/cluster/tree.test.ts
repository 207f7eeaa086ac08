import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { eventually, freePort, type NodeProcess } from '../../scripts/lib/node-process.js';
import { ProcessCluster } from '../support/process-cluster.js';

/** Timeout for every wait, in milliseconds. Generous because the machine may be busy. */
const PATIENCE_MS = 30_000;

interface TreeFields {
  readonly parent?: { readonly id: string } | null;
  readonly children?: number;
}

const status = async (node: NodeProcess): Promise<TreeFields> => node.json<TreeFields>('/v1/status');
const parentOf = async (node: NodeProcess): Promise<string | undefined> => (await status(node)).parent?.id;
const childrenOf = async (node: NodeProcess): Promise<number> => (await status(node)).children ?? 0;

const attachedTo = (child: NodeProcess, ...parents: readonly NodeProcess[]): Promise<unknown> =>
  eventually(
    async () => idsOf(parents).includes((await parentOf(child)) ?? ''),
    `${child.id} to be attached to one of ${idsOf(parents)}`,
    PATIENCE_MS,
  );

const holds = (node: NodeProcess, key: string): Promise<unknown> =>
  eventually(async () => (await node.get(key)) !== undefined, `${node.id} to store ${key}`, PATIENCE_MS);

const idsOf = (nodes: readonly NodeProcess[]): readonly string[] => nodes.map(({ id }) => id);

describe('a tree of processes', () => {
  const cluster = new ProcessCluster({ REPRAM_INBOUND: 'true', REPRAM_WRITE_TIMEOUT: '5s' });
  let first: NodeProcess;
  let second: NodeProcess;
  let transients: NodeProcess[] = [];
  beforeAll(async () => {
    await cluster.start(2);
    first = cluster.node(0);
    second = cluster.node(1);
  });
  afterAll(() => cluster.stop());

  // Starting processes is slow, so reuse them. Only restart the substrates that the previous test killed.
  beforeEach(async () => {
    const substrates = [first, second];
    await Promise.all(substrates.filter((node) => node.hasExited).map((node) => node.start()));
    await cluster.complete(substrates);
    await cluster.ready(substrates);
    await cluster.voting(substrates);
    for (const node of substrates) {
      await eventually(async () => (await node.metric('repram_quorum_basis')) === 2, 'a quorum of two');
      await eventually(
        async () => (await childrenOf(node)) === 0,
        "the previous test's children to detach",
        PATIENCE_MS,
      );
    }
  });
  afterEach(async () => {
    await Promise.all(transients.map((node) => node.kill()));
    transients = [];
  });

  const transient = async (id: string, seeds: readonly NodeProcess[]): Promise<NodeProcess> => {
    const peers = seeds.map(({ port }) => `127.0.0.1:${port}`).join(',');
    const node = cluster.add(id, await freePort(), { REPRAM_INBOUND: 'false', REPRAM_PEERS: peers });
    transients.push(node);
    return node;
  };

  const child = async (id: string, ...seeds: readonly NodeProcess[]): Promise<NodeProcess> => {
    const node = await (await transient(id, seeds)).start();
    await attachedTo(node, ...seeds);
    return node;
  };

  /** How often `first` has rejected a child because a live process already uses its id. */
  const refusals = () => first.metric('repram_tree_turned_away_total{cause="rival-alive"}');

  it('a child of a killed parent attaches to another one and resends its unacknowledged writes', async () => {
    const node = await child('orphan', first, second);
    const parent = (await parentOf(node)) === first.id ? first : second;
    const other = parent === first ? second : first;
    await parent.kill();
    expect([201, 202]).toContain(await node.put('meanwhile', 'x'));
    await attachedTo(node, other);
    await holds(other, 'meanwhile');
    await parent.start();
    await cluster.complete([first, second]);
    await holds(parent, 'meanwhile');
    // Two nodes have no majority until the restarted one votes again.
    await cluster.ready([first, second]);
    await cluster.voting([first, second]);
    expect(await node.put('afterwards', 'x')).toBe(201);
  });

  it('a transient restarted under the same id reattaches immediately and gets its data back', async () => {
    const node = await child('restarted', first);
    expect(await node.put('before', 'x')).toBe(201);
    const before = await refusals();
    await node.kill();
    await node.start();
    await attachedTo(node, first);
    await holds(node, 'before');
    expect(await refusals()).toBe(before);
    expect(await childrenOf(first)).toBe(1);
  });

  it('a frozen transient loses its slot to a new process with the same id', async () => {
    const frozen = await child('frozen', first);
    frozen.signal('SIGSTOP');
    const next = await (await transient('frozen', [first])).start();
    await attachedTo(next, first);
    frozen.signal('SIGCONT');
    // The old process moves to the other substrate, which has no child with its id.
    await eventually(async () => (await parentOf(frozen)) !== first.id, 'the frozen process to notice', PATIENCE_MS);
    expect(await parentOf(next)).toBe(first.id);
    expect(await childrenOf(first)).toBe(1);
  });

  it('a child leaves a frozen parent, and returns to it when no other substrate is left', async () => {
    const node = await child('patient', first, second);
    const parent = (await parentOf(node)) === first.id ? first : second;
    const other = parent === first ? second : first;
    parent.signal('SIGSTOP');
    await attachedTo(node, other);
    await other.kill();
    parent.signal('SIGCONT');
    await attachedTo(node, parent);
  });
});
