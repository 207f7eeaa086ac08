/**
 * The wire v1 gossip messages as the core code sees them: decoded, validated and independent of the transport. All
 * repram-node extensions are sent under the key `x`, which upstream nodes ignore.
 */

import type { HostPort } from '../basics/address.js';
import type { WriteId } from '../basics/version.js';
import type { RootListStamp } from './root-list-stamp.js';
import type { Witness } from './voter-list.js';

/** A node's description of itself or of another node. */
export interface NodeInfo {
  readonly id: string;
  /** Host name or IP address (IPv6 without brackets), or '' if the node has no usable address. */
  readonly address: string;
  /**
   * The gossip port, or 0 if unknown. It is only passed on for upstream nodes, and repram-node never connects to it.
   */
  readonly port: number;
  /**
   * 0 if the node accepts no inbound connections, like an upstream node embedded in another program. See `isDialable`.
   */
  readonly httpPort: number;
  /** Set for a Sopholeth node behind an HTTPS proxy. `address` and `httpPort` are then the proxy's. */
  readonly isHttps?: true;
  readonly enclave: string;
  /** Whether the node accepts children. Only Sopholeth says so. */
  readonly inbound?: boolean;
  /** Absent if an upstream node sent or forwarded the description. */
  readonly extension?: NodeExtension;
}

/** The part of a node's description that only repram-node understands (`node_info.x`). */
export interface NodeExtension {
  /**
   * Only the node itself increases this. It starts at the wall clock time in milliseconds, so that a restarted node
   * outranks its previous process.
   */
  readonly incarnation: number;
  /** A random name, generated each time the process starts. */
  readonly instance: string;
  /** The cluster name, if the node has one. */
  readonly cluster?: string;
  readonly identity?: ClusterIdentity;
  /** The node's protocol version (see `protocol.ts`). */
  readonly protocol: number;
  /** The node's slot in a manager group, if it has one. */
  readonly heldSlot?: HeldSlot;
  /**
   * The node receives every write but doesn't count towards quorums. It is about to replace another node, or has been
   * replaced.
   */
  readonly learner?: true;
  /** The node supports migration, which requires keeping the migration state across restarts. */
  readonly canMigrate?: true;
  /** The operator chose the node's id, so it stays the same after a restart. */
  readonly isNamed?: true;
  /**
   * Sent by a root: the expiry of its newest root list, in Unix seconds. It never makes the sender a root. Nodes of
   * 0.10.0 fetch their list if it is older.
   */
  readonly rootListS?: number;
  /** Set by a root: its `--max-ttl`. */
  readonly maxTtlSeconds?: number;
  /** Set by a voter that needs noticeable time for a round of votes. */
  readonly majorityMs?: number;
  /** Set by a voter whose process keeps stalling, or whose disk has failed. */
  readonly stalls?: true;
  /** Nodes in the same zone can fail together. */
  readonly zone?: string;
  /** The node is still looking for a cluster. Other nodes that meet it must not conclude that they have found one. */
  readonly seeking?: true;
  /** The node is looking for its cluster, and is waiting for the members recorded in its data directory. */
  readonly returning?: true;
  /**
   * No cluster may start with this node yet. Names the nodes that keep it waiting by hashes of their ids, separated by
   * spaces. A node that lacks most of its own seeds names only itself.
   */
  readonly awaits?: string;
}

/** Distinguishes one cluster from another (`x.cluster_id`, `x.epoch`). */
export interface ClusterIdentity {
  /** A random id, or empty while the node has no cluster. */
  readonly id: string;
  /** Increases when clusters merge, so that the identity of the merged cluster outranks the old ones. */
  readonly epoch: number;
}

/** A node's slot in a manager group. */
export interface HeldSlot {
  readonly group: string;
  /** The number of slots in the group. */
  readonly size: number;
  /** The slot number, from 1 to `size`, or 0 if the node has given up its slot. */
  readonly slot: number;
  /**
   * When the node took the slot, in milliseconds of cluster time. If two nodes claim the same slot, the node that took
   * it first keeps it.
   */
  readonly since: number;
  /**
   * Id of the operation that started this node through a provisioner, if any. Contains only letters, digits and
   * hyphens.
   */
  readonly start?: string;
  /** Set once the manager knows that its group has been complete or resumed. Until then, the group doesn't heal. */
  readonly wasComplete?: true;
}

