import { createHttpRequest, createHttpStreams } from '../network/requests/http.js';
import type { HttpOptions } from '../network/requests/http-call.js';
import { certificatesIn, withPemAdvice } from '../network/tls/pem.js';
import { quoted, readTextFile, tryRead } from '../runtime/text.js';
import { type ClientFlags, type ClientIo, trustOf } from './client-options.js';
import { usageError } from './errors.js';

/**
 * Applies the configured CA file and `NODE_USE_ENV_PROXY` to every connection of `io`. Node.js itself applies that
 * variable only to its built-in `fetch`, which few commands use.
 */
export function trusting(io: ClientIo, flags: Pick<ClientFlags, 'caFile'>): ClientIo & HttpOptions {
  const settings = trustOf(io, flags);
  if (settings === undefined) return io;
  const { ca: file, proxyEnv } = settings;
  const options = { ca: file && readCa(`${file.name} ${quoted(file.path)}`, file.path), proxyEnv };
  return {
    ...options,
    env: io.env,
    pause: io.pause,
    request: createHttpRequest(options),
    openStream: createHttpStreams(options),
    connect: async (nodes, given, exchange) => {
      const { createFetch } = await import('../network/requests/fetch.js');
      return io.connect(nodes, { ...given, fetch: createFetch(options) }, exchange);
    },
  };
}

function readCa(place: string, path: string): string {
  const text = tryRead(path, readTextFile, place);
  if (!text.ok) throw usageError(withPemAdvice(text.detail));
  const certificates = certificatesIn(text.value, path);
  if (certificates.ok) return certificates.value.join('');
  throw usageError(`${place} contains ${certificates.detail}`);
}
