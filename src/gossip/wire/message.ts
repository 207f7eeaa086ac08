/**
 * Gossip messages, wire v1, as core code sees them: decoded, validated and independent of the wire they came by.
 * What nodes of this implementation add for each other travels under one key, `x`, which older nodes ignore.
 */

import type { WriteId } from '../version.js';

/** What a node says about itself, or about another. */
export interface NodeInfo {
  readonly id: string;
  /** Host name or IP address, IPv6 without brackets; '' where it names none that can be dialled. */
  readonly address: string;
  /** The gossip port: carried for older nodes, never dialled. 0 where unknown. */
  readonly port: number;
  /** 0 where nobody can dial the node, as older ones say that run inside another program: see `isDialable`. */
  readonly httpPort: number;
  readonly enclave: string;
  /** Absent where the information comes from, or came through, a node that does not know the extension. */
  readonly extension?: NodeExtension;
}

/** The part of a node's description that only nodes of this implementation understand (`node_info.x`). */
export interface NodeExtension {
  /** Rises only by its owner; starts at wall-clock milliseconds, so that a restart beats the former self. */
  readonly incarnation: number;
  /** Random per process start. */
  readonly instance: string;
  /** The name of its cluster; absent where it has none, or is spoken of by a node that does not know names. */
  readonly cluster?: string;
  /** Absent for earlier releases, and in what they pass on. */
  readonly identity?: ClusterIdentity;
  /** It takes several writes in one message, and passes them on (`spreads`); absent for former versions. */
  readonly spreads?: true;
  /** It reads remarks in an ACK (`remarks`). Earlier releases would reject such an ACK in CBOR. */
  readonly remarks?: true;
  /** Its place in a group of managers, where it has taken one. */
  readonly seat?: Seat;
  /** It gets every write, and counts for no quorum: it is about to take the place of another node, or has lost its own. */
  readonly learner?: true;
  /** It can take part in a move: it remembers one over a restart. */
  readonly moves?: true;
  /** It does not know yet whether there is a cluster for it. Nobody has found one by meeting it. */
  readonly seeking?: true;
  /** It is seeking, and waits for the members that its data directory remembers. */
  readonly returning?: true;
}

/** What tells one cluster from another (`x.cluster_id`, `x.epoch`). */
export interface ClusterIdentity {
  /** Random. Empty while the node has no cluster. */
  readonly id: string;
  /** Rises when clusters merge, so that the identity of the merged cluster outranks the old ones. */
  readonly epoch: number;
}

/** A place in a group of managers, and who holds it since when. */
export interface Seat {
  readonly group: string;
  /** How many places the group has. */
  readonly size: number;
  /** From 1 to `size`; 0 for a node that has given up its place. */
  readonly place: number;
  /** When the node took it, by the time of the cluster in milliseconds. Of two that hold it, the earlier one keeps it. */
  readonly since: number;
  /** The task that had the node started, where a provisioner did: letters, digits and hyphens. */
  readonly start?: string;
}

/** That a node was removed on purpose. Times are wall-clock milliseconds. */
export interface Tombstone {
  readonly id: string;
  /** The highest incarnation it bars; 0 for a node that does not know the extension. */
  readonly incarnation: number;
  /** The process that was removed, where it is known: barred in whatever incarnation. */
  readonly instance?: string;
  readonly removedAtMs: number;
  readonly expiresAtMs: number;
  /** Id of the node that the removal was asked of. */
  readonly by: string;
}

/** How a task stands, or one of its steps. */
export type TaskState = 'running' | 'done' | 'failed';

export interface TaskStep {
  readonly name: string;
  readonly state: TaskState | 'skipped';
  /** What it found or did, in words. */
  readonly detail: string;
}

/** Something that an operator asked of the cluster, or that a node does by itself. Every node knows of it. */
export interface Task {
  readonly id: string;
  /** What is done, such as `remove`. Later versions know more kinds. */
  readonly kind: string;
  /** Id of the node that it is done to. */
  readonly target: string;
  /** Id of the node that carries it out. */
  readonly by: string;
  readonly state: TaskState;
  readonly steps: readonly TaskStep[];
  /** Rises with each change. */
  readonly revision: number;
  /** Times are those of the cluster, in milliseconds. */
  readonly beganMs: number;
  readonly changedMs: number;
}

