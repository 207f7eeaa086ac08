// Only for 0.10.0. Say A, B and C vote, and are upgraded in that order:
//
// 1. While only A is new, it passes its calls on queues to B and C, and votes on their task keys.
// 2. Once B is new too, and has learned the past decisions, the list puts A and B first. Under that list, they refuse C's
//    votes on task keys. So no such key can change any more, and C passes its calls to A.
// 3. The coordinator gets the last state of every task key: see `survey.ts`. Before it serves a queue, it writes that
//    queue's keys into the log. It then deletes them.

import type { Entry } from '../../basics/entry.js';
import { areMostVotersNew, hasOlderVoter, isOlderVoter } from '../../consensus/list/older-voters.js';
import type { RunningVoter } from '../../gossip/peers/latency.js';
import type { StoreObserver } from '../../ports/store.js';
import { PREVIOUS_PROTOCOL } from '../../wire/protocol.js';
import type { VoterList } from '../../wire/voter-list.js';
import type { JobParts } from '../cluster-for-jobs.js';
import type { Draft } from '../log/draft.js';
import type { LogWriter, OlderNodes } from '../log/log-writer.js';
import type { Logs } from '../log/logs.js';
import type { QueueLog } from '../log/queue-log.js';
import { deleteKeys, writeRows } from '../log/row-transfer.js';
import type { Header } from '../log/segment-codec.js';
import { goneMsOf, isReceipt } from '../tasks/receipts.js';
import { endOf, type Task } from '../tasks/task.js';
import {
  isOlderKey,
  keyOfMessage,
  keyOfTally,
  keyOfTask,
  type OlderTally,
  rowOf,
  splitOlderKey,
  sumOf,
  tallyIn,
} from './older-format.js';
import { Survey } from './survey.js';

/** A node of 0.10.0 adds a task without a vote. That write may be confirmed this long after its version. */
const UNVOTED_ADD_MS = 5000;
/** A nearly full node has room for a second copy of only a few tasks. */
const SMALL_PART_BYTES = 8 * 1024;
/** What 0.10.0 counts for a key besides its entry. That room is kept for the conversion. */
const KEY_BYTES = 512;

/** A task key, as it was when the conversion read it. */
interface Found {
  readonly id: string;
  readonly entry: Entry;
  readonly data: Uint8Array;
  readonly message: Uint8Array | undefined;
}

/** Moves the queues from the keys of 0.10.0 into logs. */
export class Conversion implements StoreObserver, OlderNodes {
  /** Called when a task key of the queue has changed. */
  onChange: ((queue: string, id: string | undefined) => void) | undefined;
  readonly #parts: JobParts;
  readonly #survey: Survey;
  readonly #logs: Logs;
  /** The older keys in the store, by queue. No set is empty, and each keeps its queue's log open. */
  readonly #keys = new Map<string, Set<string>>();
  #keyCount = 0;
  /** What was found for the list and the members. */
  #known: { list: VoterList | undefined; revision: number; hasOlder: boolean; isSwitched: boolean } | undefined;
  /** Whether this process has made a survey since the switch. */
  #isSurveyed = false;
  #surveying: Promise<boolean> | undefined;
  readonly #finishing = new Set<string>();
  /** The last segment of each log that has had a quorum as a plain write. */
  readonly #spread = new WeakMap<QueueLog, string>();

