import type { HostPort } from '../basics/address.js';
import { MAX_TOKEN_TTL_MS } from '../gossip/membership/operation-book.js';
import { isAvailable } from '../gossip/peers/member.js';
import { MAX_TOKEN_SEEDS, TOKEN_PROBLEMS } from '../gossip/topology/join-tokens.js';
import { sample } from '../ports/ports.js';
import { within } from '../ports/timers.js';
import type { Parts } from './parts.js';

const USUAL_TTL_MS = 60 * 60 * 1000;
const MIN_TTL_MS = 1000;

/** How long `accept` waits for the join to succeed. */
const JOIN_TIMEOUT_MS = 10_000;

export interface TokenOptions {
  /** Defaults to `USUAL_TTL_MS`. */
  readonly ttlMs?: number;
  /** Makes the token single-use. */
  readonly once?: boolean;
}

/** A join token, or an error with a human-readable `detail`. */
export type TokenAnswer =
  | {
      readonly kind: 'created';
      /** The token, on a single line. Don't log it. */
      readonly token: string;
      readonly enclave: string;
      /** The expiry time, on this machine's wall clock. */
      readonly expiresMs: number;
      readonly once: boolean;
    }
  | { readonly kind: 'no-secret' | 'bad-ttl' | 'no-member'; readonly detail: string };

/**
 * - `joined`: this node is a member. `members` counts the other members.
 * - `attached`: this node isn't reachable, so it attaches to a member instead.
 * - `bad-token`: the token is invalid or has expired.
 * - `has-members`: this node is already in a cluster with other nodes.
 * - `cannot-join`: this node was removed, is attached to another node, or is already joining with another token.
 * - `refused`, `no-answer`: the members listed in the token didn't admit this node. Nothing has changed.
 */
export type JoinAnswer =
  | { readonly kind: 'joined'; readonly members: number }
  | { readonly kind: 'attached' }
  | {
      readonly kind: 'bad-token' | 'has-members' | 'cannot-join' | 'refused' | 'no-answer';
      readonly detail: string;
    };

export type InvitationParts = Pick<Parts, 'clock' | 'rng' | 'self' | 'tokens' | 'cluster' | 'seeds' | 'tree'>;

/**
 * Creates join tokens for this node's enclave, and joins other clusters by token. The methods never throw or reject.
 */
export class Invitations {
  readonly #node: InvitationParts;
  #isJoining = false;

  constructor(node: InvitationParts) {
    this.#node = node;
  }

  /** Creates a token for this node's enclave. The token lists this node and a few other members as seeds. */
  create({ ttlMs = USUAL_TTL_MS, once = false }: TokenOptions = {}): TokenAnswer {
    const { clock, self, tokens, cluster, tree, rng } = this.#node;

    if (!Number.isInteger(ttlMs) || ttlMs < MIN_TTL_MS || ttlMs > MAX_TOKEN_TTL_MS) {
      return { kind: 'bad-ttl', detail: 'invalid join token TTL: expected 1 second to 7 days' };
    }
    if (tree.role !== 'substrate' || cluster.state.now.removal !== undefined) {
      return { kind: 'no-member', detail: 'this node is not a cluster member; request the token from a member' };
    }
    const others = sample(rng, cluster.members.enclavePeers().filter(isAvailable), MAX_TOKEN_SEEDS - 1);
    const made = tokens.create([self.address, ...others.map(({ address }) => address)], { ttlMs, once });
    if (made === undefined) {
      const detail =
        'join tokens require a cluster secret; this cluster has none, so any node can join without a token';
      return { kind: 'no-secret', detail };
    }
    const expiresMs = clock.wallMs() + ttlMs;
    return { kind: 'created', token: made.text, enclave: made.token.enclave, expiresMs, once };
  }

  /** Joins the cluster that issued the token. This node must not have members yet. It keeps its data. */
  async accept(text: string): Promise<JoinAnswer> {
    const { tokens, cluster, tree } = this.#node;
    if (cluster.state.now.removal !== undefined) {
      return { kind: 'cannot-join', detail: 'this node was removed from its cluster; restart it first' };
    }
    if (tree.role !== 'substrate') {
      return {
        kind: 'cannot-join',
        detail: 'this node does not accept inbound connections, so it attaches to a member and needs no token',
      };
    }
    if (this.#isJoining) return { kind: 'cannot-join', detail: 'this node is already joining with another token' };
    const count = cluster.members.live().length;
    if (count > 0)
      return { kind: 'has-members', detail: `this node is already in a cluster (other members: ${count})` };
    const token = text.trim();
    const check = tokens.check(token);
    // The members decide whether the token has expired, because this machine's clock may be wrong.
    if (!check.ok && check.fault !== 'expired') return { kind: 'bad-token', detail: TOKEN_PROBLEMS[check.fault] };
    this.#isJoining = true;
    const answer = await this.#join(token, check.token.seeds);
    this.#isJoining = false;
    const isExpired = !check.ok && answer.kind === 'refused' && answer.detail.endsWith(TOKEN_PROBLEMS.expired);
    return isExpired ? { kind: 'bad-token', detail: TOKEN_PROBLEMS.expired } : answer;
  }

  async #join(token: string, named: readonly HostPort[]): Promise<JoinAnswer> {
    const { clock, cluster, seeds, tree } = this.#node;
    const { joiner, formation, members } = cluster;
    const former = joiner.token;
    joiner.token = token;
    const timeout = new AbortController();
    if (await within(clock, joiner.join(named, { isOrdered: true, signal: timeout.signal }), JOIN_TIMEOUT_MS)) {
      // Keep these addresses as seeds, so that this node retries them whenever it has no peers.
      seeds.invite(named);
      return tree.role === 'substrate' ? { kind: 'joined', members: members.live().length } : { kind: 'attached' };
    }
    timeout.abort();
    const refusal = named.map((seed) => formation.book.whyRejectedBy(seed)).find((known) => known !== undefined);
    const odd = named.map((seed) => formation.book.oddAnswerOf(seed)).find((known) => known !== undefined);
    joiner.token = former;
    formation.book.keepOnly(formation.places);
    if (refusal !== undefined) return { kind: 'refused', detail: `a member rejected this node: ${refusal.detail}` };
    if (odd !== undefined) return { kind: 'no-answer', detail: `an address listed in the token ${odd}` };
    return { kind: 'no-answer', detail: 'none of the members listed in the token answered' };
  }
}
