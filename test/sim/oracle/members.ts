import { formatHostPort } from '../../../src/basics/address.js';
import { isLive, type Member, type MemberEvent } from '../../../src/gossip/peers/member.js';
import { MAX_MEMBERS } from '../../../src/gossip/peers/member-table.js';
import { REMOVAL_MEMORY_MS } from '../../../src/gossip/peers/tombstones.js';
import type { Tombstone } from '../../../src/wire/message.js';
import type { HostAnswer, Machine } from '../world/links.js';
import type { Post, PostResult, RequestInTransit } from '../world/network.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import { INVARIANTS, type Invariant } from './invariant.js';
import { type Cast, isOurs, PerNode } from './ledger.js';
import { readMessage, readReply, type WireMessage } from './wire.js';

/** Nodes remember dead members for a day. After that, any report about such a member counts as new. */
const REMEMBERED_MS = 24 * 60 * 60 * 1000;

const NEVER = Number.NEGATIVE_INFINITY;

/** One process's history with another node. Times are in world time. */
interface Past {
  incarnation: number;
  seenMs: number;
  heardMs: number;
  evictedMs: number;
}

const UNKNOWN: Readonly<Past> = {
  incarnation: NEVER,
  seenMs: NEVER,
  heardMs: NEVER,
  evictedMs: NEVER,
};

/**
 * Checks each member table against the messages that its process received. Incarnations never decrease, and a node
 * never lists itself. An evicted member may return only if it has a higher incarnation, or if it has sent a message and
 * answered a request.
 */
export class TableKeepsItsRules implements Invariant {
  readonly #world: World;
  readonly #cast: Cast;
  /** Keyed by process, then by member id. Bounded by the number of ids in the run. */
  readonly #pasts = new PerNode<string, Past>();
  /** When each address last answered a request, by process. Bounded by the number of machines in the run. */
  readonly #answeredMs = new PerNode<string, number>();

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  taken(exchange: RequestInTransit, by: Machine, answer: HostAnswer): void {
    const node = this.#cast.at(by);
    if (!isOurs(node) || answer.status !== 200) return;
    const message = readMessage(exchange.request.body);
    if (message === undefined) return;
    this.#past(node, message.from).heardMs = this.#world.elapsedMs;
  }

  settled({ process, to, type }: Post, result: PostResult): void {
    const node = this.#cast.of(process);
    if (!isOurs(node) || !('answer' in result) || result.answer.status !== 200) return;
    this.#answeredMs.of(node).set(formatHostPort(to), this.#world.elapsedMs);
    const answerer = this.#cast.lastAt(this.#world.network.machineAt(to));
    if (answerer !== undefined) this.#past(node, answerer.id).heardMs = this.#world.elapsedMs;
    if (type !== 'PING' && type !== 'PUT' && type !== 'PUTS') return;
    const reply = readReply(result.answer);
    if (reply !== undefined) this.#past(node, reply.from).heardMs = this.#world.elapsedMs;
  }

  memberChanged(node: SimNode, { kind, member }: MemberEvent): void {
    if (member.id === node.id) this.#listsItself(node);
    const past = this.#past(node, member.id);
    const isLater = this.#checkIncarnation(node, member, past);
    if (kind === 'evicted') past.evictedMs = this.#world.elapsedMs;
    if (kind === 'returned' && !isLater) this.#checkRevival(node, member, past);
  }

  scan(): void {
    for (const node of this.#world.nodes) {
      if (node.core.cluster.members.get(node.id) !== undefined) this.#listsItself(node);
    }
  }

