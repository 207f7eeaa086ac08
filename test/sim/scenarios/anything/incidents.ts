import { type Rng, shuffled } from '../../../../src/ports/ports.js';
import { MAX_VOTERS } from '../../../../src/wire/voter-list.js';
import { reached } from '../cluster.js';
import { between, chance, wholeBetween } from '../random.js';
import { type Fleet, idsOf, nodesOf, type Server } from './fleet.js';
import { type Lists, majorityOf } from './lists.js';
import type { IncidentKind } from './plan.js';
import { type Check, MAJORITY_SERVES, type Recovery, SPARE_VOTES } from './recovery.js';
import { atNextStep } from './steps.js';
import type { Waits } from './waits.js';

const STOP_IS_HARMLESS = 'a graceful stop leaves the cluster no weaker than a crash';
const MAJORITY_RESTARTS = 'after a stop of all nodes, any majority serves every kind of call';
const NEW_MACHINES_SERVE = 'new machines serve after the old ones were switched off one by one';

const SECOND_MS = 1000;
const LONG_TTL_S = 600;
/** Nodes count as stopping together if their signals arrive within 2 s. */
const TOGETHER_MS = 1900;

/**
 * Puts a healthy cluster through one incident with random nodes and timing. After random faults, the lists say which
 * nodes must be enough. Here the incident says so, which also catches a badly chosen list.
 */
export class Incidents {
  readonly #fleet: Fleet;
  readonly #lists: Lists;
  readonly #recovery: Recovery;
  readonly #waits: Waits;
  readonly #rng: Rng;

  constructor(fleet: Fleet, lists: Lists, recovery: Recovery, waits: Waits) {
    this.#fleet = fleet;
    this.#lists = lists;
    this.#recovery = recovery;
    this.#waits = waits;
    this.#rng = fleet.world.fork('incident');
  }

  /** Returns the check that the cluster must pass afterwards. */
  async play(kind: IncidentKind): Promise<Check> {
    await this.#seated();
    await this.#wait(0, 3);
    const voters = (this.#lists.current[0]?.voters ?? []).map(({ id }) => this.#fleet.server(id));
    return this.#kinds[kind](shuffled(this.#rng, voters));
  }

  readonly #kinds: Readonly<Record<IncidentKind, (voters: readonly Server[]) => Check | Promise<Check>>> = {
    'crash during a restart': (voters) => this.#crashDuringRestart(voters),
    'stop of all': (voters) => this.#stopAll(voters),
    'new machines': (voters) => this.#replaceAll(voters),
    'scale to zero': (voters) => this.#scaleToZero(voters),
    'restored disk': (voters) => this.#restoreDisk(voters),
    'absent voters': (voters) => this.#loseMajority(voters),
    'dead voters': (voters) => this.#loseMinority(voters),
  };

