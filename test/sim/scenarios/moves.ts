import type { Rng } from '../../../src/gossip/ports/ports.js';
import type { SimNode } from '../world/node.js';
import { SimDisk } from '../world/node.js';
import type { World } from '../world/world.js';
import { AFTER_FAULTS_MS, EQUAL_AFTER_FAULTS_MS } from './buggify.js';
import { reached } from './cluster.js';
import { arrivalMs, between, chance, pick, wholeBetween } from './drawn.js';
import type { Scenario } from './scenario.js';
import { Workload } from './workload.js';

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;

const FAULT_EVERY_MS = 8 * SECOND_MS;
/** Restarted nodes resume their moves, and the source leaves after its grace time. */
const OVER_MS = 3 * MINUTE_MS;

/** A machine with its disk, and who runs on it now. */
interface Place {
  readonly id: string;
  readonly disk: SimDisk;
  node: SimNode;
}

/** Nodes that take each other's places while all kinds of things go wrong. */
export class Movers {
  /** Bounded by the run. */
  readonly places: Place[] = [];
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

  /** Those whose processes run. */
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

  /** Nothing goes wrong any more, and whoever was killed is there again. */
  stop(): void {
    this.#isOver = true;
    this.#world.network.heal();
    for (const { process } of this.nodes) process.resume();
    for (const place of this.places)
      if (!place.node.process.hasEnded || this.#hasMoved(place)) continue;
      else this.#restart(place);
  }

  /** Two are begun at once now and then, also of the same place. */
  #move(): void {
    const source = pick(this.#rng, this.nodes);
    for (let i = 0; i <= Number(chance(this.#rng, 0.3)); i++) {
      const [asked, target] = [pick(this.#rng, this.nodes), pick(this.#rng, this.nodes)];
      if (source === undefined || asked === undefined || target === undefined) continue;
      this.#world.note('fault', `${target.id} is to take the place of ${source.id}, asked at ${asked.id}`);
      asked.process.input(() => void asked.core.moves.begin({ source: source.id, target: target.id }));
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

  #crash(place: Place): void {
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

  /** Whether a move has ended it: it is not started again. */
  #hasMoved({ id }: Place): boolean {
    return this.nodes.some(({ core }) => core.moves.all().some((task) => task.target === id && task.state === 'done'));
  }

  #restart(place: Place): void {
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

/** What must not be there once all moves are over. Of one whose target is gone for good, the task stays. */
function leftOver(movers: Movers): string | undefined {
  const ids = new Set(movers.nodes.map(({ id }) => id));
  for (const { id, self, core } of movers.nodes) {
    const running = core.moves.all().find(({ state, by }) => state === 'running' && ids.has(by));
    if (running !== undefined) {
      const at = running.steps.at(-1);
      return `${id} takes ${running.id} for running, by ${running.by}, of ${running.target}: ${at?.name} ${at?.detail}`;
    }
    if (self.learner) return `${id} is a learner`;
    if (core.serving.successor !== undefined) return `${id} sends clients elsewhere`;
  }
  return undefined;
}

/**
 * The nodes that have given their places to others themselves. Where one is gone, and others are cut off from each other, two may
 * take its place: both stay members.
 */
function givenPlaces({ nodes: [node] }: Movers): readonly string[] {
  const done = node?.core.moves.all().filter(({ state }) => state === 'done') ?? [];
  return done
    .filter(({ steps }) => steps.some(({ detail }) => detail.includes('handed over')))
    .map(({ target }) => target);
}

export const moves: Scenario = {
  name: 'moves',
  summary:
    '5 to 8 nodes take each other’s places while they crash, stand still and are cut off: no move is left half done',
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
      'every move is over',
      () => leftOver(movers) === undefined,
      OVER_MS,
      () => leftOver(movers),
    );
    const taken = givenPlaces(movers);
    if (new Set(taken).size < taken.length) world.violated('a place is given to one node', taken.join());
    await oracle.atRest({ equalWithinMs: EQUAL_AFTER_FAULTS_MS, withinMs: AFTER_FAULTS_MS });
  },
};
