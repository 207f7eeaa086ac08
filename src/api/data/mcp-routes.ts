import { setMaxListeners } from 'node:events';
import type { Repram } from '../../client/index.js';
import type { Contact } from '../../mcp/contact.js';
import type { McpCaller, McpHttp } from '../../mcp/http-handler.js';
import { shownToken } from '../../network/http/admin-access.js';
import { parseMessage, TOO_MANY_VALUES } from '../../network/http/mcp-message.js';
import { DRAINING_REPLY, jsonReply, type Reply, textReply } from '../../network/http/replies.js';
import type { Log } from '../../ports/ports.js';
import type { CallCounts } from '../calls/call-counts.js';
import type { ClientAccess } from '../calls/client-access.js';
import { MCP_PATH } from '../calls/paths.js';
import type { RouteRequest } from '../calls/route-request.js';

/** The "parse error" response (JSON-RPC 2.0 section 5.1). */
const NO_JSON: Reply = jsonReply(400, rpcError(-32_700, 'the body is not valid JSON'));

/** Clients that use the HTTP+SSE transport start with a GET, so the error names the transport they need. */
export const ONLY_POST: Reply = jsonReply(
  405,
  rpcError(-32_000, 'only POST is allowed: use the Streamable HTTP transport, not HTTP+SSE'),
  ['Allow', 'POST'],
);

function rpcError(code: number, message: string): object {
  return { jsonrpc: '2.0', id: null, error: { code, message } };
}

interface McpRouteParts {
  readonly log: Log;
  readonly counts: Pick<CallCounts, 'countMcpRejection'>;
  /** Returns a client that reads and writes through this node, with a caller's token. */
  readonly notes: (token: string | undefined) => Repram;
  readonly contact: Contact;
  readonly access: Pick<ClientAccess, 'whyNotPermitted' | 'holderOf'>;
}

/** Serves MCP over HTTP, so that an agent only needs the node's URL. The MCP code is loaded on the first request. */
export class McpRoutes {
  /** One for each valid token that has been used. */
  readonly #clients = new Map<string | undefined, Repram>();
  readonly #parts: McpRouteParts;
  readonly #stopping = new AbortController();
  #http: Promise<McpHttp> | undefined;

  constructor(parts: McpRouteParts) {
    this.#parts = parts;
    // Each read in progress has a listener, so the node's connection limit bounds them.
    setMaxListeners(0, this.#stopping.signal);
  }

  async answer(request: RouteRequest): Promise<Reply | undefined> {
    const { req } = request;
    const message = parseMessage(await request.body());
    if (message === 'too large') return textReply(413, TOO_MANY_VALUES);
    if (message === 'invalid') return NO_JSON;
    if (request.res.destroyed) return undefined;
    // The shutdown may have started while the body was arriving.
    if (this.#stopping.signal.aborted) return DRAINING_REPLY;
    this.#http ??= this.#load();
    const loading = this.#http;
    return { respond: async (res) => (await loading).answer(req, res, message.json, shownToken(req)) };
  }

  /** Ends waiting calls with an error, so that they don't hold up the shutdown. */
  async close(): Promise<void> {
    this.#stopping.abort(new Error('the node is shutting down: call the tool again, or use another node'));
    await (await this.#http)?.close();
  }

  /** A forgotten client closes its connections once they are idle. */
  forgetRevoked(): void {
    for (const token of this.#clients.keys())
      if (this.#parts.access.whyNotPermitted(token, 'read')) this.#clients.delete(token);
  }

  #callerOf(shown: string | undefined): McpCaller {
    const { access } = this.#parts;
    // A node without tokens accepts any, so its callers share one client.
    const token = access.whyNotPermitted(undefined, 'read') === undefined ? undefined : shown;
    const notes = this.#clients.get(token) ?? this.#parts.notes(token);
    this.#clients.set(token, notes);
    return {
      notes,
      scope: access.holderOf(token).scope.limits,
      whyForbidden: (isReadOnly) => access.whyNotPermitted(token, isReadOnly ? 'read' : 'write', MCP_PATH)?.text,
    };
  }

  async #load(): Promise<McpHttp> {
    const { createMcpHttp } = await import('../../mcp/http-handler.js');
    const { contact, log, counts } = this.#parts;
    return createMcpHttp(
      (token) => this.#callerOf(token),
      contact,
      log,
      this.#stopping.signal,
      (status) => counts.countMcpRejection(status),
    );
  }
}
