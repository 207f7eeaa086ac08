import { setTimeout as sleep } from 'node:timers/promises';
import {
  type JSONRPCMessage,
  ProtocolErrorCode,
  parseJSONRPCMessage,
  type RequestId,
  type Transport,
} from '@modelcontextprotocol/server';
import { MAX_VALUE_BYTES } from '../../gossip/wire/limits.js';
import { withoutEmptyFields } from '../../node/mcp/placeholders.js';
import type { CliIo } from '../io.js';

/**
 * Maximum length of an input line. It has room for the largest value, even if JSON escapes every byte as six
 * characters.
 */
const MAX_LINE_BYTES = 6 * MAX_VALUE_BYTES + 1024 * 1024;

/** How long to keep answering pending calls after stdin closes, in milliseconds. The client may already be gone. */
const LAST_ANSWERS_MS = 1000;

/**
 * Reading from stdin pauses while this many requests are pending, or while their total size reaches `MAX_LINE_BYTES`.
 */
const MAX_REQUESTS = 100;

const NEWLINE = 0x0a;

/**
 * An MCP transport that exchanges JSON lines over stdin and stdout.
 *
 * We don't use the SDK's transport because it closes the session on a 10 MiB line, doesn't respond to malformed lines,
 * and doesn't notice when stdin closes.
 */
export class LineTransport implements Transport {
  onmessage?: (message: JSONRPCMessage) => void;
  onerror?: (error: Error) => void;
  onclose?: () => void;
  /** Resolves once stdin has closed and all pending calls are answered or abandoned. */
  readonly ended: Promise<void>;
  readonly #io: Pick<CliIo, 'stdin' | 'stdout'>;
  readonly #answering: Promise<unknown>;
  /** The length of each pending request, by id. Bounded by `MAX_REQUESTS`. */
  readonly #open = new Map<RequestId, number>();
  #onAnswer: () => void = () => undefined;
  #end: () => void = () => undefined;

  /** @param answering resolves when the server is ready to answer calls */
  constructor(io: Pick<CliIo, 'stdin' | 'stdout'>, answering: Promise<unknown>) {
    this.#io = io;
    this.#answering = answering;
    this.ended = new Promise((resolve) => {
      this.#end = resolve;
    });
  }

  async start(): Promise<void> {
    void this.#read().finally(this.#end);
  }

  async send(message: JSONRPCMessage): Promise<void> {
    await this.#io.stdout.write(`${JSON.stringify(message)}\n`);
    if (!('method' in message) && message.id !== undefined) this.#close(message.id);
  }

  async close(): Promise<void> {
    this.onclose?.();
  }

  async #read(): Promise<void> {
    try {
      for await (const line of linesOf(this.#io.stdin, MAX_LINE_BYTES)) {
        await this.#take(line);
        await this.#until(() => this.#hasRoom());
      }
    } catch (error) {
      this.onerror?.(error as Error);
    }
    const late = this.#answering.then(() => sleep(LAST_ANSWERS_MS));
    await Promise.race([this.#until(() => this.#open.size === 0), late]);
  }

  async #take(line: string | undefined): Promise<void> {
    if (line === undefined)
      return this.#refuse(ProtocolErrorCode.InvalidRequest, `message too large: the limit is ${MAX_LINE_BYTES} bytes`);
    if (line.trim() === '') return;
    const json = parsed(line);
    if (json === undefined) return this.#refuse(ProtocolErrorCode.ParseError, 'invalid JSON');
    const message = messageIn(json);
    if (message === undefined)
      return this.#refuse(ProtocolErrorCode.InvalidRequest, 'not a valid JSON-RPC 2.0 message', idOf(json));
    this.#follow(message, line.length);
    this.onmessage?.(message);
  }

  /** Sends an error response. `id` is omitted if it couldn't be read from the request. */
  async #refuse(code: ProtocolErrorCode, message: string, id?: RequestId): Promise<void> {
    await this.send({ jsonrpc: '2.0', ...(id !== undefined && { id }), error: { code, message } });
  }

  #follow(message: JSONRPCMessage, length: number): void {
    if (!('method' in message)) return;
    if ('id' in message) this.#open.set(message.id, length);
    // Cancelled requests get no response.
    else if (message.method === 'notifications/cancelled') this.#close(message.params?.['requestId'] as RequestId);
  }

  #close(id: RequestId): void {
    this.#open.delete(id);
    this.#onAnswer();
  }

  #hasRoom(): boolean {
    const length = [...this.#open.values()].reduce((sum, each) => sum + each, 0);
    return this.#open.size < MAX_REQUESTS && length < MAX_LINE_BYTES;
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      await new Promise<void>((resolve) => {
        this.#onAnswer = resolve;
      });
    }
  }
}

/** Parses a line of JSON, ignoring the byte order mark that PowerShell prepends. */
function parsed(line: string): unknown {
  try {
    return JSON.parse(line.replace(/^\uFEFF/, ''));
  } catch {
    return undefined;
  }
}

function messageIn(json: unknown): JSONRPCMessage | undefined {
  try {
    return parseJSONRPCMessage(withoutEmptyFields(json));
  } catch {
    return undefined;
  }
}

function idOf(json: unknown): RequestId | undefined {
  const { id } = (json ?? {}) as { id?: unknown };
  return typeof id === 'string' || Number.isInteger(id) ? (id as RequestId) : undefined;
}

/** Splits a stream into lines. A line longer than `maxBytes` is discarded and yields `undefined`. */
async function* linesOf(source: AsyncIterable<Uint8Array>, maxBytes: number): AsyncGenerator<string | undefined> {
  let parts: Uint8Array[] = [];
  let length = 0;
  const add = (part: Uint8Array): void => {
    length += part.length;
    if (length > maxBytes) parts = [];
    else parts.push(part);
  };
  for await (const chunk of source) {
    let from = 0;
    for (let at = chunk.indexOf(NEWLINE); at >= 0; at = chunk.indexOf(NEWLINE, from)) {
      add(chunk.subarray(from, at));
      yield length > maxBytes ? undefined : Buffer.concat(parts).toString();
      [parts, length, from] = [[], 0, at + 1];
    }
    add(chunk.subarray(from));
  }
  if (length > 0) yield length > maxBytes ? undefined : Buffer.concat(parts).toString();
}
