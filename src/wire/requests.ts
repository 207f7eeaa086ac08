import type { Entry } from '../basics/entry.js';
import type { Version } from '../basics/version.js';
import type { ChangeOutcome, ConditionalChange } from './conditional-change.js';
import type { JsonObject } from './fields.js';
import type { PurgeStamp } from './purge-stamp.js';
import type { Cover, ListName, Testimony, VoterList, Witness } from './voter-list.js';
import type { Ballot, BlockedKey, RegisterPage, Scope, StepResult, VoteStep } from './votes.js';

/**
 * Types for the replica channel, a request-reply protocol between members of an enclave. It carries the traffic that
 * keeps replicas in sync. Upstream nodes don't support it.
 *
 * Digests are eight bytes each, concatenated in the order of their key ranges.
 */

/**
 * A replica's limits on the entries it accepts. It rejects values that are too large, or that are older than its
 * maximum TTL.
 */
export interface Terms {
  /** The largest value that fits, in bytes. Absent means no limit. */
  readonly capacity?: number;
  /** The replica's maximum TTL in seconds. Absent means no limit. */
  readonly maxTtl?: number;
}

/** Asks the sender of a request to wait, because the responder is short of bandwidth, or of memory for votes. */
export interface Pause {
  readonly pauseMs?: number;
}

interface Stamped {
  /** The sender's stamp from when it read the entries or votes in this message. */
  readonly purges?: PurgeStamp | undefined;
}

/** How the sender of a request wants its entries. */
export interface Delivery {
  /** Set while the sender is catching up, so that only an explicit `--repair-bandwidth` applies. */
  readonly isBulk?: true | undefined;
}

/** An expired version of a key, with its expiry time. */
export interface ExpiredKey extends KeyVersion {
  readonly expiresAtMs: number;
}

export interface KeyVersion {
  readonly key: string;
  readonly version: Version;
}

/** One item in a replica's listing of its keys. */
export interface HeldKey extends KeyVersion {
  /** Size of the value. */
  readonly bytes: number;
  /**
   * Set if the entry is older than the requester's maximum TTL. The requester then needs it only to replace an older
   * value.
   */
  readonly gone?: true;
  /** How much longer the version is remembered, if the entry has a `keptUntilMs`. */
  readonly keptMs?: number;
}

/** Makes sure that a request runs at most once, however often it arrives. */
export interface Ticket {
  /** The instance that may run the request. */
  readonly to: string;
  /** Counts the sender's requests. */
  readonly serial: number;
  /** The sender no longer waits for any request with a lower serial. */
  readonly oldest: number;
}

export const PURGE_STEPS = ['ask', 'apply', 'check', 'forget'] as const;

/**
 * The requests that a member can send.
 *
 * - `read`: returns the receiver's copy of a key. `held` is the version that the sender already has. An attached node
 *   can request the `lineage` instead; see `Lineage`.
 * - `keys`: lists the keys that clients can read, for a node that may lack some. With `isCurrent`, a voter also
 *   sends the versions and its open votes, and a parent asks a majority.
 * - `give`: stores the entries. `expired` lists newer versions of the receiver's keys that recently expired on the
 *   sender.
 * - `purge`: takes a step of the purge at `ms`, under the named list. The receiver stores the deletions in `entries`
 *   (`apply`), notes that it has them all (`check`), or forgets them (`forget`). With `ask`, the sender wants the
 *   receiver to lead a purge of `entries`. If there are none, it wants the receiver's own deletions purged.
 * - `digest`: checks whether both sides have the same data. `root` is the digest of all the sender's entries.
 *   With `since`, an attached node asks for `ParentChanges` instead.
 * - `leaves`: returns the leaf digests of the given branches.
 * - `list`: lists the keys in the given leaves. With `maxTtl`, keys that would be expired on the sender are marked
 *   `gone`.
 * - `fetch`: returns the entries for the given keys.
 * - `pull`: returns the entries in the given leaves that the sender's terms allow.
 * - `vote`: runs steps of conditional writes on a voter of the named list.
 * - `change`: makes a conditional write for the sender. Only attached nodes send it, because they can't contact the
 *   voters.
 * - `job`: runs a call on a counter or a queue, which `src/jobs` defines. Members add a ticket.
 * - `voters`: announces the latest voter list that the sender knows. `rival` is a list that the sender followed until
 *   now. The receiver must learn from its voters before it votes again. `waitMs` is set while the sender waits for
 *   old claims to expire.
 * - `succeed`: proposes `next` as the list that follows `after`. Without `next`, it requests a promise to reject lower
 *   ballots. With `longestSeconds`, it also asks the voter to accept no longer TTL under this list.
 * - `learn`: returns past decisions to a new voter of `list`. With `isMerge`, they come from a rival list.
 *   With `fromHash`, it returns the keys whose decisions the receiver doesn't know, starting at that hash.
 *
 * `cursor` comes from the previous reply, if that reply had more results.
 */
