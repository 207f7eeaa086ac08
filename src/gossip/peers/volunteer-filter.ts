import { type HostPort, sameHostPort } from '../../basics/address.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { EventQueue } from '../../ports/event-queue.js';
import { counters, type Ports } from '../../ports/ports.js';
import type { ReplicaOutcome, SendOutcome } from '../../ports/transport.js';
import { latestInAnswer, latestInPuts } from '../../wire/latest-time.js';
import type { AckMessage, MembershipUpdate, Message, NodeInfo } from '../../wire/message.js';
import type { ReplicaAnswer, ReplicaOp } from '../../wire/requests.js';
import type { Member } from './member.js';
import type { MemberTable } from './member-table.js';
import type { Self } from './self.js';
import { addressOf } from './transitions.js';

/**
 * - `early`: the message has a version from the future.
 * - `declined`: only a root may ask for this.
 * - `ignored`: nothing is left of the message.
 */
export type Filtered = Message | 'early' | 'declined' | 'ignored';

/**
 * Filters a volunteer's messages and responses, removing what only roots may say. The code behind this filter can
 * therefore believe every sender. Outside open networks, everything passes. `VolunteerRequests` does the same for replica
 * requests.
 *
 * The filter goes by the sender that a message names. `PeerHandler` first checks that the sender really runs at
 * `claimedAddress`.
 */
export class VolunteerFilter {
  /** Emits the id of a member that should be probed, because a volunteer's word doesn't count. */
  readonly rumours: EventQueue<string>;
  readonly #clock: Pick<ClusterClock, 'absorb' | 'clusterMs'>;
  readonly #self: Self;
  readonly #members: MemberTable;
  readonly #counters;

