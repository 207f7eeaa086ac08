import { EventQueue } from '../../ports/event-queue.js';
import { type Ports, sample } from '../../ports/ports.js';
import { passesRootLists } from '../../wire/protocol.js';
import { mayLack, type RootListStamp } from '../../wire/root-list-stamp.js';
import { isLive, type Member } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';

/** A new list goes at once to this many roots, and to as many other members. */
const FAN_OUT = 4;
/** Minimum time between two answers to one member's stamp, in milliseconds. A list can be far larger than a probe. */
const RESEND_MS = 1000;

/** The node that has passed on a list. */
export interface ListSender {
  readonly id: string;
  /** `root` means that the sender is on this node's current list, and has proved its address. */
  readonly kind: 'root' | 'parent' | 'other';
}

/** Verifies and keeps root lists. Omega implements it. */
export interface RootListKeeper {
  /** The signed line of this node's list, unless it has expired. */
  readonly line: string | undefined;
  offer(line: string, sender: ListSender): void;
}

/**
 * Passes the signed root list from member to member, because DNS caches and files lag.
 *
 * A node pushes each new list to a few members in a NEWS message, and they do the same. Every probe and its reply also
 * carry the sender's stamp, and an older stamp is answered with the list. That repairs lost messages, and reaches nodes
 * that were down or cut off. The tree does the same between a parent and its children.
 */
export class RootListGossip {
  /** Fires when this node has a new list. */
  readonly changes: EventQueue<void>;
  /** Set if this node has a key to verify lists with. */
  keeper: RootListKeeper | undefined;
  readonly #ports: Pick<Ports, 'clock' | 'rng'>;
  readonly #peers: Peers;
  readonly #timeoutMs: number;
  /** When each member's stamp was last answered, in monotonic time. An entry is deleted when its member is not live. */
  readonly #answeredMs = new Map<string, number>();

  constructor(ports: Pick<Ports, 'clock' | 'rng' | 'log'>, peers: Peers, timeoutMs: number) {
    this.changes = new EventQueue(ports.log, 'root lists');
    this.#ports = ports;
    this.#peers = peers;
    this.#timeoutMs = timeoutMs;
    peers.members.subscribe(({ member }) => {
      if (!isLive(member)) this.#answeredMs.delete(member.id);
    });
  }

  /** Announces that this node has another list, and pushes the list to a few members. */
  spread(stamp: RootListStamp): void {
    const { self, members, state } = this.#peers;
    self.rootList = stamp;
    this.changes.add();
    const line = this.keeper?.line;
    if (line === undefined || state.now.role !== 'member') return;
    const audience = members.live().filter(({ protocol }) => passesRootLists(protocol));
    // The old and the new roots come first, because they must agree on the next voters.
    const roots = audience.filter(isOrWasRoot);
    const others = audience.filter((member) => !isOrWasRoot(member));
    for (const group of [roots, others]) {
      for (const member of sample(this.#ports.rng, group, FAN_OUT)) this.#send(member, line);
    }
  }

  /** Returns this node's list if a node with this stamp may lack it. */
  lineFor(theirs: RootListStamp): string | undefined {
    const ours = this.#peers.self.rootList;
    return ours !== undefined && mayLack(theirs, ours) ? this.keeper?.line : undefined;
  }

  /** Handles the stamp in a probe or its reply. An unverified member's address may be somebody else's. */
  compare(from: string, theirs: RootListStamp | undefined): void {
    const line = theirs && this.lineFor(theirs);
    if (line === undefined) return;
    const member = this.#peers.members.get(from);
    if (member === undefined || !member.verified || !isLive(member)) return;
    const nowMs = this.#ports.clock.monotonicMs();
    if (nowMs - (this.#answeredMs.get(from) ?? Number.NEGATIVE_INFINITY) < RESEND_MS) return;
    this.#answeredMs.set(from, nowMs);
    this.#send(member, line);
  }

  /** Handles the list in a NEWS message. */
  receive(from: string, line: string): void {
    const member = this.#peers.members.get(from);
    if (member !== undefined) this.keeper?.offer(line, { id: from, kind: member.isRoot ? 'root' : 'other' });
  }

  #send(member: Member, line: string): void {
    const { composer, sender } = this.#peers;
    void sender.once(member, { ...composer.news([]), signedRootList: line }, this.#timeoutMs);
  }
}

function isOrWasRoot({ isRoot, extension }: Member): boolean {
  return isRoot || extension?.rootListS !== undefined;
}
