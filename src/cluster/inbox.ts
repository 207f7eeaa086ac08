import type { Formation } from '../gossip/formation/formation.js';
import { isRelated } from '../gossip/formation/merge-rule.js';
import type { Membership } from '../gossip/membership/membership.js';
import { isGone } from '../gossip/peers/member.js';
import type { Peers } from '../gossip/peers/peers.js';
import { countMessages, type MessageCounters } from '../gossip/peers/sender.js';
import { speakerOf } from '../gossip/peers/volunteer-filter.js';
import type { TopologySync } from '../gossip/topology/sync.js';
import type { Metrics } from '../ports/ports.js';
import type { Applier, Receiver } from '../replication/receiving/receiver.js';
import type { UpstreamNodes } from '../replication/upstream/upstream-nodes.js';
import type { VolunteerRequests } from '../replication/volunteer-requests.js';
import type { Spreader } from '../replication/writes/spreader.js';
import type {
  ConsentMessage,
  Message,
  MigrationMessage,
  NodeInfo,
  PutMessage,
  PutsMessage,
  Receipt,
} from '../wire/message.js';
import { isMisdirected, routeOf } from './routing.js';

interface InboxParts {
  readonly formation: Formation;
  readonly membership: Membership;
  readonly sync: TopologySync;
  readonly volunteers: VolunteerRequests;
  readonly applier: Applier;
  readonly receiver: Receiver;
  readonly upstream: UpstreamNodes;
  readonly spreader: Spreader;
}

/** Whether this node stores a volunteer's write. See `VolunteerRequests.takesPut`. */
type PutFilter = (put: PutMessage) => boolean;

const OK: Receipt = { kind: 'ok' };

/** Filters each incoming message, asks `routeOf` what to do with it, and delivers it to the part that handles it. */
export class Inbox {
  /** Set on managers. Returns true to consent to starting a new manager. */
  onConsent: ((message: ConsentMessage) => boolean) | undefined;
  /** Set on nodes that support migration. Returns true to accept the request. */
  onMigration: ((message: MigrationMessage) => boolean) | undefined;
  readonly #peers: Peers;
  readonly #parts: InboxParts;
  readonly #received: MessageCounters;

