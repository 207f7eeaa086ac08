import http, { type IncomingMessage } from 'node:http';
import https from 'node:https';
import { createAgent, fetchOver } from './api-client/http.js';

/** Idle connections close after this many milliseconds, which is before the node would close them. */
const IDLE_MS = 4000;

/**
 * Returns the `fetch` for a node's own client. It uses node:http, because undici is slow to load and stalls under fake
 * timers, and the built-in `fetch` may go through HTTP_PROXY. It doesn't verify the certificate, which is for the node's
 * public name.
 */
export function ownFetch(url: string): typeof fetch {
  const isTls = url.startsWith('https:');
  const options = { keepAlive: true, timeout: IDLE_MS };
  const agent = isTls ? new https.Agent({ ...options, rejectUnauthorized: false }) : new http.Agent(options);
  const fullFetch = fetchOver(() => createAgent({ rejectUnauthorized: !isTls }));
  const { origin } = new URL(url);
  return async (input, init = {}) => {
    const target = new URL(String(input));
    if (target.origin !== origin) return fullFetch(input, init);
    const answer = await send(agent, target, init);
    if (answer.statusCode !== 307 && answer.statusCode !== 308) return responseOf(answer);
    // The node has been replaced, and hasn't acted on the request. undici follows the redirect.
    answer.resume();
    return fullFetch(input, init);
  };
}

async function send(
  agent: http.Agent,
  url: URL,
  { method, headers, body, signal }: RequestInit,
): Promise<IncomingMessage> {
  const content = body && typeof body !== 'string' ? Buffer.from(await (body as Blob).arrayBuffer()) : body;
  signal?.throwIfAborted();
  return new Promise((resolve, reject) => {
    const request = http.request(url, { agent, method, headers: headers as Record<string, string> });
    let answer: IncomingMessage | undefined;
    const abort = (): void => {
      reject(signal?.reason);
      // A complete response has already given its connection back.
      if (!answer?.complete) (answer ?? request).destroy(signal?.reason);
    };
    signal?.addEventListener('abort', abort);
    request.on('close', () => signal?.removeEventListener('abort', abort));
    request.on('error', (cause) => reject(new TypeError('fetch failed', { cause })));
    request.on('response', (response) => {
      answer = response;
      resolve(response);
    });
    if (content) request.setHeader('content-length', Buffer.byteLength(content));
    request.end(content);
  });
}

function responseOf(answer: IncomingMessage): Response {
  const head = { status: answer.statusCode ?? 500, headers: answer.headers as Record<string, string> };
  if (head.status === 204 || head.status === 304) {
    answer.resume();
    return new Response(null, head);
  }
  const chunks = answer[Symbol.asyncIterator]();
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel: () => void answer.destroy(),
  });
  return new Response(body, head);
}
