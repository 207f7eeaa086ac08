import { mergeWith } from '../../../../src/operations/merge.js';
import { type Rng, shuffled } from '../../../../src/ports/ports.js';
import type { Override, Path } from '../../world/links.js';
import type { SimNode } from '../../world/node.js';
import { arrivalMs, between, chance, pick, wholeBetween } from '../random.js';
import { ENDINGS, type Ending, type Fleet, idsOf, isAwake, type LinkFault, nodesOf, type Server } from './fleet.js';
import { type Lists, majorityOf } from './lists.js';
import type { FaultKind, Plan } from './plan.js';
import type { Sides } from './sides.js';
import { atNextStep } from './steps.js';

const SECOND_MS = 1000;
const DAY_MS = 86_400_000;
/** Restarted nodes wait for old claims before they decide, so their uplink must stay down for longer than that. */
const LATEST_UPLINK_MS = 90 * SECOND_MS;
/** New nodes copy slowly. That costs less to simulate than a cluster with gigabytes of values. */
const SLOW_COPY_BYTES_PER_SECOND = 20_000;
/** Replacements may exceed the plan's number of machines by this many. */
const SPARE_MACHINES = 3;
const PATHS: readonly Path[] = ['silent', 'silent', 'refused', 'refused', 'reset'];

/** Starts random faults at random times, without regard for the faults that are still active. */
export class Faults {
  /** Called after each fault starts or ends. */
  onFault: () => void = () => undefined;
  readonly #fleet: Fleet;
  readonly #plan: Plan;
  readonly #sides: Sides;
  readonly #lists: Lists;
  readonly #rng: Rng;
  #isStopped = false;

  constructor(fleet: Fleet, plan: Plan, sides: Sides, lists: Lists) {
    this.#lists = lists;
    this.#fleet = fleet;
    this.#plan = plan;
    this.#sides = sides;
    this.#rng = fleet.world.fork('faults');
  }

