// The tasks of a list are added side by side, and a late or repeated task gets a later place than its neighbours. So each
// task stores a link to the task before it. Say a list has A and B, and A is repeated:
//
// 1. While A is missing, no take gets B or passes it, for up to `HOLD_MS`.
// 2. When A arrives, each node's index moves B right behind it. That needs no write.

import type { ClusterClock } from '../../ports/cluster-clock.js';
import { markOf } from './receipts.js';
import type { Task } from './task.js';

/** Long enough for a client to repeat a task on another node, and shorter than the life of any receipt. */
export const HOLD_MS = 8000;
/** The distance between two new places. It leaves room for the rest of a list behind each task. */
const PLACES_APART = 100;

export function newPlace(clock: ClusterClock): Task['order'] {
  const { ms, logical } = clock.version('');
  return { ms, logical: logical * PLACES_APART };
}

/** Names a task. The mark tells it from a later task with the same id, which must not move the rest of the list. */
export function linkTo(id: string, requestId: string): string {
  return id === requestId ? id : `${markOf(requestId)}/${id}`;
}

/** Neither a mark nor a generated id contains a slash. */
export function idIn(link: string): string {
  return link.slice(link.indexOf('/') + 1);
}
