import { majorityOf } from '../../basics/majority.js';
import { isLive } from '../../gossip/peers/member.js';
import { isAlive } from '../../gossip/peers/voter-table.js';
import { randomHex } from '../../ports/ports.js';
import type { HeldSlot, MigrationMessage, Operation, OperationStep } from '../../wire/message.js';
import { isRoot, mayMigrate } from '../authority.js';
import type { Storage } from '../node-answer.js';
import { ASK_MS } from '../removal.js';
import { AwayTargets } from './away-targets.js';
import type { MigrationParts } from './parts.js';
import { sizeText } from './progress.js';
import {
  isBeforeCutover,
  MIGRATION,
  type MigrationMemory,
  type MigrationNode,
  type MigrationRecord,
  OwnRecord,
  phaseAfter,
  type Remembered,
  STEPS,
} from './record.js';
import { MigrationSource } from './source.js';
import { MigrationTarget } from './target.js';

/** Maximum number of concurrent migrations in a cluster. */
const MAX_MIGRATIONS = 3;
/**
 * A cancellation raises the operation's revision by this much. That way it overrides any updates that the target made
 * while it was unreachable.
 */
const MAX_UNHEARD = 10_000;

/** A replaced node that finds no running target within this time stays, because the operator now relies on it. */
const FIND_TARGET_MS = 10_000;

/** A migration request. */
export interface MigrationWish {
  /** Id of the node to replace. */
  readonly source: string;
  /** Id of the new node. */
  readonly target: string;
}

/**
 * The response to a migration request. `reason` is human-readable.
 *
 * - `possible`: the dry run succeeded.
 * - `needs-root`: this node is a volunteer, and one of the nodes is a root.
 * - `unknown`: one of the nodes is unknown.
 * - `no-answer`: the target didn't answer, but may have started the migration.
 */
export type MigrationAnswer =
  | { readonly kind: 'accepted'; readonly operation: Operation }
  | { readonly kind: 'possible' }
  | { readonly kind: 'needs-root' }
  | { readonly kind: 'unknown' | 'refused' | 'no-answer'; readonly reason: string };

export type CancelAnswer = 'cancelled' | 'unknown' | 'too-late' | 'unreachable' | 'needs-root';

/** The facts that decide whether a node can take part in a migration. */
interface Participant {
  readonly id: string;
  readonly enclave: string;
  readonly isLive: boolean;
  readonly isRoot: boolean | undefined;
  readonly canMigrate?: boolean | undefined;
  readonly heldSlot?: HeldSlot | undefined;
}

/**
 * Starts, cancels and resumes migrations, in which a new node (the target) replaces an existing one (the source).
 *
 * Any node can validate a request and forward it to the target, which drives the migration as an operation. This node's
 * own role is handled by `MigrationTarget` or `MigrationSource`. The methods never throw or reject.
 */
export class Migrations {
  /** Without `memory` (a data directory), this node can't be a source or target. */
  readonly #parts: Omit<MigrationParts, 'memory'> & { readonly memory: OwnRecord | undefined };
  readonly #startedMs: number;
  #asTarget: MigrationTarget | undefined;
  #asSource: MigrationSource | undefined;
  /** The completed migration that replaced this node, and the monotonic time at which this process heard of it. */
  #replacement: { readonly id: string; readonly heardMs: number } | undefined;

