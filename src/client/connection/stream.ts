import { dataIn, eventsIn, isFromNode } from '../../contract/http-api.js';
import type { InlineValue } from '../json-answers.js';
import { onAbort } from '../time.js';

/** Nodes send a heartbeat every 15 s. One is overdue after this time. */
const HEARTBEAT_DUE_MS = 40_000;

/** Runs a step that the node may hold for `waitsMs`. Aborts its signal if the step takes too long. */
export type Limit = <T>(waitsMs: number, step: (signal: AbortSignal) => Promise<T>) => Promise<T>;

/** An event from `GET /v1/watch`, in wire format. */
export interface WatchEvent extends ValueMetadata {
  readonly id: number;
  /** When the event happened, on the node's wall clock. */
  readonly at: string;
  /** `hello`, `written`, `expired`, `deleted`, `gap` or `cut-off`. Later releases may add more kinds. */
  readonly kind: string;
  /** In a `hello`, the parts of the prefix that the token may read. */
  readonly prefixes?: readonly string[];
}

/** Value metadata as it appears in events and key listings. */
export interface ValueMetadata extends InlineValue {
  readonly key: string;
  readonly size: number;
  readonly original_ttl: number;
  readonly remaining_ttl: number;
  readonly etag: string;
  readonly lock?: true;
  /** Comes with an included value. */
  readonly created_at?: string;
  /** Why a value that was asked for is left out. */
  readonly value_omitted?: string;
}

/** Parses one block of an event stream. Returns an empty array if the block has no data. */
function eventIn<T>(block: string): readonly T[] {
  const data = dataIn(block);
  return data === undefined ? [] : [JSON.parse(data) as T];
}

/** Parses a session's answer to `OPERATIONS.WATCH`. */
export function eventsOfPoll(body: Uint8Array): readonly WatchEvent[] {
  const blocks = new TextDecoder().decode(body).split('\n\n');
  return blocks.flatMap(eventIn<WatchEvent>);
}

/**
 * Yields the server-sent events from the connection that `open` makes. Returns when the node closes the stream. Throws
 * if the request is rejected, or if the connection fails or stays idle for too long.
 *
 * @param errorOf converts a rejection. It is passed in, so that the status page needn't bundle the client's errors
 */
export async function* streamEvents<T>(
  open: (signal: AbortSignal) => Promise<Response>,
  signal: AbortSignal | undefined,
  limit: Limit,
  errorOf: (response: Response, body: Uint8Array) => Error,
): AsyncGenerator<T, void, undefined> {
  const connection = new AbortController();
  const limited = <T>(waitsMs: number, task: () => Promise<T>) =>
    limit(waitsMs, (time) => {
      time.addEventListener('abort', () => connection.abort(time.reason));
      return task();
    });
  // The signal may also abort between two reads, while the consumer is busy or gone.
  const forget = onAbort(signal, () => connection.abort(signal?.reason));
  try {
    const response = await limited(0, () => open(connection.signal));
    if (response.status !== 200 || response.body === null || !isFromNode(response)) {
      const words = await limited(0, () => response.arrayBuffer());
      throw errorOf(response, new Uint8Array(words));
    }
    const reader = response.body.getReader();
    const chunks = chunksOf(() => limited(HEARTBEAT_DUE_MS, () => reader.read()));
    for await (const event of eventsIn(chunks)) yield* eventIn<T>(event);
  } finally {
    forget();
    // Also closes the connection if the consumer breaks out of its loop.
    connection.abort();
  }
}

/** Needed because response bodies aren't async iterable in every browser. */
async function* chunksOf(
  read: () => Promise<{ readonly done: boolean; readonly value?: Uint8Array | undefined }>,
): AsyncGenerator<Uint8Array, void, undefined> {
  for (let next = await read(); next.value !== undefined; next = await read()) yield next.value;
}
