import { nextNode } from '../../../src/operations/rollout.js';
import { type Rng, shuffled } from '../../../src/ports/ports.js';
import type { Oracle } from '../oracle/oracle.js';
import type { ContenderAnswer, OnAnswer } from '../world/contenders.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { reached, running, type Seat, SimCluster } from './cluster.js';
import { drawWorld } from './drawn.js';
import { between, chance, pick, wholeBetween } from './random.js';
import type { Scenario } from './scenario.js';

const SECOND_MS = 1000;
const DAY_S = 86_400;

export const NEXT_IS_SAFE = 'conditional writes keep working after a stop that `next` allowed';

/**
 * Injects one fault at a time. Like a careful operator, it waits until the `next` check reports that another node may
 * stop. The cluster therefore never loses its data or its voters, so every wrong answer is a bug.
 */
class Disturber {
  readonly #world: World;
  readonly #rng: Rng;
  readonly #cluster: SimCluster;
  readonly #members: readonly Seat[];
  readonly #laptops: readonly Seat[];
  #keys = 0;

  constructor(cluster: SimCluster, laptops: readonly Seat[]) {
    this.#world = cluster.world;
    this.#rng = cluster.world.fork('disturber');
    this.#cluster = cluster;
    this.#members = cluster.seats.filter((seat) => !laptops.includes(seat));
    this.#laptops = laptops;
  }