  /** Returns true if the incarnation is higher than the last known one. */
  #checkIncarnation(node: SimNode, member: Member, past: Past): boolean {
    const incarnation = member.extension?.incarnation ?? NEVER;
    const known = past.incarnation;
    const isForgotten = this.#world.elapsedMs - past.seenMs >= REMEMBERED_MS || this.#isFull(node);
    past.seenMs = this.#world.elapsedMs;
    past.incarnation = incarnation;
    if (incarnation < known && !isForgotten) {
      this.#world.violated(
        INVARIANTS.incarnations,
        `${node.id} lowered the incarnation of ${member.id} from ${known} to ${incarnation}`,
      );
    }
    return incarnation > known;
  }

  #isFull(node: SimNode): boolean {
    return [...node.core.cluster.members.all()].length >= MAX_MEMBERS;
  }

  #checkRevival(node: SimNode, member: Member, { heardMs, evictedMs }: Past): void {
    const answeredMs = this.#answeredMs.of(node).get(formatHostPort(member.address)) ?? NEVER;
    if (Math.min(heardMs, answeredMs) >= evictedMs) return;
    const detail =
      `${node.id} evicted ${member.id} at ${evictedMs.toFixed(0)} ms and lists it again, although it was last heard from at ` +
      `${heardMs.toFixed(0)} ms and last answered at ${answeredMs.toFixed(0)} ms`;
    this.#world.violated(INVARIANTS.revival, detail);
  }

  #listsItself(node: SimNode): void {
    this.#world.violated(INVARIANTS.selfListing, `${node.id} is in its own member table`);
  }

  #past(node: SimNode, id: string): Past {
    return this.#pasts.get(node, id, () => ({ ...UNKNOWN }));
  }
}

/** What one process knows about another node's goodbyes. */
interface Goodbyes {
  /** The highest incarnation for which the process received a goodbye. */
  told: number;
  /**
   * The incarnation and instance whose goodbye was accepted. Two processes can share an incarnation (see `raiseAbove`).
   */
  believed: number;
  instance: string | undefined;
}

/**
 * Records that `node` marked member `id` as having left gracefully. `known` is the incarnation that `node` listed for
 * that member.
 */
interface DepartedNode {
  readonly node: SimNode;
  readonly id: string;
  readonly known: number;
}

/**
 * Checks that a node is marked as having said goodbye only if it did, and that it doesn't return with the same
 * incarnation.
 */
export class GoodbyesAreBelieved implements Invariant {
  readonly #world: World;
  readonly #cast: Cast;
  /** Keyed by process, then by member id. Bounded by the number of ids in the run. */
  readonly #goodbyes = new PerNode<string, Goodbyes>();
  /**
   * Departures in the current step. They are checked at its end, because the goodbye may be observed after its effect.
   */
  #departures: DepartedNode[] = [];

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  taken(exchange: RequestInTransit, by: Machine, answer: HostAnswer): void {
    const node = this.#cast.at(by);
    if (isOurs(node) && answer.status === 200) this.#tell(node, readMessage(exchange.request.body));
  }

  settled({ process }: Post, result: PostResult): void {
    const node = this.#cast.of(process);
    if (isOurs(node) && 'answer' in result) this.#tell(node, readReply(result.answer));
  }

  memberChanged(node: SimNode, { kind, member, previous }: MemberEvent): void {
    const goodbyes = this.#of(node, member.id);
    const { extension } = member;
    if (kind === 'left' && member.saidGoodbye) {
      goodbyes.believed = extension?.incarnation ?? NEVER;
      goodbyes.instance = extension?.instance;
      this.#departures.push({ node, id: member.id, known: previous?.extension?.incarnation ?? NEVER });
    }
    if (kind !== 'returned' && (kind !== 'joined' || previous === undefined)) return;
    // Upstream nodes never say goodbye.
    if (extension === undefined || extension.incarnation > goodbyes.believed) return;
    if (extension.incarnation === goodbyes.believed && extension.instance !== goodbyes.instance) return;
    const detail = `${node.id} lists ${member.id} again with incarnation ${extension.incarnation}, which already said goodbye`;
    this.#world.violated(INVARIANTS.goodbyes, detail);
  }