export type ReplicaQuestion =
  | { readonly op: 'read'; readonly key: string; readonly held?: Version; readonly lineage?: true }
  | {
      readonly op: 'keys';
      readonly prefix: string;
      readonly cursor?: string;
      readonly limit: number;
      readonly isCurrent?: true;
      /** A node of 0.10.0 ignores this, and lists all keys. */
      readonly onlyLocks?: true;
    }
  | { readonly op: 'give'; readonly entries: readonly Entry[]; readonly expired?: readonly ExpiredKey[] }
  | {
      readonly op: 'purge';
      readonly step: (typeof PURGE_STEPS)[number];
      readonly ms: number;
      readonly list: ListName;
      readonly entries: readonly Entry[];
    }
  | { readonly op: 'digest'; readonly root: Uint8Array; readonly since?: number }
  | { readonly op: 'leaves'; readonly branches: readonly number[] }
  | ({ readonly op: 'list'; readonly leaves: readonly number[]; readonly cursor?: string } & Omit<Terms, 'capacity'>)
  | ({ readonly op: 'pull'; readonly leaves: readonly number[]; readonly cursor?: string } & Terms & Delivery)
  | ({ readonly op: 'fetch'; readonly keys: readonly string[] } & Delivery)
  | ({ readonly op: 'vote'; readonly steps: readonly VoteStep[] } & ListName)
  | ({ readonly op: 'change' } & ConditionalChange)
  | { readonly op: 'job'; readonly call: JsonObject; readonly ticket?: Ticket }
  | {
      readonly op: 'voters';
      readonly list?: VoterList;
      readonly gone: readonly string[];
      readonly rival?: VoterList;
      readonly waitMs?: number;
      /** Only for 0.10.0: see `CountingPeriod`. */
      readonly countingMs?: number;
      readonly cover?: Cover;
    }
  | {
      readonly op: 'succeed';
      readonly after: ListName;
      readonly ballot: Ballot;
      readonly next?: VoterList;
      readonly longestSeconds?: number;
    }
  | {
      readonly op: 'learn';
      readonly list: VoterList;
      readonly position?: number;
      readonly isMerge?: true;
      readonly fromHash?: number;
    };

export type ReplicaOp = ReplicaQuestion['op'];

export type QuestionOf<Op extends ReplicaOp> = ReplicaQuestion & Stamped & { readonly op: Op };

/** The time at which a request or reply was sent. */
export interface Sent {
  /** The send time on the sender's local clock, which all other times in the message use too. See `ClusterClock`. */
  readonly sentMs: number;
  /** The send time in cluster time. */
  readonly clusterMs: number;
}

/** A request together with its sender. */
export type ReplicaRequest<Op extends ReplicaOp = ReplicaOp> = QuestionOf<Op> &
  Sent & {
    readonly from: string;
    /** The instance id of the sender's process. Transients don't send it. */
    readonly instance?: string;
    readonly enclave: string;
    /** The sender's cluster name, if it has one. */
    readonly cluster?: string;
    /** Never sent. The receiver sets it to the sender's client address if `Store.admitsFrom` applies to the request. */
    readonly source?: string;
  };

interface Admission {
  /** The responder may lack values that other replicas have. */
  readonly mayLack?: true;
}

