import { type HostPort, sameHostPort } from './address.js';
import { Belonging, type BelongingStart } from './belonging/belonging.js';
import { instanceIn } from './composer.js';
import type { EventQueue } from './event-queue.js';
import type { Capacities } from './membership/capacity.js';
import { JoinGate, type OtherClusters } from './membership/kept-out.js';
import { evictionCause, isGone, isQuiet, type Member, type MemberEvent, mayBeProcessOf } from './membership/member.js';
import type { MemberTable } from './membership/member-table.js';
import { Membership, type MembershipOptions } from './membership/membership.js';
import type { PresenceCheck } from './membership/probe.js';
import type { TaskBook } from './membership/task-book.js';
import { tombstoneFor } from './membership/tombstones.js';
import { countMessages, type MessageCounters, Notices, Peers, SEND_TIMEOUT_MS } from './peers.js';
import type { GossipPorts } from './ports/gossip-ports.js';
import type { Uplink } from './ports/ports.js';
import { LocalReplica, type LocalReplicaOptions } from './replication/local-replica.js';
import { ProxyWriter } from './replication/proxy-writer.js';
import { QuorumReader } from './replication/quorum-reader.js';
import { Applier, Receiver } from './replication/receiver.js';
import { Repair } from './replication/repair.js';
import { ReplicaClient } from './replication/replica-client.js';
import { ReplicaHandler } from './replication/replica-handler.js';
import { Spreader } from './replication/spreader.js';
import { Writer, type WriterOptions } from './replication/writer.js';
import { isForeign, refute, type Self, selfInfo } from './self.js';
import type { Serving } from './serving.js';
import { JoinAdmission } from './topology/join-admission.js';
import type { JoinTokens } from './topology/join-tokens.js';
import { Joiner } from './topology/joiner.js';
import { TopologySync } from './topology/sync.js';
import type { ConditionalWriter } from './voting/conditional-writer.js';
import type { VoterKeeper } from './voting/voter-keeper.js';
import { Voting, type VotingOptions } from './voting/voting.js';
import type {
  AckMessage,
  ConsentMessage,
  Message,
  MoveMessage,
  NodeInfo,
  PutMessage,
  PutsMessage,
  Receipt,
  Tombstone,
} from './wire/message.js';

export interface GossipOptions extends MembershipOptions, WriterOptions, LocalReplicaOptions {
  readonly syncIntervalMs: number;
  readonly tagOf: VotingOptions['tagOf'];
  /** Where this node remembers until when its votes last, over restarts. */
  readonly claimsFile?: VotingOptions['claimsFile'];
  /** Where unknown nodes need a join token. */
  readonly invited?: InvitedOnly | undefined;
}

export interface InvitedOnly {
  readonly tokens: JoinTokens;
  /** Addresses at which nodes need none. */
  readonly exempt: readonly HostPort[];
}

const OK: Receipt = { kind: 'ok' };

const FROM_MEMBERS_ONLY: ReadonlySet<Message['type']> = new Set(['PUTS', 'NEWS', 'LEAVE', 'CONSENT', 'MOVE']);

/**
 * One node's gossip, and the way into this room: what a node can do in its cluster, and which part takes in each
 * message. The parts follow changes of members by themselves.
 */
export class Gossip {
  readonly members: MemberTable;
  readonly otherClusters: OtherClusters;
  /** How many more nodes may attach to this node, and to each member. */
  readonly capacities: Capacities;
  /** Writes values, and waits for the quorum. */
  readonly writer: Writer;
  /** Writes and deletes values under a condition. */
  readonly conditional: ConditionalWriter;
  /** Sees to it that there are voters, who decide them. */
  readonly voters: VoterKeeper;
  /** Reads values on quorum. */
  readonly reader: QuorumReader;
  /** Sends on the writes of nodes that are attached to this one. */
  readonly proxyWriter: ProxyWriter;
  /** Applies the writes of other nodes. */
  readonly receiver: Receiver;
  /** Answers what other replicas ask. */
  readonly replica: ReplicaHandler;
  /** Makes replicas equal. */
  readonly repair: Repair;
  /** Asks to join. */
  readonly joiner: Joiner;
  /** Answers those that ask to join. */
  readonly joinAdmission: JoinAdmission;
  /** Takes in what other replicas hold. */
  readonly applier: Pick<Applier, 'merge' | 'mergeExpired'>;
  /**
   * Each write, own or of a member, that was stored here as it came in; and each write of a member that the store had
   * no capacity for.
   */
  readonly writes: EventQueue<PutMessage>;
  readonly belonging: Belonging;
  readonly serving: Serving;
  /** What operators have asked of the cluster. */
  readonly tasks: TaskBook;
  /** Tells members of tasks and removals. */
  readonly notices: Notices;
  /** Finds out whether a member is there. */
  readonly presence: PresenceCheck;
  /** Set by a manager: whether it gives its word for a new one. */
  onConsent: ((message: ConsentMessage) => boolean) | undefined;
  /** Set by a node that can take part in moves: whether it does what it is asked for. */
  onMove: ((message: MoveMessage) => boolean) | undefined;
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #membership: Membership;
  readonly #sync: TopologySync;
  readonly #applier: Applier;
  readonly #spreader: Spreader;
  readonly #received: MessageCounters;

