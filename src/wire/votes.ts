import { type Entry, NO_BYTES } from '../basics/entry.js';
import { compareVersions, isDeletion, isLock, type Version } from '../basics/version.js';

/** Identifies and orders an attempt to decide a key. It consists of a cluster time and the proposer's instance. */
export type Ballot = Version;

/** Sorts before every ballot and version. */
export const LOWEST: Ballot = { ms: 0, logical: 0, origin: '' };

/** A `look` has no ballot of its own, but the wire format requires one with an origin. */
export function lookAt(key: string): VoteStep {
  return { kind: 'look', key, ballot: LOOK };
}
const LOOK: Ballot = { ...LOWEST, origin: 'look' };

/** Appended to a ballot's origin if the proposer won't create a new version. */
export const NO_CHANGE_SUFFIX = '=';

/** In a reported ballot's origin, marks a vote that the voter has copied, or has cast under an earlier list. */
export const INHERITED_MARK = '+';
/** Takes its place if the voter has copied the vote, and can't tell yet whether it was outdated. Only for 0.10.0. */
export const COPIED_MARK = '++';

/** A decision records at least this many previous versions, if the key has them. */
export const MIN_FORMER = 8;
export const MAX_FORMER = 32;

/** Limits a key's receipts, so that a vote on a small value can still share a connection. */
export const MAX_RECEIPTS_CHARS: number = 32 * 1024;

/** A decision for a key: a value or a deletion. Times are in this node's local time. */
export interface Decided {
  readonly version: Version;
  /**
   * Up to `MAX_FORMER` previous versions, newest first. They let a proposer find out that its own write was decided,
   * even if other writes have followed. A list of `MIN_FORMER` or more may have been cut off.
   */
  readonly former: readonly Version[];
  readonly ttlSeconds: number;
  /** See `NewValue`. If it is missing, the value counts as held for its whole TTL. */
  readonly holdSeconds?: number | undefined;
  readonly expiresAtMs: number;
  /** The latest time at which any replica may still have a value for the key. */
  readonly untilMs: number;
  /** The value. Omitted once it is in the sender's store. */
  readonly bytes?: Uint8Array | undefined;
  /** The results of the key's recent calls (see `Receipts`). A stored entry has none. */
  readonly receipts?: string | undefined;
}

/**
 * A request to a voter about one key.
 *
 * - `look`: return the last accepted value.
 * - `prepare`: do the same, and promise to reject lower ballots. If the proposer may write a value, `decided` announces
 *   its expiry, so that the voter can save that first.
 * - `accept`: accept `decided`, or an empty state if `decided` is absent.
 * - `offer`: promise like `prepare`, and accept `decided` if it builds on the newest state that the voter knows.
 * - `commit`: store `decided`, which is final. Its value and history are left out if the voter has them.
 *
 * With `withValue`, the reply includes the value's bytes.
 */
export interface VoteStep {
  readonly kind: 'look' | 'prepare' | 'accept' | 'offer' | 'commit';
  readonly key: string;
  readonly ballot: Ballot;
  readonly decided?: Decided | undefined;
  readonly withValue?: boolean | undefined;
  /**
   * Set if `decided` expires together with the value that it replaces. A voter then keeps its own reading of that time,
   * because each message would add its transit time.
   */
  readonly keepsExpiry?: true | undefined;
  /** For an offer, whether the state that it replaces is a live value. */
  readonly replacesValue?: boolean | undefined;
  /** Marks an offer that builds on a stored entry. If that entry was a decision, the offer lacks its receipts. */
  readonly isFromStore?: true | undefined;
  /**
   * The voter fences the key until this time. A `prepare` gives the expiry of the lock that it may propose. Other steps
   * pass on the fence that the proposer has found, so that their votes aren't forgotten before that lock expires.
   */
  readonly fenceMs?: number | undefined;
}

/**
 * - `told`: the voter's last accepted value. `held` is the value in its store, if that is another one.
 * - `accepted`: the voter accepted the value.
 * - `declined`: the voter hasn't accepted the offer and never will, or lacks the value of a commit.
 * - `refused`: the voter has promised a higher ballot.
 * - `full`: the voter has no room for the value, or for the key's register.
 * - `unsaved`: the voter can't write to its data directory. This only answers a `prepare` that announces a value.
 * - `waiting`: the key is blocked for another `waitMs` (see `Blocks`).
 */
export type StepResult =
  | {
      readonly kind: 'told';
      readonly accepted?: Ballot | undefined;
      readonly decided?: Decided | undefined;
      readonly held?: Decided | undefined;
      /** Set if the voter knows that a majority has accepted `decided`. */
      readonly isDecided?: boolean | undefined;
      /** Set if the key is blocked this much longer. The voter may then lack a claim, so its answer counts only for data. */
      readonly waitMs?: number | undefined;
      /** See `RegisterTable.lossMs`. Set only while it matters for a repeated call. */
      readonly lossMs?: number | undefined;
      /** Set while the key is fenced. See `VoteStep.fenceMs`. */
      readonly fenceMs?: number | undefined;
      /** Set while the key is fenced, unless the voter knows that a decision has outranked every lock. */
      readonly mayBeLocked?: true | undefined;
    }
  | { readonly kind: 'refused'; readonly promised: Ballot }
  | { readonly kind: 'waiting'; readonly waitMs: number }
  | { readonly kind: 'accepted' | 'declined' | 'full' | 'unsaved' };

export type Told = Extract<StepResult, { readonly kind: 'told' }>;

