import type { Entry } from '../basics/entry.js';
import type { Version } from '../basics/version.js';
import type { Self } from '../gossip/peers/self.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import type { Weakness, WriteEnd } from '../ports/uplink.js';
import type { LossWarning } from '../wire/loss-warnings.js';
import type {
  AckMessage,
  NodeInfo,
  PingMessage,
  PongMessage,
  PutMessage,
  PutsMessage,
  SyncMessage,
} from '../wire/message.js';
import type { PurgeStamp } from '../wire/purge-stamp.js';
import type { Sent } from '../wire/requests.js';
import type { RootListStamp } from '../wire/root-list-stamp.js';

/** Maximum number of alternatives in a goodbye. Upstream nodes ignore any beyond this. */
export const MAX_ALTERNATIVES = 5;
export const MAX_VIEW_MEMBERS = 64;

/** A child stops sending writes while more than this is buffered for its parent, in bytes. */
export const MAX_QUEUED_UP_BYTES: number = 1024 * 1024;

/** What one child may send per second: frames as counted by `framesIn`, and batched writes as counted by `costOf`. */
export const FRAMES_PER_SECOND = 10_000;
export const BATCHED_BYTES_PER_SECOND: number = 256 * 1024 * 1024;
const READS_PER_FRAME = 16;

/** How much of the frame rate a frame uses. */
export function framesIn(frame: DecodedFrame): number {
  return frame.type === 'reads' ? Math.max(1, frame.reads.length / READS_PER_FRAME) : 1;
}

/** Maximum number of requests in flight per child. Each read of a `reads` frame is one request. */
export const MAX_QUESTIONS = 64;

/**
 * The goodbye reason that redirects a child to a less loaded substrate, which is the only alternative listed. Children
 * match this text, so don't change it.
 */
export const MORE_ROOM_ELSEWHERE = 'more room elsewhere';

/**
 * The goodbye reason for a child that asked for a majority which the substrate doesn't have. The alternatives are
 * replicas that the substrate can't reach. Children match this text, so don't change it.
 */
export const NO_MAJORITY = 'no majority';

/** Maximum length of a goodbye reason, in UTF-16 code units. */
export const MAX_REASON_CHARACTERS = 128;

/** Maximum number of members read from a welcome. */
export const MAX_WELCOME_MEMBERS = 10_000;

/** What a parent can promise. It says so in the welcome and in every view. */
export interface ParentTerms {
  /** The longest TTL that the parent grants. */
  readonly maxTtlSeconds?: number;
  readonly weakness?: Weakness;
}

/** The extension (`x`) of the hello and welcome frames. Only repram-node sends it. */
export interface FrameExtension extends ParentTerms {
  readonly incarnation: number;
  /** A random name, generated each time the process starts. */
  readonly instance: string;
  /** The name of the sender's cluster, if it has one. */
  readonly cluster?: string;
  /** The sender's cluster time, in milliseconds. */
  readonly sentMs: number;
  /** The sender's wall clock, in milliseconds. */
  readonly clockMs?: number;
  /** Set in a hello if another substrate redirected the child to balance load. The child won't be redirected again. */
  readonly isRedirected?: true;
  /**
   * In a hello, the child only wants a parent that belongs to the majority of the child's enclave. In a welcome, the
   * parent confirms that it does.
   */
  readonly majority?: true;
  /** In a hello, how long ago the child's parent reported being cut off. */
  readonly cutOffMs?: number;
  /** In a welcome on an open network: the child must set its cluster time back to `sentMs` if it is ahead. */
  readonly isTimeBinding?: true;
  /** In a welcome. The child needs it before it sends its old writes. */
  readonly purges?: PurgeStamp | undefined;
  /** The sender's protocol version. */
  readonly protocol: number;
  /** In a hello, the child's `--replication`. Its writes need at least a majority of that many copies. */
  readonly replication?: number;
  /** Whether the sender refuses clients that have no token. */
  readonly asksForTokens?: boolean;
  /** In a hello, the child takes `MORE_ROOM_ELSEWHERE` from its parent as a suggestion. */
  readonly rebalances?: true;
  /** In the welcome to such a hello, the parent's remaining free slots. Absent while the parent isn't ready. */
  readonly room?: number;
}