  constructor(ports: GossipPorts, self: Self, options: GossipOptions, start?: BelongingStart) {
    const { invited } = options;
    const peers = new Peers(ports, self, invited && new JoinGate(ports, invited.exempt));
    const { members } = peers;
    this.#ports = ports;
    this.#peers = peers;
    this.members = members;
    this.otherClusters = members.otherClusters;
    this.#membership = new Membership(ports, peers, options);
    const { capacities, tasks } = this.#membership;
    this.capacities = capacities;
    this.serving = peers.serving;
    this.tasks = tasks;
    this.notices = new Notices(ports.rng, peers, tasks, this.#membership.updateSender);
    this.presence = this.#membership.presence;
    this.#sync = new TopologySync(ports, peers, this.#membership, options.syncIntervalMs);
    const belonging = new Belonging(ports, peers, options, start);
    this.belonging = belonging;
    this.joiner = new Joiner(ports, peers, belonging);
    this.joinAdmission = new JoinAdmission(ports, peers, belonging, invited?.tokens);

    // Where a write does not wait for its quorum, reads and proxied writes still wait for theirs.
    const timeoutMs = options.writeTimeoutMs || SEND_TIMEOUT_MS;
    const applier = new Applier(ports, options.ttl);
    this.#applier = applier;
    this.writes = applier.writes;
    this.applier = applier;
    const local = new LocalReplica(ports, (entry) => applier.merge(entry), options);
    const client = new ReplicaClient(ports, peers, applier, options.timing);
    this.repair = new Repair(ports, peers, local, client, options.replication, belonging);
    const voting = new Voting(
      ports,
      peers,
      client,
      belonging,
      this.repair,
      { timeoutMs, maxSeconds: options.ttl.maxSeconds, tagOf: options.tagOf, claimsFile: options.claimsFile },
      (entry, isOnlyCopy) => this.writer.spread(entry, isOnlyCopy),
    );
    this.conditional = voting.writer;
    this.voters = voting.keeper;
    this.replica = new ReplicaHandler(ports, peers, applier, local, voting.voters, this.repair);
    const quorum = { replication: options.replication, timeoutMs };
    this.reader = new QuorumReader(ports, quorum, members, client, applier, this.conditional, belonging, this.repair);
    this.receiver = new Receiver(ports, peers, applier, voting.registers);
    this.#spreader = new Spreader(ports, peers, this.repair, this.voters, quorum);
    this.writer = new Writer(ports, options, peers, applier, this.repair, this.#spreader, belonging, this.conditional);
    this.proxyWriter = new ProxyWriter(ports, peers, applier, this.#spreader, quorum);

    const help = 'Gossip messages taken in, by type.';
    this.#received = countMessages(ports.metrics, 'repram_messages_received_total', help);
    peers.sender.replies.subscribe((reply) => this.#receiveReply(reply));
    members.subscribe((event) => this.#memberChanged(event));
    this.serving.removals.subscribe((tombstone) => this.#removed(tombstone));
    this.#membership.reunion.splits.subscribe(() => this.repair.merged());
    belonging.actions.subscribe((action) => {
      if (action === 'announce') this.become({});
      if (action === 'catch-up') this.repair.catchUpAgain();
      if (action === 'compare') this.repair.merged();
    });
    this.#listen();
  }

  /** Starts again after `stop` as well: the members are still known. */
  start(): void {
    this.#listen();
    this.#membership.start();
    this.#sync.start();
    this.#spreader.start();
    this.repair.start();
    this.voters.start();
    this.belonging.start();
  }

  stop(): void {
    this.#quit();
    this.#ports.transport.onConnectionLost = undefined;
  }

  /**
   * Tells every member that understands it that this node leaves for good. Older nodes find out by themselves. Returns
   * how many have taken it.
   */
  async leave(): Promise<number> {
    const { self, composer } = this.#peers;
    self.leaving = true;
    const { taken } = await this.notices.toAll(composer.leave(this.tasks.underWayAt(self.id)));
    return taken;
  }

  /**
   * This node is no member any more, and writes and reads through `uplink` from now on. The members are told that it
   * leaves, and forgotten. Never rejects.
   */
  async resign(uplink: Uplink): Promise<void> {
    this.writer.goThrough(uplink);
    this.reader.goThrough(uplink);
    this.conditional.goThrough(uplink);
    this.#quit();
    await this.leave();
    for (const { id } of this.members.live()) this.members.leave(id);
  }

  /** Changes what this node is to others: a later incarnation says so to everybody. */
  become(change: Pick<Self, 'seat' | 'learner'>): void {
    const { self } = this.#peers;
    Object.assign(self, change);
    refute(self, self.incarnation);
    this.#membership.updateSender.alive(selfInfo(self));
  }

  /**
   * Removes a member for an operator: everywhere, and until it joins again as a new process; the tombstone that says so
   * expires after a day. `undefined` where no member of that id is known.
   *
   * @param member as others know it, where this node does not
   */
  remove(memberId: string, member: Member | undefined = this.members.get(memberId)): Tombstone | undefined {
    if (member === undefined) return undefined;
    const { clock } = this.#ports;
    const tombstone = this.members.tombstones.aboveLifted(tombstoneFor(member, clock.nowMs(), this.#peers.self.id));
    this.members.remove(tombstone);
    this.#membership.updateSender.removed(tombstone);
    return tombstone;
  }

  /**
   * Ends connections to an address that is no live member's: a late message may have opened one again. Returns whether
   * there were any.
   */
  disconnect(address: HostPort): boolean {
    if (this.members.live().some((member) => sameHostPort(member.address, address))) return false;
    return this.#ports.transport.forget(address);
  }

  /** Handles one message from a peer. Never throws. */
  receive(message: Message): Receipt {
    if (message.from !== this.#peers.self.id) this.belonging.reachability.heard();
    return this.#receive(message);
  }

  /**
   * Whether it is a PING for another node. The pinger looks for a former owner of this address, and must not find
   * one.
   */
  isMisdirected(message: Message): boolean {
    return message.type === 'PING' && message.to !== '' && message.to !== this.#peers.self.id;
  }

  #receive(message: Message): Receipt {
    this.#received[message.type].inc();
    if (this.isMisdirected(message)) return { kind: 'misdirected' };
    const speaker = 'nodeInfo' in message && message.nodeInfo?.id === message.from ? message.nodeInfo : undefined;
    const isOfOtherCluster = speaker !== undefined && isForeign(this.#peers.self, speaker.extension);
    if (isOfOtherCluster) return this.#receiveForeign(message, speaker);
    if (speaker !== undefined && this.members.hasOtherIdentity(speaker)) return this.#receiveOther(message, speaker);
    return this.#isFromStranger(message) ? OK : this.#dispatch(message);
  }

  /**
   * Most messages carry no cluster identity. They may be meant for the previous owner of this address, so those that
   * change values or members count only if they come from a known process.
   */
  #isFromStranger({ type, from, messageId }: Message): boolean {
    const instance = FROM_MEMBERS_ONLY.has(type) ? instanceIn(messageId) : undefined;
    const sender = instance === undefined ? undefined : this.members.get(from);
    return instance !== undefined && (sender === undefined || !mayBeProcessOf(sender, instance));
  }

  /** A PING for this node's id may come from the cluster that it belonged to before a restart. */
  #receiveOther(message: Message, speaker: NodeInfo): Receipt {
    const expects = message.type === 'PING' ? message.to : undefined;
    const close = this.belonging.called(speaker, { isSeed: false, expects, seedDigests: [] });
    if (close === undefined) return this.#receiveForeign(message, speaker);
    const receipt = this.#dispatch(message);
    close();
    return receipt;
  }

  #dispatch(message: Message): Receipt {
    switch (message.type) {
      case 'PUT':
        return this.#receivePut(message);
      case 'PUTS':
        return this.#receivePuts(message);
      case 'ACK':
        this.#receiveAck(message);
        return OK;
      case 'SYNC':
        return { kind: 'ok', ...this.#sync.receive(message) };
      case 'CONSENT':
        this.members.heard(message.from);
        return this.onConsent?.(message) ? OK : { kind: 'declined' };
      case 'MOVE':
        this.members.heard(message.from);
        return this.onMove?.(message) ? OK : { kind: 'declined' };
      default:
        return this.#membership.receive(message);
    }
  }

  /** Only an ACK or a PONG may come in the answer to a message. */
  #receiveReply(reply: Message): void {
    if (reply.type === 'ACK' || reply.type === 'PONG') this.#receive(reply);
    if (reply.type === 'PONG') this.#membership.receiveAnswer(reply);
  }

  /**
   * A node of another cluster may bear the id of a member. Nothing it says is taken in, and its PING is answered so
   * that it goes away.
   */
  #receiveForeign(message: Message, speaker: NodeInfo): Receipt {
    this.members.learn(speaker, 'direct');
    return message.type === 'PING' ? { kind: 'ok', reply: this.#peers.composer.pong(speaker.id) } : OK;
  }

  /**
   * A sender that takes the ACK in the answer to its request is answered a second time, too: the first answer was
   * lost.
   */
  #receivePut(message: PutMessage): Receipt {
    const outcome = this.receiver.receive(message);
    if (outcome === 'full') return { kind: 'full' };
    if (outcome === 'ignored' || (outcome === 'repeated' && !message.wantsReply)) return OK;
    const origin = this.members.get(message.from);
    if (origin === undefined || isGone(origin)) return OK;
    const ack = this.#peers.composer.ack(message);
    if (message.wantsReply) return { kind: 'ok', reply: ack };
    if (this.receiver.isSpread(message)) return OK;
    void this.#peers.sender.send(origin, ack);
    return OK;
  }

  /** Without an acknowledgement, the sender finds another way to those that it would have this node pass the writes to. */
  #receivePuts(message: PutsMessage): Receipt {
    const { from, messageId, part } = message;
    this.members.heard(from);
    const notes = this.receiver.receiveAll(message);
    if (notes === undefined) return OK;
    if (part !== undefined) {
      const sender = this.members.get(from);
      if (sender === undefined || isGone(sender)) return OK;
      if (this.#applier.dedup.add(messageId)) this.#spreader.passOn(message, part);
    }
    return { kind: 'ok', reply: this.#peers.composer.ackAll(message, notes) };
  }

  /** It may be of a write of this node's own, or of one that it proxies. */
  #receiveAck(message: AckMessage): void {
    this.writer.receiveAck(message);
    this.proxyWriter.receiveAck(message);
  }

  /**
   * This node takes no part any more, and goes on answering. It probes others until they hold all that it holds, so that it
   * knows who is there.
   */
  #removed({ by }: Tombstone): void {
    const { log } = this.#ports;
    this.#spreader.stop();
    this.#sync.stop();
    this.belonging.stop();
    log.warn('this node was removed from the cluster: it gives others what only it holds', { by });
    void this.repair.giveAll().then((isDone) => {
      if (!isDone) return;
      this.#quit();
      log.error('this node was removed from the cluster, and others hold its values: restart it to join again', { by });
    });
  }

  #listen(): void {
    this.#ports.transport.onConnectionLost = (address) => this.#connectionLost(address);
  }

  #quit(): void {
    this.#spreader.stop();
    this.#membership.stop();
    this.#sync.stop();
    this.repair.stop();
    this.voters.stop();
    this.belonging.stop();
  }

  #memberChanged({ member, previous, kind }: MemberEvent): void {
    const why = kind === 'evicted' ? { why: evictionCause(member) } : {};
    this.#ports.log[isQuiet(kind) ? 'debug' : 'info'](`member ${kind}`, { peer: member.id, ...why });
    if (kind === 'evicted' || kind === 'left' || kind === 'removed') this.disconnect(member.address);
    // After the connections were ended: that would end this message as well.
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
