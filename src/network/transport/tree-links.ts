import type { Socket } from 'node:net';
import type { ClientOptions, ServerOptions, WebSocket } from 'ws';
import { ownedBytes } from '../../basics/entry.js';
import { faultOf } from '../../basics/error.js';
import { budgetsOf } from '../../ports/budgets.js';
import { counters, type Log, type Ports } from '../../ports/ports.js';
import { nextTick, setImmediate } from '../../runtime/real-time.js';
import { MAX_FRAME_BYTES } from '../../tree/messages/payloads.js';
import { CBOR_SUBPROTOCOL, type ChildLink, CLOSE, type CloseCode, type LinkCodec } from '../../tree/ports.js';
import { EncodedOnce } from '../../wire/encoded-once.js';
import { framesOf } from '../envelope/websocket-frame.js';

/** Timeout for the closing handshake, in milliseconds. After that, the socket is destroyed. */
const CLOSE_TIMEOUT_MS = 1000;

/** Maximum length of the reason in a close frame (RFC 6455 section 5.5). */
const MAX_REASON_BYTES = 123;

/** WebSocket options for both sides. An oversized frame is discarded and closes the link with code 1009. */
export const WS_OPTIONS: ServerOptions & ClientOptions & { readonly closeTimeout: number } = {
  autoPong: false,
  perMessageDeflate: false,
  maxPayload: MAX_FRAME_BYTES,
  closeTimeout: CLOSE_TIMEOUT_MS,
};

/** The frames of one tick share a system call, up to this many bytes. */
const MAX_GATHERED_BYTES = 16 * 1024;

/**
 * After this many frames, a link stops reading until the next event loop turn. Node.js would read up to 2 MiB from one
 * socket in a row, and so many small frames would keep every other socket waiting for seconds.
 */
const FRAMES_PER_TURN = 256;

/**
 * Further pongs are only counted until these have been sent. A child pings as it uploads and counts the pongs, which
 * may wait behind a long download. The library's automatic pongs would end the link at 60.
 */
const MAX_UNSENT_PONGS = 1024;

const pieces = new EncodedOnce(framesOf);

/** Receives events from all of a node's links. */
export interface LinkObserver {
  readonly log: Log;
  /**
   * Called when bytes arrive. `incompleteBytes` is an upper bound on the bytes buffered for an incomplete message,
   * because it also counts control frames.
   */
  read(link: WsLink, incompleteBytes: number): void;
  /** The other end violated the protocol. */
  fault(): void;
  /** A message or event handler threw an error. */
  failed(): void;
  closed(link: WsLink): void;
}

export interface WsLinkOptions {
  /** Bytes received on the connection before the first frame. Defaults to 0. */
  readonly bytesBefore?: number;
  /** Maximum bytes that may arrive before the first message is complete. Unlimited by default. */
  readonly maxFirstBytes?: number;
  /** Counts bytes before decryption. On a slow line, one TLS record takes long enough to look like silence. */
  readonly countsRawBytes?: boolean;
  /** See `ChildLink.clientAddress`. */
  readonly clientAddress?: string | undefined;
}

/**
 * A tree link over an open WebSocket. Events start on the next event loop turn, so that the owner has time to set its
 * handlers. Messages are dropped if there is no handler, and after `terminate`. A text message on a CBOR link, or a
 * binary message on a JSON link, closes the link with code 1008.
 */
class WsLink implements ChildLink {
  readonly codec: LinkCodec;
  readonly remote: string;
  readonly clientAddress: string | undefined;
  onMessage: ((data: string | Uint8Array, arrivingMs?: number) => void) | undefined;
  onPong: (() => void) | undefined;
  onClose: ((code: number) => void) | undefined;
  readonly #observer: LinkObserver;
  readonly #ws: WebSocket;
  readonly #socket: Socket;
  readonly #options: WsLinkOptions;
  #hasReceived = false;
  #isMessageComplete = false;
  #ignoresMessages = false;
  #incompleteBytes = 0;
  /** When the incomplete message started to arrive, if there is one. */
  #arrivingSinceMs: number | undefined;
  /** Whether the latest chunk completed a message, a ping or a pong. */
  #hasFrameEnded = false;
  #framesSincePause = 0;
  readonly #pongs = { owed: 0, unsent: 0, payload: Buffer.alloc(0) };
  /** While frames are being gathered: the bytes that were queued before them. */
  #queuedBefore: number | undefined;

