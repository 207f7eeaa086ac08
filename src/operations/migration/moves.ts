import type { ClusterClock } from '../../gossip/cluster-clock.js';
import type { Gossip } from '../../gossip/gossip.js';
import { isLive } from '../../gossip/membership/member.js';
import { type Log, type Metrics, type Rng, randomHex } from '../../gossip/ports/ports.js';
import { quorumSize } from '../../gossip/replication/quorum.js';
import type { Self } from '../../gossip/self.js';
import type { MoveMessage, Seat, Task, TaskStep } from '../../gossip/wire/message.js';
import type { Healer } from '../healing/healer.js';
import type { NodeAnswer, Storage } from '../operations.js';
import { ASK_MS, type AskNode } from '../removal.js';
import type { TaskRunner } from '../task-runner.js';
import { AwayTargets } from './away-targets.js';
import { sizeText } from './progress.js';
import {
  MOVE,
  type MoveMemory,
  type MoveNode,
  type MoveRecord,
  OwnRecord,
  phaseAfter,
  type Reached,
  type Remembered,
  RULES,
  STEPS,
} from './record.js';
import { SourceMove } from './source.js';
import { TargetMove } from './target.js';

/** Most moves in a cluster at a time. */
const MAX_MOVES = 3;
/** A target that is cut off, and not dead, may note so many changes that nobody hears of. They count for less than a cancel. */
const MAX_UNHEARD = 10_000;

export interface MoveParts {
  readonly clock: ClusterClock;
  readonly rng: Rng;
  readonly log: Log;
  readonly metrics: Metrics;
  readonly self: Self;
  readonly gossip: Gossip;
  readonly store: { readonly held: { readonly values: number; readonly bytes: number } };
  readonly runner: TaskRunner;
  readonly healer: Healer | undefined;
  readonly memory: OwnRecord;
  readonly reached: Reached;
  readonly askNode: AskNode;
  /** What this node says of itself. */
  readonly answer: () => NodeAnswer;
  /** Copies wanted of every value. */
  readonly replication: number;
  /** How old a move may be after a restart, and how long the other node may be away, in milliseconds. */
  readonly abortAfterMs: number;
  /** Ends this node in order. */
  readonly stop: (why: string) => void;
}

/** A move that is wished for. */
export interface MoveWish {
  /** Id of the node whose place is taken. */
  readonly source: string;
  /** Id of the node that takes it. */
  readonly target: string;
}

/**
 * What becomes of a wish. `reason` is for people.
 *
 * - `possible`: it would be accepted.
 * - `unknown`: one of the nodes is not known.
 * - `no-answer`: the target may have begun.
 */
export type MoveAnswer =
  | { readonly kind: 'accepted'; readonly task: Task }
  | { readonly kind: 'possible' }
  | { readonly kind: 'unknown' | 'refused' | 'no-answer'; readonly reason: string };

export type CancelAnswer = 'cancelled' | 'unknown' | 'too-late' | 'unreachable';

/** What has to be known of a node to judge whether it can take part in a move. */
interface Mover {
  readonly id: string;
  readonly enclave: string;
  readonly isLive: boolean;
  readonly moves: boolean;
  readonly seat: Seat | undefined;
}

/** Moves of the places of nodes, and this node's part in one. No method throws or rejects. */
export class Moves {
  /** Without a memory, this node takes part in none. */
  readonly #parts: Omit<MoveParts, 'memory'> & { readonly memory: OwnRecord | undefined };
  readonly #startedMs: number;
  #asTarget: TargetMove | undefined;
  #asSource: SourceMove | undefined;

