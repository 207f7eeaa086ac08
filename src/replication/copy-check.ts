import type { Entry } from '../basics/entry.js';
import { compareVersions, isDeletion, type Version } from '../basics/version.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import { type Decided, isLive, isLockUnder, LOWEST, mayYieldToLock, type Told } from '../wire/votes.js';
import { outcomeOf, type ReadOutcome } from './read-outcome.js';

/** A write that is this recent may still be queued for a busy voter. */
const IN_FLIGHT_MS = 5000;

/**
 * Checks this node's copy of a key against the replies to one `look`. A read may return the copy if one majority has
 * stored or accepted nothing newer, and if one majority has it. On a busy key, these are often different majorities.
 * Create it just before the voters are asked.
 */
export class CopyCheck {
  readonly #ports: Pick<ClusterPorts, 'store' | 'clock'>;
  readonly #key: string;
  readonly #needed: number;
  readonly #askedMs: number;
  #version: Version | undefined;
  /** Missing if the version has expired. */
  #entry: Entry | undefined;
  #isNewest = false;

  /** @param needed the size of a majority */
  constructor(ports: Pick<ClusterPorts, 'store' | 'clock'>, key: string, needed: number) {
    this.#ports = ports;
    this.#key = key;
    this.#needed = needed;
    this.#askedMs = ports.clock.nowMs();
    this.#takeCopy();
  }

  /** Whether more replies could confirm the copy. Like `outcomeOf`, it needs a majority that has every value. */
  readonly wantsMore = (replies: readonly Told[]): boolean => this.#checkNewest(replies) && !this.#isHeld(replies);

  /** Returns `undefined` if the voters must be asked for their values. */
  outcomeOf(replies: readonly Told[]): ReadOutcome | undefined {
    if (!this.#checkNewest(replies) || !this.#isHeld(replies)) return undefined;
    if (this.#entry === undefined) return { kind: 'absent', version: this.#version };
    if (mayYieldToLock(replies, this.#entry.version)) return undefined;
    // A value that has expired meanwhile may have been replaced first.
    return this.#ports.clock.nowMs() < this.#entry.expiresAtMs ? outcomeOf(this.#entry) : undefined;
  }

  #takeCopy(): void {
    const { store } = this.#ports;
    this.#entry = store.entry(this.#key);
    this.#version = this.#entry?.version ?? store.lastVersion(this.#key);
  }

  #checkNewest(replies: readonly Told[]): boolean {
    this.#isNewest ||= replies.every(this.#hasNothingNewer, this);
    if (this.#isNewest) return true;
    // The newer write may have arrived since the voters were asked.
    this.#takeCopy();
    this.#isNewest = replies.every(this.#hasNothingNewer, this);
    return this.#isNewest;
  }

  #hasNothingNewer(told: Told): boolean {
    const newest = newestIn(told);
    const version = this.#version;
    const entry = this.#entry;
    if (version === undefined) return newest === undefined;
    // The voters may restore that lock.
    if (isLockUnder(told.decided, version) && isLive(told.decided, this.#askedMs)) return false;
    const order = newest === undefined ? -1 : compareVersions(newest.version, version);
    // A voter that lacks an older write needs a repair.
    if (newest === undefined || order !== 0)
      return order < 0 && entry !== undefined && this.#ports.clock.sinceMs(version.ms) < IN_FLIGHT_MS;
    // Only a vote can end a value that still has its register.
    const hasEnded = isDeletion(version) || (newest === told.held && !isLive(newest, this.#askedMs));
    return entry !== undefined || hasEnded;
  }

  /** A voter that has stored a later plain write counts too, because it keeps later reads from going back. */
  #isHeld(replies: readonly Told[]): boolean {
    const version = this.#version;
    if (version === undefined) return true;
    let holders = 0;
    for (const { decided, held, isDecided } of replies) {
      const order = compareVersions(decided?.version ?? LOWEST, version);
      if (isDecided && order === 0) return true;
      if (order === 0 || (order < 0 && compareVersions(held?.version ?? LOWEST, version) >= 0)) holders++;
    }
    return holders >= this.#needed;
  }
}

/** Whether the replies to a `look` show that no earlier vote can have decided anything beyond this version. */
export function showsNoVoteBeyond(replies: readonly Told[], version: Version): boolean {
  // A voter forgets a decision only after it has stored it.
  return replies.every(
    ({ accepted, mayBeLocked, held }) =>
      !accepted && !mayBeLocked && compareVersions(held?.version ?? LOWEST, version) <= 0,
  );
}

function newestIn({ decided, held }: Told): Decided | undefined {
  return held !== undefined && (decided === undefined || compareVersions(held.version, decided.version) > 0)
    ? held
    : decided;
}
