import type { HostPort } from '../../basics/address.js';
import { hashOfText } from '../../basics/hash.js';
import { MAX_INSTANCE_BYTES, MAX_TIMESTAMP_MS } from '../../basics/limits.js';
import type { Clock, Log } from '../../ports/ports.js';
import { FieldReader, type JsonObject, parseJsonText } from '../../wire/fields.js';
import type { HeldSlot } from '../../wire/message.js';
import { heldSlotJson, readHeldSlot } from '../../wire/node-info.js';

/** Format version of a stored record. Each release reads all formats up to its own. */
const FORMAT = 1;

/** Limit on the number of JSON values in a record. A normal record has about 20. */
const MAX_VALUES = 200;

export const MAX_RECORD_BYTES: number = 8 * 1024;

export interface MigrationNode {
  readonly id: string;
  readonly address: HostPort;
}

/** The state that a node persists about its current migration. */
export interface MigrationRecord {
  readonly id: string;
  /** How many times the node has started or resumed the migration. */
  readonly attempt: number;
  /** The phase that the node has entered, but not necessarily completed. */
  readonly phase: MigrationPhase;
  readonly payload: {
    readonly role: 'source' | 'target';
    readonly source: MigrationNode;
    readonly target: MigrationNode;
    /** The manager slot that the source held, if any. */
    readonly heldSlot?: HeldSlot;
    readonly beganMs: number;
  };
  /** When the record was written. All times in the record are wall-clock times. */
  readonly updatedMs: number;
}

export type RecordRead =
  | { readonly ok: true; readonly record: MigrationRecord }
  /** `reason` is human-readable. */
  | { readonly ok: false; readonly reason: string };

export function recordText({ id, attempt, phase, payload, updatedMs }: MigrationRecord): string {
  const { role, source, target, heldSlot, beganMs } = payload;
  const seat = heldSlot && heldSlotJson(heldSlot);
  const move = JSON.stringify({
    id,
    attempt,
    phase,
    payload: { role, source: nodeJson(source), target: nodeJson(target), seat, began: beganMs },
    updated: updatedMs,
  });
  return `{"format":${FORMAT},"checksum":${hashOfText(move)},"move":${move}}\n`;
}

/** Parses a stored migration record. Never throws. */
export function readRecord(text: string): RecordRead {
  const stored = parseJsonText(text, MAX_VALUES);
  if (stored === undefined) return { ok: false, reason: 'it is truncated or not a JSON object' };
  const { format, checksum, move } = stored;
  if (typeof format === 'number' && format > FORMAT)
    return { ok: false, reason: `it was written by a newer release, in format ${format}` };
  if (format !== FORMAT) return { ok: false, reason: 'its format is unknown' };
  if (checksum !== hashOfText(JSON.stringify(move) ?? '')) return { ok: false, reason: 'its checksum does not match' };
  const fields = new FieldReader(stored as JsonObject);
  const record = fields.required('move', readMigration);
  return record === undefined
    ? { ok: false, reason: `its field ${fields.wrongField} is invalid` }
    : { ok: true, record };
}

function nodeJson({ id, address }: MigrationNode): object {
  return { id, host: address.host, port: address.port };
}

function readNode(fields: FieldReader): MigrationNode {
  return { id: fields.id('id'), address: { host: fields.host('host'), port: fields.port('port') } };
}

const NOBODY: MigrationNode = { id: '', address: { host: '', port: 0 } };

function readMigration(fields: FieldReader): MigrationRecord {
  return {
    id: fields.id('id', MAX_INSTANCE_BYTES),
    attempt: fields.count('attempt', Number.MAX_SAFE_INTEGER),
    phase: fields.certain('phase', (phase) => PHASES.find((known) => known === phase)) ?? 'Complete',
    payload: fields.required('payload', readPayload) ?? { role: 'target', source: NOBODY, target: NOBODY, beganMs: 0 },
    updatedMs: fields.count('updated', MAX_TIMESTAMP_MS),
  };
}

