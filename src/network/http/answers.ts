import type { ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Entry } from '../../basics/entry.js';
import { budgetsOf } from '../../ports/budgets.js';
import { type Counter, counters, type Ports } from '../../ports/ports.js';
import { Turns } from '../../ports/timers.js';
import { BodyWatch } from './bodies.js';
import { onceClosed } from './connections.js';
import { type ProxyOptions, type TrustedProxies, trustedProxiesOf } from './forwarding.js';
import { clientAddress, networkOf } from './request-admission.js';

/** If one address uses more than this share of the memory budget, its responses are aborted first. */
const MAX_ADDRESS_SHARE = 1 / 2;

/** A block of memory that one or more responses are sent from. */
interface AnswerBuffer {
  readonly bytes: number;
  /** The address of the first client to read this buffer. The memory counts against that address. */
  readonly address: string;
  /** One callback per response, which aborts that response. */
  readonly readers: Set<() => void>;
}

/**
 * Tracks memory that is held only because clients haven't read their responses yet. A value that several responses
 * share is counted once. A stored value is only counted after the store releases it.
 *
 * If the total exceeds the limit, we abort the response that has been stalled the longest. So a client that doesn't
 * read never causes another client to be rejected.
 */
export class UnreadBudget {
  /**
   * Buffers that the store also holds, keyed by their underlying memory. Like the next two collections, this map is
   * bounded by the number of connections.
   */
  readonly #stored = new Map<object, AnswerBuffer>();
  /** Buffers that only responses still hold. The buffer that has gone unread the longest comes first. */
  readonly #unstored = new Set<AnswerBuffer>();
  readonly #byAddress = new Map<string, number>();
  readonly #maxBytes: number;
  #heldBytes = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** True if any response is being sent directly from the store's memory. */
  get readsStored(): boolean {
    return this.#stored.size > 0;
  }

  /** Number of addresses currently charged for memory. */
  get addresses(): number {
    return this.#byAddress.size;
  }

  /**
   * Starts tracking a response that has its own buffer. `onDisplaced` is called if other responses need the memory, and
   * must abort the response.
   */
  open(address: string, bytes: number, onDisplaced: () => void): UnreadShare {
    const buffer: AnswerBuffer = { bytes, address, readers: new Set([onDisplaced]) };
    this.#charge(buffer);
    return this.#shareOf(buffer, onDisplaced);
  }

  /**
   * Starts tracking a response that is sent from the store's `memory`. The store calls `releasedByStore` when it drops
   * that memory.
   */
  openStored(address: string, memory: ArrayBufferLike, onDisplaced: () => void): UnreadShare {
    const buffer = this.#stored.get(memory) ?? { bytes: memory.byteLength, address, readers: new Set() };
    this.#stored.set(memory, buffer);
    buffer.readers.add(onDisplaced);
    const share = this.#shareOf(buffer, onDisplaced);
    const release = (): void => {
      share.release();
      if (buffer.readers.size === 0 && this.#stored.get(memory) === buffer) this.#stored.delete(memory);
    };
    return { ...share, release };
  }

  /**
   * Called when the store drops `memory`. Only responses keep it alive from then on, so it counts against the budget.
   */
  releasedByStore(memory: ArrayBufferLike): void {
    const buffer = this.#stored.get(memory);
    if (buffer === undefined) return;
    this.#stored.delete(memory);
    this.#charge(buffer);
  }

  #shareOf(buffer: AnswerBuffer, onDisplaced: () => void): UnreadShare {
    return {
      progressed: () => {
        if (this.#unstored.delete(buffer)) this.#unstored.add(buffer);
      },
      release: () => {
        buffer.readers.delete(onDisplaced);
        if (buffer.readers.size === 0) this.#discharge(buffer);
      },
    };
  }

  #charge(buffer: AnswerBuffer): void {
    this.#unstored.add(buffer);
    this.#count(buffer.address, buffer.bytes);
    while (this.#heldBytes > this.#maxBytes) {
      const displaced = this.#oldestUnread() ?? buffer;
      this.#discharge(displaced);
      for (const end of displaced.readers) end();
    }
  }

  /** Picks the buffer to free next, preferring addresses that are over their share. */
  #oldestUnread(): AnswerBuffer | undefined {
    const most = this.#maxBytes * MAX_ADDRESS_SHARE;
    for (const buffer of this.#unstored) if ((this.#byAddress.get(buffer.address) ?? 0) > most) return buffer;
    const [first] = this.#unstored;
    return first;
  }

