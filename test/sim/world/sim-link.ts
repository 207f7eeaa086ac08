import { formatHostPort, type HostPort } from '../../../src/basics/address.js';
import { mayDial } from '../../../src/network/transport/dialing.js';
import type { Clock } from '../../../src/ports/ports.js';
import { type ChildLink, CLOSE, type CloseCode, type DialOutcome, type LinkDialer } from '../../../src/tree/ports.js';
import type { VirtualClock } from '../../support/virtual-clock.js';
import type { Route } from './addresses.js';
import type { Machine, SimListener } from './links.js';
import type { SimProcess } from './process.js';
import {
  type PacketPorts,
  SimPackets,
  SimStream,
  type StreamEnd,
  type StreamFrame,
  SYN_RETRY_MS,
} from './sim-stream.js';

/** Timeout for the closing handshake, the same as for real links. */
const CLOSE_TIMEOUT_MS = 1000;

/** Close code for a connection that ended without a close frame (RFC 6455 section 7.1.5). */
const ABNORMAL = 1006;

interface SimLinkParts {
  readonly clock: VirtualClock;
  readonly machine: Machine;
  readonly process: SimProcess;
  /** The machine at the other end. */
  readonly peer: Machine;
}

/** Handles handshake frames until the link is open. */
interface Opening {
  /** Receives a frame, or `ended` if the connection closed. */
  on(frame: StreamFrame | 'ended'): void;
}

/** Observes the messages at both ends of every link. Must not modify anything. */
export interface LinkObserver {
  /** The process sent a message. */
  linkSaid?(link: SimLink, data: string | Uint8Array): void;
  /** The process received a message. `data` is the same object that was sent. */
  linkHeard?(link: SimLink, data: string | Uint8Array): void;
}

interface Streams {
  readonly out: SimStream;
  readonly in: SimStream;
}

interface Connected extends Streams {
  readonly far: SimLink;
  readonly observer: LinkObserver;
}

/**
 * One end of a simulated WebSocket. Its callbacks run as input to the process, so a stalled process doesn't even answer
 * pings. Kernel behaviour, such as retransmission, continues as long as the machine has power.
 */
export class SimLink implements ChildLink, StreamEnd {
  readonly codec = 'cbor';
  readonly machine: Machine;
  readonly process: SimProcess;
  readonly remote: string;
  onMessage: ((data: string | Uint8Array) => void) | undefined;
  onPong: (() => void) | undefined;
  onClose: ((code: number) => void) | undefined;
  readonly #clock: VirtualClock;
  #streams: Streams | undefined;
  #observer: LinkObserver = {};
  #far: SimLink | undefined;
  #opening: Opening | undefined;
  #state: 'opening' | 'open' | 'closing' | 'closed' = 'opening';
  #code: number = ABNORMAL;
  #hasSentClose = false;
  #hasSentFin = false;
  /** If set, incoming messages are ignored, but control frames are still handled. */
  #hasRefused = false;
  /** All incoming frames are ignored. */
  #isDeaf = false;
  #isGone = false;
  #isDark = false;

