import { setTimeout as delay } from 'node:timers/promises';
import { type VariablesOf, withDataDir } from '../changes/changes.js';
import { ADMIN, clusterIdOf, command, expect, order } from '../changes/operator.js';
import { idOf, RolledCluster } from '../changes/rolled-cluster.js';
import type { ChangeFixtures } from '../changes/stage.js';
import { type Figure, figureOf, NONE } from '../figures.js';
import type { Choices } from '../history/choices.js';
import { BLOCKED_MS, msUntilGranted } from '../history/faults.js';
import { Recorder } from '../history/recorder.js';
import { clientOf } from '../jobs/clients.js';
import { type DrillNode, msUntil, type NodeLocation } from '../nodes.js';
import type { DrillOptions, Progress } from '../options.js';
import { UpgradeClients } from './clients.js';
import { type Rounds, UpgradeJobs } from './jobs.js';
import { OpenNetwork } from './open-network.js';
import type { Release } from './release.js';

export type Ending = 'stop' | 'kill';

/** How long each mix of releases serves the clients before the next node stops. */
const MIXED_MS = 1500;
const SETTLE_MS = 10_000;
/** How long clients try to get the held locks after a full stop. Nodes that forgot the locks would vote after 3 s. */
const CONTEST_MS = 6000;
/** After a full stop, the voters wait a minute for old claims to expire. This allows for a busy machine. */
const CLAIMS_WAIT_MS = 90_000;

/** Moves a cluster with data directories from one release to another, and records what its clients see. */
export class ReleaseChanges {
  readonly recorder: Recorder = new Recorder();
  readonly #stage: ChangeFixtures;
  readonly #cluster: RolledCluster;
  readonly #choices: Choices;
  readonly #open: OpenNetwork | undefined;
  readonly #variablesOf: VariablesOf;
  readonly #isPatient: boolean;
  readonly #progress: Progress;
  readonly #lost: number[] = [];
  readonly #grantsMs: number[] = [];
  readonly #fullStopsMs: number[] = [];
  readonly #longLocksMs: number[] = [];
  readonly #clusterIds = new Set<string>();
  #jobFigures: readonly Figure[] = [];
  #labels = 0;

