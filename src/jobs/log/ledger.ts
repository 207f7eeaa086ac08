import { BTree } from '../../basics/btree.js';
import { type IndexedTask, QueueIndex } from '../tasks/queue-index.js';
import { goneMsOf, isReceipt, type Standing } from '../tasks/receipts.js';
import { endOf, reportedStateOf, type Task } from '../tasks/task.js';
import { AS_BEFORE, type Row, type Span } from './segment-codec.js';

/** The heap that a task and a receipt take besides their id. It counts towards the storage cap. */
export const TASK_BYTES = 640;
const RECEIPT_BYTES = 320;
/** The heap of a task with the longest id. */
export const MAX_HEAP_BYTES: number = TASK_BYTES + 512;
/** The most that their rows take in a segment besides their ids and marks. A task's row has room for any lease. */
const TASK_ROW_BYTES = 220;
const RECEIPT_ROW_BYTES = 64;
/** A segment outlasts its rows by this much, so that the coordinator can count their expiries first. */
export const SPARE_MS = 10_000;

/** A segment that has been folded, or that this node is proposing. */
export interface Segment {
  /** Empty until it is decided. */
  name: string;
  untilMs: number;
  tailBytes: number;
  /** About what it takes in the store. */
  weight: number;
  /** How many rows, payloads and messages in it are still needed. */
  uses: number;
}

/** Where a payload, a result or a message is. */
export interface Part extends Span {
  readonly segment: Segment;
}

/** What a queue knows about one id, and where that is in its log. */
export interface Item extends Omit<IndexedTask, 'task'> {
  readonly standing: Standing;
  /** The same as `standing`, unless that is a receipt. */
  readonly task: Task | undefined;
  readonly changedMs: number;
  readonly goneMs: number;
  readonly segment: Segment;
  readonly data: Part | undefined;
  readonly message: Part | undefined;
}

export type TaskItem = Item & IndexedTask;

export function isTask(item: Item | undefined): item is TaskItem {
  return item?.task !== undefined;
}

/** Returns the most that the item takes in a segment. */
export function weightOf({ id, standing, task, data, message }: Item): number {
  const rowBytes = task ? TASK_ROW_BYTES + task.requestId.length : RECEIPT_ROW_BYTES;
  return rowBytes + Buffer.byteLength(id) + 13 * standing.marks.length + (data?.length ?? 0) + (message?.length ?? 0);
}

function heapBytesOf({ id, standing }: Pick<Item, 'id' | 'standing'>): number {
  return (isReceipt(standing) ? RECEIPT_BYTES : TASK_BYTES) + 2 * id.length;
}

/** Returns what the item counts towards the storage cap. */
export function sizeOf(item: Item): number {
  return weightOf(item) + heapBytesOf(item);
}

/** Like `sizeOf`, for a task that is about to be added. */
export function sizeOfNew(id: string, requestId: string, dataBytes: number): number {
  return TASK_BYTES + TASK_ROW_BYTES + 2 * id.length + Buffer.byteLength(id) + requestId.length + dataBytes;
}

export function needs(item: Item, segment: Segment): boolean {
  return item.segment === segment || item.data?.segment === segment || item.message?.segment === segment;
}

function byEnd(a: Item, b: Item): number {
  return a.goneMs - b.goneMs || Number(a.id > b.id) - Number(a.id < b.id);
}