  constructor(parts: Omit<MoveParts, 'memory'> & { readonly memory: MoveMemory | undefined }) {
    this.#parts = { ...parts, memory: parts.memory && new OwnRecord(parts.memory, parts) };
    this.#startedMs = parts.clock.monotonicMs();
    new AwayTargets(parts);
    parts.gossip.onMove = (message) => this.#does(message);
    parts.gossip.tasks.changes.subscribe((task) => this.#taskChanged(task));
  }

  /** The latest first. */
  all(): readonly Task[] {
    return this.#parts.gossip.tasks.all().filter(({ kind }) => kind === MOVE);
  }

  get(id: string): Task | undefined {
    const task = this.#parts.gossip.tasks.get(id);
    return task?.kind === MOVE ? task : undefined;
  }

  /** Any node takes the wish, and passes it on to the target. */
  async begin(wish: MoveWish, { dryRun = false }: { readonly dryRun?: boolean } = {}): Promise<MoveAnswer> {
    const { gossip, rng, self } = this.#parts;
    const { source, target } = wish;
    const objection = this.#objection(wish) ?? (await this.#storageObjection(wish));
    if (objection !== undefined) return objection;
    if (dryRun) return { kind: 'possible' };
    const id = `${MOVE}-${randomHex(rng, 12)}`;
    if (target === self.id) {
      return this.#take(id, source) ? this.#accepted(id, wish) : refused('this node takes part in another move');
    }
    const member = gossip.members.get(target);
    if (member === undefined) return unknown(target);
    const { kind } = await gossip.notices.askMove(member, 'begin', id, source);
    if (kind === 'ok') return this.#accepted(id, wish);
    if (kind === 'rejected') return refused(`${target} takes part in another move`);
    return { kind: 'no-answer', reason: `${target} did not answer: look whether it has begun` };
  }

  async cancel(id: string): Promise<CancelAnswer> {
    const { gossip, self } = this.#parts;
    const task = this.get(id);
    if (task === undefined) return 'unknown';
    if (task.state !== 'running') return 'too-late';
    if (task.by === self.id) return this.#cancels(id) ? 'cancelled' : 'too-late';
    const target = gossip.members.get(task.by);
    if (target === undefined || !isLive(target)) return this.#cancelWithout(task);
    const { kind } = await gossip.notices.askMove(target, 'cancel', id, task.target);
    if (kind === 'ok') return 'cancelled';
    return kind === 'rejected' ? 'too-late' : 'unreachable';
  }

  /** The target is away: it hears of it when it comes back. */
  #cancelWithout(task: Task): CancelAnswer {
    if (RULES[phaseAfter(task.steps)].undo === undefined) return 'too-late';
    const steps = [...task.steps, { name: 'cancel', state: 'failed', detail: 'the new node was away' }] as const;
    this.#parts.runner.note({ ...task, revision: task.revision + MAX_UNHEARD }, steps, 'failed');
    return 'cancelled';
  }

  /** Goes on with what was under way when this node ended. To be called before it joins its cluster. */
  resume(remembered: Remembered): void {
    const { clock, healer, log, memory } = this.#parts;
    if (remembered === undefined || memory === undefined) return;
    if (!remembered.ok) return this.#reportUnreadable(remembered.reason);
    const { record } = remembered;
    const ageMs = clock.wallMs() - record.updatedMs;
    const { id: move, phase } = record;
    if (ageMs < 0) log.warn('the record of a move is from the future: a clock was set back', { move, aheadMs: -ageMs });
    if (record.payload.role === 'source') {
      log.info('the place of this node is being taken', { move, phase });
      this.#asSource = new SourceMove({ ...this.#parts, memory }, record);
      this.#asSource.resume();
      return;
    }
    const isForward = RULES[phase].undo === undefined;
    if (isForward && record.payload.seat !== undefined) healer?.hold(record.payload.seat.place);
    if (phase === 'Complete') return this.#cleanUp(record, memory);
    if (!isForward && ageMs > this.#parts.abortAfterMs) {
      log.warn('a move was aborted: it is too old', { move, phase, ageMs });
      void memory.forget();
      return;
    }
    log.info('a move is resumed', { move, phase });
    // The values were in memory, and are gone: until the cutover, it begins anew.
    const from = isForward ? phase : 'AddLearner';
    this.#start({ ...record, attempt: record.attempt + 1, phase: from }, memory);
  }

  #objection({ source, target }: MoveWish): MoveAnswer | undefined {
    if (source === target) return refused('a node cannot take its own place');
    const [from, to] = [this.#nodeOf(source), this.#nodeOf(target)];
    if (from === undefined) return unknown(source);
    if (to === undefined) return unknown(target);
    if (!from.isLive) return refused(`${source} is dead: remove it, and let the new node join`);
    if (!to.isLive) return refused(`${target} does not answer`);
    if (from.enclave !== to.enclave)
      return refused(`${source} is of enclave ${from.enclave}, and ${target} of ${to.enclave}`);
    for (const { id, moves } of [from, to]) {
      if (!moves) return refused(`${id} takes part in no move: it has no --data-dir, or is of an older version`);
    }
    return seatObjection(from, to) ?? this.#busyObjection({ source, target }) ?? this.#quorumObjection(from.enclave);
  }

