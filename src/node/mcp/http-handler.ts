import type { IncomingMessage, ServerResponse } from 'node:http';
import { toNodeHandler } from '@modelcontextprotocol/node';
import { createMcpHandler } from '@modelcontextprotocol/server';
import type { Repram } from '../../client/index.js';
import type { Log } from '../../gossip/ports/ports.js';
import { reasonOf } from '../text.js';
import { createMcpServer } from './server.js';

/** Handles MCP requests over the Streamable HTTP transport. */
export interface McpHttp {
  /** @param message the parsed request body, if any */
  answer(req: IncomingMessage, res: ServerResponse, message: unknown, token: string | undefined): Promise<void>;
  /** Closes streams that would otherwise stay open forever. */
  close(): Promise<void>;
}

/**
 * Creates a stateless handler that offers the same tools for every protocol version.
 *
 * @param refusalOf returns why a token may not read or write, or `undefined` if it may
 */
export function createMcpHttp(
  notes: Repram,
  refusalOf: (token: string | undefined, isReadOnly: boolean) => string | undefined,
  log: Log,
): McpHttp {
  const handler = createMcpHandler(
    ({ authInfo }) => createMcpServer({ notes, refusalOf: (isReadOnly) => refusalOf(authInfo?.token, isReadOnly) }),
    {
      // Proxies close connections that are idle for a minute, but a call can wait for five. Streaming keeps the
      // connection alive.
      responseMode: 'sse',
      onerror: (error) => log.debug('MCP request failed', { reason: reasonOf(error) }),
      logger: {},
    },
  );
  const nodeHandler = toNodeHandler(handler);
  return {
    answer: (req, res, message, token) => {
      const auth = token === undefined ? {} : { auth: { token, clientId: 'client', scopes: [] } };
      return nodeHandler(Object.assign(req, auth) as Parameters<typeof nodeHandler>[0], res, message);
    },
    close: () => handler.close(),
  };
}
