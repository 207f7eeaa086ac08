import type { LookupAddress, LookupOptions } from 'node:dns';
import { lookup } from 'node:dns/promises';
import { BlockList, isIP } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import { LRUCache } from 'lru-cache';
import { type HostPort, normaliseHost, type Seed } from '../../gossip/address.js';
import { platformCode } from '../platform-code.js';

export type Resolve = (hostname: string, options: LookupOptions) => Promise<readonly LookupAddress[]>;

/** How long a lookup waits for a silent resolver before it returns the last answer for the name, in milliseconds. */
export const PATIENCE_MS = 250;

const MAX_NAMES = 4096;

/**
 * Name resolution for a node that dials the same names again and again, even while the resolver is out of reach. The
 * platform's lookup then blocks one of a few threads for seconds. Here, concurrent lookups of a name share one call,
 * and get the last answer if the resolver is slow or fails.
 */
export class NameLookup {
  readonly #resolve: Resolve;
  /** Lookups in progress, by name. Bounded by the names that are dialled while a resolver is silent. */
  readonly #pending = new Map<string, Promise<readonly LookupAddress[]>>();
  readonly #lastAnswers = new LRUCache<string, readonly LookupAddress[]>({ max: MAX_NAMES });

  constructor(resolve: Resolve) {
    this.#resolve = resolve;
  }

  /** @throws what the platform throws if the name cannot be resolved */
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
    // The caller may have gone on with the last answer, and no longer handle the error.
    resolving.catch(() => undefined);
    return resolving;
  }
}

/** One for the whole process, because all its nodes share the threads of the platform's resolver. */
const names = new NameLookup((hostname, options) => lookup(hostname, { ...options, all: true }));

/**
 * Addresses that no peer has, but that somebody could name to make this node reach a service of its own machine or
 * cloud: link-local addresses (RFC 3927, RFC 4291), where clouds serve instance metadata, and the metadata addresses
 * of IPv6.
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

/** Addresses of private networks, and of this machine (RFC 1918, RFC 4193, RFC 6598). */
const privateNetworks = new BlockList();
for (const [network, prefix] of [
  ['127.0.0.0', 8],
  ['10.0.0.0', 8],
  ['172.16.0.0', 12],
  ['192.168.0.0', 16],
  ['100.64.0.0', 10],
] as const) {
  privateNetworks.addSubnet(network, prefix, 'ipv4');
}
privateNetworks.addAddress('::1', 'ipv6');
privateNetworks.addSubnet('fc00::', 7, 'ipv6');

/** Whether an IP address belongs to a private network, or to this machine. */
export function isPrivate(ip: string): boolean {
  const family = isIP(ip);
  return family !== 0 && privateNetworks.check(ip, family === 6 ? 'ipv6' : 'ipv4');
}

type LookupCallback = (
  error: NodeJS.ErrnoException | null,
  address: string | LookupAddress[],
  family?: number | undefined,
) => void;

/** All addresses of a name that may be dialled: see `ResolveName`. */
export async function resolveName(name: string): Promise<readonly string[] | undefined> {
  try {
    const addresses = await names.resolve(name, {});
    return addresses.flatMap(({ address }) => normaliseHost(address) ?? []).filter(mayDial);
  } catch (error) {
    return platformCode(error) === 'ENOTFOUND' ? [] : undefined;
  }
}

/**
 * Options for `net.connect` that every dialler uses.
 *
 * @param attemptMs a value of `ATTEMPT_MS`
 * @param to its `ip` replaces the lookup of the name
 */
export function connectOptions(
  attemptMs: number,
  to?: Seed,
): {
  readonly lookup: typeof guardedLookup;
  readonly autoSelectFamilyAttemptTimeout: number;
} {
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
  return Object.assign(new Error(`${hostname} resolves to addresses that may not be dialled`), { code: 'EACCES' });
}

/** How TLS is spoken with peers that are dialled. */
export interface DialTls {
  /** Options of `tls.connect`. They are asked for at each connection, since certificates are renewed. */
  readonly dialOptions: Readonly<Pick<ConnectionOptions, 'secureContext' | 'rejectUnauthorized'>>;
  /** Called with the error of a connection that could not be opened, whatever it is. */
  dialFailed(to: HostPort, error: unknown): void;
}
