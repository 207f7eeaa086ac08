import type { Entry } from '../../basics/entry.js';
import { compareVersions } from '../../basics/version.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import { decodeReplicaAnswer } from '../../wire/replica-codec.js';
import type { ReplicaReply } from '../../wire/requests.js';
import type { ParentAnswer } from './parent-requests.js';

type ReadReply = { readonly [Field in 'entry' | 'version' | 'purges']?: ReplicaReply<'read'>[Field] | undefined };

/**
 * Returns what the parent has read, in local time, or `undefined` if its response is invalid.
 *
 * @param own this node's copy when it asked. It only supplies the bytes, because this node may have cut its TTL short
 */
export function replyIn(
  { body, batched }: ParentAnswer,
  key: string,
  own: Entry | undefined,
  clock: ClusterClock,
): ReadReply | undefined {
  if (batched === undefined) return decodeReplicaAnswer(body, 'read', clock);
  const { version, value } = batched.result;
  const { sentMs, clusterMs, purges } = batched.frame;
  if (version === undefined || value === undefined) return { version, purges };
  const bytes = value.bytes ?? (own && compareVersions(own.version, version) === 0 ? own.bytes : undefined);
  if (bytes === undefined) return undefined;
  const { ttlSeconds } = value;
  const shiftMs = clock.nowMs() - clock.sinceMs(clusterMs) - sentMs;
  const expiresAtMs = value.expiresAtMs + shiftMs;
  const keptUntilMs = value.keptUntilMs && value.keptUntilMs + shiftMs;
  const createdMs = expiresAtMs - ttlSeconds * 1000;
  return { entry: { key, bytes, createdMs, ttlSeconds, expiresAtMs, version, keptUntilMs }, purges };
}
