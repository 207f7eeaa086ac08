import type { Version } from '../../basics/version.js';
import type { KeyPage } from '../../ports/store.js';
import type { Lineage, Uplink, Weakness } from '../../ports/uplink.js';
import type { NewestCopy, PageQuery } from '../../replication/member-lookups.js';
import type { ListOutcome } from '../../replication/quorum-lister.js';
import type { ReadOutcome } from '../../replication/read-outcome.js';
import type { OnAttempt, PlainValue } from '../../replication/writes/writer.js';
import type { ChangeOutcome, ConditionalChange } from '../../wire/conditional-change.js';

/**
 * How this node reaches its enclave's data. `MemberBackend` asks the other replicas, and `AttachedBackend` asks the
 * parent. No method rejects.
 */
export interface Backend {
  /** Stores a value and waits for its quorum. Calls `done` once, possibly synchronously. */
  write(value: PlainValue, done: OnAttempt): void;
  /** Reads the newest version that a quorum knows. */
  read(key: string): Promise<ReadOutcome>;
  /** Lists one page through a quorum. Resolves with `undefined` if the enclave has no voters to ask. */
  list(query: PageQuery): Promise<ListOutcome | undefined>;
  /**
   * These two look up what the store may lack. They resolve with `undefined` if nobody can tell.
   *
   * @param newer a version that this node has seen, but had no room for
   */
  find(key: string, newer?: Version): Promise<NewestCopy | 'overloaded' | undefined>;
  keys(query: PageQuery): Promise<readonly KeyPage[] | undefined>;
  /** Lets the voters decide a conditional write or delete. */
  decide(change: ConditionalChange): Promise<ChangeOutcome>;
  readonly lineage: Lineage;

  /** Whether it has room for another write, besides those that the caller is holding back. */
  hasCapacity(held: number): boolean;
  /** Set if the other nodes keep this node from promising current reads and confirmed writes. */
  readonly weakness: Weakness | undefined;
  /** What to tell a client whose lookup has failed. */
  readonly whyUnsure: string;
  /** Runs calls on counters and queues. Without it, this node asks a coordinator itself. */
  readonly parent?: Pick<Uplink, 'job' | 'parentProtocol' | 'parentShare'>;
}

/** The role can change while a call waits, so read `backend` again after every wait. */
export interface HasBackend {
  readonly backend: Backend;
}