  /** One node stops, a minority crashes, and the stopped node returns. */
  async #crashDuringRestart(voters: readonly Server[]): Promise<Check> {
    const majority = voters.slice(0, majorityOf(voters.length));
    await this.#stopInTurn(majority.slice(0, 1));
    await this.#wait(0, 5);
    for (const server of voters.slice(majority.length)) this.#crash(server);
    await this.#wait(0, 10);
    return this.#served(STOP_IS_HARMLESS, majority);
  }

  /** The last signal may arrive in the middle of a list change that the earlier signals caused. */
  async #stopAll(voters: readonly Server[]): Promise<Check> {
    const fleet = this.#fleet;
    const rng = this.#rng;
    // Slow disks stretch the steps of a change.
    if (chance(rng, 0.5)) for (const { disk } of voters.slice(0, -1)) if (disk) disk.syncMs = between(rng, 50, 150);
    const running = new Set(voters);
    const stop = (server: Server): void => {
      if (running.delete(server)) fleet.end(server, 'stop');
    };
    const gapMs = (TOGETHER_MS / (voters.length - 1)) * rng.next() ** 2;
    const isAimed = chance(rng, 0.6);
    for (const [at, server] of voters.entries()) {
      if (at < voters.length - 1 || !isAimed) fleet.world.after(at * gapMs, () => stop(server));
      else {
        fleet.world.after((at - 1) * gapMs, () => atNextStep(fleet, this.#lists, rng, () => stop(server)));
        fleet.world.after(TOGETHER_MS, () => stop(server));
      }
    }
    await this.#stopped(voters);
    await this.#wait(0, 10);
    const count = wholeBetween(rng, majorityOf(voters.length), voters.length);
    return this.#served(MAJORITY_RESTARTS, shuffled(rng, voters).slice(0, count));
  }

  async #replaceAll(voters: readonly Server[]): Promise<Check> {
    const fleet = this.#fleet;
    const added = voters.map(({ home }) => fleet.add(home));
    for (const server of added) fleet.start(server);
    await this.#seated();
    for (const server of voters) {
      fleet.scrap(server);
      await this.#wait(10, 12);
    }
    return this.#served(NEW_MACHINES_SERVE, added);
  }

  /** The last voter grants a lock. The nodes return at each other's addresses, and that voter returns late. */
  async #scaleToZero(voters: readonly Server[]): Promise<Check> {
    const fleet = this.#fleet;
    const others = voters.slice(0, -1);
    const last = voters.slice(-1);
    const lockThrough = (servers: readonly Server[]): Promise<void> => {
      for (const node of nodesOf(servers)) fleet.world.contenders.create(node, 'default/last-lock', LONG_TTL_S);
      return this.#wait(1, 2);
    };
    await this.#stopInTurn(others);
    await lockThrough(last);
    await this.#stopInTurn(last);
    for (const [at, server] of shuffled(this.#rng, voters).entries()) fleet.swapAddresses(server, voters[at] ?? server);
    for (const server of others) fleet.start(server);
    await this.#wait(0, 100);
    await lockThrough(others);
    return this.#served(MAJORITY_SERVES, voters);
  }

  /** A frozen minority misses the last claims, so that the restored disk held one of the copies that count. */
  async #restoreDisk(voters: readonly Server[]): Promise<Check> {
    const fleet = this.#fleet;
    const [server] = voters;
    const restore = server?.disk?.backUp();
    fleet.log(`backup: ${server?.id}`);
    await this.#wait(0, 5);
    for (const node of nodesOf(voters.slice(majorityOf(voters.length)))) fleet.pause(node);
    await this.#wait(0, 8);
    for (const each of voters) fleet.end(each, 'power cut');
    fleet.log(`restored from the backup: ${server?.id}`);
    restore?.();
    this.#waits.loseDisk();
    await this.#wait(0, 90);
    return this.#served(MAJORITY_SERVES, voters);
  }

  /** Most voters are cut off from most nodes for a long time. They are frozen at first, or one restarts later. */
  async #loseMajority(voters: readonly Server[]): Promise<Check> {
    const fleet = this.#fleet;
    const group = voters.slice(0, majorityOf(voters.length));
    const isFrozen = chance(this.#rng, 0.5);
    fleet.log(`partition: ${idsOf(group)} cut off`);
    fleet.breakLinks({ affects: (a, b) => group.includes(a) !== group.includes(b), conditions: { path: 'silent' } });
    if (isFrozen) for (const node of nodesOf(group)) fleet.pause(node);
    await this.#wait(40, 55);
    const { contenders } = fleet.world;
    const key = 'default/without-voters';
    const [writer] = nodesOf(fleet.members.filter((server) => !group.includes(server)));
    if (writer !== undefined) contenders.put(writer, key, LONG_TTL_S);
    await this.#wait(1, 5);
    for (const node of nodesOf(group)) fleet.resume(node);
    for (const server of isFrozen ? [] : group.slice(0, 1)) {
      this.#crash(server);
      fleet.start(server);
    }
    for (let round = 0; round < 5; round++) {
      for (const node of nodesOf(group)) contenders.readOnQuorum(node, key);
      await this.#wait(0, 4);
    }
    return this.#served(MAJORITY_SERVES, group);
  }

  #loseMinority(voters: readonly Server[]): Check {
    const count = wholeBetween(this.#rng, 1, voters.length - majorityOf(voters.length));
    for (const server of voters.slice(0, count)) {
      if (server.node !== undefined && chance(this.#rng, 0.3)) this.#fleet.pause(server.node);
      else this.#crash(server);
    }
    return { invariant: SPARE_VOTES, run: () => this.#recovery.spares() };
  }

  #served(invariant: string, servers: readonly Server[]): Check {
    return { invariant, run: () => this.#recovery.only(servers) };
  }

  #crash(server: Server): void {
    this.#fleet.end(server, chance(this.#rng, 0.5) ? 'crash' : 'power cut');
  }

  async #stopInTurn(servers: readonly Server[]): Promise<void> {
    for (const server of servers) {
      await this.#wait(0, 5);
      this.#fleet.end(server, 'stop');
      await this.#stopped([server]);
    }
  }

  async #stopped(servers: readonly Server[]): Promise<void> {
    await reached(this.#fleet.world, 'a node exits after SIGTERM', () => nodesOf(servers).length === 0, 60 * SECOND_MS);
  }

  async #seated(): Promise<void> {
    const { world, members } = this.#fleet;
    const isSeated = (): boolean => {
      const { agreed } = this.#lists;
      return agreed !== undefined && this.#lists.caughtUp(agreed).length === Math.min(members.length, MAX_VOTERS);
    };
    await reached(world, 'the nodes of a healthy cluster become voters', isSeated, 30 * SECOND_MS);
  }

  #wait(minSeconds: number, maxSeconds: number): Promise<void> {
    return this.#fleet.world.run(between(this.#rng, minSeconds, maxSeconds) * SECOND_MS);
  }
}
