import type { SimHost } from '../world/host.js';
import type { Machine } from '../world/links.js';
import type { Exchange } from '../world/network.js';
import { isTransient, type SimNode } from '../world/node.js';
import type { WorldObserver } from '../world/observer.js';
import type { World } from '../world/world.js';
import type { ClientsSeeOneOrder } from './history.js';
import { INVARIANTS, type Invariant } from './invariant.js';
import type { Cast, Ledger } from './ledger.js';
import { checkReplicas, firstDifference } from './replicas.js';
import type { Reattachment } from './tree.js';

/** What the time that member tables take to converge depends on, in milliseconds. */
interface ConvergenceTiming {
  readonly pingIntervalMs: number;
  readonly pingTimeoutMs: number;
  readonly syncIntervalMs: number;
  readonly recoveryIntervalMs: number;
  /** Most seeds of any node. */
  readonly seeds: number;
  /** Nodes of the old protocol among them. */
  readonly legacy: number;
}

const SEND_TIMEOUT_MS = 5000;
const LONGEST_RETRY_PAUSE_MS = 3000;
const LONGEST_ROUND_PAUSE_MS = 4000;
const FAILED_PROBES = 3;
const LEGACY_PING_INTERVAL_MS = 30_000;

/**
 * Time within which member tables converge once faults are over, in milliseconds: the sum of what may have to happen
 * one after the other, each at its longest.
 *
 * - A node that is alone finds the others: its recovery cycle asks every seed at least once in the longest pause and the time that
 *   silent seeds take.
 * - Groups find each other: every seed where no member lives is asked once in four seconds.
 * - A member held for dead is asked again: one a period, in rounds of random order, so after at most two rounds.
 * - News spreads: each exchange of topology doubles who knows, one a node and interval. Three intervals more, because
 *   partners are drawn at random and may know already.
 * - A dead process is found out: its turn comes in two rounds, and two more failed probes take a period each. News may bring
 *   it back up to here, so this comes last.
 * - Old nodes find out by three pings of theirs, and tell of the dead until then.
 */
function convergenceBoundMs(nodes: number, timing: ConvergenceTiming): number {
  const { pingIntervalMs, pingTimeoutMs, syncIntervalMs, recoveryIntervalMs, seeds, legacy } = timing;
  const askingMs = 2 * seeds * SEND_TIMEOUT_MS;
  const roundsMs = 2 * nodes * pingIntervalMs;
  const recoveryMs = LONGEST_RETRY_PAUSE_MS + askingMs;
  const meetingMs = Math.min(recoveryIntervalMs, LONGEST_ROUND_PAUSE_MS) + askingMs;
  const revivalMs = roundsMs + pingTimeoutMs;
  const spreadMs = (Math.ceil(Math.log2(Math.max(2, nodes))) + 3) * syncIntervalMs;
  const detectionMs = roundsMs + FAILED_PROBES * (pingIntervalMs + pingTimeoutMs);
  const legacyMs = legacy === 0 ? 0 : (FAILED_PROBES + 1) * LEGACY_PING_INTERVAL_MS;
  return recoveryMs + meetingMs + revivalMs + spreadMs + detectionMs + legacyMs;
}

/** The bound for the nodes that run in a world, by their own configuration. */
function convergenceBoundOf(world: World): number {
  const { members, hosts, nodes } = world;
  const most = (of: (node: SimNode) => number): number => Math.max(...members.map(of));
  if (members.length === 0) return 0;
  const legacy = hosts.length - nodes.length;
  return convergenceBoundMs(members.length + legacy, {
    pingIntervalMs: most(({ config }) => config.pingIntervalMs),
    pingTimeoutMs: most(({ config }) => config.pingTimeoutMs),
    syncIntervalMs: most(({ config }) => config.syncIntervalMs),
    recoveryIntervalMs: most(({ config }) => config.recoveryIntervalMs),
    seeds: most(({ config }) => config.peers.length),
    legacy,
  });
}

/**
 * Whether every member of ours lists exactly the members that run, itself left out, and no transient anybody. Asked after every step, so it looks
 * only when something has changed, and first at the node that was wrong the last time.
 */
export class Convergence implements WorldObserver {
  readonly #world: World;
  #changed = true;
  #is = false;
  #suspect: SimNode | undefined;