function readPayload(fields: FieldReader): MigrationRecord['payload'] {
  const heldSlot = fields.optional('seat', readHeldSlot);
  return {
    role: fields.certain('role', (role) => (role === 'source' || role === 'target' ? role : undefined)) ?? 'target',
    source: fields.required('source', readNode) ?? NOBODY,
    target: fields.required('target', readNode) ?? NOBODY,
    ...(heldSlot && { heldSlot }),
    beganMs: fields.count('began', MAX_TIMESTAMP_MS),
  };
}

/** The operation kind of a migration. */
export const MIGRATION = 'move';

/**
 * The phases in which the target replaces the source, in order:
 *
 * - `AddLearner`: the target receives all writes but doesn't count towards quorums.
 * - `CatchUp`: the target syncs with the other replicas.
 * - `PromoteLearner`: the target counts towards quorums.
 * - `LeadershipTransfer`: the target takes over the source's manager slot, if any.
 * - `Cutover`: the source stops counting towards quorums, redirects clients to the target, and leaves.
 * - `Complete`: the migration is finished.
 */
export const PHASES = ['AddLearner', 'CatchUp', 'PromoteLearner', 'LeadershipTransfer', 'Cutover', 'Complete'] as const;
export type MigrationPhase = (typeof PHASES)[number];

/** Whether a migration in this phase can still be cancelled and rolled back. */
export function isBeforeCutover(phase: MigrationPhase): boolean {
  return PHASES.indexOf(phase) < PHASES.indexOf('Cutover');
}

/** The operation step name for each phase. */
export const STEPS: Readonly<Record<MigrationPhase, string>> = {
  AddLearner: 'add-learner',
  CatchUp: 'catch-up',
  PromoteLearner: 'promote-learner',
  LeadershipTransfer: 'leadership-transfer',
  Cutover: 'cutover',
  Complete: 'complete',
};

/** Returns the latest phase that appears in an operation's steps. */
export function phaseAfter(steps: readonly { readonly name: string }[]): MigrationPhase {
  return PHASES.findLast((phase) => steps.some(({ name }) => name === STEPS[phase])) ?? 'AddLearner';
}

/**
 * Persists the migration record across restarts. There is only one, since a node takes part in one migration at a time.
 */
export interface MigrationMemory {
  /** Replaces the record durably, so that it survives a machine crash. Resolves with the reason if that fails. */
  write(record: MigrationRecord): Promise<string | undefined>;
  /** Deletes the record. Resolves with the reason if that fails. */
  clear(): Promise<string | undefined>;
}

/** The record found at startup, or `undefined` if there was none. */
export type Remembered = RecordRead | undefined;

/** Called with a label before and after each checkpoint and effect. Tests use it to kill the process at that point. */
export type Reached = (point: string) => Promise<void>;

/** Interval between attempts to delete a record. */
const AGAIN_MS = 10_000;

/**
 * This node's migration record. A failed deletion is retried until it succeeds, so that a restart can't resume a
 * migration that is over.
 */
export class OwnRecord {
  readonly #memory: MigrationMemory;
  readonly #clock: Clock;
  readonly #log: Log;
  #isToForget = false;
  #isTrying = false;

  constructor(memory: MigrationMemory, { clock, log }: { readonly clock: Clock; readonly log: Log }) {
    this.#memory = memory;
    this.#clock = clock;
    this.#log = log;
  }

  /** Returns a human-readable error if the write failed. The caller must then not enter the phase. Never rejects. */
  async write(record: MigrationRecord): Promise<string | undefined> {
    const wasToForget = this.#isToForget;
    this.#isToForget = false;
    const fault = await this.#memory.write(record);
    if (fault !== undefined && wasToForget) void this.forget();
    return fault;
  }

  /** Deletes the record. Resolves after the first attempt and never rejects. */
  async forget(): Promise<void> {
    this.#isToForget = true;
    if (!this.#isTrying) await this.#forget();
  }

  async #forget(): Promise<void> {
    const reason = await this.#memory.clear();
    if (reason === undefined) return;
    this.#log.error('cannot delete the migration record; will retry', { reason });
    this.#isTrying = true;
    void this.#tryAgain();
  }

  async #tryAgain(): Promise<void> {
    do await this.#clock.sleep(AGAIN_MS);
    while (this.#isToForget && (await this.#memory.clear()) !== undefined);
    this.#isTrying = false;
  }
}
