import { isLock } from '../../basics/version.js';
import type { CallCore, ChangeRequest } from './value-calls.js';

/** Every plain write passes through here, so the usual case is one lookup of a version. */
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

/** Returns false only if a quorum knows better than this node's copy of a lock, as just after a release. */
export async function isStillLocked({ cluster }: CallCore, key: string): Promise<boolean> {
  const now = await cluster.calls.read(key);
  return now.kind === 'found' ? isLock(now.entry.version) : now.kind !== 'absent';
}
