import type { Dispatcher } from 'undici';
import type { Environment } from '../transport/proxy-variables.js';

export interface HttpCall {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'POST' | 'DELETE';
  /** Scheme, host and port. */
  readonly origin: string;
  /** Sent verbatim. Normalising it would break keys such as `..`. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  readonly timeoutMs: number;
  /** The call fails if the response body is larger. */
  readonly maxBytes: number;
  readonly signal?: AbortSignal;
}

export interface HttpAnswer {
  readonly status: number;
  /** Header names are in lower case. */
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly body: Uint8Array;
}

/** A request whose response is streamed, with no size limit. */
export interface StreamCall {
  readonly origin: string;
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** Timeout for the response headers. */
  readonly timeoutMs: number;
  /** Idle timeout while reading the body. */
  readonly silenceMs: number;
  /** Aborts the call with an error, even while the body is being read. */
  readonly signal: AbortSignal;
}

export interface HttpStream {
  readonly status: number;
  /** Header names are in lower case. */
  readonly headers?: HttpAnswer['headers'];
  /** The caller must either read this to the end or break out of the loop. */
  readonly body: AsyncIterable<Uint8Array>;
}

/** Starts a streaming request. Network errors are thrown unwrapped, both here and while reading the body. */
export type OpenHttpStream = (call: StreamCall) => Promise<HttpStream>;

/** Sends an HTTP request. Network errors are thrown unwrapped. */
export type HttpRequest = (call: HttpCall) => Promise<HttpAnswer>;

export class BodyTooLong extends Error {
  constructor(maxBytes: number) {
    super(`the response is larger than ${maxBytes} bytes`);
    this.name = 'BodyTooLong';
  }
}

/** Reads a whole body. Rejects with `BodyTooLong` if it exceeds `maxBytes`. */
export async function readBody(body: AsyncIterable<Uint8Array>, maxBytes: number): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of body) {
    length += chunk.length;
    if (length > maxBytes) throw new BodyTooLong(maxBytes);
    chunks.push(chunk);
  }
  return chunks.length === 1 && chunks[0] !== undefined ? chunks[0] : Buffer.concat(chunks, length);
}

export interface HttpOptions {
  /** CA certificates to trust for `https:`, in PEM format. Defaults to the CAs built into Node.js. */
  readonly ca?: string | undefined;
  /** An environment whose `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY` apply. By default, connections are direct. */
  readonly proxyEnv?: Environment | undefined;
}

export interface AgentOptions extends Pick<HttpOptions, 'ca'> {
  readonly rejectUnauthorized?: boolean;
}

/** The code of an error that a forward proxy caused. The request never reached the node. */
export const PROXY_FAILED = 'ERR_PROXY_TUNNEL';

export function isProxyError(error: unknown): error is Error {
  return error instanceof Error && 'code' in error && error.code === PROXY_FAILED;
}

/** Timeout for connecting to each of a name's addresses. The node may be far away, so 250 ms wouldn't do. */
export const ATTEMPT_MS = 1200;

/** Loads undici, which takes longer than most commands. */
export async function createAgent(options: AgentOptions): Promise<Dispatcher> {
  return (await import('./agent.js')).createAgent(options);
}

/** Runs a call on a dispatcher. `signal` is the call's own. */
type Dispatch = <T>(signal: AbortSignal, call: (dispatcher: Dispatcher) => Promise<T>) => Promise<T>;

function dispatchOver(create: () => Promise<Dispatcher>): Dispatch {
  let dispatcher: Promise<Dispatcher> | undefined;
  return async (_, call) => {
    dispatcher ??= create();
    return call(await dispatcher);
  };
}

function dispatchWith({ ca, proxyEnv }: HttpOptions): Dispatch {
  if (proxyEnv === undefined) return dispatchOver(() => createAgent({ ca }));
  return async (signal, call) => (await import('./proxied.js')).callThroughProxy({ ca, proxyEnv }, signal, call);
}

/** Calls undici's `fetch`, because the built-in one has its own undici and, since Node.js 26, rejects our dispatchers. */
function fetchWith(dispatch: Dispatch): typeof fetch {
  return (async (input: string, init?: { readonly signal?: AbortSignal }) => {
    const undici = await import('undici');
    const signal = init?.signal ?? new AbortController().signal;
    return dispatch(signal, (dispatcher) => undici.fetch(input, { ...init, dispatcher }));
  }) as typeof fetch;
}

/** Returns a `fetch` that uses a lazily created dispatcher. */
export function fetchOver(create: () => Promise<Dispatcher>): typeof fetch {
  return fetchWith(dispatchOver(create));
}

/** Returns a `fetch` for streams. Through a proxy, it doesn't reuse connections. */
export function createFetch(options: HttpOptions): typeof fetch {
  return fetchWith(dispatchWith(options));
}

async function begin(
  dispatch: Dispatch,
  call: Dispatcher.RequestOptions,
  signal: AbortSignal,
): Promise<Required<HttpStream>> {
  const answer = await dispatch(signal, (dispatcher) => unlessAborted(dispatcher.request({ ...call, signal }), signal));
  return { status: answer.statusCode, headers: answer.headers, body: answer.body };
}

/** undici notices an abort only after the connection attempt finishes, which takes ten seconds if the host is down. */
function unlessAborted<T>(answer: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    answer.then(resolve, reject);
    const abort = (): void => reject(signal.reason as Error);
    if (signal.aborted) abort();
    else signal.addEventListener('abort', abort, { once: true });
  });
}

/** Returns a request function that uses a lazily created dispatcher. */
export function requestOver(create: () => Promise<Dispatcher>): HttpRequest {
  const dispatch = dispatchOver(create);
  return async ({ timeoutMs, maxBytes, signal, ...call }) => {
    const timeout = AbortSignal.timeout(timeoutMs);
    const answer = await begin(dispatch, call, signal === undefined ? timeout : AbortSignal.any([signal, timeout]));
    return { ...answer, body: await readBody(answer.body, maxBytes) };
  };
}

/** Sends requests over keep-alive connections, which don't keep the process alive. */
export function createHttpRequest(options: HttpOptions = {}): HttpRequest {
  let request: Promise<HttpRequest> | undefined;
  return async (call) => {
    request ??= import('./requests.js').then(({ keptRequests }) => keptRequests(options));
    return (await request)(call);
  };
}

/** Opens each stream on its own connection. Loads undici on the first call. */
export function createHttpStreams(options: HttpOptions = {}): OpenHttpStream {
  const dispatch = dispatchWith(options);
  return async ({ timeoutMs, silenceMs, signal, ...call }) => {
    const timeout = new AbortController();
    const timer = setTimeout(() => timeout.abort(new DOMException('request timed out', 'TimeoutError')), timeoutMs);
    const ended = AbortSignal.any([signal, timeout.signal]);
    return begin(dispatch, { method: 'GET', ...call, bodyTimeout: silenceMs }, ended).finally(() =>
      clearTimeout(timer),
    );
  };
}
