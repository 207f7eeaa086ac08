import { whyBehind, whyNotServing } from '../../gossip/state/node-state.js';
import { within } from '../../ports/timers.js';
import { type JobOutcome, OK } from '../calls.js';
import type { JobParts } from '../cluster-for-jobs.js';
import { clean } from '../log/cleaning.js';
import type { Draft } from '../log/draft.js';
import type { Gaps } from '../log/gaps.js';
import { SPARE_MS } from '../log/ledger.js';
import type { LogWriter } from '../log/log-writer.js';
import { type Logs, TICK_MS } from '../log/logs.js';
import type { QueueLog } from '../log/queue-log.js';
import { importStrays, restartLog } from '../log/strays.js';
import { endOfTally } from '../log/tally.js';
import type { Conversion } from '../older/conversion.js';

/** How long a call waits for missing segments, besides the round trips, before it goes to the next voter. */
const FILL_MS = 250;
/** Each later voter leaves a chore to those before it for this long. */
const TURN_MS = 3 * TICK_MS;
/** The number of logs that get their chores at a time. */
const MAX_CHORES = 64;
/** Dropped data leaves the memory after this long. A long log waits longer, so that this copies few bytes a second. */
const DEAD_DATA = { leastMs: 60_000, bytesPerMs: 10 } as const;

interface UpkeepParts {
  readonly logs: Logs;
  readonly writer: LogWriter;
  readonly gaps: Gaps;
  readonly conversion: Conversion;
}

/** Does the chores that no call asks for: it completes, joins, cleans and ends the logs. Any voter may do them. */
export class Upkeep {
  readonly #parts: JobParts & UpkeepParts;
  /** These two hold the running work, by queue. */
  readonly #preparing = new Map<string, Promise<boolean>>();
  readonly #cleaning = new Map<string, Promise<boolean>>();
  /** The logs that cleaning hasn't helped. They wait for the next tick. */
  readonly #resting = new Set<QueueLog>();
  /** The monotonic time since which each log has had a chore. */
  #dueMs = new Map<QueueLog, number>();
  /** The monotonic time since which each log has had dropped data. */
  readonly #deadMs = new WeakMap<QueueLog, number>();
  #isBusy = false;

