// A queue is a chain of segments, and its head is a register that holds the last of them. Say the head moves from S1 to
// S2:
//
// 1. Each node that stores the new head also stores it under the key of S2, and folds its rows into the `Ledger`.
// 2. A node that has missed S1 can't fold S2. It waits until repair or `Gaps` brings S1.
// 3. S2 names the first segment that is still needed, so every node drops the earlier ones.

import { BTree } from '../../basics/btree.js';
import { type Entry, NO_BYTES } from '../../basics/entry.js';
import type { ClusterClock } from '../../ports/cluster-clock.js';
import type { Store } from '../../ports/store.js';
import { Ledger, type Part, type Segment, TASK_BYTES } from './ledger.js';
import { headKeyOf, segmentNameOf } from './log-keys.js';
import { LogRoom, weightOfSegment } from './log-room.js';
import { LooseSegments, type LossHistory } from './loose-segments.js';
import { bytesAt, type DecodedSegment, decodeHeader, decodeSegment, type Header } from './segment-codec.js';

/** The rows that a node folds before it yields. A few milliseconds of work. */
const SLICE_ROWS = 2000;
/** Copies of a segment expire about this far apart. */
const EXPIRY_SLACK_MS = 2000;

/** What the logs of a node share. */
export interface LogHost extends LossHistory {
  readonly clock: ClusterClock;
  readonly store: Store;
  /** False for a cache. */
  readonly mayFold: boolean;
  /** Whether this node has had the chance to get every head. */
  readonly hasCaughtUp: boolean;
  /** Calls `tidy` in a later turn of the event loop. */
  tidySoon(log: QueueLog): void;
  /** Called for each id that a decided segment has changed or forgotten. */
  onItem(log: QueueLog, id: string): void;
  onFolded(log: QueueLog, segment: NamedSegment): void;
}

export interface NamedSegment {
  readonly name: string;
  readonly header: Header;
}

/** A segment that this node has applied to its ledger while the voters decide. */
export interface Tentative {
  readonly nonce: number;
  readonly segment: Segment;
  readonly ids: Iterable<string>;
  undo(): void;
}

/** Follows one queue's log in this node's store. */
export class QueueLog {
  readonly queue: string;
  readonly headKey: string;
  readonly room: LogRoom;
  /** The stored segments that aren't folded. */
  readonly loose: LooseSegments;
  ledger: Ledger = new Ledger();
  /** The head in this node's store. */
  head: NamedSegment | undefined;
  /** The last segment that was folded. */
  tip: NamedSegment | undefined;
  /** The unfinished tasks that have expired together with the whole log. The next segment counts them. */
  lapsed = 0;
  readonly #host: LogHost;
  readonly #chain = new BTree<string, Segment>();
  /** The folded segments that aren't in the store. */
  readonly #lacking = new Set<string>();
  /** The segments to fold next, newest first. */
  #path: string[] = [];
  /** The missing segment that stops this node from folding. */
  #wanted: string | undefined;
  #tentative: Tentative | undefined;
  /** Log time minus local time. The first is the best guess. The second is never too large, so no lease ends early. */
  #leadMs = 0;
  #safeLeadMs = Number.NEGATIVE_INFINITY;

  constructor(host: LogHost, queue: string) {
    this.#host = host;
    this.queue = queue;
    this.headKey = headKeyOf(queue);
    this.room = new LogRoom(host.store);
    this.loose = new LooseSegments(host);
  }

  /** Whether the ledger reflects the head in this node's store, and the store has all of its segments. */
  get isComplete(): boolean {
    return this.head?.name === this.tip?.name && this.#lacking.size === 0;
  }

  /** Names a segment that only another node can supply, if there is one. */
  get missing(): string | undefined {
    return this.#wanted ?? this.#lacking.values().next().value;
  }

  /** Whether `tidy` has more to fold. */
  get isFolding(): boolean {
    return this.#path.length > 0;
  }

