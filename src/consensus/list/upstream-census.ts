import { isGone, isStranger, isUpstream, type Member } from '../../gossip/peers/member.js';
import { FULL_FAN_OUT } from '../../gossip/peers/quorum.js';
import { selfBootstrapRequest } from '../../gossip/peers/self.js';
import { SEND_TIMEOUT_MS } from '../../gossip/peers/sender.js';
import { isUpstreamTransient } from '../../gossip/peers/upstream-transients.js';
import type { BootstrapOutcome } from '../../ports/transport.js';
import type { VoterParts } from '../learning/voter-parts.js';

/** How often the upstream members are asked whether they still list a dead stranger. */
const REPEAT_MS = 5000;

/**
 * Looks for our other nodes before the first voter list. Upstream nodes know no voter list, and don't say which of
 * their members run repram-node. So two of our nodes that join through upstream seeds could each become the only voter.
 *
 * This node therefore sends its join request to the upstream members with the lowest ids. If two nodes ask the same
 * member, the second finds the first in the answer. It is a **stranger** there, until it has answered a probe itself.
 */
export class UpstreamCensus {
  readonly #parts: VoterParts;
  /** The members that have answered. The member table keeps one object for each id. */
  readonly #answered = new WeakSet<Member>();
  #askedMs = Number.NEGATIVE_INFINITY;
  #asking: Promise<void> | undefined;

  constructor(parts: VoterParts) {
    this.#parts = parts;
  }

  /**
   * The members of this enclave that only upstream nodes have described. Each may be a voter. A transient that has
   * failed a probe is left out, because Sopholeth lists those behind NAT too.
   */
  get strangers(): readonly Member[] {
    return this.#enclave.filter((member) => isStranger(member) && !(isUpstreamTransient(member) && member.strikes > 0));
  }

  /** Whether every upstream member that should be asked has answered. */
  get isComplete(): boolean {
    return this.#informants.every((member) => this.#answered.has(member));
  }

  /** Asks the upstream members, if that may change anything. Returns `undefined` otherwise. Never rejects. */
  update(): Promise<void> | undefined {
    const isRepeatDue = this.#parts.clock.monotonicMs() - this.#askedMs >= REPEAT_MS;
    if (this.isComplete && !(isRepeatDue && this.#deadStrangers.length > 0)) return undefined;
    this.#asking ??= this.#ask().finally(() => {
      this.#asking = undefined;
    });
    return this.#asking;
  }

  async #ask(): Promise<void> {
    const { members } = this.#parts.peers;
    this.#askedMs = this.#parts.clock.monotonicMs();
    const hasUpstream = this.#enclave.some((member) => isUpstream(member) && !isStranger(member));
    const outcomes = await Promise.all(this.#informants.map((member) => this.#askOne(member)));
    const answers = outcomes.flatMap((outcome) => (outcome.kind === 'joined' ? [outcome.answer] : []));
    const listed = answers.flatMap(({ peers }) => peers);
    for (const info of listed) members.learn(info, 'hearsay');
    if (hasUpstream && answers.length === 0) return;
    // A node that joins now wouldn't hear of such a stranger either.
    const ids = new Set(listed.map(({ id }) => id));
    for (const { id } of this.#deadStrangers) if (!ids.has(id)) members.replaced(id);
  }

  async #askOne(member: Member): Promise<BootstrapOutcome> {
    const { transport, peers } = this.#parts;
    const outcome = await transport.bootstrap(member.address, selfBootstrapRequest(peers.self), SEND_TIMEOUT_MS);
    // A refusal is final too. On upstream's public networks, only the roots list their members.
    const isSilent = outcome.kind === 'vacant' || (outcome.kind === 'failed' && outcome.status === undefined);
    if (!isSilent) this.#answered.add(member);
    return outcome;
  }

  get #informants(): readonly Member[] {
    return this.#enclave
      .filter((member) => member.state === 'alive' && isUpstream(member) && !isStranger(member))
      .sort((a, b) => (a.id < b.id ? -1 : 1))
      .slice(0, FULL_FAN_OUT);
  }

  get #deadStrangers(): readonly Member[] {
    return this.strangers.filter(({ state }) => state === 'dead');
  }

  get #enclave(): readonly Member[] {
    const { self, members } = this.#parts.peers;
    return [...members.all()].filter(
      (member) => member.enclave === self.enclave && !member.isNonVoting && !isGone(member),
    );
  }
}