  constructor(
    ports: Pick<Ports, 'log' | 'metrics'> & { readonly clock: Pick<ClusterClock, 'absorb' | 'clusterMs'> },
    self: Self,
    members: MemberTable,
  ) {
    this.rumours = new EventQueue(ports.log, 'rumours');
    this.#clock = ports.clock;
    this.#self = self;
    this.#members = members;
    this.#counters = counters(ports.metrics, {
      repram_volunteer_messages_early_total:
        'Messages from volunteers and attached nodes rejected for a timestamp in the future.',
    });
  }

  /** If the sender uses a root's address or a guarded id, returns the address that it must prove. */
  claimedAddress(id: string, address?: HostPort): HostPort | undefined {
    const { roots } = this.#members;
    if (!roots.isOpen) return undefined;
    return address !== undefined && roots.guards(address) ? address : this.#members.guardedAddressOf(id);
  }

  claimIn(message: Message): HostPort | undefined {
    const info = speakerOf(message);
    return this.claimedAddress(message.from, info && addressOf(info));
  }

  /** Whether the sender with this claim has authority. */
  trusts(claimed: HostPort | undefined): boolean {
    const { roots } = this.#members;
    return claimed === undefined ? !roots.isOpen : roots.trusts(claimed);
  }

  /** Whether this node can accept a version or deadline of this cluster time from a node that isn't a root. */
  admitsTime(ms: number): boolean {
    if (!this.#members.roots.isOpen || this.#clock.absorb(ms)) return true;
    this.#counters.repram_volunteer_messages_early_total.inc();
    // The sender may have the time from a root that this node hasn't heard from lately.
    const root = this.#members.live().find(({ isRoot }) => isRoot);
    if (root !== undefined) this.rumours.add(root.id);
    return false;
  }

  /** Filters a message from a volunteer. */
  message(message: Message): Filtered {
    if (!this.#canOutrank(incarnationIn(message))) return 'ignored';
    switch (message.type) {
      case 'PUT':
      case 'PUTS':
        return this.admitsTime(latestInPuts(message.type === 'PUT' ? [message] : message.puts)) ? message : 'early';
      case 'ACK':
        return this.#ack(message);
      case 'MOVE':
      case 'CONSENT':
        return this.#isRoot ? 'declined' : message;
      case 'PINGACK':
        return message;
      case 'SYNC':
        return message.nodeInfo.id === message.from || this.#mayDescribe(message.nodeInfo) ? message : 'ignored';
      case 'PONG': {
        // Its `known` would make a root raise its incarnation, or give up its id.
        const { known: _, knownIsGone: __, ...rest } = message;
        return this.#withUpdates(this.#isRoot ? rest : message);
      }
      default:
        return this.#withUpdates(message);
    }
  }

  /** Filters the response from `address` to a message. */
  outcome(address: HostPort, outcome: SendOutcome): SendOutcome {
    if (outcome.kind !== 'ok' || this.#members.roots.trusts(address)) return outcome;
    const { reply, nodes, updates } = outcome;
    const claimed = reply && this.claimIn(reply);
    if (claimed !== undefined && !sameHostPort(claimed, address)) return { kind: 'misdirected' };
    const filtered = reply && this.message(reply);
    const mayList = (info: NodeInfo): boolean => {
      const home = this.claimedAddress(info.id, addressOf(info));
      return home === undefined || (sameHostPort(home, address) && sameHostPort(addressOf(info), address));
    };
    return {
      kind: 'ok',
      ...(typeof filtered === 'object' && { reply: filtered }),
      ...(nodes && { nodes: nodes.filter((info) => this.#isPlausible(info) && mayList(info)) }),
      ...(updates && { updates: updates.filter((update) => this.#counts(update)) }),
    };
  }

  /** Filters a member's answer to a replica request. */
  answer<Op extends ReplicaOp>(member: Member, outcome: ReplicaOutcome<Op>): ReplicaOutcome<Op> {
    if (outcome.kind !== 'ok' || this.#members.roots.trusts(member.address)) return outcome;
    const said = outcome.answer as ReplicaAnswer;
    if (!this.admitsTime(latestInAnswer(said))) return { kind: 'unreadable' };
    const isAboutVoting = said.op === 'voters' || said.op === 'vote' || said.op === 'succeed';
    if (!member.isNonVoting || !isAboutVoting) return outcome;
    const { op, from, instance, sentMs, clusterMs } = said;
    const reply = op === 'voters' ? { op, isReady: false, gone: [] } : { op };
    const blank: ReplicaAnswer = { ...reply, from, instance, sentMs, clusterMs };
    return { kind: 'ok', answer: blank as ReplicaAnswer<Op> };
  }

  get #isRoot(): boolean {
    return this.#members.roots.includesSelf;
  }

  /** An ACK counts as the vote of the process that its witness names. */
  #ack(ack: AckMessage): AckMessage {
    const { witness, clusterMs, overtaken, ...plain } = ack;
    const member = this.#members.get(ack.from);
    if (member === undefined || member.isNonVoting) return plain;
    const { roots } = this.#members;
    const isOwn =
      witness && (!roots.isVoter(witness.instance) || roots.voterWithId(ack.from)?.instance === witness.instance);
    return {
      ...plain,
      ...(isOwn && { witness }),
      ...(overtaken && { overtaken }),
      ...(clusterMs !== undefined && this.admitsTime(clusterMs) && { clusterMs }),
    };
  }

  #withUpdates<Told extends { readonly updates?: readonly MembershipUpdate[] }>(message: Told): Told {
    return message.updates
      ? { ...message, updates: message.updates.filter((update) => this.#counts(update)) }
      : message;
  }

  #counts(update: MembershipUpdate): boolean {
    switch (update.kind) {
      case 'alive':
        return this.#mayDescribe(update.info);
      case 'left':
        return !this.#isRumour(update.id) && this.#canOutrank(update.incarnation);
      case 'suspect':
      case 'dead':
      case 'heard':
        // They only start a suspicion. A volunteer needs them, because it seldom hears from a root in a large network.
        return !(this.#isRoot && this.#isRumour(update.id));
      case 'removed':
      case 'restored':
        return this.#mayRemove(update.tombstone.id);
      case 'task':
        return !this.#isRoot;
    }
  }

  /** Whether a report is about another guarded id, whose node is then probed. This node refutes reports about itself. */
  #isRumour(id: string): boolean {
    const isRumour = id !== this.#self.id && this.#members.guardedAddressOf(id) !== undefined;
    if (isRumour) this.rumours.add(id);
    return isRumour;
  }

  /** A node must be able to refute a lie about it. Incarnations begin at the start time, so the limit keeps rising. */
  #canOutrank(incarnation: number): boolean {
    return incarnation < 2 * this.#clock.clusterMs();
  }

  #isPlausible({ extension }: NodeInfo): boolean {
    return this.#canOutrank(extension?.incarnation ?? 0);
  }

  #mayDescribe(info: NodeInfo): boolean {
    if (!this.#isPlausible(info)) return false;
    if (this.claimedAddress(info.id, addressOf(info)) === undefined) return true;
    const known = this.#members.get(info.id);
    const isNews = known?.state !== 'alive' || known.extension?.incarnation !== info.extension?.incarnation;
    if (isNews) this.#isRumour(info.id);
    return false;
  }

  /** Volunteers may remove each other only in an enclave in which they vote. */
  #mayRemove(id: string): boolean {
    const { roots } = this.#members;
    const node = id === this.#self.id ? this.#self : this.#members.get(id);
    const isVolunteer = node !== undefined && !roots.has(node.address);
    return isVolunteer && !roots.run(node.enclave) && roots.decides(node);
  }
}

/** Returns the sender's description of itself, if the message has one. */
export function speakerOf(message: Message): NodeInfo | undefined {
  return 'nodeInfo' in message && message.nodeInfo?.id === message.from ? message.nodeInfo : undefined;
}

/** The incarnation that the sender claims. */
function incarnationIn(message: Message): number {
  return message.type === 'LEAVE' ? message.incarnation : (speakerOf(message)?.extension?.incarnation ?? 0);
}
