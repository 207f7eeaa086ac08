import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';
import { type ClientOptions, WebSocket } from 'ws';
import { formatHostPort, type Seed } from '../../gossip/address.js';
import type { Ports } from '../../gossip/ports/ports.js';
import { CBOR_SUBPROTOCOL, type ChildLink, type DialOutcome, type LinkDialer } from '../../tree/ports.js';
import { isTlsFault } from '../tls/certificate-faults.js';
import { TREE_PATH } from '../wire/paths.js';
import { connectOptions, type DialTls, mayDial } from './dialing.js';
import { ATTEMPT_MS, outcomeOfError } from './peer-link.js';
import { WS_OPTIONS, type WsLinks } from './tree-links.js';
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
export interface LinkTaker {
  /** Whether there is room for another link. */
  readonly mayAccept: boolean;
  /** Accepts a link that has just opened. It must set the handlers of the link before it returns. */
  accept(link: ChildLink): void;
}

/** Accepts tree WebSockets on the node's port. */
export class WsAcceptor extends WebSocketEndpoint {
  readonly #links: WsLinks;
  readonly #tree: LinkTaker;

  constructor({ metrics }: Pick<Ports, 'metrics'>, links: WsLinks, limit: UpgradeLimit, tree: LinkTaker) {
    super(TREE_PATH, SERVER_OPTIONS, limit, {
      accepted: metrics.counter('repram_links_accepted_total', 'Tree WebSockets accepted.'),
      refused: metrics.counter('repram_links_refused_total', 'Tree WebSocket handshakes rejected.'),
    });
    this.#links = links;
    this.#tree = tree;
  }

  protected get mayAccept(): boolean {
    return this.#tree.mayAccept;
  }

  protected opened({ ws, socket, head }: Opened): void {
    const bytesBefore = socket.bytesRead - head.length;
    this.#tree.accept(this.#links.open(ws, socket, remoteOf(socket), { bytesBefore, maxFirstBytes: MAX_FIRST_BYTES }));
  }
}

function remoteOf({ remoteAddress = '?', remotePort = 0 }: Socket): string {
  return formatHostPort({ host: remoteAddress, port: remotePort });
}

/**
 * The subprotocol for the JSON frames of older nodes. It is offered first, so that a server that blindly picks the
 * first name gets JSON rather than CBOR.
 */
const JSON_SUBPROTOCOL = 'repram.tree.0';

const OFFERED = [JSON_SUBPROTOCOL, CBOR_SUBPROTOCOL];

/** Opens tree links over WebSocket. */
export class WsDialer implements LinkDialer {
  readonly #links: WsLinks;
  readonly #attemptMs: number;
  readonly #tls: DialTls | undefined;

  constructor(links: WsLinks, attemptMs: number = ATTEMPT_MS.lan, tls?: DialTls) {
    this.#links = links;
    this.#tls = tls;
    this.#attemptMs = attemptMs;
  }

  async dial(address: Seed, timeoutMs: number, signal: AbortSignal): Promise<DialOutcome> {
    const authority = formatHostPort(address);
    if (signal.aborted) return { kind: 'aborted' };
    const url = `${this.#tls === undefined ? 'ws' : 'wss'}://${authority}${TREE_PATH}`;
    if (!mayDial(address.host) || !URL.canParse(url)) return { kind: 'refused' };
    const options: ClientOptions = {
      ...WS_OPTIONS,
      ...connectOptions(this.#attemptMs, address),
      followRedirects: false,
    };
    const ws = new WebSocket(url, OFFERED, { ...options, ...this.#tls?.dialOptions });
    ws.on('error', (error) => this.#tls?.dialFailed(address, error));
    return new Promise((resolve) => new Dialling(this.#links, ws, authority, resolve).begin(timeoutMs, signal));
  }
}

/** Whether the response says that the node requires TLS (RFC 2817 section 4.2). */
function wantsTls({ statusCode, headers }: IncomingMessage): boolean {
  return statusCode === 426 && headers.upgrade?.startsWith('TLS') === true;
}

/** One attempt to open a link. */
class Dialling {
  readonly #links: WsLinks;
  readonly #ws: WebSocket;
  readonly #authority: string;
  readonly #resolve: (outcome: DialOutcome) => void;
  #answer: IncomingMessage | undefined;
  #stopWaiting: () => void = () => undefined;
  #isOver = false;

  constructor(links: WsLinks, ws: WebSocket, authority: string, resolve: (outcome: DialOutcome) => void) {
    this.#links = links;
    this.#ws = ws;
    this.#authority = authority;
    this.#resolve = resolve;
  }

  begin(timeoutMs: number, signal: AbortSignal): void {
    const abort = (): void => this.#fail('aborted');
    const timer = setTimeout(() => this.#fail('timeout'), timeoutMs);
    timer.unref();
    signal.addEventListener('abort', abort, { once: true });
    this.#stopWaiting = () => {
      clearTimeout(timer);
      signal.removeEventListener('abort', abort);
    };
    this.#ws.on('upgrade', (answer) => this.#upgraded(answer));
    this.#ws.on('unexpected-response', (_request, answer) => this.#fail(wantsTls(answer) ? 'tls' : 'rejected'));
    this.#ws.on('error', (error) => this.#fail(this.#kindOf(error)));
    this.#ws.on('open', () => this.#opened());
  }

  /**
   * A server doesn't have to select a subprotocol (RFC 6455 section 4.2.2), and older nodes don't. The library treats
   * that as an error, so we fill in the JSON subprotocol. The library still validates any name that a server selects.
   */
  #upgraded(answer: IncomingMessage): void {
    this.#answer = answer;
    answer.headers['sec-websocket-protocol'] ??= JSON_SUBPROTOCOL;
  }

  #opened(): void {
    const socket = this.#answer?.socket;
    if (this.#isOver || socket === undefined) return this.#ws.terminate();
    this.#end({ kind: 'open', link: this.#links.open(this.#ws, socket, this.#authority) });
  }

  /**
   * Classifies a connection error. If the peer responded, but not with a valid WebSocket handshake, the result is
   * `rejected`. If it didn't respond, it is unreachable.
   */
  #kindOf(error: Error): 'refused' | 'timeout' | 'rejected' | 'tls' {
    if (isTlsFault(error)) return 'tls';
    const code = 'code' in error ? String(error.code) : '';
    if (this.#answer !== undefined || code === '' || code.startsWith('HPE_')) return 'rejected';
    return outcomeOfError(error).kind === 'timeout' ? 'timeout' : 'refused';
  }

  #fail(kind: Exclude<DialOutcome['kind'], 'open'>): void {
    if (this.#isOver) return;
    this.#end({ kind });
    this.#ws.terminate();
  }

  #end(outcome: DialOutcome): void {
    this.#isOver = true;
    this.#stopWaiting();
    this.#resolve(outcome);
  }
}
