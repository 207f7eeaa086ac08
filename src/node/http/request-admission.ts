import type { IncomingMessage, ServerResponse } from 'node:http';
import { isIP, type Socket } from 'node:net';
import { LRUCache } from 'lru-cache';
import type { Clock, Counter, Ports } from '../../gossip/ports/ports.js';
import type { Serving } from '../../gossip/serving.js';
import { fullBucket, type TokenBucket, type TokenLimit, takeToken } from '../../gossip/timers.js';
import { type PeerReply, rawResponse, replyText } from './replies.js';

/**
 * The address by which a client is counted. IPv6 clients are counted by their /64, since each owns at least one (RFC
 * 6177). Behind a trusted proxy the last entry of `X-Forwarded-For` counts, because the proxy itself wrote it.
 * `X-Real-IP` counts only if that header is missing: a proxy that writes `X-Forwarded-For` may pass on an `X-Real-IP`
 * that the client wrote.
 */
export function clientAddress(req: IncomingMessage, trustProxy: boolean): string {
  const { 'x-forwarded-for': forwarded, 'x-real-ip': real } = req.headers;
  const named = trustProxy ? lastAddress(String(forwarded ?? real ?? '')) : '';
  return named === '' ? networkOf(req.socket) : network(named);
}

/** The same for a connection over which no proxy passes requests on. */
export function networkOf({ remoteAddress = '' }: Socket): string {
  return network(remoteAddress);
}

/** Address forms that some proxies write: `203.0.113.7:51234`, `[2001:db8::1]:443`, both also in quotes. */
const WITH_PORT = /^"?(?:\[([^\]]+)\]|([\d.]+))(?::\d+)?"?$/;

/** The address in the last entry, or an empty string if it is not an address. */
function lastAddress(entries: string): string {
  const last = entries.slice(entries.lastIndexOf(',') + 1).trim();
  if (isIP(last) > 0) return last;
  const [, ipv6, ipv4] = WITH_PORT.exec(last) ?? [];
  const address = ipv6 ?? ipv4 ?? '';
  return isIP(address) > 0 ? address : '';
}

function network(address: string): string {
  if (address.startsWith('::ffff:') && address.includes('.')) return address.slice('::ffff:'.length);
  if (!address.includes(':')) return address;
  const [head = '', tail] = address.split('::');
  const front = head === '' ? [] : head.split(':');
  const back = tail === undefined || tail === '' ? [] : tail.split(':');
  const missing = tail === undefined ? 0 : Math.max(0, 8 - front.length - back.length);
  const groups = [...front, ...Array<string>(missing).fill('0'), ...back];
  return `${groups.slice(0, 4).join(':')}::/64`;
}

/** Most addresses with a token bucket. The least recently seen are forgotten first. */
export const MAX_TRACKED_ADDRESSES = 65_536;

export interface RateLimitCounters {
  /** Requests that were refused. */
  readonly limited: Counter;
  /** Addresses that were forgotten to make room for others. */
  readonly forgotten: Counter;
}

/** A token bucket for each address. */
export class RateLimiter {
  readonly #clock: Clock;
  readonly #limit: TokenLimit;
  readonly #limited: Counter;
  readonly #buckets: LRUCache<string, TokenBucket>;