  /** @param socket the socket underlying `ws` */
  constructor(observer: LinkObserver, ws: WebSocket, socket: Socket, remote: string, options: WsLinkOptions) {
    this.#observer = observer;
    this.#ws = ws;
    this.#socket = socket;
    this.codec = ws.protocol === CBOR_SUBPROTOCOL ? 'cbor' : 'json';
    this.remote = remote;
    this.clientAddress = options.clientAddress;
    this.#options = options;
    this.#pauseForTurn();
    ws.on('error', () => observer.fault());
    ws.on('message', (data: Buffer, isBinary) => this.#receive(data, isBinary));
    ws.on('ping', (payload) => {
      this.#frameEnded();
      // The copy frees the chunk that the ping came in.
      this.#pongs.payload = Buffer.from(payload);
      this.#pongs.owed++;
      this.#pong();
    });
    ws.on('pong', () => {
      this.#frameEnded();
      this.#notify(() => this.onPong?.());
    });
    ws.on('close', (code) => this.#ended(code));
    // Added after the WebSocket's own listener, so that complete messages are delivered before this one runs.
    socket.on('data', this.#read);
  }

  get bytesReceived(): number {
    const { countsRawBytes, bytesBefore = 0 } = this.#options;
    return (countsRawBytes ? rawStreamOf(this.#socket) : this.#socket).bytesRead - bytesBefore;
  }

  get bytesQueued(): number {
    return this.#queuedBefore ?? this.#ws.bufferedAmount;
  }

  send(data: string | Uint8Array): void {
    if (this.#ws.readyState !== this.#ws.OPEN) return;
    this.#gather();
    // Sent as bytes, so that `bufferedAmount` counts bytes.
    if (typeof data === 'string') this.#ws.send(Buffer.from(data), { binary: false });
    else this.#ws.send(data);
    if (this.#ws.bufferedAmount - this.bytesQueued > MAX_GATHERED_BYTES) this.#flush();
  }

  #gather(): void {
    if (this.#queuedBefore !== undefined) return;
    this.#queuedBefore = this.#ws.bufferedAmount;
    this.#socket.cork();
    nextTick(this.#flush);
  }

  readonly #flush = (): void => {
    if (this.#queuedBefore === undefined) return;
    this.#queuedBefore = undefined;
    this.#socket.uncork();
  };

  sendAll(messages: readonly (string | Uint8Array)[]): void {
    if (this.#ws.readyState === this.#ws.OPEN) this.#socket.write(pieces.of(messages));
    this.#flush();
  }

  ping(): void {
    if (this.#ws.readyState === this.#ws.OPEN) this.#ws.ping();
  }

  #pong(): void {
    const pongs = this.#pongs;
    if (pongs.owed === 0 || pongs.unsent >= MAX_UNSENT_PONGS || this.#ws.readyState !== this.#ws.OPEN) return;
    pongs.owed--;
    pongs.unsent++;
    this.#ws.pong(pongs.payload, undefined, () => {
      pongs.unsent--;
      this.#pong();
    });
  }

  close(code: CloseCode, reason: string): void {
    if (this.#ws.readyState === this.#ws.OPEN) this.#ws.close(code, truncated(reason));
  }

  terminate(): void {
    this.#ignoresMessages = true;
    this.#flush();
    this.#ws.terminate();
  }

  readonly #read = (chunk: Buffer): void => {
    this.#incompleteBytes = this.#isMessageComplete ? 0 : this.#incompleteBytes + chunk.length;
    this.#isMessageComplete = false;
    if (!this.#hasFrameEnded) this.#arrivingSinceMs ??= performance.now();
    this.#hasFrameEnded = false;
    this.#observer.read(this, this.#incompleteBytes);
    const awaitsFirst = !this.#ignoresMessages && !this.#hasReceived;
    if (awaitsFirst && this.bytesReceived > (this.#options.maxFirstBytes ?? Number.POSITIVE_INFINITY)) {
      this.#refuse(CLOSE.tooBig, 'first message too long');
      this.#ws.pause();
    } else if (this.#framesSincePause >= FRAMES_PER_TURN) this.#pauseForTurn();
  };

  #pauseForTurn(): void {
    this.#framesSincePause = 0;
    this.#ws.pause();
    setImmediate(() => this.#ws.resume());
  }

  #receive(data: Buffer, isBinary: boolean): void {
    this.#hasReceived = true;
    this.#isMessageComplete = true;
    const arrivingMs = this.#arrivingSinceMs === undefined ? 0 : performance.now() - this.#arrivingSinceMs;
    this.#frameEnded();
    if (this.#ignoresMessages) return;
    if (isBinary !== (this.codec === 'cbor')) return this.#refuse(CLOSE.policy, 'wrong kind of message');
    this.#notify(() => this.onMessage?.(isBinary ? ownedBytes(data) : data.toString(), arrivingMs));
  }

  #frameEnded(): void {
    this.#arrivingSinceMs = undefined;
    this.#hasFrameEnded = true;
    this.#framesSincePause++;
  }

  /** Closes the link with a reason and ignores further messages. */
  #refuse(code: CloseCode, reason: string): void {
    this.#ignoresMessages = true;
    this.#observer.fault();
    this.close(code, reason);
  }

  #ended(code: number): void {
    this.#ignoresMessages = true;
    this.#socket.removeListener('data', this.#read);
    this.#incompleteBytes = 0;
    this.#observer.closed(this);
    this.#notify(() => this.onClose?.(code));
  }

  /** Runs a handler. An exception closes only this link instead of crashing the process. */
  #notify(handler: () => void): void {
    try {
      handler();
    } catch (error) {
      this.#observer.log.error('failed to handle a link event; closing the link', {
        remote: this.remote,
        ...faultOf(error),
      });
      this.#observer.failed();
      this.terminate();
    }
  }
}

/** Returns the TCP stream below a TLS socket. Node.js has no public way to get it, so this falls back to the socket. */
function rawStreamOf(socket: Socket): Pick<Socket, 'bytesRead'> {
  const raw = (socket as { _handle?: { _parent?: Pick<Socket, 'bytesRead'> } })._handle?._parent;
  return typeof raw?.bytesRead === 'number' ? raw : socket;
}

/** Truncates a reason to fit in a close frame. */
function truncated(reason: string): string {
  let text = reason.slice(0, MAX_REASON_BYTES);
  while (Buffer.byteLength(text) > MAX_REASON_BYTES) text = text.slice(0, -1);
  return text;
}

/**
 * Tracks a node's open tree links, both dialled and accepted, and limits the memory used by their incomplete messages.
 */
export class WsLinks {
  /** The bytes of incomplete messages on each link. Bounded by the number of accepted and dialled connections. */
  readonly #open = new Map<WsLink, number>();
  readonly #observer: LinkObserver;
  readonly #counters;
  /** Above this many bytes, the link that buffers the most is closed. */
  readonly #maxHeldBytes: number;
  #heldBytes = 0;

  constructor(ports: Pick<Ports, 'log' | 'metrics' | 'budgets'>) {
    const { log, metrics } = ports;
    this.#maxHeldBytes = budgetsOf(ports).frames;
    const faults = metrics.counter('repram_link_faults_total', 'Tree links closed because of a protocol violation.');
    const failures = metrics.counter(
      'repram_link_failures_total',
      'Tree links closed because an event handler failed.',
    );
    this.#counters = counters(metrics, {
      repram_link_overflows_total: 'Tree links closed because incomplete messages exceeded the memory limit.',
    });
    metrics.gauge('repram_links_open', 'Open tree WebSockets.', () => this.size);
    this.#observer = {
      log,
      read: (link, bytes) => this.#read(link, bytes),
      fault: () => faults.inc(),
      failed: () => failures.inc(),
      closed: (link) => this.#closed(link),
    };
  }

  get size(): number {
    return this.#open.size;
  }

  /** Bytes of incomplete messages on all links. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Creates the link over a WebSocket that has just opened. */
  open(ws: WebSocket, socket: Socket, remote: string, options: WsLinkOptions = {}): WsLink {
    const link = new WsLink(this.#observer, ws, socket, remote, options);
    this.#open.set(link, 0);
    return link;
  }

  #read(link: WsLink, incompleteBytes: number): void {
    const before = this.#open.get(link);
    if (before === undefined) return;
    this.#open.set(link, incompleteBytes);
    this.#heldBytes += incompleteBytes - before;
    if (this.#heldBytes > this.#maxHeldBytes) this.#endLargest();
  }

  #closed(link: WsLink): void {
    this.#heldBytes -= this.#open.get(link) ?? 0;
    this.#open.delete(link);
  }

  #endLargest(): void {
    let largest: WsLink | undefined;
    let most = 0;
    for (const [link, bytes] of this.#open) {
      if (bytes <= most) continue;
      largest = link;
      most = bytes;
    }
    if (largest === undefined) return;
    this.#counters.repram_link_overflows_total.inc();
    this.#closed(largest);
    largest.terminate();
  }
}
