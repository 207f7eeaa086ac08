import type { SimHost } from '../../world/host.js';
import type { SimNode } from '../../world/node.js';
import type { World } from '../../world/world.js';
import { running, SimCluster } from '../cluster.js';
import type { Scenario } from '../scenario.js';
import { CHECKS, Impostor, isTo, watchSent, writesOf } from './support.js';

async function threeNodes(world: World, config: { readonly maxStorageBytes?: number } = {}): Promise<SimCluster> {
  const cluster = new SimCluster(world, { config: { replication: 3 } });
  cluster.add(2);
  cluster.add(1, 'default', config);
  await cluster.startAll();
  await cluster.allKnowAllWithin(10_000);
  await world.run(3000);
  return cluster;
}

const earlyWrite: Scenario = {
  name: 'early-write',
  summary: 'a client writes to a node that has just restarted; the node does not assume it is alone',
  play: async (world, oracle) => {
    const cluster = await threeNodes(world);
    const [seat] = cluster.seats.slice(-1);
    if (seat?.node === undefined) return;
    world.kill(seat.node);
    cluster.start(seat);
    const write = world.clients.put(seat.node, 'default/early', 60);
    await world.runUntil(() => write.status !== undefined, 10_000);
    const holders = cluster.nodes.filter((node) => node.get(write.key) !== undefined);
    if (write.status === 201 && holders.length < 2)
      world.violated(CHECKS.early, `only ${seat.id} has write ${write.id}`);
    await oracle.atRest();
  },
};

/**
 * A node whose store is full receives a write twice: first from a forwarding peer, then from the origin. The origin
 * would count an ACK toward its quorum.
 */
const fullPeer: Scenario = {
  name: 'full-peer',
  summary: 'a full node receives the same write twice; it acknowledges neither copy',
  play: async (world, oracle) => {
    const cluster = await threeNodes(world, { maxStorageBytes: 1000 });
    const [writer, other, full] = cluster.nodes;
    if (writer === undefined || other === undefined || full === undefined) return;
    const delay = { kind: 'uniform', minMs: 300, maxMs: 300 } as const;
    world.network.setLink(writer.machine, full.machine, { delay });
    world.network.setLink(writer.machine, other.machine, { path: 'silent' });
    const impostor = new Impostor(world);
    watchSent(world, writer, (message, exchange) => {
      if (!isTo(exchange, full)) return;
      for (const { wantsReply: _, ...forwarded } of writesOf(message)) {
        world.after(0, () => impostor.post(full, forwarded));
      }
    });
    const { key } = world.clients.put(writer, 'default/large', 60, 2000);
    await world.run(6000);
    if (full.get(key) !== undefined)
      world.violated(CHECKS.cap, `${full.id} stored a value that exceeds its storage limit`);
    world.network.heal();
    await oracle.atRest();
  },
};

/**
 * With more than ten peers, writes are forwarded and any peer may acknowledge them. The writer therefore can't give up
 * before the timeout.
 */
const deafWriter: Scenario = {
  name: 'deaf-writer',
  summary: 'one of 13 nodes is cut off and accepts a write; the client gets an answer after the write timeout',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 13);
    await world.run(3000);
    const [writer, ...others] = cluster.nodes;
    if (writer === undefined) return;
    world.network.partition([[writer.machine], others.map(({ machine }) => machine)]);
    const write = world.clients.put(writer, 'default/unheard', 60);
    await world.run(writer.config.writeTimeoutMs + 100);
    if (write.status === undefined) world.violated(CHECKS.answered, `write ${write.id} at ${writer.id}`);
    world.network.heal();
    await oracle.atRest();
  },
};

export const WRITERS: readonly Scenario[] = [earlyWrite, fullPeer, deafWriter];

/** Returns the node ids to forge ACKs for. `holder` is the member that really has the write. */
type Acknowledgers = (cluster: SimCluster, holder: SimHost) => readonly string[];

