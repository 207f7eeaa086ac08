import { type HostPort, sameHostPort } from '../basics/address.js';
import type { ConditionalWriter } from '../consensus/conditional-writer.js';
import { LatencyAnnouncer } from '../consensus/latency-announcer.js';
import type { ListChanger } from '../consensus/list/list-changer.js';
import type { RegisterBudget } from '../consensus/memory/register-budget.js';
import { idleMsFor } from '../consensus/memory/retention.js';
import { Voting, type VotingOptions } from '../consensus/voting.js';
import { AddressWatch } from '../gossip/formation/address-watch.js';
import { Formation, type FormationStart } from '../gossip/formation/formation.js';
import { Membership, type MembershipOptions } from '../gossip/membership/membership.js';
import { Notices } from '../gossip/membership/notices.js';
import type { OperationBook } from '../gossip/membership/operation-book.js';
import type { PresenceCheck } from '../gossip/membership/presence.js';
import type { RoomTable } from '../gossip/membership/room.js';
import { instanceIn } from '../gossip/peers/composer.js';
import { JoinGate } from '../gossip/peers/join-gate.js';
import type { Latency } from '../gossip/peers/latency.js';
import type { LoopLag } from '../gossip/peers/loop-lag.js';
import {
  evictionCause,
  isGone,
  isQuiet,
  type Member,
  type MemberEvent,
  mayBeProcessOf,
} from '../gossip/peers/member.js';
import type { MemberTable } from '../gossip/peers/member-table.js';
import type { OtherClusters } from '../gossip/peers/other-clusters.js';
import { Peers } from '../gossip/peers/peers.js';
import type { Roots } from '../gossip/peers/roots.js';
import { isForeign, refute, type Self, selfInfo } from '../gossip/peers/self.js';
import { countMessages, type MessageCounters, SEND_TIMEOUT_MS } from '../gossip/peers/sender.js';
import type { SilentPeers } from '../gossip/peers/silent-peers.js';
import { finalTombstone, tombstoneFor } from '../gossip/peers/tombstones.js';
import { speakerOf, type VolunteerFilter } from '../gossip/peers/volunteer-filter.js';
import type { VoterTable } from '../gossip/peers/voter-table.js';
import type { OwnState } from '../gossip/state/own-state.js';
import { JoinAdmission } from '../gossip/topology/join-admission.js';
import type { JoinTokens } from '../gossip/topology/join-tokens.js';
import { Joiner } from '../gossip/topology/joiner.js';
import { TopologySync } from '../gossip/topology/sync.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import type { EventQueue } from '../ports/event-queue.js';
import type { Uplink } from '../ports/uplink.js';
import { MemberLookups } from '../replication/member-lookups.js';
import { OlderNodes } from '../replication/older/older-nodes.js';
import { PurgeAnswers } from '../replication/purge/purge-answers.js';
import { Purger } from '../replication/purge/purger.js';
import type { Purges } from '../replication/purge/purges.js';
import { QuorumReader } from '../replication/quorum-reader.js';
import { Quorums, type ReplicationOptions } from '../replication/quorums.js';
import { Applier, Receiver } from '../replication/receiving/receiver.js';
import { HintedHandoff } from '../replication/repair/hinted-handoff.js';
import { LocalReplica, type LocalReplicaOptions } from '../replication/repair/local-replica.js';
import { Repair } from '../replication/repair/repair.js';
import { ReplicaClient } from '../replication/replica-client.js';
import { ReplicaHandler } from '../replication/replica-handler.js';
import { TtlLimits, type TtlOptions } from '../replication/ttl-limits.js';
import { VolunteerRequests } from '../replication/volunteer-requests.js';
import { ProxyWriter } from '../replication/writes/proxy-writer.js';
import { Spreader } from '../replication/writes/spreader.js';
import { Writer, type WriterOptions } from '../replication/writes/writer.js';
import type {
  ConsentMessage,
  Message,
  MigrationMessage,
  NodeInfo,
  PutMessage,
  PutsMessage,
  Receipt,
  Tombstone,
} from '../wire/message.js';
import { Absence } from './calls/absence.js';
import { AttachedBackend } from './calls/attached-backend.js';
import { Calls } from './calls/calls.js';
import { MemberBackend } from './calls/member-backend.js';

