import type { Socket } from 'node:net';
import type { Client } from 'undici';
import { formatHostPort, type HostPort } from '../../basics/address.js';
import { checkServerIdentity } from '../../client/server-identity.js';
import { platformCode } from '../../runtime/platform-code.js';
import { certificateFault, isTlsFault, isUntrusted } from '../tls/certificate-faults.js';
import { PROXY_FAILED } from './proxy-error.js';
import type { ProxyServer, ProxySetting } from './proxy-variables.js';

const SILENT = 'did not respond in time';

/** Says what a forward proxy did wrong. The message contains no credentials and no text from the network. */
export class ProxyError extends Error {
  readonly code: string = PROXY_FAILED;
}

export function malformed({ variable }: ProxySetting): ProxyError {
  const expected = 'expected http://[user:password@]host:port or https://, with special characters percent-encoded';
  return new ProxyError(`${variable} is malformed: ${expected}`);
}

/** @param cause the proxy's HTTP status, or the error of the connection to it */
export function proxyError({ variable }: ProxySetting, cause: unknown): ProxyError {
  return new ProxyError(
    `the proxy in ${variable} ${typeof cause === 'number' ? statusText(cause) : connectionFailureText(cause)}`,
  );
}

function statusText(status: number): string {
  if (status === 407) return 'wants a valid login (407); put user:password@ in its URL';
  if (status === 401) return 'rejected the login (401); check user:password@ in its URL';
  if (status === 403) return 'forbids the connection (403); it must allow CONNECT to this host and port';
  return `did not connect to the target (status ${status})`;
}

function connectionFailureText(error: unknown): string {
  const code = platformCode(error);
  if (['ETIMEDOUT', 'UND_ERR_CONNECT_TIMEOUT', 'UND_ERR_HEADERS_TIMEOUT'].includes(code)) return SILENT;
  if (['UND_ERR_SOCKET', 'ECONNRESET', 'EPIPE'].includes(code)) return 'closed the connection without a response';
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') return 'has a certificate for another name';
  if (isUntrusted(error)) return 'has an untrusted certificate; set NODE_EXTRA_CA_CERTS to the file of its CA';
  if (isTlsFault(error)) return `failed the TLS handshake: ${certificateFault(code)}`;
  if (error instanceof Error && error.name === 'HTTPParserError') return 'does not speak HTTP; check its URL';
  return `is unreachable (${code}); check its address`;
}

/** Callers have their own error classes for timeouts, so any error counts except an `AbortError`. */
function isTimeout(reason: unknown): boolean {
  return reason instanceof Error && reason.name !== 'AbortError';
}

/**
 * Opens a tunnel with one CONNECT request. undici's proxy agents don't fit: they reconnect in a tight loop if the proxy
 * hangs up, and they can't hand a tunnel to another library.
 *
 * @param signal ends the attempt, but not the open tunnel
 * @throws `ProxyError`, or the signal's reason if it isn't a timeout
 */
export async function openTunnel(setting: ProxySetting, to: HostPort, signal: AbortSignal): Promise<Socket> {
  signal.throwIfAborted();
  const { server } = setting;
  if (server === undefined) throw malformed(setting);
  // Aborting a socket's signal destroys the socket, even long after it has connected. Use a separate signal, so that
  // the caller can cancel the connection attempt but not the open tunnel.
  const opening = new AbortController();
  const abort = (): void => opening.abort();
  signal.addEventListener('abort', abort);
  const { statusCode, socket } = await connect(server, formatHostPort(to), opening.signal)
    .catch((error: unknown) => {
      if (!signal.aborted) throw proxyError(setting, error);
      throw isTimeout(signal.reason) ? new ProxyError(`the proxy in ${setting.variable} ${SILENT}`) : signal.reason;
    })
    .finally(() => signal.removeEventListener('abort', abort));
  if (statusCode >= 200 && statusCode < 300) return socket;
  socket.destroy();
  throw proxyError(setting, statusCode);
}

async function connect(
  server: ProxyServer,
  path: string,
  signal: AbortSignal,
): Promise<{ readonly statusCode: number; readonly socket: Socket }> {
  const client = await clientOfProxy(server, signal);
  try {
    const { statusCode, socket } = await client.connect({ path, headers: { ...server.headers, host: path }, signal });
    return { statusCode, socket: socket.on('error', () => undefined) as Socket };
  } finally {
    void client.destroy();
  }
}

/** Returns a client that talks to the proxy itself. The signal closes its connection. Loads undici. */
export async function clientOfProxy({ origin }: ProxyServer, signal: AbortSignal): Promise<Client> {
  const { buildConnector, Client } = await import('undici');
  signal.throwIfAborted();
  const connector = buildConnector({ signal, checkServerIdentity } as Parameters<typeof buildConnector>[0]);
  // undici would take the server name from the Host header, and expect the target's certificate from an HTTPS proxy.
  return new Client(origin, { connect: (options, done) => connector({ ...options, servername: '' }, done) });
}