  constructor(stage: ChangeFixtures, options: DrillOptions, choices: Choices, progress: Progress) {
    const { environment, patient, open } = options;
    this.#stage = stage;
    this.#cluster = new RolledCluster(stage, { REPRAM_MIN_TTL: '1', ...environment, ...ADMIN });
    this.#choices = choices;
    this.#open = open ? new OpenNetwork(stage, this.recorder) : undefined;
    this.#variablesOf = (_, number) => ({
      ...(this.#open?.variablesOf(number) ?? withDataDir(stage, number)),
      ...(number >= stage.places.length && { REPRAM_INBOUND: 'false' }),
    });
    this.#isPatient = patient === true;
    this.#progress = progress;
  }

  get figures(): readonly Figure[] {
    return [
      figureOf('values lost, on the worst node', '', this.#lost, NONE),
      figureOf('until a lock is granted', 'ms', this.#grantsMs),
      this.#open
        ? figureOf('the same for a long lock through a volunteer', 'ms', this.#longLocksMs)
        : figureOf(`the same after ${this.#isPatient ? 'a full stop' : 'begin'}`, 'ms', this.#fullStopsMs),
      ...this.#jobFigures,
    ];
  }

  async start({ program }: Release): Promise<void> {
    const cluster = this.#cluster;
    cluster.program = program;
    await cluster.start(this.#variablesOf);
    await this.#untilEachGrants('after the first start', BLOCKED_MS);
    await this.#untilNext();
  }

  /**
   * Restarts one node at a time on the current release, and then on the former one. Every node is stopped in one round
   * and killed in the next. Roots go first, then volunteers, and then one of two attached nodes. So each release's
   * volunteers and children meet the other release's roots and parents. The other attached node keeps running.
   */
  async roll(former: Release, current: Release, print: Progress): Promise<void> {
    const cluster = this.#cluster;
    const { roots = [...this.#stage.places.keys()], volunteers = [] } = this.#open ?? {};
    const kept = await this.#attach(0);
    const rolled = await this.#attach(1);
    const clients = await this.#newClients();
    const offset = this.#choices.between(0, 1);
    const rollTo = async (release: Release, look?: (when: string) => Promise<void>): Promise<void> => {
      const round = Number(release === former);
      for (const number of [...this.#choices.shuffled(roots), ...this.#choices.shuffled(volunteers), rolled]) {
        await Promise.all([delay(MIXED_MS), look?.(`before the restart of ${idOf(number)}`)]);
        if (volunteers.includes(number)) await this.#takeLongLock(number);
        await this.#restart(number, release, (number + round + offset) % 2 === 0 ? 'stop' : 'kill');
      }
      await Promise.all([this.#countLost([...clients.written]), look?.('after the last restart')]);
    };
    const rounds: Rounds = { upgrade: (look) => rollTo(current, look), rollBack: () => rollTo(former) };
    const urlsOf = (numbers: readonly number[]): readonly string[] => numbers.map((number) => cluster.node(number).url);
    const programs = [
      clientOf(urlsOf(roots), 0, former.connect),
      clientOf(urlsOf([kept, rolled]), 1, former.connect),
      clientOf(urlsOf(this.#open ? volunteers : roots), 1, current.connect),
    ] as const;
    await clients.contesting(() =>
      clients.writing(async () => {
        this.#jobFigures = await new UpgradeJobs().during(programs, rounds, print);
      }),
    );
    await Promise.all([kept, rolled].map((number) => cluster.stop(cluster.node(number))));
  }

  /** Ends all nodes while locks are held, and starts them on another release. Values don't survive that. */
  async restartAll(release: Release, ending: Ending): Promise<void> {
    const cluster = this.#cluster;
    this.#progress(`${ending} all nodes, and start them on ${release.name}`);
    const clients = await this.#newClients();
    await clients.contesting(async () => {
      await Promise.all(cluster.nodes.map((node) => cluster.stop(node, ending)));
      cluster.program = release.program;
      await cluster.start(this.#variablesOf);
      await delay(CONTEST_MS);
    });
    if (this.#isPatient) await clients.contesting(() => this.#expectLocksAfterFullStop(CLAIMS_WAIT_MS));
    else {
      // `begin` gives up the held locks, so the clients must not use them again. Each node has its own wait.
      // The exit code doesn't matter, because the command fails on a node that is no longer waiting.
      for (const node of cluster.nodes) await command([node], 'begin');
      await this.#expectLocksAfterFullStop(BLOCKED_MS);
    }
    await this.#untilNext();
    const later = await this.#newClients();
    await later.contesting(() => later.writing(() => delay(MIXED_MS)));
    await this.#countLost(later.written);
  }

  end(): Promise<void> {
    return this.#cluster.end();
  }

  /** Starts an attached node, and returns its number. These numbers follow the members' numbers. */
  async #attach(index: number): Promise<number> {
    const number = this.#stage.places.length + index;
    await this.#startNode(number, this.#stage.vacant[index] as NodeLocation);
    return number;
  }

  async #startNode(number: number, place: NodeLocation): Promise<void> {
    const cluster = this.#cluster;
    await cluster.admit(await cluster.add(idOf(number), place, await this.#variablesOf(this.#stage, number)));
  }

  async #newClients(): Promise<UpgradeClients> {
    const clients = new UpgradeClients(this.#cluster, this.recorder, this.#choices.fork(), this.#newLabel());
    expect(await clients.takeLocks(), 'no lock was granted, although all nodes are running');
    return clients;
  }

  /** Waits until `repram-node next` allows a restart. The cluster must keep its id. */
  async #untilNext(): Promise<void> {
    const nodes = this.#stage.places.map((_, number) => this.#cluster.node(number));
    await order(nodes, 'next', '--wait', '1m');
    for (const id of await Promise.all(nodes.map(clusterIdOf))) if (id !== undefined) this.#clusterIds.add(id);
    expect(this.#clusterIds.size <= 1, `the cluster has had several ids: ${[...this.#clusterIds].join(', ')}`);
  }

  #newLabel(): string {
    return String(++this.#labels);
  }

  async #restart(number: number, release: Release, ending: Ending): Promise<void> {
    const cluster = this.#cluster;
    const { id, place } = cluster.node(number);
    this.#progress(`${ending} ${id}, and start it on ${release.name}`);
    await cluster.stop(cluster.node(number), ending);
    this.#grantsMs.push(await this.#untilEachGrants(`while ${id} is down`, BLOCKED_MS));
    cluster.program = release.program;
    await this.#startNode(number, place);
    await this.#untilNext();
    this.#grantsMs.push(await this.#untilEachGrants(`after the restart of ${id}`, BLOCKED_MS));
    await this.#open?.expectOnlyRootsVote(cluster.node(0));
  }

  async #takeLongLock(number: number): Promise<void> {
    if (this.#open) this.#longLocksMs.push(await this.#open.takeLongLock(this.#cluster.node(number)));
  }

  async #expectLocksAfterFullStop(timeoutMs: number): Promise<void> {
    this.#fullStopsMs.push(await this.#untilEachGrants('after the full stop', timeoutMs));
  }

  /**
   * Waits until every running node has granted a new lock, and returns the milliseconds that the slowest took.
   *
   * @throws on timeout
   */
  async #untilEachGrants(when: string, timeoutMs: number): Promise<number> {
    const untilGrants = async (node: DrillNode): Promise<number> => {
      const tookMs = await msUntilGranted(this.recorder, [node], `probe/${this.#newLabel()}`, timeoutMs);
      if (tookMs === undefined) {
        throw new Error(
          `${node.id} granted no lock for ${timeoutMs} ms ${when}. Its log ends with:\n${node.lastLines(5)}`,
        );
      }
      await this.#open?.expectServes(node);
      return tookMs;
    };
    return Math.max(...(await Promise.all(this.#cluster.nodes.map(untilGrants))));
  }

  async #countLost(written: readonly string[]): Promise<void> {
    expect(written.length > 0, 'no write returned 201');
    const missingOn = async (node: DrillNode): Promise<number> => {
      const stored = new Set(await node.keys('value/'));
      return written.filter((key) => !stored.has(key)).length;
    };
    let lost = written.length;
    await msUntil({ timeoutMs: SETTLE_MS, everyMs: 500 }, async () => {
      lost = Math.max(...(await Promise.all(this.#cluster.nodes.map(missingOn))));
      return lost === 0;
    });
    this.#lost.push(lost);
  }
}