  #discharge(buffer: AnswerBuffer): void {
    if (this.#unstored.delete(buffer)) this.#count(buffer.address, -buffer.bytes);
  }

  #count(address: string, bytes: number): void {
    this.#heldBytes += bytes;
    const ofAddress = (this.#byAddress.get(address) ?? 0) + bytes;
    if (ofAddress === 0) this.#byAddress.delete(address);
    else this.#byAddress.set(address, ofAddress);
  }
}

export interface UnreadShare {
  /** Reports that the client has read more. */
  readonly progressed: () => void;
  /** Reports that the response was fully read, or that the client disconnected. */
  readonly release: () => void;
}

/**
 * How long a client may go without reading any of its response, in milliseconds. Detection can take up to 24 s longer.
 * This is longer than the timeout for request bodies, because on a fast link the kernel only reports progress every
 * megabyte or two.
 */
export const MAX_UNREAD_MS = 120_000;

/** Clients and peers have separate budgets, so stalled clients can't cause a response to a peer to be aborted. */
type AnswerAudience = 'clients' | 'peers';

/** Aborts responses that clients don't read, and keeps the memory of unread responses within budget. */
export class UnreadAnswers {
  readonly #proxies: TrustedProxies;
  readonly #counters;
  readonly #watch: BodyWatch;
  readonly #budgets: Readonly<Record<AnswerAudience, UnreadBudget>>;

  constructor(ports: Pick<Ports, 'clock' | 'metrics' | 'budgets'>, options: ProxyOptions) {
    const { metrics } = ports;
    const { unread } = budgetsOf(ports);
    this.#budgets = { clients: new UnreadBudget(unread), peers: new UnreadBudget(unread) };
    this.#proxies = trustedProxiesOf(options);
    this.#watch = new BodyWatch(ports, MAX_UNREAD_MS);
    this.#counters = counters(metrics, {
      repram_answers_displaced_total: 'Longest-stalled responses aborted to free memory.',
      repram_answers_slow_total: 'Responses aborted because the client stopped reading.',
    });
    metrics.gauge('repram_answers_held_bytes', 'Bytes held only for unread responses.', () => {
      const { clients, peers } = this.#budgets;
      return clients.heldBytes + peers.heldBytes;
    });
  }

  /** Called when the store drops the value of `entry`. */
  releasedByStore(entry: Entry): void {
    if (this.#budgets.clients.readsStored) this.#budgets.clients.releasedByStore(entry.bytes.buffer);
  }

  /**
   * Counts the unread bytes of a response against the memory budget. Use this for a response that was written in a
   * single call.
   */
  count(res: ServerResponse, reader: AnswerAudience): void {
    const bytes = res.writableLength;
    if (bytes === 0 || res.destroyed) return;
    onceClosed(res, this.#open(reader, res.req.socket, this.#addressOf(res), bytes).release);
  }

  /** Writes a part of a client's stream, which counts against the budget until the client has read it. */
  write(res: ServerResponse, bytes: Buffer): void {
    if (res.req.socket.destroyed) return;
    const share = this.#open('clients', res.req.socket, this.#addressOf(res), bytes.byteLength);
    // The callback also runs if the connection closes first, but not if it is closed already.
    if (res.req.socket.destroyed) share.release();
    else res.write(bytes, share.release);
  }

  /**
   * Charges a client response to the budget and watches its progress until it is read or the client disconnects.
   * `memory` is either the store's buffer that it is sent from, or the size of its own buffer in bytes.
   */
  follow(res: ServerResponse, memory: ArrayBufferLike | number): UnreadShare {
    const { socket } = res.req;
    const share = this.#watched(socket, this.#open('clients', socket, this.#addressOf(res), memory));
    onceClosed(res, share.release);
    return share;
  }

  /** Like `follow`, for a response that was copied and written directly to the socket. */
  followWritten(socket: Socket): void {
    const share = this.#watched(socket, this.#open('clients', socket, networkOf(socket), socket.writableLength));
    // The callback runs once all earlier writes are flushed or the connection closes.
    socket.write('', share.release);
  }

  #open(reader: AnswerAudience, socket: Socket, address: string, memory: ArrayBufferLike | number): UnreadShare {
    const budget = this.#budgets[reader];
    const onDisplaced = (): void => cut(socket, this.#counters.repram_answers_displaced_total);
    return typeof memory === 'number'
      ? budget.open(address, memory, onDisplaced)
      : budget.openStored(address, memory, onDisplaced);
  }

  /** Closes the connection if the client stops reading before the share is released. */
  #watched(socket: Socket, share: UnreadShare): UnreadShare {
    const readBytes = (): number => socket.bytesWritten - socket.writableLength;
    const endWatch = this.#watch.begin(readBytes, () => cut(socket, this.#counters.repram_answers_slow_total));
    const release = (): void => {
      endWatch();
      share.release();
    };
    return { progressed: share.progressed, release };
  }

  #addressOf(res: ServerResponse): string {
    return clientAddress(res.req, this.#proxies);
  }
}

