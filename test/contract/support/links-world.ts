import { createServer, type Socket } from 'node:net';
import { expect } from 'vitest';
import type { HostPort } from '../../../src/basics/address.js';
import { HttpServer } from '../../../src/network/http/http-server.js';
import { WsLinks } from '../../../src/network/transport/tree-links.js';
import { WsAcceptor, WsDialer } from '../../../src/network/transport/tree-sockets.js';
import { type Budgets, FULL_BUDGETS } from '../../../src/ports/budgets.js';
import { systemClock } from '../../../src/runtime/system-clock.js';
import type { DialOutcome, Link } from '../../../src/tree/ports.js';
import type { SimListener } from '../../sim/world/links.js';
import { Network } from '../../sim/world/network.js';
import { ProcessClock, SimProcess } from '../../sim/world/process.js';
import { SimDialer, SimLinks } from '../../sim/world/sim-link.js';
import { listening } from '../../support/listening.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';

/** The events that one end of a link has received. */
export interface LinkEvents {
  readonly messages: (string | Uint8Array)[];
  readonly closes: number[];
  pongs: number;
}

export function listenTo(link: Link): LinkEvents {
  const told: LinkEvents = { messages: [], closes: [], pongs: 0 };
  link.onMessage = (data) => void told.messages.push(data);
  link.onClose = (code) => void told.closes.push(code);
  link.onPong = () => {
    told.pongs++;
  };
  return told;
}

/** How the accepting end treats a new dial. */
type Reception = 'accepts' | 'full' | 'no links';

/** A dialling end and an accepting end, connected by real or simulated links. */
export interface LinksWorld {
  readonly address: HostPort;
  /** An address where nothing listens. */
  readonly deserted: HostPort;
  /** An address that accepts connections but never answers. */
  readonly mute: HostPort;
  /** Links that the other end has accepted, oldest first. */
  readonly accepted: Link[];
  receive(reception: Reception): void;
  /** Sets a message that the other end sends on each link immediately after accepting it. */
  greet(greeting: Uint8Array): void;
  dial(address: HostPort, timeoutMs: number, signal?: AbortSignal): Promise<DialOutcome>;
  /** Pauses or resumes reading at the other end. */
  pause(isPaused: boolean): void;
  /** Kills the process at the other end. */
  kill(): Promise<void>;
  nowMs(): number;
  passing<T>(promise: Promise<T>): Promise<T>;
  /** Lets time pass until the condition holds, and fails if it never does. */
  until(condition: () => boolean): Promise<void>;
  wait(ms: number): Promise<void>;
  close(): Promise<void>;
}

/** A world with real WebSockets that also exposes its internals to tests. */
export interface WsWorld extends LinksWorld {
  readonly server: HttpServer;
  readonly links: WsLinks;
  readonly dialer: WsDialer;
  readonly metrics: ReadableMetrics;
  readonly log: RecordingLog;
  readonly sockets: ReadonlySet<Socket>;
  /** Sets a callback that runs synchronously for each accepted link. */
  hearOf(onAccept: (link: Link) => void): void;
  /** Delays HTTP responses until the promise resolves. */
  answerAfter(promise: Promise<void>): void;
  /** Rejects further handshakes with this raw HTTP response. Pass undefined to accept them again. */
  gateSays(refusal: string | undefined): void;
}

const DESERTED: HostPort = { host: '127.0.0.1', port: 1 };

