import { joinMarks, type Marks, markOf, NO_MARKS, reaches } from './marks.js';
import { ownedText } from './text.js';
import type { Version } from './version.js';

/** The most names in the marks for purges, and in the marks for versions. */
export const MAX_PURGERS = 32;
export const MAX_ORIGINS = 1024;

/** What a node remembers instead of the deletions that it has forgotten. */
export interface PurgeRecord {
  /** For each process, the start of the last purge that it has led. */
  readonly done: Marks;
  /** For each origin, the time up to which its versions may have been deleted without a trace. */
  readonly doubted: Marks;
}

export function isDoubted({ doubted }: PurgeRecord, { origin, ms }: Version): boolean {
  return doubted.size > 0 && ms <= markOf(doubted, origin);
}

/**
 * Keeps deleted values from returning after a purge (see `Purger`). A node has **checked** a purge once it has none of
 * the values that the purged deletions replaced. Only such a node may pass on a doubted version.
 *
 * A version is doubted only if the members have replaced it, or a later one from the same origin. So they never doubt
 * what a node has written while it was away, or the values of a cluster that they merge with.
 */
export class Purges {
  /** Called when this node has dropped its copies for purges that it had missed. */
  onCaughtUp: ((missed: PurgeRecord) => void) | undefined;
  #record: PurgeRecord = { done: NO_MARKS, doubted: NO_MARKS };
  #checked = NO_MARKS;
  #replaced = new Map<string, number>();
  /** The missed purges that running sessions are catching up with. At most one for each session. */
  #missed: readonly PurgeRecord[] = [];

  get record(): PurgeRecord {
    return this.#record;
  }

  /** Always reaches `record.done`. It is a snapshot, so it can travel with the entries that were read under it. */
  get checked(): Marks {
    return this.#checked;
  }

  /** For each origin, its latest version that has lost to another one. */
  get replaced(): Marks {
    return this.#replaced;
  }

  /** Whether to refuse a version from a node that has checked only these purges. */
  refuses(version: Version, checked: Marks): boolean {
    if (isRefused(this.#record, version, checked)) return true;
    return this.#missed.length > 0 && this.#missed.some((record) => isRefused(record, version, checked));
  }

  hasMissed(done: Marks | undefined): boolean {
    return done !== undefined && !reaches(this.#checked, done);
  }

  /** Returns the purges in which the deletion of this version may have been forgotten. */
  doubting(version: Version | undefined): Marks | undefined {
    return version !== undefined && isDoubted(this.#record, version) ? this.#record.done : undefined;
  }

  noteReplaced({ origin, ms }: Version): void {
    const knownMs = this.#replaced.get(origin);
    if (knownMs !== undefined && knownMs >= ms) return;
    // Makes room for many origins at once, because that needs a sort.
    if (knownMs === undefined && this.#replaced.size >= MAX_ORIGINS)
      this.#replaced = joinMarks(this.#replaced, NO_MARKS, (MAX_ORIGINS * 3) / 4);
    this.#replaced.set(knownMs === undefined ? ownedText(origin) : origin, ms);
  }

  learnReplaced(replaced: Marks): void {
    this.#replaced = joinMarks(this.#replaced, replaced, MAX_ORIGINS);
  }

  check(purges: Marks): void {
    this.#checked = joinMarks(this.#checked, purges, MAX_PURGERS);
  }

  /** This node must have checked the purges. */
  adopt({ done, doubted }: PurgeRecord): void {
    this.#record = {
      done: joinMarks(this.#record.done, done, MAX_PURGERS),
      doubted: joinMarks(this.#record.doubted, doubted, MAX_ORIGINS),
    };
    this.check(this.#record.done);
  }

  /** Runs `dropCopies`, and adopts the record if it returns true. Meanwhile, no node can hand those copies back. */
  async catchUp(missed: PurgeRecord, dropCopies: () => Promise<boolean>): Promise<boolean> {
    this.#missed = [...this.#missed, missed];
    const isDone = await dropCopies();
    this.#missed = this.#missed.filter((other) => other !== missed);
    if (!isDone) return false;
    this.onCaughtUp?.(missed);
    this.adopt(missed);
    return true;
  }
}

function isRefused(record: PurgeRecord, version: Version, checked: Marks): boolean {
  return isDoubted(record, version) && !reaches(checked, record.done);
}
