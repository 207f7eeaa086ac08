import { setMaxListeners } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Repram } from '../../client/index.js';
import type { Contact } from '../../mcp/contact.js';
import type { McpCaller, McpHttp } from '../../mcp/http-handler.js';
import { shownToken } from '../../network/http/admin-access.js';
import type { BodyReader } from '../../network/http/bodies.js';
import { MAX_MESSAGE_BYTES, parseMessage, TOO_MANY_VALUES } from '../../network/http/mcp-message.js';
import { BASE_HEADERS, corsHeaders, pairsOf, reply, replyText } from '../../network/http/replies.js';
import type { Log } from '../../ports/ports.js';
import type { CallCounts } from '../calls/call-counts.js';
import type { ClientAccess } from '../calls/client-access.js';
import { MCP_PATH } from '../calls/paths.js';
import { replyToBadBody } from './data-routes.js';

/** The "parse error" response (JSON-RPC 2.0 section 5.1). */
const NO_JSON = '{"jsonrpc":"2.0","id":null,"error":{"code":-32700,"message":"the body is not valid JSON"}}';

/** Clients that use the HTTP+SSE transport start with a GET, so the error names the transport they need. */
const ONLY_POST = JSON.stringify({
  jsonrpc: '2.0',
  id: null,
  error: { code: -32_000, message: 'only POST is allowed: use the Streamable HTTP transport, not HTTP+SSE' },
});

interface McpRouteParts {
  readonly log: Log;
  readonly counts: Pick<CallCounts, 'countMcpRejection'>;
  /** Returns a client that reads and writes through this node, with a caller's token. */
  readonly notes: (token: string | undefined) => Repram;
  readonly contact: Contact;
  readonly access: Pick<ClientAccess, 'whyNotPermitted' | 'holderOf'>;
  readonly bodies: Pick<BodyReader, 'read' | 'largestBytes'>;
}

/** Serves MCP over HTTP, so that an agent only needs the node's URL. The MCP code is loaded on the first request. */
export class McpRoutes {
  /** The tools call the other routes with the caller's token, and those check the names. */
  readonly names = 'none';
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

  async handle(req: IncomingMessage, res: ServerResponse): Promise<void> {
    const { bodies } = this.#parts;
    if (req.method !== 'POST')
      return reply(res, 405, Buffer.from(ONLY_POST), ['Content-Type', 'application/json', 'Allow', 'POST']);
    const message = await this.#messageOf(req, res, bodies);
    if (res.writableEnded || res.destroyed) return;
    // The shutdown may have started while the body was arriving.
    if (this.#stopping.signal.aborted)
      return replyText(res, 503, 'Shutting down', ['Retry-After', '1', 'Connection', 'close']);
    this.#http ??= this.#load();
    for (const [name, value] of pairsOf([...BASE_HEADERS, ...corsHeaders(req.headers.origin)]))
      res.setHeader(name, value);
    await (await this.#http).answer(req, res, message, shownToken(req));
  }

  /** Ends waiting calls with an error, so that they don't hold up the shutdown. */
  async close(): Promise<void> {
    this.#stopping.abort(new Error('the node is shutting down: call the tool again, or use another node'));
    await (await this.#http)?.close();
  }

  /** Reads and parses the body of a POST. If that fails, sends the error response. */
  async #messageOf(req: IncomingMessage, res: ServerResponse, bodies: McpRouteParts['bodies']): Promise<unknown> {
    const maxBytes = Math.min(MAX_MESSAGE_BYTES, bodies.largestBytes);
    const body = await bodies.read(req, maxBytes, 'clients');
    if (!body.ok) return replyToBadBody(res, body.reason, maxBytes);
    const parsed = parseMessage(body.bytes);
    if (parsed === 'too large') return replyText(res, 413, TOO_MANY_VALUES);
    if (parsed === 'invalid') return reply(res, 400, Buffer.from(NO_JSON), ['Content-Type', 'application/json']);
    return parsed.json;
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
