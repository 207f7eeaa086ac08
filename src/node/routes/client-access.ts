import type { IncomingMessage, ServerResponse } from 'node:http';
import { HEALTH_PATH } from '../../client/http-api.js';
import type { NodeConfig } from '../config/node-config.js';
import { MUX_PATH, TOPOLOGY_PATH, TREE_PATH } from '../envelope/paths.js';
import { type AccessRefusal, shownToken, unauthorized } from '../http/admin-access.js';
import type { ClientTokens } from '../http/client-tokens.js';
import { onceClosed } from '../http/connections.js';
import { isRead, replyText } from '../http/replies.js';
import { MCP_PATH } from '../routes/mcp-routes.js';
import { PAGE_PATH } from '../routes/page-routes.js';
import { quoted } from '../text.js';
import { METRICS_PATH } from './control-routes.js';

/**
 * Paths that need no token because they reveal nothing about the cluster. These are the health check, the status page
 * without its data, and the peer WebSocket paths, which only answer "upgrade required".
 */
const OPEN_PATHS = [HEALTH_PATH, PAGE_PATH, TREE_PATH, MUX_PATH];

/** Returns the paths that clients may request without a token. */
export function openPathsOf({ protectMetrics = false }: Pick<NodeConfig, 'protectMetrics'>): ReadonlySet<string> {
  return new Set([...OPEN_PATHS, ...(protectMetrics ? [] : [METRICS_PATH])]);
}

/** Authorizes client requests by their bearer token. Peer and admin routes have their own checks. */
export class ClientAccess {
  readonly #tokens: ClientTokens;
  readonly #openPaths: ReadonlySet<string>;
  #revision = 0;
  /** Open responses and the token each was authorized with. Bounded by the number of connections. */
  readonly #answers = new Map<ServerResponse, string>();

  constructor(tokens: ClientTokens, config: Pick<NodeConfig, 'protectMetrics'>) {
    this.#tokens = tokens;
    this.#openPaths = openPathsOf(config);
    tokens.onChange = () => this.#endWithdrawn();
  }

  /** True if clients must send a token. */
  get isAsked(): boolean {
    return this.#tokens.areNeeded;
  }

  /** Returns true if the request is allowed. Otherwise sends the error response and returns false. */
  admit(req: IncomingMessage, res: ServerResponse, path: string): boolean {
    if (!this.#tokens.areNeeded || this.#openPaths.has(path)) return true;
    const token = shownToken(req);
    // Any MCP request needs read access. The MCP server checks write access for each tool call.
    const refusal = this.refusalOf(token, isRead(req) || path === MCP_PATH, path);
    if (refusal !== undefined) replyText(req, res, refusal.status, refusal.text, refusal.headers);
    else if (token !== undefined) this.#follow(res, token);
    return refusal === undefined;
  }

  /** Changes whenever the set of valid tokens changes. */
  get revision(): number {
    return this.#revision;
  }

  /** Returns why `token` may not make this read or write, or `undefined` if it may. */
  refusalOf(token: string | undefined, isRead: boolean, path?: string): AccessRefusal | undefined {
    if (!this.#tokens.areNeeded) return undefined;
    if (token === undefined) return unauthorized('Client token required: send it as Authorization: Bearer TOKEN');
    const holder = this.#tokens.holderOf(token);
    if (holder === undefined) return forbidden('Invalid or revoked client token');
    if (holder.may === 'ask' && path !== TOPOLOGY_PATH)
      return forbidden(`A node’s token is only valid for ${TOPOLOGY_PATH}`);
    if (holder.may === 'write' || isRead) return undefined;
    return forbidden(`The client token of ${quoted(holder.name)} is read-only`);
  }

  #follow(res: ServerResponse, token: string): void {
    this.#answers.set(res, token);
    onceClosed(res, () => this.#answers.delete(res));
  }

  /** Closes responses whose token was revoked. A stream would otherwise stay open forever. */
  #endWithdrawn(): void {
    this.#revision++;
    for (const [res, token] of this.#answers) if (this.#tokens.holderOf(token) === undefined) res.destroy();
  }
}

function forbidden(text: string): AccessRefusal {
  return { status: 403, text, headers: [] };
}
