import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { type ConnectionOptions, TLSSocket } from 'node:tls';
import { formatHostPort, type HostPort } from '../../basics/address.js';
import { checkServerIdentity } from '../../client/server-identity.js';
import { type Clock, counters, type Log, type Metrics } from '../../ports/ports.js';
import { quoted } from '../../runtime/text.js';
import { TLS_HEADER } from '../envelope/paths.js';
import { certificateFault, isTlsFault } from './certificate-faults.js';
import type { NodeTls } from './node-tls.js';

/** Minimum time between warnings about the same peer, in milliseconds. */
const WARNING_INTERVAL_MS = 60_000;

/** Maximum number of peers tracked for rate limiting. Warnings about additional peers are dropped. */
const MAX_WARNED = 1000;

/**
 * Responses to a joiner that we couldn't dial because of a TLS mode mismatch. Joiners match "dials others with TLS" and
 * "dials others without TLS", so keep those phrases.
 */
const UNREACHABLE = {
  withTls:
    'This node dials others with TLS, but your node has no TLS. Set --tls-mode allow on all nodes before any node uses prefer',
  without:
    'This node dials others without TLS, but your node requires it. Set --tls-mode prefer on all nodes before any node uses require',
} as const;

/**
 * Applies the TLS rules for connections between nodes, and logs and counts rejections.
 *
 * A node that we dial must present a certificate for the dialled name or IP address. If a CA file is set, a node that
 * connects to us over TLS needs a certificate from one of those CAs. Its names aren't checked, because a node behind
 * NAT has no known name. Plaintext connections, while still allowed, need no certificate.
 */
export class PeerTls {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #counters;
  /** Counts connections without TLS. */
  readonly unencrypted;
  readonly #tls: Pick<NodeTls, 'credentials' | 'mode'>;
  /** When each peer last caused a warning, in monotonic milliseconds. Bounded by `MAX_WARNED`. */
  readonly #warnedMs = new Map<string, number>();

  constructor(
    { clock, log, metrics }: { readonly clock: Clock; readonly log: Log; readonly metrics: Metrics },
    tls: Pick<NodeTls, 'credentials' | 'mode'>,
  ) {
    this.#clock = clock;
    this.#log = log;
    this.#tls = tls;
    this.#counters = counters(metrics, {
      repram_tls_refusals_total:
        'Connections and requests that failed because of a certificate problem or a TLS mismatch.',
    });
    this.unencrypted = metrics.counter(
      'repram_unencrypted_connections_total',
      'Plaintext connections accepted under --tls-mode allow or prefer.',
    );
  }

  /** `tls.connect` options with the current credentials. */
  get dialOptions(): Readonly<Pick<ConnectionOptions, 'secureContext' | 'rejectUnauthorized' | 'checkServerIdentity'>> {
    return { secureContext: this.#tls.credentials.context, rejectUnauthorized: true, checkServerIdentity };
  }

  /** Logs a failed dial if TLS was the cause. */
  dialFailed(to: HostPort, error: unknown): void {
    if (isTlsFault(error)) this.#warn('cannot establish TLS with a peer', formatHostPort(to), certificateFault(error));
  }

  /**
   * Returns the rejection text if the connection isn't from a trusted peer. The text must contain "certificate",
   * because joining nodes look for that word.
   */
  whyUntrusted(socket: Socket): string | undefined {
    const { credentials, mode } = this.#tls;
    if (credentials.ca === undefined || hasGoodCertificate(socket)) return undefined;
    if (mode !== 'require' && !(socket instanceof TLSSocket)) return undefined;
    const fault = faultOf(socket);
    this.#warn('rejected a node without a valid certificate', nameOf(socket), fault);
    return `Not a member: ${fault}. Nodes need a certificate from the cluster's CA (--tls-cert-file, --tls-key-file)`;
  }

  /**
   * Returns the response text if a TLS mode mismatch would prevent us from dialling a joiner. A joiner in `allow` or
   * `prefer` mode accepts both TLS and plaintext. Any other joiner accepts only the kind of connection that it used to
   * reach us.
   */
  whyCannotDialBack({ socket, headers }: IncomingMessage): string | undefined {
    const isDialledByTls = this.#tls.mode !== 'allow';
    const takesBoth = headers[TLS_HEADER] === 'allow' || headers[TLS_HEADER] === 'prefer';
    if (takesBoth || socket instanceof TLSSocket === isDialledByTls) return undefined;
    const why = isDialledByTls ? UNREACHABLE.withTls : UNREACHABLE.without;
    this.#warn('rejected a joining node because of a TLS mode mismatch', nameOf(socket), why);
    return why;
  }

  /** Logs a failed handshake on an incoming connection. */
  handshakeFailed(address: string, error: Error): void {
    this.#warn('TLS handshake failed on an incoming connection', address, certificateFault(error));
  }

  #warn(message: string, peer: string, why: string): void {
    this.#counters.repram_tls_refusals_total.inc();
    const nowMs = this.#clock.monotonicMs();
    const isOld = (warnedMs: number | undefined): boolean =>
      warnedMs === undefined || nowMs - warnedMs >= WARNING_INTERVAL_MS;
    if (!isOld(this.#warnedMs.get(peer))) return;
    if (this.#warnedMs.size >= MAX_WARNED) {
      for (const [name, warnedMs] of this.#warnedMs) if (isOld(warnedMs)) this.#warnedMs.delete(name);
      if (this.#warnedMs.size >= MAX_WARNED) return;
    }
    this.#warnedMs.set(peer, nowMs);
    this.#log.warn(message, { peer, why });
  }
}

/**
 * `authorized` alone isn't enough: Node.js also sets it for a client without a certificate that resumes a TLS 1.3
 * session.
 */
function hasGoodCertificate(socket: Socket): boolean {
  return socket instanceof TLSSocket && socket.authorized && socket.getPeerX509Certificate() !== undefined;
}

function faultOf(socket: Socket): string {
  if (!(socket instanceof TLSSocket) || socket.getPeerX509Certificate() === undefined)
    return 'no certificate was presented';
  return certificateFault(String(socket.authorizationError));
}

/** Names the peer for the log. Omits the port, which differs for each connection. */
function nameOf(socket: Socket): string {
  const subject = socket instanceof TLSSocket ? socket.getPeerX509Certificate()?.subject : undefined;
  return `${socket.remoteAddress ?? '?'}${subject === undefined ? '' : ` ${quoted(subject)}`}`;
}
