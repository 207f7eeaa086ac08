import { joinMarks, type Marks, NO_MARKS, reaches } from './marks.js';
import { ownedText } from './text.js';
import { compareVersions, type Version } from './version.js';
import { isInSpan, joinSpans, MAX_ORIGINS, NO_VERSIONS, type VersionSpan } from './version-span.js';

/** The most processes that the marks for purges name. */
export const MAX_PURGERS = 32;
/** As many as an outbox holds. */
const MAX_WANTED = 16_384;

/** What a node remembers instead of the deletions that it has forgotten. */
export interface PurgeRecord {
  /** For each process, the start of the last purge that it has led. */
  readonly done: Marks;
  /** The versions that may have been deleted without a trace. */
  readonly doubted: VersionSpan;
}

/**
 * Who has a copy. An `outsider` takes no part in purges: an attached, non-voting or removed node. Only its copies are
 * doubted without knowing their origin, because a `member` may bring the values of another cluster.
 */
export type Holder = 'member' | 'outsider';

export function isDoubted({ doubted }: PurgeRecord, version: Version, holder: Holder): boolean {
  return isInSpan(doubted, version, holder === 'outsider');
}

/**
 * Keeps deleted values from returning after a purge (see `Purger`). A node has **checked** a purge once it has none of
 * the values that the purged deletions replaced. Only such a node may pass on a doubted version.
 *
 * A version is doubted only if the members have replaced it, or a later one from the same origin. So they don't doubt
 * what a node has written while it was away, or the values of a cluster that they merge with.
 */
export class Purges {
  /** Called when this node has dropped its copies for purges that it had missed. */
  onCaughtUp: ((missed: PurgeRecord) => void) | undefined;
  #record: PurgeRecord = { done: NO_MARKS, doubted: NO_VERSIONS };
  #checked = NO_MARKS;
  #replaced = joinSpans(NO_VERSIONS, NO_VERSIONS);
  /** By key, the version that had no room, oldest first. Bounded by `MAX_WANTED`. */
  readonly #wanted = new Map<string, Version>();
  /** The missed purges that running sessions are catching up with. At most one for each session. */
  #missed: readonly PurgeRecord[] = [];

  get record(): PurgeRecord {
    return this.#record;
  }

  /** Always reaches `record.done`. It is a snapshot, so it can travel with the entries that were read under it. */
  get checked(): Marks {
    return this.#checked;
  }

  /** Includes every version that has lost to another one. */
  get replaced(): VersionSpan {
    return this.#replaced;
  }

  /** Whether to refuse a version from a node that has checked only these purges. */
  refuses(key: string, version: Version, checked: Marks, holder: Holder = 'member'): boolean {
    if (this.#record.done.size === 0 && this.#missed.length === 0) return false;
    const refusesFor = (record: PurgeRecord): boolean =>
      isDoubted(record, version, holder) && !reaches(checked, record.done);
    if (this.#missed.some(refusesFor)) return true;
    if (!refusesFor(this.#record)) return false;
    const wanted = this.#wanted.get(key);
    return wanted === undefined || compareVersions(version, wanted) !== 0;
  }

  /**
   * Called if a write has no room. Later writes of its origin may fit, and be replaced. But this node gets every deletion
   * before it is purged, so it needn't doubt the write until it sees a newer version of the key.
   */
  noteWanted(key: string, version: Version): void {
    if (compareVersions(version, this.#wanted.get(key) ?? version) < 0) return;
    this.#wanted.delete(key);
    this.#wanted.set(ownedText(key), version);
    const [oldest = key] = this.#wanted.keys();
    if (this.#wanted.size > MAX_WANTED) this.#wanted.delete(oldest);
  }

  noteSeen(key: string, version: Version): void {
    const wanted = this.#wanted.size > 0 ? this.#wanted.get(key) : undefined;
    if (wanted !== undefined && compareVersions(version, wanted) >= 0) this.#wanted.delete(key);
  }

  hasMissed(done: Marks | undefined): boolean {
    return done !== undefined && !reaches(this.#checked, done);
  }

  /** Returns the purges in which the deletion of this version may have been forgotten. */
  doubting(version: Version | undefined, holder: Holder): Marks | undefined {
    return version !== undefined && isDoubted(this.#record, version, holder) ? this.#record.done : undefined;
  }

  noteReplaced({ origin, ms }: Version): void {
    const span = this.#replaced;
    const knownMs = span.until.get(origin);
    span.fromMs = Math.min(span.fromMs, ms);
    if (knownMs !== undefined && knownMs >= ms) return;
    // Makes room for many origins at once, because that needs a sort.
    if (knownMs === undefined && span.until.size >= MAX_ORIGINS)
      span.until = joinMarks(span.until, NO_MARKS, (MAX_ORIGINS * 3) / 4);
    span.until.set(knownMs === undefined ? ownedText(origin) : origin, ms);
  }

  learnReplaced(replaced: VersionSpan): void {
    this.#replaced = joinSpans(this.#replaced, replaced);
  }

  check(purges: Marks): void {
    this.#checked = joinMarks(this.#checked, purges, MAX_PURGERS);
  }

  /** This node must have checked the purges. */
  adopt({ done, doubted }: PurgeRecord): void {
    this.#record = {
      done: joinMarks(this.#record.done, done, MAX_PURGERS),
      doubted: joinSpans(this.#record.doubted, doubted),
    };
    this.check(this.#record.done);
  }

  /** Runs `dropCopies`, and adopts the record if it returns true. Meanwhile, no node can hand those copies back. */
  async catchUp(missed: PurgeRecord, dropCopies: () => Promise<boolean>): Promise<boolean> {
    this.#missed = [...this.#missed, missed];
    const isDone = await dropCopies();
    this.#missed = this.#missed.filter((other) => other !== missed);
    if (!isDone) return false;
    this.#wanted.clear();
    this.onCaughtUp?.(missed);
    this.adopt(missed);
    return true;
  }
}