  constructor({ clock, machine, process, peer }: SimLinkParts, opening: Opening) {
    this.#clock = clock;
    this.machine = machine;
    this.process = process;
    this.remote = peer.name;
    this.#opening = opening;
    process.onEnd.add(this.#processEnded);
  }

  get bytesReceived(): number {
    return this.#streams?.in.read ?? 0;
  }

  get bytesQueued(): number {
    return this.#streams?.out.queued ?? 0;
  }

  get isGone(): boolean {
    return this.#isGone;
  }

  get isDark(): boolean {
    return this.#isDark;
  }

  /** The other end, once connected. */
  get far(): SimLink | undefined {
    return this.#far;
  }

  /** True if the process considers the link open: it hasn't closed the link or seen it close. */
  get isOpen(): boolean {
    return this.#state === 'open' && !this.#isDeaf;
  }

  /** Called when the TCP connection is established. */
  connected({ far, observer, ...streams }: Connected): void {
    this.#streams = streams;
    this.#far = far;
    this.#observer = observer;
  }

  /** Writes a raw frame, such as a step of the handshake. */
  say(frame: StreamFrame): void {
    if (!this.#isGone) this.#streams?.out.write(frame);
  }

  /**
   * Completes the handshake. Reading is held back until the next step, so that the link's owner can set its handlers.
   */
  opened(): void {
    this.#opening = undefined;
    this.#state = 'open';
    this.#streams?.in.hold();
    this.#clock.setTimer(0, () => this.process.input(() => this.#streams?.in.release()));
  }

  send(data: string | Uint8Array): void {
    if (this.#state !== 'open') return;
    this.#observer.linkSaid?.(this, data);
    this.say({ kind: 'message', data });
  }

  sendAll(messages: readonly (string | Uint8Array)[]): void {
    for (const message of messages) this.send(message);
  }

  ping(): void {
    if (this.#state === 'open') this.say({ kind: 'ping' });
  }

  close(code: CloseCode, _reason: string): void {
    if (this.#state === 'open') this.#sayClose(code);
  }

  terminate(): void {
    if (this.#state === 'closed') return;
    this.#drop();
    this.#clock.setTimer(0, () => this.process.input(() => this.#ended()));
  }

  received(frame: StreamFrame): void {
    if (this.#isDeaf) return;
    if (frame.kind === 'fin') {
      this.#drop();
      return this.#ended();
    }
    if (this.#opening !== undefined) return this.#opening.on(frame);
    switch (frame.kind) {
      case 'message':
        return this.#receivedMessage(frame.data);
      case 'ping':
        if (this.#state === 'open') this.say({ kind: 'pong' });
        return;
      case 'pong':
        return this.onPong?.();
      case 'close':
        return this.#receivedClose(frame.code);
    }
  }

  /** Closes the link and ignores everything after the oversized frame's header. */
  oversized(): void {
    if (this.#isDeaf) return;
    this.close(CLOSE.tooBig, '');
    this.#isDeaf = true;
  }

  reset(): void {
    if (this.#isGone) return;
    this.#isGone = true;
    this.process.input(() => this.#ended());
  }

  #receivedMessage(data: string | Uint8Array): void {
    if (this.#hasRefused) return;
    if (typeof data === 'string') {
      this.#hasRefused = true;
      return this.close(CLOSE.policy, '');
    }
    this.#observer.linkHeard?.(this, data);
    this.onMessage?.(Uint8Array.from(data));
  }

  #receivedClose(code: number): void {
    this.#code = code;
    if (!this.#hasSentClose) this.#sayClose(code);
    this.#sayFin();
  }

  #sayClose(code: number): void {
    this.#state = 'closing';
    this.#hasSentClose = true;
    this.say({ kind: 'close', code });
    this.#clock.setTimer(CLOSE_TIMEOUT_MS, () => this.process.timer(() => this.terminate()));
  }

  #sayFin(): void {
    if (this.#hasSentFin) return;
    this.#hasSentFin = true;
    this.say({ kind: 'fin' });
  }

  /** Closes the socket. The kernel still sends the data that it has already buffered. */
  #drop(): void {
    this.#isDeaf = true;
    if (this.#isGone) return;
    this.#isGone = true;
    if (!this.#hasSentFin) this.#streams?.out.end();
    this.#hasSentFin = true;
  }

  #ended(): void {
    if (this.#state === 'closed') return;
    this.#isDeaf = true;
    this.#state = 'closed';
    this.process.onEnd.delete(this.#processEnded);
    const opening = this.#opening;
    this.#opening = undefined;
    if (opening === undefined) this.onClose?.(this.#code);
    else opening.on('ended');
  }

  /** The kernel closes the connection, unless the machine lost power. */
  readonly #processEnded = (): void => {
    this.#isDark = !this.machine.hasPower;
    if (this.#isDark) this.#isGone = true;
    else this.#drop();
    this.#state = 'closed';
  };
}

/** Creates WebSocket links between a world's machines. */
export class SimLinks {
  readonly #ports: PacketPorts;
  readonly #packets: SimPackets;
  readonly #observer: LinkObserver;

  /** Needs its own random generator, so that links don't affect the random numbers of other components. */
  constructor(ports: PacketPorts, observer: LinkObserver = {}) {
    this.#ports = ports;
    this.#observer = observer;
    this.#packets = new SimPackets(ports);
  }

  get clock(): VirtualClock {
    return this.#ports.clock;
  }

  /** Opens a TCP connection, then sends the process's WebSocket upgrade request. */
  connect(link: SimLink, route: Route): void {
    const from = link.machine;
    const to = route.to;
    const back = (onArrival: () => void, isStill: () => boolean): void =>
      this.#packets.send({ from: to, to: from, route, bytes: 0, retryMs: SYN_RETRY_MS, isWanted: isStill, onArrival });
    this.#packets.send({
      from,
      to,
      route,
      bytes: 0,
      retryMs: SYN_RETRY_MS,
      isWanted: () => !link.isGone,
      onArrival: (path) => {
        const listener = path === 'open' ? to.listener : undefined;
        const refused = (): void => link.reset();
        if (listener === undefined) return back(refused, () => !link.isGone);
        const accepted = this.#accept(link, listener, route);
        const connected = (): void => {
          if (link.isGone) accepted.reset();
          else link.process.input(() => link.say({ kind: 'request' }));
        };
        back(connected, () => !accepted.isDark);
      },
    });
  }

  /** See `Network.route`. */
  route(from: Machine, to: HostPort): Route | undefined {
    return this.#ports.network.route(from, to);
  }

  /** The kernel accepts the connection immediately. The process answers the upgrade request when it next runs. */
  #accept(link: SimLink, listener: SimListener, route: Route): SimLink {
    const { clock } = this.#ports;
    const { process } = listener;
    const accepted: SimLink = new SimLink(
      { clock, machine: route.to, process, peer: link.machine },
      { on: (frame) => this.#answer(accepted, link, listener, frame) },
    );
    const there = new SimStream(this.#packets, link, accepted, route);
    const back = new SimStream(this.#packets, accepted, link, route);
    const observer = this.#observer;
    link.connected({ out: there, in: back, far: accepted, observer });
    accepted.connected({ out: back, in: there, far: link, observer });
    return accepted;
  }

  #answer(accepted: SimLink, link: SimLink, listener: SimListener, frame: StreamFrame | 'ended'): void {
    if (frame === 'ended' || frame.kind !== 'request') return;
    const { network, rng } = this.#ports;
    const { busy } = network.conditions(link.machine, accepted.machine);
    const { links } = listener;
    if (links === undefined || !links.mayAccept() || (busy > 0 && rng.next() < busy)) {
      return accepted.say({ kind: 'rejected' });
    }
    accepted.say({ kind: 'accepted' });
    accepted.opened();
    links.accept(accepted);
  }
}

interface SimDialerParts {
  readonly links: SimLinks;
  readonly machine: Machine;
  readonly process: SimProcess;
  /** The process's own clock. */
  readonly clock: Clock;
}

/** Opens simulated links for one process. */
export class SimDialer implements LinkDialer {
  readonly #parts: SimDialerParts;

  constructor(parts: SimDialerParts) {
    this.#parts = parts;
  }

  dial(address: HostPort, timeoutMs: number, signal: AbortSignal): Promise<DialOutcome> {
    if (signal.aborted) return Promise.resolve({ kind: 'aborted' });
    if (!mayDial(address.host) || !URL.canParse(`ws://${formatHostPort(address)}`)) {
      return Promise.resolve({ kind: 'refused' });
    }
    const route = this.#parts.links.route(this.#parts.machine, address);
    if (route === undefined) return this.#parts.clock.sleep(0).then(() => ({ kind: 'refused' }));
    return new Promise((resolve) => this.#begin(route, timeoutMs, signal, resolve));
  }

  #begin(route: Route, timeoutMs: number, signal: AbortSignal, resolve: (outcome: DialOutcome) => void): void {
    const { links, machine, process, clock } = this.#parts;
    let isOver = false;
    const end = (outcome: DialOutcome): void => {
      if (isOver) return;
      isOver = true;
      timer.cancel();
      signal.removeEventListener('abort', abort);
      if (outcome.kind !== 'open') link.terminate();
      resolve(outcome);
    };
    const on = (frame: StreamFrame | 'ended'): void => {
      if (frame === 'ended') end({ kind: 'refused' });
      else if (frame.kind !== 'accepted') end({ kind: 'rejected' });
      else {
        link.opened();
        end({ kind: 'open', link });
      }
    };
    const abort = (): void => end({ kind: 'aborted' });
    const timer = clock.setTimer(timeoutMs, () => end({ kind: 'timeout' }));
    signal.addEventListener('abort', abort, { once: true });
    const link: SimLink = new SimLink({ clock: links.clock, machine, process, peer: route.to }, { on });
    links.connect(link, route);
  }
}