/** Closes the whole connection, because nothing can follow a half-sent response. */
function cut(socket: Socket, counter: Counter): void {
  if (socket.destroyed) return;
  counter.inc();
  socket.destroy();
}

/**
 * Values larger than this are written in parts of this size, and the client's progress is checked after each part.
 * Smaller parts would save memory but slow down fast clients: with 128 KiB parts, a third of their time is overhead.
 */
const PART_BYTES = 1024 * 1024;

/**
 * Iterates over the parts of a response body. The last part is the iterator's return value, and all others are yielded.
 */
export type BodyParts = Iterator<Uint8Array, Uint8Array, undefined> | AsyncIterator<Uint8Array, Uint8Array, undefined>;

/** Writes response bodies to clients, applying backpressure to large ones. The caller must write the headers first. */
export class AnswerWriter {
  readonly #unread: UnreadAnswers;
  readonly #turns: Turns;

  constructor(ports: Pick<Ports, 'clock'>, unread: UnreadAnswers) {
    this.#unread = unread;
    this.#turns = new Turns(ports);
  }

  /** @param isStored true if `bytes` is the store's own memory rather than a copy */
  endWithValue(res: ServerResponse, bytes: Uint8Array, isStored: boolean): void {
    // The store packs small values into shared buffers. Copy the value so that an unread response doesn't pin the whole
    // buffer.
    if (isStored && bytes.byteLength < bytes.buffer.byteLength)
      return this.endWithValue(res, new Uint8Array(bytes), false);
    const memory = isStored ? bytes.buffer : bytes.byteLength;
    if (bytes.byteLength > PART_BYTES) {
      const { progressed } = this.#unread.follow(res, memory);
      const parts = partsOf(bytes);
      return write(res, parts.next(), parts, (next) => {
        progressed();
        next();
      });
    }
    this.#endAtOnce(res, bytes, memory);
  }

  /** Writes a body that is expensive to generate. Each part is generated only after the previous one has been read. */
  endWithParts(res: ServerResponse, first: IteratorResult<Uint8Array, Uint8Array>, parts: BodyParts): void {
    const { byteLength } = first.value;
    if (first.done) return this.#endAtOnce(res, first.value, byteLength);
    const { progressed } = this.#unread.follow(res, byteLength);
    write(res, first, parts, (next) => {
      progressed();
      this.#turns.take(next);
    });
  }

  /** The kernel usually accepts the whole response at once, and then there is nothing to track. */
  #endAtOnce(res: ServerResponse, bytes: Uint8Array, memory: ArrayBufferLike | number): void {
    res.end(bytes);
    if (res.writableLength > 0) this.#unread.follow(res, memory);
  }
}

/** Writes the parts one at a time. `onRead` is called after each part is read, and must call `next` to continue. */
function write(
  res: ServerResponse,
  { value, done }: IteratorResult<Uint8Array, Uint8Array>,
  parts: BodyParts,
  onRead: (next: () => void) => void,
): void {
  if (done) return void res.end(value);
  const next = (): void => {
    if (res.destroyed) return;
    const part = parts.next();
    if (!(part instanceof Promise)) return write(res, part, parts, onRead);
    // The status has been sent, so only a broken response can tell the client that the rest is missing.
    part.then(
      (later) => write(res, later, parts, onRead),
      () => res.destroy(),
    );
  };
  res.write(value, (error) => {
    if (!error) onRead(next);
  });
}

function* partsOf(bytes: Uint8Array): Generator<Uint8Array, Uint8Array, undefined> {
  let from = 0;
  for (; from + PART_BYTES < bytes.byteLength; from += PART_BYTES) yield bytes.subarray(from, from + PART_BYTES);
  return bytes.subarray(from);
}
