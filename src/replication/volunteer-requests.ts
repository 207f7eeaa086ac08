import { type Entry, NO_BYTES } from '../basics/entry.js';
import {
  compareVersions,
  DELETED,
  isDeletion,
  isLasting,
  type Version,
  writeIdOf,
  writerOf,
} from '../basics/version.js';
import { isLive } from '../gossip/peers/member.js';
import type { Peers } from '../gossip/peers/peers.js';
import { whyBehind } from '../gossip/state/node-state.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import type { Store } from '../ports/store.js';
import { MAX_HOLD_S } from '../wire/conditional-change.js';
import { latestInRequest } from '../wire/latest-time.js';
import type { PutMessage } from '../wire/message.js';
import type { ReplicaReply, ReplicaRequest } from '../wire/requests.js';
import { type StepResult, TRANSIT_MS, type VoteStep } from '../wire/votes.js';
import type { Repair } from './repair/repair.js';
import type { TtlLimits } from './ttl-limits.js';

export type LaterReply = ReplicaReply | Promise<ReplicaReply>;

/** The part of `ListChanger` that raises the voter list's TTL limit for a node that may not change the list. */
export interface LimitRaiser {
  receiveWish(question: ReplicaRequest<'succeed'>, maxSeconds: number): Promise<ReplicaReply<'succeed'>>;
}

/** A volunteer or an attached node. */
export interface Requester {
  /** The client address that the request came from. */
  readonly address: string;
  /** Whether it has a say in the voter list. */
  readonly mayVote: boolean;
}

const FULL: StepResult = { kind: 'full' };

interface VolunteerParts {
  readonly peers: Peers;
  readonly repair: Pick<Repair, 'hasAskedRootsFor'>;
  readonly raiser: LimitRaiser;
  readonly ttl: TtlLimits;
}

/**
 * Limits the writes and replica requests of volunteers and attached nodes to what a client could do. They may propose
 * values, but can't change the voter list, move the clock, or use more of a root's storage than a client.
 */
export class VolunteerRequests {
  readonly #clock: ClusterClock;
  readonly #store: Store;
  readonly #parts: VolunteerParts;

  constructor(ports: Pick<ClusterPorts, 'clock' | 'store'>, parts: VolunteerParts) {
    this.#clock = ports.clock;
    this.#store = ports.store;
    this.#parts = parts;
  }

  /** Whether the store would take this value from a client at `address`. */
  hasRoomFor(address: string, key: string, value: Uint8Array): boolean {
    return !this.#limitsRoom || this.#store.admitsFrom(address, key, value.byteLength);
  }

  /**
   * Whether to store a write from `from`. A write that the store already has takes no room, and isn't charged to its
   * sender.
   */
  takesPut(address: string, put: PutMessage, from: string): boolean {
    const version = writeIdOf(put)?.version;
    if (!this.#limitsRoom || this.#knows(put.key, version)) return true;
    // A member may be forwarding the write of an attached node.
    const isWhole =
      !version || this.#isWhole(version, writerOf(version) === from || !this.#isMember(writerOf(version)));
    return isWhole && this.hasRoomFor(address, put.key, put.data);
  }

  /** The other roots store whatever a root forwards, so it forwards only the sender's own writes. */
  mayForward(put: PutMessage, from: string, isAttached = false): boolean {
    const version = writeIdOf(put)?.version;
    if (version === undefined || !this.#runsEnclave) return true;
    const isOwn = writerOf(version) === from && !(isAttached && this.#isMember(from));
    return !this.isBehind && (isDeletion(version) || isOwn);
  }

  /** A volunteer that has left or died may return as an attached node. */
  #isMember(id: string): boolean {
    const { members, self } = this.#parts.peers;
    const member = members.get(id);
    return id === self.id || (member !== undefined && isLive(member)) || members.rootAddressOf(id) !== undefined;
  }

  /** True for a root that may lack earlier writes. It can't tell a new write from a shortened copy of those. */
  get isBehind(): boolean {
    return this.#runsEnclave && whyBehind(this.#parts.peers.state.now) !== undefined;
  }

  /** True for a root that is still starting. It would drop an attached node's writes, so it accepts no such node. */
  get isCatchingUp(): boolean {
    return this.#runsEnclave && !this.#parts.peers.state.now.hasCaughtUp;
  }

  /** Whether this node is one of the roots that run its enclave. */
  get #runsEnclave(): boolean {
    const { members, self } = this.#parts.peers;
    return members.roots.includesSelf && members.roots.run(self.enclave);
  }

  /**
   * Whether to trust the TTL of a version that this node lacks. The sender may have shortened another node's TTL.
   * So a root accepts such a copy only if the other roots have none.
   */
  #isWhole(version: Version, isOwn: boolean): boolean {
    return !this.#runsEnclave || (!this.isBehind && (isOwn || this.#parts.repair.hasAskedRootsFor(version)));
  }