export interface ClusterOptions extends MembershipOptions, WriterOptions, ReplicationOptions, LocalReplicaOptions {
  readonly syncIntervalMs: number;
  readonly ttl: TtlOptions;
  readonly tagOf: VotingOptions['tagOf'];
  readonly hashOf: VotingOptions['hashOf'];
  /** The file that records when this node's votes expire, so that the expiry survives a restart. */
  readonly claimsFile?: VotingOptions['claimsFile'];
  readonly removeDeadAfterMs?: VotingOptions['removeDeadAfterMs'];
  /** Set if unknown nodes need a join token. */
  readonly invited?: InvitedOnly | undefined;
  /** Defaults to a network without a root list. */
  readonly roots?: Roots;
}

export interface InvitedOnly {
  readonly tokens: JoinTokens;
  /** Nodes at these addresses can join without a token. */
  readonly exempt: readonly HostPort[];
}

/** Whether this node stores a volunteer's write. See `VolunteerRequests.takesPut`. */
type PutFilter = (put: PutMessage) => boolean;

const OK: Receipt = { kind: 'ok' };

const FROM_MEMBERS_ONLY: ReadonlySet<Message['type']> = new Set(['PUTS', 'NEWS', 'LEAVE', 'CONSENT', 'MOVE']);

/**
 * One node's side of the cluster protocol. Wires together gossip, replication and consensus, exposes their operations,
 * and routes each incoming message to the component that handles it. The components subscribe to membership changes
 * themselves.
 */
export class Cluster {
  readonly members: MemberTable;
  readonly enclave: string;
  /** A write waits for at least a majority of this many nodes. */
  readonly replication: number;
  /** Says what a write and a quorum read need. */
  readonly quorums: Quorums;
  /** Holds the voter list, and says whether this node reaches a majority. */
  readonly voterTable: VoterTable;
  /** Tracks the members to which requests have just timed out. */
  readonly silent: SilentPeers;
  /** Says how long a peer may take, and which voters are slow. */
  readonly latency: Latency;
  /** Keeps running while this node is attached. */
  readonly lag: LoopLag;
  readonly otherClusters: OtherClusters;
  /** The number of free child slots on this node and on each member. */
  readonly rooms: RoomTable;
  /** On an open network, these two keep volunteers and attached nodes from doing more than a client could. */
  readonly filter: VolunteerFilter;
  readonly volunteers: VolunteerRequests;
  /** Writes, reads, looks up and decides values, in either role. */
  readonly calls: Calls;
  /** Stores and spreads entries that are already decided. */
  readonly writer: Pick<Writer, 'confirm' | 'keep' | 'rush' | 'verdictAfter'>;
  /** Lets a coordinator change counters and tasks. */
  readonly conditional: Pick<ConditionalWriter, 'update' | 'finishVotes'>;
  /** Maintains the voter list. */
  readonly listChanger: ListChanger;
  readonly ttl: TtlLimits;
  /** Forwards the writes of attached nodes to the cluster. */
  readonly proxyWriter: ProxyWriter;
  /** Applies the writes of other nodes. */
  readonly receiver: Receiver;
  /** Exchanges writes with older nodes, and with other enclaves. */
  readonly older: OlderNodes;
  /** Handles requests from other replicas. */
  readonly replica: ReplicaHandler;
  readonly polls: Pick<Voting['polls'], 'hurryCommits' | 'list' | 'takesOffers'>;
  /** Sends requests to other replicas. */
  readonly replicaClient: ReplicaClient;
  /** Keeps replicas in sync. */
  readonly repair: Repair;
  /** Makes the members forget deletions when room is short. */
  readonly purger: Purger;
  readonly purges: Purges;
  readonly voteBudget: Pick<RegisterBudget, 'ownBytes'>;
  /** Sends this node's join requests. */
  readonly joiner: Joiner;
  /** Handles join requests from other nodes. */
  readonly joinAdmission: JoinAdmission;
  /** Merges entries from other replicas into the store. */
  readonly applier: Pick<Applier, 'merge' | 'mergeExpired' | 'missedWrites' | 'purges' | 'copySeconds'>;
  /**
   * Emits every local or remote write that is stored on arrival. Also emits remote writes that didn't fit in the store.
   */
  readonly writes: EventQueue<PutMessage>;
  readonly formation: Formation;
  /** Keeps running while this node is attached. */
  readonly addressWatch: AddressWatch;
  readonly state: OwnState;
  /** The operations that operators have requested. */
  readonly operations: OperationBook;
  /** Notifies members of operations and removals. */
  readonly notices: Notices;
  /** Checks whether a member is alive. */
  readonly presence: PresenceCheck;
  /** Set on managers. Returns true to consent to starting a new manager. */
  onConsent: ((message: ConsentMessage) => boolean) | undefined;
  /** Set on nodes that support migration. Returns true to accept the request. */
  onMigration: ((message: MigrationMessage) => boolean) | undefined;
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #membership: Membership;
  readonly #sync: TopologySync;
  readonly #applier: Applier;
  readonly #spreader: Spreader;
  readonly #writer: Writer;
  readonly #asMember: MemberBackend;
  readonly #received: MessageCounters;

