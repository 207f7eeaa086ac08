import { isLock } from '../../basics/version.js';
import { answerToChange, type ChangeAnswer, refusedChange } from '../../network/http/conditions.js';
import type { Condition } from '../../wire/conditional-change.js';
import type { CallCore, ChangeRequest } from './value-calls.js';

export const LOCK_TEXT = 'Nothing was changed: the key is a lock, and this change would take it from its holder';

const KEY_IS_LOCK: ChangeAnswer = refusedChange(
  'key_is_lock',
  `${LOCK_TEXT}. Use another key for data, or break the lock with force=true (--force)`,
);

const NEVER_MET: Condition = { ifMatch: '"never"' };

/** Every write passes through here, so the usual case is one lookup of a version. */
export function hasLock(store: CallCore['store'], key: string): boolean {
  const version = store.lastVersion(key);
  return version !== undefined && isLock(version) && store.get(key) !== undefined;
}

/** A creation can't replace a value. A holder names its version, and keeps the mark unless it deletes the key. */
export function mayBreakLock({ call, condition = {}, isForced }: ChangeRequest): boolean {
  const { ifMatch = '*', ifNoneMatch, isLock: keepsMark } = condition;
  const isByHolder = ifMatch !== '*' && (keepsMark || !call.takesValue);
  return !isForced && !isByHolder && ifNoneMatch !== '*';
}

/**
 * Returns the refusal of a change that would break a lock, or `undefined` if the change may run. That is so if the lock
 * is only an outdated copy, or if the change is a repeat that will get its first result. Never rejects.
 */
export async function refusalOfLock(
  { cluster }: CallCore,
  { call, key, condition, attempt: { deadline, requestId } }: ChangeRequest,
): Promise<ChangeAnswer | undefined> {
  // A confirmed release may not have reached this node yet.
  const now = await cluster.calls.read(key);
  if (now.kind === 'absent' || (now.kind === 'found' && !isLock(now.entry.version))) return undefined;
  const repeat = condition === undefined ? call.repeat.plain : call.repeat.conditional;
  if (requestId === undefined || repeat !== 'first result') return KEY_IS_LOCK;
  // Only the voters know whether the id has been used. This probe can't change anything.
  const probe = await cluster.calls.delete(key, NEVER_MET, deadline?.untilMs, requestId);
  if (probe.kind === 'reused') return undefined;
  return probe.kind === 'unmet' ? KEY_IS_LOCK : answerToChange(probe);
}