/** A voter's state for one key, as sent to a new voter. */
export interface RegisterRecord {
  readonly key: string;
  readonly accepted?: Ballot | undefined;
  readonly decided?: Decided | undefined;
  /** The latest expiry of any lock that may have been proposed for the key. */
  readonly fenceMs?: number | undefined;
  /** As in a `told`. */
  readonly mayBeLocked?: true | undefined;
}

/** Whether the decision is a value that hasn't expired by `nowMs`. */
export function isLive({ version, expiresAtMs }: Pick<Decided, 'version' | 'expiresAtMs'>, nowMs: number): boolean {
  return !isDeletion(version) && nowMs < expiresAtMs;
}

/** Whether the voters have accepted a stored entry as it was. Only such a value names itself as its predecessor. */
export function isAdopted({ version, former }: Decided): boolean {
  return compareVersions(version, former[0] ?? LOWEST) === 0;
}

/** Whether the decision is a lock, and a value with this version would take its place in a store. */
export function isLockUnder(decided: Decided | undefined, version: Version | undefined): decided is Decided {
  if (decided === undefined || version === undefined || !isLock(decided.version)) return false;
  return !isLock(version) && !isDeletion(version) && compareVersions(version, decided.version) > 0;
}

/** Returns the time until which a vote fences its key, or 0. */
export function fenceOf({ decided, fenceMs = 0 }: Pick<RegisterRecord, 'decided' | 'fenceMs'>): number {
  return decided !== undefined && isLock(decided.version) ? Math.max(fenceMs, decided.expiresAtMs) : fenceMs;
}

/**
 * Whether a lock may still take the place of this stored value, although none of these voters has that lock. A plain
 * write on a key that may be locked is safe from that only once a majority has accepted one later ballot.
 */
export function mayYieldToLock(told: readonly Told[], version: Version): boolean {
  if (!told.some(({ mayBeLocked }) => mayBeLocked) || isLock(version) || isDeletion(version)) return false;
  if (told.some(({ decided }) => decided && !isAdopted(decided) && compareVersions(decided.version, version) === 0))
    return false;
  const ballot = told[0]?.accepted ?? LOWEST;
  if (compareVersions(ballot, version) <= 0 || ballot.origin.includes(INHERITED_MARK)) return true;
  return told.some(({ accepted = LOWEST }) => compareVersions(accepted, ballot) !== 0);
}

/** Returns how much longer somebody may hold the key through this decision. 0 or less means that nobody can. */
export function holdLeftMs(decided: Decided | undefined, nowMs: number): number {
  if (decided === undefined || decided.holdSeconds === 0 || isDeletion(decided.version)) return 0;
  const { ttlSeconds, holdSeconds, expiresAtMs } = decided;
  return expiresAtMs - nowMs - (holdSeconds === undefined ? 0 : (ttlSeconds - holdSeconds) * 1000);
}

/** Returns the decision with this value, or without any. A spread would give each result its own hidden class. */
export function withBytes(decided: Decided, bytes: Uint8Array | undefined): Decided {
  if (decided.bytes === bytes) return decided;
  const { version, former, ttlSeconds, holdSeconds, expiresAtMs, untilMs, receipts } = decided;
  return { version, former, ttlSeconds, holdSeconds, expiresAtMs, untilMs, bytes, receipts };
}

export function withReceipts(decided: Decided, receipts: string | undefined): Decided {
  if (decided.receipts === receipts) return decided;
  const { version, former, ttlSeconds, holdSeconds, expiresAtMs, untilMs, bytes } = decided;
  return { version, former, ttlSeconds, holdSeconds, expiresAtMs, untilMs, bytes, receipts };
}

/** Converts a decision to a store entry. */
export function entryOf(key: string, { version, ttlSeconds, expiresAtMs, bytes = NO_BYTES }: Decided): Entry {
  return { key, bytes, createdMs: expiresAtMs - ttlSeconds * 1000, ttlSeconds, expiresAtMs, version };
}

/** A key's hash, and the time until which that key is blocked. */
export type BlockedKey = readonly [hash: number, untilMs: number];

/**
 * How much of the past a voter can answer for. Each such decision is in its registers, or its key is blocked.
 *
 * - `all`: its own votes, and everything that was decided before its list.
 * - `share`: its own votes, and so much of the rest that any half of its list has everything.
 * - `votes`: only its own votes.
 */
export type Scope = (typeof SCOPES)[number];
const SCOPES = ['all', 'share', 'votes'] as const;

export function readScope(value: unknown): Scope | undefined {
  return SCOPES.find((scope) => scope === value);
}

/** One page of a voter's state, as sent to a new voter. */
export interface RegisterPage {
  readonly records: readonly RegisterRecord[];
  readonly floor: Ballot;
  /** See `RegisterTable.lossMs`. */
  readonly lossMs?: number | undefined;
  readonly next: number;
  readonly isLast: boolean;
}

/** How long to wait for a voter's reply. */
export const VOTE_TIMEOUT_MS = 1000;
/** The longest pause that a voter can ask of a proposer. */
export const MAX_VOTE_PAUSE_MS = 2000;

/**
 * Returns the vote timeout, which grows for slow voters. Their requests are only queued, and repeats would add to the load.
 *
 * @param roundTripMs at most `VOTE_TIMEOUT_MS`
 */
export function voteTimeoutMs(roundTripMs: number): number {
  return Math.max(VOTE_TIMEOUT_MS, Math.ceil(4 * roundTripMs));
}

/** Copies of a value may expire this far apart because of the time in transit. A larger gap means a shortened TTL. */
export const TRANSIT_MS = 1000;
