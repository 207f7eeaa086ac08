import type { Entry } from '../basics/entry.js';
import type { Version } from '../basics/version.js';
import type { ChangeOutcome, ConditionalChange } from '../wire/conditional-change.js';
import type { LossWarning } from '../wire/loss-warnings.js';
import type { PutMessage } from '../wire/message.js';
import type { QuestionOf, ReplicaReply } from '../wire/requests.js';
import type { KeyPage } from './store.js';

/**
 * Returns the versions that the voters have decided for a key, newest first, or `undefined` if they can't be
 * determined.
 */
export type Lineage = (key: string) => Promise<readonly Version[] | undefined>;

/** How a write ends once the replicas have been asked. See `WriteOutcome`. */
export type WriteEnd = 'quorum' | 'pending' | 'full' | 'locked';

/** The result of a write that a transient forwards to the cluster. */
export type UplinkWrite = WriteEnd | 'overloaded' | 'refused';
export type OnUplinkWrite = (outcome: UplinkWrite, lossWarning?: LossWarning, wasSent?: boolean) => void;

export type UplinkRead =
  | { readonly kind: 'found'; readonly entry: Entry }
  | { readonly kind: 'absent'; readonly version?: Version | undefined }
  | { readonly kind: 'overloaded' }
  | { readonly kind: 'unreached'; readonly answered: number; readonly needed: number };

/** A key that had a value while its page was made. */
export interface ListedKey {
  readonly key: string;
  /** Set if a majority has this version, and no change that was confirmed before the listing has a higher one. */
  readonly version?: Version | undefined;
}

/** One page of keys that reflects every change that was confirmed before it was asked for. */
export interface CurrentPage {
  readonly kind: 'listed';
  readonly items: readonly ListedKey[];
  /** Set if there may be more keys. The page may be empty all the same. */
  readonly nextCursor?: string | undefined;
}

/**
 * Why a node can't promise current reads and confirmed writes.
 *
 * - `upstream`: the enclave has upstream nodes, or the parent is one.
 * - `enclave`: the parent is in another enclave.
 * - `replication`: `--replication` is 1 or 2.
 * - `write-timeout`: `--write-timeout` is 0.
 */
export const WEAKNESSES = ['upstream', 'enclave', 'replication', 'write-timeout'] as const;
export type Weakness = (typeof WEAKNESSES)[number];

/** The parent's reply, or why there is none. Only after `unknown` may the call have run. */
export type UplinkJob = ReplicaReply<'job'> | 'detached' | 'unsupported' | 'overloaded' | 'unknown';

/** A transient's connection to the cluster. Members don't have one, because they contact each other directly. */
export interface Uplink {
  /** Whether another write can be accepted. If not, the write isn't stored locally either. */
  readonly hasCapacity: boolean;
  /** Whether the current parent says so if the members are full. */
  readonly mayRefuse: boolean;
  /** Whether a write may go to the parent even if this node has no room for it. */
  readonly passesWritesOn: boolean;
  /** The fraction of the parent's storage that is in use, if the parent has more storage than this node. */
  readonly parentShare: number | undefined;
  /** The protocol version of the current parent, or 0. */
  readonly parentProtocol: number;
  /** What the last parent said. It still applies while this node is offline. */
  readonly weakness: Weakness | undefined;
  /**
   * Forwards a write to the cluster. Calls `done` once, possibly synchronously.
   *
   * @param isDraft true if this node hasn't stored the write. Only then can it end as `full` or `locked`
   */
  write(message: PutMessage, entry: Entry, done: OnUplinkWrite, isDraft: boolean): void;
  /** Asks the cluster what the voters have decided for a key. Never rejects. */
  lineage: Lineage;
  /** Reads the newest version known to a quorum. Never rejects. */
  read(key: string): Promise<UplinkRead>;
  /** Returns a page of the enclave's keys, or `undefined` if the parent can't tell. Never rejects. */
  keys(query: Omit<QuestionOf<'keys'>, 'op'>): Promise<KeyPage | undefined>;
  /** Like `keys`, but the parent asks a majority. */
  list(query: Omit<QuestionOf<'keys'>, 'op'>): Promise<CurrentPage | undefined>;
  /** Submits a conditional write to the cluster. Never rejects. */
  change(change: ConditionalChange): Promise<ChangeOutcome>;
  /** Submits a call on a counter or a queue. Never rejects. */
  job(question: QuestionOf<'job'>): Promise<UplinkJob>;
}
