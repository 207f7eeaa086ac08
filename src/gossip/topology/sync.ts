import { MAX_UPDATES } from '../../basics/limits.js';
import { ceilingMs } from '../../ports/backoff.js';
import { counters, type Ports, randomInt, sample, type Timer } from '../../ports/ports.js';
import type { MembershipUpdate, NodeInfo, SyncMessage } from '../../wire/message.js';
import type { Membership } from '../membership/membership.js';
import { isGone, isUpstream, type Member, type MemberEvent } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import { FULL_FAN_OUT } from '../peers/quorum.js';
import { UpstreamSync } from './upstream-sync.js';
import { View, type ViewAnswer } from './view.js';

/**
 * Delay between a new node's arrival and the next sync. The delay doubles with each sync, up to the regular interval.
 */
const FIRST_SYNC_MS = 1000;

/**
 * Members that are missing from a peer's reply get probed, up to this many. The limit matters when two clusters meet,
 * because all members are then missing.
 */
const MAX_DOUBTED = 8;

/**
 * Records when a message was last sent to a member. If the member's `arrival` counter has changed since then, it has
 * rejoined or restarted and may have lost the message.
 */
interface SyncSent {
  readonly atMs: number;
  readonly arrival: number;
}

type SyncMembership = Pick<Membership, 'detector' | 'updateReceiver' | 'operations'>;

/**
 * Exchanges member lists with peers. A node that introduces itself gets the list of known nodes in reply. A SYNC about
 * a third node is applied but not answered.
 *
 * A repram-node peer sends a digest of its member list. If the lists differ, the reply contains the differences, and
 * the replying node sends its own digest. An exchange is therefore one request each way.
 *
 * A new node may know other new nodes, for example when two groups meet. Syncs are therefore frequent after a node
 * joins and then back off.
 *
 * A reply makes the peer introduce itself, so two nodes could answer each other forever. To prevent that, each peer
 * gets at most one reply and one return request per interval.
 */
export class TopologySync {
  readonly #ports: Ports;
  readonly #peers: Peers;
  readonly #membership: SyncMembership;
  readonly #intervalMs: number;
  readonly #view: View;
  readonly #upstream: UpstreamSync;
  readonly #counters;
  /** When each peer was last answered. Bounded by the member table and pruned on every tick. */
  readonly #answered = new Map<string, SyncSent>();
  /** When each peer was last sent a sync request. Bounded by the member table and pruned on every tick. */
  readonly #asked = new Map<string, SyncSent>();
  /** Syncs since this node last hurried. Starts at infinity, which gives the full interval. */
  #syncs = Number.POSITIVE_INFINITY;
  #timer: Timer | undefined;
  /** When this node last introduced itself to each peer. Bounded by the member table and pruned on every tick. */
  readonly #introduced = new Map<string, SyncSent>();

