import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { NodeConfig } from '../../config/node-config.js';
import { TOPOLOGY_PATH } from '../../network/envelope/paths.js';
import { mayBeBrowser, shownToken, whyOtherSite } from '../../network/http/admin-access.js';
import type { ClientTokens } from '../../network/http/client-tokens.js';
import type { UpgradeHandler } from '../../network/http/http-server.js';
import { rawResponse, replyText } from '../../network/http/replies.js';
import { schemeOf } from '../../network/http/request-target.js';
import type { Log } from '../../ports/ports.js';
import type { ParentInfo } from '../../tree/transient/parent.js';
import type { DataPlane } from '../parts/core.js';

const PRIVATE =
  'This port is private to "repram-node mcp", because its cluster may require client tokens. ' +
  'Send the request to a member, or start mcp with --http-port';
const NO_PAGES =
  'This attached node refuses other websites, because its cluster may require client tokens. ' +
  'To allow a site, start the node with --allow-origin';
const GAP =
  "the cluster asks clients for tokens, but this node doesn't, so any program that reaches its port can read and " +
  'write everything; set REPRAM_CLIENT_TOKEN or --client-tokens-file';

/**
 * Whether the cluster asks its clients for tokens. `yes` is final, because this node keeps the values that it has copied.
 * It is `pending` until a parent has answered.
 */
type TokenUse = 'pending' | 'yes' | 'no';

interface GuardPorts {
  readonly log: Log;
  readonly clientTokens: ClientTokens;
}

type GuardConfig = Pick<NodeConfig, 'isPortPrivate' | 'allowOrigins' | 'clusterSecrets'>;
type GuardCore = Pick<DataPlane, 'self' | 'tree'>;

/**
 * Keeps an attached node from opening what its cluster protects with client tokens. A private port then serves only its
 * own process. Any other port still serves programs, but refuses other sites' pages unless it has tokens of its own.
 *
 * The fast lane needs no check: it serves neither browsers nor a private port.
 */
export class PortGuard {
  readonly #ports: GuardPorts;
  readonly #config: GuardConfig;
  readonly #core: GuardCore;
  /** The open connections to drop if the guard turns on. Bounded by the number of connections. */
  readonly #tolerated = new Set<Socket>();
  #tokenUse: TokenUse = 'pending';

  constructor(ports: GuardPorts, config: GuardConfig, core: GuardCore) {
    this.#ports = ports;
    this.#config = config;
    this.#core = core;
    core.tree.transient.subscribe(({ kind, parent }) => kind === 'attached' && this.#attached(parent));
  }

  /** Returns true if the request may go on to the token checks. Otherwise sends the error response. */
  admit(req: IncomingMessage, res: ServerResponse): boolean {
    const refusal = this.#refusalOf(req);
    if (refusal === undefined) return true;
    // Dropping Origin suppresses the CORS headers.
    delete req.headers.origin;
    replyText(req, res, 403, refusal);
    return false;
  }

  /** Must run before the handler for sessions, because browsers don't apply CORS to WebSockets. */
  readonly upgrade: UpgradeHandler = async (req) => {
    const refusal = this.#refusalOf(req);
    return refusal === undefined ? 'unknown' : { refusal: rawResponse(403, refusal) };
  };

  get #isOn(): boolean {
    const { isPortPrivate = false, clusterSecrets } = this.#config;
    if (this.#tokenUse === 'yes') return true;
    if (this.#tokenUse === 'no' || this.#core.tree.role === 'substrate') return false;
    // The outbox would later deliver a page's write with the secret's authority.
    return isPortPrivate || (this.#tokenUse === 'pending' && clusterSecrets.length > 0);
  }

  #refusalOf(req: IncomingMessage): string | undefined {
    const objection = this.#config.isPortPrivate ? this.#whyNotOwn(req) : this.#whyNotAllowed(req);
    if (objection === undefined || this.#isOn) return objection;
    const { socket } = req;
    if (!socket.destroyed && !this.#tolerated.has(socket))
      this.#tolerated.add(socket.once('close', () => this.#tolerated.delete(socket)));
    return undefined;
  }

  /** Other nodes may read the topology, in case this node becomes a member. */
  #whyNotOwn(req: IncomingMessage): string | undefined {
    const [{ clientTokens }, token = ''] = [this.#ports, shownToken(req)];
    const isNode = req.url === TOPOLOGY_PATH && clientTokens.holderOf(token)?.may === 'ask';
    return isNode || clientTokens.isOwn(token) ? undefined : PRIVATE;
  }

  #whyNotAllowed(req: IncomingMessage): string | undefined {
    const { headers } = req;
    if (this.#ports.clientTokens.areNeeded || !mayBeBrowser((name) => headers[name])) return undefined;
    // A page's GET to its own site has no Origin.
    const origin = headers.origin ?? `${schemeOf(req)}://${headers.host}`;
    if (this.#config.allowOrigins?.some((allowed) => allowed === '*' || allowed === origin)) return undefined;
    const why = whyOtherSite(req, this.#core.self.address.host);
    return why && `${NO_PAGES}. This request ${why}`;
  }

  #attached({ isOurs, asksForTokens }: ParentInfo): void {
    if (this.#tokenUse === 'yes') return;
    // Older nodes have no tokens.
    this.#tokenUse = isOurs && asksForTokens !== false ? 'yes' : 'no';
    if (this.#tokenUse === 'no') return;
    for (const socket of this.#tolerated) socket.destroy();
    if (this.#core.self.access === 'open') this.#ports.log.warn(GAP);
  }
}
