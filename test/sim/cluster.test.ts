import { beforeEach, describe, expect, it } from 'vitest';
import type { SimNode } from './world/node.js';
import { startMany, World } from './world/world.js';

const SEED = 20_261_120;
/** Enough jitter for messages sent together to arrive in any order. */
const DELAYS = { delay: { kind: 'uniform', minMs: 0, maxMs: 10 } } as const;

let world: World;

beforeEach(() => {
  world = new World(SEED);
  world.network.setBase(DELAYS);
});

const OUTCOMES = { 201: 'quorum', 202: 'pending', 503: 'overloaded', 507: 'full' } as const;

/** Writes a key and returns the outcome after `waitMs`. */
async function write(node: SimNode, key: string, waitMs = 100): Promise<string | undefined> {
  const operation = world.clients.put(node, key, 600);
  await world.run(waitMs);
  return operation.status && OUTCOMES[operation.status];
}

/** Sets the fault for all later traffic from one node to another. `undefined` clears it. */
function setPath(from: SimNode, to: SimNode, path: 'silent' | 'refused' | 'reset' | undefined): void {
  world.network.setLink(from.machine, to.machine, path && { path });
}

async function three(): Promise<[SimNode, SimNode, SimNode]> {
  const [a, b, c] = await startMany(world, 3);
  if (a === undefined || b === undefined || c === undefined) throw new Error('expected three nodes');
  return [a, b, c];
}

/** Starts a second process with a node's id. The seed admits it, because it can't reach the original at that moment. */
async function startDuplicate(original: SimNode, seed: SimNode): Promise<SimNode> {
  setPath(seed, original, 'refused');
  const duplicate = world.startNode({ id: original.id, seeds: [seed.address] });
  await world.run(200);
  setPath(seed, original, undefined);
  return duplicate;
}

/** Returns once the process has exited. It first takes itself off the voter list. */
async function stopInOrder(node: SimNode): Promise<void> {
  let hasExited = false;
  void world.leave(node).then(() => {
    hasExited = true;
  });
  expect(await world.runUntil(() => hasExited, 1000)).toBe(true);
}

const members = (node: SimNode) => node.core.cluster.members;

