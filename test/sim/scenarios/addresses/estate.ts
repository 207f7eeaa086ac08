import type { HostPort } from '../../../../src/basics/address.js';
import type { Rng } from '../../../../src/ports/ports.js';
import { PREVIOUS_PROTOCOL } from '../../../../src/wire/protocol.js';
import { DOMAIN, PUBLIC_KEY } from '../../world/discovery.js';
import type { World } from '../../world/world.js';
import { between, chance, pick, wholeBetween } from '../random.js';
import { Computer, PORT } from './computer.js';

/**
 * How the nodes can always find each other:
 *
 * - `seed`: the first node is a seed, and keeps its address.
 * - `member`: all seeds may move, but another member keeps its address.
 * - `name`: the seed is a DNS name that follows all machines.
 * - `floating`: the seed is a floating address, which some machine always has.
 * - `roots`: an open network, whose roots keep their addresses.
 */
type Way = 'seed' | 'member' | 'name' | 'floating' | 'roots';

const WAYS: readonly Way[] = ['seed', 'seed', 'member', 'name', 'floating', 'roots'];
const SEED_NAME = 'nodes.sim';
const FLOATING_IP = '10.1.9.9';
const ROOTS = 3;
const LIST_LIFETIME_S = 86_400;
/** DNS follows a change within this time. */
const DNS_LAG_MS = 5000;

function at(host: string): HostPort {
  return { host, port: PORT };
}

/** The machines of a run. The seed chooses their network and their nodes' settings. */
export class Estate {
  readonly world: World;
  readonly way: Way;
  readonly haveDisks: boolean;
  readonly computers: readonly Computer[];
  /** Empty in a private cluster. */
  readonly roots: readonly Computer[];
  /** The only machine that visits networks without inbound connections. */
  readonly laptop: Computer | undefined;
  /** These machines may go offline, but return with the same address. */
  readonly #anchors = new Set<Computer>();
  readonly #rng: Rng;
  #ips = 0;

  constructor(world: World) {
    const rng = world.fork('estate');
    this.world = world;
    this.#rng = rng;
    this.way = pick(rng, WAYS) as Way;
    this.haveDisks = chance(rng, 0.6);
    const count = pick(rng, this.way === 'roots' ? [4, 5, 6, 7] : [3, 3, 4, 5, 5, 6, 7]) as number;
    this.computers = Array.from(
      { length: count },
      (_, i) => new Computer(world, i + 1, this.freshIp(), this.haveDisks),
    );
    this.roots = this.way === 'roots' ? this.computers.slice(0, ROOTS) : [];
    this.laptop = chance(rng, 0.4) ? this.computers.at(-1) : undefined;
    this.#wire();
    this.#chooseSeeds();
    this.#chooseSettings();
  }

  /** The machines that may get another address. */
  get movable(): readonly Computer[] {
    return this.computers.filter((computer) => !this.#anchors.has(computer));
  }

  /** The machines that are always dialable while they are online. */
  get servers(): readonly Computer[] {
    return this.computers.filter((computer) => computer !== this.laptop);
  }

  freshIp(): string {
    return `10.1.0.${++this.#ips}`;
  }

  /** Lets DNS follow the machines, after a delay. */
  updateNames(delayMs: number = between(this.#rng, 0, DNS_LAG_MS)): void {
    const { names } = this.world.network;
    this.world.after(delayMs, () => {
      for (const { name, ip } of this.servers) names.set(`${name}.sim`, [ip]);
      names.set(
        SEED_NAME,
        this.servers.map(({ ip }) => ip),
      );
    });
  }

  /** One line for the run, and one for each node. */
  get summary(): readonly string[] {
    const lines = this.computers.map((computer) => {
      const { name, wiring, explicit, seeds, config } = computer;
      const traits = [
        wiring,
        computer === this.laptop && 'laptop',
        this.#anchors.has(computer) && 'keeps its address',
        explicit && `--address ${explicit}`,
        `inbound ${config.inbound}`,
        config.isUnnamed && 'unnamed',
        config.protocol && `protocol ${config.protocol}`,
        `seeds [${seeds.map(({ host }) => host).join(' ')}]`,
      ];
      return `${name}: ${traits.filter(Boolean).join(', ')}`;
    });
    return [`found by ${this.way}, ${this.haveDisks ? 'with' : 'without'} data directories`, ...lines];
  }

  #wire(): void {
    const rng = this.#rng;
    const wiring = pick(rng, ['plain', 'plain', 'vagrant', this.way === 'floating' ? 'plain' : 'cloud'] as const);
    for (const server of this.servers) {
      if (wiring === 'vagrant' || (wiring === 'cloud' && chance(rng, 0.6))) server.wiring = wiring;
    }
  }

  #chooseSeeds(): void {
    const { world, way, servers, roots } = this;
    const [first, second] = servers as [Computer, Computer];
    const listed = way === 'seed' ? servers.slice(0, wholeBetween(this.#rng, 1, 3)) : [first];
    const hosts =
      { name: [SEED_NAME], floating: [FLOATING_IP], roots: [] }[way as string] ?? listed.map(({ ip }) => ip);
    for (const computer of this.computers) computer.seeds = hosts.map(at);
    // As in the README, the first node often has no seeds.
    if ((way === 'seed' || way === 'member') && listed.length === 1 && chance(this.#rng, 0.6)) first.seeds = [];
    if (way === 'seed') this.#anchors.add(first);
    if (way === 'member') this.#anchors.add(second);
    if (way === 'floating') first.floating = FLOATING_IP;
    if (way !== 'roots') return;
    for (const root of roots) this.#anchors.add(root);
    world.discovery.publish(
      roots.map(({ ip }) => at(ip)),
      world.trueMs / 1000 + LIST_LIFETIME_S,
    );
    for (const { config } of this.computers) {
      Object.assign(config, { network: 'public', omegaDomain: DOMAIN, omegaPublicKeys: [PUBLIC_KEY] });
    }
  }

  #chooseSettings(): void {
    const rng = this.#rng;
    const unnamedShare = pick(rng, [0, 0.5, 1]) as number;
    for (const { config } of this.computers) {
      Object.assign(config, { minTtlSeconds: 1, isUnnamed: chance(rng, unnamedShare) });
    }
    for (const server of this.servers) {
      const isRoot = this.roots.includes(server);
      if (chance(rng, 0.2)) Object.assign(server.config, { inbound: 'true' });
      // A root's address must match the root list, so its owner sets it unless it is obvious.
      if (isRoot && server.wiring !== 'plain') server.explicit = server.ip;
      else if (this.#anchors.has(server) && chance(rng, 0.3)) server.explicit = server.ip;
      else if (!isRoot && chance(rng, 0.1)) server.explicit = `${server.name}.sim`;
    }
    if (chance(rng, 0.25)) Object.assign((pick(rng, this.servers) as Computer).config, { protocol: PREVIOUS_PROTOCOL });
  }
}
