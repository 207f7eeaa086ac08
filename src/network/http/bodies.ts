import type { IncomingMessage } from 'node:http';
import { Node, Yallist } from 'yallist';
import { MAX_REPLICA_BYTES } from '../../basics/limits.js';
import { budgetsOf } from '../../ports/budgets.js';
import { type Clock, type Counter, counters, type Ports } from '../../ports/ports.js';
import { Ticker } from '../../ports/timers.js';
import { type ProxyOptions, type TrustedProxies, trustedProxiesOf } from './forwarding.js';
import { RETRY, type TextReply, textReply } from './replies.js';
import { clientAddress } from './request-admission.js';

/**
 * Number of chunks to collect before concatenating them. A body may arrive one byte at a time, and each chunk has far
 * more than a byte of overhead. A maximum-size body sent in full-size chunks stays below this number.
 */
const MAX_LOOSE = 256;

/** Collects the chunks of a body. */
export class Chunks {
  readonly #joined: Buffer[] = [];
  #loose: Buffer[] = [];
  #whole: Buffer | undefined;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Number of buffers held. */
  get count(): number {
    return this.#joined.length + this.#loose.length;
  }

  /**
   * Collects the body in one buffer of its final size from now on. The chunks are then freed at once, instead of
   * doubling the memory at the end. Returns false if the buffer can't be allocated.
   */
  allocate(bytes: number): boolean {
    if (this.#whole !== undefined) return true;
    try {
      this.#whole = this.#copyInto(Buffer.allocUnsafeSlow(bytes));
    } catch {
      return false;
    }
    this.#joined.length = 0;
    this.#loose.length = 0;
    return true;
  }

  add(chunk: Buffer): void {
    if (this.#whole !== undefined) {
      this.#size += chunk.copy(this.#whole, this.#size);
      return;
    }
    this.#size += chunk.length;
    this.#loose.push(chunk);
    if (this.#loose.length < MAX_LOOSE) return;
    this.#joined.push(Buffer.concat(this.#loose));
    this.#loose = [];
  }

  /** Returns the whole body. Unless `isOwned` is set, it may share memory with a larger buffer. */
  join(isOwned: boolean): Buffer {
    if (this.#whole !== undefined) return this.#whole.subarray(0, this.#size);
    const first = this.#joined[0] ?? this.#loose[0];
    if (!isOwned && first !== undefined && this.count === 1) return first;
    return this.#copyInto(Buffer.allocUnsafeSlow(this.#size));
  }

  clear(): void {
    this.#joined.length = 0;
    this.#loose.length = 0;
    this.#whole = undefined;
    this.#size = 0;
  }

  #copyInto(bytes: Buffer): Buffer {
    let offset = 0;
    for (const chunk of [...this.#joined, ...this.#loose]) offset += chunk.copy(bytes, offset);
    return bytes;
  }
}

/** The share of the budget that large bodies may use. The rest is reserved for small bodies. */
export const LARGE_BODIES_SHARE: number = 3 / 4;

/** Bodies above this size count as large. Probes, membership updates and small writes stay below it. */
export const SMALL_BODY_BYTES: number = 64 * 1024;

/**
 * Once this share of a large body has arrived, it gets room for its whole Content-Length or is rejected. Otherwise many
 * bodies would fill the budget together and be rejected when nearly complete. A header alone reserves nothing.
 */
const RESERVE_AT_SHARE = 1 / 8;

/**
 * How long a small body is protected from being displaced by newer ones, in milliseconds. Well-behaved clients finish
 * sending within this time.
 */
export const SAFE_MS = 2000;

/** The share of the budget that one address may use, unless that is too little for the largest value. */
const MAX_ADDRESS_SHARE = 1 / 2;

/**
 * Maximum number of idle addresses to keep in the usage map. They are likely to send again soon. Emptying the map after
 * every request would also create long-lived garbage (see `BodyWatch`).
 */
export const MAX_IDLE_ADDRESSES = 64;

const NO_USAGE: Readonly<Usage> = { bytes: 0, largeBytes: 0 };

interface Usage {
  bytes: number;
  /** The part of `bytes` that belongs to large bodies. */
  largeBytes: number;
}

interface IncomingBody extends Usage {
  readonly address: string;
  readonly sinceMs: number;
  readonly onDisplaced: () => void;
}

/**
 * Tracks the memory used by incoming request bodies, in total and per address. A body counts with its received
 * bytes until it reaches `RESERVE_AT_SHARE`.
 *
 * If a small body doesn't fit, we abort small bodies older than `SAFE_MS` to make room. To block small requests, an
 * attacker would have to refill the whole budget every two seconds. Large bodies are never aborted for each other,
 * because then none would finish.
 */
export class BodyBudget {
  readonly #clock: Clock;
  readonly #max: Readonly<Usage>;
  readonly #maxOfAddress: Readonly<Usage>;
  readonly #total: Usage = { bytes: 0, largeBytes: 0 };
  /** Addresses that hold bytes, plus up to `MAX_IDLE_ADDRESSES` idle ones. Bounded by the number of connections. */
  readonly #byAddress = new Map<string, Usage>();
  /**
   * Small bodies being received, oldest first. Bounded by the number of connections. See `BodyWatch` for why this is
   * not a `Set`.
   */
  readonly #small = new Yallist<IncomingBody>();

  constructor(ports: Pick<Ports, 'clock' | 'budgets'>) {
    this.#clock = ports.clock;
    const bytes = budgetsOf(ports).bodies;
    const largeBytes = Math.floor(bytes * LARGE_BODIES_SHARE);
    const largest = Math.max(Math.floor(largeBytes * MAX_ADDRESS_SHARE), MAX_REPLICA_BYTES);
    this.#max = { bytes, largeBytes };
    this.#maxOfAddress = { bytes: largest + (bytes - largeBytes) * MAX_ADDRESS_SHARE, largeBytes: largest };
  }

  /** The size of the largest body that fits if no others are being received. */
  get largestBytes(): number {
    return this.#maxOfAddress.largeBytes;
  }

  get heldBytes(): number {
    return this.#total.bytes;
  }

  /** Number of addresses currently tracked. */
  get addresses(): number {
    return this.#byAddress.size;
  }

  /**
   * Starts tracking a body. `announcedBytes` is its Content-Length, or 0 if unknown. `onDisplaced` is called if other
   * bodies need the space, and must release the share.
   */
  open(address: string, announcedBytes: number, onDisplaced: () => void): BodyShare {
    const sinceMs = this.#clock.monotonicMs();
    const node = new Node<IncomingBody>({ address, sinceMs, onDisplaced, bytes: 0, largeBytes: 0 });
    if (announcedBytes <= SMALL_BODY_BYTES) this.#small.pushNode(node);
    return {
      grow: (bytes) => this.#grow(node, bytes, Math.max(bytes, announcedBytes) > SMALL_BODY_BYTES),
      release: () => {
        this.#unlist(node);
        this.#resize(node.value, 0, false);
      },
    };
  }

  #grow(node: Node<IncomingBody>, bytes: number, isLarge: boolean): boolean {
    if (isLarge) this.#unlist(node);
    return this.#resize(node.value, bytes, isLarge) || (!isLarge && this.#displaceFor(node.value, bytes));
  }

  #unlist(node: Node<IncomingBody>): void {
    if (node.list !== undefined) this.#small.removeNode(node);
  }

  /**
   * Aborts older small bodies, oldest first, until `body` fits. If the sender's address exceeds its share of the
   * budget, only bodies from that address are aborted.
   */
  #displaceFor(body: IncomingBody, bytes: number): boolean {
    const safeSinceMs = this.#clock.monotonicMs() - SAFE_MS;
    // Read `next` in advance, because displacing a body removes it from the list.
    for (let node = this.#small.head, next = node?.next; node !== undefined; node = next, next = node?.next) {
      const other = node.value;
      if (other === body || other.sinceMs > safeSinceMs) return false;
      const canHelp = other.address === body.address || this.#hasRoomAt(body.address, bytes - body.bytes, 0);
      if (other.bytes === 0 || !canHelp) continue;
      other.onDisplaced();
      if (this.#resize(body, bytes, false)) return true;
    }
    return false;
  }

  #resize(body: IncomingBody, bytes: number, isLarge: boolean): boolean {
    const largeBytes = isLarge ? bytes : 0;
    const added = bytes - body.bytes;
    const addedLarge = largeBytes - body.largeBytes;
    if (!hasCapacity(this.#total, added, addedLarge, this.#max) || !this.#hasRoomAt(body.address, added, addedLarge))
      return false;
    const ofAddress = this.#byAddress.get(body.address) ?? { ...NO_USAGE };
    for (const usage of [this.#total, ofAddress, body]) {
      usage.bytes += added;
      usage.largeBytes += addedLarge;
    }
    if (ofAddress.bytes === 0 && this.#byAddress.size > MAX_IDLE_ADDRESSES) this.#byAddress.delete(body.address);
    else this.#byAddress.set(body.address, ofAddress);
    return true;
  }

  #hasRoomAt(address: string, added: number, addedLarge: number): boolean {
    return hasCapacity(this.#byAddress.get(address) ?? NO_USAGE, added, addedLarge, this.#maxOfAddress);
  }
}

export interface BodyShare {
  /** Grows the reservation to `bytes` in total. Returns false if there is no room. */
  readonly grow: (bytes: number) => boolean;
  readonly release: () => void;
}

function hasCapacity(usage: Readonly<Usage>, added: number, addedLarge: number, max: Readonly<Usage>): boolean {
  return usage.bytes + added <= max.bytes && usage.largeBytes + addedLarge <= max.largeBytes;
}

/** How long a body may go without progress, in milliseconds. Detection can take up to 2 s longer. */
export const MAX_STALL_MS = 10_000;

/**
 * A large body must deliver at least this many bytes every `MAX_STALL_MS`, which is 13 kbit/s. A small body only has to
 * deliver one byte.
 */
export const MIN_PROGRESS_BYTES: number = 16 * 1024;

/**
 * Number of progress checks per `MAX_STALL_MS`. We count checks instead of measuring time, so that a pause of this
 * process doesn't look like a stalled client. Data that arrived during the pause is read before the next check.
 */
const CHECKS_PER_STALL = 10;

interface WatchedBody {
  readonly size: () => number;
  readonly onStall: () => void;
  /** The size when the body last made progress. `checks` counts the checks since then. */
  lastSize: number;
  checks: number;
}

/** Detects bodies that stall, or that arrive too slowly for the memory they hold. */
export class BodyWatch {
  readonly #ticker: Ticker;
  /**
   * One entry per body being received, so bounded by the number of connections. This is not a `Set` because filling and
   * emptying a `Set` on every request leaves old hash tables behind. Those keep their entries alive until V8 runs a
   * full garbage collection.
   */
  readonly #bodies = new Yallist<WatchedBody>();

  constructor(ports: Pick<Ports, 'clock'>, maxStallMs: number = MAX_STALL_MS) {
    this.#ticker = new Ticker(ports.clock, maxStallMs / CHECKS_PER_STALL, () => this.#check());
  }

  /** Watches a body and calls `onStall` if it stalls. Returns a function that stops watching. */
  begin(size: () => number, onStall: () => void): () => void {
    const watched = new Node<WatchedBody>({ size, onStall, lastSize: 0, checks: 0 });
    this.#bodies.pushNode(watched);
    this.#ticker.start();
    return () => {
      if (watched.list !== undefined) this.#bodies.removeNode(watched);
    };
  }

  #check(): void {
    if (this.#bodies.length === 0) this.#ticker.stop();
    for (const body of [...this.#bodies]) {
      const size = body.size();
      if (size - body.lastSize >= (size > SMALL_BODY_BYTES ? MIN_PROGRESS_BYTES : 1)) {
        body.lastSize = size;
        body.checks = 0;
      } else if (body.checks++ >= CHECKS_PER_STALL) {
        body.onStall();
      }
    }
  }
}

/** Clients and peers have separate budgets, so stalled client uploads can't block gossip. */
type BodySource = 'clients' | 'peers';

/**
 * - `too-large`: the body exceeds the size limit.
 * - `encoded`: the body has a Content-Encoding. Nodes neither decode bodies nor store that header.
 * - `busy`: too many bytes are being received, in total or from this address.
 * - `slow`: the body stalled, arrived too slowly, or was displaced by other bodies.
 * - `gone`: the client closed the connection.
 */
type BodyFault = 'too-large' | 'encoded' | 'busy' | 'slow' | 'gone';

/** Returns the error response for a rejected body, or `undefined` if the client is gone. */
export function badBodyReply(reason: BodyFault, maxBytes: number): TextReply | undefined {
  switch (reason) {
    case 'too-large':
      return textReply(413, `Body too large: the limit is ${maxBytes} bytes`);
    case 'encoded':
      return textReply(415, 'Content-Encoding is not supported: send the body without it', [
        'Accept-Encoding',
        'identity',
      ]);
    case 'busy':
      return textReply(503, 'Too many concurrent uploads', RETRY);
    case 'slow':
      return textReply(408, 'Request body arrived too slowly', ['Connection', 'close']);
    case 'gone':
      return undefined;
  }
}

const NO_CODING = /^(identity)?$/i;

export type BodyResult =
  | { readonly ok: true; readonly bytes: Buffer }
  | { readonly ok: false; readonly reason: BodyFault };

/**
 * Reads request bodies, enforcing a size limit per body and a memory budget for all of them. If a body is rejected,
 * `Response` reads and discards the rest while it sends the error.
 */
export class BodyReader {
  readonly #counters;
  readonly #proxies: TrustedProxies;
  readonly #watch: BodyWatch;
  /**
   * Callbacks for clients that wait for 100 Continue before sending their body. An entry lives as long as its request.
   */
  readonly #beforeReading = new WeakMap<IncomingMessage, () => void>();
  readonly #budgets: Readonly<Record<BodySource, BodyBudget>>;

  constructor(ports: Pick<Ports, 'clock' | 'metrics' | 'budgets'>, options: ProxyOptions) {
    const { metrics } = ports;
    this.#proxies = trustedProxiesOf(options);
    this.#watch = new BodyWatch(ports);
    this.#budgets = { clients: new BodyBudget(ports), peers: new BodyBudget(ports) };
    this.#counters = counters(metrics, {
      repram_bodies_too_large_total: 'Requests rejected because the body was too large.',
      repram_bodies_busy_total: 'Requests rejected because too many bodies were being read.',
      repram_bodies_slow_total: 'Requests rejected because the body stalled or arrived too slowly.',
    });
    metrics.gauge('repram_bodies_held_bytes', 'Bytes of request bodies being read.', () => {
      const { clients, peers } = this.#budgets;
      return clients.heldBytes + peers.heldBytes;
    });
  }

  /** The size of the largest body that the budget can ever admit. Retrying a larger one is pointless. */
  get largestBytes(): number {
    return this.#budgets.clients.largestBytes;
  }

  /** Registers `callback` to run just before the body of `req` is read. It doesn't run if the body is never read. */
  beforeReading(req: IncomingMessage, callback: () => void): void {
    this.#beforeReading.set(req, callback);
  }

  /**
   * Reads the whole body. A client's body gets its own buffer. A peer's body may be a slice of a larger buffer, so the
   * caller must not keep it. Never rejects.
   */
  read(req: IncomingMessage, maxBytes: number, sender: BodySource): Promise<BodyResult> {
    if (!NO_CODING.test(req.headers['content-encoding'] ?? ''))
      return Promise.resolve({ ok: false, reason: 'encoded' });
    const announcedBytes = Number(req.headers['content-length'] ?? 0);
    if (announcedBytes > maxBytes) {
      this.#counters.repram_bodies_too_large_total.inc();
      return Promise.resolve({ ok: false, reason: 'too-large' });
    }
    this.#beforeReading.get(req)?.();
    const address = clientAddress(req, this.#proxies);
    return new Promise((resolve) => {
      const chunks = new Chunks();
      let done = false;
      const finish = (result: BodyResult): void => {
        if (done) return;
        done = true;
        endWatch();
        share.release();
        req.removeListener('data', onData);
        // The other listeners keep `chunks` alive for as long as the request, even while a rejected body is discarded.
        chunks.clear();
        resolve(result);
      };
      const refuse = (reason: BodyFault, counter: Counter): void => {
        counter.inc();
        finish({ ok: false, reason });
      };
      const onData = (chunk: Buffer): void => {
        const size = chunks.size + chunk.length;
        if (size > maxBytes) return refuse('too-large', this.#counters.repram_bodies_too_large_total);
        const reserves = announcedBytes > SMALL_BODY_BYTES && size >= announcedBytes * RESERVE_AT_SHARE;
        const fits = reserves ? share.grow(announcedBytes) && chunks.allocate(announcedBytes) : share.grow(size);
        if (!fits) return refuse('busy', this.#counters.repram_bodies_busy_total);
        chunks.add(chunk);
      };
      const tooSlow = (): void => refuse('slow', this.#counters.repram_bodies_slow_total);
      const share = this.#budgets[sender].open(address, announcedBytes, tooSlow);
      const endWatch = this.#watch.begin(() => chunks.size, tooSlow);
      req.on('data', onData);
      req.once('end', () => done || finish({ ok: true, bytes: chunks.join(sender === 'clients') }));
      req.once('close', () => finish({ ok: false, reason: 'gone' }));
      req.once('error', () => finish({ ok: false, reason: 'gone' }));
    });
  }
}