/** Records that a node was deliberately removed. */
export interface Tombstone {
  readonly id: string;
  /** The highest banned incarnation, or 0 for an upstream node. */
  readonly incarnation: number;
  /** The removed process, if known. It is banned regardless of its incarnation. */
  readonly instance?: string;
  /** `removedAtMs` and `expiresAtMs` are in the local time of the node `by`. They identify and order removals. */
  readonly removedAtMs: number;
  readonly expiresAtMs: number;
  /** How long the tombstone had left when this copy was made. */
  readonly leftMs: number;
  /** Id of the node that received the removal request. */
  readonly by: string;
  /** Set if no operator asked for the removal. It is undone if the process turns out to be running. */
  readonly isAutomatic?: true;
}

/** The state of an operation or of one of its steps. */
export type OperationState = 'running' | 'done' | 'failed';

export interface OperationStep {
  readonly name: string;
  readonly state: OperationState | 'skipped';
  /** A human-readable summary of what the step found or did. */
  readonly detail: string;
}

/** Work that an operator requested or a node started on its own. It is gossiped to every node. */
export interface Operation {
  readonly id: string;
  /** What it does, such as `remove`. Later releases may add more kinds. */
  readonly kind: string;
  /** Id of the node that the operation acts on. */
  readonly target: string;
  /** Id of the node that runs the operation. */
  readonly by: string;
  readonly state: OperationState;
  readonly steps: readonly OperationStep[];
  /** Increases with each change. */
  readonly revision: number;
  /** `beganMs` and `changedMs` are in cluster time. `OperationBook` moves them along when cluster time jumps. */
  readonly beganMs: number;
  readonly changedMs: number;
}

/** An operation on the wire, with the times that its author wrote. */
export interface OperationUpdate {
  readonly kind: 'task';
  readonly operation: Operation;
  /** The time since the operation's last change. */
  readonly ageMs: number;
}

/**
 * An update that members gossip to each other (`x.news`). Upstream nodes have incarnation 0. `silentMs` is how long the
 * node had been unresponsive when the update was sent.
 *
 * - `alive`: the node is alive in this incarnation. It has refuted a suspicion or come back.
 * - `suspect`, `dead`: the node `by` got no answer to a probe, or has marked the node dead.
 * - `heard`: the last known sign of life from a suspect.
 * - `left`: the node announced that it is leaving.
 * - `removed`: the node was removed.
 * - `restored`: a removal was undone, because it was automatic or two halves of the cluster had removed each other.
 * - `task`: the current state of an operation.
 */
export type MembershipUpdate =
  | { readonly kind: 'alive'; readonly info: NodeInfo }
  | {
      readonly kind: 'suspect' | 'dead';
      readonly id: string;
      readonly incarnation: number;
      readonly by: string;
      readonly silentMs: number;
    }
  | { readonly kind: 'heard'; readonly id: string; readonly incarnation: number; readonly silentMs: number }
  | { readonly kind: 'left'; readonly id: string; readonly incarnation: number }
  | { readonly kind: 'removed' | 'restored'; readonly tombstone: Tombstone }
  | OperationUpdate;

/**
 * A digest of a node's member list, with one unsigned 32-bit number per bucket. The number of buckets is a power of
 * two, up to `MAX_DIGEST_BUCKETS`.
 */
export type ViewDigest = readonly number[];

interface MessageBase {
  /** Id of the sender. For a write, this is the node through which the write entered the cluster. */
  readonly from: string;
  /** Cluster time in whole Unix seconds, or 0 if absent. Upstream nodes use their own clocks. */
  readonly timestampS: number;
  /** An opaque id that identifies a write. May be empty in messages other than PUT and ACK. */
  readonly messageId: string;
}

