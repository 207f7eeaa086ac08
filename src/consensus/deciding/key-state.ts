import { compareVersions, isDeletion, type Version } from '../../basics/version.js';
import {
  type Decided,
  INHERITED_MARK,
  isAdopted,
  isLive,
  isLockUnder,
  MAX_FORMER,
  MIN_FORMER,
  mayYieldToLock,
  type Told,
  TRANSIT_MS,
  VOTE_TIMEOUT_MS,
  withReceipts,
} from '../../wire/votes.js';

/** The voters' replies about one key, combined. */
export interface KeyState {
  /** The most recently accepted proposal. It may or may not have reached a majority. */
  readonly decided: Decided | undefined;
  /**
   * Whether `decided` is known to be final: every responding voter has accepted it, or one of them reports that a
   * majority has.
   */
  readonly isAgreed: boolean;
  /** The key's newest state: `decided`, or a later entry in a store. That is a plain write or a forgotten decision. */
  readonly newest: Decided | undefined;
  /** Set if `newest` is such an entry, and some responding voters haven't stored it. */
  readonly isPartlyStored?: boolean;
  /** Set if `newest` is a plain write that only a vote can protect from a lock. See `mayYieldToLock`. */
  readonly isUnsettled?: boolean;
}

export function stateOf(told: readonly Told[]): KeyState {
  let [last] = told;
  for (const each of told) if (each.accepted && isAfter(each.accepted, last?.accepted)) last = each;
  const accepted = last?.accepted;
  const isAgreed =
    accepted === undefined ||
    (!accepted.origin.includes(INHERITED_MARK) && told.every((each) => isSame(accepted, each.accepted)));
  const same = told.filter((each) => each.decided && isSame(each.decided.version, last?.decided?.version));
  // Voters may compute slightly different expiry times for the same decision. Each is at or after the true expiry, so
  // use the earliest.
  const merged = same.map((each) => each.decided).reduce(soonest, undefined);
  // Two proposers may have adopted the same stored entry with different receipts. The highest ballot counts.
  const decided = merged && withReceipts(merged, last?.decided?.receipts);
  const stored = told.reduce(newestStored, undefined);
  const isOverwritten = stored !== undefined && isAfter(stored.version, decided?.version);
  const newest = isOverwritten ? { ...stored, former: lineageOf(decided) } : decided;
  const bytes = told.find(({ held }) => held?.bytes && isSame(held.version, newest?.version))?.held?.bytes;
  const whole = newest && bytes && !newest.bytes ? { ...newest, bytes } : newest;
  return {
    decided: isOverwritten ? decided : whole,
    isAgreed: isAgreed || same.some((each) => each.isDecided),
    newest: whole,
    isPartlyStored: isOverwritten && !told.every(({ held }) => isSame(stored.version, held?.version)),
    isUnsettled: newest !== undefined && mayYieldToLock(told, newest.version),
  };
}

/**
 * Hides the votes for undecided values that a half of the voters lacks. Half of a list overlaps every majority, so its
 * own votes show every decision. The other answers still give their stored values and their fences.
 */
export function judgedByHalf(told: readonly Told[], half: readonly Told[]): readonly Told[] {
  return told.map((each) => {
    const { accepted, decided, ...withoutVote } = each;
    if (decided === undefined || each.isDecided) return each;
    return half.some((known) => isSame(decided.version, known.decided?.version)) ? each : withoutVote;
  });
}

/** Whether the highest vote is a live lock, and a plain write has taken its place in a store. */
export function hasReplacedLock({ decided, newest }: KeyState, nowMs: number): boolean {
  return isLockUnder(decided, newest?.version) && isLive(decided, nowMs);
}

/** Whether the key has a value that must not be reported without a vote, because a lock may still replace it. */
export function hasUnsettledValue({ newest, isUnsettled }: KeyState, nowMs: number): boolean {
  return isUnsettled === true && newest !== undefined && isLive(newest, nowMs);
}

/**
 * If a value expires while the voters answer, the key may never have been empty. A plain write may have replaced the
 * value after the first answers, so the voters must be asked again.
 */
export function expiresBetween(newest: Decided | undefined, askedMs: number, nowMs: number): newest is Decided {
  return newest !== undefined && isLive(newest, askedMs) && !isLive(newest, nowMs);
}

export function hasExpired(decided: Decided | undefined, nowMs: number): boolean {
  return decided !== undefined && !isDeletion(decided.version) && !isLive(decided, nowMs);
}

/** On an open network, a node may cut its copy short to the roots' TTL limit. That must not end the value for all. */
function newestStored(known: Decided | undefined, { held }: Told): Decided | undefined {
  if (known === undefined || held === undefined) return known ?? held;
  const order = compareVersions(held.version, known.version);
  return order > 0 || (order === 0 && held.expiresAtMs > known.expiresAtMs + TRANSIT_MS) ? held : known;
}

/** Whether the key has a value whose bytes are in none of the replies. */
export function lacksBytes({ newest }: KeyState, nowMs: number): boolean {
  return newest !== undefined && newest.bytes === undefined && isLive(newest, nowMs);
}

/**
 * Turns a stored entry into a value that voters can accept. It may be a plain write, and older plain writes must not
 * take it for a decision that has missed them. So it names itself as its predecessor, which no decision does.
 */
export function adopted(stored: Decided): Decided {
  return { ...stored, former: [stored.version, ...stored.former].slice(0, MAX_FORMER), holdSeconds: 0 };
}

/** Returns the last decision's version and its predecessors. */
export function lineageOf(decided: Decided | undefined): readonly Version[] {
  if (decided === undefined) return [];
  return isAdopted(decided) ? decided.former.slice(1) : [decided.version, ...decided.former];
}

/** Returns the history for the value that replaces `newest`. Only a busy key needs a long one, which costs memory. */
export function formerOf(newest: Decided | undefined, length: number = MAX_FORMER): readonly Version[] {
  const recentMs = (newest?.version.ms ?? 0) - VOTE_TIMEOUT_MS;
  const versions = newest && isAdopted(newest) ? newest.former : lineageOf(newest);
  return versions.filter(({ ms }, at) => at < MIN_FORMER || (at < length && ms > recentMs));
}

export function isSame(a: Version, b: Version | undefined): boolean {
  return b !== undefined && compareVersions(a, b) === 0;
}

function isAfter(a: Version, b: Version | undefined): boolean {
  return b === undefined || compareVersions(a, b) > 0;
}

/** Returns the decision that expires first, with the value if either one has it. */
function soonest(a: Decided | undefined, b: Decided | undefined): Decided | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  const bytes = a.bytes ?? b.bytes;
  const first = a.expiresAtMs <= b.expiresAtMs ? a : b;
  return { ...first, untilMs: Math.max(a.untilMs, b.untilMs), ...(bytes && { bytes }) };
}