  async disturb(): Promise<void> {
    const faults = [this.#crashAfterWrite, this.#crashAfterNext];
    await this.#world.run(between(this.#rng, 0, 2 * SECOND_MS));
    await pick(this.#rng, faults)?.call(this, this.#shuffled());
    await this.untilNextSaysYes();
  }

  /** Writes values with a one-day TTL, cuts off one node, and then overwrites the values with short-lived ones. */
  async absence(): Promise<void> {
    const { contenders } = this.#world;
    const [member, ...others] = this.#shuffled();
    const away = pick(this.#rng, [member, ...this.#laptops]) ?? member;
    const keys = Array.from({ length: 6 }, () => this.#freshKey('outlived'));
    for (const key of keys) await this.#write(nodeOf(member), key, DAY_S, chance(this.#rng, 0.7));
    await this.#world.run(2 * SECOND_MS);
    this.#cut([away]);
    for (const key of keys) {
      const node = nodeOf(pick(this.#rng, others));
      await this.#write(node, key, wholeBetween(this.#rng, 1, 40), true);
      if (chance(this.#rng, 0.3)) await this.#answer((onAnswer) => contenders.delete(node, key, undefined, onAnswer));
    }
    // Restart the connected members only if there are more than two, so that the cluster keeps its majority.
    const staying = this.#members.filter((seat) => seat !== away);
    for (const seat of staying.length > 2 && chance(this.#rng, 0.7) ? staying : []) {
      await this.#restart([seat]);
      // The `next` check fails while a member is cut off. Instead, wait until the node is ready and then a little
      // longer.
      await reached(this.#world, 'a restarted node is ready', () => nodeOf(seat).isReady, 60 * SECOND_MS);
      await this.#world.run(5 * SECOND_MS);
    }
    await this.#world.run(between(this.#rng, 100, 130) * SECOND_MS);
    this.#world.network.heal();
    await reached(this.#world, 'all nodes list each other', () => this.#cluster.allKnowAll, 60 * SECOND_MS);
    await this.#world.run(20 * SECOND_MS);
    for (const key of keys) for (const node of this.#cluster.nodes) contenders.readOnQuorum(node, key);
    await this.#world.run(SECOND_MS);
  }

  async untilNextSaysYes(): Promise<void> {
    const endMs = this.#world.elapsedMs + 90 * SECOND_MS;
    for (;;) {
      const answers = await this.#result(Promise.all(this.#cluster.members.map(nextAt)));
      const objection = answers.find(({ ok }) => !ok);
      if (objection === undefined) return;
      if (this.#world.elapsedMs > endMs) this.#world.violated('`next` eventually allows a stop', objection.detail);
      await this.#world.run(10);
    }
  }

  /**
   * Kills a node right after it answers a write, then reads from it as soon as it restarts. Another node may have
   * missed the write.
   */
  async #crashAfterWrite([seat, behind, paused]: Seats): Promise<void> {
    const key = this.#freshKey('denied');
    const isBehind = behind !== undefined && chance(this.#rng, 0.5);
    if (isBehind) this.#cut([behind]);
    await this.#write(nodeOf(seat), key, 30, chance(this.#rng, 0.3));
    if (isBehind && chance(this.#rng, 0.5)) this.#world.stall(nodeOf(paused), 2 * SECOND_MS);
    this.#world.kill(nodeOf(seat));
    this.#world.network.heal();
    this.#cluster.start(seat);
    for (let ms = 1; ms < 2 * SECOND_MS; ms *= 1.5) {
      this.#world.contenders.readOnQuorum(nodeOf(seat), key);
      await this.#world.run(ms);
    }
  }

  /** Restarts one node, then kills a second as soon as `next` allows it. */
  async #crashAfterNext([first, second, third]: Seats): Promise<void> {
    await this.#restart([first]);
    await this.untilNextSaysYes();
    this.#world.kill(nodeOf(second));
    const endMs = this.#world.elapsedMs + 6 * SECOND_MS;
    while ((await this.#write(nodeOf(third), this.#freshKey('next'), 5, false)).outcome !== 'done') {
      if (this.#world.elapsedMs > endMs)
        this.#world.violated(NEXT_IS_SAFE, `no write succeeded after ${second?.id} crashed`);
      await this.#world.run(100);
    }
    if (second !== undefined) this.#cluster.start(second);
  }

  async #restart([seat]: Seats): Promise<void> {
    if (chance(this.#rng, 0.7)) this.#world.kill(nodeOf(seat));
    else await this.#cluster.leave(seat);
    await this.#world.run(chance(this.#rng, 0.5) ? 0 : between(this.#rng, 0, 3 * SECOND_MS));
    this.#cluster.start(seat);
  }

  #cut(away: readonly Seat[]): void {
    const rest = this.#cluster.seats.filter((seat) => !away.includes(seat));
    this.#world.note('fault', `${away.map(({ id }) => id).join(', ')} cut off`);
    this.#world.network.partition([away, rest].map((seats) => seats.map((seat) => this.#cluster.machine(seat))));
  }

  #write(node: SimNode, key: string, ttlSeconds: number, isPlain: boolean): Promise<ContenderAnswer> {
    const { contenders } = this.#world;
    return this.#answer((onAnswer) => contenders[isPlain ? 'put' : 'create'](node, key, ttlSeconds, onAnswer));
  }

  #answer(ask: (onAnswer: OnAnswer) => void): Promise<ContenderAnswer> {
    return this.#result(new Promise<ContenderAnswer>(ask));
  }

  async #result<T>(promise: Promise<T>): Promise<T> {
    let isDone = false;
    void promise.then(() => {
      isDone = true;
    });
    if (!(await this.#world.runUntil(() => isDone, 60 * SECOND_MS))) throw new Error('no answer within a minute');
    return promise;
  }

  #freshKey(kind: string): string {
    return `default/${kind}${this.#keys++}`;
  }

  #shuffled(): Seats {
    return shuffled(this.#rng, this.#members) as unknown as Seats;
  }
}

type Seats = readonly [Seat, ...Seat[]];

function nodeOf(seat: Seat | undefined): SimNode {
  if (seat?.node === undefined) throw new Error("the seat's node was never started");
  return seat.node;
}

export async function nextAt({
  core: { operations, cluster },
}: SimNode): Promise<{ readonly ok: boolean; readonly detail: string }> {
  return nextNode(await operations.nodes(), operations.all(), cluster.quorums.replication);
}

async function play(world: World, oracle: Oracle): Promise<void> {
  const rng = world.fork('careful operator');
  const size = pick(rng, [3, 3, 5]) ?? 3;
  const cluster = new SimCluster(world, { haveDisks: chance(rng, 0.5) });
  await running(cluster, size);
  const laptops = cluster.addTransients(chance(rng, 0.5) ? 1 : 0);
  for (const laptop of laptops) cluster.start(laptop);
  const disturber = new Disturber(cluster, laptops);
  await world.run(5 * SECOND_MS);
  if (chance(rng, 0.5)) world.network.setBase({ delay: { kind: 'uniform', minMs: 0.1, maxMs: between(rng, 1, 30) } });
  if (chance(rng, 0.3)) await disturber.absence();
  for (let faults = wholeBetween(rng, 2, 5); faults > 0; faults--) await disturber.disturb();
  await world.run(6 * SECOND_MS);
  oracle.registers.rest();
  await world.run(0);
}

export const carefulOperator: Scenario = {
  name: 'careful-operator',
  summary: '3 or 5 nodes; a crash right after a write or after `next` allows it, and a long absence of one node',
  world: drawWorld,
  play,
};