  constructor(parts: Omit<MigrationParts, 'memory'> & { readonly memory: MigrationMemory | undefined }) {
    this.#parts = { ...parts, memory: parts.memory && new OwnRecord(parts.memory, parts) };
    this.#startedMs = parts.clock.monotonicMs();
    new AwayTargets(parts);
    parts.cluster.inbox.onMigration = (message) => this.#does(message);
    parts.cluster.state.reconcilers.add(() => this.#reconcile());
  }

  /** Returns all migrations, most recently changed first. */
  all(): readonly Operation[] {
    return this.#parts.cluster.operations.all().filter(({ kind }) => kind === MIGRATION);
  }

  get(id: string): Operation | undefined {
    const operation = this.#parts.cluster.operations.get(id);
    return operation?.kind === MIGRATION ? operation : undefined;
  }

  /** Validates the request and forwards it to the target. Works on any node. */
  async begin(wish: MigrationWish, { dryRun = false }: { readonly dryRun?: boolean } = {}): Promise<MigrationAnswer> {
    const { cluster, rng, self } = this.#parts;
    const { source, target } = wish;
    const objection = this.#objection(wish) ?? (await this.#storageObjection(wish));
    if (objection !== undefined) return objection;
    if (dryRun) return { kind: 'possible' };
    const id = `${MIGRATION}-${randomHex(rng, 12)}`;
    if (target === self.id) {
      return this.#take(id, source) ? this.#accepted(id, wish) : refused('this node is busy with another migration');
    }
    const member = cluster.members.get(target);
    if (member === undefined) return unknown(target);
    const { kind } = await cluster.notices.askMigration(member, 'begin', id, source);
    if (kind === 'ok') return this.#accepted(id, wish);
    if (kind === 'rejected') return refused(`${target} is busy with another migration`);
    return { kind: 'no-answer', reason: `${target} did not answer; check whether the migration has started` };
  }

  async cancel(id: string): Promise<CancelAnswer> {
    const { cluster, self } = this.#parts;
    const operation = this.get(id);
    if (operation === undefined) return 'unknown';
    if (!mayMigrate(cluster.members, operation)) return 'needs-root';
    if (operation.state !== 'running') return 'too-late';
    if (operation.by === self.id) return this.#cancels(id) ? 'cancelled' : 'too-late';
    const target = cluster.members.get(operation.by);
    if (target === undefined || !isLive(target)) return this.#cancelWithout(operation);
    const { kind } = await cluster.notices.askMigration(target, 'cancel', id, operation.target);
    if (kind === 'ok') return 'cancelled';
    return kind === 'rejected' ? 'too-late' : 'unreachable';
  }

  /** Cancels while the target is down. The target learns about the cancellation when it comes back. */
  #cancelWithout(operation: Operation): CancelAnswer {
    if (!isBeforeCutover(phaseAfter(operation.steps))) return 'too-late';
    const steps = [...operation.steps, { name: 'cancel', state: 'failed', detail: 'the new node was down' }] as const;
    this.#parts.runner.note({ ...operation, revision: operation.revision + MAX_UNHEARD }, steps, 'failed');
    return 'cancelled';
  }

  /** Resumes the migration that was in progress when this node stopped. Call this before joining the cluster. */
  resume(remembered: Remembered): void {
    const { clock, healer, log, memory } = this.#parts;
    if (remembered === undefined || memory === undefined) return;
    if (!remembered.ok) return this.#reportUnreadable(remembered.reason);
    const { record } = remembered;
    const ageMs = clock.wallMs() - record.updatedMs;
    const { id: move, phase } = record;
    if (ageMs < 0)
      log.warn('the migration record is dated in the future; the clock was set back', { move, aheadMs: -ageMs });
    if (record.payload.role === 'source') {
      log.info('resuming a migration that replaces this node', { move, phase });
      this.#asSource = new MigrationSource({ ...this.#parts, memory }, record);
      this.#asSource.resume();
      return;
    }
    const isForward = !isBeforeCutover(phase);
    if (isForward && record.payload.heldSlot !== undefined) healer?.hold(record.payload.heldSlot.slot);
    if (phase === 'Complete') return this.#cleanUp(record, memory);
    if (!isForward && ageMs > this.#parts.abortAfterMs) {
      log.warn('aborted a migration that is too old to resume', { move, phase, ageMs });
      void memory.forget();
      return;
    }
    log.info('resuming a migration', { move, phase });
    // The restart lost the copied values, so a migration that hasn't reached the cutover starts over.
    const from = isForward ? phase : 'AddLearner';
    this.#start({ ...record, attempt: record.attempt + 1, phase: from }, memory);
  }

