import { sameHostPort } from '../../basics/address.js';
import type { ClusterPorts } from '../../ports/cluster-ports.js';
import { sample } from '../../ports/ports.js';
import type { BootstrapAnswer, BootstrapRequest, JoinerLinks, NodeInfo } from '../../wire/message.js';
import { isDialable } from '../../wire/node-info.js';
import type { Formation } from '../formation/formation.js';
import { describeCluster, isRelated } from '../formation/merge-rule.js';
import { barredProcess, wordToRemoved } from '../membership/word-to-removed.js';
import { isLive, isUpstream, type Member, memberInfo } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';
import { isForeign, selfBootstrapRequest, selfInfo } from '../peers/self.js';
import { addressOf, isSameProcess } from '../peers/transitions.js';
import { DIAL_BACK_MS, DialBacks } from './dial-backs.js';
import { type JoinTokens, TOKEN_FAULTS, TOKEN_PROBLEMS, type TokenFault } from './join-tokens.js';

/**
 * - `welcome`: the joiner is admitted, and the answer lists all nodes. Three kinds of joiners get this answer without
 *   being admitted: those with another identity, those that couldn't be dialled back, and upstream nodes without an
 *   address, which then attach to a listed node.
 * - `self`: the joiner is this node, which has itself as a seed.
 * - `id-taken`: the joiner has the id of this node, or of a member that is still running.
 * - `refused`: the member table is full, the joiner claims this node's address, or the joiner was removed.
 * - `foreign`: the joiner belongs to another cluster. `cluster` is this node's cluster name.
 * - `uninvited`: the joiner is unknown and has no valid join token. `why` gives the reason.
 * - `too-old`: this node doesn't mix with the joiner's release.
 * - `busy`: too many dial-backs are in progress, or this node's own id is taken. A dial-back can't be skipped, because
 *   a joiner only requests it once.
 * - `early`: this node may still attach, and the joiner may be a neighbour's node.
 */
export type JoinDecision =
  | { readonly kind: 'welcome'; readonly answer: BootstrapAnswer }
  | { readonly kind: 'foreign'; readonly cluster: string }
  | { readonly kind: 'uninvited'; readonly why: string }
  | { readonly kind: 'self' | 'id-taken' | 'refused' | 'too-old' | 'busy' | 'early' };

/** Maximum number of members to list in the reply to a joiner from another cluster. */
const MAX_SAMPLED = 16;

const NO_LINKS: JoinerLinks = { isSeed: false, seedDigests: [] };

/** Placeholder for a removed process whose instance is unknown. Real instances are hexadecimal, so it can't collide. */
const UNKNOWN_INSTANCE = 'unknown';

/**
 * The seed's side of a join (`Joiner` is the other side). Checks the joiner's cluster, reachability and join token,
 * adds it to the member table, and replies with the list of nodes.
 */
export class JoinAdmission {
  readonly #ports: ClusterPorts;
  readonly #peers: Peers;
  readonly #formation: Formation;
  readonly #tokens: JoinTokens | undefined;
  readonly #dialBacks: DialBacks;

  /** @param tokens only set if unknown nodes need a join token */
  constructor(ports: ClusterPorts, peers: Peers, formation: Formation, tokens?: JoinTokens) {
    this.#formation = formation;
    this.#ports = ports;
    this.#peers = peers;
    this.#tokens = tokens;
    this.#dialBacks = new DialBacks(ports, peers);
  }

