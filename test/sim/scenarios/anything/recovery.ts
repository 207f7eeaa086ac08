import { type Rng, shuffled } from '../../../../src/ports/ports.js';
import type { ContenderAnswer, TaggedValue } from '../../world/contenders.js';
import type { SimNode } from '../../world/node.js';
import { merge } from './faults.js';
import { type Fleet, idsOf, isAwake, nodesOf, type Server } from './fleet.js';
import { describeList, isVoter, type Lists, majorityOf } from './lists.js';
import { SHORT_WAIT_MS, type Waits } from './waits.js';

export const MAJORITY_SERVES = 'a healthy majority serves every kind of call';
export const ALL_SERVE = 'after all faults end, all nodes have one list and serve every kind of call';
export const SPARE_VOTES = 'a dead voter gives way to a live node within 30 s';

const SECOND_MS = 1000;
const SPARE_MS = 30 * SECOND_MS;
/** The time that a cluster gets to serve plain writes and quorum reads. */
const SOON_MS = 60 * SECOND_MS;
const MERGE_EVERY_MS = 15 * SECOND_MS;
const SETTLE_MS = 20 * SECOND_MS;
const PROBE_TTL_S = 5;

/** A check of progress. `run` returns what failed, or `undefined` if it passed. */
export interface Check {
  readonly invariant: string;
  readonly run: () => Promise<string | undefined>;
}

const CALLS = ['PUT', 'quorum read', 'create', 'replace', 'delete'] as const;
type CallName = (typeof CALLS)[number];

function describeWait({ core }: SimNode): string {
  const { blocked } = core.cluster.listChanger;
  return blocked === undefined ? 'no wait' : `${blocked.keys ?? 'all'} keys wait ${blocked.seconds} s`;
}

/** Repeats each kind of call on one process until it has succeeded. */
class Probe {
  readonly missing = new Set<CallName>(CALLS);
  readonly #fleet: Fleet;
  readonly #node: SimNode;
  #pending = 0;

  constructor(fleet: Fleet, node: SimNode) {
    this.#fleet = fleet;
    this.#node = node;
  }