/** A write. Never modify `data`. It may be a slice of a larger buffer, so copy it before keeping it for long. */
export interface PutMessage extends MessageBase {
  readonly type: 'PUT';
  /** The parsed form of `messageId`, if already available. */
  readonly writeId?: WriteId;
  readonly key: string;
  readonly data: Uint8Array;
  /** The TTL as sent, before clamping, or 0 if the message has none. */
  readonly ttlSeconds: number;
  /** Number of times that the write was forwarded. Some nodes don't count hops. */
  readonly hops?: number;
  /** When the write was sent, in cluster time (`x.at`). Absent if an upstream node created or forwarded it. */
  readonly sentMs?: number;
  /** How long the write had been waiting when it was sent, in milliseconds (`x.age`). */
  readonly ageMs?: number;
  /**
   * Set if no replica has the write yet (`x.new`). It may then not use a member's reserve. An attached node's parent takes
   * it even if it is older than the last purge.
   */
  readonly isNew?: true;
  /** Set by an attached node if its parent must let the write break a lock (`x.force`). */
  readonly isForced?: true;
  /** The enclave that the value belongs to (`x.enclave`). Absent if an upstream node created or forwarded the write. */
  readonly enclave?: string;
  /** The name of the cluster in which the write was made, if it has one (`x.cluster`). */
  readonly cluster?: string;
  /**
   * The sender expects the ACK in the HTTP response (`x.reply`). Otherwise the ACK is sent as a separate request, as in
   * wire v1.
   */
  readonly wantsReply?: true;
}

/**
 * A range of node ids in an enclave, from `from` (inclusive) to `until` (exclusive). The range wraps around after the
 * last id. If both ids are equal, it covers the whole enclave.
 */
export interface Part {
  readonly from: string;
  readonly until: string;
}

/** A batch of writes, each with its own author and id. Upstream nodes don't support this message. */
export interface PutsMessage extends MessageBase {
  readonly type: 'PUTS';
  readonly puts: readonly PutMessage[];
  /** When the batch was sent, in cluster time (`x.at`). */
  readonly sentMs: number;
  /** If set, the receiver forwards the writes to this part of the enclave (`x.part`). */
  readonly part?: Part;
  readonly wantsReply: true;
}

/** Confirms that the sender has stored the write or batch `messageId`. */
export interface AckMessage extends MessageBase {
  readonly type: 'ACK';
  readonly to: string;
  readonly key: string;
  /** The positions of the writes that the sender did not store (`x.lacking`). */
  readonly lacking?: readonly number[];
  /** Positions in the batch of writes that may have lost to a conditional write (`x.overtaken`). See `LossWarning`. */
  readonly overtaken?: readonly number[];
  /** The sender's cluster time, if it has a higher version than one of the writes (`x.at`). */
  readonly clusterMs?: number;
  /** The sender's process and voter list (`x.witness`). Only sent to nodes that count writes by the list. */
  readonly witness?: Witness;
}

/** The ACK fields that report on individual writes. */
export type AckNotes = Pick<AckMessage, 'lacking' | 'overtaken' | 'clusterMs' | 'witness'>;

/** A liveness probe. An unknown node can introduce itself with `nodeInfo`, which upstream nodes omit. */
export interface PingMessage extends MessageBase {
  readonly type: 'PING';
  readonly to: string;
  readonly nodeInfo?: NodeInfo;
  /**
   * The sender expects the PONG in the HTTP response (`x.reply`). Otherwise the PONG is sent as a separate request, as
   * in wire v1.
   */
  readonly wantsReply?: true;
  /**
   * The sender suspects this incarnation of the receiver (`x.accused`). The receiver refutes that with a higher
   * incarnation.
   */
  readonly accused?: number;
  /** The address that the sender dialed (`x.dialed`). Upstream nodes omit it. */
  readonly dialed?: HostPort;
  /** How many more nodes may attach to the sender (`x.room`). */
  readonly room?: number;
  /** The sender's root list, if it can verify lists (`x.roots`). */
  readonly rootList?: RootListStamp;
  readonly updates?: readonly MembershipUpdate[];
}

/** The answer to a PING. `nodeInfo` describes the responder. */
export interface PongMessage extends MessageBase {
  readonly type: 'PONG';
  readonly to: string;
  /** The PING's message id (`in_reply_to`). Sopholeth ignores a PONG without it, and evicts the sender. */
  readonly inReplyTo?: string;
  readonly nodeInfo?: NodeInfo;
  /**
   * The responder's record of the PING's sender, if that record is newer than the sender's own description (`x.known`).
   */
  readonly known?: NodeExtension;
  /** The process in `known` is dead or has left, so its id is free (`x.gone`). */
  readonly knownIsGone?: true;
  /** How many more nodes may attach to the responder (`x.room`). */
  readonly room?: number;
  /** The responder's root list, if it can verify lists (`x.roots`). */
  readonly rootList?: RootListStamp;
  readonly updates?: readonly MembershipUpdate[];
}