  #objection({ source, target }: MigrationWish): MigrationAnswer | undefined {
    if (source === target) return refused('a node cannot replace itself');
    if (!mayMigrate(this.#parts.cluster.members, { by: target, target: source })) return { kind: 'needs-root' };
    const from = this.#nodeOf(source);
    const to = this.#nodeOf(target);
    if (from === undefined) return unknown(source);
    if (to === undefined) return unknown(target);
    if (isRoot(this.#parts.cluster.members) && !to.isRoot) return volunteerTarget(from, to);
    if (!from.isLive) return refused(`${source} is dead; remove it and let the new node join instead`);
    if (!to.isLive) return refused(`${target} is not answering`);
    if (from.enclave !== to.enclave)
      return refused(`${source} is in enclave ${from.enclave}, but ${target} is in enclave ${to.enclave}`);
    for (const { id, canMigrate } of [from, to]) {
      if (!canMigrate) return refused(`${id} does not support migrations: it has no --data-dir or is an upstream node`);
    }
    return slotObjection(from, to) ?? this.#busyObjection({ source, target }) ?? this.#quorumObjection(from.enclave);
  }

  #busyObjection({ source, target }: MigrationWish): MigrationAnswer | undefined {
    const running = this.all().filter(({ state }) => state === 'running');
    const other = running.find((operation) =>
      [source, target].some((id) => id === operation.by || id === operation.target),
    );
    if (other !== undefined) return refused(`${other.by} is already replacing ${other.target} (${other.id})`);
    return running.length < MAX_MIGRATIONS
      ? undefined
      : refused(`${running.length} migrations are already running, which is the limit`);
  }

  #quorumObjection(enclave: string): MigrationAnswer | undefined {
    const counted = this.#parts.cluster.voterTable.nodesIn(enclave);
    const live = counted.filter(isAlive).length;
    const needed = majorityOf(counted.length);
    if (live >= needed) return undefined;
    return refused(`too few live nodes in enclave ${enclave}: a quorum needs ${needed}, found ${live}`);
  }

  /**
   * Rejects the migration if the source's data exceeds the target's storage limit. The target's current usage is
   * ignored, because nodes in an enclave store the same data.
   */
  async #storageObjection({ source, target }: MigrationWish): Promise<MigrationAnswer | undefined> {
    const [from, to] = await Promise.all([source, target].map((id) => this.#storageOf(id)));
    if (from === undefined || to === undefined || from.bytes <= to.maxBytes) return undefined;
    const held = `${source} stores ${sizeText(from.bytes)}, but ${target} is limited to ${sizeText(to.maxBytes)}`;
    return refused(`${held}; restart ${target} with a higher --max-storage-mb`);
  }

  /** Returns `undefined` if the node doesn't answer. */
  async #storageOf(id: string): Promise<Storage | undefined> {
    const { answer, askNode, cluster, self } = this.#parts;
    if (id === self.id) return answer().storage;
    const member = cluster.members.get(id);
    return member && (await askNode(member.address, ASK_MS))?.storage;
  }

  /** Creates a placeholder operation, because the target's update may not have arrived yet. */
  #accepted(id: string, { source, target }: MigrationWish): MigrationAnswer {
    const { cluster, runner } = this.#parts;
    const operation = runner.blank({ id, kind: MIGRATION, target: source }, target);
    cluster.operations.set(operation);
    return { kind: 'accepted', operation: this.get(id) ?? operation };
  }

