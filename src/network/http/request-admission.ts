import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { LRUCache } from 'lru-cache';
import { normaliseHost } from '../../basics/address.js';
import { ownedText } from '../../basics/text.js';
import { isLoopback } from '../../config/checks.js';
import { DEFAULT_RATE_LIMIT } from '../../config/options.js';
import type { OwnState } from '../../gossip/state/own-state.js';
import { overflowsOf } from '../../ports/overflows.js';
import type { Clock, Counter, Ports } from '../../ports/ports.js';
import { fullBucket, type TokenBucket, type TokenLimit, takeToken } from '../../ports/timers.js';
import { digestOf, shownToken } from './admin-access.js';
import { forwardedAddress, type ProxyOptions, type TrustedProxies, trustedProxiesOf } from './forwarding.js';
import { DRAINING_REPLY, type PeerReply, rawResponse, replyText, sendReply } from './replies.js';

/**
 * Returns the address that a client's limits are tracked under. IPv6 clients are grouped by /64, because each client
 * owns at least one (RFC 6177).
 *
 * A forwarded request never gets a loopback address, so a forged or broken header can't escape the default rate limit.
 */
export function clientAddress(req: IncomingMessage, proxies: TrustedProxies): string {
  const named = forwardedAddress(req.headers, proxies);
  if (named === undefined) return networkOf(req.socket);
  const address = named === '' ? networkOf(req.socket) : network(named);
  return isLoopback(address) ? `forwarded ${address}` : address;
}

/** Like `clientAddress`, for a direct connection without a proxy. */
export function networkOf({ remoteAddress = '' }: Socket): string {
  return network(remoteAddress);
}

function network(address: string): string {
  if (address.startsWith('::ffff:') && address.includes('.')) return address.slice('::ffff:'.length);
  if (!address.includes(':') || address === '::1') return address;
  const [head = '', tail] = address.split('::');
  const front = head === '' ? [] : head.split(':');
  const back = tail === undefined || tail === '' ? [] : tail.split(':');
  const missing = tail === undefined ? 0 : Math.max(0, 8 - front.length - back.length);
  const groups = [...front, ...Array<string>(missing).fill('0'), ...back];
  return `${groups.slice(0, 4).join(':')}::/64`;
}

/** Maximum number of addresses with a token bucket. The least recently seen are evicted first. */
export const MAX_TRACKED_ADDRESSES = 65_536;

export interface RateLimitCounters {
  /** Counts rejected requests. */
  readonly limited: Counter;
  /** Counts addresses evicted to make room for others. */
  readonly forgotten: Counter;
}

export interface RateLimit extends TokenLimit {
  /** Requests from loopback cost no token. They are only rejected while a `penalize` is being paid off. */
  readonly isLoopbackFree?: boolean;
}

/** Rate limits requests with one token bucket per address. */
export class RateLimiter {
  readonly #clock: Clock;
  readonly #limit: RateLimit;
  readonly #limited: Counter;
  readonly #buckets: LRUCache<string, TokenBucket>;