describe('Gossip over a network', () => {
  it('a node that restarts without seeds and with its clock set back learns its old incarnation by probing', async () => {
    const [a, b, c] = await three();
    await stopInOrder(a);
    world.jumpClock(a, -60_000);
    const again = world.startNode({ id: a.id, address: a.address });
    const newcomer = world.startNode({ seeds: [a.address] });
    void newcomer.core.cluster.joiner.join([b.address]);
    await world.run(35_000);
    expect([b.peers, c.peers]).toEqual([
      ['n1', 'n3', newcomer.id],
      ['n1', 'n2', newcomer.id],
    ]);
    expect(again.self.incarnation).toBeGreaterThan(a.self.incarnation);
  });

  it("a node that restarts with its clock set back rejoins even if its predecessor's goodbye arrives late", async () => {
    const [a, b, c] = await three();
    await stopInOrder(a);
    world.kill(b);
    world.kill(c);
    world.jumpClock(a, -60_000);
    // These nodes have never heard of the previous process or its goodbye.
    const d = world.startNode({ id: 'd' });
    const e = world.startNode({ id: 'e', seeds: [d.address] });
    const again = world.startNode({ id: a.id, address: a.address, seeds: [d.address] });
    await world.run(2000);
    expect([d.peers, e.peers]).toEqual([
      ['e', 'n1'],
      ['d', 'n1'],
    ]);
    for (const node of [d, e]) members(node).leave(a.id, a.self.incarnation);
    await world.run(35_000);
    expect([d.peers, e.peers]).toEqual([
      ['e', 'n1'],
      ['d', 'n1'],
    ]);
    expect(again.self.incarnation).toBeGreaterThan(a.self.incarnation);
  });

  it('two live processes with the same id eventually stop displacing each other', async () => {
    const [a, b] = await three();
    const moves: string[] = [];
    members(a).subscribe(({ kind, member }) => void (kind === 'moved' && moves.push(member.id)));
    await startDuplicate(b, a);
    await world.run(60_000);
    const meanwhile = moves.length;
    await world.run(120_000);
    expect([meanwhile > 0, moves.length]).toEqual([true, meanwhile]);
  });

  it.each(['kill', 'leave'] as const)(
    'the original node is restored after a duplicate with its id stops (%s)',
    async (going) => {
      const [a, b] = await three();
      const other = await startDuplicate(b, a);
      await world.run(60_000);
      expect(members(a).get(b.id)?.address).toEqual(other.address);
      void world[going](other);
      await world.run(15_000);
      expect(members(a).get(b.id)).toMatchObject({ state: 'alive', address: b.address });
    },
  );

  it.each([7, 8, 10])(
    'the original node is restored after a duplicate with its id is started and killed %i times',
    async (times) => {
      const [a, b, c] = await three();
      for (let started = 0; started < times; started++) {
        await world.run(3000);
        const other = await startDuplicate(b, a);
        await world.run(10_000);
        world.kill(other);
      }
      await world.run(60_000);
      const place = { state: 'alive', address: b.address };
      expect([a, c].map((node) => members(node).get(b.id))).toMatchObject([place, place]);
    },
  );

  it('seeds that are replaced at the same time do not form a separate cluster', async () => {
    const [a, b, c] = await three();
    for (const node of [a, b]) void world.leave(node);
    await world.runUntil(() => a.process.hasEnded && b.process.hasEnded, 1000);
    const seeds = [a.address, b.address];
    world.startNode({ id: 'a2', address: a.address, seeds });
    world.startNode({ id: 'b2', address: b.address, seeds });
    const d = world.startNode({ seeds: [c.address] });
    await world.run(35_000);
    expect(c.peers).toEqual(['a2', 'b2', d.id]);
  });

  it('seeds that start late merge the separate groups', async () => {
    const a = { host: '10.9.0.1', port: 8080 } as const;
    const b = { host: '10.9.0.2', port: 8080 } as const;
    const c = world.startNode({ id: 'c', seeds: [a, b] });
    const d = world.startNode({ id: 'd', seeds: [a, b, c.address] });
    await world.run(200);
    expect(d.peers).toEqual(['c']);
    const late = [
      world.startNode({ id: 'a', address: a, seeds: [b] }),
      world.startNode({ id: 'b', address: b, seeds: [a] }),
    ];
    await world.run(5000);
    for (const node of [c, d, ...late]) expect(node.peers).toHaveLength(3);
  });

  it('nodes whose seeds form a chain or a ring become one cluster when started together', async () => {
    const addresses = Array.from({ length: 12 }, (_, i) => ({ host: `10.8.0.${i}`, port: 8080 }));
    for (const isRing of [false, true]) {
      const nodes = addresses.map((address, i) => {
        const next = addresses[i + 1] ?? (isRing ? addresses[0] : undefined);
        return world.startNode({ id: `n${i}`, address, seeds: next === undefined ? [] : [next] });
      });
      await world.run(15_000);
      expect(nodes.map((node) => node.peers.length)).toEqual(nodes.map(() => 11));
      for (const node of nodes) world.kill(node);
    }
  });

  it('a killed node is evicted within four seconds, and writes keep succeeding', async () => {
    const [a, b, c] = await three();
    world.kill(c);
    expect(await write(a, 'during')).toBe('quorum');
    await world.run(3900);
    expect([a.peers, b.peers]).toEqual([['n2'], ['n1']]);
    expect(await write(a, 'after')).toBe('quorum');
  });

  it('a node that resumes after a long pause helps detect an unresponsive node right away', async () => {
    const [a, b, c] = await three();
    world.stall(b, 20_000);
    await world.run(25_000);
    expect([a.peers, b.peers]).toEqual([
      ['n2', 'n3'],
      ['n1', 'n3'],
    ]);
    world.stall(c, 60_000);
    await world.run(10_000);
    expect([a.peers, b.peers]).toEqual([['n2'], ['n1']]);
  });

  it('a write is retried if the answer that carried its ACK was lost', async () => {
    const [a, b, c] = await three();
    // A fixed delay ensures that the answer is lost before the link recovers, and the retry comes after.
    world.network.setBase({ delay: { kind: 'uniform', minMs: 1, maxMs: 1 } });
    setPath(a, c, 'refused');
    setPath(b, a, 'reset');
    world.after(10, () => setPath(b, a, undefined));
    expect(await write(a, 'k', 200)).toBe('quorum');
    expect(b.metrics.value('repram_writes_repeated_total')).toBe(1);
  });

  it('a node that is wrongly marked as left rejoins everywhere without being notified', async () => {
    const [a, b, c] = await three();
    for (const node of [a, b]) members(node).leave('n3', c.self.incarnation);
    expect([a.peers, b.peers]).toEqual([['n2'], ['n1']]);
    await world.run(5000);
    expect([a.peers, b.peers]).toEqual([
      ['n2', 'n3'],
      ['n1', 'n3'],
    ]);
    expect([a, b, c].map((node) => members(node).replicaCount())).toEqual([3, 3, 3]);
  });
});
