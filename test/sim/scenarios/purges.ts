import type { Entry } from '../../../src/basics/entry.js';
import type { Rng } from '../../../src/ports/ports.js';
import { SimDisk, type SimNode } from '../world/node.js';
import { at as machine } from '../world/site.js';
import type { World } from '../world/world.js';
import { between, chance, pick, wholeBetween } from './random.js';
import type { Scenario } from './scenario.js';

export const STAYS_DELETED = 'a deleted value never returns';
export const STAYS_STORED = 'a purge drops no value that nobody has deleted';
const MAKES_ROOM = 'deleting makes room';

const CAP = 100_000;
const TTL_S = 3600;
/** The users delete their oldest key once they have this many. */
const LIVE_KEYS = 60;

/** Writes new keys through all nodes, overwrites some, and deletes most of them later. */
class Users {
  readonly deleted: string[] = [];
  /** Confirmed keys that haven't been deleted, oldest first. */
  readonly live: string[] = [];
  /** Keys that are never deleted, including those that a laptop wrote while it was away. */
  readonly kept: string[] = [];
  readonly #world: World;
  readonly #rng: Rng;
  /** An unconfirmed write may take effect at any time, so its key isn't checked. */
  readonly #unconfirmed = new Set<string>();
  #count = 0;

  constructor(world: World) {
    this.#world = world;
    this.#rng = world.fork('users');
  }

  step(): void {
    for (const act of [this.#write, this.#delete, this.#delete, this.#read]) {
      const node = pick(this.#rng, this.#world.nodes);
      if (node && (node.isReady || node.isTransient) && !node.process.isStalled) act(node);
    }
  }

  readonly #write = (node: SimNode): void => {
    if (node.core.state.now.isCutOff && chance(this.#rng, 0.9)) return;
    const old = chance(this.#rng, 0.2) ? this.live.pop() : undefined;
    const key = old ?? `default/k${this.#count++}`;
    const kind = old === undefined && chance(this.#rng, 0.3) ? 'create' : 'put';
    // A new key that was sent without an answer may have been deleted, so its node drops it.
    const mustSurvive = old === undefined ? node.core.state.now.parent === 'offline' : !this.#unconfirmed.has(old);
    this.#world.contenders[kind](node, key, TTL_S, ({ outcome }) => {
      if (outcome !== 'done') this.#unconfirmed.add(key);
      const isOffline = outcome === 'unknown' && kind === 'put' && node.isTransient && mustSurvive;
      const isKept = outcome === 'done' ? chance(this.#rng, 0.02) : isOffline;
      (isKept && this.kept.length < LIVE_KEYS ? this.kept : this.live).push(key);
    });
  };

  readonly #delete = (node: SimNode): void => {
    const key = this.live.length > LIVE_KEYS ? this.live.shift() : undefined;
    if (key === undefined) return;
    this.#world.contenders.delete(node, key, undefined, ({ outcome }) => {
      if (outcome === 'done' && !this.#unconfirmed.has(key)) this.deleted.push(key);
      if (outcome === 'unknown' || outcome === 'undone') this.live.unshift(key);
    });
  };

  /** Prefers a deleted key that the node still has. */
  readonly #read = (node: SimNode): void => {
    const stale = this.deleted.filter((key) => node.core.store.get(key));
    const key = pick(this.#rng, stale) ?? pick(this.#rng, this.deleted);
    if (key === undefined) return;
    this.#world.contenders.readOnQuorum(node, key, ({ present }) => {
      if (present) this.#world.violated(STAYS_DELETED, `a quorum read on ${node.id} finds ${key}`);
    });
  };
}

/** Has one fault at a time among the members, so that no confirmed value can be lost. */
class Fleet {
  readonly members: SimNode[];
  readonly laptops: readonly SimNode[];
  readonly #world: World;
  readonly #rng: Rng;
  readonly #starts: readonly (() => SimNode)[];
  readonly #cutOff = new Set<SimNode>();

