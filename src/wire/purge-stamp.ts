import type { ListName } from './voter-list.js';

/** What a node knows about purges. The times are cluster times, and `replication/purge/rule` says what they mean. */
export interface PurgeStamp {
  /** The voter list since which the members have lost no values. `undefined` on a new node. */
  readonly era: ListName | undefined;
  /** The purge time: deletions up to this time may be forgotten. */
  readonly ms: number;
  /** The time of the last purge that forgot more than finished tasks. */
  readonly valuesMs: number;
  /** The node has no value whose deletion was forgotten by a purge up to this time. */
  readonly checkedMs: number;
}

export const NO_PURGES: PurgeStamp = { era: undefined, ms: 0, valuesMs: 0, checkedMs: 0 };