  constructor(parts: JobParts & UpkeepParts) {
    this.#parts = parts;
    parts.writer.onAppended = (log) => {
      if (log.room.needsCleaning && log.isComplete && !this.#resting.has(log)) void this.clean(log.queue);
    };
  }

  /** Returns `undefined` if the queue is ready for calls. Otherwise resolves with whether it has become so. */
  prepare(queue: string): Promise<boolean> | undefined {
    const { logs, conversion } = this.#parts;
    const log = logs.get(queue);
    const header = log?.head?.header;
    if (log?.isComplete !== false && !header?.isImporting && !conversion.hasUnconverted(queue, header))
      return undefined;
    return shared(this.#preparing, queue, () => logs.using(queue, (used) => this.#prepare(used)));
  }

  async #prepare(log: QueueLog): Promise<boolean> {
    const { clock, cluster, writer, conversion } = this.#parts;
    const patienceMs = FILL_MS + cluster.latency.patienceMs('self', 2);
    const filling = log.isComplete ? 'complete' : await within(clock, this.#fill(log), patienceMs);
    if (filling !== 'complete') return false;
    if (log.head?.header.isImporting && !(await importStrays(this.#parts, writer, log))) return false;
    return !conversion.hasUnconverted(log.queue, log.head?.header) || conversion.convert(writer, log);
  }

  async #fill(log: QueueLog): Promise<'complete' | 'unsure'> {
    const { gaps, writer } = this.#parts;
    const filling = await gaps.fill(log);
    if (typeof filling === 'string') return filling;
    if ((await restartLog(writer, log, filling.lost)) !== OK) return 'unsure';
    this.#parts.log.warn('a part of a queue is lost; the queue goes on with the tasks that have survived');
    return 'complete';
  }

  /** Resolves with whether it has cleaned the whole log. */
  clean(queue: string): Promise<boolean> {
    const work = async (log: QueueLog): Promise<boolean> => {
      const isClean = await clean(this.#parts.writer, log);
      this.#deadMs.delete(log);
      if (log.room.needsCleaning) this.#resting.add(log);
      return isClean;
    };
    return shared(this.#cleaning, queue, () => this.#parts.logs.using(queue, work));
  }

  /** Starts the chores that are due. */
  async tick(): Promise<void> {
    const { clock, cluster, logs, conversion } = this.#parts;
    const { now } = cluster.state;
    const voters = cluster.latency.votersInOrder;
    // Roots don't believe a volunteer that reports a loss, so they drop its strays. It must import them itself.
    const onlyImports = cluster.members.isNonVoting && logs.recentLossMs > 0;
    const place = onlyImports ? voters.length : voters.findIndex(({ member }) => member === undefined);
    const mayAppend = place >= 0 && whyNotServing(now) === undefined && whyBehind(now) === undefined && !now.isCutOff;
    this.#resting.clear();
    if (this.#isBusy || !mayAppend || !conversion.isSwitched) return;
    const nowMs = clock.monotonicMs();
    // A voter with a gap is of no use to the others, so it doesn't wait for its turn.
    for (const log of logs.all()) if (log.missing !== undefined && !log.room.isScarce) void this.#parts.gaps.fill(log);
    const due = [...logs.all()].filter((log) => (onlyImports ? hasStrays(log) : this.#hasChore(log)));
    this.#dueMs = new Map(due.map((log) => [log, this.#dueMs.get(log) ?? nowMs]));
    const own = due.filter((log) => nowMs - (this.#dueMs.get(log) ?? nowMs) >= place * TURN_MS).values();
    const work = async (): Promise<void> => {
      for (const { queue } of own) await logs.using(queue, (log) => this.#doChores(log));
    };
    this.#isBusy = true;
    await Promise.all(Array.from({ length: Math.min(MAX_CHORES, due.length) }, work));
    this.#isBusy = false;
  }

  #hasChore(log: QueueLog): boolean {
    if (!log.isComplete) return !log.room.isScarce;
    if (log.head?.header.isImporting || hasStrays(log)) return true;
    return this.#isUnclean(log) || isDue(log) || this.#parts.conversion.hasKeysOf(log.queue);
  }

  #isUnclean(log: QueueLog): boolean {
    const nowMs = this.#parts.clock.monotonicMs();
    const sinceMs = log.room.hasDeadData ? (this.#deadMs.get(log) ?? nowMs) : undefined;
    if (sinceMs === undefined) this.#deadMs.delete(log);
    else this.#deadMs.set(log, sinceMs);
    const isOld = nowMs - (sinceMs ?? nowMs) > DEAD_DATA.leastMs + log.ledger.weight / DEAD_DATA.bytesPerMs;
    return isOld || log.room.needsCleaning;
  }

  async #doChores(log: QueueLog): Promise<void> {
    const { writer, conversion } = this.#parts;
    this.#dueMs.delete(log);
    if (!((await this.prepare(log.queue)) ?? true)) return;
    if (log.strays().length > 0) await importStrays(this.#parts, writer, log);
    if (conversion.hasKeysOf(log.queue)) void conversion.finish(writer, log);
    const mayEnd = log.strays().length === 0 && !conversion.hasKeysOf(log.queue);
    if (isDue(log)) await writer.submit(log.queue, { bytes: 0, isChore: true, run: (draft) => touch(draft, mayEnd) });
    if (this.#isUnclean(log)) void this.clean(log.queue);
  }
}

function hasStrays(log: QueueLog): boolean {
  return log.loose.size > 0 && log.strays().length > 0;
}

/** Whether only a segment can record what time has done to the queue, or free its room. */
function isDue({ ledger, tip, room, lapsed, nowMs }: QueueLog): boolean {
  if (tip === undefined) return lapsed > 0;
  if (ledger.size === 0) return Math.max(endOfTally(tip.header.tally), tip.header.closedUntilMs) <= nowMs;
  ledger.index.advance(nowMs);
  // A task with the longest TTL expires with its segment, so the head must stay until it is counted.
  const isAboutToExpire = tip.header.untilMs - nowMs < SPARE_MS / 2;
  return (
    ledger.uncounted.size > 0 || ledger.nextGoneMs <= nowMs || isAboutToExpire || (room.hasLargeHead && room.isScarce)
  );
}

/** Deletes the head of a log that has nothing left. That deletion stays until a purge, like any other. */
function touch(draft: Draft, mayEnd: boolean): JobOutcome {
  const { ledger, nowMs, tally, situation } = draft;
  const isOver = ledger.size === 0 && endOfTally(tally) <= nowMs && !draft.isImporting;
  if (isOver) draft.endsLog = mayEnd && situation.blockedMs === 0 && draft.block === undefined;
  else draft.commit('upkeep');
  return OK;
}

/** Starts the work unless it is running. */
function shared(running: Map<string, Promise<boolean>>, queue: string, work: () => Promise<boolean>): Promise<boolean> {
  const result = running.get(queue) ?? work().finally(() => running.delete(queue));
  running.set(queue, result);
  return result;
}