/**
 * Announces a node. If `from === nodeInfo.id`, the sender is describing itself. Otherwise the information is
 * second-hand.
 */
export interface SyncMessage extends MessageBase {
  readonly type: 'SYNC';
  readonly nodeInfo: NodeInfo;
  /** Set if its type on the wire is SYNC_REQUEST. Sopholeth lists its members only in answer to that type. */
  readonly isRequest?: true;
  /**
   * The sender expects the receiver's node list in the HTTP response (`x.reply`). Otherwise the nodes are sent as
   * separate requests, as in wire v1.
   */
  readonly wantsReply?: true;
  /**
   * A digest of the sender's member list (`x.digest`). The response only contains nodes from the buckets that differ.
   */
  readonly digest?: ViewDigest;
  /**
   * A hash of the operations that the sender knows (`x.tasks`). The response includes operations if the receiver's hash
   * differs.
   */
  readonly tasks?: number;
  readonly updates?: readonly MembershipUpdate[];
}

/** Announces on shutdown that the sender is leaving for good. Not sent to upstream nodes. */
export interface LeaveMessage extends MessageBase {
  readonly type: 'LEAVE';
  readonly incarnation: number;
  /** The final state of the operations that the sender was running. */
  readonly updates?: readonly MembershipUpdate[];
}

/** Membership updates that can't wait to be piggybacked on another message. Not sent to upstream nodes. */
export interface NewsMessage extends MessageBase {
  readonly type: 'NEWS';
  /** A root list that the receiver may lack, not yet verified (`x.root_list`). */
  readonly signedRootList?: string;
  readonly updates: readonly MembershipUpdate[];
}

/** Asks the receiver to probe a member on the sender's behalf. Not sent to upstream nodes. */
export interface PingReqMessage extends MessageBase {
  readonly type: 'PINGREQ';
  /** Id of the node to probe, not of the receiver. */
  readonly to: string;
  /** How long to wait for the target to answer. */
  readonly timeoutMs: number;
  readonly updates?: readonly MembershipUpdate[];
}

/**
 * The result of an indirect probe, with the message id of the PINGREQ. It is sent as a separate request. Holding the
 * PINGREQ's response open would delay the requester's own probes of the helper, which use the same connections.
 */
export interface PingAckMessage extends MessageBase {
  readonly type: 'PINGACK';
  readonly to: string;
  /** Whether the target answered. `false` still proves that the helper is alive (the nack in Lifeguard). */
  readonly acked: boolean;
}

/**
 * Requests permission to start a new manager for a slot. Sent only to the managers of the group. A manager consents by
 * accepting the message, and otherwise declines it.
 */
export interface ConsentMessage extends MessageBase {
  readonly type: 'CONSENT';
  readonly group: string;
  readonly slot: number;
}

/**
 * A request between the two nodes of a migration. The receiver accepts the message if it does what is asked, and
 * otherwise declines it.
 *
 * - `begin`: the receiver starts replacing `source`.
 * - `cancel`: the receiver abandons the migration.
 * - `give-seat`: the source gives up its slot in a manager group.
 * - `cut-over`: the source stops counting towards quorums, redirects clients to the sender, and leaves.
 */
export interface MigrationMessage extends MessageBase {
  readonly type: 'MOVE';
  readonly ask: MigrationAsk;
  /** Id of the migration. */
  readonly move: string;
  /** Id of the node being replaced. */
  readonly source: string;
}

export const MIGRATION_ASKS = ['begin', 'cancel', 'give-seat', 'cut-over'] as const;
export type MigrationAsk = (typeof MIGRATION_ASKS)[number];

/** A message of an unknown or reserved (GET) type. It gets a success response and is otherwise ignored. */
export interface UnknownMessage {
  readonly type: 'UNKNOWN';
}

export type Message =
  | PutMessage
  | PutsMessage
  | AckMessage
  | PingMessage
  | PongMessage
  | SyncMessage
  | LeaveMessage
  | NewsMessage
  | PingReqMessage
  | PingAckMessage
  | ConsentMessage
  | MigrationMessage;

/** The messages that an HTTP response can carry. */
export type ReplyMessage = AckMessage | PongMessage;

