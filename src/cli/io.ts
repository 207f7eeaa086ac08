import { RepramError } from '../basics/error.js';
import { printable } from '../basics/text.js';
import type { Client } from '../client/client.js';
import type { Exchange } from '../client/connection/exchange.js';
import type { ConnectOptions, Repram } from '../client/types.js';
import type { NodeConfig } from '../config/node-config.js';
import type { Contact } from '../mcp/contact.js';
import { BodyTooLong, type HttpRequest, type OpenHttpStream, readBody } from '../network/requests/http-call.js';
import { fieldLines, type TableHeader, type TableRows, tableLines } from './table.js';

/**
 * Exit codes for signals: by convention, 128 plus the signal number. SIGBREAK is Ctrl-Break on Windows, and other
 * programs can send it too.
 */
export const SIGNAL_EXIT = { SIGHUP: 129, SIGINT: 130, SIGTERM: 143, SIGBREAK: 149 } as const;
export type StopSignal = keyof typeof SIGNAL_EXIT;

export interface CliOutput {
  /** Resolves once the chunk is written, or dropped because the pipe is closed. Never rejects. */
  write(chunk: string | Uint8Array): Promise<void>;
  readonly isTty: boolean;
  /** Terminal width, or `undefined` if this is not a terminal. */
  readonly columns: number | undefined;
  /** True on a terminal that shows colours, unless `NO_COLOR` is set. */
  readonly hasColors?: boolean;
  /** True once the reader has closed the pipe (EPIPE) or a write has failed. */
  readonly isClosed: boolean;
  /** The error from a failed write, such as a full disk. A closed pipe doesn't count as a failure. */
  readonly failure?: Error | undefined;
}

export interface Input extends AsyncIterable<Uint8Array> {
  readonly isTty: boolean;
}

/** The part of a running node that the start command uses. */
export interface StoppableNode {
  readonly port: number;
  /** A client connected to this node. */
  readonly client: Repram;
  encryptedClient(secrets: readonly string[]): Repram;
  readonly contact: Contact;
  /** Resolves with the reason if the node cannot join its network. */
  readonly refused?: Promise<Error>;
  stop(): Promise<void>;
  /** Resolves when the node has stopped, for any reason. */
  readonly stopped?: Promise<void>;
  /** Number of values lost at shutdown that other nodes could have stored. Set after the node stops. */
  readonly leftBehind?: number;
}

/** All I/O that the commands use, so that tests can replace it. */
export interface CliIo {
  readonly stdout: CliOutput;
  readonly stderr: CliOutput;
  readonly stdin: Input;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly request: HttpRequest;
  readonly openStream: OpenHttpStream;
  /** Creates a client that fails over between `nodes`. */
  readonly connect: (nodes: readonly string[], options: ConnectOptions, exchange: Exchange) => Promise<Client>;
  readonly startNode: (config: NodeConfig) => Promise<StoppableNode>;
  /** Rejects if `startNode` would reject the configuration. Doesn't start a node. */
  readonly checkStart: (config: NodeConfig) => Promise<void>;
  /** Registers a handler for a signal, replacing the default action of exiting. `StopSignals` drops copies. */
  readonly onSignal: (signal: StopSignal, handler: () => void) => void;
  /** Resolves after `ms` milliseconds, or as soon as `signal` aborts. Keeps the process alive while waiting. */
  readonly pause: (ms: number, signal: AbortSignal) => Promise<void>;
  /** Exits immediately. */
  readonly exit: (code: number) => void;
}

/** Calls `handler` for each stop signal. */
export function onEachSignal(io: CliIo, handler: (signal: StopSignal) => void): void {
  for (const signal of Object.keys(SIGNAL_EXIT) as StopSignal[]) io.onSignal(signal, () => handler(signal));
}

/**
 * Returns a controller that aborts on the first signal, so that the command can stop gracefully. The abort reason is
 * the signal's exit code. A second signal exits immediately.
 */
export function endOnSignal(io: CliIo): AbortController {
  const ended = new AbortController();
  onEachSignal(io, (signal) => {
    const code = SIGNAL_EXIT[signal];
    if (ended.signal.aborted) io.exit(code);
    else ended.abort(code);
  });
  return ended;
}

/** Prints a message for the user to stderr. */
export function say(io: CliIo, line: string): Promise<void> {
  return io.stderr.write(`repram-node: ${line}\n`);
}

/** Like `say`, but only on a terminal, because cron mails everything that a job prints. */
export async function advise(io: CliIo, line: string): Promise<void> {
  if (io.stderr.isTty) await say(io, line);
}

/**
 * Reads an input to its end.
 *
 * @throws RepramError `BAD_USAGE` with the message `tooLong` if the input exceeds `maxBytes`
 */
export async function readInput(
  source: AsyncIterable<Uint8Array>,
  maxBytes: number,
  tooLong: string,
): Promise<Uint8Array> {
  try {
    return await readBody(source, maxBytes);
  } catch (error) {
    throw error instanceof BodyTooLong ? new RepramError('BAD_USAGE', tooLong) : error;
  }
}

/** How long a stopped service waits for its remaining output to be read, in milliseconds. */
const LAST_LINES_MS = 1000;

/** Returns `code`, and forces an exit shortly afterwards in case the process is blocked on unread output. */
export function endSoon(io: CliIo, code: number): number {
  setTimeout(() => io.exit(code), LAST_LINES_MS).unref();
  return code;
}

function terminalLines(output: CliOutput, header: TableHeader | undefined, rows: TableRows): string[] {
  return header === undefined ? fieldLines(output, rows) : tableLines(output, header, rows);
}

/**
 * Renders a table: aligned, with a header and coloured states on a terminal, otherwise tab-separated without a header.
 * Control characters and line breaks are escaped, because cells may contain text from the network.
 */
export function renderTable(output: CliOutput, header: TableHeader | undefined, rows: TableRows): string {
  const cells = rows.map((row) => row.map(printable));
  const lines = output.isTty ? terminalLines(output, header, cells) : cells.map((row) => row.join('\t'));
  return lines.map((line) => `${line}\n`).join('');
}

/** Receives the command's exit code. */
export type Finish = (code: number) => void;

/** A command's implementation. It gets the arguments, the flags and the `Command`, and returns the exit code. */
export type Run = (io: CliIo, ...args: never[]) => Promise<number>;

/** Creates a Commander action, which loads the implementation only if its command runs. */
export type Lazily = (load: () => Promise<Run>) => (...args: unknown[]) => Promise<void>;

export function lazyActions(io: CliIo, finish: Finish): Lazily {
  return (load) =>
    async (...args) =>
      finish(await (await load())(io, ...(args as never[])));
}
