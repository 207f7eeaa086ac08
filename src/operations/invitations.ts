import type { HostPort } from '../gossip/address.js';
import type { ClusterClock } from '../gossip/cluster-clock.js';
import type { Gossip } from '../gossip/gossip.js';
import { isCapable } from '../gossip/membership/member.js';
import { type Rng, sample } from '../gossip/ports/ports.js';
import type { Self } from '../gossip/self.js';
import { within } from '../gossip/timers.js';
import { type JoinTokens, MAX_TOKEN_SEEDS, MAX_TOKEN_TTL_MS, TOKEN_FAULTS } from '../gossip/topology/join-tokens.js';
import type { Seeds } from '../omega/seeds.js';
import type { TreeManager } from '../tree/tree-manager.js';

/** How long a join token counts unless told otherwise, and at least and at most, in milliseconds. */
const TOKEN_TTL: { readonly usualMs: number; readonly minMs: number; readonly maxMs: number } = {
  usualMs: 60 * 60 * 1000,
  minMs: 1000,
  maxMs: MAX_TOKEN_TTL_MS,
};

/** How long a node that takes a token waits until it is a member, in milliseconds. */
const JOIN_TIMEOUT_MS = 10_000;

export interface TokenOptions {
  /** `TOKEN_TTL.usualMs` unless given. */
  readonly ttlMs?: number;
  /** It lets in one process only. */
  readonly once?: boolean;
}

/** A join token, or why there is none: `detail` is for people. */
export type TokenAnswer =
  | {
      readonly kind: 'created';
      /** One line. Do not log it. */
      readonly token: string;
      readonly enclave: string;
      /** By the time of the cluster, in milliseconds. */
      readonly expiresMs: number;
      readonly once: boolean;
    }
  | { readonly kind: 'no-secret' | 'bad-ttl' | 'no-member'; readonly detail: string };

/**
 * - `joined`: this node is a member, and knows so many others.
 * - `attached`: nobody can dial this node, so it attaches to a member instead.
 * - `bad-token`: the token does not count here. Nothing was asked of anybody.
 * - `has-members`: this node has members already.
 * - `cannot-join`: it cannot be a member: it was removed, is attached to another node, or takes another token.
 * - `refused`, `no-answer`: the members that the token names did not let it in. It goes on as before.
 */
export type JoinAnswer =
  | { readonly kind: 'joined'; readonly members: number }
  | { readonly kind: 'attached' }
  | {
      readonly kind: 'bad-token' | 'has-members' | 'cannot-join' | 'refused' | 'no-answer';
      readonly detail: string;
    };

/** The parts of a node that invitations need. */
export interface InvitationParts {
  readonly clock: ClusterClock;
  readonly rng: Rng;
  readonly self: Self;
  readonly tokens: JoinTokens;
  readonly gossip: Pick<Gossip, 'members' | 'joiner' | 'belonging' | 'serving'>;
  readonly seeds: Pick<Seeds, 'invite'>;
  readonly tree: Pick<TreeManager, 'role'>;
}

/** Invites nodes into the enclave of this one, and takes an invitation. No method throws or rejects. */
export class Invitations {
  readonly #node: InvitationParts;
  #isJoining = false;

  constructor(node: InvitationParts) {
    this.#node = node;
  }

  /** Makes a token for the enclave of this node. It names this node and some other members to join through. */
  create({ ttlMs = TOKEN_TTL.usualMs, once = false }: TokenOptions = {}): TokenAnswer {
    const { self, tokens, gossip, tree, rng } = this.#node;
    const { minMs, maxMs } = TOKEN_TTL;
    if (!Number.isInteger(ttlMs) || ttlMs < minMs || ttlMs > maxMs) {
      return { kind: 'bad-ttl', detail: 'a join token counts for 1 second to 7 days' };
    }
    if (tree.role !== 'substrate' || gossip.serving.removal !== undefined) {
      return { kind: 'no-member', detail: 'this node is no member of the cluster; ask one that is' };
    }
    const others = sample(rng, gossip.members.enclavePeers().filter(isCapable), MAX_TOKEN_SEEDS - 1);
    const made = tokens.create([self.address, ...others.map(({ address }) => address)], { ttlMs, once });
    if (made === undefined) {
      const detail = 'this cluster has no secret to sign a join token with, and needs none: anybody may join it';
      return { kind: 'no-secret', detail };
    }
    const { enclave, expiresMs } = made.token;
    return { kind: 'created', token: made.text, enclave, expiresMs, once };
  }

  /** Joins the cluster that a token is for. For a node that runs and has no members yet; what it holds, it keeps. */
  async accept(text: string): Promise<JoinAnswer> {
    const { tokens, gossip, tree } = this.#node;
    if (gossip.serving.removal !== undefined) {
      return { kind: 'cannot-join', detail: 'this node was removed from its cluster; restart it first' };
    }
    if (tree.role !== 'substrate') {
      return { kind: 'cannot-join', detail: 'this node cannot be dialled: it attaches to others, and needs no token' };
    }
    if (this.#isJoining) return { kind: 'cannot-join', detail: 'this node is just joining by another token' };
    const count = gossip.members.live().length;
    if (count > 0) return { kind: 'has-members', detail: `this node is in a cluster already, with ${count} others` };
    const token = text.trim();
    const check = tokens.check(token);
    if (!check.ok) return { kind: 'bad-token', detail: `the join token does not count: ${TOKEN_FAULTS[check.fault]}` };
    this.#isJoining = true;
    const answer = await this.#join(token, check.token.seeds);
    this.#isJoining = false;
    return answer;
  }

  async #join(token: string, named: readonly HostPort[]): Promise<JoinAnswer> {
    const { clock, gossip, seeds, tree } = this.#node;
    const { joiner, belonging, members } = gossip;
    const former = joiner.token;
    joiner.token = token;
    if (await within(clock, joiner.join(named, { isOrdered: true }), JOIN_TIMEOUT_MS)) {
      // They are asked again whenever this node is alone.
      seeds.invite(named);
      return tree.role === 'substrate' ? { kind: 'joined', members: members.live().length } : { kind: 'attached' };
    }
    const refusal = named.map((seed) => belonging.book.refusalOf(seed)).find((known) => known !== undefined);
    joiner.token = former;
    belonging.book.keepOnly(belonging.places);
    if (refusal === undefined) return { kind: 'no-answer', detail: 'none of the members that the token names answers' };
    return { kind: 'refused', detail: `a member turns this node away: ${refusal.detail}` };
  }
}