/** The reply to each request. */
interface Replies {
  /**
   * If the responder has a newer value than the sender, it returns `entry`. Otherwise it returns only the `version`
   * that it stores or that recently expired. A newer `version` without an entry has expired, at `expiredMs`.
   */
  readonly read: {
    readonly entry?: Entry;
    readonly version?: Version;
    readonly expiredMs?: number;
    /** A version that has replaced the responder's copy, but didn't fit. */
    readonly newer?: Version;
    /** The responder's replica count. It may include dead replicas that the sender has never met. */
    readonly replicas?: number;
    /** The responder has just started, and may be missing writes that it acknowledged before the restart. */
    readonly isCatchingUp?: true;
    readonly lineage?: readonly Version[];
    readonly witness?: Witness;
    /** Set if the responder is a voter of the list in `witness`: how many of the earlier lists' values it has. */
    readonly cover?: Cover;
  } & Admission;
  /** `why` answers `ask` with the reason for the last failure. */
  readonly purge: { readonly isDone?: true; readonly why?: string | undefined };
  /** `cursor` is set if there are more keys. */
  readonly keys: {
    readonly keys: readonly string[];
    /** One for each key. Only for `isCurrent`. */
    readonly versions?: readonly Version[];
    /** The keys in this page's range whose last vote hasn't reached the responder's store. */
    readonly open?: readonly string[];
    readonly cursor?: string;
    readonly cover?: Cover;
    readonly witness?: Witness;
  } & Admission;
  readonly give: Pause & {
    /** Number of entries that the responder accepted or already had. The rest didn't fit in its store. */
    readonly taken: number;
    /** Number of entries that the responder was missing. */
    readonly stored?: number;
    /**
     * Newer versions of the sent keys that recently expired on the responder. Both sides drop their entries for these
     * keys.
     */
    readonly expired?: readonly ExpiredKey[];
  };
  /** `branches` holds the digests of all branches, and is only set if the roots differ. */
  readonly digest: {
    readonly isCatchingUp?: true;
    readonly branches?: Uint8Array;
  } & Admission &
    ParentStorage &
    ParentChanges;
  /** The leaf digests of the requested branches, in request order, plus the responder's size and TTL limits. */
  readonly leaves: { readonly leaves: Uint8Array } & Terms;
  readonly list: { readonly items: readonly HeldKey[]; readonly cursor?: string };
  readonly fetch: { readonly entries: readonly Entry[] } & Pause;
  /** `longer` is set if values were omitted because they exceed the sender's capacity. */
  readonly pull: { readonly entries: readonly Entry[]; readonly cursor?: string; readonly longer?: true };
  /**
   * One result per step, or the responder's voter list if it differs from the sender's. `waitMs` is set while the voter
   * waits for claims that it couldn't learn to expire.
   */
  readonly vote: Pause & {
    readonly results?: readonly StepResult[];
    readonly list?: VoterList;
    readonly waitMs?: number;
    readonly cover?: Cover;
    /** Set beside a result `full`, if the voter has learned the decisions of all earlier lists. */
    readonly hasLearned?: true;
  } & Admission;
  readonly change: { readonly outcome: ChangeOutcome };
  /** `entry` is what the call wrote, and `entries` what a batch wrote. Without `outcome`, the sender asks again. */
  readonly job: { readonly outcome?: JsonObject; readonly entry?: Entry; readonly entries?: readonly Entry[] };
  readonly voters: {
    /** A voter has finished learning, or another node could become a voter. A node without a list has asked for one. */
    readonly isReady: boolean;
    readonly list?: VoterList;
    readonly gone: readonly string[];
    readonly isLeaving?: true;
    /** The responder may be about to propose the next list, or has accepted it. */
    readonly isChanging?: true;
    /** The responder has given up another list that may still decide, or has yet to tell the voters about it. */
    readonly hasRival?: true;
    /** Set if the responder has saved the list of the question, and that list is unproven. */
    readonly testimony?: Testimony;
    readonly cover?: Cover;
    readonly waitMs?: number;
    readonly countingMs?: number;
  };
  /** The highest promised ballot and any previously accepted proposal, or the responder's current voter list. */
  readonly succeed: {
    readonly promised?: Ballot;
    readonly accepted?: Ballot;
    readonly next?: VoterList;
    readonly list?: VoterList;
    /** The responder runs in a voter's place, but doesn't know what that voter has promised. */
    readonly hasForgotten?: true;
    /** The responder knows no value with a longer TTL, and won't accept one under this list. */
    readonly longestSeconds?: number;
  };
  readonly learn: {
    /** One page of past decisions. Absent if the responder can't tell anything about them. */
    readonly page?: RegisterPage;
    /** Answers `fromHash`: the next blocked keys, each with the time that is left. Empty if there are no more. */
    readonly blocked?: readonly BlockedKey[];
    /** Decisions that are missing from the pages expire within this time. With `blocked`, those of all other keys. */
    readonly waitMs?: number;
    /** Absent if the responder doesn't have the values that were written under its list. */
    readonly cover?: Cover;
    /** Set if the records hold all that this process has voted for or merged from a rival list. */
    readonly isIntact?: true;
    /** Absent if the responder only guesses `waitMs`. The answer then counts as a `share`. */
    readonly scope?: Scope;
  };
}

/** A reply without its sender. */
export type ReplicaReply<Op extends ReplicaOp = ReplicaOp> = {
  [Each in Op]: { readonly op: Each } & Stamped & Replies[Each];
}[Op];

/**
 * A reply together with the node and process that sent it, since a different node may have started at the requested
 * address.
 */
export type ReplicaAnswer<Op extends ReplicaOp = ReplicaOp> = ReplicaReply<Op> & {
  readonly from: string;
  readonly instance: string;
  readonly sentMs: Sent['sentMs'];
  readonly clusterMs: Sent['clusterMs'];
};

/** The room that a copy of the parent's data takes, and its cap if it has one. Only attached nodes get these fields. */
export interface ParentStorage {
  readonly bytes?: number;
  readonly maxBytes?: number;
}

/** See `UnsentChanges`. If `entries` is missing, the parent can't tell what has changed. */
export interface ParentChanges {
  /** The `since` of the next request. */
  readonly position?: number;
  readonly entries?: readonly Entry[];
  readonly expired?: readonly ExpiredKey[];
}