  #nodeOf(id: string): Participant | undefined {
    const { self, cluster } = this.#parts;
    if (id === self.id) return { ...self, isLive: true, isRoot: isRoot(cluster.members) };
    const member = cluster.members.get(id);
    return (
      member && { ...member.extension, id, enclave: member.enclave, isLive: isLive(member), isRoot: member.isRoot }
    );
  }

  /** Handles a migration request from another node. Returns whether it was accepted. */
  #does({ ask, move, source, from }: MigrationMessage): boolean {
    if (ask === 'begin') return this.#take(move, source);
    if (ask === 'cancel') return this.#cancels(move);
    return source === this.#parts.self.id && this.#yield(move, from, ask);
  }

  /** Acts as the source. Returns whether the requested step is done. A node takes part in one migration at a time. */
  #yield(id: string, targetId: string, ask: 'give-seat' | 'cut-over'): boolean {
    const { self, memory, clock } = this.#parts;
    const target = this.#migrationNode(targetId);
    if (memory === undefined || target === undefined || this.#isTarget) return false;
    if (this.#asSource?.id === id && this.#asSource.isForward) return true;
    // The migration may have been aborted while the target was down.
    if (this.get(id)?.state === 'failed') return false;
    if (this.#asSource?.isOver) this.#asSource = undefined;
    if (this.#asSource !== undefined && this.#asSource.id !== id) return false;
    const nowMs = clock.wallMs();
    const payload = { role: 'source', source: { id: self.id, address: self.address }, target, beganMs: nowMs } as const;
    const record: MigrationRecord = { id, attempt: 1, phase: 'LeadershipTransfer', payload, updatedMs: nowMs };
    this.#asSource ??= new MigrationSource({ ...this.#parts, memory }, record);
    return this.#asSource.does(ask);
  }

  get #isTarget(): boolean {
    return this.#asTarget !== undefined && this.#parts.runner.isRunning(this.#asTarget.record.id);
  }

  #take(id: string, sourceId: string): boolean {
    const { self, memory, clock, cluster } = this.#parts;
    const source = this.#migrationNode(sourceId);
    if (this.#asTarget?.record.id === id) return true;
    if (!mayMigrate(cluster.members, { by: self.id, target: sourceId })) return false;
    if (memory === undefined || source === undefined || this.#isTarget) return false;
    if (this.#asSource !== undefined && !this.#asSource.isOver) return false;
    const nowMs = clock.wallMs();
    const payload = { role: 'target', source, target: { id: self.id, address: self.address }, beganMs: nowMs } as const;
    this.#start({ id, attempt: 1, phase: 'AddLearner', payload, updatedMs: nowMs }, memory);
    return true;
  }

  #start(record: MigrationRecord, memory: OwnRecord): void {
    const move = new MigrationTarget({ ...this.#parts, memory }, record);
    this.#asTarget = move;
    this.#parts.runner.begin({ id: record.id, kind: MIGRATION, target: record.payload.source.id }, move.steps);
  }

  #cancels(id: string): boolean {
    return this.#asTarget?.record.id === id && this.#asTarget.cancel();
  }

  /** Both nodes learn a migration's outcome from its operation, even if they were down at the time. */
  #reconcile(): void {
    const { clock, self } = this.#parts;
    const target = this.#asTarget;
    const source = this.#asSource;
    if (target && this.get(target.record.id)?.state === 'failed') target.wasGivenUp();
    const canRestore = source !== undefined && !source.isForward && !source.isOver;
    if (canRestore && this.get(source.id)?.state === 'failed') source.restore();
    // A later migration may have brought this node back as its target.
    const [latest] = this.all()
      .filter(({ state, by, target: replaced }) => state === 'done' && [by, replaced].includes(self.id))
      .sort((a, b) => b.beganMs - a.beganMs);
    if (latest?.target !== self.id) return;
    const nowMs = clock.monotonicMs();
    if (this.#replacement?.id !== latest.id) this.#replacement = { id: latest.id, heardMs: nowMs };
    if (nowMs - this.#replacement.heardMs <= FIND_TARGET_MS) this.#wasReplaced(latest);
  }

  /**
   * Handles a completed migration that replaced this node. If this node was down during the cutover, it must leave now
   * that it is back. If it has already left gracefully and been restarted, it stays as a normal member.
   */
  #wasReplaced(operation: Operation): void {
    const { clock, cluster, runner } = this.#parts;
    const target = cluster.members.get(operation.by);
    const isNew = clock.sinceMs(operation.changedMs) >= clock.monotonicMs() - this.#startedMs;
    const hasToLeave = !isNew || wasGone(operation) || this.#asSource?.id === operation.id;
    if (!hasToLeave || target === undefined || !isLive(target)) return;
    this.#yield(operation.id, operation.by, 'cut-over');
    if (wasGone(operation)) runner.note(operation, operation.steps.map(asLeft), 'done');
  }

  #migrationNode(id: string): MigrationNode | undefined {
    const member = this.#parts.cluster.members.get(id);
    return member && { id, address: member.address };
  }

  /** Keeps the record if this node took over a manager slot, because that is how it remembers the slot. */
  #cleanUp({ id, payload }: MigrationRecord, memory: OwnRecord): void {
    const { log, runner } = this.#parts;
    log.info('cleaning up a completed migration', { move: id });
    const detail = 'completed before the node restarted';
    runner.hasEnded(id, { steps: [{ name: 'complete', state: 'done', detail }], state: 'done' });
    if (payload.heldSlot === undefined) void memory.forget();
  }

  #reportUnreadable(reason: string): void {
    const { log, runner, self } = this.#parts;
    log.error('cannot read the migration record; it was moved aside', { reason });
    const steps = [{ name: 'read-record', state: 'failed', detail: reason }] as const;
    const operation = runner.blank({
      id: `${MIGRATION}-record-${self.instance}`,
      kind: 'move-record',
      target: self.id,
    });
    runner.note(operation, steps, 'failed');
  }
}

/** Whether the migration completed while the source was down. */
function wasGone({ steps }: Operation): boolean {
  return steps.some(({ name, state }) => name === STEPS.Cutover && state === 'skipped');
}

/** Marks the skipped cutover step as done. Used once the source has come back. */
function asLeft(step: OperationStep): OperationStep {
  return step.name === STEPS.Cutover ? { ...step, state: 'done', detail: 'the source came back and is leaving' } : step;
}

function unknown(id: string): MigrationAnswer {
  return { kind: 'unknown', reason: `unknown node ${id}` };
}

function refused(reason: string): MigrationAnswer {
  return { kind: 'refused', reason };
}

/** The target drives a migration, and the roots would ignore a volunteer. */
function volunteerTarget(source: Participant, { id: target }: Participant): MigrationAnswer {
  return refused(
    source.isRoot
      ? `${source.id} is a root, but ${target} is not; first publish a root list that includes ${target}`
      : `${source.id} and ${target} are volunteers; run the command on one of them`,
  );
}

/** A manager can only be replaced by a spare of the same group. */
function slotObjection(
  { id: source, heldSlot }: Participant,
  { id: target, heldSlot: own }: Participant,
): MigrationAnswer | undefined {
  if (!heldSlot?.slot || (own?.group === heldSlot.group && own.slot === 0)) return undefined;
  const { group, size, slot } = heldSlot;
  const remedy = `start ${target} with --group ${group} --group-size ${size} and without --logical-id`;
  return refused(`${source} is L${slot} of ${group}, but ${target} is not a spare of that group; ${remedy}`);
}