  constructor(clock: Clock, limit: TokenLimit, counters: RateLimitCounters) {
    this.#clock = clock;
    this.#limit = limit;
    this.#limited = counters.limited;
    this.#buckets = new LRUCache({
      // With `max` instead, memory for all of them would be taken at once.
      maxSize: MAX_TRACKED_ADDRESSES,
      sizeCalculation: () => 1,
      dispose: (_bucket, _address, reason) => {
        if (reason === 'evict') counters.forgotten.inc();
      },
    });
  }

  /** Longest time until one more request is allowed, in whole seconds. */
  get retryAfterSeconds(): number {
    return Math.ceil(1 / this.#limit.perSecond);
  }

  /** Takes one token. Returns false if there is none. */
  take(address: string): boolean {
    if (this.takeIfAny(address)) return true;
    this.#limited.inc();
    return false;
  }

  /** The same, without counting a refusal. */
  takeIfAny(address: string): boolean {
    const nowMs = this.#clock.monotonicMs();
    let bucket = this.#buckets.get(address);
    if (bucket === undefined) {
      bucket = fullBucket(this.#limit, nowMs);
      this.#buckets.set(address, bucket);
    }
    return takeToken(bucket, this.#limit, nowMs);
  }
}

/**
 * Messages per second that one address may send as a peer. It is far above the limit for clients: the gossip of an
 * honest cluster is the sum of all its clients' writes, and must not compete with them.
 */
const PEER_LIMIT = { perSecond: 50_000, burst: 100_000 } as const;

export interface AdmissionOptions {
  /** Client requests per second and address. A burst may be twice that. */
  readonly rateLimit: number;
  readonly trustProxy: boolean;
}

/** Says who may speak as a peer on the strength of a certificate. Returns the refusal, or `undefined`. */
export interface PeerCertificates {
  refusalOf(socket: Socket): string | undefined;
  /** The same for a node that asks to join, which has to be reached from here as well. */
  refusalOfJoiner(req: IncomingMessage): string | undefined;
}

/**
 * Decides whether a request is admitted. Clients and peers have separate budgets, and a draining node admits no
 * clients.
 */
export class RequestAdmission {
  readonly serving: Pick<Serving, 'isDraining'>;
  readonly #clients: RateLimiter;
  readonly #peers: RateLimiter;
  readonly #trustProxy: boolean;
  readonly #certificates: PeerCertificates | undefined;

  constructor(
    ports: Pick<Ports, 'clock' | 'metrics'>,
    options: AdmissionOptions,
    serving: Pick<Serving, 'isDraining'>,
    certificates?: PeerCertificates,
  ) {
    this.serving = serving;
    this.#certificates = certificates;
    const { clock, metrics } = ports;
    this.#trustProxy = options.trustProxy;
    const forgotten = metrics.counter(
      'repram_rate_limit_addresses_forgotten_total',
      'Addresses whose use was forgotten, because too many others came.',
    );
    this.#clients = new RateLimiter(
      clock,
      { perSecond: options.rateLimit, burst: Math.max(1, options.rateLimit * 2) },
      {
        limited: metrics.counter('repram_rate_limited_requests_total', 'Requests refused: the client sends too many.'),
        forgotten,
      },
    );
    this.#peers = new RateLimiter(clock, PEER_LIMIT, {
      limited: metrics.counter('repram_rate_limited_peer_requests_total', 'Gossip refused: the peer sends too much.'),
      forgotten,
    });
  }

  /** Returns whether a client's request is admitted. If not, the request has been answered. */
  admitClient(req: IncomingMessage, res: ServerResponse): boolean {
    if (this.serving.isDraining) {
      replyText(req, res, 503, 'Shutting down', ['Retry-After', '1', 'Connection', 'close']);
      return false;
    }
    return this.#admit(this.#clients, req, res);
  }

  /** Whether a client's request is admitted that no proxy has passed on. It is not refused yet. */
  admitsPlain(socket: Socket): boolean {
    return this.#clients.takeIfAny(networkOf(socket));
  }

  /**
   * The same for an operator, who is admitted while the node drains as well: who asked for it sees how far it is, and
   * why it takes long.
   */
  admitOperator(req: IncomingMessage, res: ServerResponse): boolean {
    return this.#admit(this.#clients, req, res);
  }

  /**
   * Returns whether a request comes over a connection on which a peer has shown who it is, where that is asked for. If
   * not, it has been answered, and counts towards the limit of clients.
   */
  admitCertificate(req: IncomingMessage, res: ServerResponse, isJoining: boolean): boolean {
    const refusal =
      this.#certificates?.refusalOf(req.socket) ?? (isJoining ? this.#certificates?.refusalOfJoiner(req) : undefined);
    if (refusal === undefined) return true;
    if (this.#admit(this.#clients, req, res)) replyText(req, res, 403, refusal);
    return false;
  }

  /** Returns whether a peer's request is admitted. If not, the request has been answered. */
  admitPeer(req: IncomingMessage, res: ServerResponse): boolean {
    return this.#admit(this.#peers, req, res);
  }

  /**
   * The refusal for somebody who asks to upgrade the connection too often, or without the certificate of a peer, or
   * `undefined` if it is admitted. Draining is checked by the endpoint of the new protocol.
   */
  refusalOfUpgrade(req: IncomingMessage): string | undefined {
    const tooMany = this.refusalOfSession(req);
    if (tooMany !== undefined) return tooMany;
    const refusal = this.#certificates?.refusalOf(req.socket);
    return refusal === undefined ? undefined : rawResponse(403, refusal);
  }

  /** The same for a client, which needs no certificate. */
  refusalOfSession(req: IncomingMessage): string | undefined {
    if (this.admitCall(clientAddress(req, this.#trustProxy))) return undefined;
    return rawResponse(429, 'Rate limit exceeded', ['Retry-After', String(this.retryAfterSeconds)]);
  }

  /** Whether the client at this address may make one more call. */
  admitCall(address: string): boolean {
    return this.#clients.take(address);
  }

  /** When a client that was refused may call again, at the latest. */
  get retryAfterSeconds(): number {
    return this.#clients.retryAfterSeconds;
  }

  /** The refusal for a message from an address that has sent too many, or `undefined` if it is admitted. */
  refusalOfPeer(address: string): PeerReply | undefined {
    if (this.#peers.take(address)) return undefined;
    const headers = { 'retry-after': String(this.#peers.retryAfterSeconds) };
    return { status: 429, headers, body: Buffer.from('Rate limit exceeded') };
  }

  #admit(limiter: RateLimiter, req: IncomingMessage, res: ServerResponse): boolean {
    if (limiter.take(clientAddress(req, this.#trustProxy))) return true;
    replyText(req, res, 429, 'Rate limit exceeded', ['Retry-After', String(limiter.retryAfterSeconds)]);
    return false;
  }
}