  constructor(world: World) {
    this.#world = world;
    this.#rng = world.fork('faults');
    const seeds = Array.from({ length: wholeBetween(this.#rng, 3, 5) }, (_, index) => machine(index + 1));
    this.#starts = seeds.map((address, at) => {
      const config = { maxStorageBytes: at === 0 && chance(this.#rng, 0.3) ? CAP / 2 : CAP };
      const disk = new SimDisk();
      return () => world.startNode({ id: `n${at}`, address, seeds, disk, config });
    });
    this.members = this.#starts.map((start) => start());
    this.laptops = [0, 0, CAP / 5].map((maxStorageBytes, at) =>
      world.startNode({ id: `laptop${at}`, seeds, config: { inbound: 'false', maxStorageBytes } }),
    );
  }

  /** A laptop sleeps, or works without a network. */
  takeLaptopAway(): void {
    const laptop = pick(this.#rng, this.laptops);
    const ms = between(this.#rng, 20_000, 80_000);
    if (laptop === undefined || this.#cutOff.has(laptop) || laptop.process.isStalled) return;
    if (chance(this.#rng, 0.7)) this.#cut(laptop, ms);
    if (!this.#cutOff.has(laptop) || chance(this.#rng, 0.5)) this.#world.stall(laptop, ms);
  }

  /** Returns how long the fault lasts. */
  disturbMember(): number {
    const world = this.#world;
    const at = wholeBetween(this.#rng, 0, this.members.length - 1);
    const ms = between(this.#rng, 500, 25_000);
    const node = this.members[at] as SimNode;
    const other = this.members.at(at - 1) as SimNode;
    const restart = (): void => {
      if (!node.process.hasEnded) world.kill(node);
      this.members[at] = (this.#starts[at] as () => SimNode)();
    };
    const kind = pick(this.#rng, ['cut', 'pause', 'crash', 'remove']);
    if (kind === 'cut') this.#cut(node, ms);
    if (kind === 'pause') world.stall(node, ms);
    if (kind === 'crash') {
      world.kill(node);
      world.after(ms, restart);
    }
    if (kind !== 'remove') return ms;
    this.#cut(node, 50_000);
    world.after(20_000, () => world.remove(other, node.id));
    world.after(80_000, restart);
    return 80_000;
  }

  #cut(node: SimNode, ms: number): void {
    this.#cutOff.add(node);
    this.#partition();
    this.#world.after(ms, () => {
      this.#cutOff.delete(node);
      this.#partition();
    });
  }

  #partition(): void {
    const others = [...this.members, ...this.laptops].filter((node) => !this.#cutOff.has(node));
    this.#world.network.heal();
    this.#world.network.partition(
      [others, ...[...this.#cutOff].map((node) => [node])].map((group) => group.map((node) => node.machine)),
    );
  }
}

export const purges: Scenario = {
  name: 'purges',
  summary: 'users write and delete several times the cap, while laptops sleep and members fail or are removed',
  isUnrestricted: true,
  play: async (world) => {
    const fleet = new Fleet(world);
    const users = new Users(world);
    await world.run(10_000);
    for (let faults = 0; faults < 3; faults++) {
      const endMs = world.elapsedMs + fleet.disturbMember() + 45_000;
      for (let steps = 0; world.elapsedMs < endMs; steps++) {
        if (steps % 75 === 25) fleet.takeLaptopAway();
        users.step();
        await world.run(200);
      }
    }
    await world.run(140_000);
    for (const node of world.nodes) checkAtRest(world, users, node);
  },
};

function checkAtRest(world: World, { deleted, kept }: Users, { id, core, isTransient }: SimNode): void {
  const { store, state, cluster } = core;
  if (state.now.isCache) return;
  const entryOf = (key: string): Entry | undefined => store.get(key);
  const returned = deleted.find(entryOf);
  const lost = kept.find((key) => !entryOf(key));
  if (returned !== undefined) world.violated(STAYS_DELETED, `${id} has ${returned}`);
  if (lost !== undefined && store.capacity > 0) world.violated(STAYS_STORED, `${id} lacks ${lost}`);
  if (cluster.applier.purges.stamp.ms === 0 || (!isTransient && store.bytesByKind.deletions > CAP / 4))
    world.violated(MAKES_ROOM, `${id} has ${store.bytesByKind.deletions} bytes of deletions`);
}
