import { isProxyError } from '../transport/proxy-error.js';
import type { HttpOptions } from './http-call.js';
import { createSender, type Reply } from './sender.js';

/** The same limit as in the built-in `fetch`. */
const MAX_REDIRECTS = 20;

/** Returns as much of `fetch` as our client uses: headers are a plain object, and a body is a string or a blob. */
export function createFetch(options: HttpOptions): typeof fetch {
  const send = createSender(options);
  return async (input, { method = 'GET', headers: given, body: content, signal, redirect } = {}) => {
    const body = await bodyOf(content);
    const headers = { ...(given as Record<string, string>) };
    const fail = (cause: unknown): never => {
      throw signal?.aborted || isProxyError(cause) ? cause : new TypeError('fetch failed', { cause });
    };
    let url = new URL(String(input));
    for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
      const { origin, pathname, search, href } = url;
      const reply = await send({ origin, path: pathname + search, method, headers, body, signal }).catch(fail);
      const { location } = reply.headers;
      if (typeof location !== 'string' || !isRedirect(reply.status, method) || redirect === 'manual') {
        if (redirects === 0) return responseOf(reply);
        return Object.defineProperties(responseOf(reply), { redirected: { value: true }, url: { value: href } });
      }
      reply.source.resume();
      url = new URL(location, url);
      // The client decides whether another origin gets the token.
      if (url.origin !== origin) delete headers['authorization'];
    }
    return fail(new Error('redirect count exceeded'));
  };
}

async function bodyOf(body: RequestInit['body']): Promise<Uint8Array | string | undefined> {
  if (!body) return undefined;
  return typeof body === 'string' ? body : new Uint8Array(await (body as Blob).arrayBuffer());
}

function isRedirect(status: number, method: string): boolean {
  return status === 307 || status === 308 || (method === 'GET' && status >= 301 && status <= 303);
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
