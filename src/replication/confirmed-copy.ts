import type { Entry } from '../basics/entry.js';
import { compareVersions, isDeletion, type Version } from '../basics/version.js';
import type { ClusterPorts } from '../ports/cluster-ports.js';
import { type Decided, isLive, type Told } from '../wire/votes.js';

/** A write that is this recent may still be queued for a busy voter. */
const IN_FLIGHT_MS = 5000;

/** A key's last version, and its entry unless that has expired. */
interface Copy {
  readonly version: Version | undefined;
  readonly entry: Entry | undefined;
}

/**
 * - `too-few`: no voter has anything newer, but too few of them have this node's version so far.
 * - `differs`: the voters must be asked for their values.
 */
export type Confirmation = Copy | 'too-few' | 'differs';

/**
 * Returns this node's copy of a key, if a majority's replies to a `look` show that it is current. A store has only
 * plain writes and decided values, so it is enough that no voter has stored or accepted anything newer,
 * and that a majority has this version.
 *
 * @param askedMs when the voters were asked. A value that expired later may have been replaced first
 * @param needed the size of a majority
 */
export function confirmedCopy(
  { store, clock }: Pick<ClusterPorts, 'store' | 'clock'>,
  key: string,
  replies: readonly Told[],
  askedMs: number,
  needed: number,
): Confirmation {
  const entry = store.entry(key);
  const version = entry?.version ?? store.lastVersion(key);
  const confirms = (told: Told): boolean => {
    const newest = newestIn(told);
    if (version === undefined) return newest === undefined;
    const order = newest === undefined ? -1 : compareVersions(newest.version, version);
    // A voter that lacks an older write needs a repair.
    if (newest === undefined || order !== 0)
      return order < 0 && entry !== undefined && clock.sinceMs(version.ms) < IN_FLIGHT_MS;
    // Only a vote can end a value that still has its register.
    return entry !== undefined || isDeletion(version) || (newest === told.held && !isLive(newest, askedMs));
  };
  if (!replies.every(confirms)) return 'differs';
  const isOwn = (copy: Decided | undefined): boolean =>
    !!copy && !!version && compareVersions(copy.version, version) === 0;
  const isDecided = replies.some((told) => told.isDecided && isOwn(told.decided));
  const isHeld = version === undefined || isDecided || replies.filter((told) => isOwn(newestIn(told))).length >= needed;
  return isHeld ? { version, entry } : 'too-few';
}

function newestIn({ decided, held }: Told): Decided | undefined {
  return held !== undefined && (decided === undefined || compareVersions(held.version, decided.version) > 0)
    ? held
    : decided;
}