  constructor(parts: JobParts, logs: Logs) {
    this.#parts = parts;
    this.#logs = logs;
    this.#survey = new Survey(parts, logs, () => this.isSwitched);
    parts.cluster.voterTable.changes.subscribe(() => this.#voters);
  }

  /** Whether the queues are logs by now. Once a queue has one, that holds whichever voters leave. */
  get isSwitched(): boolean {
    return this.#voters.isSwitched || this.#logs.hasHeads;
  }

  get #voters(): { readonly hasOlder: boolean; readonly isSwitched: boolean } {
    const { voterTable, members } = this.#parts.cluster;
    const { list } = voterTable;
    if (this.#known?.revision === members.revision && this.#known.list === list) return this.#known;
    const hasOlder = list !== undefined && hasOlderVoter(list, members);
    const isSwitched = !hasOlder || this.#putsNewVotersFirst(list);
    if (!isSwitched && !this.#logs.hasHeads) this.#isSurveyed = false;
    this.#known = { list, revision: members.revision, hasOlder, isSwitched };
    return this.#known;
  }

  /**
   * A killed voter stays first until the list names its next process. So its upgrade must not make the switch, and a
   * later restart must not undo it.
   */
  #putsNewVotersFirst(list: VoterList): boolean {
    const { self, cluster } = this.#parts;
    const [first] = list.voters;
    if (first === undefined || isOlderVoter(first, cluster.members) || !areMostVotersNew(list, cluster.members))
      return false;
    const wasSwitched = this.#known?.hasOlder === true && this.#known.isSwitched;
    const latest = first.id === self.id ? self : cluster.members.get(first.id)?.extension;
    return wasSwitched || latest?.instance === first.instance;
  }

  /** Whether this node's task keys may be outdated or incomplete. That includes a node whose own restart made the switch. */
  get #needsSurvey(): boolean {
    return (this.#voters.hasOlder || this.#keyCount > 0) && !this.#isSurveyed;
  }

  /** Whether the node that gets this node's calls on queues runs 0.10.0. */
  get callsOlder(): boolean {
    const { parent } = this.#parts.cluster.calls.backend;
    return parent ? parent.parentProtocol === PREVIOUS_PROTOCOL : !this.isSwitched;
  }

  /** Returns the voters that can serve calls on queues. */
  withQueues(voters: readonly RunningVoter[]): readonly RunningVoter[] {
    if (!this.#voters.hasOlder) return voters;
    const { isSwitched } = this;
    return voters.filter(({ member }) => (member?.protocol === PREVIOUS_PROTOCOL) !== isSwitched);
  }

  /** See `LogGuard.isClosedToOlder`. */
  isClosedToOlder(key: string): boolean {
    return this.isSwitched && isOlderKey(key);
  }

  /** A voter of 0.10.0 accepts a head without storing its predecessor. So that segment first needs a quorum of its own. */
  beforeAppend(log: QueueLog): Promise<boolean> | undefined {
    const { store, cluster } = this.#parts;
    const name = this.#voters.hasOlder ? log.tip?.name : undefined;
    const entry = name && name !== this.#spread.get(log) ? store.get(log.headKey + name) : undefined;
    if (name === undefined || !entry) return undefined;
    return new Promise((resolve) =>
      cluster.writer.confirm(entry, (isConfirmed) => {
        if (isConfirmed) this.#spread.set(log, name);
        resolve(isConfirmed);
      }),
    );
  }

  get besideBytes(): number {
    return this.#keyCount * KEY_BYTES;
  }

  hasKeysOf(queue: string): boolean {
    return this.#keys.has(queue);
  }

  hasUnconverted(queue: string, head: Header | undefined): boolean {
    return !head?.convertedMs && (this.#needsSurvey || this.#keys.has(queue));
  }

  /** Only a task that was added at the last moment is converted again, and only until its key is deleted. */
  mayReturnMs(queue: string, id: string, head: Header | undefined): number {
    const { store, clock } = this.#parts;
    const entry = this.#keys.has(queue) ? store.get(keyOfTask(queue, id)) : undefined;
    const mayReturn =
      entry !== undefined && head !== undefined && head.convertedMs > 0 && mayBeNew(entry, head.convertedMs);
    return mayReturn ? Math.ceil(entry.expiresAtMs - clock.nowMs()) : 0;
  }

  stored({ key }: Entry): void {
    const { queue, id } = splitOlderKey(key) ?? {};
    if (queue === undefined) return;
    const keys = this.#keys.get(queue) ?? new Set();
    if (keys.size === 0) this.#logs.open(queue);
    this.#count(Number(!keys.has(key)));
    this.#keys.set(queue, keys.add(key));
    this.onChange?.(queue, id);
  }

  removed(key: string): void {
    const { queue = '', id } = (this.#keyCount > 0 && splitOlderKey(key)) || {};
    const keys = this.#keys.get(queue);
    if (!keys?.delete(key)) return;
    this.#count(-1);
    if (keys.size === 0 && this.#keys.delete(queue)) this.#logs.close(queue);
    this.onChange?.(queue, id);
  }

  #count(keys: number): void {
    this.#keyCount += keys;
    this.#parts.store.countBeside(keys * KEY_BYTES);
  }

  /** See `Survey.finishVotes`. */
  finishVotes(): Promise<boolean> {
    return this.#survey.finishVotes();
  }

  /** Gets the last state of every task key, unless this node has it. Resolves with whether it has. */
  async survey(): Promise<boolean> {
    if (!this.#needsSurvey) return true;
    this.#surveying ??= this.#survey.run().finally(() => {
      this.#surveying = undefined;
    });
    if (await this.#surveying) this.#isSurveyed = true;
    return this.#isSurveyed;
  }

  /** Writes the queue's task keys into its log. Resolves with whether the log has them all. */
  async convert(writer: LogWriter, log: QueueLog): Promise<boolean> {
    const startMs = this.#parts.clock.clusterMs();
    if (!(await this.survey())) return false;
    if (!this.#keys.has(log.queue)) return true;
    const finish = (draft: Draft): void => {
      if (draft.convertedMs > 0) return;
      draft.convertedMs = startMs;
      draft.tally = sumOf(draft.tally, this.#tallyOf(log.queue, draft), draft.nowMs);
      draft.commit('upkeep');
    };
    const { store } = this.#parts;
    const copied: string[] = [];
    // Deleting is slow, so it usually waits until the queue is served. But two copies must not fill the node.
    const after = async (rows: readonly Found[]): Promise<void> => {
      copied.push(...rows.map(({ entry }) => entry.key));
      if (!store.hasRoomBeside(0, 'cache')) await deleteKeys(this.#parts, copied.splice(0));
    };
    const write = (draft: Draft, found: Found): void => this.#write(draft, log.queue, found);
    const partBytes = store.hasRoomBeside(0, 'cache') ? undefined : SMALL_PART_BYTES;
    return writeRows(writer, log.queue, this.#tasksOf(log), { partBytes, write, finish, after });
  }

  /** Converts the tasks that were confirmed at the last moment, and deletes all older keys of the queue. */
  async finish(writer: LogWriter, log: QueueLog): Promise<void> {
    const { queue } = log;
    if (this.#finishing.has(queue)) return;
    this.#finishing.add(queue);
    const keys = [...(this.#keys.get(queue) ?? [])];
    if (await this.#logs.using(queue, (used) => this.convert(writer, used))) await deleteKeys(this.#parts, keys);
    this.#finishing.delete(queue);
  }

  *#tasksOf(log: QueueLog): Iterable<Found> {
    const { store } = this.#parts;
    for (const key of [...(this.#keys.get(log.queue) ?? [])]) {
      const { id } = splitOlderKey(key) ?? {};
      const entry = store.get(key);
      const row = id !== undefined && entry && mayBeNew(entry, log.tip?.header.convertedMs ?? 0) && rowOf(id, entry, 0);
      if (!row) continue;
      const { standing, data } = row;
      const hasMessage = !isReceipt(standing) && standing.failure === 'error';
      yield {
        id,
        entry,
        data,
        message: hasMessage ? store.get(keyOfMessage(log.queue, id, standing))?.bytes : undefined,
      };
    }
  }

  /** Once the queue is converted, a task that its log lacks has been finished, unless it was added at the last moment. */
  #write(draft: Draft, queue: string, { id, entry, message }: Found): void {
    const row = rowOf(id, entry, draft.nowMs - this.#parts.clock.nowMs());
    if (row === undefined || draft.ledger.get(id) !== undefined || goneMsOf(row.standing) <= draft.nowMs) return;
    const isLate = mayBeNew(entry, draft.convertedMs) && row.standing.attempts === 0;
    if (draft.convertedMs > 0 && !isLate) return;
    draft.write({ ...row, message }, 'upkeep');
    const { task } = draft.ledger.uncounted.get(id) ?? {};
    if (task && earliestExpiryOf(task, row.changedMs, entry) < this.#tallyOf(queue, draft).untilMs)
      draft.ledger.uncounted.delete(id);
  }

  #tallyOf(queue: string, { nowMs, clusterMs }: Draft): OlderTally {
    return tallyIn(this.#parts.store.get(keyOfTally(queue)), nowMs - clusterMs);
  }
}

function mayBeNew({ version }: Entry, convertedMs: number): boolean {
  return version.ms > convertedMs - UNVOTED_ADD_MS;
}

/**
 * Returns a cluster time. The version is used because each copy of a key is dated a little later than the last. A `get`
 * of 0.10.0 writes an expired task again, which then no longer says when it expired.
 */
function earliestExpiryOf(task: Task, writtenMs: number, { version }: Entry): number {
  const leftMs = endOf(task) - writtenMs;
  return leftMs < 0 ? task.order.ms : version.ms + leftMs;
}
