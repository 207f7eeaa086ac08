import { majorityOf } from '../../basics/majority.js';
import { isAvailable, isLive, isOurs, isUpstream, type Member, type MemberEvent } from '../../gossip/peers/member.js';
import type { Peers } from '../../gossip/peers/peers.js';
import { FULL_FAN_OUT } from '../../gossip/peers/quorum.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import type { Timer } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import type { Part, PutMessage, PutsMessage } from '../../wire/message.js';
import { isIn, MAX_VOTERS, type VoterList } from '../../wire/voter-list.js';
import type { OutgoingWrite } from '../outgoing-write.js';
import type { Quorums } from '../quorums.js';
import type { Repair } from '../repair/repair.js';
import type { UpstreamNodes } from '../upstream/upstream-nodes.js';
import { type Batch, type BatchListener, type Urgency, WriteBatcher } from './write-batcher.js';

/** How long a member that missed writes is skipped as a relay. */
const PASSED_OVER_MS = 5000;
/** Interval for refreshing the connections used for writes. Must be shorter than the idle timeout. */
const KEEP_MS = 20_000;
/** Delay between the last membership change and refreshing the connections, since changes come in bursts. */
const SETTLED_MS = 1000;
/** How long a route is used before the members are sorted by distance again. */
const ROUTE_MS = 100;

/**
 * Delivers each write to every member of the enclave, with few duplicates. `WriteBatcher` does the sending, and missed
 * writes go to `Repair`. Members that don't accept batches are left to `UpstreamNodes`.
 *
 * A large enclave is split into groups, and the first eligible member of each group is its relay. A node sends its
 * writes to its own group's relay, which forwards them to the rest of that group and to the other relays.
 */
export class Spreader implements BatchListener {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #repair: Repair;
  readonly #upstream: UpstreamNodes;
  readonly #quorums: Quorums;
  readonly #everybody: Part;
  readonly #batcher: WriteBatcher;
  readonly #ticker: Ticker;
  #connecting: Timer | undefined;
  /** Time until which each member is skipped as a relay, by member id. Bounded by the size of the enclave. */
  readonly #passedOver = new Map<string, number>();
  #known: { readonly enclave: readonly Member[]; readonly place: RingPosition } | undefined;
  #route: Route | undefined;

