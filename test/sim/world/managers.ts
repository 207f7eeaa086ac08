import type { HostPort } from '../../../src/basics/address.js';
import type {
  ManagerOrder,
  Provisioner,
  ProvisionerAnswer,
  ProvisionerVerb,
} from '../../../src/operations/healing/provisioner.js';
import type { ConsentMessage } from '../../../src/wire/message.js';
import type { Machine } from './links.js';
import type { SimConfig, SimDisk, SimNode } from './node.js';
import type { World } from './world.js';

const SECOND_MS = 1000;

/** Wraps a provisioner request, so that a test can delay or fail it. Calling `ask` performs the request. */
type Provisioning = (
  ask: () => Promise<ProvisionerAnswer>,
  verb: ProvisionerVerb,
  by: SimNode,
  order: ManagerOrder,
) => Promise<ProvisionerAnswer>;

/** Records that one manager started another. */
interface Started {
  readonly id: string;
  readonly atMs: number;
  readonly by: SimNode;
  readonly slot: number;
  readonly node: SimNode;
}

interface ManagersObserver {
  /** A manager asked its provisioner to start another manager. */
  starting?(by: SimNode, slot: number): void;
  /** A manager consented to another manager's request to start a node. */
  consented?(node: SimNode, message: ConsentMessage): void;
}

interface ManagersOptions {
  readonly size: number;
  readonly config?: Partial<SimConfig>;
  /** Seeds for all managers, in addition to those passed by the provisioner. */
  readonly seeds?: readonly HostPort[];
}

/** A group of managers and their simulated provisioner. */
export class SimManagers {
  readonly name = 'managers';
  /** The group size configured for managers started from now on. */
  size: number;
  /** All manager starts, oldest first. Bounded by the length of the run. */
  readonly starts: Started[] = [];
  /** Start ids for which the provisioner received a `destroy` request. */
  readonly destroyed: string[] = [];
  observer: ManagersObserver = {};
  /** Replace this to make the provisioner misbehave. */
  provisioning: Provisioning = (ask) => ask();
  /** How long a node takes to start. */
  startMs = 500;
  /** If true, new managers receive the addresses of the other managers. */
  passesSeeds = true;
  /** If true, a new manager is on the same side of any partition as the manager that started it. */
  sharesNetwork = true;
  readonly #world: World;
  readonly #options: ManagersOptions;

  constructor(world: World, options: ManagersOptions) {
    this.#world = world;
    this.#options = options;
    this.size = options.size;
  }

  /** Starts the whole group and waits for it to settle. */
  async start(): Promise<readonly SimNode[]> {
    const first = this.startOne(1);
    for (let slot = 2; slot <= this.size; slot++) this.startOne(slot, [first.address]);
    await this.#world.run(5 * SECOND_MS);
    return this.live;
  }

  startOne(slot: number, peers: readonly HostPort[] = [], healStart?: string, disk?: SimDisk): SimNode {
    const world = this.#world;
    const { seeds = [], config } = this.#options;
    const provisioner: Provisioner = {
      run: (verb, order) => {
        if (verb === 'start') this.observer.starting?.(node, Number(order.logicalId.slice(1)));
        return this.provisioning(() => this.#run(node, verb, order), verb, node, order);
      },
    };
    const node: SimNode = world.startNode({
      id: `L${slot}.${world.everyHost.length + 1}`,
      seeds: [...peers, ...seeds],
      config: { ...config, group: this.name, groupSize: this.size, logicalId: slot, healStart },
      provisioner,
      ...(disk && { disk }),
    });
    const { cluster } = node.core;
    const { onConsent } = cluster.inbox;
    cluster.inbox.onConsent = (message) => {
      const isGiven = onConsent?.(message) ?? false;
      if (isGiven) this.observer.consented?.(node, message);
      return isGiven;
    };
    return node;
  }

  /** The running managers. */
  get live(): readonly SimNode[] {
    return this.#world.nodes.filter(({ config }) => config.group === this.name);
  }

  /** True if each slot has exactly one manager, and every manager sees the whole group as alive. */
  get isComplete(): boolean {
    const { live } = this;
    const slots = new Set(live.map(slotOf));
    return live.length === this.size && slots.size === this.size && live.every((node) => this.#seesAll(node));
  }

  #seesAll(node: SimNode): boolean {
    const [group] = node.core.groups.all();
    return group?.members.every(({ state }) => state === 'alive') ?? false;
  }

  #cutOffLike(starter: Machine, started: Machine): void {
    const { network, everyHost } = this.#world;
    for (const { machine } of everyHost) {
      const { path } = network.conditions(starter, machine);
      if (path !== 'open') network.partition([[started], [machine]], path);
    }
  }

  async #run(by: SimNode, verb: ProvisionerVerb, order: ManagerOrder): Promise<ProvisionerAnswer> {
    if (verb === 'destroy') {
      this.destroyed.push(order.start);
      return { kind: 'done', detail: 'destroyed' };
    }
    const slot = Number(order.logicalId.slice(1));
    const isThere = this.starts.some(({ id, node }) => id === order.start && !node.process.hasEnded);
    if (verb === 'describe') return isThere ? DONE : { kind: 'absent', detail: 'not running' };
    this.#world.after(this.startMs, () => {
      const node = this.startOne(slot, this.passesSeeds ? order.peers : [NOBODY], order.start);
      if (this.sharesNetwork) this.#cutOffLike(by.machine, node.machine);
      this.starts.push({ id: order.start, atMs: this.#world.elapsedMs, by, slot, node });
    });
    await by.clock.sleep(this.startMs);
    return DONE;
  }
}

/** An unused address. */
const NOBODY: HostPort = { host: '10.9.9.9', port: 8080 };

const DONE: ProvisionerAnswer = { kind: 'done', detail: 'running' };

/** Returns the node's configured slot in its group. */
export function slotOf({ config }: SimNode): number {
  return config.logicalId ?? 0;
}
