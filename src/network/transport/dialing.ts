import type { LookupAddress, LookupOptions } from 'node:dns';
import { lookup } from 'node:dns/promises';
import { BlockList, isIP, type LookupFunction } from 'node:net';
import type { ConnectionOptions, SecureContext } from 'node:tls';
import { LRUCache } from 'lru-cache';
import { type HostPort, normaliseHost, type Seed } from '../../basics/address.js';
import { checkServerIdentity } from '../../client/server-identity.js';
import { platformCode } from '../../runtime/platform-code.js';
import { absoluteName } from './absolute-name.js';

export type Resolve = (hostname: string, options: LookupOptions) => Promise<readonly LookupAddress[]>;

/** How long to wait for the resolver before falling back to the last known answer, in milliseconds. */
export const PATIENCE_MS = 250;

const MAX_NAMES = 4096;

/**
 * Resolves peer names in a way that survives a DNS outage. During an outage, each system lookup blocks one of a few
 * threads for seconds. Concurrent lookups of a name therefore share one call, and fall back to the last known answer if
 * the resolver is slow or temporarily failing.
 */
export class NameLookup {
  readonly #resolve: Resolve;
  /** Lookups in progress, by name. Bounded by the number of names dialled while the resolver is unresponsive. */
  readonly #pending = new Map<string, Promise<readonly LookupAddress[]>>();
  readonly #lastAnswers = new LRUCache<string, readonly LookupAddress[]>({ max: MAX_NAMES });

  constructor(resolve: Resolve) {
    this.#resolve = resolve;
  }

  /** @throws the system error if the name can't be resolved */
  async resolve(hostname: string, options: LookupOptions): Promise<readonly LookupAddress[]> {
    const name = JSON.stringify([hostname, options.family, options.hints]);
    const resolving = this.#pending.get(name) ?? this.#lookUp(name, hostname, options);
    const known = this.#lastAnswers.get(name);
    if (known === undefined) return resolving;
    let timer: NodeJS.Timeout | undefined;
    const former = new Promise<readonly LookupAddress[]>((resolve) => {
      timer = setTimeout(() => resolve(known), PATIENCE_MS).unref();
    });
    try {
      return await Promise.race([resolving, former]);
    } catch (error) {
      if (platformCode(error) === 'EAI_AGAIN') return known;
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  #lookUp(name: string, hostname: string, options: LookupOptions): Promise<readonly LookupAddress[]> {
    const resolving = this.#resolve(hostname, options)
      .then((addresses) => {
        this.#lastAnswers.set(name, addresses);
        return addresses;
      })
      .finally(() => this.#pending.delete(name));
    this.#pending.set(name, resolving);
    // The caller may already have fallen back to the last answer, which would leave a rejection unhandled.
    resolving.catch(() => undefined);
    return resolving;
  }
}

const absoluteNames = new LRUCache<string, true>({ max: MAX_NAMES });

/**
 * Keeps the resolver from adding its search domains to a name. Only the lookup gets a trailing dot. Certificates, the
 * Host header, `NO_PROXY` and the addresses that nodes advertise all use the name without it.
 *
 * @param host a host name without a trailing dot
 */
export function markAbsolute(host: string): void {
  absoluteNames.set(host, true);
}

/** Shared by all nodes in the process, because they also share the resolver's thread pool. */
const names = new NameLookup(async (hostname, options) =>
  lookup(absoluteNames.get(hostname) ? await absoluteName(hostname) : hostname, { ...options, all: true }),
);

/**
 * Addresses that are never dialled. No real peer has one, but an attacker could advertise one to make this node call a
 * local or cloud service. The list covers link-local addresses (RFC 3927, RFC 4291), where clouds serve instance
 * metadata, and the IPv6 metadata addresses.
 */
const forbidden = new BlockList();
forbidden.addSubnet('169.254.0.0', 16, 'ipv4');
forbidden.addSubnet('fe80::', 10, 'ipv6');
forbidden.addAddress('fd00:ec2::254', 'ipv6');
forbidden.addAddress('fd20:ce::254', 'ipv6');

/** Whether this node may connect to an IP address. Host names pass, and are checked once they are resolved. */
export function mayDial(ip: string): boolean {
  const family = isIP(ip);
  if (family === 0) return true;
  return !forbidden.check(ip, family === 6 ? 'ipv6' : 'ipv4');
}

type LookupCallback = Parameters<LookupFunction>[2];

/** Resolves a name to the addresses that may be dialled. See `ResolveName`. */
export async function resolveName(name: string): Promise<readonly string[] | undefined> {
  try {
    const addresses = await names.resolve(name, {});
    return addresses.flatMap(({ address }) => normaliseHost(address) ?? []).filter(mayDial);
  } catch (error) {
    return platformCode(error) === 'ENOTFOUND' ? [] : undefined;
  }
}

/** Resolves a name to all its addresses, including forbidden ones. Returns none if the lookup fails. */
export async function addressesOf(name: string): Promise<readonly string[]> {
  const addresses = await names.resolve(name, {}).catch(() => []);
  return addresses.map(({ address }) => address);
}

type ConnectOptions = { readonly lookup: LookupFunction; readonly autoSelectFamilyAttemptTimeout: number };

/**
 * Returns the `net.connect` options shared by all dialers.
 *
 * @param attemptMs connect timeout per IP address, taken from `ATTEMPT_MS`
 * @param to if its `ip` is set, that address is used instead of resolving the name
 */
export function connectOptions(attemptMs: number, to?: Seed): ConnectOptions {
  const ip = to?.ip;
  const lookup: typeof guardedLookup =
    ip === undefined ? guardedLookup : (_, options, callback) => guardedLookup(ip, options, callback);
  return { lookup, autoSelectFamilyAttemptTimeout: attemptMs };
}

/** A `lookup` function for `net.connect` that leaves out forbidden addresses. */
export function guardedLookup(hostname: string, options: LookupOptions, callback: LookupCallback): void {
  const take = (addresses: readonly LookupAddress[]): void => {
    const allowed = addresses.filter(({ address }) => mayDial(address));
    const [first] = allowed;
    if (first === undefined) return callback(forbiddenAddress(hostname), []);
    if (options.all) return callback(null, allowed);
    callback(null, first.address, first.family);
  };
  names.resolve(hostname, options).then(take, (error: NodeJS.ErrnoException) => callback(error, []));
}

function forbiddenAddress(hostname: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${hostname} resolves only to forbidden addresses`), { code: 'EACCES' });
}

/** TLS settings for outgoing peer connections. */
export interface DialTls {
  /** `tls.connect` options. Read for every connection, since certificates can be renewed. */
  readonly dialOptions: Readonly<Pick<ConnectionOptions, 'secureContext' | 'rejectUnauthorized'>>;
  /** Called whenever a connection can't be opened, whether or not TLS was the cause. */
  dialFailed(to: HostPort, error: unknown): void;
}

/** TLS without a client certificate. Without `trust`, it accepts the CAs that Node.js trusts. */
export function anonymousTls(trust?: SecureContext): DialTls {
  const dialOptions = { ...(trust && { secureContext: trust }), rejectUnauthorized: true, checkServerIdentity };
  return { dialOptions, dialFailed: () => undefined };
}