/** The state of one queue: the latest row of each id. The payloads stay in the store. */
export class Ledger {
  readonly index: QueueIndex<TaskItem> = new QueueIndex((item) => this.#expired(item, false));
  /** The expired tasks that no segment has counted yet. */
  readonly uncounted: Map<string, TaskItem> = new Map();
  /** The most that the items would take in new segments. */
  weight = 0;
  heapBytes = 0;
  /** The part of both sizes that belongs to receipts. */
  receiptBytes = 0;
  /** The size of the tasks' payloads, and that of all payloads, results and messages. */
  dataBytes = 0;
  tailBytes = 0;
  readonly #items = new Map<string, Item>();
  /** The receipts and the expired tasks. */
  readonly #ending = new BTree<Item, undefined>(undefined, byEnd);

  get size(): number {
    return this.#items.size;
  }

  /** When the next id can be forgotten. */
  get nextGoneMs(): number {
    return this.#ending.minKey()?.goneMs ?? Number.POSITIVE_INFINITY;
  }

  /** Counts the expired tasks that no segment has counted yet, apart from those that were set aside. */
  countUnfinished(nowMs: number): number {
    let count = 0;
    for (const { task } of this.uncounted.values()) if (reportedStateOf(task, nowMs) === 'expired') count++;
    return count;
  }

  get(id: string): Item | undefined {
    return this.#items.get(id);
  }

  /** Returns the most that the rows would add to `heapBytes`. */
  heapGrowthOf(rows: readonly Row<Span>[]): number {
    let bytes = 0;
    for (const row of rows) {
      const former = this.#items.get(row.id);
      bytes += Math.max(0, heapBytesOf(row) - (former ? heapBytesOf(former) : 0));
    }
    return bytes;
  }

  /** Drops a task whose payload was in a trimmed segment, because a later row replaces it. */
  apply(row: Row<Span>, segment: Segment, nowMs: number): void {
    const { id, changedMs, standing } = row;
    const former = this.#items.get(id);
    const data = partOf(row.data, segment, former?.data);
    const message = partOf(row.message, segment, former?.message);
    const task = isReceipt(standing) ? undefined : standing;
    if (task !== undefined && data === undefined) return this.replace(id, undefined, nowMs);
    // The TTL limit may end a segment before its items could be forgotten.
    const lastMs = Math.min(segment.untilMs, untilOf(data), untilOf(message));
    const goneMs = Math.min(goneMsOf(standing), lastMs + SPARE_MS);
    this.replace(id, { id, standing, task, state: 'expired', changedMs, goneMs, segment, data, message }, nowMs);
  }

  replace(id: string, item: Item | undefined, nowMs: number): void {
    const former = this.#items.get(id);
    const wasCounted = isTask(former) && former.state === 'expired' && !this.uncounted.delete(id);
    if (former !== undefined) this.#unlink(former);
    if (item === undefined) return void this.#items.delete(id);
    this.#items.set(id, item);
    this.#count(item, 1);
    if (!isTask(item)) return void this.#ending.set(item, undefined);
    this.index.add(item, nowMs);
    if (item.state === 'expired') this.#expired(item, wasCounted);
  }

  /** Called once a segment with this time is decided. It has counted the earlier expiries. */
  settle(timeMs: number, onGone: (id: string) => void): void {
    this.index.advance(timeMs);
    for (const { id, task } of this.uncounted.values()) if (endOf(task) <= timeMs) this.uncounted.delete(id);
    for (let item = this.#ending.minKey(); item && item.goneMs <= timeMs; item = this.#ending.minKey()) {
      this.replace(item.id, undefined, timeMs);
      onGone(item.id);
    }
  }

  /** Drops every id that needs the segment. */
  abandon(segment: Segment): void {
    for (const item of this.#items.values()) if (needs(item, segment)) this.replace(item.id, undefined, 0);
  }

  #expired(item: TaskItem, wasCounted: boolean): void {
    this.#ending.set(item, undefined);
    if (!wasCounted) this.uncounted.set(item.id, item);
  }

  #unlink(item: Item): void {
    this.#count(item, -1);
    if (isTask(item) && item.state !== 'expired') this.index.delete(item);
    else this.#ending.delete(item);
  }

  #count(item: Item, sign: 1 | -1): void {
    const { segment, data, message } = item;
    const weight = sign * weightOf(item);
    const heapBytes = sign * heapBytesOf(item);
    segment.uses += sign;
    if (data) data.segment.uses += sign;
    if (message) message.segment.uses += sign;
    this.weight += weight;
    this.tailBytes += sign * ((data?.length ?? 0) + (message?.length ?? 0));
    this.heapBytes += heapBytes;
    if (item.task) this.dataBytes += sign * (data?.length ?? 0);
    else this.receiptBytes += weight + heapBytes;
  }
}

function partOf(span: Row<Span>['data'], segment: Segment, former: Part | undefined): Part | undefined {
  return span === AS_BEFORE ? former : span && { segment, start: span.start, length: span.length };
}

function untilOf(part: Part | undefined): number {
  return part?.segment.untilMs ?? Number.POSITIVE_INFINITY;
}