  constructor(world: World) {
    this.#world = world;
  }

  memberChanged(): void {
    this.#changed = true;
  }

  started(): void {
    this.#changed = true;
  }

  ended(): void {
    this.#changed = true;
  }

  get isReached(): boolean {
    if (this.#changed) {
      this.#changed = false;
      this.#is = this.#look();
    }
    return this.#is;
  }

  /** One line for each node that lists others than it should. */
  describe(): string {
    const members = this.#ids();
    const lines = this.#world.nodes.flatMap((node) => {
      const ids = node.isTransient ? NOBODY : members;
      const listed = new Set(node.peers);
      const missing = [...ids].filter((id) => id !== node.id && !listed.has(id));
      const surplus = node.peers.filter((id) => id === node.id || !ids.has(id));
      if (missing.length === 0 && surplus.length === 0) return [];
      return [`${node.id} lacks [${missing.join(' ')}] and lists [${surplus.join(' ')}]`];
    });
    return lines.join('; ');
  }

  #look(): boolean {
    const ids = this.#ids();
    if (this.#suspect !== undefined && !this.#suspect.process.hasEnded && !listsAll(this.#suspect, ids)) return false;
    this.#suspect = this.#world.nodes.find((node) => !listsAll(node, ids));
    return this.#suspect === undefined;
  }

  #ids(): ReadonlySet<string> {
    return new Set(this.#world.hosts.filter((host) => !isTransient(host)).map((host: SimHost) => host.id));
  }
}

const NOBODY: ReadonlySet<string> = new Set();

function listsAll(node: SimNode, ids: ReadonlySet<string>): boolean {
  const { members } = node.core.gossip;
  const live = members.live();
  if (node.isTransient) return live.length === 0;
  return live.length === ids.size - 1 && live.every(({ id }) => id !== node.id && ids.has(id));
}

/** What the idle rate of one node depends on. */
interface IdleCluster {
  /** Nodes that run. */
  readonly nodes: number;
  /** Those of them that are of the old protocol. */
  readonly legacy: number;
  /** Nodes that ran once and do not any more. */
  readonly gone: number;
  readonly seeds: number;
  /** Whether some have too little room to hold what others hold. */
  readonly differing?: boolean;
  readonly pingIntervalMs: number;
  readonly syncIntervalMs: number;
}

/** Soon after news, syncs come after 1, 3, 7 and 15 s, and then once an interval. */
const HURRIED_SYNCS = 4;

/** Seeds that do not answer are asked after 0.5 s doubling to 4 s, */
const SEED_ROUNDS_PER_INTERVAL = 18;
/** or after 0.25 s at least by a node that is alone. */
const LONE_ROUNDS_PER_INTERVAL = 120;

/** A dead node that somebody mentions is probed once in ten seconds. */
const MENTIONS_PER_INTERVAL = 4;

/**
 * Replicas that cannot be equal compare once a second while there is reason to hurry, 15 s and 15 times in vain, and ask
 * four times each.
 */
const VAIN_SESSIONS = 15 + 19;
const REQUESTS_OF_A_SESSION = 4;

/** What took longer has waited at the machine that takes it, in milliseconds: the network loses it. */
const LONGEST_WAY_MS = 10_000;

/**
 * Most requests that a node of ours sends in `windowMs` while nothing happens.
 *
 * - Probes: each period one member in the round, and one dead.
 * - Topology: one sync an interval, and the hurried ones; who asks is asked back at most. On the average every node is asked as
 *   often as it asks. The average does not hold for one node: twice as many are allowed.
 * - Nodes of the old protocol: a PONG by a request of its own for each ping, an introduction to each, and an answer of
 *   one SYNC a node for each that asks or is asked, at most once an interval and peer.
 * - Seeds that do not answer, and the dead that somebody mentions.
 * - Anti-entropy sessions of replicas that cannot be equal. Of those that are, the others leave room enough.
 */
