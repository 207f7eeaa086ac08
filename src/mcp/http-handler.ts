import { randomUUID } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { toNodeHandler } from '@modelcontextprotocol/node';
import { createMcpHandler } from '@modelcontextprotocol/server';
import { fittedName } from '../client/fitted-name.js';
import { onceHalfClosed } from '../network/http/connections.js';
import type { Log } from '../ports/ports.js';
import { reasonOf } from '../runtime/text.js';
import type { Contact } from './contact.js';
import { runOnNode } from './node-runner.js';
import { withoutEmptyFields } from './placeholders.js';
import { createMcpServer, type NotesAccess } from './server.js';

/** Clients repeat this header from the `initialize` response. It only tells them apart, so no node stores it. */
const SESSION_ID = 'mcp-session-id';

/** The id ends in the client's name, because older revisions of MCP send that only with `initialize`. */
function newSessionId(name: unknown): string {
  return `${randomUUID()}.${Buffer.from(fittedName(name) ?? '').toString('base64url')}`;
}

function agentOf(session: unknown): string {
  return Buffer.from(String(session).split('.')[1] ?? '', 'base64url').toString();
}

const ABANDONED = 'the call was cancelled, and took no task or lock; call the tool again if you still need one';

/** The fields of a JSON-RPC message that are read before the SDK has checked it. */
interface Message {
  readonly id?: unknown;
  readonly method?: unknown;
  readonly params?: { readonly requestId?: unknown; readonly clientInfo?: { readonly name?: unknown } | null } | null;
}

/** A tool call whose response is still open. */
interface OpenCall {
  readonly id: unknown;
  /** The client's token, and its session id or else its address. */
  readonly caller: string;
  cancel(): void;
}

/** What depends on the caller's token. */
export type McpCaller = Pick<NotesAccess, 'notes' | 'scope' | 'whyForbidden'>;

/** Handles MCP requests over the Streamable HTTP transport. */
export interface McpHttp {
  /** @param message the parsed request body */
  answer(req: IncomingMessage, res: ServerResponse, message: unknown, token: string | undefined): Promise<void>;
  /** Waits for the tool calls in progress, then closes streams that would otherwise stay open forever. */
  close(): Promise<void>;
}

/**
 * Creates a stateless handler that offers the same tools for every protocol version.
 *
 * @param stopping ends the calls that only read
 */
export function createMcpHttp(
  callerOf: (token: string | undefined) => McpCaller,
  contact: Contact,
  log: Log,
  stopping: AbortSignal,
  onRejected: (status: number) => void,
): McpHttp {
  const handler = createMcpHandler(
    ({ authInfo }) => {
      const access = authInfo?.extra?.['access'] as McpCaller;
      return createMcpServer({ ...access, run: (call) => runOnNode(contact, call), stopping, onRejected });
    },
    {
      // Proxies close connections that are idle for a minute, but a call can wait for five. Streaming keeps the
      // connection alive.
      responseMode: 'sse',
      onerror: (error) => log.debug('MCP request failed', { reason: reasonOf(error) }),
      logger: {},
    },
  );
  const nodeHandler = toNodeHandler(handler);
  /** The tool calls by response. Bounded by the node's connection limit. */
  const calls = new Map<Promise<void>, OpenCall>();
  // The SDK has a separate server for each request, so it can't find the call that a notification cancels.
  const cancelCall = (id: unknown, caller: string): void => {
    const matches = [...calls.values()].filter((call) => call.id === id && call.caller === caller);
    // Several matches belong to different clients without a session id.
    if (matches.length === 1) matches[0]?.cancel();
  };
  return {
    answer: (req, res, message, token) => {
      const { id, method, params }: Message = Object(message);
      const session = (req.headers[SESSION_ID] as string | undefined) || undefined;
      const caller = JSON.stringify([token, session ?? req.socket.remoteAddress]);
      if (method === 'initialize') res.setHeader(SESSION_ID, newSessionId(params?.clientInfo?.name));
      res.appendHeader('Access-Control-Expose-Headers', SESSION_ID);
      if (method === 'notifications/cancelled') cancelCall(params?.requestId, caller);
      const abandoned = new AbortController();
      const abandon = (): void => abandoned.abort(new Error(ABANDONED));
      // A client that exits only half-closes the connection, which the SDK doesn't notice.
      onceHalfClosed(res, abandon);
      const cancelled = new AbortController();
      // Without a session id, the cancellation may come from another client, so the caller still needs a response.
      const cancel = session === undefined ? abandon : (): void => cancelled.abort();
      const signals = { abandoned: abandoned.signal, cancelled: cancelled.signal };
      const access: NotesAccess = { ...callerOf(token || undefined), ...signals, session, agent: agentOf(session) };
      // `auth` is the only data of a request that the SDK passes on to the server.
      const auth = { token: token ?? '', clientId: 'client', scopes: [], extra: { access } };
      // The SDK wants both types spelled out, although it answers every call with an event stream.
      if (acceptsEventStream(req.headers.accept)) req.headers.accept = 'application/json, text/event-stream';
      const request = Object.assign(req, { auth }) as Parameters<typeof nodeHandler>[0];
      const answered = nodeHandler(request, res, withoutEmptyFields(message));
      if (method === 'tools/call') calls.set(answered, { id, caller, cancel });
      return answered.finally(() => calls.delete(answered));
    },
    close: async () => {
      // The handler would cut these calls off without a result.
      await Promise.allSettled(calls.keys());
      await handler.close();
    },
  };
}

/** The most specific matching range decides, and no header accepts everything (RFC 9110 section 12.5.1). */
function acceptsEventStream(accept = '*/*'): boolean {
  const ranges = accept.split(',').map((range) => range.split(';').map((part) => part.trim().toLowerCase()));
  const match = ['text/event-stream', 'text/*', '*/*']
    .map((wanted) => ranges.find(([type]) => type === wanted))
    .find((range) => range !== undefined);
  return match !== undefined && !match.some((part) => /^q=0(\.0*)?$/.test(part));
}
