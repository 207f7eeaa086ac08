import { MAX_REPLICA_BYTES, MAX_REPLICA_VALUES } from '../../../src/basics/limits.js';
import { isLive, type MemberEvent } from '../../../src/gossip/peers/member.js';
import { randomInt } from '../../../src/ports/ports.js';
import { decodeCbor } from '../../../src/wire/cbor.js';
import { isJsonObject } from '../../../src/wire/fields.js';
import { writesIn } from '../oracle/wire.js';
import type { HostAnswer, Machine } from '../world/links.js';
import type { ExchangeResult, RequestInTransit } from '../world/network.js';
import type { SimNode } from '../world/node.js';
import type { WorldObserver } from '../world/observer.js';
import { World } from '../world/world.js';
import { PHASES_MS, standingCluster, startedCluster } from './detection.js';
import { joinFigures, type MeasuredFigures, type Measurement } from './results.js';

/** Counts which nodes list which others as live, starting when it is registered as an observer. */
export class Acquaintance implements WorldObserver {
  /** For each node, the number of nodes that list it. */
  readonly #listedBy = new Map<string, number>();
  readonly #listing = new Map<string, number>();
  #pairs = 0;

  /** Total number of live members listed, summed over all nodes. */
  get pairs(): number {
    return this.#pairs;
  }

  /** Returns how many nodes list `id`. */
  knownTo(id: string): number {
    return this.#listing.get(id) ?? 0;
  }

  /** Returns how many nodes `id` lists. */
  knows(id: string): number {
    return this.#listedBy.get(id) ?? 0;
  }

  memberChanged(node: SimNode, { member, previous }: MemberEvent): void {
    const change = Number(isLive(member)) - Number(previous !== undefined && isLive(previous));
    if (change === 0) return;
    this.#pairs += change;
    this.#listedBy.set(node.id, this.knows(node.id) + change);
    this.#listing.set(member.id, this.knownTo(member.id) + change);
  }
}

const LIMIT_MS = 600_000;

/** Starts all nodes at once and measures the time and messages until every node lists every other. */
export const START: Measurement = {
  name: 'start',
  seeds: (size) => (size <= 30 ? 10 : size <= 100 ? 5 : 1),
  take: async (size, seed) => {
    const world = new World(seed);
    const acquaintance = new Acquaintance();
    world.observe(acquaintance);
    startedCluster(world, size);
    const all = size * (size - 1);
    if (!(await world.runUntil(() => acquaintance.pairs === all, LIMIT_MS))) throw new Error('no cluster formed');
    return { allMs: [world.elapsedMs], messagesPerNode: [world.network.traffic.messages / size] };
  },
};

/** How long messages are counted after a join. By then topology sync is back to its normal rate. */
const AFTERMATH_MS = 60_000;

/** The extra messages of a join are counted only up to this cluster size. */
const AFTERMATH_UP_TO = 300;

/**
 * Adds one node to a standing cluster. Measures the time until the node and the members all list each other, and the
 * extra messages compared with an idle cluster.
 */
export const JOIN: Measurement = {
  name: 'join',
  seeds: (size) => (size <= 30 ? 10 : size <= 100 ? 2 : 1),
  take: async (size, seed) => {
    const world = new World(seed);
    const [first] = standingCluster(world, size);
    await world.run(PHASES_MS + 1000);
    const { traffic } = world.network;
    const isWatched = size <= AFTERMATH_UP_TO;
    const idleFrom = traffic.messages;
    if (isWatched) await world.run(AFTERMATH_MS);
    const idle = traffic.messages - idleFrom;
    const acquaintance = new Acquaintance();
    world.observe(acquaintance);
    const joinedMs = world.elapsedMs;
    const joinedAt = traffic.messages;
    const joiner = world.startNode({ id: 'joiner', seeds: first === undefined ? [] : [first.address] });
    const within = async (isSo: () => boolean): Promise<number> => {
      if (!(await world.runUntil(isSo, LIMIT_MS))) throw new Error('the node did not become a member');
      return world.elapsedMs - joinedMs;
    };
    const knowsAllMs = await within(() => acquaintance.knows(joiner.id) === size);
    const knownToAllMs = await within(() => acquaintance.knownTo(joiner.id) === size);
    if (!isWatched) return { knowsAllMs: [knowsAllMs], knownToAllMs: [knownToAllMs] };
    await world.run(AFTERMATH_MS - (world.elapsedMs - joinedMs));
    const messages = traffic.messages - joinedAt - idle;
    return { knowsAllMs: [knowsAllMs], knownToAllMs: [knownToAllMs], messages: [messages] };
  },
};

/**
 * HTTP overhead per message: the start line and headers that repram-node sends to an address such as 10.0.0.1:8080,
 * without a cluster secret.
 */
const REQUEST_HEAD_BYTES = 134;
const ANSWER_HEAD_BYTES = 330;

/** Returns the HTTP overhead of `requests` requests and their responses. */
export function headBytes(requests: number): number {
  return requests * (REQUEST_HEAD_BYTES + ANSWER_HEAD_BYTES);
}

/** Counts the bytes into and out of each machine, including HTTP headers. */
class Flow implements WorldObserver {
  /** Bytes received by each machine. */
  readonly #in = new Map<Machine, number>();
  readonly #out = new Map<Machine, number>();

