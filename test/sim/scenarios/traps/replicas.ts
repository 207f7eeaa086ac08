import type { ReadOutcome } from '../../../../src/replication/read-outcome.js';
import { textOf } from '../../world/host.js';
import type { SimNode } from '../../world/node.js';
import { startUpstream } from '../../world/upstream-host.js';
import type { World } from '../../world/world.js';
import { reached, running, SimCluster } from '../cluster.js';
import type { Scenario } from '../scenario.js';
import { CHECKS } from './support.js';

/**
 * Several nodes write the same key at the same instant, so their timestamps are equal. Each node also writes a second
 * key, which makes it generate two versions in that instant.
 */
const tiedWrites: Scenario = {
  name: 'tied-writes',
  summary: 'three nodes each write a shared key and their own key at the same instant; all keep the same values',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 3);
    for (let i = 0; i < 10; i++) {
      for (const node of cluster.nodes) {
        world.clients.put(node, `default/tied-${i}`, 600);
        world.clients.put(node, `default/own-${node.id}`, 600);
      }
      await world.run(100);
    }
    await oracle.atRest({ replicas: 'complete' });
  },
};

const lateOverwrite: Scenario = {
  name: 'late-overwrite',
  summary: 'an overwrite has already expired when it arrives; it still removes the value it replaces',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 2);
    const [writer, other] = cluster.nodes;
    if (writer === undefined || other === undefined) return;
    world.clients.put(writer, 'default/overwritten', 600);
    await world.run(1000);
    const delay = { kind: 'uniform', minMs: 3000, maxMs: 3000 } as const;
    world.network.setLink(writer.machine, other.machine, { delay });
    world.clients.put(writer, 'default/overwritten', 2);
    await world.run(10);
    world.network.heal();
    await world.run(3000);
    const read = world.clients.get(other, 'default/overwritten');
    if (read?.value !== undefined) world.violated(CHECKS.superseded, `${other.id} reads ${read.value}`);
    await oracle.atRest();
  },
};

/** A write is in transit for longer than the TTL of the write that replaces it. */
const lateWrite: Scenario = {
  name: 'late-write',
  summary: 'a write arrives after a newer one has expired; the older value does not come back',
  play: async (world, oracle) => {
    const cluster = await running(new SimCluster(world), 2);
    const [writer, other] = cluster.nodes;
    if (writer === undefined || other === undefined) return;
    const delay = { kind: 'uniform', minMs: 4000, maxMs: 4000 } as const;
    world.network.setLink(writer.machine, other.machine, { delay });
    world.clients.put(writer, 'default/late', 600);
    await world.run(10);
    world.network.heal();
    world.clients.put(writer, 'default/late', 1);
    // Read as soon as the delayed write arrives, before repair can remove it.
    await world.run(4000);
    const read = world.clients.get(other, 'default/late');
    if (read?.value !== undefined) world.violated(CHECKS.superseded, `${other.id} reads ${read.value}`);
    await oracle.atRest();
  },
};

/** Simulates machines whose clocks were never set, such as some containers and small boards. */
const wrongClocks: Scenario = {
  name: 'wrong-clocks',
  summary: 'clocks start hours to years apart; the last write wins on any node and lives for its TTL',
  play: async (world, oracle) => {
    const cluster = new SimCluster(world);
    const seats = cluster.add(OFF_MS.length);
    for (const [at, seat] of seats.entries()) cluster.machine(seat).wall.offsetMs = OFF_MS[at] ?? 0;
    await cluster.startAll();
    await cluster.allKnowAllWithin(10_000);
    for (const writer of [...cluster.nodes, ...cluster.nodes]) {
      const write = world.clients.put(writer, 'default/k', 600);
      await world.run(1500);
      for (const node of cluster.nodes) {
        const read = world.clients.get(node, 'default/k');
        if (write.status === 201 && read?.value === write.value) continue;
        world.violated(
          CHECKS.lastWrite,
          `${node.id} reads ${read?.value} after the write of ${write.value} returned ${write.status}`,
        );
      }
    }
    await oracle.atRest({ replicas: 'complete' });
  },
};