/** Returns the fields that every hello and welcome has. */
export function extensionOf({ incarnation, instance, protocol }: Self, clock: ClusterClock): FrameExtension {
  return { incarnation, instance, protocol, sentMs: clock.clusterMs(), clockMs: clock.wallMs() };
}

/** A potential parent. */
export interface Candidate {
  readonly id: string;
  /** Host name or IP address, IPv6 without brackets. */
  readonly address: string;
  readonly httpPort: number;
  /** See `NodeInfo.isHttps`. */
  readonly isHttps?: true;
  readonly enclave: string;
  /** False if the node accepts no children at all. Children list such a member, but never dial it. */
  readonly inbound?: false;
  /** How many more children the node accepts, if known. */
  readonly room?: number;
}

/** Returns the part of a member's description that children read, so that a welcome can list many members. */
export function briefInfo({ extension, ...info }: NodeInfo): NodeInfo {
  if (extension === undefined) return info;
  const { incarnation, instance, identity, protocol } = extension;
  return {
    ...info,
    extension: { incarnation, instance, protocol, ...(identity && { identity }) },
  };
}

export function candidateOf({ id, address, httpPort, isHttps, enclave, inbound }: NodeInfo, room?: number): Candidate {
  return {
    id,
    address,
    httpPort,
    ...(isHttps && { isHttps }),
    enclave,
    ...(inbound === false && { inbound }),
    ...(room !== undefined && { room }),
  };
}

export interface HelloFrame {
  readonly type: 'hello';
  readonly nodeId: string;
  readonly enclave: string;
  /** Empty if the child sent no valid host. */
  readonly address: string;
  /** The child's HTTP port, or 0 if it didn't send one. */
  readonly httpPort: number;
  /** See `NodeInfo.isHttps`. */
  readonly isHttps?: true;
  /** Whether the child claims to accept inbound connections. */
  readonly inbound: boolean;
  readonly extension?: FrameExtension;
}

export interface WelcomeFrame {
  readonly type: 'welcome';
  readonly parentId: string;
  /** The parent and the members it knows. On the wire, each node is a SYNC without a message id. */
  readonly topology: readonly NodeInfo[];
  readonly depth: number;
  readonly extension?: FrameExtension;
}

export interface GoodbyeFrame {
  readonly type: 'goodbye';
  /** Human-readable text of at most 128 characters. */
  readonly reason: string;
  readonly alternatives: readonly Candidate[];
}

/** A frame that carries one gossip message. */
interface MessageFrame<Type, Message> {
  readonly type: Type;
  readonly message: Message;
}

export type PutFrame = MessageFrame<'put', PutMessage>;

/** The memory overhead of a write on top of its key, id and value, in bytes. */
const WRITE_OVERHEAD_BYTES = 512;

/** Estimates the memory used by a queued write, in bytes. */
export function costOf({ key, messageId, data }: PutMessage): number {
  return WRITE_OVERHEAD_BYTES + 2 * (key.length + messageId.length) + data.byteLength;
}

/** Like `costOf`, for a whole batch. */
export function costOfAll(puts: readonly PutMessage[]): number {
  return puts.reduce((sum, put) => sum + costOf(put), 0);
}

/** Many writes, in the format that members use among themselves. It needs a CBOR link. */
export type PutsFrame = MessageFrame<'puts', PutsMessage>;

/** Maximum number of writes in a batch or its answer. Each counts as over 320 bytes towards `MAX_BATCH_BYTES`. */
export const MAX_BATCH_WRITES = 256;