  constructor(ports: ClusterPorts, self: Self, options: ClusterOptions, start?: FormationStart) {
    const { invited } = options;
    const peers = new Peers(ports, self, invited && new JoinGate(ports, invited.exempt), options.roots);
    const { members } = peers;
    this.#ports = ports;
    this.#peers = peers;
    this.members = members;
    this.silent = peers.silent;
    this.latency = peers.latency;
    this.lag = peers.lag;
    this.otherClusters = members.otherClusters;
    this.#membership = new Membership(ports, peers, options);
    const { rooms, operations } = this.#membership;
    this.rooms = rooms;
    this.state = peers.state;
    this.operations = operations;
    this.notices = new Notices(ports.rng, peers, operations, this.#membership.updateSender);
    this.presence = this.#membership.presence;
    this.#sync = new TopologySync(ports, peers, this.#membership, options.syncIntervalMs);
    const formation = new Formation(ports, peers, options, start);
    this.formation = formation;
    this.joiner = new Joiner(ports, peers, formation);
    this.joinAdmission = new JoinAdmission(ports, peers, formation, invited?.tokens);

    // A write timeout of 0 means that writes don't wait for a quorum, but reads and proxied writes still do.
    const timeoutMs = options.writeTimeoutMs || SEND_TIMEOUT_MS;
    this.ttl = new TtlLimits(peers, options.ttl);
    const applier = new Applier(ports, peers, this.ttl);
    this.#applier = applier;
    this.writes = applier.writes;
    this.applier = applier;
    const local = new LocalReplica(ports, applier, options);
    const client = new ReplicaClient(ports, peers, applier, options.timing);
    this.replicaClient = client;
    const hints = new HintedHandoff(ports, peers);
    this.repair = new Repair(ports, peers, local, client, hints, options.replication);
    const voting = new Voting(ports, peers, client, formation, this.repair, {
      timeoutMs,
      tagOf: options.tagOf,
      hashOf: options.hashOf,
      claimsFile: options.claimsFile,
      removeDeadAfterMs: options.removeDeadAfterMs,
    });
    this.conditional = voting.writer;
    this.listChanger = voting.changer;
    this.polls = voting.polls;
    this.filter = peers.filter;
    this.volunteers = new VolunteerRequests(ports, peers, this.repair, voting.changer, this.ttl);
    this.quorums = new Quorums(peers, options);
    const lookups = new MemberLookups(ports, peers, {
      client,
      quorums: this.quorums,
      listChanger: voting.changer,
      purges: applier.purges,
    });
    const [own, minAgeMs] = [new PurgeAnswers(ports, peers, applier, voting), idleMsFor(timeoutMs)];
    this.purger = new Purger(ports, peers, { client, own, repair: this.repair, quorums: this.quorums, minAgeMs });
    this.purges = applier.purges;
    this.purges.onCaughtUp = (ms) => voting.registers.table.dropMissedVotes(ms);
    this.voteBudget = voting.registers.table.budget;
    this.replica = new ReplicaHandler(ports, peers, applier, local, voting, this.volunteers, this.purger);
    this.enclave = self.enclave;
    this.replication = options.replication;
    this.voterTable = peers.voterTable;

    const context = { peers, quorums: this.quorums };
    const reader = new QuorumReader(ports, timeoutMs, context, client, applier, voting, formation);
    this.receiver = new Receiver(ports, peers, applier, voting.adopter);
    this.older = new OlderNodes(ports, peers, this.receiver, this.repair, hints, timeoutMs);
    this.#spreader = new Spreader(ports, peers, this.repair, this.older, this.quorums, timeoutMs);
    const parts = {
      ...context,
      clock: ports.clock,
      repair: this.repair,
      spreader: this.#spreader,
      older: this.older,
      formation,
    };
    const writer = new Writer(ports, options, parts, applier);
    this.writer = writer;
    this.#writer = writer;
    const shared = { state: this.state, conditional: voting.writer };
    this.#asMember = new MemberBackend({ ...shared, writer, reader, lookups, voterTable: peers.voterTable });
    const { missedWrites, purges } = applier;
    const absence = new Absence(ports.clock, peers, missedWrites);
    this.calls = new Calls(
      ports,
      { ...options, ttl: this.ttl },
      { ...shared, formation, missedWrites, purges, absence },
      this.#asMember,
    );
    this.proxyWriter = new ProxyWriter(ports, parts, applier, this.receiver, timeoutMs);

    this.addressWatch = new AddressWatch(ports, peers, {
      formation,
      reachability: formation.reachability,
      check: formation.addressCheck,
      addresses: start?.addresses,
      hasOwnAddress: start?.hasOwnAddress === true,
      periodMs: options.timing.periodMs,
      giveUpVote: (signal, isWanted) => this.listChanger.giveUpVote(signal, isWanted),
      onUnreachable: () => this.repair.missedWrites.open(),
    });

    const help = 'Gossip messages received, by type.';
    this.#received = countMessages(ports.metrics, 'repram_messages_received_total', help);
    voting.replicas = writer;
    const announcer = new LatencyAnnouncer(ports, peers, voting.adopter.memory.disk, (announcement) => {
      this.become(announcement);
      this.notices.describeSelfToVoters();
    });
    this.lag.onMeasured = () => announcer.review();
    operations.changes.subscribe(() => this.state.reconcilers.wake());
    peers.sender.replies.subscribe((reply) => this.#receiveReply(reply));
    members.subscribe((event) => this.#memberChanged(event));
    this.state.removals.subscribe((tombstone) => this.#removed(tombstone));
    this.#membership.reunion.splits.subscribe(() => this.repair.merged());
    formation.addressCheck.moves.subscribe(() => this.become({}));
    formation.actions.subscribe((action) => {
      if (action === 'announce') this.become({});
      if (action === 'compare') this.repair.merged();
    });
    this.#listen();
  }

  /** Can be called again after `stop`, which keeps the member table. */
  start(): void {
    this.#listen();
    this.#membership.start();
    this.#sync.start();
    this.#spreader.start();
    this.older.start();
    this.repair.start();
    this.purger.start();
    this.listChanger.start();
    this.formation.start();
    this.addressWatch.start();
    this.lag.start();
  }

  stop(): void {
    this.#quit();
    this.addressWatch.stop();
    this.lag.stop();
    this.#ports.transport.onConnectionLost = undefined;
  }

  /**
   * Announces that this node is leaving for good, and returns how many members accepted the message. Older nodes don't
   * understand it and have to detect the departure themselves.
   */
  async leave(): Promise<number> {
    const { self, composer } = this.#peers;
    self.leaving = true;
    const goodbye = composer.leave(this.operations.updatesOf(this.operations.underWayAt(self.id)));
    const { taken } = await this.notices.toAll(goodbye);
    return taken;
  }

  /**
   * Gives up membership and routes all further reads and writes through `uplink`. Announces the departure to the
   * members and then forgets them. Never rejects.
   */
  async resign(uplink: Uplink): Promise<void> {
    // Only a comparison that starts from now on may show that no write is missing.
    if (this.state.now.hasMissedWrites) this.repair.missedWrites.open();
    // A member may have joined without a join request, because a root called it first.
    if (this.members.roots.isOpen && this.formation.isSettled && this.members.live().length > 0)
      this.#ports.clock.metRoots();
    this.calls.backend = new AttachedBackend(this.#ports, uplink, this.#writer, this.#applier, this.state);
    this.#quit();
    await this.leave();
    if (this.state.now.role === 'attached') for (const { id } of this.members.live()) this.members.leave(id);
  }

  /** Undoes `resign`. This node keeps its values, and the higher incarnation outranks its goodbye. */
  rejoin(): void {
    this.calls.backend = this.#asMember;
    this.#peers.self.leaving = undefined;
    this.members.forgetAbsent();
    this.start();
    this.repair.rejoined();
    this.become({});
  }

  /** Changes this node's description, and announces the change with a higher incarnation. */
  become(change: Pick<Self, 'heldSlot' | 'learner' | 'rootListS' | 'maxTtlSeconds' | 'majorityMs' | 'stalls'>): void {
    const { self } = this.#peers;
    Object.assign(self, change);
    this.members.reportRole();
    this.state.reconcilers.wake();
    refute(self, self.incarnation);
    this.#membership.updateSender.alive(selfInfo(self));
  }

  /**
   * Removes a member from the whole cluster. The member stays out until it rejoins as a new
   * process, and its tombstone expires after a day. Returns `undefined` if the member is unknown.
   *
   * @param member the member as reported by other nodes, if this node doesn't know it
   * @param isAutomatic see `Tombstone.isAutomatic`
   */
  remove(
    memberId: string,
    member: Member | undefined = this.members.get(memberId),
    isAutomatic = false,
  ): Tombstone | undefined {
    if (member === undefined) return undefined;
    const { clock } = this.#ports;
    const tombstone = this.members.tombstones.aboveLifted({
      ...tombstoneFor(member, clock.nowMs(), this.#peers.self.id),
      ...(isAutomatic && { isAutomatic }),
    });
    this.members.remove(tombstone);
    this.#membership.updateSender.removed(tombstone);
    return tombstone;
  }

  /** Turns an automatic removal into an operator's removal. Only a reunion of two halves undoes that. */
  makeRemovalFinal(memberId: string): void {
    const automatic = this.members.tombstones.get(memberId);
    if (!automatic?.isAutomatic) return;
    const tombstone = finalTombstone(automatic, this.#ports.clock.nowMs(), this.#peers.self.id);
    this.members.remove(tombstone);
    this.#membership.updateSender.removed(tombstone);
  }

  /**
   * Closes the connections to an address unless a live member uses it. This is needed because a late message can reopen
   * a connection. Returns true if any were closed.
   */
  disconnect(address: HostPort): boolean {
    if (this.members.live().some((member) => sameHostPort(member.address, address))) return false;
    return this.#ports.transport.forget(address);
  }

  /**
   * Handles one message from a peer or a parent. Never throws.
   *
   * @param address the client address that the message came from
   */
  receive(message: Message, address = ''): Receipt {
    if (message.from !== this.#peers.self.id && !this.isMisdirected(message))
      this.formation.reachability.heard(message);
    const { filter } = this;
    if (this.state.now.role === 'attached' || filter.trusts(filter.claimIn(message))) return this.#receive(message);
    const filtered = filter.message(message);
    if (typeof filtered === 'string') return filtered === 'ignored' ? OK : { kind: filtered };
    if ((filtered.type === 'PUT' || filtered.type === 'PUTS') && this.volunteers.isBehind) return { kind: 'early' };
    return this.#receive(filtered, (put) => this.volunteers.takesPut(address, put, message.from));
  }

  /**
   * Answers a PING with which a peer tests an address. That changes nothing, so it needs no pass, and an attached node
   * may answer it too. Returns `undefined` for any other message.
   */
  receiveDialBack(message: Message): Receipt | undefined {
    if (message.type !== 'PING' || message.nodeInfo !== undefined || message.dialed === undefined) return undefined;
    const { reachability, addressCheck } = this.formation;
    const isMember = this.state.now.role === 'member';
    if (!isMember && !addressCheck.isRunning) return undefined;
    if (this.isMisdirected(message)) return { kind: 'misdirected' };
    if (isMember) reachability.heard(message);
    return { kind: 'ok', reply: this.#peers.composer.barePong(message.from) };
  }

  /** Returns a PING that asks for nothing, and that any node accepts. */
  emptyPing(): Message {
    return this.#peers.composer.barePing('');
  }

  /**
   * Detects a PING addressed to another node. The sender is probing a previous owner of this address, so the probe must
   * fail.
   */
  isMisdirected(message: Message): boolean {
    return message.type === 'PING' && message.to !== '' && message.to !== this.#peers.self.id;
  }

  #receive(message: Message, takesPut?: PutFilter): Receipt {
    this.#received[message.type].inc();
    if (this.isMisdirected(message)) return { kind: 'misdirected' };
    const speaker = speakerOf(message);
    if (speaker !== undefined && this.members.refusesAsTooOld(speaker, 'direct')) return { kind: 'too-old' };
    const isOfOtherCluster = speaker !== undefined && isForeign(this.#peers.self, speaker.extension);
    if (isOfOtherCluster) return this.#receiveForeign(message, speaker);
    if (speaker !== undefined && this.members.hasOtherIdentity(speaker)) return this.#receiveOther(message, speaker);
    return this.#isFromStranger(message) ? OK : this.#dispatch(message, takesPut);
  }

  /**
   * Whether to ignore the message because its sender is unknown. Messages that change values or membership must come
   * from a known process. Most carry no cluster identity, so they could be meant for the previous owner of this
   * address.
   */
  #isFromStranger({ type, from, messageId }: Message): boolean {
    const instance = FROM_MEMBERS_ONLY.has(type) ? instanceIn(messageId) : undefined;
    const sender = instance === undefined ? undefined : this.members.get(from);
    return instance !== undefined && (sender === undefined || !mayBeProcessOf(sender, instance));
  }

  /**
   * Handles a message from a node with a different cluster identity. A PING addressed to this node may come from the
   * cluster that it belonged to before a restart.
   */
  #receiveOther(message: Message, speaker: NodeInfo): Receipt {
    const expects = message.type === 'PING' ? message.to : undefined;
    const close = this.formation.called(speaker, { isSeed: false, expects, seedDigests: [] });
    if (close === undefined) return this.#receiveForeign(message, speaker);
    const receipt = this.#dispatch(message);
    close();
    return receipt;
  }

  #dispatch(message: Message, takesPut?: PutFilter): Receipt {
    switch (message.type) {
      case 'PUTS':
        return this.#receivePuts(message, takesPut);
      case 'PUT':
        return takesPut?.(message) === false ? { kind: 'full' } : this.older.receivePut(message);
      case 'ACK':
        this.older.receiveAck(message);
        return OK;
      case 'SYNC':
        return { kind: 'ok', ...this.#sync.receive(message) };
      case 'CONSENT':
        this.members.heard(message.from);
        return this.onConsent?.(message) ? OK : { kind: 'declined' };
      case 'MOVE':
        this.members.heard(message.from);
        return this.onMigration?.(message) ? OK : { kind: 'declined' };
      default:
        return this.#membership.receive(message);
    }
  }

  /** An HTTP response may only carry an ACK or a PONG. */
  #receiveReply(reply: Message): void {
    if (reply.type === 'ACK' || reply.type === 'PONG') this.#receive(reply);
    if (reply.type === 'PONG') this.#membership.receiveAnswer(reply);
  }

  /**
   * Handles a message from another cluster without applying it. The sender may have the same id as a member. PINGs are
   * still answered, so that the sender stops sending them.
   */
  #receiveForeign(message: Message, speaker: NodeInfo): Receipt {
    this.members.learn(speaker, 'direct');
    return message.type === 'PING' ? { kind: 'ok', reply: this.#peers.composer.pong(speaker.id) } : OK;
  }

  /**
   * Applies a batch of writes, and forwards it if the sender asked for that. If this node returns no ACK, the sender
   * reaches the remaining nodes by another route.
   */
  #receivePuts(message: PutsMessage, takesPut: PutFilter | undefined): Receipt {
    const { from, messageId, part } = message;
    this.members.heard(from);
    const notes = this.receiver.receiveAll(message, takesPut);
    if (notes === undefined) return OK;
    if (part !== undefined) {
      const sender = this.members.get(from);
      if (sender === undefined || isGone(sender)) return OK;
      // A root must not forward a volunteer's write that it refused.
      const refused = takesPut && this.members.roots.includesSelf ? new Set(notes.lacking) : undefined;
      const mayForward = (put: PutMessage, at: number): boolean =>
        !refused?.has(at) && this.volunteers.mayForward(put, from);
      const puts = refused === undefined ? message.puts : message.puts.filter(mayForward);
      if (this.#applier.dedup.add(messageId)) this.#spreader.passOn({ ...message, puts }, part);
    }
    return { kind: 'ok', reply: this.#peers.composer.ackAll(message, notes) };
  }

  /**
   * A removed node stops taking part in the cluster but still answers requests. Until its data is handed off, it keeps
   * probing the other nodes to know which of them are alive.
   */
  #removed({ by }: Tombstone): void {
    const { log } = this.#ports;
    this.#spreader.stop();
    this.#sync.stop();
    this.purger.stop();
    this.formation.stop();
    this.addressWatch.stop();
    log.warn('this node was removed from the cluster; handing off values that no other node has', { by });
    void this.repair.giveAll().then((isDone) => {
      if (!isDone) return;
      this.#quit();
      log.error('this node was removed from the cluster and has handed off its values; restart it to rejoin', { by });
    });
  }

  #listen(): void {
    this.#ports.transport.onConnectionLost = (address) => this.#connectionLost(address);
  }

  #quit(): void {
    this.#spreader.stop();
    this.#membership.stop();
    this.#sync.stop();
    this.older.stop();
    this.repair.stop();
    this.purger.stop();
    this.listChanger.stop();
    this.formation.stop();
  }

  #memberChanged({ member, previous, kind }: MemberEvent): void {
    const why = kind === 'evicted' ? { why: evictionCause(member) } : {};
    this.#ports.log[isQuiet(kind) ? 'debug' : 'info'](`member ${kind}`, { peer: member.id, ...why });
    if (kind === 'evicted' || kind === 'left' || kind === 'removed') this.disconnect(member.address);
    // Send the removal notice after the disconnect above, which would otherwise abort it.
    if (kind === 'removed')
      void this.notices.tellRemoved(member).then((isTold) => isTold && this.disconnect(member.address));
    if (kind === 'moved' && previous !== undefined) this.disconnect(previous.address);
  }

  #connectionLost(address: HostPort): void {
    for (const member of this.members.live()) {
      if (member.state === 'alive' && sameHostPort(member.address, address)) this.#membership.detector.hint(member.id);
    }
  }
}