const HOUR_MS = 3_600_000;
const YEAR_MS = 365 * 24 * HOUR_MS;
const OFF_MS = [0, HOUR_MS, -HOUR_MS, YEAR_MS, -YEAR_MS];

const ttlRanges: Scenario = {
  name: 'ttl-ranges',
  summary: 'a node with a lower maximum TTL keeps a value as long as the others, after a write or a repair',
  play: async (world, oracle) => {
    const cluster = new SimCluster(world);
    cluster.add(2);
    const [strict] = cluster.add(1, 'default', { maxTtlSeconds: 10 });
    await cluster.startAll();
    await cluster.allKnowAllWithin(10_000);
    const [writer] = cluster.nodes;
    if (writer === undefined || strict?.node === undefined) return;
    world.clients.put(writer, 'default/long-lived', 60);
    await world.run(1000);

    const late = cluster.add(4, 'default', { maxTtlSeconds: 10 });
    for (const seat of late) cluster.start(seat);
    await world.run(10_000);
    for (const seat of [strict, ...late]) {
      const read = seat.node && world.clients.get(seat.node, 'default/long-lived');
      if (read?.value === undefined) world.violated(CHECKS.ttl, `${seat.id} has dropped the value`);
    }

    await world.run(60_000);
    await oracle.atRest();
  },
};

export const REPLICAS: readonly Scenario[] = [tiedWrites, lateOverwrite, lateWrite, wrongClocks, ttlRanges];

const TIMES = 4;

/**
 * How long the upstream node rejects requests as busy. This outlasts the sender's retries, but doesn't make the node a
 * suspect.
 */
const BUSY_MS = 7000;

const KNOWN_MS = 10_000;

/**
 * Time allowed to deliver a missed write. The sender checks its hints once a second, and backs off a little after each
 * failure.
 */
const BROUGHT_MS = 10_000;

/** Upstream nodes don't run anti-entropy, so only the writer can deliver a write that they missed. */
export const missedWrites: Scenario = {
  name: 'missed-writes',
  summary: `an upstream node is too busy to accept a write, ${TIMES} times; each write arrives within 10 s of its recovery`,
  play: async (world, oracle) => {
    const { nodes, seats } = await running(new SimCluster(world), 2);
    const [writer] = nodes;
    const [seed] = seats;
    if (writer === undefined || seed === undefined) return;
    const old = startUpstream(world, { id: 'old1', enclave: 'default', seeds: [seed.address], flavour: 'go' });
    const isKnown = (): boolean => nodes.every(({ peers }) => peers.includes(old.id));
    await reached(world, 'all nodes list the upstream node', isKnown, KNOWN_MS);
    for (let round = 0; round < TIMES; round++) {
      const key = `default/missed-${round}`;
      world.network.setMachine(old.machine, { busy: 1 });
      world.clients.put(writer, key, 600);
      await world.run(BUSY_MS);
      world.network.heal();
      await reached(world, CHECKS.missed, () => old.get(key) !== undefined, BROUGHT_MS);
    }
    await oracle.atRest();
  },
};

const ROUNDS = 3;
const WRITTEN_MS = 1000;
const READ_MS = 10_000;

/** Time allowed to choose the voters. Nodes that start together first check that the cluster has no voters yet. */
const VOTERS_MS = 20_000;

