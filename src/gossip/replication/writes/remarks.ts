import type { ClusterClock } from '../../cluster-clock.js';
import type { Entry } from '../../ports/store.js';
import { compareVersions, type Version } from '../../version.js';
import { MAX_FORMER } from '../../voting/register.js';
import type { AckMessage } from '../../wire/message.js';

/**
 * A warning in an ACK that the write may be lost.
 *
 * A replica acknowledges a write even if it already stores a higher version. That is usually correct, because the two
 * writes are concurrent and either may win. In two cases, however, the new write should have won:
 *
 * - A conditional write got a higher version without having seen this write.
 * - The writer's clock was behind cluster time, so an earlier write has the higher version.
 *
 * After a remark, the writer checks whether the write was lost, and if so repeats it under a new version.
 */
export interface Remark {
  /** True if a conditional write may have been ordered after this write without seeing it. */
  readonly isOvertaken: boolean;
  /** The cluster time reported by a replica that already has a higher version. 0 if no replica has a higher version. */
  readonly clusterMs: number;
}

/** Clock differences up to this size are ignored, because they may come from rounding to milliseconds. */
const ROUNDING_MS = 2;

/**
 * Extracts the remark for one write from an ACK.
 *
 * @param position the write's index in the acknowledged batch
 */
export function remarkIn({ overtaken, clusterMs = 0 }: AckMessage, position = 0): Remark | undefined {
  const isOvertaken = overtaken?.includes(position) === true;
  return isOvertaken || clusterMs > 0 ? { isOvertaken, clusterMs } : undefined;
}

/** The inverse of `remarkIn`, for the ACK of a single write. */
export function withRemark(ack: AckMessage, remark: Remark | undefined): AckMessage {
  if (remark === undefined) return ack;
  const { isOvertaken, clusterMs } = remark;
  return { ...ack, ...(isOvertaken && { overtaken: [0] }), ...(clusterMs > 0 && { clusterMs }) };
}

export function bothRemarks(a: Remark | undefined, b: Remark | undefined): Remark | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  return { isOvertaken: a.isOvertaken || b.isOvertaken, clusterMs: Math.max(a.clusterMs, b.clusterMs) };
}

/**
 * Returns the versions that the voters have decided for a key, newest first, or `undefined` if they can't be
 * determined.
 */
export type Lineage = (key: string) => Promise<readonly Version[] | undefined>;

/**
 * - `stands`: the write is correctly ordered.
 * - `lost`: the write must be repeated.
 * - `unknown`: the voters didn't answer, or their history no longer reaches back to the write.
 */
type Fate = 'stands' | 'lost' | 'unknown';

/**
 * Determines whether a write that was acknowledged with a remark was lost. Advances the clock past any version that
 * beat the write.
 */
export async function fateOf(clock: ClusterClock, entry: Entry, remark: Remark, lineageOf: Lineage): Promise<Fate> {
  const { key, version, createdMs } = entry;
  const wasBehind = remark.clusterMs > version.ms + (clock.nowMs() - createdMs) + ROUNDING_MS;
  clock.follow({ ms: remark.clusterMs, logical: 0 });
  const lineage = remark.isOvertaken ? await lineageOf(key) : [];
  if (lineage === undefined) return 'unknown';
  // A conditional write saw this write and replaced it. Repeating the write would bring the old value back.
  if (lineage.some((each) => compareVersions(each, version) === 0)) return 'stands';
  const later = lineage.filter((each) => compareVersions(each, version) > 0);
  if (later[0] === undefined) return wasBehind ? 'lost' : 'stands';
  clock.follow(later[0]);
  return later.length > MAX_FORMER ? 'unknown' : 'lost';
}