  stepped(): void {
    const departures = this.#departures;
    if (departures.length === 0) return;
    this.#departures = [];
    for (const { node, id, known } of departures) {
      const { told } = this.#of(node, id);
      // The goodbye may have a higher incarnation if the member refuted a suspicion just before it left.
      if (told >= known) continue;
      const detail = `${node.id} applied a goodbye from incarnation ${told} of ${id} to incarnation ${known}`;
      this.#world.violated(INVARIANTS.goodbyes, detail);
    }
  }

  #tell(node: SimNode, message: WireMessage | undefined): void {
    if (message === undefined) return;
    const said = message.type === 'LEAVE' ? [{ id: message.from, incarnation: message.incarnation ?? NEVER }] : [];
    for (const { id, incarnation } of [...said, ...message.gone]) {
      const goodbyes = this.#of(node, id);
      goodbyes.told = Math.max(goodbyes.told, incarnation);
    }
  }

  #of(node: SimNode, id: string): Goodbyes {
    return this.#goodbyes.get(node, id, () => ({ told: NEVER, believed: NEVER, instance: undefined }));
  }
}

/** Number of topology sync intervals that a removal may take to spread to every reachable node. */
const SPREAD_INTERVALS = 2;

/**
 * Checks that no node lists a removed member before its tombstone expires. A new process with a higher incarnation is
 * exempt. Nodes get a grace period to learn of the removal, which restarts when a node starts or becomes reachable
 * again.
 */
export class RemovedStayAway implements Invariant {
  readonly #world: World;
  readonly #cast: Cast;
  /** Keyed by member id. Bounded by the number of removals in the run. */
  readonly #removals = new Map<string, { readonly tombstone: Tombstone; readonly sinceMs: number }>();

  /** World time at which an isolated node became reachable again. Bounded by the number of nodes in the run. */
  readonly #reachedMs = new Map<SimNode, number>();

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  /** Marks a node as unreachable until `reached` is called. */
  cutOff(node: SimNode): void {
    this.#reachedMs.set(node, Number.POSITIVE_INFINITY);
  }

  reached(node: SimNode): void {
    this.#reachedMs.set(node, this.#world.elapsedMs);
  }

  removed(_: SimNode, tombstone: Tombstone): void {
    const known = this.#removals.get(tombstone.id)?.tombstone;
    if (known !== undefined && known.incarnation > tombstone.incarnation) return;
    this.#removals.set(tombstone.id, { tombstone, sinceMs: this.#world.elapsedMs });
  }

  memberChanged(node: SimNode, { member }: MemberEvent): void {
    this.#check(node, member);
  }

  scan(): void {
    for (const id of this.#removals.keys()) {
      for (const node of this.#world.nodes) {
        const member = node.core.cluster.members.get(id);
        if (member !== undefined) this.#check(node, member);
      }
    }
  }

  #check(node: SimNode, member: Member): void {
    const removal = this.#removals.get(member.id);
    if (removal === undefined || !isLive(member) || !isBarred(member, removal.tombstone)) return;
    if (this.#world.elapsedMs - removal.sinceMs >= REMOVAL_MEMORY_MS || this.#isExcused(node, removal.sinceMs)) return;
    const incarnation = member.extension?.incarnation ?? 'none';
    const detail = `${node.id} lists ${member.id} with incarnation ${incarnation}, although incarnation ${removal.tombstone.incarnation} was removed`;
    this.#world.violated(INVARIANTS.removals, detail);
  }

  #isExcused(node: SimNode, removedMs: number): boolean {
    const reachedMs = this.#reachedMs.get(node) ?? this.#cast.startedMs(node);
    return this.#world.elapsedMs - Math.max(removedMs, reachedMs) < SPREAD_INTERVALS * node.config.syncIntervalMs;
  }
}

/** Upstream nodes have no incarnation, so a real restart looks the same as an outdated announcement. */
function isBarred({ extension }: Member, { incarnation, instance }: Tombstone): boolean {
  return extension === undefined || extension.incarnation <= incarnation || extension.instance === instance;
}
