import { formatHostPort } from '../../../../src/basics/address.js';
import { formatPublicKey } from '../../../../src/omega/root-list.js';
import { type Rng, shuffled } from '../../../../src/ports/ports.js';
import { PREVIOUS_PROTOCOL } from '../../../../src/wire/protocol.js';
import { KEYS, OTHER_KEYS, signedLine } from '../../../support/root-lists.js';
import { isOurs } from '../../oracle/ledger.js';
import { DOMAIN, PUBLIC_KEY } from '../../world/discovery.js';
import type { SimHost } from '../../world/host.js';
import type { SimConfig } from '../../world/node.js';
import type { World } from '../../world/world.js';
import { type Seat, SimCluster } from '../cluster.js';
import { chance, pick, wholeBetween } from '../random.js';

export const MAX_SMALL_BYTES = 60_000;
/** These members never differ, so that the data survives the crash of any one node. */
const ORDINARY_MEMBERS = 2;
/** The share of the seeds in which a kind of difference may occur, and then the share of the nodes that have it. */
const SHARE = { seeds: 0.4, nodes: 0.6 } as const;
const LIST_LIFETIME_S = 3600;

const PUBLIC: Partial<SimConfig> = { network: 'public', omegaDomain: DOMAIN, omegaPublicKeys: [PUBLIC_KEY] };

type Difference = 'memory' | 'TTL' | 'protocol' | 'address' | 'root list';

/** Returns the settings that make one node differ. */
type Draw = (nodes: UnequalNodes, seat: Seat, rng: Rng) => Partial<SimConfig>;

const DRAWS: Readonly<Record<Difference, Draw>> = {
  memory: (_nodes, _seat, rng) => ({ maxStorageBytes: wholeBetween(rng, 10_000, MAX_SMALL_BYTES) }),
  TTL: (_nodes, _seat, rng) => ({ maxTtlSeconds: wholeBetween(rng, 10, 60) }),
  protocol: () => ({ protocol: PREVIOUS_PROTOCOL }),
  // The address leads nowhere, or to another node. Most such nodes ask a seed to dial them back, as by default.
  address: ({ cluster }, seat, rng) => {
    const other = pick(rng, without(cluster.seats, [seat])) as Seat;
    const { host } = chance(rng, 0.6) ? cluster.freshAddress() : other.address;
    return { address: host, ...(seat.config.inbound !== 'false' && chance(rng, 0.7) && { inbound: 'auto' }) };
  },
  // An outdated list, or one that a volunteer's owner has signed. Either calls this node a root.
  'root list': ({ cluster, roots }, seat, rng) => {
    const { discovery, trueMs } = cluster.world;
    const isOwn = !roots.includes(seat) && chance(rng, 0.5);
    const listed = new Set([seat, ...shuffled(rng, roots).slice(0, wholeBetween(rng, 2, roots.length))]);
    const nodes = [...listed].map(({ address }) => formatHostPort(address));
    const expiresS = Math.floor(trueMs / 1000) + LIST_LIFETIME_S + (isOwn ? 600 : -600);
    const keys = isOwn ? OTHER_KEYS : KEYS;
    discovery.ownLists.set(cluster.machine(seat), signedLine({ expiresS, nodes, keys }));
    return { omegaPublicKeys: [formatPublicKey(keys.publicKey)] };
  },
};

/** The simulation can't run the queues of 0.10.0. So a node that claims that protocol serves its calls from logs. */
function lendLogs(host: SimHost): void {
  if (isOurs(host) && host.self.protocol === PREVIOUS_PROTOCOL)
    Object.defineProperty(host.core.jobs.logs, 'hasHeads', { value: true });
}

export function without(seats: readonly Seat[], left: readonly Seat[]): readonly Seat[] {
  return seats.filter((seat) => !left.includes(seat));
}

/** A private cluster or an open network, in which the seed chooses how each node differs from the defaults. */
export class UnequalNodes {
  readonly cluster: SimCluster;
  /** All seats but the transient's. */
  readonly members: readonly Seat[];
  /** Empty in a private cluster. */
  readonly roots: readonly Seat[];
  /** One line for each node that differs. */
  readonly summary: string[] = [];
  readonly #differences = new Map<Seat, Difference[]>();

  constructor(world: World) {
    const rng = world.fork('unequal nodes');
    world.observe({ started: lendLogs });
    const isOpen = chance(rng, 0.4);
    const haveDisks = chance(rng, 0.7);
    this.cluster = new SimCluster(world, { haveDisks, ...(isOpen && { seeds: 0, config: PUBLIC }) });
    this.members = this.cluster.add(pick(rng, isOpen ? [4, 5, 6, 7] : [3, 4, 5, 5, 7]) ?? 5);
    this.roots = isOpen ? this.members.slice(0, 3) : [];
    if (chance(rng, 0.3)) this.cluster.addTransients(1);
    const addresses = this.roots.map(({ address }) => address);
    if (isOpen) world.discovery.publish(addresses, world.trueMs / 1000 + LIST_LIFETIME_S);
    this.summary.push(
      `${this.members.length} members ${haveDisks ? 'with' : 'without'} data directories; ` +
        (isOpen ? `roots ${this.roots.map(({ id }) => id).join(' ')}` : 'private'),
    );
    const kinds = (Object.keys(DRAWS) as Difference[]).filter((kind) => isOpen || kind !== 'root list');
    const ordinary = shuffled(rng, isOpen ? this.roots : this.members).slice(0, ORDINARY_MEMBERS);
    for (const kind of kinds.filter(() => chance(rng, SHARE.seeds))) {
      for (const seat of without(this.cluster.seats, ordinary)) {
        if (chance(rng, SHARE.nodes)) this.#makeDiffer(seat, kind, rng);
      }
    }
  }

  #makeDiffer(seat: Seat, kind: Difference, rng: Rng): void {
    const settings = DRAWS[kind](this, seat, rng);
    Object.assign(seat.config, settings);
    this.#differences.set(seat, [...(this.#differences.get(seat) ?? []), kind]);
    this.summary.push(`${seat.id} has another ${kind}: ${JSON.stringify(settings)}`);
    this.cluster.world.count(`nodes with another ${kind}`);
  }

  has(seat: Seat, kind: Difference): boolean {
    return this.#differences.get(seat)?.includes(kind) ?? false;
  }

  /** Names a node and how it differs. */
  describe(seat: Seat): string {
    return `${seat.id} (${this.#differences.get(seat)?.join(', ') ?? 'ordinary'})`;
  }

  /** The members that have the default settings. */
  get ordinary(): readonly Seat[] {
    return this.members.filter((seat) => !this.#differences.has(seat));
  }

  /** The nodes whose majority the calls need. */
  get #deciders(): readonly Seat[] {
    return this.roots.length > 0 ? this.roots : this.members;
  }

  /** Whether the other nodes must serve every call while some nodes are `away`. */
  mustServeWithout(away: readonly Seat[]): boolean {
    return this.hasMajorityWithout(away, 'memory', 'address');
  }

  /** Whether most deciding nodes are neither `away` nor differ in one of the given ways. */
  hasMajorityWithout(away: readonly Seat[], ...kinds: readonly Difference[]): boolean {
    const left = without(this.#deciders, away).filter((seat) => !kinds.some((kind) => this.has(seat, kind)));
    return 2 * left.length > this.#deciders.length;
  }
}
