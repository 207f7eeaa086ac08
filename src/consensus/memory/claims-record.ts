// The format of what a voter saves. `host/data-dir` turns it into `claims.json` and `claims.keys`.

import type { ListName, Testimony, VoterList } from '../../wire/voter-list.js';
import type { Ballot, Scope } from '../../wire/votes.js';
import type { JournalWrite } from './saved-keys.js';

/** A node that was a voter. */
export interface FormerVoter {
  readonly id: string;
  /** Formatted as `host:port`. */
  readonly address: string;
}

/**
 * A node's Paxos state for choosing the successor of the list `after`: its promise, and the proposal it has accepted.
 */
export interface Promised {
  readonly after: ListName;
  readonly ballot: Ballot;
  readonly accepted?: { readonly ballot: Ballot; readonly next: VoterList } | undefined;
  /** The proposal that the node had accepted before an unproven one. Missing voters may have elected it. */
  readonly overruled?: VoterList | undefined;
}

/** Returns the last accepted proposal under which locks could be granted. */
export function provenProposalOf(promised: Promised | undefined): VoterList | undefined {
  return promised?.accepted?.next.unproven ? promised.overruled : promised?.accepted?.next;
}

/**
 * How much history a record covers under its list and under the previous list. A record from 0.2 has no scopes, and
 * counts as a `share` of its list.
 */
export interface Scopes {
  readonly current?: Scope | undefined;
  readonly previous?: Scope | undefined;
}

/** The voting state that a node keeps across restarts. Nodes of 0.1 save only `leftMs` and `voters`. */
export interface ClaimsRecord {
  /** Time left until all conditional writes that this node voted for have expired. */
  readonly leftMs: number;
  /** The last known voters. */
  readonly voters: readonly FormerVoter[];
  /** The cluster time at which `leftMs` runs out. No fencing number that this node voted for is higher. */
  readonly clusterMs?: number | undefined;
  /** The latest list that this node knew. */
  readonly list?: VoterList | undefined;
  /** The instances of the processes whose promises are in this record, the latest first. */
  readonly instances?: readonly string[] | undefined;
  readonly promised?: Promised | undefined;
  readonly testimony?: Testimony | undefined;
  readonly scopes?: Scopes | undefined;
  /** The instances of the voters that had exited or were stopping when this node stopped. */
  readonly gone?: readonly string[] | undefined;
  /**
   * Set if the journal names the keys that matter after `allMs`. The journal has its own clock, which never jumps and
   * reads `endMs` when `leftMs` runs out. `serial` is the number of the journal's last finished write.
   */
  readonly journal?: { readonly allMs: number; readonly endMs: number; readonly serial: number } | undefined;
}

/** A reading of the machine's clocks. The wall clock can jump. */
export interface Clocks {
  readonly wallMs: number;
  /** Time since the machine booted. */
  readonly upMs: number;
}

/** Returns how much remains of a duration that was recorded at `then`. Uses whichever clock shows less elapsed time. */
export function leftSince(leftMs: number, then: Clocks, now: Clocks): number {
  // If the uptime went down, the machine has rebooted. Nothing proves how long it was off, because its clock may be wrong.
  const upMs = now.upMs < then.upMs ? now.upMs : now.upMs - then.upMs;
  const passedMs = Math.max(0, Math.min(now.wallMs - then.wallMs, upMs));
  return Math.max(0, leftMs - passedMs);
}

export interface ClaimsFile {
  /** The record found at startup, or `undefined` if there was none. */
  readonly former: ClaimsRecord | undefined;
  /** The journal found at startup, as a time per hash. `undefined` if it is missing or damaged. */
  readonly formerKeys: ReadonlyMap<number, number> | undefined;
  /** Resolves with an error message if the write failed. Never rejects. */
  write(record: ClaimsRecord): Promise<string | undefined>;
  /** Like `write`, for the journal. The times are on the journal's clock, and 0 frees a key. */
  writeKeys(write: JournalWrite, serial: number): Promise<string | undefined>;
}
