import type { Entry } from '../../basics/entry.js';
import { isDeletion } from '../../basics/version.js';
import type { Update, UpdateOutcome } from '../../consensus/conditional-writer.js';
import type { ProposedValue } from '../../consensus/deciding/proposal.js';
import { randomInt } from '../../ports/ports.js';
import { type JobOutcome, LATE, UNKNOWN } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { Draft, type Refusals } from './draft.js';
import { segmentNameOf } from './log-keys.js';
import { MAX_ROWS_BYTES } from './log-room.js';
import type { Logs } from './logs.js';
import type { QueueLog } from './queue-log.js';
import { decodeHeader, type Header, type SegmentPurpose } from './segment-codec.js';

/** After a race for a head, its rival gets each commit at once for this long. It can't build on a head that it lacks. */
const RACE_MS = 1000;
const MAX_NONCE = 2 ** 48;

/** This node lacks segments, or the log must first take over tasks from elsewhere. Nothing has changed. */
export const UNPREPARED: JobOutcome = { kind: 'unsure', why: 'the node is still catching up with this queue' };
/** The log's garbage has used up its room. Nothing has changed. */
export const UNCLEAN: JobOutcome = { kind: 'full' };

/** The segment was full before the step's turn. The step goes into the next one. */
const NEXT_SEGMENT: JobOutcome = { kind: 'overloaded' };

/** A call or a chore, as a part of one segment. It may run on several drafts, of which at most one is decided. */
export interface Step {
  /** The most that it usually adds to a segment. */
  readonly bytes: number;
  /** Its deadline, in cluster time. */
  readonly untilMs?: number | undefined;
  /** Set if it will probably write nothing. */
  readonly isLikelyRead?: boolean;
  /** Set if it is a chore, which also runs on a log that isn't ready for calls. */
  readonly isChore?: boolean;
  /** Names a head whose log is beyond repair. The step then starts a new log. */
  readonly replaces?: string;
  run(draft: Draft): JobOutcome;
}

interface Waiting {
  readonly step: Step;
  readonly resolve: (outcome: JobOutcome) => void;
}

/** One run of a batch's steps. */
interface Attempt {
  readonly outcomes: readonly JobOutcome[];
  /** Set if it has proposed a segment. */
  readonly header?: Header;
}

/** What `LogWriter` must know about nodes of 0.10.0. */
export interface OlderNodes {
  /** Whether calls must wait for tasks in that release's format. */
  hasUnconverted(queue: string, head: Header | undefined): boolean;
  /** Returns how much longer a key of that release could bring the task into the log again, or 0. */
  mayReturnMs(queue: string, id: string, head: Header | undefined): number;
  /** Returns a promise if the head may not move yet. It resolves with whether it may then. */
  beforeAppend(log: QueueLog): Promise<boolean> | undefined;
}

/** Appends to the logs. Each queue has one vote at a time, and the steps that arrive meanwhile share the next segment. */
export class LogWriter {
  /** Called after a batch, with its log. */
  onAppended: ((log: QueueLog) => void) | undefined;
  readonly #parts: JobParts;
  readonly #logs: Logs;
  readonly #older: OlderNodes;
  /** The next steps of each queue that has a running batch. Bounded by `MAX_CALLS`. */
  readonly #waiting = new Map<string, Waiting[]>();
  #racedMs = Number.NEGATIVE_INFINITY;

  constructor(parts: JobParts, logs: Logs, older: OlderNodes) {
    this.#parts = parts;
    this.#logs = logs;
    this.#older = older;
  }

  /** Never rejects. */
  submit(queue: string, step: Step): Promise<JobOutcome> {
    return new Promise((resolve) => {
      const waiting = this.#waiting.get(queue);
      if (waiting === undefined) void this.#logs.using(queue, (log) => this.#drain(log, [{ step, resolve }]));
      else waiting.push({ step, resolve });
    });
  }

  /** Runs one of a series of chores. A lone node decides without any I/O, so this lets other work run afterwards. */
  async submitInSeries(queue: string, run: Step['run']): Promise<JobOutcome> {
    const outcome = await this.submit(queue, { bytes: MAX_ROWS_BYTES, isChore: true, run });
    await this.#parts.clock.sleep(0);
    return outcome;
  }

