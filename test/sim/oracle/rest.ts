import type { SimHost } from '../world/host.js';
import type { Machine } from '../world/links.js';
import type { RequestInTransit } from '../world/network.js';
import { isTransient, type SimNode } from '../world/node.js';
import type { WorldObserver } from '../world/observer.js';
import type { World } from '../world/world.js';
import type { ClientsSeeOneOrder } from './history.js';
import { INVARIANTS, type Invariant } from './invariant.js';
import type { Cast, Ledger } from './ledger.js';
import { checkReconciled } from './reconciled.js';
import { checkReplicas, differOnlyInQueues, firstDifference } from './replicas.js';
import type { Reattachment } from './tree.js';

/** The settings that determine how long member tables take to converge. */
interface ConvergenceTiming {
  readonly pingIntervalMs: number;
  readonly pingTimeoutMs: number;
  readonly syncIntervalMs: number;
  readonly recoveryIntervalMs: number;
  /** The largest number of seeds that any node has. */
  readonly seeds: number;
  /** Number of upstream nodes. */
  readonly upstream: number;
}

const SEND_TIMEOUT_MS = 5000;
const LONGEST_RETRY_PAUSE_MS = 3000;
const LONGEST_ROUND_PAUSE_MS = 4000;
const STRIKES = 3;
const UPSTREAM_PING_INTERVAL_MS = 30_000;

/**
 * Returns the longest time that member tables may take to converge after faults stop. This is the sum of the worst
 * cases of these steps, which may happen in sequence:
 *
 * - An isolated node finds the others. Its recovery cycle tries every seed within the longest backoff plus the timeouts
 *   of unresponsive seeds.
 * - Separate groups find each other. Every seed address without a live member is tried every four seconds.
 * - A member considered dead is probed again. One dead member is probed per period, in shuffled rounds, so this takes
 *   at most two rounds.
 * - Updates spread. Each node syncs once per interval, which doubles the number of informed nodes. Three extra
 *   intervals allow for random partners that already know.
 * - A dead process is detected. It is probed within two rounds, and two more failed probes take a period each. This
 *   step comes last because the earlier steps may bring the process back into the table.
 * - Upstream nodes need three failed pings of their own, and keep announcing the dead node until then.
 */
function convergenceBoundMs(nodes: number, timing: ConvergenceTiming): number {
  const { pingIntervalMs, pingTimeoutMs, syncIntervalMs, recoveryIntervalMs, seeds, upstream } = timing;
  const askingMs = 2 * seeds * SEND_TIMEOUT_MS;
  const roundsMs = 2 * nodes * pingIntervalMs;
  const recoveryMs = LONGEST_RETRY_PAUSE_MS + askingMs;
  const meetingMs = Math.min(recoveryIntervalMs, LONGEST_ROUND_PAUSE_MS) + askingMs;
  const revivalMs = roundsMs + pingTimeoutMs;
  const spreadMs = (Math.ceil(Math.log2(Math.max(2, nodes))) + 3) * syncIntervalMs;
  const detectionMs = roundsMs + STRIKES * (pingIntervalMs + pingTimeoutMs);
  const upstreamMs = upstream === 0 ? 0 : (STRIKES + 1) * UPSTREAM_PING_INTERVAL_MS;
  return recoveryMs + meetingMs + revivalMs + spreadMs + detectionMs + upstreamMs;
}

/** Computes the convergence limit from the configuration of the running nodes. */
function convergenceBoundOf(world: World): number {
  const { members, hosts, nodes } = world;
  const most = (of: (node: SimNode) => number): number => Math.max(...members.map(of));
  if (members.length === 0) return 0;
  const upstream = hosts.length - nodes.length;
  return convergenceBoundMs(members.length + upstream, {
    pingIntervalMs: most(({ config }) => config.pingIntervalMs),
    pingTimeoutMs: most(({ config }) => config.pingTimeoutMs),
    syncIntervalMs: most(({ config }) => config.syncIntervalMs),
    recoveryIntervalMs: most(({ config }) => config.recoveryIntervalMs),
    seeds: most(({ config }) => config.peers.length),
    upstream,
  });
}

/**
 * Tracks whether the member tables have converged: every repram-node member lists exactly the other running members,
 * and transients list none. This is queried after every step, so it recomputes only after a change, and starts with the
 * node that was wrong last time.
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

  /** Describes each node whose member list is wrong. */
  describe(): string {
    const members = this.#ids();
    const lines = this.#world.nodes.flatMap((node) => {
      const ids = node.isTransient ? NOBODY : members;
      const listed = new Set(node.peers);
      const missing = [...ids].filter((id) => id !== node.id && !listed.has(id));
      const surplus = node.peers.filter((id) => id === node.id || !ids.has(id));
      if (missing.length === 0 && surplus.length === 0) return [];
      return [`${node.id} is missing [${missing.join(' ')}] and wrongly lists [${surplus.join(' ')}]`];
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
  const { members } = node.core.cluster;
  const live = members.live();
  if (node.isTransient) return live.length === 0;
  return live.length === ids.size - 1 && live.every(({ id }) => id !== node.id && ids.has(id));
}

