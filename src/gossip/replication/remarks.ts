import type { ClusterClock } from '../cluster-clock.js';
import type { Entry } from '../ports/store.js';
import { compareVersions, type Version } from '../version.js';
import { MAX_FORMER } from '../voting/register.js';
import type { AckMessage } from '../wire/message.js';

/**
 * A replica acknowledges a write even if a higher version beats it. Usually that is right: the two writes overlap, and
 * either may come last. In two cases the write would be lost although it has to come last, so the ACK carries a remark:
 *
 * - A conditional write took a higher version without having seen this write.
 * - The writer's clock was behind the cluster's, so an earlier write has the higher version.
 *
 * The writer then finds out whether that has happened, and if so repeats the write under a new version.
 */
export interface Remark {
  /** A voter may have let a conditional write pass this one. */
  readonly isOvertaken: boolean;
  /** The cluster's time at a replica that holds a higher version; 0 if none does. */
  readonly clusterMs: number;
}

/** Clocks count whole milliseconds, so a smaller difference proves nothing. */
const ROUNDING_MS = 2;

/** @param position of the write in the message that is acknowledged */
export function remarkIn({ overtaken, clusterMs = 0 }: AckMessage, position = 0): Remark | undefined {
  const isOvertaken = overtaken?.includes(position) === true;
  return isOvertaken || clusterMs > 0 ? { isOvertaken, clusterMs } : undefined;
}

/** The reverse of `remarkIn`, for the ACK of a single write. */
export function withRemark(ack: AckMessage, remark: Remark | undefined): AckMessage {
  if (remark === undefined) return ack;
  const { isOvertaken, clusterMs } = remark;
  return { ...ack, ...(isOvertaken && { overtaken: [0] }), ...(clusterMs > 0 && { clusterMs }) };
}

export function bothRemarks(a: Remark | undefined, b: Remark | undefined): Remark | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  return { isOvertaken: a.isOvertaken || b.isOvertaken, clusterMs: Math.max(a.clusterMs, b.clusterMs) };
}

/** The versions that the voters have decided for a key, newest first. `undefined` if they can't tell. */
export type Lineage = (key: string) => Promise<readonly Version[] | undefined>;

/**
 * - `stands`: the write has its place in the order.
 * - `lost`: it has to be repeated.
 * - `unknown`: the voters didn't answer, or have decided too often since to remember it.
 */
type Fate = 'stands' | 'lost' | 'unknown';

/** What has become of a write that a quorum acknowledged with a remark. Moves the clock past whatever beat the write. */
export async function fateOf(clock: ClusterClock, entry: Entry, remark: Remark, lineageOf: Lineage): Promise<Fate> {
  const { key, version, createdMs } = entry;
  const wasBehind = remark.clusterMs > version.ms + (clock.nowMs() - createdMs) + ROUNDING_MS;
  clock.follow({ ms: remark.clusterMs, logical: 0 });
  const lineage = remark.isOvertaken ? await lineageOf(key) : [];
  if (lineage === undefined) return 'unknown';
  // A conditional write has seen and replaced it. Repeating it would bring it back.
  if (lineage.some((each) => compareVersions(each, version) === 0)) return 'stands';
  const later = lineage.filter((each) => compareVersions(each, version) > 0);
  if (later[0] === undefined) return wasBehind ? 'lost' : 'stands';
  clock.follow(later[0]);
  return later.length > MAX_FORMER ? 'unknown' : 'lost';
}
