import { parseHostPort } from '../../basics/address.js';
import { type MemberEvent, type MemberEventKind, memberInfo } from '../../gossip/peers/member.js';
import { selfInfo } from '../../gossip/peers/self.js';
import { type Rng, shuffled, type Timer } from '../../ports/ports.js';
import { Ticker, Turns } from '../../ports/timers.js';
import type { NodeInfo } from '../../wire/message.js';
import {
  briefInfo,
  type Candidate,
  candidateOf,
  MAX_VIEW_MEMBERS,
  type ParentTerms,
  type TopologySyncFrame,
  type ViewFrame,
} from '../frame.js';
import { chooseUnreached, majorityFor, memberCandidates } from './alternatives.js';
import type { ChildSocket } from './child-socket.js';
import type { ParentParts } from './cluster-for-parent.js';

/** How long membership updates are collected before they are sent, in milliseconds. */
const BATCH_MS = 200;
/**
 * The maximum interval between membership updates to the children, in milliseconds. Updates are repeated because a
 * member's room can change while the membership stays the same.
 */
const VIEW_PERIOD_MS = 10_000;
/** How many children are sent the member list in one turn of the event loop. This takes 1 to 2 ms. */
const CHILDREN_A_TURN = 64;

/** Events that make a member available as a parent, or change its address. */
const ARRIVALS: ReadonlySet<MemberEventKind> = new Set(['joined', 'returned', 'restarted', 'moved']);
const DEPARTURES: ReadonlySet<MemberEventKind> = new Set(['evicted', 'left', 'removed']);

/**
 * Keeps children informed of the cluster's members. A repram-node child gets the whole list in a `view` frame, which
 * also says who is dead, what this node can promise, and whether it is cut off. An upstream node gets one frame per new
 * member.
 */
export class ClusterView {
  readonly #parts: ParentParts;
  readonly #ticker: Ticker;
  readonly #turns: Turns;
  /** New members that haven't been announced to the children yet, by id. Bounded by the number of members. */
  readonly #arrived = new Map<string, NodeInfo>();
  /** The view last sent to each child. */
  readonly #told = new WeakMap<ChildSocket, ViewFrame>();
  #timer: Timer | undefined;

  constructor(parts: ParentParts) {
    this.#parts = parts;
    this.#ticker = new Ticker(parts.clock, VIEW_PERIOD_MS, () => this.#sendViews());
    this.#turns = new Turns(parts);
  }

  get terms(): ParentTerms {
    const { ttl, calls } = this.#parts.cluster;
    const { weakness } = calls;
    return { maxTtlSeconds: ttl.maxSeconds, ...(weakness && { weakness }) };
  }

  start(): void {
    this.#ticker.start();
  }

  stop(): void {
    this.#ticker.stop();
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#arrived.clear();
  }

  sendTo(child: ChildSocket): void {
    if (child.isOurs) this.#send(child, this.#viewOf(child.enclave));
  }