  constructor(metrics: Metrics, peers: Peers, parts: InboxParts) {
    this.#peers = peers;
    this.#parts = parts;
    this.#received = countMessages(metrics, 'repram_messages_received_total', 'Gossip messages received, by type.');
    peers.sender.replies.subscribe((reply) => this.#receiveReply(reply));
  }

  /**
   * Handles one message from a peer or a parent. Never throws.
   *
   * @param address the client address that the message came from
   */
  receive(message: Message, address = ''): Receipt {
    const { self, state, filter } = this.#peers;
    const { formation, volunteers } = this.#parts;
    if (message.from !== self.id && !isMisdirected(message, self)) formation.reachability.heard(message);
    if (state.now.role === 'attached' || filter.trusts(filter.claimIn(message))) return this.#route(message);
    const filtered = filter.message(message);
    if (typeof filtered === 'string') return filtered === 'ignored' ? OK : { kind: filtered };
    if ((filtered.type === 'PUT' || filtered.type === 'PUTS') && volunteers.isBehind) return { kind: 'early' };
    return this.#route(filtered, (put) => volunteers.takesPut(address, put, message.from));
  }

  /**
   * Answers a PING with which a peer tests an address. That changes nothing, so it needs no pass, and an attached node
   * may answer it too. Returns `undefined` for any other message.
   *
   * @param isOutsider whether the sender may be a neighbour, whose PING doesn't show that the cluster can reach this node
   */
  receiveDialBack(message: Message, isOutsider = false): Receipt | undefined {
    if (message.type !== 'PING' || message.nodeInfo !== undefined || message.dialed === undefined) return undefined;
    const { reachability, addressCheck } = this.#parts.formation;
    const isMember = this.#peers.state.now.role === 'member';
    if (!isMember && !addressCheck.isRunning) return undefined;
    if (isMisdirected(message, this.#peers.self)) return { kind: 'misdirected' };
    if (isMember && !isOutsider) reachability.heard(message);
    return { kind: 'ok', reply: this.#peers.composer.barePong(message.from) };
  }

  /** Whether a message from an unknown address is from a member, or from this node's cluster before a restart. */
  isExpected(message: Message): boolean {
    const links = { isSeed: false, expects: message.type === 'PING' ? message.to : undefined, seedDigests: [] };
    return this.#peers.members.get(message.from) !== undefined || isRelated(this.#parts.formation.mergeFacts, links);
  }

  /** Returns a PING that asks for nothing, and that any node accepts. */
  emptyPing(): Message {
    return this.#peers.composer.barePing('');
  }

  #route(message: Message, takesPut?: PutFilter): Receipt {
    const { self, members } = this.#peers;
    this.#received[message.type].inc();
    const route = routeOf(message, self, members);
    if (route.kind === 'misdirected') return { kind: 'misdirected' };
    // This isn't part of `routeOf`, because a refusal changes the member table.
    const speaker = speakerOf(message);
    if (speaker !== undefined && members.refusesAsTooOld(speaker, 'direct')) return { kind: 'too-old' };
    switch (route.kind) {
      case 'deliver':
        return this.#deliver(message, takesPut);
      case 'stranger':
        return OK;
      case 'other-name':
        return this.#receiveForeign(message, route.speaker);
      case 'other-identity':
        return this.#receiveOther(message, route.speaker);
    }
  }

  /**
   * Handles a message from a node with a different cluster identity. A PING addressed to this node may come from the
   * cluster that it belonged to before a restart.
   */
  #receiveOther(message: Message, speaker: NodeInfo): Receipt {
    const expects = message.type === 'PING' ? message.to : undefined;
    const close = this.#parts.formation.called(speaker, { isSeed: false, expects, seedDigests: [] });
    if (close === undefined) return this.#receiveForeign(message, speaker);
    const receipt = this.#deliver(message);
    close();
    return receipt;
  }

  #deliver(message: Message, takesPut?: PutFilter): Receipt {
    switch (message.type) {
      case 'PUTS':
        return this.#receivePuts(message, takesPut);
      case 'PUT':
        return takesPut?.(message) === false ? { kind: 'full' } : this.#parts.upstream.receivePut(message);
      case 'ACK':
        this.#parts.upstream.receiveAck(message);
        return OK;
      case 'SYNC':
        return { kind: 'ok', ...this.#parts.sync.receive(message) };
      case 'CONSENT':
        this.#peers.members.heard(message.from);
        return this.onConsent?.(message) ? OK : { kind: 'declined' };
      case 'MOVE':
        this.#peers.members.heard(message.from);
        return this.onMigration?.(message) ? OK : { kind: 'declined' };
      default:
        return this.#parts.membership.receive(message);
    }
  }

  /** An HTTP response may only carry an ACK or a PONG. */
  #receiveReply(reply: Message): void {
    if (reply.type === 'ACK' || reply.type === 'PONG') this.#route(reply);
    if (reply.type === 'PONG') this.#parts.membership.receiveAnswer(reply);
  }

  /**
   * Handles a message from another cluster without applying it. The sender may have the same id as a member. PINGs are
   * still answered, so that the sender stops sending them.
   */
  #receiveForeign(message: Message, speaker: NodeInfo): Receipt {
    this.#peers.members.learn(speaker, 'direct');
    return message.type === 'PING' ? { kind: 'ok', reply: this.#peers.composer.pong(speaker.id) } : OK;
  }

  /**
   * Applies a batch of writes, and forwards it if the sender asked for that. If this node returns no ACK, the sender
   * reaches the remaining nodes by another route.
   */
  #receivePuts(message: PutsMessage, takesPut: PutFilter | undefined): Receipt {
    const { from, messageId, part } = message;
    const { members, composer } = this.#peers;
    const { receiver, volunteers, applier, spreader } = this.#parts;
    members.heard(from);
    const notes = receiver.receiveAll(message, takesPut);
    if (notes === undefined) return OK;
    if (part !== undefined) {
      const sender = members.get(from);
      if (sender === undefined || isGone(sender)) return OK;
      // A root must not forward a volunteer's write that it refused.
      const refused = takesPut && members.roots.includesSelf ? new Set(notes.lacking) : undefined;
      const mayForward = (put: PutMessage, at: number): boolean =>
        !refused?.has(at) && volunteers.mayForward(put, from);
      const puts = refused === undefined ? message.puts : message.puts.filter(mayForward);
      if (applier.dedup.add(messageId)) spreader.passOn({ ...message, puts }, part);
    }
    return { kind: 'ok', reply: composer.ackAll(message, notes) };
  }
}
