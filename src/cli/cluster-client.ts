import { authorization, followReplacement, headerText, reasonOf } from '../api/client/exchange.js';
import { discoverIn } from '../client/arguments.js';
import type { Client } from '../client/client.js';
import type { Exchange, HttpReply } from '../client/connection/exchange.js';
import { checkServerIdentity } from '../client/server-identity.js';
import { TimeUp } from '../client/time.js';
import type { ConnectOptions, WebSocketClass } from '../client/types.js';
import { variableText } from '../config/variables.js';
import { DISCOVER_VARIABLE } from '../contract/http-api.js';
import type { HttpOptions, HttpRequest } from '../network/requests/http-call.js';
import { isProxyError } from '../network/transport/proxy-error.js';
import {
  type ClientFlags,
  type ClientIo,
  clientTokenOf,
  givenNodes,
  MAX_TIMEOUT_MS,
  secretsOf,
  trustOf,
} from './client-options.js';
import { type CliIo, say } from './io.js';

/** Far larger than a value, or a full page of maximum-length keys. */
const MAX_BYTES = 256 * 1024 * 1024;

type ConnectFlags = Pick<ClientFlags, 'url' | 'timeout' | 'caFile' | 'consistency'> &
  Pick<ConnectOptions, 'exactTtl' | 'name'>;

export interface ClientSettings {
  /** Defaults to the secrets in the environment. */
  readonly secret?: ConnectOptions['secret'];
  /** Whether the command makes enough calls to be worth loading `ws`. */
  readonly isLasting?: boolean;
  /** Defaults to `REPRAM_DISCOVER`. */
  readonly discover?: boolean;
  /** Gets all of the client's warnings. By default, only those about unreachable nodes are printed. */
  readonly onWarning?: (text: string) => void;
}

/** Creates one client that fails over between all configured nodes. */
export async function clusterClient(
  given: ClientIo,
  flags: ConnectFlags,
  {
    secret = secretsOf(given),
    isLasting = false,
    discover = discoverIn(variableText(given.env, DISCOVER_VARIABLE)),
    onWarning,
  }: ClientSettings = {},
): Promise<Client> {
  const io: ClientIo & HttpOptions = trustOf(given, flags)
    ? (await import('./trust.js')).trusting(given, flags)
    : given;
  const urls = givenNodes(io, flags).map(({ origin, prefix }) => origin + prefix);
  const token = clientTokenOf(io);
  const WebSocket = isLasting && io.proxyEnv === undefined && (await socketsTrusting(io.ca));
  const quorum = flags.consistency && flags.consistency === 'quorum';
  const { exactTtl, name } = flags;
  const options = { timeout: flags.timeout / 1000, token, secret, WebSocket, quorum, exactTtl, name, discover };
  return io.connect(urls, { ...options, ...(onWarning && { onWarning }) }, exchangeOver(io.request, token));
}

/** Like `clusterClient`, for a command that reads. It warns if it gets the own copy of a node that is cut off. */
export async function readingClient(io: CliIo, flags: ConnectFlags, settings?: ClientSettings): Promise<Client> {
  const client = await clusterClient(io, flags, settings);
  client.onCutOff = (message) => void say(io, `warning: ${message}; see "repram-node status"`);
  return client;
}

async function socketsTrusting(ca: string | undefined): Promise<WebSocketClass> {
  const { WebSocket } = await import('ws');
  // The types of `ws` lack `closeTimeout`, and wrongly say that `checkServerIdentity` returns a boolean.
  const options: object = { closeTimeout: 1000, checkServerIdentity, ...(ca !== undefined && { ca }) };
  return class extends WebSocket {
    constructor(url: string) {
      super(url, { perMessageDeflate: false, ...options });
    }
  };
}

/** Lets the client use the commands' HTTP, which starts faster than `fetch`. The client sets the timeouts. */
function exchangeOver(request: HttpRequest, token: string | undefined): Exchange {
  return async (url, path, { body, headers: given, isAnonymous, onHeaders, ...call }) => {
    const { origin } = new URL(url);
    const headers = { ...given, ...authorization(isAnonymous ? undefined : token) };
    const content = body === undefined ? {} : { body: typeof body === 'string' ? Buffer.from(body) : body };
    let last = url + path;
    const answer = await followReplacement(
      { origin, path: last.slice(origin.length) },
      MAX_TIMEOUT_MS,
      async (place, timeoutMs) => {
        last = place.origin + place.path;
        const reply = await request({ ...call, ...place, ...content, headers, timeoutMs, maxBytes: MAX_BYTES });
        if (place.origin === origin) onHeaders?.(headersOf(reply));
        return reply;
      },
    ).catch((error: unknown) => {
      if (!call.signal.aborted) throw explained(error);
      // The client tries a node again after a `TimeUp`. That may help if the proxy was only slow.
      throw isProxyError(error) ? explained(error, TimeUp) : call.signal.reason;
    });
    return {
      status: answer.status,
      headers: headersOf(answer),
      body: new Uint8Array(answer.body),
      redirected: last !== url + path,
      url: last,
    };
  };
}

function headersOf(answer: Awaited<ReturnType<HttpRequest>>): HttpReply['headers'] {
  const get = (name: string): string | null => headerText(answer, name) ?? null;
  return { get, has: (name) => get(name) !== null };
}

/** The code tells the client whether the request may have been sent, and the command whether a CA is missing. */
function explained(error: unknown, Kind: new (message: string) => Error = Error): Error {
  return Object.assign(new Kind(reasonOf(error, MAX_TIMEOUT_MS)), { code: (error as { code?: string }).code });
}
