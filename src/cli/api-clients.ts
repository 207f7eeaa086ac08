import { ApiClient } from '../api/client/api-client.js';
import { isLoopback } from '../config/checks.js';
import type { NodeUrl } from '../contract/http-api.js';
import { type ClientFlags, type ClientIo, clientTokenOf, givenNodes } from './client-options.js';
import { isTransient } from './errors.js';
import { type CliIo, say } from './io.js';
import { trusting } from './trust.js';

/** The primary node, followed by its fallbacks. */
export type NodeClients = readonly [ApiClient, ...ApiClient[]];

/** Creates a client for each node in `--url` or `REPRAM_URL`. */
export function clientsOf(given: ClientIo, flags: ClientFlags, adminToken?: string): NodeClients {
  const io = trusting(given, flags);
  const [first, ...others] = givenNodes(io, flags);
  const options = { timeoutMs: flags.timeout, adminToken, token: clientTokenOf(io) };
  const at = ({ origin, prefix }: NodeUrl): ApiClient =>
    new ApiClient(
      { request: io.request, openStream: io.openStream, pause: io.pause, isThisMachine },
      { url: origin + prefix, ...options },
    );
  return [at(first), ...others.map(at)];
}

/** Few commands need this, so its modules load late. */
async function isThisMachine(host: string): Promise<boolean> {
  const { systemNetwork } = await import('../host/address/local-network.js');
  const own = systemNetwork.addresses();
  const ips = await systemNetwork.resolve(host);
  // Debian resolves the machine's own name to 127.0.1.1.
  return ips.some((ip) => own.includes(ip) || isLoopback(ip));
}

/** How long to wait for a node before also trying the next one, in milliseconds. */
const ALONE_MS = 1000;

/**
 * Returns the first response from any node. Tries the next node when one fails or is slow. Requests may overlap, so use
 * this for reads only.
 */
export function askAny<T>(
  clients: NodeClients,
  question: (client: ApiClient) => Promise<T>,
  { isPatient = false }: { readonly isPatient?: boolean } = {},
): Promise<T> {
  const left = [...clients];
  let underWay = 0;
  return new Promise<T>((resolve, reject) => {
    const askNext = (): void => {
      const client = left.shift();
      if (client === undefined) return;
      underWay++;
      const timer = isPatient ? undefined : setTimeout(askNext, ALONE_MS);
      const failed = (error: unknown): void => {
        underWay--;
        if (!isTransient(error) || (left.length === 0 && underWay === 0)) reject(error);
        else askNext();
      };
      void question(client)
        .finally(() => clearTimeout(timer))
        .then(resolve, failed);
    };
    askNext();
    // A slow node that fails later must not start more requests.
  }).finally(() => left.splice(0));
}

/** Like `askAny`, but tries the next node only after a failure. Use this for requests with side effects. */
export function askInTurn<T>(clients: NodeClients, order: (client: ApiClient) => Promise<T>): Promise<T> {
  return askAny(clients, order, { isPatient: true });
}

export interface Reached<T> {
  readonly answer: T;
  /** The node that answered, followed by the others. */
  readonly clients: NodeClients;
}

/** Like `askAny`, for commands where it matters which node answers. Tells the user if it isn't the first node. */
export async function reach<T>(
  io: CliIo,
  clients: NodeClients,
  question: (client: ApiClient) => Promise<T>,
  ask: typeof askInTurn = askAny,
): Promise<Reached<T>> {
  const { client, answer } = await ask(clients, async (client) => ({ client, answer: await question(client) }));
  if (client !== clients[0]) await say(io, `${clients[0].url} is unavailable or slow; using ${client.url}`);
  return { answer, clients: [client, ...clients.filter((other) => other !== client)] };
}