  sent({ from, request }: RequestInTransit): void {
    add(this.#out, from, REQUEST_HEAD_BYTES + request.body.byteLength);
  }

  taken({ request }: RequestInTransit, by: Machine, answer: HostAnswer): void {
    add(this.#in, by, REQUEST_HEAD_BYTES + request.body.byteLength);
    add(this.#out, by, ANSWER_HEAD_BYTES + answer.body.byteLength);
  }

  concluded({ from }: RequestInTransit, result: ExchangeResult): void {
    if ('answer' in result) add(this.#in, from, ANSWER_HEAD_BYTES + result.answer.body.byteLength);
  }

  into(machine: Machine): number {
    return this.#in.get(machine) ?? 0;
  }

  outOf(machine: Machine): number {
    return this.#out.get(machine) ?? 0;
  }
}

function add(sums: Map<Machine, number>, machine: Machine, bytes: number): void {
  sums.set(machine, (sums.get(machine) ?? 0) + bytes);
}

/** One topology sync interval. An idle node's activity repeats with this period. */
const WINDOW_MS = 30_000;
const WINDOW_SECONDS = WINDOW_MS / 1000;

/** Traffic in an idle cluster. `in` and `out` have one value per node. */
export const IDLE: Measurement = {
  name: 'idle',
  seeds: (size) => (size <= 30 ? 5 : size <= 100 ? 3 : 1),
  take: async (size, seed) => {
    const world = new World(seed);
    const nodes = standingCluster(world, size);
    // Each node announces itself at startup and the others forward the announcement. Wait for that traffic to die down.
    await world.run(2 * PHASES_MS);
    let requests = 0;
    const flow = new Flow();
    world.observe({ sent: () => requests++ });
    world.observe(flow);
    const before = { ...world.network.traffic };
    await world.run(WINDOW_MS);
    const { messages, bytes } = world.network.traffic;
    const nodeSeconds = size * WINDOW_SECONDS;
    return {
      messages: [(messages - before.messages) / nodeSeconds],
      requests: [requests / nodeSeconds],
      bytes: [(bytes - before.bytes) / nodeSeconds],
      in: nodes.map(({ machine }) => flow.into(machine) / WINDOW_SECONDS),
      out: nodes.map(({ machine }) => flow.outOf(machine) / WINDOW_SECONDS),
    };
  },
};

/** How long a write is observed. Without message loss, all its traffic is over within a second. */
const SPREAD_MS = 1000;
const LOSSY_SPREAD_MS = 15_000;
const TTL_SECONDS = 3600;
const VALUE_BYTES = 256;

/** Message types that carry or acknowledge writes. */
const CARRIERS: ReadonlySet<string> = new Set(['PUT', 'PUTS', 'ACK', 'REPLICA']);

function entriesIn(body: Uint8Array): number {
  const message = decodeCbor(body, { maxBytes: MAX_REPLICA_BYTES, maxValues: MAX_REPLICA_VALUES });
  const entries = isJsonObject(message) ? message['entries'] : undefined;
  return Array.isArray(entries) ? entries.length : 0;
}

/** Tracks which nodes have stored the current key, and when. */
class Holders {
  /** World time at which each node stored the current key. Bounded by the number of nodes. */
  readonly #sinceMs = new Map<string, number>();
  readonly #world: World;
  /** Requests that carry writes, acknowledgements or entries, plus their responses. */
  messages = 0;
  /** Values carried in those messages. */
  values = 0;

  constructor(world: World) {
    this.#world = world;
    world.observe({
      sent: ({ type, request }) => this.#sent(type, request.body),
      taken: ({ type }, _by, answer) => this.#sent(type, answer.body),
      stored: (node) => this.#stored(node),
    });
  }

  get count(): number {
    return this.#sinceMs.size;
  }

  /** World time at which the last node stored the key. */
  get lastMs(): number {
    return Math.max(...this.#sinceMs.values());
  }

  clear(): void {
    this.#sinceMs.clear();
    this.messages = 0;
    this.values = 0;
  }

  #sent(type: string, body: Uint8Array): void {
    if (!CARRIERS.has(type)) return;
    this.messages++;
    this.values += type === 'REPLICA' ? entriesIn(body) : writesIn(body).length;
  }

  #stored({ id }: SimNode): void {
    if (!this.#sinceMs.has(id)) this.#sinceMs.set(id, this.#world.elapsedMs);
  }
}

/** Makes one write at a time on a random node. Measures the time and messages needed to reach every replica. */
const writing = (name: string, loss: number, watchedMs: number): Measurement => ({
  name,
  seeds: (size) => (size <= 100 ? 3 : size <= 300 ? 1 : 0),
  take: async (size, seed) => {
    const world = new World(seed);
    const nodes = standingCluster(world, size);
    const rng = world.fork('writes');
    await world.run(PHASES_MS);
    world.network.setBase({ loss });
    const holders = new Holders(world);
    const writes: MeasuredFigures[] = [];
    for (let count = 0; count < writesAt(size); count++) {
      holders.clear();
      const origin = nodes[randomInt(rng, size)] as SimNode;
      const { invokedMs } = world.clients.put(origin, `key-${count}`, TTL_SECONDS, VALUE_BYTES);
      await world.run(watchedMs);
      const tookMs = holders.lastMs - (invokedMs - world.trueMs + world.elapsedMs);
      const isEverywhere = holders.count === size;
      writes.push({
        allMs: isEverywhere ? [tookMs] : [],
        messages: [holders.messages],
        copies: [holders.values / (size - 1)],
        reached: [holders.count / size],
        everywhere: [Number(isEverywhere)],
      });
    }
    return joinFigures(writes);
  },
});

export const WRITE: Measurement = writing('write', 0, SPREAD_MS);

/** 20% of all messages are lost. */
export const LOSSY_WRITE: Measurement = writing('write-lossy', 0.2, LOSSY_SPREAD_MS);

function writesAt(size: number): number {
  return size <= 30 ? 50 : size <= 100 ? 20 : 5;
}