  #busyObjection({ source, target }: MoveWish): MoveAnswer | undefined {
    const running = this.all().filter(({ state }) => state === 'running');
    const other = running.find((task) => [source, target].some((id) => id === task.by || id === task.target));
    if (other !== undefined) return refused(`${other.by} is taking the place of ${other.target}: ${other.id}`);
    return running.length < MAX_MOVES
      ? undefined
      : refused(`${running.length} moves are under way, which is the most there may be`);
  }

  #quorumObjection(enclave: string): MoveAnswer | undefined {
    const { gossip, self, replication } = this.#parts;
    const voters = gossip.members.live().filter((member) => member.enclave === enclave && member.verified);
    const live = voters.filter(({ state }) => state === 'alive').length + Number(self.enclave === enclave);
    const needed = quorumSize(gossip.members.replicaCount(enclave), replication);
    if (live >= needed) return undefined;
    return refused(`enclave ${enclave} has ${live} live nodes, and a quorum takes ${needed}`);
  }

  /** Nodes of one enclave hold the same, so what the target holds already is part of what the source holds. */
  async #storageObjection({ source, target }: MoveWish): Promise<MoveAnswer | undefined> {
    const [from, to] = await Promise.all([source, target].map((id) => this.#storageOf(id)));
    if (from === undefined || to === undefined || from.bytes <= to.maxBytes) return undefined;
    const held = `${source} holds ${sizeText(from.bytes)}, and ${target} may hold ${sizeText(to.maxBytes)}`;
    return refused(`${held}: start it with more --max-storage-mb`);
  }

  /** `undefined` also for older versions, which do not say it. */
  async #storageOf(id: string): Promise<Storage | undefined> {
    const { answer, askNode, gossip, self } = this.#parts;
    if (id === self.id) return answer().storage;
    const member = gossip.members.get(id);
    return member && (await askNode(member.address, ASK_MS))?.storage;
  }

  /** The news of the task may still be on its way here. */
  #accepted(id: string, { source, target }: MoveWish): MoveAnswer {
    const { clock, gossip } = this.#parts;
    const nowMs = clock.clusterMs();
    const begun = { id, kind: MOVE, target: source, by: target, state: 'running', steps: [], revision: 0 } as const;
    const task = { ...begun, beganMs: nowMs, changedMs: nowMs };
    gossip.tasks.set(task);
    return { kind: 'accepted', task: this.get(id) ?? task };
  }

  #nodeOf(id: string): Mover | undefined {
    const { self, gossip } = this.#parts;
    if (id === self.id) return { id, enclave: self.enclave, isLive: true, moves: self.moves ?? false, seat: self.seat };
    const member = gossip.members.get(id);
    if (member === undefined) return undefined;
    const { enclave, extension } = member;
    return { id, enclave, isLive: isLive(member), moves: extension?.moves ?? false, seat: extension?.seat };
  }

  /** Whether this node does what another one of a move asks for. */
  #does({ ask, move, source, from }: MoveMessage): boolean {
    if (ask === 'begin') return this.#take(move, source);
    if (ask === 'cancel') return this.#cancels(move);
    return source === this.#parts.self.id && this.#yield(move, from, ask);
  }

  /** Whether this node has done what the target needs. It takes part in one move. */
  #yield(id: string, targetId: string, ask: 'give-seat' | 'cut-over'): boolean {
    const { self, memory, clock } = this.#parts;
    const target = this.#moveNode(targetId);
    if (memory === undefined || target === undefined || this.#isTarget) return false;
    if (this.#asSource?.id === id && this.#asSource.isForward) return true;
    // The target may have been away when the move was given up.
    if (this.get(id)?.state === 'failed') return false;
    if (this.#asSource?.isOver) this.#asSource = undefined;
    if (this.#asSource !== undefined && this.#asSource.id !== id) return false;
    const nowMs = clock.wallMs();
    const payload = { role: 'source', source: { id: self.id, address: self.address }, target, beganMs: nowMs } as const;
    const record: MoveRecord = { id, attempt: 1, phase: 'LeadershipTransfer', payload, updatedMs: nowMs };
    this.#asSource ??= new SourceMove({ ...this.#parts, memory }, record);
    return this.#asSource.does(ask);
  }

  get #isTarget(): boolean {
    return this.#asTarget !== undefined && this.#parts.runner.isRunning(this.#asTarget.record.id);
  }

  #take(id: string, sourceId: string): boolean {
    const { self, memory, clock } = this.#parts;
    const source = this.#moveNode(sourceId);
    if (this.#asTarget?.record.id === id) return true;
    if (memory === undefined || source === undefined || this.#isTarget) return false;
    if (this.#asSource !== undefined && !this.#asSource.isOver) return false;
    const nowMs = clock.wallMs();
    const payload = { role: 'target', source, target: { id: self.id, address: self.address }, beganMs: nowMs } as const;
    this.#start({ id, attempt: 1, phase: 'AddLearner', payload, updatedMs: nowMs }, memory);
    return true;
  }

  #start(record: MoveRecord, memory: OwnRecord): void {
    const move = new TargetMove({ ...this.#parts, memory }, record);
    this.#asTarget = move;
    this.#parts.runner.begin({ id: record.id, kind: MOVE, target: record.payload.source.id }, move.steps);
  }

  #cancels(id: string): boolean {
    return this.#asTarget?.record.id === id && this.#asTarget.cancel();
  }

  /** The source hears from the task how the move has ended, also where it was away meanwhile. */
  #taskChanged(task: Task): void {
    if (task.state === 'failed' && task.id === this.#asTarget?.record.id) this.#asTarget.wasGivenUp();
    if (task.kind !== MOVE || task.state === 'running' || task.target !== this.#parts.self.id) return;
    if (task.state === 'done') return this.#wasReplaced(task);
    if (task.id !== this.#asSource?.id || this.#asSource.isForward || this.#asSource.isOver) return;
    this.#asSource.restore();
  }

  /**
   * Where this node has left in order, a process that was started since is meant to be a member like any other. Where it was
   * gone in the middle of the move, it has yet to leave, once.
   */
  #wasReplaced(task: Task): void {
    const { clock, gossip, runner } = this.#parts;
    const target = gossip.members.get(task.by);
    const isNew = clock.sinceMs(task.changedMs) >= clock.monotonicMs() - this.#startedMs;
    const hasToLeave = !isNew || wasGone(task) || this.#asSource?.id === task.id;
    if (!hasToLeave || target === undefined || !isLive(target)) return;
    this.#yield(task.id, task.by, 'cut-over');
    if (wasGone(task)) runner.note(task, task.steps.map(asLeft), 'done');
  }

  #moveNode(id: string): MoveNode | undefined {
    const member = this.#parts.gossip.members.get(id);
    return member && { id, address: member.address };
  }

  /** The record of a node that has taken a place in a group stays: it is how the node knows which it holds. */
  #cleanUp({ id, payload }: MoveRecord, memory: OwnRecord): void {
    const { log, runner } = this.#parts;
    log.info('a move that was complete is cleaned up', { move: id });
    const detail = 'it was over before the node was started again';
    runner.hasEnded(id, { steps: [{ name: 'complete', state: 'done', detail }], state: 'done' });
    if (payload.seat === undefined) void memory.forget();
  }

  #reportUnreadable(reason: string): void {
    const { clock, log, runner, self } = this.#parts;
    log.error('the record of a move cannot be read, and was put aside', { reason });
    const steps = [{ name: 'read-record', state: 'failed', detail: reason }] as const;
    const nowMs = clock.clusterMs();
    const task = {
      id: `${MOVE}-record-${self.instance}`,
      kind: 'move-record',
      target: self.id,
      by: self.id,
      steps,
    } as const;
    runner.note({ ...task, state: 'failed', revision: 0, beganMs: nowMs, changedMs: nowMs }, steps, 'failed');
  }
}

/** Whether the move was done without the node whose place was taken. */
function wasGone({ steps }: Task): boolean {
  return steps.some(({ name, state }) => name === STEPS.Cutover && state === 'skipped');
}

/** The steps once that node has come back. */
function asLeft(step: TaskStep): TaskStep {
  return step.name === STEPS.Cutover ? { ...step, state: 'done', detail: 'the source came back, and leaves' } : step;
}

function unknown(id: string): MoveAnswer {
  return { kind: 'unknown', reason: `no node ${id} is known here` };
}

function refused(reason: string): MoveAnswer {
  return { kind: 'refused', reason };
}

/** The place of a manager goes to a node that has been kept for it. */
function seatObjection({ id: source, seat }: Mover, { id: target, seat: own }: Mover): MoveAnswer | undefined {
  if (!seat?.place || (own?.group === seat.group && own.place === 0)) return undefined;
  const { group, size, place } = seat;
  const remedy = `start ${target} with --group ${group} --group-size ${size}, and without --logical-id`;
  return refused(`${source} is L${place} of ${group}, and ${target} cannot be: ${remedy}`);
}