  get isEmpty(): boolean {
    return !this.head && !this.#tentative && this.loose.size + this.#chain.size + this.lapsed === 0;
  }

  /** Returns the folded segments, oldest first. */
  segments(): Iterable<Segment> {
    return this.#chain.values();
  }

  /** The log time, as far as this node can tell without the voters. */
  get nowMs(): number {
    return this.#host.clock.nowMs() + this.#leadMs;
  }

  /**
   * Returns a log time by which no lease ends early.
   *
   * @param head as the voters have it. They never date it too early while it has a lease
   */
  safeNowMs(head: Entry | undefined, header: Header | undefined): number {
    const { clock } = this.#host;
    const nowMs = clock.nowMs();
    if (head === undefined || header === undefined) this.#safeLeadMs = clock.clusterMs() - nowMs;
    else this.#safeLeadMs = Math.max(this.#safeLeadMs, header.timeMs - Math.min(nowMs, Math.ceil(head.createdMs)));
    this.#leadMs = this.#safeLeadMs;
    return nowMs + this.#leadMs;
  }

  /** Whether this node has every earlier segment that this one needs. */
  hasAncestorsOf({ name, header }: NamedSegment): boolean {
    if (header.first === '' || hasExpired(header.previousUntilMs, header.timeMs)) return true;
    if (this.tip === undefined || this.#lacking.size > 0) return false;
    return this.tip.name === header.previous || this.tip.name >= name;
  }

  bytesOf(name: string): Uint8Array | undefined {
    const { store } = this.#host;
    return (store.get(this.headKey + name) ?? (name === this.head?.name ? store.get(this.headKey) : undefined))?.bytes;
  }

  /** Returns `undefined` if the segment has expired. */
  read(part: Part): Uint8Array | undefined {
    const bytes = part.length === 0 ? NO_BYTES : this.bytesOf(part.segment.name);
    return bytes && bytesAt(bytes, part.segment.tailBytes, part);
  }

  /** Returns the stored segments that are outside the log, but may hold tasks that it lacks. Oldest first. */
  strays(): readonly string[] {
    return this.loose
      .names()
      .filter((name) => this.#isLeftOut(name) && this.#isWorthKeeping(name))
      .sort();
  }

  /** Whether the log has dropped this segment, or has no use for it. */
  isPast(name: string): boolean {
    return name < this.#floor && !this.#isWorthKeeping(name);
  }

  begin(tentative: Tentative): void {
    this.#tentative = tentative;
  }

  /** Takes this node's undecided segment out of the ledger. */
  undo(): void {
    if (this.#tentative === undefined) return;
    this.#tentative.undo();
    this.#tentative = undefined;
    this.recount();
  }

  recount(): void {
    this.room.recount(this.isEmpty ? undefined : this.ledger);
  }

  headStored(entry: Entry): void {
    const name = segmentNameOf(entry.version);
    const header = decodeHeader(entry.bytes);
    if (header === undefined) return this.headRemoved();
    if (name === this.head?.name) return;
    this.head = { name, header };
    this.room.headBytes = entry.bytes.byteLength;
    if (!this.#host.mayFold) return;
    const segment = this.#copyOfHead(entry, name);
    const follows = this.follows(header);
    if (follows) this.room.reserveFor(header, segment.bytes.byteLength);
    // Folding comes first, because the segments that it drops may make the room for this one.
    const isFolded = follows && this.#fold(this.head, segment);
    if (this.#host.store.put(segment) === 'full' && isFolded) this.#lacking.add(name);
    if (!isFolded && (this.#wanted === undefined || this.#wanted < this.#floor)) this.#catchUp();
  }

  /** Whether the segment is the next to fold. */
  follows(header: Header): boolean {
    return this.#tentative?.nonce === header.nonce || (!this.isFolding && header.previous === (this.tip?.name ?? ''));
  }

  /** The store may reuse the head's memory at its next write. */
  #copyOfHead({ bytes, createdMs, ttlSeconds, expiresAtMs, version }: Entry, name: string): Entry {
    return { key: this.headKey + name, bytes: new Uint8Array(bytes), createdMs, ttlSeconds, expiresAtMs, version };
  }

  /** The head's own segment may not have fitted when it arrived. */
  #storeHeadAgain({ name }: NamedSegment): void {
    const entry = this.#host.store.get(this.headKey);
    if (entry !== undefined) this.#host.store.put(this.#copyOfHead(entry, name));
  }

  headRemoved(): void {
    this.head = undefined;
    this.room.headBytes = 0;
    this.undo();
    const finished = this.ledger.size === 0 ? [...this.#chain.keys()] : [];
    this.reset();
    for (const name of finished) this.loose.dismiss(name);
    this.#host.tidySoon(this);
  }

  segmentStored(name: string): void {
    if (this.#lacking.delete(name) || this.#chain.has(name)) return;
    this.loose.add(name);
    if (name !== this.#wanted) return;
    this.#wanted = undefined;
    this.#host.tidySoon(this);
  }

  segmentRemoved(name: string, why: 'expired' | 'deleted'): void {
    if (why === 'deleted' && this.#chain.has(name)) this.#lacking.add(name);
    this.loose.delete(name);
  }

  /** Folds some of what has arrived, and drops the segments that nobody needs. */
  tidy(): void {
    if (this.tip !== undefined && this.isComplete && this.loose.size === 0 && this.#host.mayFold) return;
    for (const name of this.#lacking)
      if (hasExpired(this.#chain.get(name)?.untilMs ?? 0, this.nowMs)) this.#lacking.delete(name);
    if (this.head !== undefined && this.#lacking.has(this.head.name)) this.#storeHeadAgain(this.head);
    // The segments that the head has dropped may take the room that the missing ones need.
    const isInTheWay =
      this.missing !== undefined && this.room.isScarce && (this.#chain.minKey() ?? this.#floor) < this.#floor;
    if (this.tip !== undefined && (isInTheWay || !this.#host.mayFold)) this.reset();
    this.#dropLoose();
    if (!this.isComplete && this.#host.mayFold) this.#catchUp();
    this.recount();
  }

  #dropLoose(): void {
    const isUseless = (name: string): boolean => this.#isLeftOut(name) && !this.#isWorthKeeping(name);
    for (const name of this.loose.takeDue(isUseless, this.room.isScarce)) this.#host.store.forget(this.headKey + name);
  }

  /** Forgets what was folded. The segments stay in the store. */
  reset(): void {
    this.undo();
    for (const name of this.#chain.keys()) if (this.#host.store.get(this.headKey + name)) this.loose.add(name);
    this.#chain.clear();
    this.#lacking.clear();
    this.#path = [];
    this.#wanted = undefined;
    this.#safeLeadMs = Number.NEGATIVE_INFINITY;
    this.ledger = new Ledger();
    this.tip = undefined;
    this.room.clear();
    this.recount();
  }

  /** No segment below this name is part of the log. */
  get #floor(): string {
    if (this.head !== undefined) return this.head.header.first || this.head.name;
    const deletion = this.#host.store.lastVersion(this.headKey);
    return deletion === undefined ? '' : segmentNameOf(deletion);
  }

  #isLeftOut(name: string): boolean {
    if (this.head === undefined) return this.#host.hasCaughtUp;
    return name < this.#floor || (this.isComplete && name < this.head.name);
  }

  #isWorthKeeping(name: string): boolean {
    return this.loose.mayHoldLostTasks(name, this.head?.header.isImporting === true);
  }

  #catchUp(): void {
    if (!this.isFolding) this.#findPath();
    let rows = 0;
    while (rows < SLICE_ROWS && this.isFolding) {
      const name = this.#path.pop() as string;
      const entry = this.#host.store.get(this.headKey + name);
      const decoded = entry && decodeSegment(entry.bytes);
      if (!(decoded && this.#fold({ name, header: decoded.header }, entry, decoded))) return void this.#path.splice(0);
      rows += decoded.rows.length + 1;
    }
    if (rows > 0 && this.head?.name !== this.tip?.name) this.#host.tidySoon(this);
  }

  /** Walks back from the head, to the last folded segment or to the first that is needed. */
  #findPath(): void {
    const { store, clock } = this.#host;
    const entry = store.get(this.headKey);
    const { head } = this;
    if (head === undefined || entry === undefined || head.name === this.tip?.name) return;
    const nowMs = head.header.timeMs + clock.nowMs() - entry.createdMs;
    const first = this.#floor;
    const path: string[] = [];
    if (!this.loose.has(head.name)) this.#storeHeadAgain(head);
    for (let { name } = head; name !== this.tip?.name; ) {
      const bytes = this.bytesOf(name);
      const header = bytes && decodeHeader(bytes);
      this.#wanted = header && header.previous < name ? undefined : name;
      if (header === undefined || this.#wanted !== undefined) return;
      path.push(name);
      name = header.previous;
      if (name === this.tip?.name || (name >= first && !hasExpired(header.previousUntilMs, nowMs))) continue;
      this.reset();
      break;
    }
    this.#path = path;
  }

  /** Returns false if the segment is damaged, or if this node has no room for its tasks. */
  #fold(named: NamedSegment, entry: Entry, decoded?: DecodedSegment): boolean {
    const { name, header } = named;
    const own = this.#tentative?.nonce === header.nonce ? this.#tentative : undefined;
    const folded = own ?? this.#applyRows(entry, header, decoded);
    if (folded === undefined) return false;
    const { segment, ids } = folded;
    if (own) this.lapsed = 0;
    this.#tentative = undefined;
    this.#wanted = undefined;
    segment.name = name;
    segment.weight = weightOfSegment(entry.bytes.byteLength);
    this.#chain.set(name, segment);
    this.loose.delete(name);
    this.room.add(segment, this.ledger);
    this.tip = named;
    for (const id of ids) this.#host.onItem(this, id);
    this.ledger.settle(header.timeMs, (id) => this.#host.onItem(this, id));
    this.#trim(header.first || name);
    this.recount();
    this.#host.onFolded(this, named);
    return true;
  }

  #applyRows(entry: Entry, header: Header, known?: DecodedSegment): Pick<Tentative, 'segment' | 'ids'> | undefined {
    const { store, clock } = this.#host;
    const { timeMs, untilMs, newIds } = header;
    this.undo();
    const hasRoom = newIds === 0 || this.room.isReservedFor(header) || store.hasRoomBeside(newIds * TASK_BYTES, 'copy');
    const decoded = hasRoom ? (known ?? decodeSegment(entry.bytes)) : undefined;
    if (decoded === undefined || !store.hasRoomWithReserve(this.ledger.heapGrowthOf(decoded.rows))) return undefined;
    // An earlier lead may be too large by now, because clocks drift.
    this.#safeLeadMs = timeMs - clock.nowMs();
    this.#leadMs = Math.max(this.#safeLeadMs, timeMs - Math.ceil(entry.createdMs));
    const segment = { name: '', untilMs, tailBytes: decoded.tailBytes, weight: 0, uses: 0 };
    this.ledger.index.advance(timeMs);
    for (const row of decoded.rows) this.ledger.apply(row, segment, timeMs);
    return { segment, ids: decoded.rows.map(({ id }) => id) };
  }

  #trim(first: string): void {
    for (let name = this.#chain.minKey(); name !== undefined && name < first; name = this.#chain.minKey()) {
      const segment = this.#chain.get(name) as Segment;
      if (segment.uses > 0) this.ledger.abandon(segment);
      this.#chain.delete(name);
      this.#lacking.delete(name);
      this.room.remove(segment);
      this.loose.dismiss(name);
      this.#host.store.forget(this.headKey + name);
    }
  }
}

function hasExpired(untilMs: number, nowMs: number): boolean {
  return untilMs - EXPIRY_SLACK_MS <= nowMs;
}