/**
 * A membership update: what members tell each other of members (`x.news`). An incarnation of 0 stands for a node that
 * does not know the extension. `silentMs` is the time since the last sign of life, when the update was sent.
 *
 * - `alive`: the node lives in this incarnation: it has refuted or returned.
 * - `suspect`, `dead`: `by` got no answer to a probe, or has marked the node dead.
 * - `heard`: the latest sign of life of a suspect that is known.
 * - `left`: it said that it leaves.
 * - `removed`: an operator removed it.
 * - `restored`: that removal is undone, because two halves of the cluster had removed each other.
 * - `task`: how a task of the cluster stands.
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
  | { readonly kind: 'task'; readonly task: Task };

/**
 * A digest of what a node knows of the cluster: one unsigned number of 32 bits for each bucket. The number of buckets
 * is a power of two, `MAX_DIGEST_BUCKETS` at most.
 */
export type ViewDigest = readonly number[];

interface MessageBase {
  /** Id of the sending node, or of the node a write entered the cluster by. */
  readonly from: string;
  /** Whole Unix seconds, as the cluster counts them; older nodes go by their own clocks. 0 where absent. */
  readonly timestampS: number;
  /** Opaque; the identity of a write. May be empty in messages other than PUT and ACK. */
  readonly messageId: string;
}

/** A write. Nobody writes over `data`, which may be part of something longer: who keeps it for long copies it. */
export interface PutMessage extends MessageBase {
  readonly type: 'PUT';
  /** The parts of `messageId`, where they are known without reading it. */
  readonly writeId?: WriteId;
  readonly key: string;
  readonly data: Uint8Array;
  /** Seconds, as sent: not clamped yet. 0 where absent. */
  readonly ttlSeconds: number;
  /** When it was sent, by the time of the cluster (`x.at`); absent where an older node wrote it, or passed it on. */
  readonly sentMs?: number;
  /** How long it had waited by then, in milliseconds (`x.age`). */
  readonly ageMs?: number;
  /** Where the value belongs (`x.enclave`); absent where the write comes from, or came through, an older node. */
  readonly enclave?: string;
  /** The cluster it was made in, where that has a name (`x.cluster`). */
  readonly cluster?: string;
  /** The sender takes the ACK in the answer to its request (`x.reply`); absent = by a request of its own, as of old. */
  readonly wantsReply?: true;
}

/**
 * A part of an enclave: all ids from `from` on, up to `until`, which is left out. After the last id comes the first
 * again. Where both are the same, it is the whole enclave.
 */
export interface Part {
  readonly from: string;
  readonly until: string;
}

/** Several writes, for a node of this implementation. Each keeps its own author and id. */
export interface PutsMessage extends MessageBase {
  readonly type: 'PUTS';
  readonly puts: readonly PutMessage[];
  /** When it was sent, by the time of the cluster (`x.at`). */
  readonly sentMs: number;
  /** The receiver passes the writes on to this part of the enclave (`x.part`); absent = to nobody. */
  readonly part?: Part;
  readonly wantsReply: true;
}

/** "I hold the write `messageId`", or those of the message of that id. */
export interface AckMessage extends MessageBase {
  readonly type: 'ACK';
  readonly to: string;
  readonly key: string;
  /** The positions of writes that the sender does not hold (`x.lacking`). */
  readonly lacking?: readonly number[];
  /** The positions of writes that a conditional write may have passed (`x.overtaken`): see `Remark`. */
  readonly overtaken?: readonly number[];
  /** The sender's cluster time, if it holds a higher version than one of the writes (`x.at`). */
  readonly clusterMs?: number;
}

/** What an ACK says of single writes. */
export type AckNotes = Pick<AckMessage, 'lacking' | 'overtaken' | 'clusterMs'>;

