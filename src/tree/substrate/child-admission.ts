import { formatHostPort } from '../../basics/address.js';
import { isForeign } from '../../gossip/peers/self.js';
import type { Clock, Timer } from '../../ports/ports.js';
import { isTooOld } from '../../wire/protocol.js';
import type { Candidate, HelloFrame } from '../frame.js';
import type { FrameAge } from '../ports.js';
import { chooseAlternatives, chooseUnreached, LoadBalancer, majorityFor, memberCandidates } from './alternatives.js';
import type { ChildSocket } from './child-socket.js';
import type { AdmissionResult } from './child-state.js';
import type { Children } from './children.js';
import type { ClusterForParent, ParentParts } from './cluster-for-parent.js';
import { isPeerChild } from './peer-children.js';

/** How long a child's existing socket has to answer a ping when a new socket claims the same id, in milliseconds. */
const CONTEST_MS = 2000;

interface Contest {
  readonly incumbent: ChildSocket;
  /** Bytes received from the incumbent before it was pinged. */
  readonly bytesBefore: number;
  readonly timer: Timer;
  challenger: ChildSocket;
}

/**
 * Decides between two sockets that claim the same node id. The old socket is pinged and keeps the id if it answers. The
 * check continues even if the new socket closes, because that child will reconnect. If both sockets belong to the same
 * process, the old one is considered dead without a ping.
 */
export class IdContests {
  readonly #clock: Clock;
  readonly #children: Children;
  /** Keyed by node id. At most one per child. */
  readonly #open = new Map<string, Contest>();

  constructor(clock: Clock, children: Children) {
    this.#clock = clock;
    this.#children = children;
  }

  /** Returns true unless another open socket is already challenging for this id. */
  isFree(id: string): boolean {
    const contest = this.#open.get(id);
    return contest === undefined || contest.challenger.state === 'closed';
  }

  begin(challenger: ChildSocket): void {
    const { id } = challenger;
    const contest = this.#open.get(id);
    if (contest !== undefined) {
      contest.challenger = challenger;
      return;
    }
    const incumbent = this.#children.get(id);
    if (incumbent !== undefined && isSameProcess(incumbent, challenger)) incumbent.feed('ousted');
    if (incumbent === undefined || incumbent.state === 'closed') return challenger.feed('rival-gone');
    const timer = this.#clock.setTimer(CONTEST_MS, () => this.#timeOut(id));
    this.#open.set(id, { incumbent, bytesBefore: incumbent.bytesReceived, timer, challenger });
    incumbent.ping();
  }

  /** Called when a socket answers a ping. */
  answered(socket: ChildSocket): void {
    if (this.#open.get(socket.id)?.incumbent === socket) this.#end(socket.id)?.challenger.feed('rival-alive');
  }

  /** Called when a child detaches. */
  detached(socket: ChildSocket): void {
    if (this.#open.get(socket.id)?.incumbent === socket) this.#end(socket.id)?.challenger.feed('rival-gone');
  }

  stop(): void {
    for (const { timer } of this.#open.values()) timer.cancel();
    this.#open.clear();
  }

  /** The pong may be stuck behind a large frame, so any received bytes prove that the incumbent is alive. */
  #timeOut(id: string): void {
    const contest = this.#end(id);
    if (contest === undefined) return;
    const { incumbent, bytesBefore, challenger } = contest;
    if (incumbent.bytesReceived !== bytesBefore) return challenger.feed('rival-alive');
    incumbent.feed('ousted');
    challenger.feed('rival-gone');
  }

  #end(id: string): Contest | undefined {
    const contest = this.#open.get(id);
    contest?.timer.cancel();
    this.#open.delete(id);
    return contest;
  }
}

function isSameProcess({ instance }: ChildSocket, challenger: ChildSocket): boolean {
  return instance !== undefined && instance === challenger.instance;
}

export interface Decision {
  readonly verdict: AdmissionResult;
  /** Other parents that a rejected child can try. */
  readonly alternatives: readonly Candidate[];
}

/** Decides which nodes may attach to this one. */
export class ChildAdmission {
  readonly #parts: ParentParts;
  readonly #contests: IdContests;
  readonly #balancer: LoadBalancer;

  constructor(parts: ParentParts, contests: IdContests) {
    this.#parts = parts;
    this.#contests = contests;
    this.#balancer = new LoadBalancer(parts.cluster);
  }

