import type { Rng } from '../../../src/ports/ports.js';
import { SimDisk, type SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { AFTER_FAULTS_MS, EQUAL_AFTER_FAULTS_MS } from './buggify.js';
import { reached } from './cluster.js';
import { arrivalMs, between, chance, pick, wholeBetween } from './random.js';
import type { Scenario } from './scenario.js';
import { Workload } from './workload.js';

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;

const FAULT_EVERY_MS = 8 * SECOND_MS;
/** Time for restarted nodes to resume their migrations and for the source to leave after its grace period. */
const OVER_MS = 3 * MINUTE_MS;

/** A machine, its disk and its current process. */
interface MachineState {
  readonly id: string;
  readonly disk: SimDisk;
  node: SimNode;
}

/** Runs random migrations between nodes while injecting faults. */
export class Movers {
  /** One entry for each machine in the run. */
  readonly places: MachineState[] = [];
  readonly #world: World;
  readonly #rng: Rng;
  #isOver = false;

  constructor(world: World) {
    this.#world = world;
    this.#rng = world.fork('movers');
  }

  add(): void {
    const id = `m${this.places.length + 1}`;
    const disk = new SimDisk();
    this.places.push({ id, disk, node: this.#start(id, disk) });
  }

  /** The running nodes. */
  get nodes(): readonly SimNode[] {
    return this.places.map(({ node }) => node).filter(({ process }) => !process.hasEnded);
  }

  go(): void {
    this.#world.after(arrivalMs(this.#rng, SECOND_MS / FAULT_EVERY_MS), () => {
      if (this.#isOver) return;
      if (chance(this.#rng, 0.4)) this.#move();
      else this.#injectFault();
      this.go();
    });
  }

  /** Ends all faults and restarts every killed node that hasn't been replaced. */
  stop(): void {
    this.#isOver = true;
    this.#world.network.heal();
    for (const { process } of this.nodes) process.resume();
    for (const place of this.places)
      if (!place.node.process.hasEnded || this.#hasMoved(place)) continue;
      else this.#restart(place);
  }

  /** Sometimes starts two migrations of the same source at once. */
  #move(): void {
    const source = pick(this.#rng, this.nodes);
    for (let i = 0; i <= Number(chance(this.#rng, 0.3)); i++) {
      const asked = pick(this.#rng, this.nodes);
      const target = pick(this.#rng, this.nodes);
      if (source === undefined || asked === undefined || target === undefined) continue;
      this.#world.note('fault', `asking ${asked.id} to replace ${source.id} with ${target.id}`);
      asked.process.input(() => void asked.core.migrations.begin({ source: source.id, target: target.id }));
    }
  }

  #injectFault(): void {
    const place = pick(
      this.#rng,
      this.places.filter(({ node }) => !node.process.hasEnded),
    );
    const drawn = this.#rng.next();
    if (place === undefined) return;
    if (drawn < 0.2) this.#world.stall(place.node, between(this.#rng, SECOND_MS, 20 * SECOND_MS));
    else if (drawn < 0.3) this.#world.jumpClock(place.node, Math.round(between(this.#rng, -2 * HOUR_MS, 2 * HOUR_MS)));
    else if (drawn < 0.4) this.#partition();
    else if (drawn < 0.5) this.#world.network.heal();
    else if (this.nodes.length > 3) this.#crash(place);
  }

  #crash(place: MachineState): void {
    this.#world.kill(place.node);
    this.#world.after(between(this.#rng, 0, 20 * SECOND_MS), () => {
      if (!this.#isOver && place.node.process.hasEnded) this.#restart(place);
    });
  }

  #partition(): void {
    const machines = this.nodes.map(({ machine }) => machine);
    const away = machines.filter(() => chance(this.#rng, 0.3));
    this.#world.network.partition([machines.filter((machine) => !away.includes(machine)), away]);
  }

  /** Whether a migration has replaced this node, in which case it isn't restarted. */
  #hasMoved({ id }: MachineState): boolean {
    return this.nodes.some(({ core }) =>
      core.migrations.all().some((operation) => operation.target === id && operation.state === 'done'),
    );
  }

  #restart(place: MachineState): void {
    if (!this.#hasMoved(place)) place.node = this.#start(place.id, place.disk, place.node);
  }

  #start(id: string, disk: SimDisk, former?: SimNode): SimNode {
    const [first] = this.places;
    const seeds = this.places.map(({ node }) => node.address);
    return this.#world.startNode({
      id,
      disk,
      seeds: first === undefined ? [] : seeds,
      ...(former && { address: former.address }),
    });
  }
}

/**
 * Describes any migration state that should be gone by now. An operation whose target is permanently gone may remain.
 */
function leftOver(movers: Movers): string | undefined {
  const ids = new Set(movers.nodes.map(({ id }) => id));
  for (const { id, self, core } of movers.nodes) {
    const running = core.migrations.all().find(({ state, by }) => state === 'running' && ids.has(by));
    if (running !== undefined) {
      const at = running.steps.at(-1);
      return `${id} still lists ${running.id} as running (${running.by} replacing ${running.target}): ${at?.name} ${at?.detail}`;
    }
    if (self.learner) return `${id} is a learner`;
    if (core.state.now.successor !== undefined) return `${id} redirects clients`;
  }
  return undefined;
}

/**
 * Returns the migrated nodes that handed off their data themselves. Other migrations are left out, because during a
 * partition two nodes may each replace the same dead node.
 */
function givenPlaces({ nodes: [node] }: Movers): readonly string[] {
  const done = node?.core.migrations.all().filter(({ state }) => state === 'done') ?? [];
  return done
    .filter(({ steps }) => steps.some(({ detail }) => detail.includes('handed off its data')))
    .map(({ target }) => target);
}

export const moves: Scenario = {
  name: 'moves',
  summary: '5 to 8 nodes replace each other during crashes, stalls and partitions; no migration is left half done',
  play: async (world, oracle) => {
    const rng = world.fork('moves');
    const movers = new Movers(world);
    for (let count = wholeBetween(rng, 5, 8); count > 0; count--) movers.add();
    await world.run(10 * SECOND_MS);
    const workload = new Workload(world, { perSecond: 3, hosts: () => movers.nodes });
    workload.start();
    movers.go();
    await world.run(between(rng, MINUTE_MS, 4 * MINUTE_MS));
    workload.stop();
    movers.stop();
    await reached(
      world,
      'every migration has finished',
      () => leftOver(movers) === undefined,
      OVER_MS,
      () => leftOver(movers),
    );
    const taken = givenPlaces(movers);
    if (new Set(taken).size < taken.length) world.violated('a source hands over to only one node', taken.join());
    await oracle.atRest({ equalWithinMs: EQUAL_AFTER_FAULTS_MS, withinMs: AFTER_FAULTS_MS });
  },
};
