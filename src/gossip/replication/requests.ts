import type { Entry } from '../ports/store.js';
import type { Version } from '../version.js';
import type { Change, ChangeOutcome } from '../voting/outcomes.js';
import type { Ballot, Step, StepResult } from '../voting/register.js';
import type { RegisterPage } from '../voting/registers.js';
import type { VoterList } from '../voting/voter-list.js';

/**
 * The replica channel: one question of a member of the enclave, one answer. It carries what keeps replicas equal, and
 * is spoken only between nodes of this implementation.
 *
 * Digests are eight bytes each, joined in the order of what they are of.
 */

/**
 * What a replica takes of the values that others hold. It may lack the capacity for some, and others would be gone
 * there.
 */
export interface Terms {
  /** The longest value that fits, in bytes; absent = any. */
  readonly capacity?: number;
  /** The longest TTL that it lets values live, in seconds; any, where this is not said. */
  readonly maxTtl?: number;
  /** It keeps markers. Earlier releases don't, and get one only to replace an older value. */
  readonly markers?: true;
}

/** A key, the version of its value that has expired, and when it did. */
export interface ExpiredKey extends KeyVersion {
  readonly expiresAtMs: number;
}

/** A key, and a version of its value. */
export interface KeyVersion {
  readonly key: string;
  readonly version: Version;
}

/** A key that a replica holds, and what of it. */
export interface HeldKey extends KeyVersion {
  /** Length of the value. */
  readonly bytes: number;
  /** It would be gone at the asker: there it counts only in the place of something older. */
  readonly gone?: true;
  /** For how long from now its version is kept, if it has a `keptUntilMs`. */
  readonly keptMs?: number;
}

/**
 * What a member may ask.
 *
 * - `read`: what do you hold of this key? `held` is the version the asker knows of. An attached node may ask for the
 *   `lineage` instead: see `Lineage`.
 * - `give`: take these; and of what you hold, newer versions have `expired` here lately.
 * - `digest`: do we hold the same? `root` is the digest of all that the asker holds.
 * - `leaves`: the digests of the leaves of these branches.
 * - `list`: what do you hold in these leaves? With `maxTtl`, what would be gone here is marked.
 * - `fetch`: the entries of these keys.
 * - `pull`: the entries in these leaves that would live here, and fit.
 * - `vote`: take these steps towards conditional writes, as a voter of this list.
 * - `change`: make this conditional write for me; of attached nodes only, which cannot ask the voters.
 * - `voters`: this list of voters is the latest that the asker knows.
 * - `succeed`: agree to `next` as the list after that one; without `next`, promise to agree to nothing below the ballot.
 * - `learn`: what was decided, for a new voter of `list`.
 *
 * `cursor` is what the last answer gave, where it said that more follows.
 */
export type ReplicaQuestion =
  | { readonly op: 'read'; readonly key: string; readonly held?: Version; readonly lineage?: true }
  | { readonly op: 'give'; readonly entries: readonly Entry[]; readonly expired?: readonly ExpiredKey[] }
  | { readonly op: 'digest'; readonly root: Uint8Array }
  | { readonly op: 'leaves'; readonly branches: readonly number[] }
  | ({ readonly op: 'list'; readonly leaves: readonly number[]; readonly cursor?: string } & Omit<Terms, 'capacity'>)
  | ({ readonly op: 'pull'; readonly leaves: readonly number[]; readonly cursor?: string } & Terms)
  | { readonly op: 'fetch'; readonly keys: readonly string[] }
  | ({ readonly op: 'vote'; readonly steps: readonly Step[] } & ListName)
  | ({ readonly op: 'change' } & Change)
  | { readonly op: 'voters'; readonly list?: VoterList; readonly gone: readonly string[] }
  | { readonly op: 'succeed'; readonly after: ListName; readonly ballot: Ballot; readonly next?: VoterList }
  | { readonly op: 'learn'; readonly list: VoterList; readonly position?: number };