  constructor(
    ports: ClusterPorts,
    peers: Peers,
    repair: Repair,
    upstream: UpstreamNodes,
    quorums: Quorums,
    timeoutMs: number,
  ) {
    this.#ports = ports;
    this.#peers = peers;
    this.#repair = repair;
    this.#upstream = upstream;
    this.#quorums = quorums;
    this.#everybody = { from: peers.self.id, until: peers.self.id };
    this.#batcher = new WriteBatcher(ports, peers, timeoutMs, this);
    this.#ticker = new Ticker(ports.clock, KEEP_MS, () => this.#connect());
    peers.members.subscribe((event) => this.#memberChanged(event));
  }

  start(): void {
    this.#ticker.start();
  }

  /** Stops the timers and flushes all queued writes. */
  stop(): void {
    this.#ticker.stop();
    this.#connecting?.cancel();
    this.#connecting = undefined;
    this.#batcher.flush();
  }

  /**
   * Sends one of this node's writes to the enclave. The members that its quorum needs get it immediately. The message
   * itself doesn't set `wantsReply`.
   */
  begin(write: OutgoingWrite): void {
    const { members, voterTable } = this.#peers;
    const { copies, writesNeedVoters } = this.#quorums;
    if (write.waiter !== undefined) this.#upstream.expectAcks(write.message, write.waiter);
    const least = writesNeedVoters && voterTable.list === undefined ? majorityOf(voterTable.electorate) : 0;
    const acks = Math.max(copies, least) - members.ownCopies;
    const writes = [write];
    const isOneGroup = this.#place.otherGroups.length === 0;
    if (voterTable.list === undefined || !(writesNeedVoters || isOneGroup)) return this.#start(writes, acks);
    const route = this.#routeFor(voterTable.list);
    const wanted = writesNeedVoters ? Math.max(acks, route.votes) : acks;
    if (isOneGroup) {
      const order = writesNeedVoters ? route.members : route.nearest;
      this.#sendTo(order, writes, wanted, this.#quorums.replication - 1 - wanted);
      return this.#upstream.send(order, writes);
    }
    this.#start(writes, 0, this.#quorums.replication - 1 - wanted);
    // The relays may be volunteers, so the roots don't depend on them.
    const areRoots = members.roots.run(this.#peers.self.enclave);
    this.#askVotersFirst(write, areRoots ? Math.max(wanted, route.voters.length) : wanted, route);
  }

  /** Sends a write at once to these members, and to no others. */
  sendNow(write: OutgoingWrite, members: readonly Member[]): void {
    for (const member of members) this.#batcher.add(member, undefined, [write], 'now');
  }

  /** Has a member forward a write to the whole enclave. */
  relayThrough(member: Member, message: PutMessage): void {
    this.#batcher.add(member, this.#everybody, [{ message }], 'now');
  }

  /** Sends a write at once to the voters that haven't been asked for an ACK. */
  askVoters(write: OutgoingWrite): void {
    const { list } = this.#peers.voterTable;
    if (list === undefined || this.#peers.voterTable.isMixed) return;
    const { voters } = this.#routeFor(list);
    this.#ask(write, voters.length, voters);
  }

  /**
   * Resends a waiting write to a member that has just been verified, if the member is in `write.asked`. A member
   * ignores writes from a process that it doesn't know yet.
   */
  askAgain(write: OutgoingWrite, member: Member): void {
    if (write.waiter?.isWaiting && write.asked?.includes(member.id))
      this.#batcher.add(member, undefined, [write], 'now');
  }

  /**
   * Sends a write that the voters have decided to the members that lack it. If those are too many for one node, it goes
   * through the relays, which reach every member. Otherwise a lock goes at once, so that they refuse to overwrite it.
   */
  announce(message: PutMessage, lacks: (id: string) => boolean): void {
    const { members } = this.#place;
    const lacking = members.filter(({ id }) => lacks(id));
    if (lacking.length === 0) return;
    const writes = [{ message }];
    if (lacking.length > FULL_FAN_OUT) return this.#start(writes, 0);
    this.#sendTo(lacking, writes, 0, this.#quorums.replication - 1 - (members.length - lacking.length));
    this.#upstream.send(lacking, writes);
  }

  /**
   * Sends a write at once to the members that wait for it.
   *
   * @param isNew true if the other members need it too. In a large enclave, they get it through the relays
   */
  rush(message: PutMessage, waits: (id: string) => boolean, isNew: boolean): void {
    const { members } = this.#place;
    const direct = isNew && members.length <= FULL_FAN_OUT ? members : members.filter(({ id }) => waits(id));
    this.#sendTo(direct, [{ message }], direct.length, 0);
    if (isNew && direct.length < members.length) this.#start([{ message }], 0);
  }

  /** Relays writes to the part of the enclave that the sender specified. */
  passOn({ from, puts }: PutsMessage, part: Part): void {
    // The writer and this node already have the write, and so does a majority of the voters if it needs them.
    const { replication, writesNeedVoters } = this.#quorums;
    const soon = replication - (writesNeedVoters ? majorityOf(MAX_VOTERS) : 2);
    const writes = puts.map((message) => ({ message }));
    this.#cover(part, writes, 0, soon, from);
  }

  late({ writes }: Batch): void {
    if (this.#place.otherGroups.length === 0) return;
    const { list } = this.#peers.voterTable;
    const route = list && this.#quorums.writesNeedVoters ? this.#routeFor(list) : undefined;
    for (const write of writes.filter(({ waiter }) => waiter?.isWaiting)) {
      if (route === undefined) this.#ask(write, 1);
      else this.#askVotersFirst(write, 1, route);
    }
  }

  missed({ member, part, writes }: Batch): void {
    for (const { message } of writes) this.#repair.missed(member, message.key);
    if (part === undefined) return this.#hurry(writes);
    this.#passedOver.set(member.id, this.#ports.clock.monotonicMs() + PASSED_OVER_MS);
    if (isWhole(part)) this.#start(writes, 1);
    else this.#handOn(part, writes, 'later');
  }

  /**
   * This node's position in the ring. Includes unverified members that haven't failed a probe, so that a node that has
   * just started reaches all members.
   */
  get #place(): RingPosition {
    const enclave = this.#peers.members.enclavePeers();
    if (this.#known?.enclave !== enclave) {
      const members = enclave.filter((member) => member.verified || member.strikes === 0);
      this.#known = { enclave, place: placeOf(this.#peers.self.id, members) };
    }
    return this.#known.place;
  }

  #routeFor(list: VoterList): Route {
    const { self, members: table, latency } = this.#peers;
    const nowMs = this.#ports.clock.monotonicMs();
    const known = this.#route;
    if (known?.list === list && known.revision === table.revision && nowMs < known.untilMs) return known;
    const isVoter = ({ extension, isNonVoting }: Member): boolean =>
      extension !== undefined && !isNonVoting && isIn(list.voters, extension);
    const nearest = [...this.#place.members].sort((a, b) => latency.rankOf(a) - latency.rankOf(b));
    const voters = nearest.filter(isVoter);
    this.#route = {
      list,
      revision: table.revision,
      untilMs: nowMs + ROUTE_MS,
      nearest,
      members: [...voters, ...nearest.filter((member) => !isVoter(member))],
      voters,
      votes: majorityOf(list.voters.length) - Number(isIn(list.voters, self)),
    };
    return this.#route;
  }

  /**
   * Makes up for a member that won't acknowledge. In a single group, the other members' batches hold the writes too.
   */
  #hurry(writes: readonly OutgoingWrite[]): void {
    if (!writes.some(({ waiter }) => waiter?.isWaiting)) return;
    if (this.#place.otherGroups.length === 0) this.#batcher.flush();
    else for (const write of writes) if (write.waiter?.isWaiting) this.askVoters(write);
  }

  /** The relay of this node's group, or `undefined` if this node is the relay or there is only one group. */
  get #relay(): Member | undefined {
    const { group, otherGroups } = this.#place;
    if (otherGroups.length === 0) return undefined;
    return group.find((member) => member.id < this.#peers.self.id && this.#canRelay(member));
  }

  #relayOf(part: Part): Member | undefined {
    const members = this.#place.members.filter(({ id }) => isWithin(part, id));
    return members.find((member) => this.#canRelay(member)) ?? members.find((member) => this.#mayRelay(member));
  }

  #canRelay(member: Member): boolean {
    return isAvailable(member) && this.#mayRelay(member);
  }

  #mayRelay(member: Member): boolean {
    const untilMs = this.#passedOver.get(member.id);
    const isPassedOver = untilMs !== undefined && untilMs > this.#ports.clock.monotonicMs();
    return isOurs(member) && member.state === 'alive' && !isPassedOver;
  }

