import type { IncomingMessage, ServerResponse } from 'node:http';
import { toNodeHandler } from '@modelcontextprotocol/node';
import { createMcpHandler } from '@modelcontextprotocol/server';
import type { Repram } from '../../client/index.js';
import type { Log } from '../../gossip/ports/ports.js';
import { reasonOf } from '../text.js';
import { withoutEmptyFields } from './placeholders.js';
import { createMcpServer } from './server.js';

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
 * @param refusalOf returns why a token may not read or write, or `undefined` if it may
 * @param stopping ends the calls that only read
 */
export function createMcpHttp(
  notes: Repram,
  refusalOf: (token: string | undefined, isReadOnly: boolean) => string | undefined,
  log: Log,
  stopping: AbortSignal,
): McpHttp {
  const handler = createMcpHandler(
    ({ authInfo }) =>
      createMcpServer({ notes, refusalOf: (isReadOnly) => refusalOf(authInfo?.token, isReadOnly), stopping }),
    {
      // Proxies close connections that are idle for a minute, but a call can wait for five. Streaming keeps the
      // connection alive.
      responseMode: 'sse',
      onerror: (error) => log.debug('MCP request failed', { reason: reasonOf(error) }),
      logger: {},
    },
  );
  const nodeHandler = toNodeHandler(handler);
  /** The responses to tool calls that are still open. Bounded by the node's connection limit. */
  const calls = new Set<Promise<void>>();
  return {
    answer: (req, res, message, token) => {
      const auth = token === undefined ? {} : { auth: { token, clientId: 'client', scopes: [] } };
      // The SDK wants both types spelled out, although it answers every call with an event stream.
      if (acceptsEventStream(req.headers.accept)) req.headers.accept = 'application/json, text/event-stream';
      const request = Object.assign(req, auth) as Parameters<typeof nodeHandler>[0];
      const answered = nodeHandler(request, res, withoutEmptyFields(message));
      if ((message as { readonly method?: unknown } | null | undefined)?.method === 'tools/call') calls.add(answered);
      return answered.finally(() => calls.delete(answered));
    },
    close: async () => {
      // The handler would cut these calls off without a result.
      await Promise.allSettled(calls);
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