  /** Tries the missing calls on fresh keys, unless earlier calls are still waiting for an answer. */
  attempt(key: string): void {
    if (this.#pending > 0) return;
    const { contenders } = this.#fleet.world;
    const node = this.#node;
    const read = (): void => contenders.readOnQuorum(node, `${key}-plain`, this.#expect('quorum read'));
    if (this.missing.has('PUT')) contenders.put(node, `${key}-plain`, PROBE_TTL_S, this.#expect('PUT'));
    if (this.missing.has('quorum read')) read();
    if (!this.missing.has('delete')) return;
    const remove = (own: TaggedValue): void => contenders.delete(node, key, own, this.#expect('delete'));
    const renew = (own: TaggedValue): void =>
      contenders.replace(node, key, own, PROBE_TTL_S, this.#expect('replace', remove));
    contenders.create(node, key, PROBE_TTL_S, this.#expect('create', renew));
  }

  #expect(call: CallName, next?: (own: TaggedValue) => void): (answer: ContenderAnswer) => void {
    this.#pending++;
    return ({ outcome, present }) => {
      this.#pending--;
      if (outcome !== 'done' && outcome !== 'read') return;
      this.missing.delete(call);
      if (present?.value !== undefined) next?.({ value: present.value, tag: present.tag });
    };
  }
}

/** Runs the phases after the faults. Each phase returns what failed, or `undefined` if it passed. */
export class Recovery {
  readonly #fleet: Fleet;
  readonly #lists: Lists;
  readonly #rng: Rng;
  readonly #waits: Waits;
  /** When the operator last repaired something. Deadlines count from here. */
  #repairedMs = 0;
  #keys = 0;

  constructor(fleet: Fleet, lists: Lists, waits: Waits) {
    this.#fleet = fleet;
    this.#lists = lists;
    this.#rng = fleet.world.fork('recovery');
    this.#waits = waits;
  }

  /** Repairs a majority of the last voters, and leaves the other machines as they are. */
  async majority(): Promise<string | undefined> {
    const fleet = this.#fleet;
    const rank = ({ isRetired, isScrapped = false }: Server): number => Number(isRetired) + Number(isScrapped);
    const order = shuffled(this.#rng, fleet.members).toSorted((a, b) => rank(a) - rank(b));
    const choose = (): void => {
      for (const { voters } of this.#lists.needed) {
        const servers = order.filter(({ id }) => voters.some((voter) => voter.id === id));
        const others = servers.filter((server) => !fleet.healthy.has(server));
        const lacking = majorityOf(voters.length) - (servers.length - others.length);
        if (lacking > 0) this.#declareHealthy(others.slice(0, lacking));
      }
    };
    fleet.log('SECOND PHASE: a majority is healthy, and the rest stays as it is');
    choose();
    this.#keepRunning();
    // Give the nodes time to mark the broken ones as dead, or to add them to the list.
    await fleet.world.run(SETTLE_MS * this.#rng.next() ** 3);
    const merge = this.#merger(SETTLE_MS, () => [...fleet.healthy].filter(({ isTransient }) => !isTransient));
    const operate = (): void => {
      choose();
      for (const node of nodesOf([...fleet.healthy])) this.#repairNeeded(node);
      merge();
    };
    return this.#serve(operate, () => undefined);
  }

  /** Repairs exactly these machines. They must serve without any other help from the operator. */
  only(servers: readonly Server[]): Promise<string | undefined> {
    this.#declareHealthy(servers);
    return this.#serve(
      () => undefined,
      () => undefined,
    );
  }

  /** Waits until no voter is down or frozen while a running node has no seat. */
  async spares(): Promise<string | undefined> {
    const fleet = this.#fleet;
    const hasFreeSeatFor = (spare: SimNode): boolean => {
      const list = this.#lists.of(spare);
      const seated = nodesOf(fleet.members).filter((node) => list && isVoter(list, node) && isAwake(node));
      return !seated.includes(spare) && seated.length !== list?.voters.length;
    };
    for (let waitedMs = 0; ; waitedMs += SECOND_MS) {
      const spares = nodesOf(fleet.wanted).filter(
        (node) => isAwake(node) && !node.refusesClients && hasFreeSeatFor(node),
      );
      if (spares.length === 0) return undefined;
      if (waitedMs >= SPARE_MS) return `no seat for ${idsOf(spares)}\n${this.#state()}`;
      await fleet.world.run(SECOND_MS);
    }
  }

  /** Repairs everything. The operator merges clusters that are still separate. */
  everything(): Promise<string | undefined> {
    const fleet = this.#fleet;
    const { world } = fleet;
    fleet.log('THIRD PHASE: all faults end');
    const unwanted = fleet.members.filter((server) => server.isRetired && !fleet.healthy.has(server));
    for (const node of nodesOf(unwanted)) {
      fleet.resume(node);
      void world.leave(node);
    }
    fleet.endLinkFaults();
    this.#declareHealthy(fleet.servers.filter((server) => !server.isRetired && !fleet.healthy.has(server)));
    this.#reseed();
    const mergeIfDue = this.#merger(2 * SECOND_MS, () => fleet.wanted);
    return this.#serve(mergeIfDue, () => (this.#lists.agreed === undefined ? 'the lists differ' : undefined));
  }

  /** Restarts an attached node with new seeds if all its seeds have moved or were retired. */
  #reseed(): void {
    const { world, wanted } = this.#fleet;
    for (const node of world.transients) {
      const hasSeed = node.config.peers.some(({ host }) => wanted.some(({ address }) => address.host === host));
      if (!hasSeed) void world.leave(node);
    }
  }

  /** A node that remembers no list also needs most of its seeds to start. */
  #repairNeeded(node: SimNode): void {
    const { members, healthy, world } = this.#fleet;
    if (node.isTransient || world.elapsedMs - this.#repairedMs < SETTLE_MS) return;
    const list = this.#lists.of(node);
    const isSeed = ({ address }: Server): boolean => node.config.peers.some(({ host }) => host === address.host);
    const isNew = list === undefined || (node.self.seeking === true && this.#fleet.server(node.id).disk === undefined);
    const broken = members.find((server) => isSeed(server) && !healthy.has(server));
    if (!isNew || broken === undefined) return;
    world.count('seeds repaired for a node without a list');
    this.#declareHealthy([broken]);
  }

  /** Returns a function that merges separate clusters now and then, for the first time after `afterMs`. */
  #merger(afterMs: number, servers: () => readonly Server[]): () => void {
    const { world } = this.#fleet;
    let dueMs = world.elapsedMs + afterMs;
    return () => {
      if (world.elapsedMs >= dueMs && this.#mergeOnce(servers())) dueMs = world.elapsedMs + MERGE_EVERY_MS;
    };
  }

  /** Clusters with the same seeds merge by themselves, and others need an operator. Returns false if none does. */
  #mergeOnce(servers: readonly Server[]): boolean {
    const fleet = this.#fleet;
    const [first, ...others] = shuffled(this.#rng, nodesOf(servers)).filter(({ self }) => self.identity.id !== '');
    if (first === undefined) return false;
    const seedsOf = ({ config }: SimNode): string => config.peers.map(({ host }) => host).join();
    // Nodes of one cluster can't find each other either if both have moved, and no seed leads to the other.
    const isAt = (node: SimNode, { self }: SimNode): boolean =>
      node.core.cluster.listChanger.list?.voters.some(({ address }) => address.startsWith(`${self.address.host}:`)) ===
      true;
    const haveMoved = (node: SimNode): boolean =>
      !isAt(node, first) && !isAt(first, node) && !node.peers.includes(first.id);
    const other = others.find(
      (node) =>
        seedsOf(node) !== seedsOf(first) && (node.self.identity.id !== first.self.identity.id || haveMoved(node)),
    );
    if (other !== undefined) merge(fleet, other, fleet.server(first.id));
    return other !== undefined;
  }

  #declareHealthy(servers: readonly Server[]): void {
    const fleet = this.#fleet;
    if (servers.length > 0) fleet.log(`healthy from now on: ${idsOf(servers)}`);
    for (const server of servers) {
      fleet.healthy.add(server);
      if (server.isScrapped) fleet.world.count('replaced machines that had to be switched on again');
      server.isScrapped = false;
      server.isRetired = false;
      if (server.disk !== undefined) server.disk.fault = undefined;
      if (server.node !== undefined) fleet.resume(server.node);
    }
    fleet.applyLinks();
    this.#repairedMs = fleet.world.elapsedMs;
  }

  /** Starts the healthy machines' nodes, and restarts those that were removed. */
  #keepRunning(): void {
    const fleet = this.#fleet;
    for (const server of fleet.healthy) {
      const { node } = server;
      if (node !== undefined && (!node.refusesClients || node.isLeaving)) continue;
      this.#repairedMs = fleet.world.elapsedMs;
      if (node === undefined) fleet.start(server);
      else void fleet.world.leave(node);
    }
  }

  async #serve(operate: () => void, objection: () => string | undefined): Promise<string | undefined> {
    const { world, healthy } = this.#fleet;
    const probes = new Map<SimNode, Probe>();
    const lacking = (calls: readonly CallName[]): readonly string[] =>
      [...healthy].flatMap(({ id, node }) => {
        const missing = calls.filter((call) => (node && probes.get(node))?.missing.has(call) ?? true);
        return missing.length === 0 ? [] : [`${id} serves no ${missing.join(', ')}`];
      });
    this.#repairedMs = world.elapsedMs;
    for (let pauseMs = 500; ; pauseMs = Math.min(1.5 * pauseMs, 4 * SECOND_MS)) {
      operate();
      this.#keepRunning();
      for (const node of nodesOf([...healthy])) {
        const probe = probes.get(node) ?? new Probe(this.#fleet, node);
        probes.set(node, probe);
        probe.attempt(`default/probe${this.#keys++}`);
      }
      await world.run(pauseMs);
      const open = [...lacking(CALLS), objection() ?? []].flat();
      if (open.length === 0) return undefined;
      const waitedMs = world.elapsedMs - this.#repairedMs;
      const isOverdue = waitedMs > SOON_MS + SHORT_WAIT_MS && !this.#waits.excuses(waitedMs - SOON_MS);
      const late = isOverdue ? open : lacking(waitedMs > SOON_MS ? CALLS.slice(0, 2) : []);
      if (late.length > 0) return `after ${Math.round(waitedMs / SECOND_MS)} s, ${late.join('; ')}\n${this.#state()}`;
    }
  }

  #state(): string {
    const { servers, healthy } = this.#fleet;
    const lines = servers.map((server) => {
      const { id, node, disk } = server;
      if (node === undefined) return `  ${id}: down`;
      const facts = [
        healthy.has(server) ? 'healthy' : 'not repaired',
        node.process.isStalled ? 'paused' : [],
        disk?.fault === undefined ? [] : 'full disk',
        node.refusesClients ? 'rejects clients' : [],
        node.isReady ? 'ready' : 'not ready',
        node.core.cluster.listChanger.report.canVote ? 'can vote' : 'cannot vote',
        describeWait(node),
        `list ${describeList(this.#lists.of(node))}`,
        `peers [${node.peers.join(' ')}]`,
      ];
      return `  ${id}: ${facts.flat().join(', ')}`;
    });
    return lines.join('\n');
  }
}
