import type { HostPort } from '../basics/address.js';
import type { VotingOptions } from '../consensus/voting.js';
import type { MembershipOptions } from '../gossip/membership/membership.js';
import type { Roots } from '../gossip/peers/roots.js';
import type { JoinTokens } from '../gossip/topology/join-tokens.js';
import type { ReplicationOptions } from '../replication/quorums.js';
import type { LocalReplicaOptions } from '../replication/repair/local-replica.js';
import type { TtlOptions } from '../replication/ttl-limits.js';
import type { WriterOptions } from '../replication/writes/writer.js';

export interface ClusterOptions extends MembershipOptions, WriterOptions, ReplicationOptions, LocalReplicaOptions {
  readonly syncIntervalMs: number;
  readonly ttl: TtlOptions;
  readonly tagOf: VotingOptions['tagOf'];
  readonly hashOf: VotingOptions['hashOf'];
  /** The file that records when this node's votes expire, so that the expiry survives a restart. */
  readonly claimsFile?: VotingOptions['claimsFile'];
  readonly removeDeadAfterMs?: VotingOptions['removeDeadAfterMs'];
  /** Set if unknown nodes need a join token. */
  readonly invited?: InvitedOnly | undefined;
  /** Defaults to a network without a root list. */
  readonly roots?: Roots;
}

interface InvitedOnly {
  readonly tokens: JoinTokens;
  /** Nodes at these addresses can join without a token. */
  readonly exempt: readonly HostPort[];
}
