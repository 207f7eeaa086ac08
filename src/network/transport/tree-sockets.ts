import type { IncomingMessage } from 'node:http';
import { isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { type ClientOptions, WebSocket } from 'ws';
import { formatHostPort, hasUrl, isHttps, type Seed } from '../../basics/address.js';
import { Masking } from '../../client/masking.js';
import { ERROR_HEADER, localNetworkAdvice, NODE_HEADER } from '../../contract/http-api.js';
import type { Ports } from '../../ports/ports.js';
import { platformCode } from '../../runtime/platform-code.js';
import { CBOR_SUBPROTOCOL, type ChildLink, CLOSE, type DialOutcome, type LinkDialer } from '../../tree/ports.js';
import { TREE_PATH } from '../envelope/paths.js';
import { isTlsFault } from '../tls/certificate-faults.js';
import { anonymousTls, connectOptions, type DialTls, mayDial } from './dialing.js';
import { withFallback } from './fallback.js';
import { DIRECT_FIRST_MS, type ForwardProxy } from './forward-proxy.js';
import { ATTEMPT_MS, outcomeOfError } from './peer-link.js';
import { WS_OPTIONS, type WsLinks } from './tree-links.js';
import { connectionFault, statusFault } from './url-faults.js';
import { type Opened, type UpgradeLimit, WebSocketEndpoint } from './websocket-endpoint.js';

/**
 * Maximum bytes that may arrive before the first message is complete. A hello takes a few hundred. Without this limit,
 * an unauthenticated client could make the node buffer a maximum-size frame.
 */
export const MAX_FIRST_BYTES: number = 64 * 1024;

const SERVER_OPTIONS = {
  ...WS_OPTIONS,
  handleProtocols: (offered: Set<string>): string | false => offered.has(CBOR_SUBPROTOCOL) && CBOR_SUBPROTOCOL,
};

/** Accepts the tree links that other nodes open. */
export interface LinkAcceptor {
  /**
   * Resolves when a starting node has looked for its cluster. Handshakes wait for that, because a rejected child would
   * back off.
   */
  readonly started?: Promise<void>;
  /** Whether there is room for another link. */
  readonly mayAccept: boolean;
  /** Accepts a link that has just opened. It must set the handlers of the link before it returns. */
  accept(link: ChildLink): void;
}

/** Accepts tree WebSockets on the node's port. */
export class WsAcceptor extends WebSocketEndpoint {
  readonly #links: WsLinks;
  readonly #tree: LinkAcceptor;
  readonly #limit: UpgradeLimit;

  constructor({ metrics }: Pick<Ports, 'metrics'>, links: WsLinks, limit: UpgradeLimit, tree: LinkAcceptor) {
    super(TREE_PATH, SERVER_OPTIONS, limit, {
      accepted: metrics.counter('repram_links_accepted_total', 'Tree WebSockets accepted.'),
      refused: metrics.counter('repram_links_refused_total', 'Tree WebSocket handshakes rejected.'),
    });
    this.#links = links;
    this.#tree = tree;
    this.#limit = limit;
  }

  protected override get started(): Promise<void> | undefined {
    return this.#tree.started;
  }

  protected get mayAccept(): boolean {
    return this.#tree.mayAccept;
  }

  protected opened({ ws, req, socket, head }: Opened): void {
    const bytesBefore = socket.bytesRead - head.length;
    const options = { bytesBefore, maxFirstBytes: MAX_FIRST_BYTES, clientAddress: this.#limit.addressOf?.(req) };
    const remote = formatHostPort({ host: socket.remoteAddress ?? '?', port: socket.remotePort ?? 0 });
    this.#tree.accept(this.#links.open(ws, socket, remote, options));
  }
}

/**
 * The subprotocol for the JSON frames of upstream nodes. It is offered first, so that a server that blindly picks the
 * first name gets JSON rather than CBOR.
 */
const JSON_SUBPROTOCOL = 'repram.tree.0';

const OFFERED = [JSON_SUBPROTOCOL, CBOR_SUBPROTOCOL];

/** The result of one attempt, with what is needed to choose between the direct and the proxied attempt. */
interface Dialled {
  readonly outcome: DialOutcome;
  /** Whether a repram-node rejected the request itself. No other route would change that. */
  readonly isNodesAnswer?: boolean;
  readonly isProxied?: boolean;
  /** What to tell the user if the address is a URL. */
  readonly urlFault?: string;
  readonly status?: number | undefined;
}

function isFinal({ outcome: { kind }, isNodesAnswer = false }: Dialled): boolean {
  return kind === 'open' || kind === 'aborted' || isNodesAnswer;
}

/** Opens tree links over WebSocket: directly if possible, otherwise through the forward proxy. */
export class WsDialer implements LinkDialer {
  readonly #links: WsLinks;
  readonly #attemptMs: number;
  readonly #tls: DialTls | undefined;
  readonly #proxy: ForwardProxy | undefined;
  readonly #urlTls: DialTls;

  /** @param urlTls applies to `https://` URLs, and `tls` to plain addresses */
  constructor(
    links: WsLinks,
    attemptMs: number = ATTEMPT_MS.lan,
    tls?: DialTls,
    proxy?: ForwardProxy,
    urlTls: DialTls = anonymousTls(),
  ) {
    this.#urlTls = urlTls;
    this.#links = links;
    this.#tls = tls;
    this.#attemptMs = attemptMs;
    this.#proxy = proxy;
  }

  async dial(address: Seed, timeoutMs: number, signal: AbortSignal): Promise<DialOutcome> {
    const { outcome, status, urlFault = 'it did not answer' } = await this.#dial(address, timeoutMs, signal);
    if (outcome.kind === 'open' || !hasUrl(address)) return outcome;
    return { ...outcome, urlFault, ...((status === 403 || status === 404) && { isClosedToNodes: true }) };
  }

  hasProxyFor(address: Seed): boolean {
    return this.#proxy?.settingFor(address, this.#tlsFor(address) !== undefined) !== undefined;
  }

  /**
   * Dials and hangs up. Returns true if the link opened only through the proxy. The direct attempt gets the whole
   * timeout first, because it may just be slow, and the caller's conclusion is final.
   */
  async needsProxy(address: Seed, timeoutMs: number, signal: AbortSignal): Promise<boolean> {
    const { outcome, isProxied = false } = await this.#dial(address, timeoutMs, signal, true);
    if (outcome.kind !== 'open') return false;
    outcome.link.close(CLOSE.normal, '');
    return isProxied;
  }

  /** @param isInTurn whether the proxy is tried only after the direct attempt has failed, with its own timeout */
  async #dial(address: Seed, timeoutMs: number, signal: AbortSignal, isInTurn = false): Promise<Dialled> {
    if (signal.aborted) return { outcome: { kind: 'aborted' } };
    if (!mayDial(address.host) || !URL.canParse(this.#urlOf(address))) return { outcome: { kind: 'refused' } };
    const proxy = this.#proxy;
    const setting = proxy?.settingFor(address, this.#tlsFor(address) !== undefined);
    if (proxy === undefined || setting === undefined) return this.#handshake(address, timeoutMs, signal);
    const directly = (stop: AbortSignal): Promise<Dialled> => this.#handshake(address, timeoutMs, stop);
    const throughProxy = async (stop: AbortSignal, endMs: number): Promise<Dialled> => {
      const leftMs = (): number => Math.max(1, endMs - performance.now());
      const tunnel = await proxy.tunnel(setting, address, leftMs(), stop);
      if (tunnel === undefined) return { outcome: { kind: stop.aborted ? 'aborted' : 'refused' } };
      if ('fault' in tunnel) return { outcome: { kind: 'refused', proxyFault: tunnel.fault } };
      return { ...(await this.#handshake(address, leftMs(), stop, tunnel.socket)), isProxied: true };
    };
    if (isInTurn) {
      const direct = await directly(signal);
      return isFinal(direct) ? direct : throughProxy(signal, performance.now() + timeoutMs);
    }
    const endMs = performance.now() + timeoutMs;
    return withFallback(
      (lost) => directly(AbortSignal.any([signal, lost])),
      (lost) => throughProxy(AbortSignal.any([signal, lost]), endMs),
      {
        headStartMs: DIRECT_FIRST_MS,
        isFinal,
        // A response says more than a failure to connect.
        pickFailure: (direct, proxied) => (['rejected', 'tls'].includes(direct.outcome.kind) ? direct : proxied),
      },
    );
  }

  #handshake(address: Seed, timeoutMs: number, signal: AbortSignal, tunnel?: Socket): Promise<Dialled> {
    const tls = this.#tlsFor(address);
    const masking = new Masking();
    const options: ClientOptions = {
      ...WS_OPTIONS,
      ...connectOptions(this.#attemptMs, address),
      ...(tunnel && { createConnection: () => this.#secured(tunnel, address, tls) }),
      followRedirects: false,
      generateMask: masking.generate,
    };
    const ws = new WebSocket(this.#urlOf(address), OFFERED, { ...options, ...tls?.dialOptions });
    ws.on('error', (error) => tls?.dialFailed(address, error));
    // A tunnel's socket has the proxy's address, which says nothing about the rest of the path.
    if (tunnel === undefined) ws.once('upgrade', ({ socket }) => masking.decide(socket));
    return awaitLink(this.#links, ws, formatHostPort(address), timeoutMs, signal);
  }

  /** Starts TLS inside a tunnel if the link uses TLS. The certificate must match the target, as without a proxy. */
  #secured(socket: Socket, { host }: Seed, tls: DialTls | undefined): Socket {
    if (tls === undefined) return socket;
    return connectTls({ socket, host, servername: isIP(host) === 0 ? host : '', ...tls.dialOptions });
  }

  #tlsFor(address: Seed): DialTls | undefined {
    if (!hasUrl(address)) return this.#tls;
    return isHttps(address) ? this.#urlTls : undefined;
  }

  #urlOf(address: Seed): string {
    if (address.url !== undefined) return `${address.url.replace(/^http/, 'ws')}${TREE_PATH}`;
    return `${this.#tls === undefined ? 'ws' : 'wss'}://${formatHostPort(address)}${TREE_PATH}`;
  }
}

/** What other servers, including upstream nodes, answer to an ordinary GET of the WebSocket's path. */
const PLAIN_STATUSES: readonly number[] = [200, 400, 404];

/** Classifies an HTTP response that isn't a WebSocket handshake. */
function rejectionIn({ statusCode = 0, headers }: IncomingMessage): Dialled {
  // The node requires TLS (RFC 2817 section 4.2).
  if (statusCode === 426 && headers.upgrade?.startsWith('TLS')) return { outcome: { kind: 'tls' } };
  const isNodesAnswer = headers[NODE_HEADER.toLowerCase()] !== undefined;
  if (headers[ERROR_HEADER.toLowerCase()] === 'not_allowed')
    return { outcome: { kind: 'rejected', isNotAllowed: true }, isNodesAnswer };
  const isUpgradeLost = statusCode === 426 || (!isNodesAnswer && PLAIN_STATUSES.includes(statusCode));
  // A tunnel may get past a transparent proxy that strips the header.
  return isUpgradeLost
    ? { outcome: { kind: 'rejected', isUpgradeLost } }
    : { outcome: { kind: 'rejected' }, isNodesAnswer };
}

/** Waits for one attempt to open a link. */
function awaitLink(
  links: WsLinks,
  ws: WebSocket,
  remote: string,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Dialled> {
  return new Promise((resolve) => {
    let upgrade: IncomingMessage | undefined;
    let isOver = false;
    const end = (dialled: Dialled): void => {
      if (isOver) return;
      isOver = true;
      clearTimeout(timer);
      signal.removeEventListener('abort', abort);
      resolve(dialled);
      if (dialled.outcome.kind !== 'open') ws.terminate();
    };
    const abort = (): void => end({ outcome: { kind: 'aborted' } });
    const timer = setTimeout(() => end({ outcome: { kind: 'timeout' } }), timeoutMs).unref();
    signal.addEventListener('abort', abort);
    ws.on('upgrade', (answer) => {
      upgrade = answer;
      // A server doesn't have to select a subprotocol (RFC 6455 section 4.2.2), and upstream nodes don't. The library
      // treats that as an error, so we fill one in. The library still validates any name that a server selects.
      answer.headers['sec-websocket-protocol'] ??= JSON_SUBPROTOCOL;
    });
    ws.on('unexpected-response', (_request, answer) =>
      end({ ...rejectionIn(answer), status: answer.statusCode, urlFault: statusFault(answer.statusCode ?? 0) }),
    );
    ws.on('error', (error) => {
      const systemFault = platformCode(error) === 'EHOSTUNREACH' ? localNetworkAdvice() : undefined;
      const outcome = { kind: kindOf(error, upgrade !== undefined), ...(systemFault && { systemFault }) };
      end({ outcome, urlFault: connectionFault(error) });
    });
    ws.on('open', () => {
      if (isOver || upgrade === undefined) return ws.terminate();
      end({ outcome: { kind: 'open', link: links.open(ws, upgrade.socket, remote, { countsRawBytes: true }) } });
    });
    if (signal.aborted) abort();
  });
}

/**
 * Classifies a connection error. If the peer responded, but not with a valid WebSocket handshake, the result is
 * `rejected`. If it didn't respond, it is unreachable.
 */
function kindOf(error: Error, hasUpgraded: boolean): 'refused' | 'timeout' | 'rejected' | 'tls' {
  if (isTlsFault(error)) return 'tls';
  const code = 'code' in error ? String(error.code) : '';
  if (hasUpgraded || code === '' || code.startsWith('HPE_')) return 'rejected';
  return outcomeOfError(error).kind === 'timeout' ? 'timeout' : 'refused';
}
