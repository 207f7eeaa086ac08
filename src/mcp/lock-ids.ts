// Decides which agent a `lock_id` stands for, without any state on the node.
//
// An id that we issued works in every MCP session, because many clients reconnect between calls or have no session.
// A caller may also choose its first id. Two models may choose the same one, so we exchange it for an issued id that
// depends on the session.
import { createHash, randomUUID } from 'node:crypto';
import { BadUsage } from '../client/errors.js';

/** While the agent waits, the time of its arrival follows the id, so that no node has to remember its place. */
const LOCK_ID = /^([\w-]{16,64})(?:\.(\d{13}))?$/;

const UUID = /^[\da-f]{8}(-?[\da-f]{4}){3}-?[\da-f]{12}$/i;

/**
 * Models copy these UUIDs from documentation. No list can be complete: two agents without a session that choose the same
 * unlisted UUID count as one. We still trust other UUIDs, because programs may repeat calls with their own.
 */
const EXAMPLE_UUID = /^(123e4567|550e8400|f47ac10b|3fa85f64|6ba7b810|a1b2c3d4|12345678|(.)\2{7})/i;

/** The length of an issued id without its checksum. */
const BODY_LENGTH = 28;

export interface Locker {
  /** The `lock_id` to return for the agent's claim with this value. */
  idFor(value: unknown): string;
  /** The `lock_id` to return while the agent waits. */
  readonly waitingId: string;
  readonly sinceMs: number;
  /** The value of the agent's claim. */
  readonly value: unknown;
  /** Whether an earlier `repram_lock` call of this agent wrote a claim with this value. */
  hasTaken(value: unknown): boolean;
  /** Whether the claim was taken in this session. Agents may share a session, so that gives no right to change it. */
  isOfSession(value: unknown): boolean;
  /** Whether the agent may renew or unlock a claim with this value. */
  mayChange(value: unknown): boolean;
}

export function lockerOf(lockId: string | undefined, session: string | undefined): Locker {
  const [, given, since] = LOCK_ID.exec(lockId ?? issue(randomUUID())) ?? [];
  if (given === undefined) throw new BadUsage('lock_id must come from repram_lock. Leave it empty in your first call');
  const isIssued = given === withChecksum(given.slice(0, BODY_LENGTH));
  const looksRandom = UUID.test(given) && !EXAMPLE_UUID.test(given);
  // Without a session, only a random id shows that two calls come from the same agent.
  const caller = session ?? (looksRandom ? '' : randomUUID());
  const id = isIssued ? given : issue(`${given} ${caller}`);
  // A program may renew and unlock with its own id, even after a reconnect.
  const keepsGiven = !isIssued && (looksRandom || session === undefined);
  const sinceMs = Math.min(Number(since ?? Date.now()), Date.now());
  const ids = keepsGiven ? [id, given] : [id];
  const sessionId = session === undefined ? undefined : `session ${session}`;
  const marks = (sessionId === undefined ? ids : [...ids, sessionId]).map((each) => ({ value: markOf(each) }));
  return {
    idFor: (value) => (hasMark(value, id) ? id : given),
    waitingId: `${looksRandom ? given : id}.${sinceMs}`,
    sinceMs,
    value: marks.length > 1 ? marks : markOf(id),
    isOfSession: (value) => sessionId !== undefined && hasMark(value, sessionId),
    hasTaken: (value) => hasMark(value, id),
    // A waiter's id must not change the claim of a holder that chose the same UUID.
    mayChange: (value) => hasMark(value, id) || (since === undefined && hasMark(value, given)),
  };
}

function issue(seed: string): string {
  return withChecksum(hash(seed, BODY_LENGTH));
}

/** A model can imitate the form of an id, but can't compute its checksum. */
function withChecksum(body: string): string {
  return body + hash(body, 8);
}

/** A claim contains only a hash, so that an agent that reads the key can't mistake it for its own id. */
function markOf(id: string): string {
  return `agent ${hash(id, 32)}`;
}

function hasMark(value: unknown, id: string): boolean {
  const mark = markOf(id);
  return Array.isArray(value) ? value.some((each) => each?.value === mark) : value === mark;
}

function hash(text: string, length: number): string {
  return createHash('sha256').update(text).digest('hex').slice(0, length);
}
