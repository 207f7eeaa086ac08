// Issues and checks lock ids. An id carries a checksum, so every node knows an issued id without storing it.
import { createHash, randomBytes } from 'node:crypto';
import { BadUsage } from '../client/errors.js';

/** While the agent waits, the time of its arrival follows the id, so that no node has to remember its place. */
const LOCK_ID = /^(([\da-f]{28})[\da-f]{8})(?:\.(\d{13}))?$/;

/** An older waiting id may be a copy from a log or a manual. */
const MAX_WAITING_MS = 86_400_000;

const NOT_ISSUED =
  'this lock_id did not come from repram_lock. Leave it empty in your first call, and then pass the one that you received';

export interface Locker {
  readonly id: string;
  /** When the agent joined the line. Only set in the id of an agent that waits. */
  readonly sinceMs: number | undefined;
}

/** Throws unless a node has issued the id. */
export function lockerOf(lockId: string): Locker {
  const [, id, body = '', since] = LOCK_ID.exec(lockId) ?? [];
  if (id !== withChecksum(body)) throw new BadUsage(NOT_ISSUED);
  return { id, sinceMs: since === undefined ? undefined : Math.min(Number(since), Date.now()) };
}

/**
 * Returns who asks for a lock. An agent that waits keeps its id. Any other gets a new id, because several agents may
 * have seen the id of an earlier lock.
 */
export function waiterOf(earlier: Locker | undefined): Locker & { readonly sinceMs: number } {
  const nowMs = Date.now();
  if (earlier?.sinceMs !== undefined && nowMs - earlier.sinceMs < MAX_WAITING_MS)
    return { id: earlier.id, sinceMs: earlier.sinceMs };
  return { id: withChecksum(randomBytes(14).toString('hex')), sinceMs: nowMs };
}

export function claimValueOf(id: string, session: string | undefined): unknown {
  return session === undefined ? markOf(id) : [{ value: markOf(id) }, { value: markOf(`session ${session}`) }];
}

/** Whether a claim with this value belongs to the id. */
export function isHeldBy(value: unknown, id: string): boolean {
  const mark = markOf(id);
  return Array.isArray(value) ? value.some((each) => each?.value === mark) : value === mark;
}

/** Whether the claim was taken in this session. Agents may share a session, so that gives no right to change it. */
export function isOfSession(value: unknown, session: string | undefined): boolean {
  return session !== undefined && isHeldBy(value, `session ${session}`);
}

/** A model can imitate the form of an id, but can't compute its checksum. */
function withChecksum(body: string): string {
  return body + hash(body, 8);
}

/** A claim contains only a hash, so that an agent that reads the key can't mistake it for its own id. */
function markOf(id: string): string {
  return `agent ${hash(id, 32)}`;
}

function hash(text: string, length: number): string {
  return createHash('sha256').update(text).digest('hex').slice(0, length);
}
