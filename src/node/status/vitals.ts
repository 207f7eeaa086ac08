import type { NodeAnswer } from '../../operations/node-answer.js';
import type { Infer, vitals } from '../api-client/schema-parts.js';
import { storageOf } from './status-fields.js';

const PROBLEMS = [
  ['full', 'full'],
  ['lagging', 'stalling'],
  ['unwritable', 'disk failing'],
  ['stalled', 'not replicating'],
  ['waiting', 'not ready'],
] as const;

/** How one node is doing, for `GET /v1/overview` and `GET /v1/cluster/nodes`. */
export function vitalsOf(answer: Partial<NodeAnswer> = {}, roundTripMs?: number): Infer<typeof vitals> {
  const { storage, lagMs } = answer;
  const problems = PROBLEMS.filter(([field]) => answer[field]).map(([, name]) => name);
  return {
    ...(storage && { storage: storageOf({ held: storage, maxBytes: storage.maxBytes }) }),
    ...(roundTripMs !== undefined && { round_trip_ms: Math.ceil(roundTripMs * 10) / 10 }),
    ...(lagMs !== undefined && { lag_ms: Math.round(lagMs) }),
    ...(problems.length > 0 && { problems }),
  };
}