/** The inputs that determine a node's idle request rate. */
interface IdleCluster {
  /** Number of running members. */
  readonly nodes: number;
  /** How many of the running members are upstream nodes. */
  readonly upstream: number;
  /** Number of processes that have exited. */
  readonly gone: number;
  readonly seeds: number;
  /** True if storage limits may keep the replicas from becoming equal. */
  readonly differing?: boolean;
  readonly pingIntervalMs: number;
  readonly syncIntervalMs: number;
}

/** Number of extra syncs after a membership update. They follow at 1, 3, 7 and 15 s. */
const HURRIED_SYNCS = 4;

/** Maximum retries of an unresponsive seed per sync interval. The backoff doubles from 0.5 s to 4 s. */
const SEED_ROUNDS_PER_INTERVAL = 18;
/** An isolated node retries its seeds as often as every 0.25 s. */
const LONE_ROUNDS_PER_INTERVAL = 120;

/** A dead node that a peer mentions is probed at most once every ten seconds. */
const MENTIONS_PER_INTERVAL = 4;

/**
 * Maximum number of anti-entropy sessions between replicas that can't become equal. They run one session per second for
 * 15 s, and back off after 15 more futile attempts.
 */
const VAIN_SESSIONS = 15 + 19;
const REQUESTS_OF_A_SESSION = 4;

/**
 * The longest time that a request can spend on the network. An older request must have been waiting in the receiving
 * machine's queue.
 */
const LONGEST_WAY_MS = 10_000;

/**
 * Returns the maximum number of requests that an idle repram-node process may send in `windowMs`:
 *
 * - Probes: one live member and one dead member per period.
 * - Topology: one sync per interval plus the extra ones after an update, each of which may trigger one sync in return.
 *   On average a node receives as many as it sends. A single node can exceed the average, so the limit is doubled.
 * - Upstream nodes: a separate PONG request for each ping, an introduction, and an answer with one SYNC per node. Each
 *   happens at most once per interval and peer.
 * - Retries of unresponsive seeds, and probes of dead nodes that peers mention.
 * - Anti-entropy sessions between replicas that can't become equal. Sessions between equal replicas fit into the slack
 *   of the other terms.
 */
function idleRequests(cluster: IdleCluster, windowMs: number): number {
  const { nodes, upstream, gone, seeds, pingIntervalMs, syncIntervalMs } = cluster;
  const intervals = Math.ceil(windowMs / syncIntervalMs) + 1;
  const probes = 2 * (Math.ceil(windowMs / pingIntervalMs) + 1);
  const syncs = 2 * 2 * (intervals + HURRIED_SYNCS);
  const answersToUpstream = upstream * intervals * (nodes + 1);
  const toUpstream = 3 * upstream * intervals;
  const rounds = nodes === 1 ? LONE_ROUNDS_PER_INTERVAL : SEED_ROUNDS_PER_INTERVAL;
  const searches = 2 * seeds * rounds * intervals;
  const doubts = gone * MENTIONS_PER_INTERVAL * intervals;
  const sessions = cluster.differing ? VAIN_SESSIONS * REQUESTS_OF_A_SESSION : 0;
  return probes + syncs + answersToUpstream + toUpstream + searches + doubts + sessions;
}

/**
 * Counts the requests that each repram-node process sends while the world is idle, and checks them against
 * `idleRequests`.
 */
export class IdleWatch implements WorldObserver {
  readonly #world: World;
  readonly #cast: Cast;
  readonly #sent = new Map<SimHost, number>();
  /** Nodes that are still working through a backlog of old requests. */
  readonly #busy = new Set<SimHost>();

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  begin(): void {
    this.#sent.clear();
    this.#busy.clear();
  }

  taken(exchange: RequestInTransit, by: Machine): void {
    const isBacklog = this.#world.clock.monotonicMs() - exchange.sentMs > LONGEST_WAY_MS;
    const host = isBacklog ? this.#cast.at(by) : undefined;
    if (host !== undefined) this.#busy.add(host);
  }

  sent(exchange: RequestInTransit): void {
    const host = this.#cast.at(exchange.from);
    if (host !== undefined) this.#sent.set(host, (this.#sent.get(host) ?? 0) + 1);
  }