export async function wsWorld(
  budgets: Partial<Budgets> = {},
  host = '127.0.0.1',
  started = Promise.resolve(),
): Promise<WsWorld> {
  const metrics = new ReadableMetrics();
  const log = new RecordingLog();
  const links = new WsLinks({ log, metrics, budgets: { ...FULL_BUDGETS, ...budgets } });
  const accepted: Link[] = [];
  let reception: Reception = 'accepts';
  let greeting: Uint8Array | undefined;
  let heardOf = (_link: Link): void => undefined;
  let refusal: string | undefined;
  const tree = {
    started,
    get mayAccept() {
      return reception !== 'full';
    },
    accept: (link: Link) => {
      accepted.push(link);
      heardOf(link);
      if (greeting !== undefined) link.send(greeting);
    },
  };
  const acceptor = new WsAcceptor({ metrics }, links, { refusalOfUpgrade: () => refusal }, tree);
  const server = new HttpServer();
  const sockets = new Set<Socket>();
  const dialer = new WsDialer(new WsLinks({ log, metrics: new ReadableMetrics() }));
  let hasToWait: Promise<void> | undefined;
  const answer = (_req: unknown, res: { end(text: string): void }): void => {
    if (hasToWait === undefined) res.end('ok');
    else void hasToWait.then(() => res.end('ok'));
  };
  const port = await server.listen(0, host, () => ({
    request: answer,
    expectation: answer,
    unknownExpectation: answer,
    upgrade: async (req, socket, head) => {
      sockets.add(socket);
      socket.once('close', () => sockets.delete(socket));
      return reception === 'no links' ? 'unknown' : acceptor.upgrade(req, socket, head);
    },
  }));
  const mute = createServer((socket) => void socket.on('error', () => undefined).resume());
  const mutePort = await listening(mute);
  return {
    ...{ server, links, dialer, metrics, log, sockets, accepted },
    address: { host, port },
    deserted: DESERTED,
    mute: { host: '127.0.0.1', port: mutePort },
    receive: (next) => {
      reception = next;
    },
    greet: (next) => {
      greeting = next;
    },
    hearOf: (next) => {
      heardOf = next;
    },
    answerAfter: (promise) => {
      hasToWait = promise;
    },
    gateSays: (next) => {
      refusal = next;
    },
    dial: (address, timeoutMs, signal = new AbortController().signal) => dialer.dial(address, timeoutMs, signal),
    pause: (isPaused) => {
      for (const socket of sockets) {
        if (isPaused) socket.pause();
        else socket.resume();
      }
    },
    kill: async () => server.destroy(),
    nowMs: () => performance.now(),
    passing: (promise) => promise,
    // Poll often, because some conditions hold only while a message is arriving.
    until: (condition) => expect.poll(condition, { interval: 1 }).toBe(true),
    wait: (ms) => systemClock.sleep(ms),
    close: async () => {
      mute.close();
      server.destroy();
    },
  };
}

const MAX_PASSING_MS = 120_000;

export async function simLinksWorld(): Promise<LinksWorld> {
  const clock = new VirtualClock();
  const network = new Network({ clock, rng: new SeededRng(1) }, {});
  const links = new SimLinks({ clock, network, rng: new SeededRng(2) });
  const address = { host: 'peer.test', port: 8080 };
  const mute = { host: 'mute.test', port: 8080 };
  const here = network.machineAt({ host: 'here.test', port: 8080 });
  const there = network.machineAt(address);
  const process = new SimProcess(clock, () => undefined);
  const dialer = new SimDialer({ links, machine: here, process, clock: new ProcessClock(clock, here.wall, process) });
  const accepted: Link[] = [];
  let mayAccept = true;
  let greeting: Uint8Array | undefined;
  const listener: SimListener = { process: new SimProcess(clock, () => undefined), answer: () => undefined };
  const accepting: SimListener = {
    ...listener,
    links: {
      mayAccept: () => mayAccept,
      accept: (link) => {
        accepted.push(link);
        if (greeting !== undefined) link.send(greeting);
      },
    },
  };
  there.listener = accepting;
  const stalled = new SimProcess(clock, () => undefined);
  stalled.stall(MAX_PASSING_MS * 10);
  network.machineAt(mute).listener = { process: stalled, answer: () => undefined };
  return {
    ...{ address, mute, accepted },
    deserted: { host: 'nobody.test', port: 8080 },
    receive: (next) => {
      mayAccept = next !== 'full';
      there.listener = next === 'no links' ? listener : accepting;
    },
    greet: (next) => {
      greeting = next;
    },
    dial: (to, timeoutMs, signal = new AbortController().signal) => dialer.dial(to, timeoutMs, signal),
    pause: (isPaused) => (isPaused ? listener.process.stall(MAX_PASSING_MS * 10) : listener.process.resume()),
    kill: async () => {
      listener.process.end();
      there.listener = undefined;
    },
    nowMs: () => clock.monotonicMs(),
    passing: async (promise) => {
      let isOver = false;
      void promise.then(() => {
        isOver = true;
      });
      for (let ms = 0; !isOver && ms < MAX_PASSING_MS; ms += 10) await clock.run(10);
      return promise;
    },
    until: async (condition) => {
      for (let ms = 0; !condition() && ms < MAX_PASSING_MS; ms += 2) await clock.run(2);
      expect(condition()).toBe(true);
    },
    wait: (ms) => clock.run(ms),
    close: async () => undefined,
  };
}
