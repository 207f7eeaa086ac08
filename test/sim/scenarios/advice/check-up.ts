import { type Rng, shuffled } from '../../../../src/ports/ports.js';
import { INVARIANTS } from '../../oracle/invariant.js';
import { type SimConfig, SimDisk, type SimNode } from '../../world/node.js';
import type { World } from '../../world/world.js';
import { idsOf } from '../anything/fleet.js';
import { chance, pick, wholeBetween } from '../random.js';
import type { Scenario } from '../scenario.js';
import { answerTo, failingCalls } from './calls.js';
import { runCommand, statusOf } from './operator.js';

/** Every node notices a death within this many ping intervals. */
const NOTICED_PINGS = 35;
const LOOK_MS = 10_000;
const RESTORED_MS = 5 * 60_000;
/** The calls go through this many of the healthy nodes at each look. */
const PROBED = 3;
/** The share of the runs that also lose machines. */
const LOSS_SHARE = 0.25;

/**
 * An operator who knows only what `status` says, and restarts no dead node. At each look, the calls must work on the
 * nodes that say "healthy", and the operator follows the advice of one other node. In the end all must say "healthy".
 */
class CheckUp {
  readonly #world: World;
  readonly #rng: Rng;
  readonly #journal: string[] = [];
  #joined = 0;

  constructor(world: World) {
    this.#world = world;
    this.#rng = world.fork('check-up');
  }

  async run(lossShare: number): Promise<void> {
    const hasLoss = chance(this.#rng, lossShare);
    this.#log('CHECK-UP: an operator follows the advice of status');
    await this.#restore();
    if (!hasLoss || this.#world.members.length < 2) return;
    await this.#loseMachines();
    await this.#restore();
  }

  async #restore(): Promise<void> {
    const world = this.#world;
    const untilMs = world.elapsedMs + RESTORED_MS;
    while (!(await this.#look())) {
      if (world.elapsedMs > untilMs) await this.#fail(INVARIANTS.advice, `not healthy after ${RESTORED_MS / 1000} s`);
      await world.run(LOOK_MS);
    }
  }

  /** Returns true if all nodes are healthy. */
  async #look(): Promise<boolean> {
    const healthy: SimNode[] = [];
    const others: SimNode[] = [];
    for (const node of shuffled(this.#rng, this.#world.nodes)) {
      ((await this.#isHealthy(node)) ? healthy : others).push(node);
    }
    for (const node of healthy.slice(0, PROBED)) await this.#probe(node);
    for (const node of others) if (await this.#follow(node)) break;
    return others.length === 0;
  }

  async #isHealthy(node: SimNode): Promise<boolean> {
    return !node.process.hasEnded && (await statusOf(this.#world, node)).state === 'healthy';
  }

  async #probe(node: SimNode): Promise<void> {
    if (!(await this.#isHealthy(node))) return;
    const failed = await failingCalls(this.#world, node);
    if (failed.length === 0 || !(await this.#isHealthy(node))) return;
    await this.#fail(INVARIANTS.health, `${node.id} says "healthy", but fails: ${failed.join(', ')}`);
  }

  /** Returns false if the node gives no advice. */
  async #follow(node: SimNode): Promise<boolean> {
    if (node.process.hasEnded) return false;
    const { text, command } = await statusOf(this.#world, node);
    const isFull = node.core.store.isFull || node.core.cluster.repair.unheld > 0;
    if (isFull && text.includes('raise --max-storage-mb')) await this.#restart(node, { maxStorageBytes: 0 });
    else if (/restart it (to rejoin|with other seeds)/.test(text)) await this.#restart(node);
    else if (command === undefined && text.includes('replace the upstream nodes')) this.#replaceUpstream(node);
    else if (command === undefined) return false;
    else {
      this.#world.count(`advice followed: ${command}`);
      this.#log(`"${command}" on ${node.id}: ${(await runCommand(this.#world, node, command)) ?? 'done'}`);
    }
    return true;
  }

  /** Loses any number of members for good, short of all. New nodes may then join, and a survivor may restart. */
  async #loseMachines(): Promise<void> {
    const world = this.#world;
    const rng = this.#rng;
    const [survivor, ...others] = shuffled(rng, world.members) as [SimNode, ...SimNode[]];
    const lost = others.slice(0, wholeBetween(rng, 1, others.length));
    const how = pick(rng, ['kill', 'cutPower'] as const) ?? 'kill';
    this.#log(`lost for good (${how}): ${idsOf(lost)}`);
    for (const node of lost) world[how](node);
    await world.run(NOTICED_PINGS * survivor.config.pingIntervalMs);
    for (let count = wholeBetween(rng, 0, 2); count > 0; count--) this.#join(survivor);
    await world.run(LOOK_MS);
    if (chance(rng, 0.4)) await this.#restart(survivor);
    await world.run(LOOK_MS);
  }

  #replaceUpstream(seed: SimNode): void {
    for (const host of this.#world.hosts.filter(({ kind }) => kind === 'upstream')) {
      this.#world.kill(host);
      this.#join(seed);
    }
  }

  #join({ address, enclave, disk, config }: SimNode): void {
    const { nodeId, address: host, peers, group, groupSize, logicalId, ...shared } = config;
    const id = `new${++this.#joined}`;
    this.#log(`${id} joins through ${nodeId}`);
    const own = { id, enclave, address: { host: `10.8.0.${this.#joined}`, port: address.port }, seeds: [address] };
    this.#world.startNode({ ...own, config: shared, ...(disk && { disk: new SimDisk() }) });
  }

  /** The node's new seeds are the running members. */
  async #restart(node: SimNode, changes: Partial<SimConfig> = {}): Promise<void> {
    const world = this.#world;
    const { address, disk } = node;
    const id = node.self.isNamed ? node.id : `${node.id}.2`;
    const config = { ...node.config, nodeId: id, peers: world.members.map((member) => member.address), ...changes };
    this.#log(`${node.id} restarts as ${id}, ${disk ? 'with' : 'without'} a data directory`);
    await answerTo(world, world.leave(node));
    world.kill(node);
    world.startNode({ id, address, config, ...(disk && { disk }) });
  }

  #log(text: string): void {
    this.#journal.push(`${(this.#world.elapsedMs / 1000).toFixed(3).padStart(9)}  ${text}`);
    this.#world.note('fault', text);
  }

  async #fail(invariant: string, summary: string): Promise<void> {
    const world = this.#world;
    world.violated(invariant, [summary, await describeNodes(world), ...this.#journal].join('\n'));
    await world.run(0);
  }
}

/** One line for each running node, with its voters and its status. */
export async function describeNodes(world: World): Promise<string> {
  const lines: string[] = [];
  for (const node of world.nodes) {
    const { list, report } = node.core.cluster.listChanger;
    const voters = `voters [${idsOf(list?.voters ?? [])}]${report.canVote ? ', can vote' : ''}`;
    lines.push(`  ${node.id}: ${voters}; ${(await statusOf(world, node)).text}`);
  }
  return lines.join('\n');
}

/** Appends the check-up to a scenario. It comes last, so that it changes nothing that a seed does before. */
export function withCheckUp(scenario: Scenario, lossShare: number = LOSS_SHARE): Scenario {
  return {
    ...scenario,
    play: async (world, oracle) => {
      await scenario.play(world, oracle);
      oracle.unrestrict();
      await new CheckUp(world).run(lossShare);
    },
  };
}
