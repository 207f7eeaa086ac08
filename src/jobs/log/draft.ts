import { NO_BYTES } from '../../basics/entry.js';
import { type ClockReading, compareReadings } from '../../basics/version.js';
import { leasesBlockedText } from '../../consensus/memory/blocks.js';
import type { Store } from '../../ports/store.js';
import type { NewValue } from '../../wire/conditional-change.js';
import type { JobOutcome } from '../calls.js';
import { goneMsOf, isReceipt, type Receipt } from '../tasks/receipts.js';
import { endOf, reportedStateOf } from '../tasks/task.js';
import { type Item, type Ledger, type Part, type Segment, SPARE_MS, type TaskItem } from './ledger.js';
import { RECENT_LOSS_MS } from './loose-segments.js';
import type { QueueLog, Tentative } from './queue-log.js';
import {
  AS_BEFORE,
  bytesOfRow,
  encodeSegment,
  type Header,
  PURPOSES,
  type Row,
  type SegmentPurpose,
  type Span,
} from './segment-codec.js';
import { endOfTally, extended, NO_TALLY, type Tally } from './tally.js';

/** What the voters have refused to earlier drafts for the same calls. */
export interface Refusals {
  /** They have no room for this purpose, nor for those before it. */
  readonly full?: SegmentPurpose | undefined;
  /** They grant no lease. */
  readonly block?: JobOutcome | undefined;
}

/** What a draft needs to know besides its log. */
export interface Situation extends Refusals {
  readonly store: Pick<Store, 'admitsBeside'>;
  readonly nonce: number;
  /** In log time. */
  readonly nowMs: number;
  readonly clusterMs: number;
  /** The header of the head that the draft replaces. */
  readonly last: Header | undefined;
  /** This node's longest TTL. */
  readonly maxMs: number;
  /** How long the voters are blocked, or 0. */
  readonly blockedMs: number;
  /** See `LossHistory.recentLossMs`. */
  readonly lossMs: number;
  /** The cluster time at which the voters' era started. Its own blocks cover the earlier ones. */
  readonly eraMs: number;
  /** See `OlderNodes.mayReturnMs`. */
  mayReturnMs(id: string): number;
}

/**
 * The segment that this node is about to propose. Its rows go into the ledger at once, so that each call sees the calls
 * before it. `undo` takes them out again.
 */
export class Draft implements Tentative {
  readonly nonce: number;
  readonly nowMs: number;
  readonly clusterMs: number;
  readonly ledger: Ledger;
  readonly segment: Segment;
  readonly situation: Situation;
  /** These three go into the header. */
  isImporting: boolean;
  convertedMs: number;
  tally: Tally;
  /** Set if a row starts or extends a lease. */
  grantsLease = false;
  /** Set to delete the head instead. */
  endsLog = false;
  /** The size of the payloads and messages that had to leave their segment. No step's estimate covers them. */
  movedBytes = 0;
  /** `undefined` while the draft needs no vote. */
  purpose: SegmentPurpose | undefined;
  readonly #log: QueueLog;
  readonly #rows: Row<Span>[] = [];
  /** The bytes that the rows bring, by their start. Empty parts have no entry. */
  readonly #tail = new Map<number, Uint8Array>();
  readonly #formers = new Map<string, Item | undefined>();
  readonly #uncounted: readonly TaskItem[];
  #lastOrder: ClockReading;
  #newIds = 0;
  #rowBytes = 0;
  /** The room that `admits` has given out. */
  #growth = 0;

  constructor(log: QueueLog, situation: Situation) {
    const { nonce, nowMs, clusterMs, last } = situation;
    const untilMs = Math.max(last?.untilMs ?? 0, nowMs + Math.min(SPARE_MS, situation.maxMs));
    this.nonce = nonce;
    this.nowMs = nowMs;
    this.clusterMs = clusterMs;
    this.ledger = log.ledger;
    this.segment = { name: '', untilMs, tailBytes: 0, weight: 0, uses: 0 };
    this.situation = situation;
    this.isImporting = last?.isImporting ?? false;
    this.convertedMs = last?.convertedMs ?? 0;
    this.tally = extended(last?.tally ?? NO_TALLY, nowMs, log.lapsed);
    this.#log = log;
    this.#lastOrder = last?.lastOrder ?? { ms: 0, logical: 0 };
    this.ledger.index.advance(nowMs);
    this.#uncounted = [...this.ledger.uncounted.values()];
    log.begin(this);
  }