  constructor(clock: Clock, limit: RateLimit, counters: RateLimitCounters) {
    this.#clock = clock;
    this.#limit = limit;
    this.#limited = counters.limited;
    this.#buckets = new LRUCache({
      // Using `max` instead would preallocate memory for all entries.
      maxSize: MAX_TRACKED_ADDRESSES,
      sizeCalculation: () => 1,
      dispose: (_bucket, _address, reason) => {
        if (reason === 'evict') counters.forgotten.inc();
      },
    });
  }

  /** The longest a client has to wait for its next token, in whole seconds. */
  get retryAfterSeconds(): number {
    return Math.ceil(1 / this.#limit.perSecond);
  }

  /** Takes one token. Returns false if there is none. */
  take(address: string): boolean {
    if (this.takeIfAny(address)) return true;
    this.#limited.inc();
    return false;
  }

  /** Like `take`, but doesn't count a rejection in the metrics. */
  takeIfAny(address: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    let bucket = this.#buckets.get(address);
    if (bucket === undefined) {
      bucket = fullBucket(this.#limit, nowMs);
      // A forwarded address is a slice of its header, which a client can fill with 16 KiB.
      this.#buckets.set(ownedText(address), bucket);
    }
    if (!takeToken(bucket, this.#limit, nowMs)) return false;
    if (this.#isFree(address)) bucket.tokens++;
    return true;
  }

  /** Raises the cost of the request that was just admitted, so that only `perSecond` such requests fit in the limit. */
  penalize(address: string, perSecond: number): void {
    const bucket = this.#buckets.get(address);
    const paid = this.#isFree(address) ? 0 : 1;
    if (bucket !== undefined) bucket.tokens -= this.#limit.perSecond / perSecond - paid;
  }

  #isFree(address: string): boolean {
    return this.#limit.isLoopbackFree === true && isLoopback(address);
  }
}

/**
 * Rate limit per peer address. It is separate from the client limit and much higher, because gossip carries the writes
 * of every client in the cluster.
 */
export const PEER_LIMIT = { perSecond: 50_000, burst: 100_000 } as const;

/** The limit that a request counts against. Each address has both, so busy clients can't lock out an operator. */
export type Allowance = 'clients' | 'operators';

/** Requests per second without `--rate-limit`. Operators get fewer, because metrics and status cost more to serve. */
export const DEFAULT_RATES: Readonly<Record<Allowance, number>> = { clients: DEFAULT_RATE_LIMIT, operators: 100 };

/**
 * Different rejected tokens per second per address without `--rate-limit`. The default limit alone would allow fast guessing.
 * This applies to loopback too, because a tunnel makes strangers look local.
 */
export const GUESSES_PER_SECOND = 100;

/** Maximum number of rejected tokens that are remembered. The least recently seen are evicted first. */
export const MAX_REJECTED_TOKENS = 256;

export interface AdmissionOptions extends ProxyOptions {
  /** Requests per second per address, for each `Allowance`. It also applies to loopback. 0 selects the defaults. */
  readonly rateLimit: number;
}

function limitOf({ rateLimit }: AdmissionOptions, allowance: Allowance): RateLimit {
  const perSecond = rateLimit || DEFAULT_RATES[allowance];
  return { perSecond, burst: Math.max(1, perSecond * 2), isLoopbackFree: !rateLimit };
}

/** Authorizes peers by their TLS certificate. Each method returns the reason for rejection, or `undefined`. */
export interface PeerCertificates {
  whyUntrusted(socket: Socket): string | undefined;
  /** Like `whyUntrusted`, for a joining node. Also checks that our TLS mode lets us connect back to that node. */
  whyCannotDialBack(req: IncomingMessage): string | undefined;
}

/**
 * Applies rate limits and peer certificate checks before a request reaches its route. Clients, operators and peers have
 * separate limits, and a draining node rejects all clients.
 */
export class RequestAdmission {
  readonly state: Pick<OwnState, 'now'>;
  readonly #limiters: Readonly<Record<Allowance, RateLimiter>>;
  readonly #clientLimit: RateLimit;
  readonly #peers: RateLimiter;
  readonly #proxies: TrustedProxies;
  readonly #hasDefaultLimits: boolean;
  /** Digests of the tokens that were already charged as a guess. */
  readonly #rejected = new LRUCache<string, true>({ max: MAX_REJECTED_TOKENS });
  readonly #overflows;
  readonly #certificates: PeerCertificates | undefined;

  constructor(
    ports: Pick<Ports, 'clock' | 'metrics'>,
    options: AdmissionOptions,
    state: Pick<OwnState, 'now'>,
    certificates?: PeerCertificates,
  ) {
    this.state = state;
    this.#certificates = certificates;
    const { clock, metrics } = ports;
    this.#proxies = trustedProxiesOf(options);
    this.#hasDefaultLimits = !options.rateLimit;
    this.#overflows = overflowsOf(metrics, 'wrong_tokens');
    const forgotten = metrics.counter(
      'repram_rate_limit_addresses_forgotten_total',
      'Addresses evicted from the rate limiter to make room for others.',
    );
    const limited = metrics.counter(
      'repram_rate_limited_requests_total',
      'Client requests rejected by the rate limit.',
    );
    this.#clientLimit = limitOf(options, 'clients');
    this.#limiters = {
      clients: new RateLimiter(clock, this.#clientLimit, { limited, forgotten }),
      operators: new RateLimiter(clock, limitOf(options, 'operators'), { limited, forgotten }),
    };
    this.#peers = new RateLimiter(clock, PEER_LIMIT, {
      limited: metrics.counter('repram_rate_limited_peer_requests_total', 'Peer requests rejected by the rate limit.'),
      forgotten,
    });
  }

  /** Returns true if a client request is admitted. Otherwise sends the error response and returns false. */
  admitClient(req: IncomingMessage, res: ServerResponse, allowance: Allowance = 'clients'): boolean {
    if (this.state.now.isDraining) {
      void sendReply(res, DRAINING_REPLY);
      return false;
    }
    return this.admitEvenIfDraining(req, res, allowance);
  }

  /**
   * Rate limit check for the fast lane, which only serves direct clients. Sends no response: a request over the limit
   * falls through to the router, which rejects it.
   */
  admitsPlain(socket: Socket): boolean {
    return this.#limiters.clients.takeIfAny(networkOf(socket));
  }

  /** Like `admitClient`, but also admits requests during a drain. */
  admitEvenIfDraining(req: IncomingMessage, res: ServerResponse, allowance: Allowance): boolean {
    return this.#admit(this.#limiters[allowance], req, res);
  }

  /** Call this after an admitted request was answered. A 403 counts as a guess at a token. */
  countGuess(req: IncomingMessage, res: ServerResponse, allowance: Allowance): void {
    if (res.statusCode === 403) this.countGuessOf(clientAddress(req, this.#proxies), shownToken(req), allowance);
  }

  /**
   * Charges a rejected token. Once the limit is used up, the right token gets 429 too, so guesses reveal nothing.
   *
   * Repeating a token isn't a new guess. Otherwise one program with a revoked or read-only token would lock out every
   * other client at its address.
   */
  countGuessOf(address: string, token = '', allowance: Allowance = 'clients'): void {
    if (!this.#hasDefaultLimits) return;
    const digest = digestOf(`${allowance} ${token}`).toString('base64');
    if (this.#rejected.get(digest)) return;
    if (this.#rejected.size === MAX_REJECTED_TOKENS) this.#overflows.inc();
    this.#rejected.set(digest, true);
    this.#limiters[allowance].penalize(address, GUESSES_PER_SECOND);
  }

  /**
   * Returns true if the peer's certificate is acceptable or none is required. Otherwise charges the request to the
   * client rate limit, sends the error response and returns false.
   */
  admitCertificate(req: IncomingMessage, res: ServerResponse, isJoining: boolean): boolean {
    const refusal =
      this.#certificates?.whyUntrusted(req.socket) ??
      (isJoining ? this.#certificates?.whyCannotDialBack(req) : undefined);
    if (refusal === undefined) return true;
    if (this.#admit(this.#limiters.clients, req, res)) replyText(res, 403, refusal);
    return false;
  }

  /** Returns true if a peer request is admitted. Otherwise sends the error response and returns false. */
  admitPeer(req: IncomingMessage, res: ServerResponse): boolean {
    return this.#admit(this.#peers, req, res);
  }

  /**
   * Returns a raw error response if an upgrade request exceeds the rate limit or lacks a required peer certificate. The
   * WebSocket endpoint checks for draining itself.
   */
  refusalOfUpgrade(req: IncomingMessage): string | undefined {
    const tooMany = this.refusalOfSession(req);
    if (tooMany !== undefined) return tooMany;
    const refusal = this.#certificates?.whyUntrusted(req.socket);
    return refusal === undefined ? undefined : rawResponse(403, refusal);
  }

  /** Like `refusalOfUpgrade`, for client sessions, which need no certificate. */
  refusalOfSession(req: IncomingMessage): string | undefined {
    if (this.admitCall(clientAddress(req, this.#proxies))) return undefined;
    return rawResponse(429, 'Rate limit exceeded', ['Retry-After', String(this.retryAfterSeconds)]);
  }

  /** Charges one session call to the client's rate limit. Returns false if the limit is exceeded. */
  admitCall(address: string): boolean {
    return this.#limiters.clients.take(address);
  }

  /** Returns how many client requests per second the sender of `req` may make, or `null` if it has no limit. */
  rateLimitFor(req: IncomingMessage): number | null {
    const { perSecond, isLoopbackFree } = this.#clientLimit;
    return isLoopbackFree && isLoopback(this.addressOf(req)) ? null : perSecond;
  }

  /** The longest a rate-limited client has to wait before retrying. */
  get retryAfterSeconds(): number {
    return this.#limiters.clients.retryAfterSeconds;
  }

  /** Returns a 429 reply if the peer address exceeds its rate limit, or `undefined` otherwise. */
  refusalOfPeer(address: string): PeerReply | undefined {
    if (this.#peers.take(address)) return undefined;
    const headers = { 'retry-after': String(this.#peers.retryAfterSeconds) };
    return { status: 429, headers, body: Buffer.from('Rate limit exceeded') };
  }

  /** The client's address, as used for rate limits and fair share. */
  addressOf(req: IncomingMessage): string {
    return clientAddress(req, this.#proxies);
  }

  /** Like `addressOf`, but returns a whole IPv6 address. */
  ipOf(req: IncomingMessage): string | undefined {
    const ip = forwardedAddress(req.headers, this.#proxies) ?? req.socket.remoteAddress ?? '';
    return normaliseHost(ip.replace(/^::ffff:(?=\d+\.)/, ''));
  }

  #admit(limiter: RateLimiter, req: IncomingMessage, res: ServerResponse): boolean {
    if (limiter.take(clientAddress(req, this.#proxies))) return true;
    replyText(res, 429, 'Rate limit exceeded', ['Retry-After', String(limiter.retryAfterSeconds)]);
    return false;
  }
}
