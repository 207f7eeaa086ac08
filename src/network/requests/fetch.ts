import { isProxyError } from '../transport/proxy-error.js';
import type { HttpOptions } from './http-call.js';
import { createSender, type Reply } from './sender.js';

/**
 * Returns as much of `fetch` as our client uses: headers are a plain object, and a body is a string or a blob. It returns
 * a redirect like any other response, and the client follows it.
 */
export function createFetch(options: HttpOptions): typeof fetch {
  const send = createSender(options);
  return async (input, { method = 'GET', headers: given, body: content, signal } = {}) => {
    const body = await bodyOf(content);
    const headers = { ...(given as Record<string, string>) };
    const { origin, pathname, search } = new URL(String(input));
    const fail = (cause: unknown): never => {
      throw signal?.aborted || isProxyError(cause) ? cause : new TypeError('fetch failed', { cause });
    };
    return responseOf(await send({ origin, path: pathname + search, method, headers, body, signal }).catch(fail));
  };
}

async function bodyOf(body: RequestInit['body']): Promise<Uint8Array | string | undefined> {
  if (!body) return undefined;
  return typeof body === 'string' ? body : new Uint8Array(await (body as Blob).arrayBuffer());
}

function responseOf({ status, headers, body, source }: Reply): Response {
  const head = { status, headers: headers as Record<string, string> };
  if (status === 204 || status === 205 || status === 304) {
    source.resume();
    return new Response(null, head);
  }
  const chunks = body[Symbol.asyncIterator]();
  const stream = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel: () => void source.destroy(),
  });
  return new Response(stream, head);
}