function idleRequests(cluster: IdleCluster, windowMs: number): number {
  const { nodes, legacy, gone, seeds, pingIntervalMs, syncIntervalMs } = cluster;
  const intervals = Math.ceil(windowMs / syncIntervalMs) + 1;
  const probes = 2 * (Math.ceil(windowMs / pingIntervalMs) + 1);
  const syncs = 2 * 2 * (intervals + HURRIED_SYNCS);
  const answersToLegacy = legacy * intervals * (nodes + 1);
  const toLegacy = 3 * legacy * intervals;
  const rounds = nodes === 1 ? LONE_ROUNDS_PER_INTERVAL : SEED_ROUNDS_PER_INTERVAL;
  const searches = 2 * seeds * rounds * intervals;
  const doubts = gone * MENTIONS_PER_INTERVAL * intervals;
  const sessions = cluster.differing ? VAIN_SESSIONS * REQUESTS_OF_A_SESSION : 0;
  return probes + syncs + answersToLegacy + toLegacy + searches + doubts + sessions;
}

/** Counts what every node of ours sends while the world is idle. */
export class IdleWatch implements WorldObserver {
  readonly #world: World;
  readonly #cast: Cast;
  readonly #sent = new Map<SimHost, number>();
  /** Nodes that still work off what they were sent long before. */
  readonly #busy = new Set<SimHost>();

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  begin(): void {
    this.#sent.clear();
    this.#busy.clear();
  }

  taken(exchange: Exchange, by: Machine): void {
    const isBacklog = this.#world.clock.monotonicMs() - exchange.sentMs > LONGEST_WAY_MS;
    const host = isBacklog ? this.#cast.at(by) : undefined;
    if (host !== undefined) this.#busy.add(host);
  }

  sent(exchange: Exchange): void {
    const host = this.#cast.at(exchange.from);
    if (host !== undefined) this.#sent.set(host, (this.#sent.get(host) ?? 0) + 1);
  }