  memberChanged({ kind, member }: MemberEvent): void {
    if (this.#parts.children.size === 0) return;
    if (ARRIVALS.has(kind)) this.#arrived.set(member.id, memberInfo(member));
    else if (DEPARTURES.has(kind)) this.#arrived.delete(member.id);
    else return this.checkMajority();
    this.#sendSoon();
  }

  /** Sends new views if this node has lost or regained a majority since the last ones, or if its terms have changed. */
  checkMajority(): void {
    const { maxTtlSeconds, weakness } = this.terms;
    const isOutdated = (child: ChildSocket): boolean => {
      const told = this.#told.get(child);
      if (told === undefined) return false;
      const hasNewTerms = told.maxTtlSeconds !== maxTtlSeconds || told.weakness !== weakness;
      return hasNewTerms || this.#isCutOff(child.enclave) !== (told.cutOffFrom !== undefined);
    };
    if (this.#timer === undefined && this.#parts.children.attached().some(isOutdated)) this.#sendSoon();
  }

  #isCutOff(enclave: string): boolean {
    return majorityFor(this.#parts.cluster, enclave) === 'lost';
  }

  #sendSoon(): void {
    this.#timer ??= this.#parts.clock.setTimer(BATCH_MS, () => this.#sendUpdates());
  }

  #sendUpdates(): void {
    this.#timer = undefined;
    const arrived = [...this.#arrived.values()];
    this.#arrived.clear();
    this.#sendViews();
    const foreign = this.#parts.children.attached().filter((child) => !child.isOurs);
    if (foreign.length === 0) return;
    for (const info of arrived) {
      const frame: TopologySyncFrame = { type: 'topology_sync', message: this.#parts.composer.sync(briefInfo(info)) };
      for (const child of foreign) child.send(frame);
    }
  }

  #sendViews(): void {
    const children = this.#parts.children.attached().filter((child) => child.isOurs);
    for (let at = 0; at < children.length; at += CHILDREN_A_TURN) {
      this.#turns.take(() => this.#sendViewsTo(children.slice(at, at + CHILDREN_A_TURN)));
    }
  }

  /** Children in the same enclave share one frame, so that it is encoded only once. */
  #sendViewsTo(children: readonly ChildSocket[]): void {
    const views = new Map<string, ViewFrame>();
    for (const child of children) {
      const view = views.get(child.enclave) ?? this.#viewOf(child.enclave);
      views.set(child.enclave, view);
      this.#send(child, view);
    }
  }

  #send(child: ChildSocket, view: ViewFrame): void {
    this.#told.set(child, view);
    child.send(view);
  }

  #viewOf(enclave: string): ViewFrame {
    const self = candidateOf(selfInfo(this.#parts.self), this.#parts.children.room);
    const members = chooseMembers(this.#parts.rng, memberCandidates(this.#parts.cluster), enclave);
    const dead = deadFor(this.#parts, enclave);
    return {
      type: 'view',
      replicas: replicasFor(this.#parts, enclave),
      members: [self, ...members],
      ...(dead.length > 0 && { dead }),
      ...this.terms,
      ...(this.#isCutOff(enclave) && { cutOffFrom: chooseUnreached(this.#parts.rng, this.#parts.cluster, enclave) }),
    };
  }
}

/** Includes voters that this node hasn't met. If there are no replicas, the child doesn't wait for its writes. */
function replicasFor({ cluster: { members, voterTable, quorums } }: ParentParts, enclave: string): number {
  if (!voterTable.decidesFor(enclave)) return members.replicaCount(enclave);
  return Math.max(quorums.replicas, voterTable.list?.voters.length ?? 0);
}

/** Includes voters that this node hasn't met, because they died before it started. */
function deadFor({ cluster: { members, voterTable }, self }: ParentParts, enclave: string): readonly Candidate[] {
  const unmet = (voterTable.list?.voters ?? []).flatMap((voter, _, voters) => {
    const { id } = voter;
    const isKnown = id === self.id || members.get(id) || voterTable.nodeOf(voter, voters);
    const address = isKnown || voterTable.isWrittenOff(voter) ? undefined : parseHostPort(voter.address);
    return address ? [{ id, address: address.host, httpPort: address.port, enclave: self.enclave }] : [];
  });
  const dead = members.dead().map((member) => candidateOf(memberInfo(member)));
  const rank = (candidate: Candidate): number => (candidate.enclave === enclave ? 0 : 1);
  return [...unmet, ...dead].sort((a, b) => rank(a) - rank(b)).slice(0, MAX_VIEW_MEMBERS);
}

/**
 * Picks the members to list in a `view` frame, in random order, starting with the given enclave. Leaves room for this
 * node.
 */
function chooseMembers(rng: Rng, members: readonly Candidate[], enclave: string): readonly Candidate[] {
  const near = members.filter((member) => member.enclave === enclave);
  const far = members.filter((member) => member.enclave !== enclave);
  return [...shuffled(rng, near), ...shuffled(rng, far)].slice(0, MAX_VIEW_MEMBERS - 1);
}