  /** @param intervalMs maximum time between syncs, and minimum time between replies to the same peer */
  constructor(ports: Ports, peers: Peers, membership: SyncMembership, intervalMs: number) {
    this.#ports = ports;
    this.#peers = peers;
    this.#membership = membership;
    this.#intervalMs = intervalMs;
    this.#view = new View(ports.rng, peers.self, peers.members);
    this.#upstream = new UpstreamSync(ports.log, peers);
    this.#counters = counters(ports.metrics, {
      repram_syncs_suppressed_total: 'Repeated SYNC requests that were not answered.',
    });
    peers.members.subscribe((event) => this.#memberChanged(event));
  }

  start(): void {
    this.#timer ??= this.#schedule();
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #memberChanged({ kind, member: { id } }: MemberEvent): void {
    if (kind === 'joined' || kind === 'returned' || kind === 'evicted') this.#hurry();
    const member = kind === 'mute' ? this.#peers.members.get(id) : undefined;
    // A mute member may not know this node, so this node introduces itself.
    if (member !== undefined && this.#claim(this.#introduced, member)) this.#ask(member);
  }

  /**
   * Brings the next sync forward after a node has joined or died. About ten random nodes do this, or all nodes in a
   * small cluster.
   *
   * The join or death itself is already announced to everyone. The sync only has to find related changes and nodes that
   * missed the announcement. A few nodes are enough, because each change they find triggers ten more syncs.
   */
  #hurry(): void {
    if (this.#timer === undefined || this.#pauseMs <= FIRST_SYNC_MS) return;
    if (this.#ports.rng.next() * this.#peers.members.live().length >= FULL_FAN_OUT) return;
    this.#syncs = 0;
    this.#timer.cancel();
    this.#timer = this.#schedule();
  }

  /** Handles one SYNC. Returns the reply if the sender wants it in the response to its request. */
  receive(message: SyncMessage): ViewAnswer | undefined {
    const { members } = this.#peers;
    const direct = message.from === message.nodeInfo.id;
    if (direct || members.believes(message.from)) members.learn(message.nodeInfo, direct ? 'direct' : 'hearsay');
    members.heard(message.from);
    const member = members.get(message.from);
    if (!direct || member === undefined || isGone(member)) return undefined;
    return this.#answer(member, message);
  }

  /** The defaults are the hashes of empty lists. */
  #answer(member: Member, { wantsReply, digest = [0], tasks: operations = 0 }: SyncMessage): ViewAnswer | undefined {
    if (!this.#claim(this.#answered, member)) {
      this.#counters.repram_syncs_suppressed_total.inc();
      return undefined;
    }
    if (!wantsReply) {
      void this.#upstream.answer(member);
      return undefined;
    }
    const { nodes, updates } = this.#view.answer(member.id, digest);
    const answer = { nodes, updates: [...updates, ...this.#operationsFor(operations)].slice(0, MAX_UPDATES) };
    const isDifferent = nodes.length > 0 || answer.updates.length > 0;
    if (isDifferent && this.#claim(this.#asked, member)) this.#ask(member);
    return answer;
  }

  /**
   * Returns the operations to send to a peer. If the peer's operation hash differs from ours, returns all operations,
   * starting at a random one.
   */
  #operationsFor(theirs: number): readonly MembershipUpdate[] {
    const { operations } = this.#membership;
    if (theirs === operations.hash()) return [];
    const all = operations.all();
    const start = randomInt(this.#ports.rng, Math.max(1, all.length));
    return operations.updatesOf([...all.slice(start), ...all.slice(0, start)]);
  }

  /**
   * Introduces this node to a member and applies the reply. Removals are applied first, because they may block nodes
   * that the reply lists.
   */
  #ask(member: Member): void {
    if (isUpstream(member)) {
      void this.#upstream.ask(member);
      return;
    }
    const { sender, composer } = this.#peers;
    const digest = this.#view.digest();
    const { detector, operations, updateReceiver } = this.#membership;
    void sender.send(member, composer.ask(digest, operations.hash())).then((outcome) => {
      if (outcome.kind !== 'ok') return;
      if (outcome.updates !== undefined) updateReceiver.receive(outcome.updates);
      if (outcome.nodes === undefined) return;
      this.#learn(member.id, outcome.nodes);
      const missing = this.#view.missingIn(outcome.nodes, digest).filter((other) => this.#isOld(other));
      for (const { id } of sample(this.#ports.rng, missing, MAX_DOUBTED)) detector.hint(id);
    });
  }

  /** Whether every node has had time to learn about the member. */
  #isOld({ memberSinceMs }: Member): boolean {
    return this.#ports.clock.monotonicMs() - memberSinceMs >= this.#intervalMs;
  }

  /**
   * Applies a peer's node list. Only the first entry counts as first-hand, and only if it has the expected id. If
   * another process has taken over the member's address, it lists itself first but may still list the member later.
   */
  #learn(askedId: string, nodes: readonly NodeInfo[]): void {
    for (const [index, info] of nodes.entries()) {
      this.#peers.members.learn(info, index === 0 && info.id === askedId ? 'direct' : 'hearsay');
    }
  }

  get #pauseMs(): number {
    return ceilingMs(this.#syncs, { baseMs: FIRST_SYNC_MS, capMs: this.#intervalMs });
  }

  #schedule(): Timer {
    return this.#ports.clock.setTimer(this.#pauseMs, () => {
      this.#syncs++;
      this.#timer = this.#schedule();
      this.#tick();
    });
  }

  /** Syncs with one random member. Skips members asked within the interval, because they wouldn't reply again. */
  #tick(): void {
    const { members } = this.#peers;
    for (const times of [this.#answered, this.#introduced, this.#asked]) {
      for (const id of times.keys()) if (members.get(id) === undefined) times.delete(id);
    }
    const unasked = members.live().filter((member) => this.#isDue(this.#asked, member));
    if (unasked.length === 0) return;
    const partner = unasked[randomInt(this.#ports.rng, unasked.length)] as Member;
    this.#claim(this.#asked, partner);
    this.#ask(partner);
  }

  #claim(times: Map<string, SyncSent>, member: Member): boolean {
    if (!this.#isDue(times, member)) return false;
    times.set(member.id, { atMs: this.#ports.clock.monotonicMs(), arrival: member.arrival });
    return true;
  }

  #isDue(times: ReadonlyMap<string, SyncSent>, { id, arrival }: Member): boolean {
    const last = times.get(id);
    if (last === undefined || last.arrival !== arrival) return true;
    return this.#ports.clock.monotonicMs() - last.atMs >= this.#intervalMs;
  }
}
