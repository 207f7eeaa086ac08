import type { Log } from '../../ports/ports.js';
import { isUpstream, type Member, memberInfo } from '../peers/member.js';
import type { Peers } from '../peers/peers.js';

/** Exchanges member lists as wire v1 does: with one SYNC for each node. */
export class UpstreamSync {
  readonly #log: Log;
  readonly #peers: Peers;
  /** The last reason that was logged. Every sync with every such peer fails in the same way. */
  #loggedReason: string | undefined;

  constructor(log: Log, peers: Peers) {
    this.#log = log;
    this.#peers = peers;
  }

  /** Sends one SYNC per live node, our own last. Stops if the peer is unreachable. */
  async answer(member: Member): Promise<void> {
    const { members, composer, sender } = this.#peers;
    const others = members.live().filter((other) => other.id !== member.id);
    for (const info of others.map(memberInfo)) {
      const outcome = await sender.send(member, composer.sync(info));
      // Sopholeth answers 400 if that node's id or enclave is too long, and 500 if it knows the node at another address.
      const isAboutThatNode = outcome.kind === 'rejected' && (outcome.status === 400 || outcome.status === 500);
      if (outcome.kind !== 'ok' && !isAboutThatNode) return;
    }
    await this.#introduce(member);
  }

  /**
   * Introduces this node to an upstream node, and asks for its members. REPRAM answers the SYNC and ignores the
   * SYNC_REQUEST, and Sopholeth answers only the SYNC_REQUEST.
   */
  async ask(member: Member): Promise<void> {
    const { composer, sender } = this.#peers;
    const isAccepted = await this.#introduce(member);
    if (isAccepted && isUpstream(member)) await sender.send(member, { ...composer.sync(), isRequest: true });
  }

  /** Returns whether the peer accepted this node's description. */
  async #introduce(member: Member): Promise<boolean> {
    const { composer, sender } = this.#peers;
    const outcome = await sender.send(member, composer.sync());
    if (outcome.kind === 'rejected' && outcome.reason !== undefined && outcome.reason !== this.#loggedReason) {
      this.#loggedReason = outcome.reason;
      const problem = 'an upstream node rejects this node as a peer, and sends it no writes or acknowledgements';
      this.#log.warn(`${problem}: it responded with ${outcome.reason}`, { peer: member.id });
    }
    return outcome.kind === 'ok';
  }
}
