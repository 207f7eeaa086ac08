import { Agent, fetch as undiciFetch } from 'undici';

/** Returns a complete `fetch` with these TLS options. Since Node.js 26, the built-in `fetch` rejects our dispatchers. */
export function tlsFetch(connect: { readonly ca?: string; readonly rejectUnauthorized?: boolean }): typeof fetch {
  const dispatcher = new Agent({ connect });
  return ((input: string, init?: object) => undiciFetch(input, { ...init, dispatcher })) as typeof fetch;
}
