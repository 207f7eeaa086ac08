// The simulation can't run the queues of 0.10.0. So its old nodes only claim that protocol, and get their task keys from
// this file. The upgrade drill runs the real release.

import { isOlderVoter } from '../../../../src/consensus/list/older-voters.js';
import { keyOfTask } from '../../../../src/jobs/older/older-format.js';
import { PREVIOUS_PROTOCOL, PROTOCOL } from '../../../../src/wire/protocol.js';
import type { SimNode } from '../../world/node.js';
import { reached, running, type Seat, SimCluster } from '../cluster.js';
import { between, chance, pick } from '../random.js';
import type { Scenario } from '../scenario.js';
import { Callers } from './callers.js';
import { recovered } from './jobs.js';

export const UPGRADED = 'an upgrade keeps every task in its place, and every lease';
const NO_PAUSE = 'the queues switch only after the upgraded voters have learned the past decisions';

const queue = 'jobs';
const TTL_S = 3600;
const LEASE_MS = 600_000;

export function storeOlderTask(nodes: readonly SimNode[], id: string, leaseId = ''): void {
  const ms = nodes[0]?.core.clock.clusterMs() ?? 0;
  const fields = [ms, Number(id), leaseId ? 1 : 0, 5, 0, TTL_S * 1000, leaseId ? LEASE_MS : 0, id, leaseId];
  storeOlderKey(nodes, id, `task1 ${fields.join(' ')}\n${id.padEnd(2000)}`);
}

function storeOlderKey(nodes: readonly SimNode[], id: string, text: string): void {
  const version = { ms: nodes[0]?.core.clock.clusterMs() ?? 0, logical: 1, origin: 'old' };
  const write = { key: keyOfTask(queue, id), bytes: Buffer.from(text), ttlSeconds: TTL_S, version };
  for (const { core } of nodes) {
    const createdMs = core.clock.nowMs();
    core.store.put({ ...write, createdMs, expiresAtMs: createdMs + TTL_S * 1000 });
  }
}

/** Whether the node's list has a majority of upgraded voters, and starts with one. */
function hasSwitched({ core: { cluster } }: SimNode): boolean {
  const older = (cluster.listChanger.list?.voters ?? []).map((voter) => isOlderVoter(voter, cluster.members));
  return older[0] === false && 2 * older.filter(Boolean).length < older.length;
}

function closesKeys({ core }: SimNode): boolean {
  return core.cluster.registers.guard?.isClosedToOlder(keyOfTask(queue, '1')) === true;
}

/** A real node of 0.10.0 accepts votes on task keys, also after the switch. */
function neverCloseKeys({ core }: SimNode): void {
  Object.assign(core.cluster.registers.guard ?? {}, { isClosedToOlder: () => false });
}

function inVotingOrder({ nodes, seats }: SimCluster): readonly Seat[] {
  const voters = nodes[0]?.core.cluster.listChanger.list?.voters ?? [];
  return voters.flatMap(({ id }) => seats.filter(({ node }) => node?.id === id));
}

async function restartUpgraded(cluster: SimCluster, seat: Seat, isKilled: boolean): Promise<void> {
  if (isKilled) cluster.world.kill(seat.node as SimNode);
  else await cluster.leave(seat);
  Object.assign(seat.config, { protocol: PROTOCOL });
  cluster.start(seat);
}

/** A crash before that would be a second failure. */
function crashOnceLearned({ world }: SimCluster, restarted: SimNode, victim: SimNode, afterMs: number): void {
  const look = (): void => {
    if (restarted.hasLearned) world.after(afterMs, () => world.kill(victim));
    else world.after(1, look);
  };
  look();
}

/** Takes every task. Returns their ids, in order. */
async function takeAll(callers: Callers, node: SimNode): Promise<readonly string[]> {
  const ids: string[] = [];
  for (let leaseId = callers.newId(); ; ) {
    const { outcome } = await callers.call({ kind: 'take', queue, leaseId, leaseSeconds: 600 }, node);
    if (outcome.kind === 'empty') return ids;
    if (outcome.kind !== 'leased') continue;
    ids.push(outcome.id);
    leaseId = callers.newId();
  }
}

export const queueUpgrade: Scenario = {
  name: 'queue-upgrade',
  summary: 'voters with the task keys of 0.10.0 are upgraded, and one may crash while the keys become a log',
  isUnrestricted: true,
  play: async (world) => {
    const rng = world.fork('upgrade');
    const size = pick(rng, [3, 3, 5]) ?? 3;
    const options = { haveDisks: true, config: { protocol: PREVIOUS_PROTOCOL } };
    const cluster = await running(new SimCluster(world, options), size);
    await recovered(cluster);
    const callers = new Callers(world);
    const leased = { queue, id: callers.newId(), leaseId: callers.newId() };
    const waiting = Array.from({ length: 100 }, () => callers.newId());
    const finished = callers.newId();
    storeOlderTask(cluster.nodes, leased.id, leased.leaseId);
    storeOlderTask(cluster.nodes, finished);
    for (const id of waiting.slice(0, -1)) storeOlderTask(cluster.nodes, id);

    for (const each of cluster.nodes) neverCloseKeys(each);

    // A killed voter keeps its place until the list names its next process. So the first voter may be upgraded last.
    const endsWithCoordinator = chance(rng, 0.5);
    const majority = (endsWithCoordinator ? inVotingOrder(cluster) : cluster.seats).slice(0, Math.floor(size / 2) + 1);
    const [first, ...others] = (endsWithCoordinator ? majority.toReversed() : majority) as [Seat, ...Seat[]];
    await restartUpgraded(cluster, first, endsWithCoordinator);
    for (const seat of others) {
      await recovered(cluster);
      await restartUpgraded(cluster, seat, endsWithCoordinator);
    }
    const node = first.node as SimNode;
    const last = others.at(-1)?.node as SimNode;
    const isVoter = (): boolean =>
      node.core.cluster.listChanger.list?.voters.some(({ instance }) => instance === last.self.instance) === true;
    await world.runUntil(() => closesKeys(node), 90_000);
    if (!last.core.state.now.hasJoined)
      world.violated(NO_PAUSE, `${node.id} refuses older votes, but ${last.id} is still learning`);
    await world.runUntil(() => isVoter() && hasSwitched(node), 90_000);

    // The last writes of 0.10.0 have missed the coordinator.
    const coordinator = node.core.cluster.listChanger.list?.voters[0]?.id;
    const rest = cluster.nodes.filter(({ id }) => id !== coordinator);
    storeOlderTask(rest, waiting.at(-1) as string);
    storeOlderKey(rest, finished, 'done1 mark done 1 0\n');
    const mayCrash = cluster.nodes.filter((each) => each !== node);
    const victim = chance(rng, 0.6) ? pick(rng, mayCrash) : undefined;
    if (victim) crashOnceLearned(cluster, last, victim, between(rng, 0, 20));

    let story: string | undefined;
    void takeAll(callers, node).then(async (ids) => {
      const { outcome } = await callers.call({ kind: 'done', ...leased }, node);
      story = `${ids.join() === waiting.join() ? 'in order' : `got ${ids.map(Number)}`}, ${outcome.kind}`;
    });
    await reached(world, UPGRADED, () => story !== undefined, 30_000);
    if (story !== 'in order, ok') world.violated(UPGRADED, `${story}`);
    const hasOlderKeys = ({ core }: SimNode): boolean => waiting.some((id) => core.store.get(keyOfTask(queue, id)));
    await reached(world, 'the task keys of 0.10.0 are deleted', () => !cluster.nodes.some(hasOlderKeys), 60_000);
  },
};