/**
 * A write needs three of five copies. Only the writer and one member have it, and false ACKs must not make up the
 * difference.
 */
function falseAcks(kind: string, summary: string, acknowledgers: Acknowledgers): Scenario {
  return {
    name: `false-acks-${kind}`,
    summary: `one real acknowledgement among five nodes is not a quorum, even if ${summary}`,
    play: async (world, oracle) => {
      const cluster = new SimCluster(world, { config: { replication: 5 } });
      cluster.add(5);
      cluster.add(3, 'other');
      await cluster.startAll();
      await cluster.allKnowAllWithin(15_000);
      const [writer, holder, ...others] = cluster.nodes;
      if (writer === undefined || holder === undefined) return;
      const impostor = new Impostor(world);
      for (let i = 1; i <= 3; i++) impostor.tellOf(writer, rumour(world, i), holder.id);
      await world.run(100);
      cutOff(
        world,
        writer,
        others.filter(({ enclave }) => enclave === writer.enclave),
      );
      const told = new Set<string>();
      watchSent(world, writer, (message) => {
        for (const { messageId } of writesOf(message)) {
          if (told.has(messageId)) continue;
          told.add(messageId);
          for (const id of acknowledgers(cluster, holder)) {
            world.after(50, () => impostor.acknowledge(writer, messageId, id));
          }
        }
      });
      const write = world.clients.put(writer, 'default/acknowledged', 60);
      await world.run(writer.config.writeTimeoutMs + 1000);
      if (write.status !== 202) world.violated(CHECKS.falseAcks, `${kind}: ${write.status ?? 'no answer'}`);
      world.network.heal();
      await oracle.atRest();
    },
  };
}

export const FALSE_ACKS: readonly Scenario[] = [
  falseAcks('repeated', 'it is repeated four times', (_, holder) => [holder.id, holder.id, holder.id, holder.id]),
  falseAcks('foreign', 'nodes in another enclave also acknowledge', (cluster) =>
    cluster.nodes.filter(({ enclave }) => enclave === 'other').map(({ id }) => id),
  ),
  falseAcks('strangers', 'unknown nodes also acknowledge', () => ['stranger-1', 'stranger-2', 'stranger-3']),
  falseAcks('rumoured', 'unverified nodes also acknowledge', () => ['rumour-1', 'rumour-2', 'rumour-3']),
];

function rumour(world: World, number: number): Parameters<Impostor['tellOf']>[1] {
  const address = `10.77.0.${number}`;
  world.network.machineAt({ host: address, port: 8080 }).hasPower = false;
  return { id: `rumour-${number}`, address, port: 9090, httpPort: 8080, enclave: 'default' };
}

function cutOff(world: World, node: SimNode, from: readonly SimNode[]): void {
  world.network.partition([[node.machine], from.map(({ machine }) => machine)]);
}

/** A sender without the cluster secret announces a fake node and posts a value that no client wrote. */
export const unsigned: Scenario = {
  name: 'unsigned',
  summary: 'a cluster with a secret neither trusts nor stores unsigned messages',
  world: () => ({ secret: 'of the trap' }),
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 3);
    const [node, other] = cluster.nodes;
    if (node === undefined || other === undefined) return;
    const impostor = new Impostor(world);
    const rumour = { id: 'rumour', address: '10.77.0.1', port: 9090, httpPort: 8080, enclave: node.enclave };
    impostor.tellOf(node, rumour, other.id);
    impostor.post(node, {
      type: 'PUT',
      from: other.id,
      timestampS: Math.floor(world.trueMs / 1000),
      messageId: 'of-the-impostor',
      key: 'default/unsigned',
      data: Buffer.from('unsigned'),
      ttlSeconds: 60,
    });
    await world.run(100);
    if (node.peers.includes(rumour.id)) world.violated(CHECKS.unsigned, `${node.id} lists ${rumour.id}`);
    await oracle.atRest();
  },
};