  /** @param soon number of further members that `--replication` asks for */
  #start(writes: readonly OutgoingWrite[], acks: number, soon = this.#quorums.replication - 1 - acks): void {
    const relay = this.#relay;
    if (relay === undefined) return this.#cover(this.#everybody, writes, acks, soon);
    this.#batcher.add(relay, this.#everybody, writes, urgencyOf(0, acks, soon));
    for (const write of acks > 0 ? writes : []) {
      write.asked ??= [];
      write.asked.push(relay.id);
      if (acks > 1) this.#ask(write, acks - 1);
    }
  }

  /** Other members can't stand in for a voter, so they come last. */
  #askVotersFirst(write: OutgoingWrite, count: number, { members, voters }: Route): void {
    const missing = this.#ask(write, count, voters);
    if (missing > 0) this.#ask(write, missing, members);
  }

  /**
   * Sends a write directly to `count` more members to get their ACKs. They will also receive it from the relay. Members
   * that have answered this node come first. Returns how many members are still missing.
   */
  #ask(write: OutgoingWrite, count: number, members = this.#place.members): number {
    write.asked ??= [];
    const { asked } = write;
    const most = asked.length + count;
    const askIf = (isFit: (member: Member) => boolean): void => {
      for (const member of members) {
        if (asked.length >= most) return;
        if (!isFit(member) || !this.#peers.voterTable.countsCopyOf(member) || asked.includes(member.id)) continue;
        asked.push(member.id);
        this.#batcher.add(member, undefined, [write], 'now');
      }
    };
    askIf((member) => this.#canRelay(member));
    askIf((member) => this.#mayRelay(member));
    return most - asked.length;
  }

  /**
   * Sends writes to each member in `part`. If `part` is the whole enclave, sends them to this node's group and to the
   * other groups' relays.
   *
   * @param acks number of members that get the writes at urgency `now`
   * @param soon number of further members that get them at urgency `soon`
   * @param except a member that already has them
   */
  #cover(part: Part, writes: readonly OutgoingWrite[], acks = 0, soon = 0, except?: string): void {
    const { members, group, otherGroups } = this.#place;
    const near = isWhole(part) ? group : members.filter(({ id }) => isWithin(part, id));
    let rank = this.#sendTo(near, writes, acks, soon, except);
    if (!isWhole(part)) return;
    for (const other of otherGroups) this.#handOn(other, writes, urgencyOf(rank++, acks, soon));
    this.#upstream.send(members, writes, except);
  }

  /** Like `#cover`, for the given members in their order. Returns how many of them are available. */
  #sendTo(
    members: readonly Member[],
    writes: readonly OutgoingWrite[],
    acks: number,
    soon: number,
    except?: string,
  ): number {
    let rank = 0;
    for (const member of members) {
      if (member.id === except || isUpstream(member)) continue;
      const urgency = isAvailable(member) ? urgencyOf(rank++, acks, soon) : 'later';
      this.#batcher.add(member, undefined, writes, urgency);
    }
    return rank;
  }

  /** Sends the writes to another group's relay, or directly to the group's members if it has no relay. */
  #handOn(part: Part, writes: readonly OutgoingWrite[], urgency: Urgency): void {
    const relay = this.#relayOf(part);
    if (relay === undefined) this.#cover(part, writes);
    else this.#batcher.add(relay, part, writes, urgency);
  }

  #memberChanged({ member }: MemberEvent): void {
    if (!isLive(member)) this.#passedOver.delete(member.id);
    this.#connecting?.cancel();
    this.#connecting = this.#ports.clock.setTimer(SETTLED_MS, () => this.#connect());
  }

  /** Keeps connections open to the members that this node sends writes to, so that no write waits for a handshake. */
  #connect(): void {
    const relay = this.#relay;
    const relays = this.#place.otherGroups.flatMap((part) => this.#relayOf(part) ?? []);
    const members = relay === undefined ? [...this.#place.group, ...relays] : [relay];
    for (const { address } of members) this.#ports.transport.keepConnected(address);
  }
}