/** A node misses two overwrites of a key, the second with a short TTL. Its quorum reads must still see both. */
export const quorumReads: Scenario = {
  name: 'quorum-reads',
  summary: 'a quorum read sees an overwrite that its node missed, and sees that a later overwrite has expired',
  play: async (world, oracle) => {
    const { nodes } = await running(new SimCluster(world), 3);
    const [writer, , behind] = nodes;
    if (writer === undefined || behind === undefined) return;
    // Wait for three voters, because a single voter might be the unreachable node.
    const areVoters = (): boolean => nodes.every(({ metrics }) => metrics.value('repram_voters') === nodes.length);
    await reached(world, 'all nodes are voters', areVoters, VOTERS_MS);
    for (let round = 0; round < ROUNDS; round++) {
      const key = `default/read-${round}`;
      await written(world, writer, key, 600);
      world.network.setLink(writer.machine, behind.machine, { path: 'silent' });
      world.network.setLink(behind.machine, writer.machine, { path: 'silent' });
      expectRead(world, await readOnQuorum(world, behind, key, await written(world, writer, key, 600)));
      await written(world, writer, key, 1);
      await world.run(1500);
      expectRead(world, await readOnQuorum(world, behind, key, undefined));
      const later = world.clients.get(behind, key)?.value;
      if (later !== undefined) world.violated(CHECKS.quorumRead, `${behind.id} serves ${later}, which was superseded`);
      world.network.heal();
      await world.run(WRITTEN_MS);
    }
    await oracle.atRest();
  },
};

/** A write reaches one more node before its own node is cut off. That node reads it and is cut off too. A third one reads. */
export const overlappingReads: Scenario = {
  name: 'overlapping-reads',
  summary: 'a quorum read overlaps a plain write that is slow to spread; a later quorum read must not go back',
  play: async (world, oracle) => {
    const { nodes } = await running(new SimCluster(world), 5);
    const [writer, first, second] = nodes;
    if (writer === undefined || first === undefined || second === undefined) return;
    const areVoters = (): boolean => nodes.every(({ metrics }) => metrics.value('repram_voters') === nodes.length);
    await reached(world, 'all nodes are voters', areVoters, VOTERS_MS);
    const { contenders, network } = world;
    const machines = nodes.map(({ machine }) => machine);
    const cutOff = (count: number): void => {
      network.heal();
      network.partition([machines.slice(0, count), machines.slice(count)], 'refused');
    };
    const read = async (node: SimNode, key: string): Promise<void> => {
      let isAnswered = false;
      contenders.readOnQuorum(node, key, () => {
        isAnswered = true;
      });
      await reached(world, 'a quorum read is answered', () => isAnswered, 2 * WRITTEN_MS);
    };
    for (let round = 0; round < ROUNDS; round++) {
      const key = `default/overlap-${round}`;
      contenders.put(writer, key, 600);
      await world.run(500);
      cutOff(2);
      contenders.put(writer, key, 600);
      await world.run(20);
      cutOff(1);
      await read(first, key);
      cutOff(2);
      await read(second, key);
      network.heal();
      await world.run(4 * WRITTEN_MS);
    }
    await oracle.atRest();
  },
};

interface ObservedRead {
  readonly reader: SimNode;
  readonly expected: string | undefined;
  readonly found: string | undefined;
}

function expectRead(world: World, { reader, expected, found }: ObservedRead): void {
  if (found !== expected) world.violated(CHECKS.quorumRead, `${reader.id} reads ${found} instead of ${expected}`);
}

/** Writes a key and returns the value once it is acknowledged. */
async function written(world: World, node: SimNode, key: string, ttlSeconds: number): Promise<string> {
  const write = world.clients.put(node, key, ttlSeconds);
  await reached(world, 'a write that reaches a quorum is acknowledged', () => write.status === 201, WRITTEN_MS);
  return write.value;
}

async function readOnQuorum(
  world: World,
  reader: SimNode,
  key: string,
  expected: string | undefined,
): Promise<ObservedRead> {
  let outcome: ReadOutcome | undefined;
  reader.process.input(() => {
    void reader.core.cluster.calls.read(key).then((result) => {
      outcome = result;
    });
  });
  await reached(world, 'a quorum read finishes', () => outcome !== undefined, READ_MS);
  if (outcome?.kind === 'found') return { reader, expected, found: textOf(outcome.entry.bytes) };
  return { reader, expected, found: outcome?.kind === 'absent' ? undefined : outcome?.kind };
}