  async #drain(log: QueueLog, waiting: Waiting[]): Promise<void> {
    this.#waiting.set(log.queue, waiting);
    // Lets the other calls from the same message join the first batch.
    await undefined;
    while (waiting.length > 0) {
      waiting.unshift(...(await this.#decide(log, waiting.splice(0, batchLength(waiting)))));
      this.onAppended?.(log);
    }
    this.#waiting.delete(log.queue);
  }

  /** If the voters refuse what some of the steps need, the others get another try. Returns the steps that didn't fit. */
  async #decide(log: QueueLog, waiting: readonly Waiting[]): Promise<readonly Waiting[]> {
    let refusals: Refusals = {};
    for (let batch = this.#withoutLate(waiting); batch.length > 0; batch = this.#withoutLate(batch)) {
      const attempts: Attempt[] = [];
      const outcome = await this.#vote(log, batch, refusals, attempts);
      if (outcome.kind === 'changed' || outcome.kind === 'kept') return answer(batch, outcomesOf(outcome, attempts));
      if (outcome.kind === 'late') continue;
      const next = refusalsAfter(outcome, refusals, attempts.findLast(({ header }) => header)?.header?.purpose);
      if (next === undefined) return answer(batch, [outcome.kind === 'full' ? UNCLEAN : outcome]);
      refusals = next;
    }
    return [];
  }

