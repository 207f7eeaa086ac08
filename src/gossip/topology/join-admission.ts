import { sameHostPort } from '../address.js';
import type { Belonging } from '../belonging/belonging.js';
import { incarnationOf, isLive, memberInfo } from '../membership/member.js';
import { wordToRemoved } from '../membership/tombstones.js';
import { addressOf, isSameProcess } from '../membership/transitions.js';
import type { Peers } from '../peers.js';
import type { GossipPorts } from '../ports/gossip-ports.js';
import { type Counter, sample } from '../ports/ports.js';
import { isForeign, selfInfo } from '../self.js';
import type { BootstrapAnswer, BootstrapRequest, JoinerLinks, NodeInfo } from '../wire/message.js';
import { isDialable } from '../wire/node-info.js';
import { type JoinTokens, TOKEN_FAULTS } from './join-tokens.js';

/**
 * - `welcome`: the joiner is a member, and the answer lists all nodes. Three kinds of joiners get this answer without
 *   becoming members: one with another identity, one that could not be dialled back, and an older one without an
 *   address, which attaches to a listed node.
 * - `self`: the joiner is this very node, which found itself among its seeds.
 * - `id-taken`: the joiner has the id of this node, and is another one.
 * - `refused`: the member table is full, the joiner names this node's address, or an operator removed it.
 * - `foreign`: the joiner is of another cluster than this node, which is of `cluster`.
 * - `uninvited`: no member knows the joiner, and its join token does not count: `why`.
 * - `busy`: too many joiners are being dialled back. Admitting one unchecked would be final, because it asks only
 *   once.
 */
export type JoinDecision =
  | { readonly kind: 'welcome'; readonly answer: BootstrapAnswer }
  | { readonly kind: 'foreign'; readonly cluster: string }
  | { readonly kind: 'uninvited'; readonly why: string }
  | { readonly kind: 'self' | 'id-taken' | 'refused' | 'busy' };

/** Most joiners that are dialled back at a time. */
export const MAX_DIAL_BACKS = 256;

/** How long a joiner has to answer when it is dialled back, in milliseconds. */
const DIAL_BACK_MS = 1500;

/** The maximum number of members that are named to a node with another identity. */
const MAX_SAMPLED = 16;

const NO_LINKS: JoinerLinks = { isSeed: false, seedDigests: [] };

/** Stands for a removed process whose instance nobody knows. Instances are hexadecimal digits. */
const UNKNOWN_INSTANCE = 'unknown';

/** The answering side of a join: admits the joiner, and tells it which nodes there are. */
export class JoinAdmission {
  readonly #ports: GossipPorts;
  readonly #peers: Peers;
  readonly #belonging: Belonging;
  readonly #tokens: JoinTokens | undefined;
  readonly #busy: Counter;
  #dialBacks = 0;

