import {
  MAX_INSTANCE_BYTES,
  MAX_OPERATION_DETAIL_BYTES,
  MAX_OPERATION_NAME_BYTES,
  MAX_OPERATION_STEPS,
  MAX_TIMESTAMP_MS,
  MAX_UPDATES,
} from '../basics/limits.js';
import { isName } from '../basics/text.js';
import { FieldReader, isJsonObject, type JsonObject } from './fields.js';
import type { MembershipUpdate, Operation, OperationState, OperationStep, Tombstone } from './message.js';
import { nodeInfoJson, readNodeInfo } from './node-info.js';
import { listOf } from './replica-fields.js';

/** Reads the membership updates of a message, skipping any that are malformed or unknown. Never throws. */
export function readUpdates(entries: readonly unknown[]): readonly MembershipUpdate[] {
  return entries
    .slice(0, MAX_UPDATES)
    .map(readUpdate)
    .filter((update) => update !== undefined);
}

/** Returns `undefined` if the update is malformed or its kind is unknown to this release. Never throws. */
export function readUpdate(entry: unknown): MembershipUpdate | undefined {
  if (!isJsonObject(entry)) return undefined;
  const kind = entry['k'];
  if (typeof kind !== 'string' || !isKnown(kind)) return undefined;
  const fields = new FieldReader(entry);
  const update = READERS[kind](fields);
  return fields.wrongField === undefined ? update : undefined;
}

export function updateJson(update: MembershipUpdate): JsonObject {
  switch (update.kind) {
    case 'alive':
      return { k: update.kind, n: nodeInfoJson(update.info) };
    case 'suspect':
    case 'dead':
      return { k: update.kind, id: update.id, inc: update.incarnation, by: update.by, silent: update.silentMs };
    case 'heard':
      return { k: update.kind, id: update.id, inc: update.incarnation, silent: update.silentMs };
    case 'left':
      return { k: update.kind, id: update.id, inc: update.incarnation };
    case 'removed':
    case 'restored':
      return { k: update.kind, ...tombstoneJson(update.tombstone) };
    case 'task':
      return { k: update.kind, ...operationJson(update.operation), age: update.ageMs };
  }
}

/**
 * Returns the member or operation that an update is about. Operation ids get a newline prefix so that they can't
 * collide with node ids.
 */
export function subjectOf(update: MembershipUpdate): { readonly id: string; readonly incarnation: number } {
  if ('tombstone' in update) return update.tombstone;
  if (update.kind === 'task') return { id: `\n${update.operation.id}`, incarnation: update.operation.revision };
  return update.kind === 'alive'
    ? { id: update.info.id, incarnation: update.info.extension?.incarnation ?? 0 }
    : update;
}

/** Returns the encoded size of an update, in bytes. */
export function updateBytes(update: MembershipUpdate): number {
  return Buffer.byteLength(JSON.stringify(updateJson(update)));
}

type UpdateDecoder = (fields: FieldReader) => MembershipUpdate | undefined;

const READERS = {
  alive: (fields) => {
    const info = fields.required('n', readNodeInfo);
    return info && { kind: 'alive', info };
  },
  suspect: (fields) => ({ kind: 'suspect', ...readClaim(fields) }),
  dead: (fields) => ({ kind: 'dead', ...readClaim(fields) }),
  heard: (fields) => ({ kind: 'heard', ...readSubject(fields), silentMs: readSilence(fields) }),
  left: (fields) => ({ kind: 'left', ...readSubject(fields) }),
  removed: (fields) => ({ kind: 'removed', tombstone: readTombstone(fields) }),
  restored: (fields) => ({ kind: 'restored', tombstone: readTombstone(fields) }),
  task: (fields) => ({ kind: 'task', operation: readOperation(fields), ageMs: fields.count('age', MAX_TIMESTAMP_MS) }),
} as const satisfies Record<MembershipUpdate['kind'], UpdateDecoder>;

function isKnown(kind: string): kind is keyof typeof READERS {
  return Object.hasOwn(READERS, kind);
}

function readClaim(fields: FieldReader): { id: string; incarnation: number; by: string; silentMs: number } {
  return { ...readSubject(fields), by: fields.id('by'), silentMs: readSilence(fields) };
}

function readSubject(fields: FieldReader): { id: string; incarnation: number } {
  return { id: fields.id('id'), incarnation: fields.count('inc', Number.MAX_SAFE_INTEGER) };
}

function readSilence(fields: FieldReader): number {
  return fields.count('silent', Number.MAX_SAFE_INTEGER);
}

function readTombstone(fields: FieldReader): Tombstone {
  return {
    ...readSubject(fields),
    ...(fields.has('instance') && { instance: fields.id('instance', MAX_INSTANCE_BYTES) }),
    removedAtMs: fields.count('at', MAX_TIMESTAMP_MS),
    expiresAtMs: fields.count('until', MAX_TIMESTAMP_MS),
    leftMs: fields.count('left', MAX_TIMESTAMP_MS),
    by: fields.id('by'),
    ...(fields.flag('auto') && { isAutomatic: true }),
  };
}

function tombstoneJson(tombstone: Tombstone): JsonObject {
  return {
    id: tombstone.id,
    inc: tombstone.incarnation,
    ...(tombstone.instance !== undefined && { instance: tombstone.instance }),
    at: tombstone.removedAtMs,
    until: tombstone.expiresAtMs,
    left: tombstone.leftMs,
    by: tombstone.by,
    ...(tombstone.isAutomatic && { auto: true }),
  };
}

function operationJson(operation: Operation): JsonObject {
  return {
    id: operation.id,
    do: operation.kind,
    to: operation.target,
    by: operation.by,
    state: operation.state,
    rev: operation.revision,
    at: operation.beganMs,
    changed: operation.changedMs,
    steps: operation.steps.map(({ name, state, detail }) => [name, state, detail]),
  };
}

const OPERATION_STATES: readonly OperationState[] = ['running', 'done', 'failed'];
const STEP_STATES: readonly unknown[] = [...OPERATION_STATES, 'skipped'];

function readOperation(fields: FieldReader): Operation {
  return {
    id: fields.id('id', MAX_INSTANCE_BYTES),
    kind: fields.id('do', MAX_OPERATION_NAME_BYTES),
    target: fields.id('to'),
    by: fields.id('by'),
    state: fields.certain('state', readState) ?? 'failed',
    revision: fields.count('rev', Number.MAX_SAFE_INTEGER),
    beganMs: fields.count('at', MAX_TIMESTAMP_MS),
    changedMs: fields.count('changed', MAX_TIMESTAMP_MS),
    steps: fields.certain('steps', listOf(MAX_OPERATION_STEPS, readStep)) ?? [],
  };
}

function readState(state: unknown): OperationState | undefined {
  return OPERATION_STATES.find((known) => known === state);
}

function readStep(step: unknown): OperationStep | undefined {
  const [name, state, detail] = Array.isArray(step) ? (step as readonly unknown[]) : [];
  if (!isName(name, MAX_OPERATION_NAME_BYTES) || !STEP_STATES.includes(state)) return undefined;
  if (detail !== '' && !isName(detail, MAX_OPERATION_DETAIL_BYTES)) return undefined;
  return { name, state: state as OperationStep['state'], detail };
}