/** `held` isn't final: the parent has the write, and still waits for its quorum. */
export const OUTCOMES: readonly OutcomeFrame['outcome'][] = ['quorum', 'pending', 'full', 'locked', 'held'];

/** Tells a child how some of its writes have ended. */
export interface OutcomeFrame {
  readonly type: 'outcome';
  readonly outcome: WriteEnd | 'held';
  readonly messageIds: readonly string[];
  readonly lossWarning?: LossWarning | undefined;
}

export type TopologySyncFrame = MessageFrame<'topology_sync', SyncMessage>;

/** The parent's view of the cluster. */
export interface ViewFrame extends ParentTerms {
  readonly type: 'view';
  /** The number of substrates in the child's enclave. */
  readonly replicas: number;
  /** The parent first, then members of the child's enclave, then other members. At most `MAX_VIEW_MEMBERS`. */
  readonly members: readonly Candidate[];
  /**
   * Present only while the parent is cut off from the majority of the child's enclave. Lists up to `MAX_ALTERNATIVES`
   * of the replicas that it can't reach.
   */
  readonly cutOffFrom?: readonly Candidate[];
  /** For the child's status page. Members of the child's enclave come first. At most `MAX_VIEW_MEMBERS`. */
  readonly dead?: readonly Candidate[];
}

/** Says which root list the sender has. Only sent by nodes that can verify lists. */
export interface RootListFrame {
  readonly type: 'roots';
  readonly stamp: RootListStamp;
  /** The signed list, if the receiver may lack it. */
  readonly line?: string | undefined;
}

export const ASK_KINDS = ['replica', 'read'] as const;
export type AskKind = (typeof ASK_KINDS)[number];

export interface AskFrame {
  readonly type: 'ask';
  readonly id: number;
  readonly kind: AskKind;
  /** A CBOR request, as for `POST /v1/replica`. */
  readonly body: Uint8Array;
}

export const ANSWER_STATUSES = ['ok', 'unreached', 'overloaded', 'refused'] as const;
export type AnswerStatus = (typeof ANSWER_STATUSES)[number];

export interface AnswerFrame {
  readonly type: 'answer';
  readonly id: number;
  readonly status: AnswerStatus;
  /** A CBOR response, as for `POST /v1/replica`. Empty unless the status is `ok`. */
  readonly body: Uint8Array;
}

export interface KeyRead {
  /** Shares its numbering with the `ask` frames. */
  readonly id: number;
  readonly key: string;
  /** The version whose bytes the child has. */
  readonly held?: Version | undefined;
}

/** The quorum reads from one turn of the child's event loop. It needs a CBOR link. */
export interface ReadsFrame {
  readonly type: 'reads';
  readonly reads: readonly KeyRead[];
}

export interface ReadResult {
  readonly id: number;
  readonly status: AnswerStatus;
  /** The key's last version, even if that has expired or is a deletion. */
  readonly version?: Version | undefined;
  /** Has no `bytes` if the child holds this version. */
  readonly value?:
    | (Pick<Entry, 'ttlSeconds' | 'expiresAtMs' | 'keptUntilMs'> & { readonly bytes?: Uint8Array | undefined })
    | undefined;
}

/** The results of reads that ended together. They may come from different `reads` frames. */
export interface ResultsFrame extends Sent {
  readonly type: 'results';
  readonly purges?: PurgeStamp | undefined;
  readonly results: readonly ReadResult[];
}

export type Frame =
  | HelloFrame
  | WelcomeFrame
  | GoodbyeFrame
  | PutFrame
  | OutcomeFrame
  | MessageFrame<'ack', AckMessage>
  | PutsFrame
  | MessageFrame<'ping', PingMessage>
  | MessageFrame<'pong', PongMessage>
  | TopologySyncFrame
  | ViewFrame
  | RootListFrame
  | AskFrame
  | AnswerFrame
  | ReadsFrame
  | ResultsFrame;

/** Frames of unknown types are ignored. */
export type DecodedFrame = Frame | { readonly type: 'unknown' };