  /**
   * Handles a join request. Never rejects.
   *
   * @param seen the IP address that the request came from
   * @param isOutsider whether this node may still attach, and doesn't know that address
   */
  receive(request: BootstrapRequest, seen?: string, isOutsider = false): JoinDecision | Promise<JoinDecision> {
    if (isOutsider && !this.isCheck(request) && !isRelated(this.#formation.mergeFacts, request.links ?? NO_LINKS))
      return this.#putOff(request);
    const { cluster } = this.#peers.self;
    if (cluster !== undefined && isForeign(this.#peers.self, request.extension)) {
      this.#peers.members.learn(infoOf(request), 'direct');
      return { kind: 'foreign', cluster };
    }
    const joiner = infoOf(request);
    if (this.#peers.members.refusesAsTooOld(joiner, request.check ? 'hearsay' : 'direct')) return { kind: 'too-old' };
    if (this.isCheck(request)) return this.#check(request, seen);
    if (this.#peers.members.hasRootsId(joiner)) return { kind: 'id-taken' };
    // A new process with this node's id has no identity yet, but must still learn that the id is taken.
    const isTwin = joiner.id === this.#peers.self.id && !request.extension?.identity?.id;
    return isTwin || !this.#peers.members.hasOtherIdentity(joiner) ? this.#admit(request) : this.#receiveOther(request);
  }

  /** Dials the joiner back all the same. Otherwise nodes whose seeds form a ring would all wait for each other. */
  async #putOff(request: BootstrapRequest): Promise<JoinDecision> {
    if (request.wantsReach) await this.#dialBacks.run(1, () => this.#dialBacks.reaches(infoOf(request)));
    return { kind: 'early' };
  }

  /** Whether the request only asks this node to dial some addresses. It admits nobody. */
  isCheck({ check }: BootstrapRequest): boolean {
    return check !== undefined;
  }

  /** An attached node lists nobody in its answer, and a member lists itself. */
  async #check(request: BootstrapRequest, seen: string | undefined): Promise<JoinDecision> {
    const { self, members } = this.#peers;
    if (request.nodeId === self.id) return this.#receive(request);
    if (request.check?.length === 0) return this.#checkId(infoOf(request));
    const asker = infoOf(request);
    const known = members.get(request.nodeId);
    // A node checks its address after a long pause, just as the others are about to evict it. A check has no pass, so
    // on an open network anybody could have sent it.
    if (known?.state === 'suspect' && isSameProcess(asker, known) && !members.roots.isOpen) members.heard(known.id);
    const reachedAt = await this.#dialBacks.check(asker, request.check ?? [], seen);
    if (reachedAt === undefined) return { kind: 'busy' };
    const peers = this.#formation.attachment() === undefined ? [selfInfo(self)] : [];
    return { kind: 'welcome', answer: { peers, reachable: reachedAt.length > 0, reachedAt } };
  }

  async #checkId(asker: NodeInfo): Promise<JoinDecision> {
    const isTaken = await this.#dialBacks.run(1, () => this.#isRunning(this.#namesakeOf(asker)));
    if (isTaken === undefined) return { kind: 'busy' };
    return isTaken ? { kind: 'id-taken' } : { kind: 'welcome', answer: { peers: [] } };
  }

  /**
   * Handles a joiner with a different cluster identity. This node either joins the joiner's cluster or replies with a
   * description of its own.
   */
  async #receiveOther(request: BootstrapRequest): Promise<JoinDecision> {
    const { self, members } = this.#peers;
    const joiner = infoOf(request);
    const links = request.links ?? NO_LINKS;
    const close = this.#formation.called(joiner, links);
    if (close !== undefined) return Promise.resolve(this.#admit(request)).finally(close);
    const peers = [...sample(this.#ports.rng, members.live(), MAX_SAMPLED).map(memberInfo), selfInfo(self)];
    return { kind: 'welcome', answer: { peers, other: describeCluster(this.#formation.mergeFacts, joiner, links) } };
  }

  #admit(request: BootstrapRequest): JoinDecision | Promise<JoinDecision> {
    const { self } = this.#peers;
    const joiner = infoOf(request);
    if (joiner.id === self.id) return this.#receive(request);
    // The joiner would take this node for the member whose id it has. If it expects another node at this address,
    // the seeds may be about to say that this node's id is taken.
    const isUnexpected = (request.links?.expects ?? self.id) !== self.id;
    if (self.isIdTaken || (isUnexpected && this.#formation.isHolding)) return { kind: 'busy' };
    if (!this.#mayHaveNamesakeAt(request)) return this.#admitJoiner(request);
    return this.#dialBacks.run(1, () => this.#admitIfIdIsFree(request)) ?? { kind: 'busy' };
  }

  /**
   * Whether the joiner's cluster may have given this node's id to another machine. A running cluster keeps calling a
   * seed's address after that machine was replaced, and may do so before this node has asked any member.
   */
  #mayHaveNamesakeAt({ extension, links }: BootstrapRequest): boolean {
    const { self, members } = this.#peers;
    const isRunning = extension !== undefined && !extension.seeking;
    const isOutside = !this.#formation.isSettled || members.live().length === 0;
    return isRunning && isOutside && links?.expects !== self.id;
  }

  async #admitIfIdIsFree(request: BootstrapRequest): Promise<JoinDecision> {
    const question = { ...selfBootstrapRequest(this.#peers.self), check: [] };
    const outcome = await this.#ports.transport.bootstrap(addressOf(infoOf(request)), question, DIAL_BACK_MS);
    return outcome.kind === 'id-taken' ? { kind: 'busy' } : this.#admitJoiner(request);
  }

  #admitJoiner(request: BootstrapRequest): JoinDecision | Promise<JoinDecision> {
    const joiner = infoOf(request);
    if (!request.wantsReach && this.#namesakeOf(joiner) === undefined) return this.#receive(request);
    if (this.#hasAnswered(joiner)) return withReach(this.#receive(request));
    return this.#dialBacks.run(1, () => this.#receiveAfterLook(request)) ?? { kind: 'busy' };
  }

  async #receiveAfterLook(request: BootstrapRequest): Promise<JoinDecision> {
    const joiner = infoOf(request);
    const reachable = !request.wantsReach || (await this.#dialBacks.reaches(joiner));
    const isIdTaken = reachable && (await this.#isRunning(this.#namesakeOf(joiner)));
    if (isIdTaken) return { kind: 'id-taken' };
    if (!reachable) {
      const others = this.#peers.members.live().filter(({ id }) => id !== request.nodeId);
      return { kind: 'welcome', answer: { peers: [...others.map(memberInfo), selfInfo(this.#peers.self)], reachable } };
    }
    // This node may have started or joined a cluster while it waited.
    if (this.#peers.members.hasOtherIdentity(joiner)) return this.#receiveOther(request);
    return request.wantsReach ? withReach(this.#receive(request)) : this.#receive(request);
  }

  /**
   * Returns the live member that has the joiner's id, if that is another process at another address. A REPRAM node doesn't
   * count, because it accepts a PING for any id. Sopholeth, which sends `inbound`, accepts only its own.
   */
  #namesakeOf(joiner: NodeInfo): Member | undefined {
    const known = this.#peers.members.get(joiner.id);
    if (known?.state !== 'alive' || (isUpstream(known) && known.inbound === undefined)) return undefined;
    // A root gets its id back from a volunteer.
    if (!known.isRoot && this.#peers.members.roots.has(addressOf(joiner))) return undefined;
    return isSameProcess(joiner, known) || sameHostPort(addressOf(joiner), known.address) ? undefined : known;
  }

  /** Whether the member's own process answers. Its address may also lead to the joiner. */
  async #isRunning(member: Member | undefined): Promise<boolean> {
    if (member === undefined) return false;
    const { address, extension } = member;
    const outcome = await this.#ports.transport.send(address, this.#peers.composer.ping(member), DIAL_BACK_MS);
    if (outcome.kind !== 'ok') return false;
    const { reply } = outcome;
    if (reply === undefined) return isUpstream(member);
    return reply.type === 'PONG' && reply.nodeInfo?.extension?.instance === extension?.instance;
  }

  /** Whether this process is already known to be reachable at this address, from an earlier request or from gossip. */
  #hasAnswered(joiner: NodeInfo): boolean {
    const known = this.#peers.members.get(joiner.id);
    const isAnswering = known?.state === 'alive' && known.reachable;
    return isAnswering && isSameProcess(joiner, known) && sameHostPort(addressOf(joiner), known.address);
  }

  #receive(request: BootstrapRequest): JoinDecision {
    if (request.nodeId === this.#peers.self.id) {
      return { kind: request.extension?.instance === this.#peers.self.instance ? 'self' : 'id-taken' };
    }
    const joiner = infoOf(request);
    if (!this.#mayBeMember(joiner)) return { kind: 'welcome', answer: { peers: this.#listWith(joiner) } };
    const { members } = this.#peers;
    this.#tellRemoved(joiner);
    const isInvited = members.needsToken(joiner);
    const fault = isInvited ? this.#tokens?.faultOf(request) : undefined;
    if (fault !== undefined) return this.#keepOut(joiner, fault);
    const known = members.get(joiner.id);
    const isListed = known !== undefined && isLive(known);
    if (!members.admit(joiner)) return this.#turnAway(joiner);
    if (isInvited) this.#tokens?.use(request);
    const peers = this.#listWith(this.#asKnown(joiner));
    // If join tokens are required, the other members only accept the joiner once a member vouches for it.
    if (joiner.extension === undefined || (members.gate !== undefined && !isListed)) this.#announce(joiner);
    const time = {
      atMs: this.#ports.clock.clusterMs() + 1,
      ...(members.roots.isOpen && { isTimeBinding: true as const }),
    };
    return { kind: 'welcome', answer: { peers, ...(joiner.extension && time) } };
  }

  #keepOut(joiner: NodeInfo, fault: TokenFault): JoinDecision {
    this.#peers.members.gate?.turnedAway(joiner, TOKEN_PROBLEMS[fault]);
    return { kind: 'uninvited', why: TOKEN_FAULTS[fault] };
  }

  /**
   * Answers a joiner that the member table rejected. A removed process is refused, but a new process with its id may
   * join. If the new process's clock is behind, the answer contains the barred incarnation, so that it can retry with a
   * higher one.
   *
   * A tombstone without an instance is for an upstream node. The joiner runs repram-node, so it is a different process.
   */
  #turnAway(joiner: NodeInfo): JoinDecision {
    const { members } = this.#peers;
    const tombstone = members.tombstones.get(joiner.id);
    if (tombstone === undefined || joiner.extension === undefined) return { kind: 'refused' };
    const { incarnation, instance } = barredProcess(members, tombstone);
    if (joiner.extension.instance === instance) return { kind: 'refused' };
    const extension = { incarnation, instance: instance ?? UNKNOWN_INSTANCE, protocol: joiner.extension.protocol };
    return { kind: 'welcome', answer: { peers: [{ ...joiner, extension }] } };
  }

  /**
   * Notifies a removed process of its removal. The process may know none of the current members, so this PING also
   * gives it a member to hand off its data to.
   */
  #tellRemoved({ id, address, httpPort, extension }: NodeInfo): void {
    const tombstone = this.#peers.members.tombstones.get(id);
    if (tombstone?.instance === undefined || tombstone.instance !== extension?.instance) return;
    const to = { id, address: { host: address, port: httpPort } };
    const ping = this.#peers.composer.ping(to, { updates: wordToRemoved(this.#peers.members, tombstone) });
    void this.#ports.transport.send(to.address, ping, DIAL_BACK_MS);
  }

  /**
   * Whether the joiner can be a member. An upstream node can't if it has no usable address or claims this node's
   * address.
   * It still gets the node list. Otherwise it would act as a cluster of its own and lose the writes it receives.
   */
  #mayBeMember(joiner: NodeInfo): boolean {
    const claimsOwnAddress = sameHostPort(addressOf(joiner), this.#peers.self.address);
    return isDialable(joiner) && !(joiner.extension === undefined && claimsOwnAddress);
  }

  /** Lists all live nodes, including the joiner and this node. */
  #listWith(joiner: NodeInfo): readonly NodeInfo[] {
    const others = this.#peers.members.live().filter(({ id }) => id !== joiner.id);
    return [...others.map(memberInfo), joiner, selfInfo(this.#peers.self)];
  }

  /**
   * Announces the joiner to all members. Unlike repram-node, an upstream node doesn't introduce itself to them, and
   * members ignore nodes that they don't know.
   */
  #announce(joiner: NodeInfo): void {
    for (const member of this.#peers.members.live()) {
      if (member.id !== joiner.id) void this.#peers.sender.send(member, this.#peers.composer.sync(joiner));
    }
  }

  /**
   * Returns the joiner's description with the incarnation from the member table. If the joiner's own incarnation is
   * lower, this shows it which value to exceed.
   */
  #asKnown(joiner: NodeInfo): NodeInfo {
    const known = this.#peers.members.get(joiner.id)?.extension;
    return joiner.extension === undefined || known === undefined ? joiner : { ...joiner, extension: known };
  }
}

/** Adds a successful reachability check to the answer. */
function withReach(admission: JoinDecision): JoinDecision {
  return admission.kind === 'welcome'
    ? { kind: 'welcome', answer: { ...admission.answer, reachable: true } }
    : admission;
}

function infoOf(request: BootstrapRequest): NodeInfo {
  return {
    id: request.nodeId,
    address: request.address,
    port: request.gossipPort,
    httpPort: request.httpPort,
    ...(request.isHttps && { isHttps: true }),
    enclave: request.enclave,
    ...(request.inbound !== undefined && { inbound: request.inbound }),
    ...(request.extension && { extension: request.extension }),
  };
}