/** The order in which members get a write. */
interface Route {
  readonly list: VoterList;
  /** The member table's revision when the route was built. */
  readonly revision: number;
  readonly untilMs: number;
  /** All members, nearest first. */
  readonly nearest: readonly Member[];
  /** The same, with the voters in front. */
  readonly members: readonly Member[];
  readonly voters: readonly Member[];
  /** Number of voters that must acknowledge, apart from this node. */
  readonly votes: number;
}

/** @param rank the member's position among the recipients, starting at 0 */
function urgencyOf(rank: number, acks: number, soon: number): Urgency {
  if (rank < acks) return 'now';
  return rank < acks + soon ? 'soon' : 'later';
}

/** A node's position in its enclave. The members form a ring, sorted by id. */
export interface RingPosition {
  /** All other members in ring order, starting with the one after this node. */
  readonly members: readonly Member[];
  /** The other members of this node's group. */
  readonly group: readonly Member[];
  /** The id ranges of the other groups. */
  readonly otherGroups: readonly Part[];
}

/**
 * Splits the enclave into groups of equal size. A group has up to 11 nodes, or √n if that is larger, so a small enclave
 * is one group.
 */
export function placeOf(selfId: string, others: readonly Member[]): RingPosition {
  const ids = [selfId, ...others.map(({ id }) => id)].sort();
  const count = Math.ceil(ids.length / Math.max(FULL_FAN_OUT + 1, Math.sqrt(ids.length)));
  const startOf = (group: number): string => ids[Math.floor((group * ids.length) / count)] ?? selfId;
  const parts = Array.from({ length: count }, (_, at) => ({ from: startOf(at), until: startOf((at + 1) % count) }));
  const sorted = [...others].sort((a, b) => (a.id < b.id ? -1 : 1));
  const members = [...sorted.filter(({ id }) => id > selfId), ...sorted.filter(({ id }) => id < selfId)];
  const own = parts.find((part) => isWithin(part, selfId));
  return {
    members,
    group: members.filter(({ id }) => own !== undefined && isWithin(own, id)),
    otherGroups: parts.filter((part) => part !== own),
  };
}

export function isWithin({ from, until }: Part, id: string): boolean {
  return from < until ? id >= from && id < until : id >= from || id < until;
}

export function isWhole({ from, until }: Part): boolean {
  return from === until;
}