/** "Are you there?" `nodeInfo`, which older nodes leave out, lets a stranger introduce itself by asking. */
export interface PingMessage extends MessageBase {
  readonly type: 'PING';
  readonly to: string;
  readonly nodeInfo?: NodeInfo;
  /**
   * The sender takes the PONG in the answer to its request (`x.reply`); absent = by a request of its own, as of old.
   */
  readonly wantsReply?: true;
  /** The receiver is suspected by the sender, in this incarnation (`x.accused`): a later one refutes. */
  readonly accused?: number;
  /** How many more nodes may attach to the sender (`x.room`). */
  readonly capacity?: number;
  readonly updates?: readonly MembershipUpdate[];
}

/** "I am here." `nodeInfo` is the answerer's own. */
export interface PongMessage extends MessageBase {
  readonly type: 'PONG';
  readonly to: string;
  readonly nodeInfo?: NodeInfo;
  /** What the answerer knows of the asker, where that is later than what the asker says of itself (`x.known`). */
  readonly known?: NodeExtension;
  /** The process that is `known` is dead or has left, so that its place is free (`x.gone`). */
  readonly knownIsGone?: true;
  /** How many more nodes may attach to the answerer (`x.room`). */
  readonly capacity?: number;
  readonly updates?: readonly MembershipUpdate[];
}

/** Topology: `from === nodeInfo.id` means "this is me", anything else is hearsay. */
export interface SyncMessage extends MessageBase {
  readonly type: 'SYNC';
  readonly nodeInfo: NodeInfo;
  /**
   * The sender takes the nodes that the receiver knows in the answer to its request (`x.reply`); absent = by requests
   * of their own, as of old.
   */
  readonly wantsReply?: true;
  /** The digest of what the sender knows (`x.digest`): the answer leaves out what is the same. */
  readonly digest?: ViewDigest;
  /** A hash of the tasks that the sender knows (`x.tasks`): the answer has tasks where it differs. */
  readonly tasks?: number;
  readonly updates?: readonly MembershipUpdate[];
}

/** "I am leaving for good", said on shutdown, only to nodes that know the extension. */
export interface LeaveMessage extends MessageBase {
  readonly type: 'LEAVE';
  readonly incarnation: number;
  /** How the tasks stand that the sender was carrying out. */
  readonly updates?: readonly MembershipUpdate[];
}

/** Membership updates that do not wait for another message to go along with. Only to nodes that know the extension. */
export interface UpdatesMessage extends MessageBase {
  readonly type: 'NEWS';
  readonly updates: readonly MembershipUpdate[];
}

/** "Ask this member for me whether it is there." Only to nodes that know the extension. */
export interface PingReqMessage extends MessageBase {
  readonly type: 'PINGREQ';
  /** Id of the target, not of the node that is asked to help. */
  readonly to: string;
  /** How long the target has for its answer. */
  readonly timeoutMs: number;
  readonly updates?: readonly MembershipUpdate[];
}

/**
 * The result of an indirect probe, under the message id of the PINGREQ. It travels by a request of its own: a slow
 * answer to the PINGREQ would hold up the probes of the helper, which use the same connections.
 */
export interface PingAckMessage extends MessageBase {
  readonly type: 'PINGACK';
  readonly to: string;
  /** Whether the target answered. `false` still says that the helper is there (Lifeguard's nack). */
  readonly acked: boolean;
}

/**
 * "May I have a new manager started for this place?" Only to managers of the group. One that gives its word takes the
 * message; otherwise it declines.
 */
export interface ConsentMessage extends MessageBase {
  readonly type: 'CONSENT';
  readonly group: string;
  readonly place: number;
}

/**
 * What the nodes of a move ask each other. Who does it takes the message; otherwise it declines.
 *
 * - `begin`: the receiver is to take the place of `source`.
 * - `cancel`: it is to give that up.
 * - `give-seat`: the receiver, which is the source, gives up its place in a group of managers.
 * - `cut-over`: it counts no more, sends clients to the sender, and leaves.
 */
export interface MoveMessage extends MessageBase {
  readonly type: 'MOVE';
  readonly ask: MoveAsk;
  /** Id of the move. */
  readonly move: string;
  /** Id of the node whose place is taken. */
  readonly source: string;
}