  /** @param tokens where unknown nodes need one */
  constructor(ports: GossipPorts, peers: Peers, belonging: Belonging, tokens?: JoinTokens) {
    this.#belonging = belonging;
    this.#ports = ports;
    this.#peers = peers;
    this.#tokens = tokens;
    this.#busy = ports.metrics.counter(
      'repram_joiners_put_off_total',
      'Joiners that were told to ask again, because too many were being dialled back.',
    );
  }

  /** Answers a joiner. Never rejects. */
  receive(request: BootstrapRequest): JoinDecision | Promise<JoinDecision> {
    const { cluster } = this.#peers.self;
    if (cluster !== undefined && isForeign(this.#peers.self, request.extension)) {
      this.#peers.members.learn(infoOf(request), 'direct');
      return { kind: 'foreign', cluster };
    }
    const joiner = infoOf(request);
    // A new process with this node's id has no identity yet, and has to hear that the id is taken.
    const isTwin = joiner.id === this.#peers.self.id && !request.extension?.identity?.id;
    return isTwin || !this.#peers.members.hasOtherIdentity(joiner) ? this.#admit(request) : this.#receiveOther(request);
  }

  /** The joiner has another identity. Either this node joins the joiner's cluster, or it describes its own. */
  async #receiveOther(request: BootstrapRequest): Promise<JoinDecision> {
    const { self, members } = this.#peers;
    const joiner = infoOf(request);
    const links = request.links ?? NO_LINKS;
    const close = this.#belonging.called(joiner, links);
    if (close !== undefined) return Promise.resolve(this.#admit(request)).finally(close);
    const peers = [...sample(this.#ports.rng, members.live(), MAX_SAMPLED).map(memberInfo), selfInfo(self)];
    return { kind: 'welcome', answer: { peers, other: this.#belonging.describeTo(joiner, links) } };
  }

  #admit(request: BootstrapRequest): JoinDecision | Promise<JoinDecision> {
    if (!request.wantsReach || request.nodeId === this.#peers.self.id) return this.#receive(request);
    if (this.#hasAnswered(infoOf(request))) return withReach(this.#receive(request));
    if (this.#dialBacks < MAX_DIAL_BACKS) return this.#receiveAfterLook(request);
    this.#busy.inc();
    return { kind: 'busy' };
  }

  async #receiveAfterLook(request: BootstrapRequest): Promise<JoinDecision> {
    this.#dialBacks++;
    const joiner = infoOf(request);
    const reachable = isDialable(joiner) && (await this.#dialBack(joiner));
    this.#dialBacks--;
    if (!reachable) {
      const others = this.#peers.members.live().filter(({ id }) => id !== request.nodeId);
      return { kind: 'welcome', answer: { peers: [...others.map(memberInfo), selfInfo(this.#peers.self)], reachable } };
    }
    return withReach(this.#receive(request));
  }

  /** Whether this process has answered at this address already: it asks again, or was met through others. */
  #hasAnswered(joiner: NodeInfo): boolean {
    const known = this.#peers.members.get(joiner.id);
    return (
      known?.state === 'alive' &&
      known.reachable &&
      isSameProcess(joiner, known) &&
      sameHostPort(addressOf(joiner), known.address)
    );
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
    if (fault !== undefined) return this.#keepOut(joiner, TOKEN_FAULTS[fault]);
    const known = members.get(joiner.id);
    const isListed = known !== undefined && isLive(known);
    if (!members.admit(joiner)) return this.#turnAway(joiner, isInvited);
    if (isInvited) this.#tokens?.use(request);
    const peers = this.#listWith(this.#asKnown(joiner));
    // Where strangers are kept out, the others take in the joiner at the word of a member only.
    if (joiner.extension === undefined || (members.gate !== undefined && !isListed)) this.#announce(joiner);
    return { kind: 'welcome', answer: { peers, ...(joiner.extension && { atMs: this.#ports.clock.clusterMs() + 1 }) } };
  }

  #keepOut(joiner: NodeInfo, why: string): JoinDecision {
    this.#peers.members.gate?.turnedAway(joiner, why);
    return { kind: 'uninvited', why };
  }

  /**
   * A removed node may join again as a new process. Where the clock of that is behind, it is listed in the barred
   * incarnation, so that it can take a later one and ask again. The removed process itself is refused.
   *
   * Where the removed process is not known by its instance, it was an older node, which this one is not; or only nodes
   * of former versions have told of the removal, and a join token says that this one is meant to come back.
   */
  #turnAway(joiner: NodeInfo, isInvited: boolean): JoinDecision {
    const { members } = this.#peers;
    const tombstone = members.tombstones.get(joiner.id);
    if (tombstone === undefined || joiner.extension === undefined) return { kind: 'refused' };
    const former = members.get(joiner.id);
    const instance = tombstone.instance ?? former?.extension?.instance;
    const isAnother =
      instance === undefined ? isInvited || former !== undefined : joiner.extension.instance !== instance;
    if (!isAnother) return { kind: 'refused' };
    const incarnation = Math.max(tombstone.incarnation, former === undefined ? 0 : incarnationOf(former));
    const extension = { incarnation, instance: instance ?? UNKNOWN_INSTANCE };
    return { kind: 'welcome', answer: { peers: [{ ...joiner, extension }] } };
  }

  /**
   * A removed process may know none of the present members: this PING introduces one, so that the process hears of its
   * removal, and finds somebody to give what only it holds.
   */
  #tellRemoved({ id, address, httpPort, extension }: NodeInfo): void {
    const tombstone = this.#peers.members.tombstones.get(id);
    if (tombstone?.instance === undefined || tombstone.instance !== extension?.instance) return;
    const ping = this.#peers.composer.ping(id, { updates: wordToRemoved(this.#peers.members, tombstone) });
    void this.#ports.transport.send({ host: address, port: httpPort }, ping, DIAL_BACK_MS);
  }

  /**
   * An older node that names no address to dial, or that of this node, cannot be a member. It is answered all the
   * same: if it were refused, it would take itself for the whole cluster and lose what it is given.
   */
  #mayBeMember(joiner: NodeInfo): boolean {
    const isOlder = joiner.extension === undefined;
    return isDialable(joiner) && !(isOlder && sameHostPort(addressOf(joiner), this.#peers.self.address));
  }

  /** All nodes, the joiner and this one included. */
  #listWith(joiner: NodeInfo): readonly NodeInfo[] {
    const others = this.#peers.members.live().filter(({ id }) => id !== joiner.id);
    return [...others.map(memberInfo), joiner, selfInfo(this.#peers.self)];
  }

  /**
   * Tells all members of an older node by hearsay. Nodes of this implementation introduce themselves to every node
   * that they are told of; an older one is ignored by members that do not know it.
   */
  #announce(joiner: NodeInfo): void {
    for (const member of this.#peers.members.live()) {
      if (member.id !== joiner.id) void this.#peers.sender.send(member, this.#peers.composer.sync(joiner));
    }
  }

  /**
   * Whether the joiner answers at the address that it names. Another node there rejects a PING that is not its own.
   */
  async #dialBack({ id, address, httpPort }: NodeInfo): Promise<boolean> {
    const to = { host: address, port: httpPort };
    const outcome = await this.#ports.transport.send(to, this.#peers.composer.barePing(id), DIAL_BACK_MS);
    return outcome.kind === 'ok';
  }

  /**
   * Lists a later incarnation that is known of the joiner instead of the one it names, so that it can take one above
   * that.
   */
  #asKnown(joiner: NodeInfo): NodeInfo {
    const known = this.#peers.members.get(joiner.id)?.extension;
    return joiner.extension === undefined || known === undefined ? joiner : { ...joiner, extension: known };
  }
}

/** Says to a joiner that it can be dialled. */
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
    enclave: request.enclave,
    ...(request.extension && { extension: request.extension }),
  };
}
