import type { CliIo, CliOutput, StoppableNode, StopSignal } from '../../../src/cli/io.js';
import { runCli } from '../../../src/cli/program.js';
import { createClient } from '../../../src/client/create-client.js';
import type { Repram } from '../../../src/client/types.js';
import type { NodeConfig } from '../../../src/config/node-config.js';
import type { HttpAnswer, HttpCall, HttpStream, StreamCall } from '../../../src/network/requests/http-call.js';
import { checkStart } from '../../../src/node/inputs.js';

/** All commands except `help`. */
export const COMMANDS: readonly string[] = [
  ...[
    'start',
    'status',
    'peers',
    'get',
    'put',
    'mcp',
    'ls',
    'du',
    'watch',
    'wait',
    'exists',
    'rm',
    'keep',
    'claim',
    'locks',
    'increment',
    'queue',
    'work',
    'export',
    'import',
    'secret',
    'bench',
    'nodes',
    'operations',
  ],
  ...['group', 'migrate', 'next', 'begin', 'merge', 'drain', 'join-token', 'join'],
  ...['healthy', 'omega', 'tls', 'completion', 'man'],
];

export interface World {
  readonly env?: Readonly<Record<string, string>>;
  readonly tty?: boolean;
  /** The width and colour support of stdout. */
  readonly screen?: Partial<Pick<CliOutput, 'columns' | 'hasColors'>>;
  readonly stdin?: string | Uint8Array;
  /** Input typed at the terminal. stdin counts as a terminal unless `stdin` is set. */
  readonly typed?: string;
  /** Closes stdout after the first write, as `| head` does. */
  readonly closesStdout?: boolean;
  readonly answer?: (call: HttpCall) => HttpAnswer | Promise<HttpAnswer>;
  readonly stream?: (call: StreamCall) => HttpStream | Promise<HttpStream>;
  /** A partial fake of the client library, for commands that fail over between nodes. */
  readonly client?: Partial<Repram>;
  readonly startNode?: (config: NodeConfig) => Promise<StoppableNode>;
}

export interface CliResult {
  readonly code: number;
  readonly stdout: string;
  readonly stdoutBytes: Uint8Array;
  readonly stderr: string;
  readonly calls: readonly HttpCall[];
  readonly streamCalls: readonly StreamCall[];
  /** The requested pauses in milliseconds. They all return immediately. */
  readonly pauses: readonly number[];
}

class Captured implements CliOutput {
  readonly chunks: Uint8Array[] = [];
  readonly columns: number = 100;
  readonly isTty: boolean;
  readonly #closes: boolean;

  constructor(isTty: boolean, closes = false) {
    this.isTty = isTty;
    this.#closes = closes;
  }

  get isClosed(): boolean {
    return this.#closes && this.chunks.length > 0;
  }

  write(chunk: string | Uint8Array): Promise<void> {
    this.chunks.push(Buffer.from(chunk));
    return Promise.resolve();
  }

  bytes(): Uint8Array {
    return Buffer.concat(this.chunks);
  }
}

/** A response with the version header that identifies a node. */
export function answer(
  status: number,
  body: string | Uint8Array = '',
  headers: HttpAnswer['headers'] = {},
): HttpAnswer {
  return { status, headers: { 'x-repram-node': '1.0.0', ...headers }, body: Buffer.from(body) };
}

export function jsonAnswer(body: unknown): HttpAnswer {
  return answer(200, JSON.stringify(body));
}

/** The response to a request that started an operation. */
export const accepted = (body: unknown): HttpAnswer => answer(202, JSON.stringify(body));

/**
 * Scripts responses by "METHOD path" or "origin METHOD path". Returns each list in order, then repeats its last entry.
 */
export function script(answers: Readonly<Record<string, readonly (HttpAnswer | (() => Promise<never>))[]>>) {
  const asked = new Map<string, number>();
  return async ({ method, origin, path }: HttpCall): Promise<HttpAnswer> => {
    const name = [`${origin} ${method} ${path}`, `${method} ${path}`].find((key) => key in answers) ?? '';
    const next = asked.get(name) ?? 0;
    asked.set(name, next + 1);
    const found = answers[name]?.[next] ?? answers[name]?.at(-1);
    if (found === undefined) return answer(404, 'Not found');
    return typeof found === 'function' ? found() : found;
  };
}

/** Simulates a connection that fails with this error code. */
export const failing = (code: string) => (): Promise<never> =>
  Promise.reject(Object.assign(new Error(`connect ${code}`), { code }));

/** In-memory fakes for all CLI I/O. Records the calls. */
export class FakeWorld {
  readonly stdout: Captured;
  readonly stderr: Captured;
  readonly calls: HttpCall[] = [];
  readonly streamCalls: StreamCall[] = [];
  readonly pauses: number[] = [];
  readonly exits: number[] = [];
  /** The node lists passed to `connect`. */
  readonly connections: (readonly string[])[] = [];
  readonly #handlers = new Map<StopSignal, () => void>();
  readonly #world: World;

  constructor(world: World = {}) {
    this.#world = world;
    this.stdout = Object.assign(new Captured(world.tty ?? false, world.closesStdout), world.screen);
    this.stderr = new Captured(world.tty ?? false);
  }

  signal(name: StopSignal): void {
    this.#handlers.get(name)?.();
  }

  async run(...args: string[]): Promise<CliResult> {
    const code = await runCli(args, this.#io());
    const stdoutBytes = this.stdout.bytes();
    const stderr = Buffer.from(this.stderr.bytes()).toString();
    return {
      code,
      stdout: Buffer.from(stdoutBytes).toString(),
      stdoutBytes,
      stderr,
      calls: this.calls,
      streamCalls: this.streamCalls,
      pauses: this.pauses,
    };
  }

  #io(): CliIo {
    const world = this.#world;
    return {
      stdout: this.stdout,
      stderr: this.stderr,
      stdin: {
        isTty: world.stdin === undefined,
        [Symbol.asyncIterator]: () => stdinOf(world.stdin ?? world.typed ?? ''),
      },
      env: world.env ?? {},
      request: async (call) => {
        this.calls.push(call);
        return (world.answer ?? (() => answer(500, 'no answer scripted')))(call);
      },
      openStream: async (call) => {
        this.streamCalls.push(call);
        return (world.stream ?? (() => Promise.reject(new Error('no stream scripted'))))(call);
      },
      connect: async (nodes, options, exchange) => {
        this.connections.push(nodes);
        return (
          world.client ?? createClient(nodes, { ...options, WebSocket: false, onWarning: () => undefined }, exchange)
        );
      },
      pause: async (ms) => void this.pauses.push(ms),
      startNode: world.startNode ?? (() => Promise.reject(new Error('no startNode scripted'))),
      checkStart,
      onSignal: (signal, handler) => void this.#handlers.set(signal, handler),
      exit: (code) => void this.exits.push(code),
    };
  }
}

async function* stdinOf(content: string | Uint8Array): AsyncGenerator<Uint8Array> {
  yield Buffer.from(content);
}

/** Runs one command line in a fresh `FakeWorld`. */
export function run(world: World, ...args: string[]): Promise<CliResult> {
  return new FakeWorld(world).run(...args);
}