export const MOVE_ASKS = ['begin', 'cancel', 'give-seat', 'cut-over'] as const;
export type MoveAsk = (typeof MOVE_ASKS)[number];

/** A type this node does not know, or one that is reserved (GET): answered politely and ignored. */
export interface UnknownMessage {
  readonly type: 'UNKNOWN';
}

/** Every message that can be sent. */
export type Message =
  | PutMessage
  | PutsMessage
  | AckMessage
  | PingMessage
  | PongMessage
  | SyncMessage
  | LeaveMessage
  | UpdatesMessage
  | PingReqMessage
  | PingAckMessage
  | ConsentMessage
  | MoveMessage;

/** What may come in the answer to a message. */
export type ReplyMessage = AckMessage | PongMessage;

/**
 * What became of a message that came in.
 *
 * - `ok`: taken. Where the message wants an answer at once, `reply` is that to a write or a probe, and `nodes` that
 *   to a SYNC: whom this node knows, itself first, with the `updates` that go along.
 * - `full`: the store has no capacity for a write.
 * - `misdirected`: a PING meant for another node came here.
 * - `declined`: this node does not give the word that it was asked for.
 */
export type Receipt =
  | {
      readonly kind: 'ok';
      readonly reply?: ReplyMessage;
      readonly nodes?: readonly NodeInfo[];
      readonly updates?: readonly MembershipUpdate[];
    }
  | { readonly kind: 'full' | 'misdirected' | 'declined' };

/** Everything the decoder can yield. */
export type DecodedMessage = Message | UnknownMessage;

/** The enclave a node is in when it names none. */
export const DEFAULT_ENCLAVE = 'default';

/** What a joiner asks a seed with (`POST /v1/bootstrap`). */
export interface BootstrapRequest {
  readonly nodeId: string;
  /** Like `httpPort`, as in `NodeInfo`: it need not be one that can be dialled. */
  readonly address: string;
  /** 0 where absent. */
  readonly gossipPort: number;
  readonly httpPort: number;
  readonly enclave: string;
  readonly extension?: NodeExtension;
  /** The seed is asked to find out whether the joiner can be dialled at the address it names (`x.reach`). */
  readonly wantsReach?: true;
  /** What the joiner's wall clock shows, in milliseconds (`x.clock`). */
  readonly clockMs?: number;
  /** The join token that the joiner was given (`x.token`). */
  readonly token?: string;
  /** Absent for earlier releases. */
  readonly links?: JoinerLinks;
}

/** Why a node asks at this address. It matters only if the two nodes have different identities. */
export interface JoinerLinks {
  /** The address is one of the joiner's configured seeds (`x.seed`). */
  readonly isSeed: boolean;
  /** The id of the member that the joiner last knew at this address (`x.expects`). */
  readonly expects?: string | undefined;
  /** Hashes of the joiner's seed lists (`x.seeds`). */
  readonly seedDigests: readonly number[];
}

/** What a seed tells a joiner that has another identity (`x.other`). */
export interface OtherCluster {
  readonly identity: ClusterIdentity;
  /** The seed started this cluster because it found no other. */
  readonly isProvisional: boolean;
  /** The joiner was a member at the same address, or that address is one of the seed's own seeds. */
  readonly knowsYou: boolean;
  /** The seed is configured for the joiner's cluster: one of its seeds is there, or both have the same seeds. */
  readonly wantsYou: boolean;
}

/** The nodes a seed knows, itself and the joiner included. Malformed entries have been left out. */
export interface BootstrapAnswer {
  readonly peers: readonly NodeInfo[];
  /** Set if the joiner was not admitted because it has another identity. `peers` is only a sample then. */
  readonly other?: OtherCluster;
  /** Whether the seed could dial the joiner, where it was asked (`x.reachable`). If not, it has not taken it in. */
  readonly reachable?: boolean;
  /** The time of the cluster, above that of every write that the seed knows of (`x.at`). */
  readonly atMs?: number;
  /** What the seed's wall clock shows, in milliseconds (`x.clock`). */
  readonly clockMs?: number;
}