  start(): void {
    // A cluster that starts small grows early, so that later faults hit it while the new nodes copy.
    if (this.#plan.kinds.includes('grow') && chance(this.#rng, 0.6)) this.#after(0, () => this.#grow());
    if (this.#plan.hasLongAbsence) this.#after(0, () => this.#stayAway());
    this.#schedule(between(this.#rng, 0, 2 * SECOND_MS));
  }

  #schedule(ms: number): void {
    this.#after(ms, () => {
      this.#inject();
      this.#schedule(arrivalMs(this.#rng, this.#plan.faultsPerSecond));
    });
  }

  /** Stops starting faults and ending them. Whatever is broken stays broken. */
  stop(): void {
    this.#isStopped = true;
  }

  #after(ms: number, act: () => void): void {
    this.#fleet.world.after(ms, () => {
      if (this.#isStopped) return;
      act();
      this.#fleet.onChange();
      this.onFault();
    });
  }

  #inject(): void {
    const kind = pick(this.#rng, this.#plan.kinds);
    if (kind !== undefined) this.#kinds[kind]();
    // Faults come in bunches, so that one often hits while the cluster still reacts to another.
    if (chance(this.#rng, 0.25)) this.#after((2 * SECOND_MS) ** this.#rng.next(), () => this.#inject());
  }

  readonly #kinds: Readonly<Record<FaultKind, () => void>> = {
    crash: () => this.#outage('crash'),
    stop: () => this.#outage('stop'),
    'power cut': () => this.#outage('power cut'),
    'new address': () => this.#relocate(),
    pause: () => this.#pause(this.#group(), () => this.#durationMs() / 2),
    partition: () => this.#isolate(this.#group(), this.#durationMs()),
    'one-way cut': () => this.#cutOneWay(),
    'partial cut': () => this.#cutSomeLinks(),
    flapping: () => this.#flap(this.#group(), wholeBetween(this.#rng, 2, 6)),
    'bad network': () => this.#degrade(),
    'full disk': () => this.#fillDisks(),
    'clock jump': () => this.#jumpClock(),
    grow: () => this.#grow(),
    shrink: () => this.#shrink(),
    remove: () => this.#remove(false),
    force: () => (chance(this.#rng, 0.2) ? this.#begin() : this.#remove(true)),
    merge: () => this.#merge(),
    'reused address': () => this.#outage(pick(this.#rng, ENDINGS) ?? 'stop'),
    replace: () => this.#replace(),
    'stop of all': () => this.#stopAll(),
    'interrupted change': () => this.#interruptChange(),
  };

  #durationMs(): number {
    return this.#plan.longestFaultMs * (chance(this.#rng, 0.3) ? this.#rng.next() ** 4 : this.#rng.next());
  }

  /** Picks one machine, a site, a bare majority, a random subset, or all machines. */
  #group(): readonly Server[] {
    const rng = this.#rng;
    const servers = shuffled(
      rng,
      this.#fleet.servers.filter(({ isRetired }) => !isRetired),
    );
    const drawn = rng.next();
    if (drawn < 0.3) return servers.slice(0, 1);
    if (drawn < 0.55) return this.#bareMajority();
    if (drawn < 0.75) return servers.filter(({ site }) => site === servers[0]?.site);
    return drawn < 0.93 ? servers.slice(0, wholeBetween(rng, 1, Math.max(1, servers.length - 1))) : servers;
  }

  #bareMajority(): readonly Server[] {
    const { wanted } = this.#fleet;
    return shuffled(this.#rng, wanted).slice(0, majorityOf(wanted.length));
  }

  /** Picks a member that can take an operator's command. */
  #operated(): SimNode | undefined {
    return pick(this.#rng, nodesOf(this.#fleet.wanted).filter(isAwake));
  }

  /** Takes machines down, together or one after the other. They may return before their uplink does. */
  #outage(way: Ending): void {
    const rng = this.#rng;
    const ways = chance(rng, 0.3) ? [way] : ENDINGS.filter((each) => each === way || this.#plan.kinds.includes(each));
    const isUplinkLate = chance(rng, this.#plan.lateUplinkShare);
    // A cut-off group is most dangerous if it just reaches a majority.
    const group = isUplinkLate && chance(rng, 0.6) ? this.#bareMajority() : this.#group();
    const gapMs = chance(rng, 0.3) ? 0 : between(rng, 0, 2 * SECOND_MS);
    for (const [at, server] of group.entries()) this.#after(at * gapMs, () => this.#fleet.end(server, pick(rng, ways)));
    this.#after(group.length * gapMs + this.#durationMs() / 3, () => {
      if (isUplinkLate) this.#isolate(group, between(rng, 0, LATEST_UPLINK_MS));
      const spreadMs = pick(rng, [0, SECOND_MS, this.#durationMs()]) ?? 0;
      for (const server of group) this.#after(between(rng, 0, spreadMs), () => this.#restart(server));
    });
  }

  #restart(server: Server): void {
    if (server.isRetired) return;
    if (server.node?.isLeaving) this.#after(SECOND_MS, () => this.#restart(server));
    else this.#start(server);
  }

  #start(server: Server): void {
    const fleet = this.#fleet;
    if (this.#plan.kinds.includes('reused address')) {
      const stopped = fleet.members.filter(({ node, home }) => node === undefined && home === server.home);
      fleet.swapAddresses(server, pick(this.#rng, stopped) ?? server);
    }
    fleet.start(server);
  }

  #bounce(server: Server, how: Ending | undefined, downMs: number): void {
    this.#fleet.end(server, how);
    this.#after(downMs, () => this.#restart(server));
  }

  #stopAll(): void {
    const rng = this.#rng;
    const gapMs = between(rng, 50, 600);
    const downMs = 3 * SECOND_MS + this.#durationMs() / 3;
    for (const [at, server] of shuffled(rng, this.#fleet.wanted).entries())
      this.#after(at * gapMs, () => this.#bounce(server, 'stop', downMs));
  }

  /** Restarts a node so that the list changes, and ends one or more processes in the middle of a change. */
  #interruptChange(): void {
    const fleet = this.#fleet;
    const rng = this.#rng;
    atNextStep(fleet, this.#lists, rng, (server) => {
      this.#after(0, () => {
        const how = pick(rng, ['stop', ...ENDINGS] as const);
        const downMs = this.#durationMs() / 3;
        for (const each of new Set([server, ...(chance(rng, 0.4) ? this.#group() : [])]))
          this.#bounce(each, how, downMs);
      });
    });
    const server = pick(rng, fleet.wanted);
    if (server !== undefined) this.#bounce(server, pick(rng, ENDINGS), between(rng, 0, 3 * SECOND_MS));
  }

  /**
   * Freezes or cuts off a group, often most voters, for longer than the nodes' timeouts. One node may restart there.
   */
  #stayAway(): void {
    const fleet = this.#fleet;
    const rng = this.#rng;
    const voters = shuffled(rng, pick(rng, this.#lists.current)?.voters ?? []).map(({ id }) => fleet.server(id));
    const group = chance(rng, 0.7) ? voters.slice(0, majorityOf(voters.length)) : this.#group();
    const ms = between(rng, 45 * SECOND_MS, this.#plan.stormMs);
    if (chance(rng, 0.4)) return this.#pause(group, () => ms);
    this.#isolate(group, ms);
    const server = pick(rng, group);
    if (server !== undefined && chance(rng, 0.7))
      this.#after(between(rng, ms / 2, ms), () => this.#bounce(server, pick(rng, ENDINGS), SECOND_MS));
  }

  /** Adds a new machine, and switches an old one off at once or later. */
  #replace(): void {
    const fleet = this.#fleet;
    const rng = this.#rng;
    const old = pick(rng, fleet.wanted);
    if (old === undefined || fleet.members.length >= this.#plan.maxNodes + SPARE_MACHINES) return;
    const added = fleet.add(old.home);
    fleet.log(`replace: ${old.id} with ${added.id}`);
    const scrap = (): void => {
      if (this.#retire(old)) fleet.scrap(old);
    };
    if (chance(rng, 0.4)) scrap();
    else this.#after(this.#durationMs() / 2, scrap);
    this.#start(added);
  }

  #relocate(): void {
    const server = pick(this.#rng, this.#fleet.wanted);
    if (server === undefined) return;
    this.#fleet.end(server, pick(this.#rng, ['crash', 'power cut']));
    this.#fleet.relocate(server);
    this.#after(this.#durationMs() / 2, () => this.#restart(server));
  }

  #pause(group: readonly Server[], durationMs: () => number): void {
    for (const node of nodesOf(group).filter(isAwake)) {
      this.#fleet.pause(node);
      this.#after(durationMs(), () => this.#fleet.resume(node));
    }
  }

  #breakLinks(text: string, affects: LinkFault['affects'], conditions: Override, ms: number): void {
    this.#fleet.log(text);
    const end = this.#fleet.breakLinks({ affects, conditions });
    this.#after(ms, () => {
      this.#fleet.log(`over: ${text}`);
      end();
    });
  }

  #cut(what: string, affects: LinkFault['affects'], ms: number): void {
    const path = pick(this.#rng, PATHS) ?? 'silent';
    this.#breakLinks(`${what} (${path})`, affects, { path }, ms);
  }

  #isolate(group: readonly Server[], ms: number): void {
    this.#cut(`partition: ${idsOf(group)} cut off`, (from, to) => group.includes(from) !== group.includes(to), ms);
  }

  #cutOneWay(): void {
    const group = this.#group();
    const isOutbound = chance(this.#rng, 0.5);
    this.#cut(
      `one-way cut ${isOutbound ? 'from' : 'to'} ${idsOf(group)}`,
      (from, to) => group.includes(from) === isOutbound && group.includes(to) !== isOutbound,
      this.#durationMs(),
    );
  }

  /** Cuts two groups off from each other. Both still reach the remaining machines. */
  #cutSomeLinks(): void {
    const servers = shuffled(this.#rng, this.#fleet.servers);
    const size = (): number => wholeBetween(this.#rng, 1, Math.max(1, Math.floor((servers.length - 1) / 2)));
    const left = servers.slice(0, size());
    const right = servers.slice(-size());
    const isAcross = (a: Server, b: Server): boolean => left.includes(a) && right.includes(b);
    const what = `partial cut between ${idsOf(left)} and ${idsOf(right)}`;
    this.#cut(what, (from, to) => isAcross(from, to) || isAcross(to, from), this.#durationMs());
  }

  #flap(group: readonly Server[], times: number): void {
    const ms = between(this.#rng, 100, 3 * SECOND_MS);
    this.#isolate(group, ms);
    if (times > 1) this.#after(ms + between(this.#rng, 100, 3 * SECOND_MS), () => this.#flap(group, times - 1));
  }

  #degrade(): void {
    const rng = this.#rng;
    const group = this.#group();
    const maxMs = wholeBetween(rng, 10, 200);
    const loss = pick(rng, [0, 0.02, 0.1]) ?? 0;
    this.#breakLinks(
      `bad network at ${idsOf(group)}: up to ${maxMs} ms, ${100 * loss} % loss`,
      (from, to) => group.includes(from) || group.includes(to),
      { delay: { kind: 'uniform', minMs: 1, maxMs }, loss, duplication: loss },
      this.#durationMs(),
    );
  }

  #fillDisks(): void {
    const group = this.#group();
    const set = (fault: string | undefined): void => {
      this.#fleet.log(`${fault === undefined ? 'over: ' : ''}full disk: ${idsOf(group)}`);
      for (const { disk } of group) if (disk !== undefined) disk.fault = fault;
    };
    set('ENOSPC');
    this.#after(this.#durationMs(), () => set(undefined));
  }

  #jumpClock(): void {
    const ms = Math.round((pick(this.#rng, [-1, 1]) ?? 1) * SECOND_MS * ((2 * DAY_MS) / SECOND_MS) ** this.#rng.next());
    const group = this.#group();
    this.#fleet.log(`clock jump: ${idsOf(group)} by ${ms / SECOND_MS} s`);
    for (const { machine } of group) machine.wall.offsetMs += ms;
  }

  /** Adds nodes. They may have a slow link at first. */
  #grow(): void {
    const fleet = this.#fleet;
    const rng = this.#rng;
    const home = pick(rng, fleet.wanted)?.home ?? 0;
    const count = Math.min(wholeBetween(rng, 1, 3), this.#plan.maxNodes - fleet.members.length);
    if (count <= 0) return this.#rejoin();
    const added = Array.from({ length: count }, () => fleet.add(home));
    fleet.log(`grow: ${idsOf(added)}`);
    if (chance(rng, 0.6)) {
      const maxMs = wholeBetween(rng, 20, 200);
      const affects = (from: Server, to: Server): boolean => added.includes(from) !== added.includes(to);
      const delay = { kind: 'uniform', minMs: 1, maxMs } as const;
      this.#breakLinks(`slow link to ${idsOf(added)}: up to ${maxMs} ms`, affects, { delay }, 10 * SECOND_MS);
    }
    for (const server of added) fleet.start(server, { repairBandwidth: SLOW_COPY_BYTES_PER_SECOND });
  }

  /** Brings back a node that was scaled down or removed, with its old data directory. */
  #rejoin(): void {
    const server = this.#fleet.members.find(
      ({ isRetired, isScrapped, node }) => isRetired && !isScrapped && node === undefined,
    );
    if (server === undefined) return;
    server.isRetired = false;
    this.#fleet.start(server);
  }

  /** Retires the server, unless it is the last one in its cluster. */
  #retire(server: Server): boolean {
    server.isRetired ||= this.#fleet.wanted.some((other) => other !== server && other.home === server.home);
    return server.isRetired;
  }

  #shrink(): void {
    const node = this.#operated();
    const server = node && this.#fleet.server(node.id);
    if (server === undefined || !this.#retire(server)) return;
    this.#fleet.log(`shrink: ${server.id}`);
    this.#fleet.end(server, 'stop');
  }

  /** Removes the nodes that one node can't reach. If it reaches all, removes a random node, which may crash first. */
  #remove(force: boolean): void {
    const fleet = this.#fleet;
    const rng = this.#rng;
    const node = this.#operated();
    if (node === undefined) return;
    const { home } = fleet.server(node.id);
    const isMerged = this.#sides.mergedMs < fleet.world.elapsedMs;
    const others = fleet.wanted.filter((other) => other.node !== node && (isMerged || other.home === home));
    const away = others.filter((other) => other.node === undefined || !fleet.areConnected(node, other.node));
    const targets = away.length > 0 && chance(rng, 0.7) ? away : shuffled(rng, others).slice(0, 1);
    for (const target of targets) {
      if (away.length === 0 && chance(rng, 0.6)) this.#fleet.end(target, 'crash');
      node.process.input(() => void this.#removeAt(node, target, force));
    }
  }

  async #removeAt(node: SimNode, target: Server, force: boolean): Promise<void> {
    // The removal of a known member takes effect before the answer arrives.
    const isKnown = node.core.cluster.members.get(target.id) !== undefined;
    if (force && isKnown) this.#sides.force(node, target.id);
    const { kind } = await node.core.operations.remove(target.id, { force });
    if (force && !isKnown && kind === 'accepted') this.#sides.force(node, target.id);
    this.#fleet.log(`${force ? 'forced removal' : 'removal'} of ${target.id} through ${node.id}: ${kind}`);
    if (kind === 'accepted' && chance(this.#rng, 0.5)) this.#retire(target);
    this.#after(this.#durationMs(), () => {
      if (target.node?.refusesClients) this.#fleet.end(target, 'stop');
      this.#after(SECOND_MS, () => this.#restart(target));
    });
  }

  #begin(): void {
    const node = this.#operated();
    node?.process.input(() => {
      if (!node.begin()) return;
      this.#fleet.log(`begin on ${node.id}`);
      this.#sides.force(node);
    });
  }

  #merge(): void {
    const fleet = this.#fleet;
    const node = this.#operated();
    if (node === undefined || this.#sides.mergedMs < fleet.world.elapsedMs) return;
    const others = fleet.wanted.filter(({ home }) => home !== fleet.server(node.id).home);
    merge(fleet, node, pick(this.#rng, others));
  }
}

/** Runs the operator's `merge` command on the node. */
export function merge(fleet: Fleet, node: SimNode, other: Server | undefined): void {
  if (other === undefined) return;
  fleet.log(`merge: ${node.id} with ${other.id}`);
  node.process.input(async () => {
    const { kind } = await mergeWith(node.core, other.address);
    fleet.log(`merge of ${node.id} with ${other.id}: ${kind}`);
  });
}
