// A voter's memory of one key. Its value usually moves down through these stages:
//
// | stage    | meaning                                   | what ends it                        |
// | -------- | ----------------------------------------- | ----------------------------------- |
// | empty    | only ballots, no value                    | the voter accepts a value           |
// | unshared | the value may be in no store              | the store gets it, or it expires    |
// | shared   | the store has the value, or a later one   | the store forgets the key           |
// | gone     | it has expired, or has left the store     | the register is forgotten           |
//
// A shared value's bytes are dropped, except for a lock's. A new value starts at `unshared` again, and a purge leads to
// `empty`. The stage isn't stored, because the store and the clock change it without telling the register. `stageOf`
// works it out. So a value is `shared` whenever the store has it, and a lock or deletion that the store loses is
// `unshared` again.
//
// A register may also have a fence, whatever its stage. See `Fencing`.

import { compareVersions, isDeletion, type Version } from '../../basics/version.js';
import type { Store } from '../../ports/store.js';
import { type Ballot, type Decided, LOWEST, type RegisterRecord, withBytes } from '../../wire/votes.js';
import type { Counted } from './register-budget.js';

export type Stage = 'empty' | 'unshared' | 'shared' | 'gone';

/**
 * What a fence says about the key. It goes from `none` to `may-be-locked` when a lock is proposed, to `outranked` when
 * a later decision wins, and back to `none` soon after the lock's expiry. A new lock leads to `may-be-locked` again.
 * `RegisterTable.fencingOf` works it out.
 *
 * - `none`: no lock has been proposed that could still be live.
 * - `may-be-locked`: a lock may be in force, or may still be restored. Plain writes and reads need a vote.
 * - `outranked`: the lock is over. The register stays, because another voter may still have a vote for that lock.
 */
export type Fencing = 'none' | 'may-be-locked' | 'outranked';

/**
 * How the voter came by its value. A number means that it voted for the value, and counts its lists up to that vote. A
 * new voter has `copied` the value. Such a lock is `checked` once the voter knows that the lock hadn't ended. Only
 * `counted-locks` needs that last difference.
 */
export type Source = number | 'copied' | 'checked';

export interface Register extends Counted {
  /** The monotonic time at which this voter added the register, or last learned it from another voter. */
  addedMs: number;
  /** Sequence number of the last accept or fence, from a counter shared by all registers. 0 before the first. */
  serial: number;
  promised: Ballot;
  /** The highest version that a proposer has assigned to the key, or may still assign. */
  highest: Version;
  accepted: Ballot | undefined;
  source: Source;
  decided: Decided | undefined;
  /** Monotonic time of the last refused `prepare` or `accept`. */
  contestedMs: number | undefined;
  /** The longest TTL that a proposal may have had when this register accepted a value. */
  longestSeconds: number;
  /** Monotonic time of the last step. */
  steppedMs: number;
  /** When the last of the key's values expires. */
  untilMs: number;
  /** 0 if the key has never been fenced. */
  fenceMs: number;
  /** No lock that this voter has heard of has a higher ballot. Unset once a later decision has outranked them all. */
  lockBallot: Ballot | undefined;
  /** Set while `UnsharedValues` lists the register: the monotonic time of the accept or of the last report. */
  unsharedMs: number | undefined;
}

export function emptyRegister(key: string, promised: Ballot, monotonicMs: number, nowMs: number): Register {
  return {
    key,
    addedMs: monotonicMs,
    serial: 0,
    promised,
    highest: LOWEST,
    accepted: undefined,
    source: 'copied',
    decided: undefined,
    contestedMs: undefined,
    longestSeconds: 0,
    steppedMs: monotonicMs,
    untilMs: nowMs,
    fenceMs: 0,
    lockBallot: undefined,
    unsharedMs: undefined,
    bytes: 0,
    account: 'own',
    reservedBytes: 0,
  };
}

export function stageOf({ key, decided }: RegisterRecord, store: Store, nowMs: number): Stage {
  if (decided === undefined) return 'empty';
  const stored = store.lastVersion(key);
  if (stored !== undefined && compareVersions(stored, decided.version) >= 0) return 'shared';
  // A value loses its bytes only after it has reached a store.
  const isWhole = decided.bytes !== undefined || isDeletion(decided.version);
  return isWhole && decided.untilMs > nowMs ? 'unshared' : 'gone';
}

export function sizeOf(decided: Decided | undefined): number {
  return decided?.bytes?.byteLength ?? 0;
}

export function withoutValue(decided: Decided): Decided {
  return withBytes(decided, undefined);
}
