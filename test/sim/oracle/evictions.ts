import { type HostPort, sameHostPort } from '../../../src/basics/address.js';
import { isGone, type MemberEvent, mayBeProcessOf } from '../../../src/gossip/peers/member.js';
import type { SimHost } from '../world/host.js';
import type { HostAnswer, Machine } from '../world/links.js';
import type { Post, PostResult, RequestInTransit } from '../world/network.js';
import type { SimNode } from '../world/node.js';
import type { World } from '../world/world.js';
import type { Invariant } from './invariant.js';
import { INVARIANTS } from './invariant.js';
import type { Cast } from './ledger.js';
import { isOurs, PerNode } from './ledger.js';
import { readMessage, readReply, type WireMessage } from './wire.js';

/**
 * An eviction needs evidence worth this many points. A refused probe is worth 1, and another node's report of the death
 * is worth 2.
 */
const STRIKES_TO_EVICT = 3;
const STRIKES_PER_DEAD_REPORT = 2;

/** Minimum number of periods without a sign of life before an unresponsive member may be evicted. */
const SILENT_PERIODS = 9;

/** Tolerance for floating-point error in sums of times. */
const ROUNDING_MS = 0.001;

/** Number of consecutive failed probes that evict a member that still sends messages but is unreachable. */
const UNREACHABLE_STRIKES = 30;

/** Maximum number of failures recorded per member. The earliest failures are enough to justify an eviction. */
const MAX_REMEMBERED = 128;

/** These statuses don't count as failed probes, because a busy peer is alive. */
const BUSY: ReadonlySet<number> = new Set([429, 503]);

/** The evidence that one process has against a member. Times are in world time. */
interface Evidence {
  /** Failed probes since the last answer. `isCertain` marks a refusal. At most `MAX_REMEMBERED` entries. */
  readonly failures: { readonly atMs: number; readonly isCertain: boolean }[];
  /** Nodes that reported the member dead since it was last considered alive. At most one entry per id. */
  readonly deaths: Set<string>;
  /** When the member last answered, or sent a message that counts as a sign of life (see `isSignOfLife`). */
  heardMs: number;
}

interface Eviction {
  readonly node: SimNode;
  readonly id: string;
  readonly evidence: Evidence;
  readonly atMs: number;
}

/**
 * Checks that a node evicts a member only on first-hand evidence. At least one probe must have failed since the member
 * last answered, and one of these must hold:
 *
 * - Three probes were refused, at least half a period apart.
 * - One probe was refused, and another node reported the member dead.
 * - The member has shown no sign of life for nine periods.
 * - `UNREACHABLE_STRIKES` probes failed in a row.
 *
 * The evidence comes from the messages that the process received and the results of its requests.
 */
export class EvictionTakesEvidence implements Invariant {
  readonly #world: World;
  readonly #cast: Cast;
  /** Keyed by process, then by member id. Bounded by the number of ids in the run. */
  readonly #evidence = new PerNode<string, Evidence>();

  /** Evictions in the current step. */
  readonly #evictions: Eviction[] = [];

  constructor(world: World, cast: Cast) {
    this.#world = world;
    this.#cast = cast;
  }

  taken(exchange: RequestInTransit, by: Machine, answer: HostAnswer): void {
    const node = this.#cast.at(by);
    const message = readMessage(exchange.request.body);
    if (!isOurs(node) || message === undefined || answer.status !== 200) return;
    this.#tookNews(node, message);
    const sender = this.#cast.at(exchange.from);
    // A late message may be from a previous process on that machine, which says nothing about the present one.
    if (sender?.id !== message.from || exchange.sentMs < this.#cast.startedMs(sender)) return;
    if (!isSignOfLife(node, sender, { ...message, type: exchange.type })) return;
    const evidence = this.#of(node, sender.id);
    evidence.heardMs = Math.max(evidence.heardMs, exchange.readMs ?? this.#world.elapsedMs);
  }

  settled(post: Post, result: PostResult): void {
    const { type, process, to, request } = post;
    const node = this.#cast.of(process);
    if (!isOurs(node)) return;
    const reply = 'answer' in result ? readReply(result.answer) : undefined;
    if (reply !== undefined) this.#tookNews(node, reply);
    const id = type === 'PING' ? readMessage(request.body)?.to : undefined;
    if (id === undefined) return;
    const evidence = this.#of(node, id);
    const isFailed = isFailure(result) || isFromOutsider(node, reply);
    if (isFailed || this.#wasGivenUp(post, result)) {
      const failure = { atMs: this.#world.elapsedMs, isCertain: isFailed && isCertain(result) };
      if (evidence.failures.length < MAX_REMEMBERED) evidence.failures.push(failure);
    } else if ('answer' in result && result.answer.status === 200) {
      this.#answered(node, id, to);
    }
  }

  #answered(node: SimNode, id: string, address: HostPort): void {
    const member = node.core.cluster.members.get(id);
    if (member === undefined || !sameHostPort(member.address, address)) return;
    const evidence = this.#of(node, id);
    evidence.failures.length = 0;
    evidence.heardMs = this.#world.elapsedMs;
  }

  memberChanged(node: SimNode, { kind, member }: MemberEvent): void {
    const evidence = this.#of(node, member.id);
    if (kind === 'evicted') {
      this.#evictions.push({ node, id: member.id, evidence, atMs: this.#world.elapsedMs });
    } else if (kind === 'returned' || kind === 'restarted' || kind === 'joined' || kind === 'moved') {
      evidence.failures.length = 0;
      if (kind !== 'moved') evidence.deaths.clear();
    }
  }

  /** Checks at the end of the step, because observers see an eviction before the message that caused it. */
  stepped(): void {
    for (const eviction of this.#evictions.splice(0)) {
      this.#check(eviction);
      eviction.evidence.failures.length = 0;
      eviction.evidence.deaths.clear();
    }
  }

  #check({ node, id, evidence, atMs }: Eviction): void {
    const { failures, deaths, heardMs } = evidence;
    const { pingIntervalMs } = node.config;
    const refusedMs = failures.filter(({ isCertain }) => isCertain).map((failure) => failure.atMs);
    const refusals = countedApart(refusedMs, pingIntervalMs / 2);
    const isRefused = refusals > 0 && refusals + STRIKES_PER_DEAD_REPORT * deaths.size >= STRIKES_TO_EVICT;
    const silentMs = atMs - heardMs;
    const isSilent = failures.length > 0 && silentMs + ROUNDING_MS >= SILENT_PERIODS * pingIntervalMs;
    if (isRefused || isSilent || failures.length >= UNREACHABLE_STRIKES) return;
    const detail =
      `${node.id} evicted ${id} ${silentMs.toFixed(0)} ms after its last sign of life; ${refusals} of ` +
      `${failures.length} failed probes counted as refusals; reported dead by [${[...deaths].join(' ')}]`;
    this.#world.violated(INVARIANTS.evidence, detail);
  }

  #tookNews(node: SimNode, { dead }: WireMessage): void {
    for (const { id, by } of dead) if (by !== node.id && by !== id) this.#of(node, id).deaths.add(by);
  }