/** What tells one list of voters from another. */
export type ListName = Pick<VoterList, 'era' | 'number'>;

export type ReplicaOp = ReplicaQuestion['op'];

/** The question that asks for `Op`. */
export type QuestionOf<Op extends ReplicaOp> = ReplicaQuestion & { readonly op: Op };

/** When something was sent. */
export interface Sent {
  /** By the sender's own time, as all moments that come along: see `ClusterClock`. */
  readonly sentMs: number;
  /** By that of the cluster; nodes of former versions do not say it. */
  readonly clusterMs: number | undefined;
}

/** A question, and its author. */
export type ReplicaRequest<Op extends ReplicaOp = ReplicaOp> = QuestionOf<Op> &
  Sent & {
    readonly from: string;
    /** The asker's process. Earlier releases and transients don't send it. */
    readonly instance?: string;
    readonly enclave: string;
    /** The name of the asker's cluster, where it has one. */
    readonly cluster?: string;
  };

/** What answers each question. */
interface Replies {
  /**
   * `entry` is there where it is newer than what the asker knows of. Otherwise `version` says what is held here, or has
   * expired here lately: one that is newer than the asker's and comes without its entry has expired, at `expiredMs`.
   */
  readonly read: {
    readonly entry?: Entry;
    readonly version?: Version;
    readonly expiredMs?: number;
    /** How many replicas the answerer counts. It may know dead ones that the asker has never met. */
    readonly replicas?: number;
    /** The answerer has just started, and may lack what its previous process acknowledged. */
    readonly isCatchingUp?: true;
    readonly lineage?: readonly Version[];
  };
  readonly give: {
    /** How many of the entries given need not be given again: all but those that did not fit. */
    readonly taken: number;
    /** How many were lacking here. */
    readonly stored?: number;
    /** Newer versions of what was given, which have expired lately: what was given counts no more, on either side. */
    readonly expired?: readonly ExpiredKey[];
  };
  /** `branches` is there where the roots differ: the digests of all branches. */
  readonly digest: { readonly branches?: Uint8Array };
  /** The digests of the leaves of each branch asked for, in the order asked, and what would be taken here. */
  readonly leaves: { readonly leaves: Uint8Array } & Terms;
  readonly list: { readonly items: readonly HeldKey[]; readonly cursor?: string };
  readonly fetch: { readonly entries: readonly Entry[] };
  /** `longer`: values were left out that do not fit at the asker. */
  readonly pull: { readonly entries: readonly Entry[]; readonly cursor?: string; readonly longer?: true };
  /** A result for each step; or the list that counts here, where it is another one. */
  readonly vote: { readonly results?: readonly StepResult[]; readonly list?: VoterList; readonly isCatchingUp?: true };
  readonly change: { readonly outcome: ChangeOutcome };
  readonly voters: { readonly isReady: boolean; readonly list?: VoterList; readonly gone: readonly string[] };
  /** The highest ballot that was promised, and what was agreed to before; or the list that counts here. */
  readonly succeed: {
    readonly promised?: Ballot;
    readonly accepted?: Ballot;
    readonly next?: VoterList;
    readonly list?: VoterList;
  };
  /** Nothing where whoever answers does not know. */
  readonly learn: { readonly page?: RegisterPage };
}

/** The answer to a question, without its author. */
export type ReplicaReply<Op extends ReplicaOp = ReplicaOp> = {
  [Each in Op]: { readonly op: Each } & Replies[Each];
}[Op];

/** An answer, and which process of which node gives it: another may have come up at the address that was asked. */
export type ReplicaAnswer<Op extends ReplicaOp = ReplicaOp> = ReplicaReply<Op> & {
  readonly from: string;
  readonly instance: string;
  readonly sentMs: Sent['sentMs'];
  readonly clusterMs: Sent['clusterMs'];
};