  /** To be called `windowMs` after `begin`. */
  end(windowMs: number): void {
    const { hosts, everyHost, nodes } = this.#world;
    for (const node of nodes) {
      const differing = nodes.some(({ config }) => config.maxStorageBytes > 0);
      const bound = idleRequests({ ...clusterOf(node, hosts, everyHost), differing }, windowMs);
      const sent = this.#sent.get(node) ?? 0;
      if (sent <= bound || this.#busy.has(node)) continue;
      const detail = `${node.id} sent ${sent} requests in ${windowMs} ms at rest, where ${bound} is the bound`;
      this.#world.violated(INVARIANTS.idle, detail);
    }
  }
}

function clusterOf({ config }: SimNode, hosts: readonly SimHost[], everyHost: readonly SimHost[]): IdleCluster {
  return {
    nodes: hosts.filter((host) => !isTransient(host)).length,
    legacy: hosts.filter(({ kind }) => kind === 'legacy').length,
    gone: everyHost.length - hosts.length,
    seeds: config.peers.length,
    pingIntervalMs: config.pingIntervalMs,
    syncIntervalMs: config.syncIntervalMs,
  };
}

export interface AtRestOptions {
  /**
   * What is claimed of the replicas of an enclave. `equal`: all hold the same version of every key. `complete`: besides, no
   * acknowledged write is missing or superseded by an older one, which holds where no quorum lost its memory. Default
   * `equal`.
   */
  readonly replicas?: 'equal' | 'complete' | 'unclaimed';
  /** How long member tables may take to converge; `convergenceBoundOf` unless set. */
  readonly withinMs?: number;
  /** How long after that replicas may take to become equal, where that is claimed; `EQUAL_WITHIN_MS` unless set. */
  readonly equalWithinMs?: number;
}

/** One interval of repair, in milliseconds. */
export const EQUAL_WITHIN_MS = 10_000;

/** How often replicas are compared until they are equal, in milliseconds. */
const LOOK_MS = 250;

/** How a world came to rest. Times in virtual milliseconds. */
export interface AtRestReport {
  /** From the call until every node listed exactly the processes that run. */
  readonly convergedAfterMs: number;
  /** From the call until every transient was attached, too. */
  readonly attachedAfterMs: number;
  /** From then until all replicas were equal; 0 where that is not claimed. */
  readonly equalAfterMs: number;
  /** From then, or from when member tables had converged, until nothing that began before was under way. */
  readonly quietAfterMs: number;
  /** At rest, requests and answers alike. */
  readonly messagesPerNodeSecond: number;
  readonly bytesPerNodeSecond: number;
}

export interface RestParts {
  readonly ledger: Ledger;
  readonly convergence: Convergence;
  readonly reattachment: Reattachment;
  readonly idle: IdleWatch;
  readonly history: ClientsSeeOneOrder;
  readonly invariants: readonly Invariant[];
}

/**
 * As long as a node of either kind goes on with a write besides its timeout: it may wait for seeds, and then be
 * forwarded.
 */
const WRITE_GRACE_MS = 7000;

/** The longest a message is on its way, in milliseconds. */
const LONGEST_TRANSIT_MS = 60_000;

/** How long a world at rest is watched for its idle rate, in milliseconds. */
const IDLE_WINDOW_MS = 30_000;

/** Lets member tables converge and writes end, watches the world idle, and has every invariant look at it. */
export async function comeToRest(world: World, parts: RestParts, options: AtRestOptions): Promise<AtRestReport> {
  const { convergence, invariants, ledger, history } = parts;
  const convergedAfterMs = await converge(world, convergence, options.withinMs ?? convergenceBoundOf(world));
  const attachedAfterMs = convergedAfterMs + (await parts.reattachment.wait(convergedAfterMs));
  const { replicas = 'equal' } = options;
  const areEqual = replicas !== 'unclaimed';
  const equalAfterMs = areEqual ? await equalise(world, ledger, options.equalWithinMs ?? EQUAL_WITHIN_MS) : 0;
  const quietAfterMs = await quieten(world);
  const { messages, bytes } = world.network.traffic;
  await idle(world, parts);
  const nodeSeconds = (Math.max(1, world.hosts.length) * IDLE_WINDOW_MS) / 1000;
  const report = {
    convergedAfterMs,
    attachedAfterMs,
    equalAfterMs,
    quietAfterMs,
    messagesPerNodeSecond: (world.network.traffic.messages - messages) / nodeSeconds,
    bytesPerNodeSecond: (world.network.traffic.bytes - bytes) / nodeSeconds,
  };
  for (const invariant of invariants) invariant.rest?.();
  if (areEqual) checkReplicas(world, ledger);
  history.judge(replicas === 'complete');
  await world.run(0);
  return report;
}

async function converge(world: World, convergence: Convergence, withinMs: number): Promise<number> {
  const beganMs = world.elapsedMs;
  if (!(await world.runUntil(() => convergence.isReached, withinMs))) {
    world.violated(INVARIANTS.convergence, `not within ${withinMs} ms: ${convergence.describe()}`);
    await world.run(0);
  }
  return world.elapsedMs - beganMs;
}

async function equalise(world: World, ledger: Ledger, withinMs: number): Promise<number> {
  const beganMs = world.elapsedMs;
  let difference = firstDifference(world, ledger);
  while (difference !== undefined) {
    if (world.elapsedMs - beganMs >= withinMs) {
      world.violated(difference.invariant, `not within ${withinMs} ms: ${difference.detail}`);
    }
    await world.run(LOOK_MS);
    difference = firstDifference(world, ledger);
  }
  return world.elapsedMs - beganMs;
}

async function quieten(world: World): Promise<number> {
  const beganMs = world.elapsedMs;
  const writeTimeoutMs = Math.max(0, ...world.nodes.map(({ config }) => config.writeTimeoutMs));
  await world.run(writeTimeoutMs + WRITE_GRACE_MS);
  // Nodes of the old protocol may never be quiet.
  const becomesQuiet = world.hosts.length === world.nodes.length;
  const isQuiet = await world.runUntil(() => world.network.inTransit === 0, LONGEST_TRANSIT_MS);
  if (becomesQuiet && !isQuiet) {
    world.violated(INVARIANTS.idle, `${world.network.inTransit} messages are still in transit`);
    await world.run(0);
  }
  return world.elapsedMs - beganMs;
}

/** Once the tables have converged nothing but a node of the old protocol, which remembers the dead, may change them. */
async function idle(world: World, { convergence, idle: watch }: RestParts): Promise<void> {
  const isSteady = convergence.isReached && world.hosts.length === world.nodes.length;
  watch.begin();
  const hasChanged = await world.runUntil(() => isSteady && !convergence.isReached, IDLE_WINDOW_MS);
  watch.end(IDLE_WINDOW_MS);
  if (hasChanged) world.violated(INVARIANTS.stability, convergence.describe());
}
