import type { Dispatcher } from 'undici';
import {
  type AgentOptions,
  type HttpOptions,
  type HttpRequest,
  type HttpStream,
  type OpenHttpStream,
  readBody,
} from './http-call.js';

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