  #knows(key: string, version: Version | undefined): boolean {
    const known = version && this.#store.lastVersion(key);
    return version !== undefined && known !== undefined && compareVersions(known, version) >= 0;
  }

  /** Passes the allowed part of a member's request to `answer`. Returns `early` if it has a time from the future. */
  receive(
    request: ReplicaRequest,
    sender: Requester,
    answer: (request: ReplicaRequest) => LaterReply,
  ): LaterReply | 'early' {
    const allowed = this.#allowedOf(request, sender);
    if (allowed === 'early') return allowed;
    if (allowed === undefined) return { op: 'learn' };
    if (allowed.op === 'vote') return this.#vote(allowed, sender, answer);
    const isWish = allowed.op === 'succeed' && !sender.mayVote;
    return isWish ? this.#parts.raiser.receiveWish(allowed, this.#parts.ttl.copySeconds) : answer(allowed);
  }

  /** Returns the allowed part of an attached node's request, if any. */
  ofAttached(request: ReplicaRequest, address: string): ReplicaRequest | undefined {
    const allowed = this.#allowedOf(request, { address, mayVote: !this.#parts.peers.members.roots.isOpen });
    return allowed === 'early' ? undefined : allowed;
  }

  #allowedOf(request: ReplicaRequest, sender: Requester): ReplicaRequest | 'early' | undefined {
    if (!this.#parts.peers.filter.admitsTime(latestInRequest(request))) return 'early';
    if (request.op === 'job') return this.#limitsRoom ? { ...request, source: sender.address } : request;
    if (request.op === 'give') return this.#give(request, sender);
    if (sender.mayVote) return request;
    if (request.op === 'pull' || request.op === 'fetch') return { ...request, isBulk: undefined };
    if (request.op !== 'voters') return request.op === 'learn' || request.op === 'purge' ? undefined : request;
    const { from, enclave, sentMs, clusterMs } = request;
    return { op: 'voters', gone: [], from, enclave, sentMs, clusterMs };
  }

  get #limitsRoom(): boolean {
    return this.#parts.peers.members.roots.includesSelf || this.#store.hasFairShare;
  }

  #give(request: ReplicaRequest<'give'>, sender: Requester): ReplicaRequest<'give'> {
    const entries = request.entries.filter((entry) => this.#takes(entry, request, sender));
    const expired = request.expired?.filter(({ version }) => this.#mayCopy(version, request, sender));
    return { ...request, entries, ...(expired && { expired }) };
  }

  #takes(entry: Entry, request: ReplicaRequest, sender: Requester): boolean {
    const { key, bytes, version, createdMs } = entry;
    const { members, filter } = this.#parts.peers;
    if (members.roots.isOpen && (createdMs > this.#clock.nowMs() + TRANSIT_MS || !filter.admitsTime(version.ms)))
      return false;
    if (!this.#limitsRoom || this.#knows(key, version)) return true;
    return this.#mayCopy(version, request, sender) && this.hasRoomFor(sender.address, key, bytes);
  }

  #mayCopy(version: Version, { from, instance }: ReplicaRequest, { mayVote }: Requester): boolean {
    return (
      mayVote || this.#isWhole(version, writerOf(version) === from || version.origin.startsWith(DELETED + instance))
    );
  }

  #vote(
    request: ReplicaRequest<'vote'>,
    { address, mayVote }: Requester,
    answer: (request: ReplicaRequest) => LaterReply,
  ): LaterReply {
    const { steps } = request;
    if (this.#parts.peers.members.roots.includesSelf && steps.some((step) => this.#outlivesLimit(step)))
      return { op: 'vote' };
    // Only voters send commits, which are stored without a vote.
    if (!mayVote && this.#runsEnclave && steps.some(({ kind }) => kind === 'commit')) return { op: 'vote' };
    const fits = steps.map(({ key, decided }) => {
      const bytes = decided?.bytes ?? (decided && isLasting(decided.version) ? NO_BYTES : undefined);
      return !bytes || this.hasRoomFor(address, key, bytes);
    });
    if (!fits.includes(false)) return answer(request);
    const complete = (reply: ReplicaReply): ReplicaReply => {
      const others = reply.op === 'vote' ? reply.results?.values() : undefined;
      return others ? { op: 'vote', results: fits.map((does) => (does && others.next().value) || FULL) } : reply;
    };
    const reply = answer({ ...request, steps: steps.filter((_, at) => fits[at]) });
    return reply instanceof Promise ? reply.then(complete) : complete(reply);
  }

  /** A register would keep such a value, or its key, for longer than any client can ask for. */
  #outlivesLimit({ decided, fenceMs = 0 }: VoteStep): boolean {
    const nowMs = this.#clock.nowMs() + MAX_DRIFT_MS;
    if (fenceMs > nowMs + Math.min(this.#parts.ttl.copySeconds, MAX_HOLD_S) * 1000) return true;
    if (decided === undefined) return false;
    return (
      decided.expiresAtMs > nowMs + decided.ttlSeconds * 1000 ||
      Math.max(decided.expiresAtMs, decided.untilMs) > nowMs + this.#parts.ttl.copySeconds * 1000
    );
  }
}

/** Each hop adds its transit time to an expiry, and a proposer adds its timeout. */
const MAX_DRIFT_MS = 60_000;