  judge(hello: HelloFrame): Decision {
    const verdict = this.#verdictOn(hello);
    const { nodeId: id, enclave } = hello;
    if (verdict === 'at-capacity' || verdict === 'draining') {
      return { verdict, alternatives: this.alternatives({ id, enclave }) };
    }
    if (verdict === 'no-majority')
      return { verdict, alternatives: chooseUnreached(this.#parts.rng, this.#parts.cluster, enclave) };
    const chosen = verdict === 'elsewhere' ? this.#balancer.choose(enclave) : undefined;
    return { verdict, alternatives: chosen === undefined ? [] : [chosen] };
  }

  /** Returns other parents for a child to try when this node is full or draining. */
  alternatives(child: { readonly id: string; readonly enclave: string }): readonly Candidate[] {
    return chooseAlternatives(this.#parts.rng, memberCandidates(this.#parts.cluster), child);
  }

  #verdictOn(hello: HelloFrame): AdmissionResult {
    const { nodeId: id, address, httpPort, enclave, extension } = hello;
    if (isForeign(this.#parts.self, extension)) {
      this.#parts.cluster.members.otherClusters.keptOut({ id, address, httpPort, ...(extension && { extension }) });
      return 'foreign';
    }
    const { tooOld } = this.#parts.cluster.members;
    const where = formatHostPort({ host: address, port: httpPort });
    if (extension !== undefined && isTooOld(extension.protocol)) {
      tooOld.note(id, where);
      return 'too-old';
    }
    tooOld.forget(id, where);
    if (extension !== undefined && !childAge(this.#parts).admitsFrom(id, extension.sentMs)) return 'outdated';
    this.#parts.age.met(id, extension?.clockMs);
    const conflict = this.#conflictOver(hello);
    if (conflict !== undefined) return conflict;
    if (this.#parts.children.isClosed) return 'draining';
    if (extension?.majority && !this.#provesMajority(enclave, extension.cutOffMs)) return 'no-majority';
    return this.#placeFor(id, enclave, extension);
  }

  /** Says why the child can't have its id, if this node, a root or a live member has it. */
  #conflictOver({ nodeId: id, address, httpPort, extension }: HelloFrame): AdmissionResult | undefined {
    const { self, cluster } = this.#parts;
    if (id === self.id || cluster.members.rootAddressOf(id) !== undefined) return 'id-taken';
    const child = { id, isOurs: extension !== undefined, address: { host: address, port: httpPort } };
    if (!isAliveMember(cluster, id) || isPeerChild(cluster, child)) return undefined;
    const instance = cluster.members.get(id)?.extension?.instance;
    return instance !== undefined && instance === extension?.instance ? 'still-member' : 'id-taken';
  }

  /**
   * Doubt counts as no, or children would move to a node that is about to notice the same partition. So does being in
   * another enclave, or children would move back and forth between this node and their own enclave.
   */
  isInMajority(enclave: string): boolean {
    return enclave === this.#parts.self.enclave && majorityFor(this.#parts.cluster, enclave) === 'held';
  }

  /** The partition that cut the child's parent off may have cut this node off too, so only later answers count. */
  #provesMajority(enclave: string, cutOffMs: number | undefined): boolean {
    return this.isInMajority(enclave) && (cutOffMs === undefined || this.#parts.cluster.silent.checkMajority(cutOffMs));
  }

  /**
   * A reconnecting child replaces its old socket, so it needs no free slot. A child is redirected at most once to
   * balance load. Upstream nodes are never redirected, because they treat a goodbye as final.
   */
  #placeFor(id: string, enclave: string, extension: HelloFrame['extension']): AdmissionResult {
    const children = this.#parts.children;
    if (children.get(id) !== undefined) return this.#contests.isFree(id) ? 'contested' : 'id-taken';
    if (children.room === 0) return 'at-capacity';
    const mayBeRedirected = extension !== undefined && extension.isRedirected === undefined;
    return mayBeRedirected && this.#balancer.isUneven(enclave, children) ? 'elsewhere' : 'admitted';
  }
}

/** Returns the age check for a child's frames. On an open network, a child can't move the cluster time. */
export function childAge({ age, cluster: { members } }: ParentParts): FrameAge {
  return members.roots.isOpen ? age.ofVolunteers : age;
}

/** Returns true if the id belongs to a member that is alive and verified. */
export function isAliveMember({ members }: ClusterForParent, id: string): boolean {
  const member = members.get(id);
  return member?.state === 'alive' && member.verified;
}
