import type { Exchange } from '../../../src/client/connection/exchange.js';
import type { WebSocketClass } from '../../../src/client/types.js';
import type { Rng } from '../../../src/ports/ports.js';
import { type Accepted, SimApi } from './api.js';
import type { Machine } from './links.js';
import type { SimNode } from './node.js';
import { SimProcess } from './process.js';
import type { World } from './world.js';

/** What happens to the messages between a client and a node. */
export interface LinkFault {
  readonly direction: 'requests' | 'answers';
  /** Infinity drops the message, and all that follow on its connection. */
  readonly delayMs: () => number;
  /** The client's connection breaks, as if a proxy had failed. A request still arrives. */
  readonly resets?: boolean;
}

const apis = new WeakMap<SimNode, SimApi>();

/** Connects one client machine to the nodes. Each HTTP request and each session has its own connection. */
export class ClientLinks {
  readonly faults = new Map<Machine, LinkFault>();
  /** How many HTTP requests have got no answer, or a server error. */
  failures = 0;
  readonly #world: World;
  readonly #name: string;
  readonly #rng: Rng;
  readonly #process: SimProcess;
  readonly #open = new Set<Connection>();

  constructor(world: World, name: string, process: SimProcess = new SimProcess(world.clock, () => undefined)) {
    this.#process = process;
    this.#world = world;
    this.#name = name;
    this.#rng = world.fork(`links of ${name}`);
  }

  readonly exchange: Exchange = (url, path, request) =>
    new Promise((resolve, reject) => {
      const { signal, method, headers = {} } = request;
      signal.throwIfAborted();
      const abort = (): void => fail(signal.reason);
      const fail = (error: unknown): void => {
        this.failures++;
        signal.removeEventListener('abort', abort);
        connection.close();
        reject(error);
      };
      signal.addEventListener('abort', abort);
      const connection = this.#connect(url, fail);
      connection.open((node) => {
        this.#world.count('HTTP requests');
        this.#world.note('request', `${this.#name} ${method} ${path} ${Object.values(headers)}`, node.id);
        return this.#apiOf(node).request(path, request, (reply) => {
          this.#world.note('request', `${this.#name} ${method} ${path}: ${reply.status}`, node.id);
          connection.toClient(() => {
            if (reply.status >= 500) this.failures++;
            signal.removeEventListener('abort', abort);
            connection.close();
            resolve(reply);
          });
        });
      });
    });

  /** Breaks every open connection, as a change of network does. */
  resetAll(): void {
    for (const connection of this.#open) connection.reset();
  }

  get WebSocket(): WebSocketClass {
    const open = (url: string, socket: ClientSocket): Connection => this.#openSession(url, socket);
    return class extends ClientSocket {
      constructor(url: string) {
        super((socket) => open(url, socket));
      }
    };
  }

  #openSession(url: string, socket: ClientSocket): Connection {
    const connection = this.#connect(url, () => socket.onclose?.());
    connection.open((node) => {
      connection.toClient(() => socket.onopen?.());
      return this.#apiOf(node).openSession(({ buffer }) => {
        this.#world.count('answers in sessions');
        this.#world.note('request', `${this.#name} gets an answer in its session`, node.id);
        connection.toClient(() => socket.onmessage?.({ data: buffer }));
      }, connection.reset);
    });
    return connection;
  }

  #connect(url: string, onError: (error: Error) => void): Connection {
    const { hostname, port } = new URL(url);
    const machine = this.#world.network.machineAt({ host: hostname, port: Number(port) });
    const world = this.#world;
    const rng = this.#rng;
    const client = this.#process;
    return new Connection({ world, rng, client, machine, faults: this.faults, open: this.#open, onError });
  }

  #apiOf(node: SimNode): SimApi {
    const onError = (text: string): void => this.#world.violated('no route has an internal error', text);
    const api = apis.get(node) ?? new SimApi(node, this.#rng.next() < 0.5, onError);
    apis.set(node, api);
    return api;
  }
}

class ClientSocket {
  binaryType = '';
  onopen: (() => void) | undefined;
  onmessage: ((event: { readonly data: unknown }) => void) | undefined;
  onclose: (() => void) | undefined;
  onerror: unknown;
  readonly #connection: Connection;

  constructor(open: (socket: ClientSocket) => Connection) {
    this.#connection = open(this);
  }

  send(message: Uint8Array): void {
    this.#connection.send(Buffer.from(message));
  }

  close(): void {
    this.#connection.close();
  }
}

interface ConnectionParts {
  readonly world: World;
  readonly rng: Rng;
  readonly client: SimProcess;
  readonly machine: Machine;
  readonly faults: ReadonlyMap<Machine, LinkFault>;
  readonly open: Set<Connection>;
  readonly onError: (error: Error) => void;
}

/** Linux's first retransmission timeouts. */
const SYN_RETRY_MS = 1000;
const DATA_RETRY_MS = 200;

/** Like TCP, it keeps messages in order, and still delivers them after the client has closed its end. */
class Connection {
  readonly #parts: ConnectionParts;
  readonly #node: SimNode | undefined;
  readonly #arrivalMs = { requests: 0, answers: 0 };
  #accepted: Accepted | undefined;
  #isClosed = false;

  constructor(parts: ConnectionParts) {
    this.#parts = parts;
    parts.open.add(this);
    this.#node = parts.machine.listener as SimNode | undefined;
  }

  open(accept: (node: SimNode) => Accepted): void {
    const node = this.#node;
    if (node === undefined) return this.#retransmit('ECONNREFUSED', SYN_RETRY_MS);
    node.process.onEnd.add(this.reset);
    this.#toNode(() => {
      this.#accepted = accept(node);
    });
  }

  send(message: Buffer): void {
    this.#toNode(() => this.#accepted?.receive?.(message));
  }

  toClient(deliver: () => void): void {
    this.#carry('answers', () => this.#parts.client.input(() => this.#isClosed || deliver()));
  }

  close(): void {
    this.#isClosed = true;
    this.#parts.open.delete(this);
    this.#node?.process.onEnd.delete(this.reset);
    this.#toNode(() => this.#accepted?.close());
  }

  readonly reset = (): void => this.#fail('ECONNRESET');

  #fail(code: string): void {
    const { world, client, machine, onError } = this.#parts;
    world.after(1, () => {
      if (machine.hasPower) client.input(() => this.#isClosed || onError(Object.assign(new Error(code), { code })));
    });
  }

  #toNode(deliver: () => void): void {
    this.#carry('requests', () => {
      if (this.#node?.process.hasEnded) this.#retransmit('ECONNRESET', DATA_RETRY_MS);
      else this.#node?.process.input(deliver);
    });
  }

  /** TCP resends a segment until the machine has power again, and then gets an error. */
  #retransmit(code: string, afterMs: number): void {
    const { world, machine } = this.#parts;
    if (machine.hasPower) this.#fail(code);
    else if (!this.#isClosed) world.after(afterMs, () => this.#retransmit(code, 2 * afterMs));
  }

  #carry(direction: LinkFault['direction'], deliver: () => void): void {
    const { world, rng, machine, faults } = this.#parts;
    const fault = faults.get(machine)?.direction === direction ? faults.get(machine) : undefined;
    if (fault?.resets) this.reset();
    const atMs = Math.max(this.#arrivalMs[direction], world.elapsedMs + (fault?.delayMs() ?? 0)) + 0.1 + rng.next();
    this.#arrivalMs[direction] = atMs;
    if (Number.isFinite(atMs)) world.after(atMs - world.elapsedMs, deliver);
  }
}