/**
 * The result of handling an incoming message.
 *
 * - `ok`: the message was accepted. If the sender requested an immediate reply, `reply` answers a write or a probe. For
 *   a SYNC, `nodes` lists the known nodes, starting with this one, and `updates` are sent with them.
 * - `full`: the store has no room for the write.
 * - `misdirected`: the PING was addressed to another node.
 * - `declined`: this node refused a CONSENT or MOVE request.
 * - `early`: a volunteer's write has a version from the future, or this root hasn't caught up yet.
 * - `too-old`: this node doesn't mix with the sender's release.
 */
export type Receipt =
  | {
      readonly kind: 'ok';
      readonly reply?: ReplyMessage;
      readonly nodes?: readonly NodeInfo[];
      readonly updates?: readonly MembershipUpdate[];
    }
  | { readonly kind: 'full' | 'misdirected' | 'declined' | 'early' | 'too-old' };

export type DecodedMessage = Message | UnknownMessage;

/** The request that a joining node sends to a seed (`POST /v1/bootstrap`). */
export interface BootstrapRequest {
  readonly nodeId: string;
  /** As in `NodeInfo`, `address` and `httpPort` may be '' and 0 if the node accepts no inbound connections. */
  readonly address: string;
  /** The joining node's gossip port, or 0 if the request has none. */
  readonly gossipPort: number;
  readonly httpPort: number;
  readonly isHttps?: true;
  readonly enclave: string;
  readonly inbound?: boolean;
  readonly extension?: NodeExtension;
  /** Asks the seed to check whether the joining node is reachable at its advertised address (`x.reach`). */
  readonly wantsReach?: true;
  /**
   * Asks the seed only to dial these hosts at `httpPort`, and not to admit the node (`x.check`). Without hosts, it asks
   * whether a running member has the node's id.
   */
  readonly check?: readonly string[];
  /** The address at which the joining node has dialled the seed (`x.dialed`). */
  readonly dialed?: HostPort;
  /** The joining node's wall clock, in milliseconds (`x.clock`). */
  readonly clockMs?: number;
  /** The join token (`x.token`). */
  readonly token?: string;
  /** Why the joining node contacted this address. Upstream nodes don't say. */
  readonly links?: JoinerLinks;
}

/** Why the joining node contacted this address. Only matters if the two nodes have different cluster identities. */
export interface JoinerLinks {
  /** The address is one of the joiner's configured seeds (`x.seed`). */
  readonly isSeed: boolean;
  /** Id of the member that the joiner last saw at this address (`x.expects`). */
  readonly expects?: string | undefined;
  /** Hashes of the joiner's seed lists (`x.seeds`). */
  readonly seedDigests: readonly number[];
}

/** A seed's response to a joining node that has a different cluster identity (`x.other`). */
export interface OtherCluster {
  readonly identity: ClusterIdentity;
  /** The seed started this cluster because it found no other. */
  readonly isProvisional: boolean;
  /**
   * The seed recognizes the joiner: either it was a member at the same address, or its address is in the seed's own
   * seed list.
   */
  readonly knowsYou: boolean;
  /**
   * The seed is configured to be in the joiner's cluster. Either its own seed list includes a node of that cluster, or
   * both nodes have the same seed list.
   */
  readonly wantsYou: boolean;
}

/** The nodes that a seed knows, including itself and the joining node. Malformed entries have been dropped. */
export interface BootstrapAnswer {
  readonly peers: readonly NodeInfo[];
  /**
   * Set if the joining node was rejected because its cluster identity differs. In that case `peers` is only a sample.
   */
  readonly other?: OtherCluster;
  /**
   * The result of the reachability check, if one was requested (`x.reachable`). If false, the seed did not admit the
   * node.
   */
  readonly reachable?: boolean;
  /** The answer to `check`: the hosts at which the seed has reached the asking process (`x.reached`). */
  readonly reachedAt?: readonly string[];
  /** The cluster time, which is later than every write that the seed has seen (`x.at`). */
  readonly atMs?: number;
  /** Set on an open network, where the joiner must take `atMs` even if its own time is later (`x.binding`). */
  readonly isTimeBinding?: true;
  /** The seed's wall clock, in milliseconds (`x.clock`). */
  readonly clockMs?: number;
}