  #withoutLate(batch: readonly Waiting[]): readonly Waiting[] {
    const nowMs = this.#parts.clock.clusterMs();
    const isLate = ({ step }: Waiting): boolean => step.untilMs !== undefined && step.untilMs < nowMs;
    if (!batch.some(isLate)) return batch;
    answer(batch.filter(isLate), [LATE]);
    return batch.filter((waiting) => !isLate(waiting));
  }

  async #vote(
    log: QueueLog,
    batch: readonly Waiting[],
    refusals: Refusals,
    attempts: Attempt[],
  ): Promise<UpdateOutcome> {
    const { clock, cluster } = this.#parts;
    const isLikelyKept = batch.every(({ step }) => step.isLikelyRead);
    const preparing = this.#older.beforeAppend(log);
    if (preparing && !(await preparing)) return { kind: 'undecided', why: 'no majority of the voters is answering' };
    const plan: Update['plan'] = (present, heldMs = 0, _receipts, isOpen = false) => {
      const { value, attempt } = this.#plan(log, batch, { present, heldMs, isOpen, refusals });
      attempts.push(attempt);
      return value;
    };
    const update = { plan, isUnfenced: true, isLikelyKept, untilMs: earliestOf(batch) };
    const outcome = await cluster.conditional.update(log.headKey, update);
    log.undo();
    if (outcome.kind === 'kept' && outcome.present && segmentNameOf(outcome.present.version) !== log.head?.name)
      cluster.writer.keep(outcome.present);
    if (attempts.filter(({ header }) => header).length > 1) this.#racedMs = clock.monotonicMs();
    if (clock.monotonicMs() - this.#racedMs < RACE_MS) cluster.polls.hurryCommits();
    return outcome;
  }

  #plan(log: QueueLog, batch: readonly Waiting[], found: Found): { value: ProposedValue; attempt: Attempt } {
    const { present, heldMs, refusals } = found;
    const { clock, cluster, rng, store } = this.#parts;
    log.undo();
    const last = present && decodeHeader(present.bytes);
    const steps = batch.map(({ step }) => step);
    const isReady =
      steps.every(({ isChore }) => isChore) || !(last?.isImporting || this.#older.hasUnconverted(log.queue, last));
    if (!(this.#reach(log, found, last, steps[0]?.replaces) && isReady))
      return { value: 'keep', attempt: { outcomes: [UNPREPARED] } };
    const draft = new Draft(log, {
      store,
      nonce: randomInt(rng, MAX_NONCE),
      nowMs: log.safeNowMs(present, last),
      clusterMs: clock.clusterMs(),
      last,
      maxMs: cluster.ttl.maxSeconds * 1000,
      blockedMs: heldMs,
      lossMs: this.#logs.recentLossMs,
      eraMs: cluster.voterTable.list?.era.sinceMs ?? 0,
      mayReturnMs: (id) => this.#older.mayReturnMs(log.queue, id, last),
      full: refusals.full,
      block: refusals.block,
    });
    const outcomes = runSteps(draft, steps);
    if (draft.purpose === undefined) {
      log.undo();
      return { value: draft.endsLog ? 'nothing' : 'keep', attempt: { outcomes } };
    }
    const { header, value } = draft.finish(draft.purpose);
    if (!isGrowth(header.purpose) && !log.room.fits(header, value.bytes.byteLength, 'change')) {
      log.undo();
      return { value: 'keep', attempt: { outcomes: [UNCLEAN] } };
    }
    log.room.reserve(header);
    log.recount();
    return { value, attempt: { outcomes, header } };
  }

  /** Returns whether the ledger now reflects the voters' head. A segment is built only on one that is decided. */
  #reach(log: QueueLog, { present, isOpen }: Found, last: Header | undefined, replaces: string | undefined): boolean {
    if (present === undefined || last === undefined) {
      if (log.head !== undefined) this.#parts.store.forget(log.headKey);
      return true;
    }
    const name = segmentNameOf(present.version);
    if (name !== log.head?.name && !isOpen) this.#parts.cluster.writer.keep(present);
    if (name === log.tip?.name && log.isComplete) return true;
    if (name !== replaces) return false;
    log.reset();
    return true;
  }
}

/** What the voters have said about the head. See `Proposal.plan`. */
interface Found {
  readonly present: Entry | undefined;
  readonly heldMs: number;
  readonly isOpen: boolean;
  readonly refusals: Refusals;
}

/** Counts the first steps that fit into one segment. A chore gets a segment of its own. */
function batchLength(waiting: readonly Waiting[]): number {
  let bytes = 0;
  for (const [at, { step }] of waiting.entries()) {
    bytes += step.isChore ? MAX_ROWS_BYTES : Math.max(1, step.bytes);
    if (at > 0 && bytes > MAX_ROWS_BYTES) return at;
  }
  return waiting.length;
}

/** A step's own estimate leaves out the ids and the payloads that it finds in the queue. */
function runSteps(draft: Draft, steps: readonly Step[]): readonly JobOutcome[] {
  let isFull = false;
  return steps.map((step) => {
    // Leaves room for this step to move as much as all steps before it.
    isFull ||= draft.bytes > 0 && draft.bytes + step.bytes + draft.movedBytes > MAX_ROWS_BYTES;
    return isFull ? NEXT_SEGMENT : step.run(draft);
  });
}

function earliestOf(batch: readonly Waiting[]): number | undefined {
  let earliestMs: number | undefined;
  for (const { step } of batch)
    if (step.untilMs !== undefined) earliestMs = Math.min(earliestMs ?? step.untilMs, step.untilMs);
  return earliestMs;
}

/** Any of the attempts may have won. */
function outcomesOf(
  outcome: Extract<UpdateOutcome, { readonly kind: 'changed' | 'kept' }>,
  attempts: readonly Attempt[],
): readonly JobOutcome[] {
  if (outcome.kind === 'kept' || attempts.length === 1 || isDeletion(outcome.entry.version))
    return attempts.at(-1)?.outcomes ?? [];
  const { nonce } = decodeHeader(outcome.entry.bytes) ?? {};
  return attempts.find(({ header }) => header?.nonce === nonce)?.outcomes ?? [];
}

/** A draft checks the room for these itself. */
function isGrowth(purpose: SegmentPurpose): boolean {
  return purpose === 'new' || purpose === 'result';
}

/** Returns `undefined` if no further draft would do better. */
function refusalsAfter(
  outcome: JobOutcome,
  before: Refusals,
  purpose: SegmentPurpose | undefined,
): Refusals | undefined {
  if (outcome.kind === 'full') {
    const full = purpose ?? 'new';
    return isGrowth(full) && full !== before.full ? { ...before, full } : undefined;
  }
  const isBlock = outcome.kind === 'undecided' && outcome.blockedMs !== undefined && purpose !== undefined;
  return isBlock && before.block === undefined ? { ...before, block: outcome } : undefined;
}

/**
 * Returns the steps that must wait for the next segment.
 *
 * @param outcomes one for each step, or one for all
 */
function answer(batch: readonly Waiting[], outcomes: readonly JobOutcome[]): readonly Waiting[] {
  for (const [at, { resolve }] of batch.entries()) {
    if (outcomes[at] === NEXT_SEGMENT) return batch.slice(at);
    resolve(outcomes[at] ?? outcomes[0] ?? UNKNOWN);
  }
  return [];
}
