import { setTimeout as sleep } from 'node:timers/promises';
import {
  type JSONRPCMessage,
  ProtocolErrorCode,
  parseJSONRPCMessage,
  type RequestId,
  type Transport,
} from '@modelcontextprotocol/server';
import { orElse } from '../../basics/error.js';
import { resolvable } from '../../basics/promises.js';
import { withoutEmptyFields } from '../../mcp/placeholders.js';
import { MAX_MESSAGE_BYTES, parseMessage, TOO_MANY_VALUES } from '../../network/http/mcp-message.js';
import type { CliIo } from '../io.js';
import { inputLines } from '../values/input-lines.js';

/** How long to keep answering pending calls after stdin closes, in milliseconds. The client may already be gone. */
const LAST_ANSWERS_MS = 1000;

/**
 * Reading from stdin pauses while this many requests are pending, or while their total size reaches `MAX_MESSAGE_BYTES`.
 */
const MAX_PENDING = 2000;

/** Maximum number of running tool calls, and of messages in a batch. */
const MAX_REQUESTS = 100;

/** A JSON-RPC batch, which revision 2025-03-26 requires. Its responses are sent together. */
interface Batch {
  readonly unanswered: Set<RequestId>;
  readonly answers: JSONRPCMessage[];
}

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
  /** The length of each pending request, by id. Bounded by `MAX_PENDING` plus one batch. */
  readonly #open = new Map<RequestId, number>();
  /** The pending tool calls that the server has received. */
  readonly #running = new Set<RequestId>();
  /** The other pending tool calls, oldest first. They wait here so that we can keep reading pings and cancellations. */
  readonly #queued = new Map<RequestId, JSONRPCMessage>();
  /** The batch of each pending request that came in one. */
  readonly #batches = new Map<RequestId, Batch>();
  #onAnswer: () => void = () => undefined;
  readonly #end = resolvable();

  /** @param answering resolves when the server is ready to answer calls */
  constructor(io: Pick<CliIo, 'stdin' | 'stdout'>, answering: Promise<unknown>) {
    this.#io = io;
    this.#answering = answering;
    this.ended = this.#end.promise;
  }

  async start(): Promise<void> {
    void this.#read().finally(this.#end.resolve);
  }

  async send(message: JSONRPCMessage): Promise<void> {
    const id = 'method' in message ? undefined : message.id;
    const batch = id === undefined ? undefined : this.#batches.get(id);
    if (batch === undefined) await this.#write(message);
    else batch.answers.push(message);
    if (id !== undefined) await this.#close(id);
  }

  #write(json: unknown): Promise<void> {
    return this.#io.stdout.write(`${JSON.stringify(json)}\n`);
  }

  async close(): Promise<void> {
    this.onclose?.();
  }

  async #read(): Promise<void> {
    try {
      for await (const lines of inputLines(this.#io.stdin, MAX_MESSAGE_BYTES)) {
        for (const { bytes } of lines) {
          await this.#take(bytes);
          await this.#until(() => this.#hasRoom());
        }
      }
    } catch (error) {
      this.onerror?.(error as Error);
    }
    // Keep going while the queue moves, so that a script can pipe in many calls.
    let queued: number;
    do {
      queued = this.#queued.size;
      const late = this.#answering.then(() => sleep(LAST_ANSWERS_MS));
      await Promise.race([this.#until(() => this.#open.size === 0), late]);
    } while (this.#queued.size < queued);
    this.#queued.clear();
  }

  async #take(line: Uint8Array | undefined): Promise<void> {
    if (line === undefined)
      return this.#refuse(
        ProtocolErrorCode.InvalidRequest,
        `message too large: the limit is ${MAX_MESSAGE_BYTES} bytes`,
      );
    const parsed = parseMessage(line);
    if (parsed === 'too large') return this.#refuse(ProtocolErrorCode.InvalidRequest, TOO_MANY_VALUES);
    if (parsed === 'invalid')
      return Buffer.from(line).toString().trim() === ''
        ? undefined
        : this.#refuse(ProtocolErrorCode.ParseError, 'invalid JSON');
    const { json } = parsed;
    if (Array.isArray(json)) return this.#takeBatch(json, line.length);
    const message = messageIn(json);
    return message === undefined ? this.#write(invalid(json)) : this.#pass(message, line.length);
  }

  async #takeBatch(items: readonly unknown[], length: number): Promise<void> {
    if (items.length === 0 || items.length > MAX_REQUESTS)
      return this.#refuse(ProtocolErrorCode.InvalidRequest, `a batch must have 1 to ${MAX_REQUESTS} messages`);
    const messages = items.map(messageIn);
    const ids = messages.flatMap((message) => (message && 'method' in message && 'id' in message ? message.id : []));
    const answers = items.filter((_, index) => messages[index] === undefined).map(invalid);
    const batch = { unanswered: new Set(ids), answers };
    for (const id of ids) this.#batches.set(id, batch);
    if (ids.length === 0 && answers.length > 0) await this.#write(answers);
    for (const message of messages) if (message !== undefined) await this.#pass(message, length / items.length);
  }

  #refuse(code: ProtocolErrorCode, message: string): Promise<void> {
    return this.#write({ jsonrpc: '2.0', error: { code, message } });
  }

  async #pass(message: JSONRPCMessage, length: number): Promise<void> {
    if ('method' in message && 'id' in message) this.#open.set(message.id, length);
    if ('method' in message && 'id' in message && message.method === 'tools/call') {
      this.#queued.set(message.id, message);
      return this.#startQueued();
    }
    this.onmessage?.(message);
    // Cancelled requests get no response.
    if ('method' in message && message.method === 'notifications/cancelled')
      await this.#close(message.params?.['requestId'] as RequestId);
  }

  #startQueued(): void {
    for (const [id, message] of this.#queued) {
      if (this.#running.size >= MAX_REQUESTS) return;
      this.#queued.delete(id);
      this.#running.add(id);
      this.onmessage?.(message);
    }
  }

  async #close(id: RequestId): Promise<void> {
    this.#queued.delete(id);
    const batch = this.#batches.get(id);
    this.#batches.delete(id);
    batch?.unanswered.delete(id);
    if (batch?.unanswered.size === 0 && batch.answers.length > 0) await this.#write(batch.answers);
    this.#open.delete(id);
    this.#running.delete(id);
    this.#startQueued();
    this.#onAnswer();
  }

  #hasRoom(): boolean {
    const length = [...this.#open.values()].reduce((sum, each) => sum + each, 0);
    return this.#open.size < MAX_PENDING && length < MAX_MESSAGE_BYTES;
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition()) {
      await new Promise<void>((resolve) => {
        this.#onAnswer = resolve;
      });
    }
  }
}

function messageIn(json: unknown): JSONRPCMessage | undefined {
  return orElse(() => parseJSONRPCMessage(withoutEmptyFields(json)), undefined);
}

/** The response to an invalid message. It has no id if none could be read. */
function invalid(json: unknown): JSONRPCMessage {
  const { id } = (json ?? {}) as { id?: unknown };
  const error = { code: ProtocolErrorCode.InvalidRequest, message: 'not a valid JSON-RPC 2.0 message' };
  return { jsonrpc: '2.0', ...((typeof id === 'string' || Number.isInteger(id)) && { id: id as RequestId }), error };
}