  /** About the size of the segment so far, without its header. */
  get bytes(): number {
    return this.#rowBytes + this.segment.tailBytes;
  }

  get ids(): Iterable<string> {
    return this.#formers.keys();
  }

  /** Says why no task may be leased. The log may lack a lease that was granted before most voters restarted. */
  get block(): JobOutcome | undefined {
    const blockedMs = this.#closedMs;
    if (this.situation.block !== undefined || blockedMs === 0) return this.situation.block;
    return { kind: 'undecided', why: leasesBlockedText(Math.ceil(blockedMs / 1000)), blockedMs };
  }

  get #closedMs(): number {
    const { last, eraMs } = this.situation;
    return last === undefined || last.closedAtMs < eraMs ? 0 : Math.max(0, last.closedUntilMs - this.nowMs);
  }

  /** Makes the draft a segment, even if it has no rows. That fixes the log time. */
  commit(purpose: SegmentPurpose = 'work'): void {
    if (this.purpose === undefined || isBefore(purpose, this.purpose)) this.purpose = purpose;
  }

  /** Whether the queue may grow by these bytes. */
  hasRoomFor(bytes: number, purpose: 'new' | 'result'): boolean {
    const { full, store } = this.situation;
    if (full !== undefined && !isBefore(full, purpose)) return false;
    return store.admitsBeside(this.#log.room.growthFor(this.#growth + bytes), purpose);
  }

  /** Like `hasRoomFor`, but the caller must then write the bytes. */
  admits(bytes: number, purpose: 'new' | 'result'): boolean {
    if (!this.hasRoomFor(bytes, purpose)) return false;
    this.#growth += bytes;
    this.commit(purpose);
    return true;
  }

  /** Returns what the queue knows about the id, unless its time is over. */
  get(id: string): Item | undefined {
    const item = this.ledger.get(id);
    return item && item.goneMs > this.nowMs ? item : undefined;
  }

  /** Returns the next place in the queue. */
  nextOrder(): ClockReading {
    const { ms, logical } = this.#lastOrder;
    this.#lastOrder = this.clusterMs > ms ? { ms: this.clusterMs, logical: 0 } : { ms, logical: logical + 1 };
    return this.#lastOrder;
  }

  /** Returns `undefined` if the part's segment has expired. */
  read(part: Part): Uint8Array | undefined {
    if (part.segment !== this.segment) return this.#log.read(part);
    return part.length === 0 ? NO_BYTES : this.#tail.get(part.start);
  }

  write({ id, changedMs, standing: given, data, message }: Row<Uint8Array>, purpose: SegmentPurpose = 'work'): void {
    const former = this.ledger.get(id);
    const standing = isReceipt(given) ? this.#outlastingCopies(id, given, former) : given;
    const neededMs = isReceipt(standing) ? standing.endedMs + standing.resultSeconds * 1000 : endOf(standing);
    const row = {
      id,
      changedMs,
      standing,
      data: this.#spanOf(data, former?.data, neededMs),
      message: this.#spanOf(message, former?.message, neededMs),
    };
    if (!this.#formers.has(id)) this.#formers.set(id, former);
    if (former === undefined) this.#newIds++;
    if (!isReceipt(standing) && compareReadings(standing.order, this.#lastOrder) > 0) this.#lastOrder = standing.order;
    const wantedMs = Math.min(goneMsOf(standing) + SPARE_MS, this.nowMs + this.situation.maxMs);
    this.segment.untilMs = Math.max(this.segment.untilMs, neededMs, wantedMs);
    this.commit(purpose);
    this.#rows.push(row);
    this.#rowBytes += bytesOfRow(row);
    this.ledger.apply(row, this.segment, this.nowMs);
  }

  /**
   * A receipt must still be there when an outdated copy of its task turns up. After a loss, a node may return with a stray
   * that has the task. During an upgrade, the task may still have its key.
   */
  #outlastingCopies(id: string, receipt: Receipt, former: Item | undefined): Receipt {
    const { lossMs, mayReturnMs } = this.situation;
    const mayHaveStray = former?.task !== undefined && former.task.order.ms < lossMs;
    const strayMs = mayHaveStray ? lossMs + RECENT_LOSS_MS - this.clusterMs : 0;
    const untilMs = this.nowMs + Math.max(strayMs, mayReturnMs(id));
    return untilMs > Math.max(receipt.keptUntilMs, this.nowMs) ? { ...receipt, keptUntilMs: untilMs } : receipt;
  }

  /** Bytes stay in their segment, unless that would expire before `neededMs`. */
  #spanOf(bytes: Row<Uint8Array>['data'], former: Part | undefined, neededMs: number): Row<Span>['data'] {
    if (bytes !== AS_BEFORE) return bytes && this.#append(bytes);
    const mustMove = former !== undefined && former.segment.untilMs < neededMs && this.nowMs < neededMs;
    const moved = mustMove ? this.read(former) : undefined;
    this.movedBytes += moved?.byteLength ?? 0;
    return moved ? this.#append(moved) : AS_BEFORE;
  }

  #append(bytes: Uint8Array): Span {
    const span = { start: this.segment.tailBytes, length: bytes.byteLength };
    if (span.length > 0) this.#tail.set(span.start, bytes);
    this.segment.tailBytes += span.length;
    return span;
  }

  /** Encodes the segment. It is held for as long as the longest lease. */
  finish(purpose: SegmentPurpose): { readonly header: Header; readonly value: NewValue } {
    const { nowMs, clusterMs, last, blockedMs, maxMs } = this.situation;
    const expired = this.#expired();
    const unfinished = expired.filter(({ task }) => reportedStateOf(task, nowMs) === 'expired');
    const tally = extended(this.tally, nowMs, unfinished.length);
    const untilMs = Math.max(this.segment.untilMs, Math.min(endOfTally(tally), nowMs + maxMs));
    const closedMs = Math.max(blockedMs, this.#closedMs);
    const header: Header = {
      nonce: this.nonce,
      timeMs: nowMs,
      untilMs,
      previous: this.#log.tip?.name ?? '',
      previousUntilMs: last?.untilMs ?? 0,
      first: this.#firstNeeded(),
      lastOrder: this.#lastOrder,
      closedUntilMs: closedMs > 0 ? nowMs + closedMs : 0,
      closedAtMs: closedMs > 0 ? clusterMs : 0,
      isImporting: this.isImporting,
      convertedMs: this.convertedMs,
      tally,
      expiredNow: expired.length,
      newIds: this.#newIds,
      purpose,
    };
    this.segment.untilMs = untilMs;
    const value = {
      bytes: encodeSegment(header, this.#rows, [...this.#tail.values()]),
      ttlSeconds: Math.ceil((untilMs - nowMs) / 1000),
      holdSeconds: Math.ceil(Math.max(0, this.ledger.index.leasedUntilMs - nowMs) / 1000),
      keepsHold: !this.grantsLease,
    };
    return { header, value };
  }

  undo(): void {
    for (const [id, former] of this.#formers) {
      this.ledger.replace(id, former, this.nowMs);
      this.ledger.uncounted.delete(id);
    }
    for (const item of this.#uncounted) if (item.state === 'expired') this.ledger.uncounted.set(item.id, item);
  }

  /** Returns the tasks that have expired since the last segment, even if a row has replaced them. */
  #expired(): readonly TaskItem[] {
    const { uncounted } = this.ledger;
    const replaced = this.#uncounted.filter(({ id }) => !uncounted.has(id));
    return [...replaced, ...uncounted.values()].filter(({ task }) => endOf(task) <= this.nowMs);
  }

  #firstNeeded(): string {
    for (const { name, uses } of this.#log.segments()) if (uses > 0) return name;
    return '';
  }
}

function isBefore(a: SegmentPurpose, b: SegmentPurpose): boolean {
  return PURPOSES.indexOf(a) < PURPOSES.indexOf(b);
}