  /** Call this `windowMs` after `begin`. */
  end(windowMs: number): void {
    const { hosts, everyHost, nodes } = this.#world;
    for (const node of nodes) {
      const differing = nodes.some(({ config }) => config.maxStorageBytes > 0);
      const bound = idleRequests({ ...clusterOf(node, hosts, everyHost), differing }, windowMs);
      const sent = this.#sent.get(node) ?? 0;
      if (sent <= bound || this.#busy.has(node)) continue;
      const detail = `${node.id} sent ${sent} requests in ${windowMs} ms at rest (limit ${bound})`;
      this.#world.violated(INVARIANTS.idle, detail);
    }
  }
}

function clusterOf({ config }: SimNode, hosts: readonly SimHost[], everyHost: readonly SimHost[]): IdleCluster {
  return {
    nodes: hosts.filter((host) => !isTransient(host)).length,
    upstream: hosts.filter(({ kind }) => kind === 'upstream').length,
    gone: everyHost.length - hosts.length,
    seeds: config.peers.length,
    pingIntervalMs: config.pingIntervalMs,
    syncIntervalMs: config.syncIntervalMs,
  };
}

export interface AtRestOptions {
  /**
   * What to check about an enclave's replicas:
   *
   * - `equal` (default): all replicas have the same version of every key.
   * - `complete`: in addition, no acknowledged write is missing or replaced by an older one. This holds only if no
   *   quorum lost its data.
   * - `unclaimed`: replicas are not compared.
   */
  readonly replicas?: 'equal' | 'complete' | 'unclaimed';
  /** How long member tables may take to converge. Defaults to `convergenceBoundOf`. */
  readonly withinMs?: number;
  /**
   * How long replicas may take to become equal after the member tables have converged. Defaults to `EQUAL_WITHIN_MS`.
   */
  readonly equalWithinMs?: number;
}

/** By default, replicas get one repair interval to become equal. */
export const EQUAL_WITHIN_MS = 10_000;

/** Interval between comparisons while waiting for replicas to become equal. */
const LOOK_MS = 250;

/** Measurements taken while a world came to rest. Times are in virtual milliseconds. */
export interface AtRestReport {
  /** Time until every node listed exactly the running members, counted from the call to `atRest`. */
  readonly convergedAfterMs: number;
  /** Time until every transient was attached, counted from the call to `atRest`. */
  readonly attachedAfterMs: number;
  /** Time spent waiting for the replicas to become equal, or 0 if they weren't compared. */
  readonly equalAfterMs: number;
  /** Time spent waiting for pending writes and messages to finish. */
  readonly quietAfterMs: number;
  /** Measured at rest. Includes both requests and responses. */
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
 * How long a write can stay active beyond its timeout. It may first have to wait for the seeds, and may then be
 * forwarded.
 */
const WRITE_GRACE_MS = 7000;

/** The longest time that a message can be in transit. */
const LONGEST_TRANSIT_MS = 60_000;

/** How long the idle request rate is measured. */
const IDLE_WINDOW_MS = 30_000;

/**
 * Waits for member tables to converge and writes to finish, measures the idle traffic, then runs each invariant's final
 * check.
 */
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
  // Even at rest, a queue writes to its log when it forgets a finished task. Such a write may be on its way.
  if (areEqual && differOnlyInQueues(world, ledger)) await world.run(LOOK_MS);
  for (const invariant of invariants) invariant.rest?.();
  if (areEqual) checkReplicas(world, ledger);
  history.judge(replicas === 'complete');
  await world.run(0);
  await checkReconciled(world);
  return report;
}

async function converge(world: World, convergence: Convergence, withinMs: number): Promise<number> {
  const beganMs = world.elapsedMs;
  if (!(await world.runUntil(() => convergence.isReached, withinMs))) {
    world.violated(INVARIANTS.convergence, `not converged after ${withinMs} ms: ${convergence.describe()}`);
    await world.run(0);
  }
  return world.elapsedMs - beganMs;
}

async function equalise(world: World, ledger: Ledger, withinMs: number): Promise<number> {
  const beganMs = world.elapsedMs;
  let difference = firstDifference(world, ledger);
  while (difference !== undefined) {
    if (world.elapsedMs - beganMs >= withinMs) {
      world.violated(difference.invariant, `still different after ${withinMs} ms: ${difference.detail}`);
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
  // Upstream nodes may never stop sending.
  const becomesQuiet = world.hosts.length === world.nodes.length;
  const isQuiet = await world.runUntil(() => world.network.inTransit === 0, LONGEST_TRANSIT_MS);
  if (becomesQuiet && !isQuiet) {
    world.violated(INVARIANTS.idle, `${world.network.inTransit} messages are still in transit`);
    await world.run(0);
  }
  return world.elapsedMs - beganMs;
}

/**
 * Converged tables must stay unchanged. The exception is a cluster with upstream nodes, which keep announcing dead
 * members.
 */
async function idle(world: World, { convergence, idle: watch }: RestParts): Promise<void> {
  const isSteady = convergence.isReached && world.hosts.length === world.nodes.length;
  watch.begin();
  const hasChanged = await world.runUntil(() => isSteady && !convergence.isReached, IDLE_WINDOW_MS);
  watch.end(IDLE_WINDOW_MS);
  if (hasChanged) world.violated(INVARIANTS.stability, convergence.describe());
}