  /**
   * Detects a probe that timed out but was reported as aborted. This happens if the probe's timer fires before the
   * request's timer: the member is evicted, which aborts all requests to it.
   */
  #wasGivenUp({ postedMs, request }: Post, result: PostResult): boolean {
    if ('answer' in result || result.failure.kind !== 'aborted') return false;
    return this.#world.elapsedMs - postedMs + ROUNDING_MS >= request.timeoutMs;
  }

  #of(node: SimNode, id: string): Evidence {
    return this.#evidence.get(node, id, () => ({
      failures: [],
      deaths: new Set(),
      heardMs: Number.NEGATIVE_INFINITY,
    }));
  }
}

/**
 * Returns true if a message proves to its receiver that the sender is alive. It doesn't in these cases:
 *
 * - The message is a write that requests no reply. Upstream nodes never request one, and their own writes look the same
 *   as forwarded writes, which may arrive after the origin has died.
 * - The sender is unknown to the receiver, or is gone. Nodes don't track such senders, because their number is
 *   unbounded.
 * - The receiver knows another process with the same id and a higher incarnation. That process may well be dead.
 * - A new process with the member's id sends updates or writes before it has introduced itself, or a join request that
 *   doesn't make it a member. That says nothing about the process that the receiver knows.
 * - A new process with the member's id is outside the cluster, and the receiver hasn't admitted it.
 */
function isSignOfLife(node: SimNode, sender: SimHost, { type, wantsReply }: WireMessage): boolean {
  if (type === 'PUT' && !wantsReply) return false;
  const member = node.core.cluster.members.get(sender.id);
  if (member === undefined || isGone(member)) return false;
  if (!isOurs(sender) || member.extension === undefined) return true;
  const { incarnation, instance, identity } = sender.self;
  const isOutsider = identity.id !== node.self.identity.id;
  if ((isOutsider || type === 'NEWS' || type === 'PUTS' || type === 'BOOTSTRAP') && !mayBeProcessOf(member, instance))
    return false;
  return instance === member.extension.instance || incarnation >= member.extension.incarnation;
}

/**
 * Returns true if the reply came from a new process that has the member's id but belongs to another cluster. In that
 * case the member itself is gone.
 */
function isFromOutsider(node: SimNode, reply: WireMessage | undefined): boolean {
  const author = reply?.node;
  if (author?.incarnation === undefined || author.clusterId === node.self.identity.id) return false;
  return author.instance !== node.core.cluster.members.get(author.id)?.extension?.instance;
}

/** Counts failures, skipping any that came less than `apartMs` after the last counted failure. */
function countedApart(failuresMs: readonly number[], apartMs: number): number {
  let lastMs = Number.NEGATIVE_INFINITY;
  return failuresMs.filter((atMs) => {
    const isCounted = atMs - lastMs >= apartMs;
    if (isCounted) lastMs = atMs;
    return isCounted;
  }).length;
}

/** A probe that the sender aborted or could not queue says nothing about the peer. */
function isFailure(result: PostResult): boolean {
  if ('answer' in result) return result.answer.status !== 200 && !BUSY.has(result.answer.status);
  return result.failure.kind !== 'aborted' && result.failure.kind !== 'overflow';
}

/** A refused connection or a rejected probe is a definite answer from that address. A timeout could have any cause. */
function isCertain(result: PostResult): boolean {
  return 'answer' in result || result.failure.kind !== 'timeout';
}
