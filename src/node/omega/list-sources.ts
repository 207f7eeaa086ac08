import { Resolver as PlatformResolver } from 'node:dns/promises';
import { formatHostPort, type HostPort } from '../../gossip/address.js';
import type { HttpGet, HttpGetAnswer, Resolver, TxtAnswer } from '../../omega/ports.js';
import { BodyTooLong, readBody } from '../client/http.js';
import { platformCode } from '../platform-code.js';
import { decodeText } from '../text.js';
import { connectOptions, mayDial } from '../transport/dialing.js';
import { ATTEMPT_MS } from '../transport/peer-link.js';

/** DNS error codes meaning that the name or the record doesn't exist. */
export const NOTHING_THERE: readonly string[] = ['ENOTFOUND', 'ENODATA'];

/**
 * Queries DNS servers in turn until one answers. Makes two rounds, since a datagram may be lost. "No such record"
 * counts as an answer. Node's resolver isn't enough, because it tries the next server only after a timeout and treats
 * SERVFAIL and REFUSED as final.
 *
 * Without `servers`, the system's DNS servers are used. They are looked up on every call, since they may change during
 * a network outage.
 *
 * @throws the error from the last server
 */
export async function askServers<T>(
  { servers = [], tryMs }: { readonly servers?: readonly string[]; readonly tryMs: number },
  ask: (resolver: PlatformResolver) => Promise<T>,
): Promise<T> {
  const all = servers.length > 0 ? servers : new PlatformResolver().getServers();
  let failure: unknown;
  for (const server of [...all, ...all]) {
    try {
      const resolver = new PlatformResolver({ timeout: tryMs, tries: 1 });
      resolver.setServers([server]);
      return await ask(resolver);
    } catch (error) {
      failure = error;
      if (NOTHING_THERE.includes(platformCode(error))) break;
    }
  }
  throw failure;
}

/**
 * Timeout per DNS server, in milliseconds. It is short enough to get past two unresponsive servers before the root list
 * lookup times out.
 */
const TRY_MS = 2000;

/** Looks up TXT records with Node's resolver, which retries over TCP if the answer doesn't fit in a datagram. */
export class DnsResolver implements Resolver {
  readonly #servers: readonly string[];
  readonly #tryMs: number;

  /**
   * @param servers DNS server addresses in the order to try them; if empty, the system's servers are used
   * @param tryMs timeout per server, in milliseconds
   */
  constructor(servers: readonly HostPort[], tryMs: number = TRY_MS) {
    this.#servers = servers.map(formatHostPort);
    this.#tryMs = tryMs;
  }

  async txt(name: string): Promise<TxtAnswer> {
    try {
      const options = { servers: this.#servers, tryMs: this.#tryMs };
      const records = await askServers(options, (resolver) => resolver.resolveTxt(name));
      return { kind: 'found', records: records.map((segments) => segments.join('')) };
    } catch (error) {
      const reason = platformCode(error);
      return NOTHING_THERE.includes(reason) ? { kind: 'none' } : { kind: 'failed', reason };
    }
  }
}

/** Timeout for a whole HTTP request, in milliseconds. It is shorter than the overall timeout for a root list source. */
const CALL_MS = 8000;

/**
 * Fetches a document and closes the connection, since the next request won't come for days. Never dials forbidden
 * addresses or follows redirects, so only the configured URL is contacted.
 */
export const httpGet: HttpGet = {
  async get(url: string, maxBytes: number): Promise<HttpGetAnswer> {
    if (!URL.canParse(url)) return { kind: 'failed', reason: 'ERR_INVALID_URL' };
    const { origin, pathname, search, hostname } = new URL(url);
    if (!mayDial(hostname.replace(/^\[|\]$/g, ''))) return { kind: 'failed', reason: 'EACCES' };
    const { Agent } = await import('undici');
    const agent = new Agent({ connect: { timeout: CALL_MS, ...connectOptions(ATTEMPT_MS.wan) } });
    try {
      const signal = AbortSignal.timeout(CALL_MS);
      const answer = await agent.request({ method: 'GET', origin, path: pathname + search, signal });
      if (answer.statusCode !== 200) {
        // Destroying the agent below makes the unread body emit an error.
        answer.body.on('error', () => undefined);
        return { kind: 'status', status: answer.statusCode };
      }
      const bytes = await readBody(answer.body, maxBytes);
      const text = decodeText(bytes);
      // Pass undecodable bytes on as well, so that the parser reports an invalid list.
      return { kind: 'ok', text: text.ok ? text.value : Buffer.from(bytes).toString('latin1') };
    } catch (error) {
      return error instanceof BodyTooLong ? { kind: 'too-long' } : { kind: 'failed', reason: platformCode(error) };
    } finally {
      void agent.destroy();
    }
  },
};
