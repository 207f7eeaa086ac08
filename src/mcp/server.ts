import {
  type CallToolResult,
  ProtocolError,
  ProtocolErrorCode,
  Server,
  type Tool as ToolInfo,
} from '@modelcontextprotocol/server';
import { z } from 'zod';
import { RepramError } from '../basics/error.js';
import type { Client } from '../client/client.js';
import { BadUsage, ClientError } from '../client/errors.js';
import { fittedName } from '../client/fitted-name.js';
import type { Repram } from '../client/index.js';
import { onAbort } from '../client/time.js';
import { describeScope, type Prefixes } from '../config/scope.js';
import type { ErrorCode } from '../contract/error-codes.js';
import { reasonOf } from '../runtime/text.js';
import { VERSION } from '../runtime/version.js';
import type { Tool, ToolAnswer } from './tool.js';
import { type Runner, runTool } from './tool-call.js';
import { TOOLS } from './tools.js';

const INSTRUCTIONS =
  'A shared key-value store in which agents leave notes for each other. Each note is deleted when its TTL expires. ' +
  'Agree on a key with the agent that will read the note, or list keys by prefix. Queues share out tasks among agents. ' +
  'Locks let one agent at a time work on something. Counters keep a shared count or enforce a limit.';

/** Tells the agent who can read what it stores. */
const PRIVACY = {
  plain: 'Anyone who can reach the nodes can read a note, so do not store secrets.',
  encrypted:
    'Notes are encrypted, and only holders of the same secret can read them. Keys are not, so keep secrets out of keys.',
} as const;

/** Interval between progress notifications. Without them, clients time out after about a minute. */
const PROGRESS_MS = 15_000;

/** An error may quote an argument of any size. */
const MAX_ERROR_CHARACTERS = 4000;

/** The store that the tools operate on. */
export interface NotesAccess {
  /**
   * The client that the tools use. If this is a promise, only tool calls wait for it, and other requests are answered
   * right away.
   */
  readonly notes: Repram | Promise<Repram>;
  readonly run?: Runner;
  /** Resolves when this node has received the data from other nodes. Read-only tools wait for this. */
  readonly complete?: Promise<void> | undefined;
  /** The prefixes that the caller's token is limited to. */
  readonly scope?: Prefixes | undefined;
  /** Whether `notes` has a secret. */
  readonly isEncrypted?: boolean;
  /** Returns why the caller may not use a tool, or `undefined` if it may. */
  readonly whyForbidden?: (isReadOnly: boolean) => string | undefined;
  /** Called with an HTTP status if a tool call fails because of its token or its arguments. */
  readonly onRejected?: (status: number) => void;
  /** Aborts when the node starts to shut down. Reads and takes then fail with its reason, while writes finish. */
  readonly stopping?: AbortSignal;
  /** See `ToolContext`. Only for a server that handles a single request. */
  readonly abandoned?: AbortSignal | undefined;
  /** Ends the tool call without a response, as MCP asks. Only for a server that handles a single request. */
  readonly cancelled?: AbortSignal | undefined;
  /** See `ToolContext`. */
  readonly session?: string | undefined;
  /** The MCP client's name, if it came with an earlier request. */
  readonly agent?: string | undefined;
}

/** Creates an MCP server with all tools. The caller connects it to a transport. */
export function createMcpServer(access: NotesAccess): Server {
  const { notes, complete, isEncrypted = false, whyForbidden, onRejected, stopping, abandoned } = access;
  const { scope, session, cancelled, run = runTool } = access;
  const limits = scope ? ` Your token may use ${describeScope(scope)}.` : '';
  const keyPrefix = async (): Promise<string> => scope?.keys[0] ?? '';
  const server = new Server(
    { name: 'repram', version: VERSION },
    {
      capabilities: { tools: {} },
      instructions: INSTRUCTIONS + limits,
      // The validator is only used for form input, which we never request. The default one would make up half of the
      // bundle.
      jsonSchemaValidator: { getValidator: () => () => ({ valid: false, data: undefined, errorMessage: '' }) },
    },
  );
  const agentOf = (): string | undefined => fittedName(server.getClientVersion()?.name ?? access.agent);
  server.setRequestHandler('tools/list', () => ({
    tools: Object.entries(TOOLS).map(([name, tool]) => infoOf(name, tool, isEncrypted, limits)),
  }));
  server.setRequestHandler('tools/call', async ({ params }, { mcpReq }) => {
    // Closing the server aborts its tool call, and ends the response stream.
    if (cancelled?.aborted) void server.close();
    else onAbort(cancelled, () => void server.close());
    const tool = Object.hasOwn(TOOLS, params.name) ? TOOLS[params.name] : undefined;
    if (tool === undefined) {
      onRejected?.(400);
      const names = Object.keys(TOOLS).join(', ');
      throw new ProtocolError(
        ProtocolErrorCode.InvalidParams,
        `unknown tool ${params.name}; available tools: ${names}`,
      );
    }
    const progressToken = mcpReq._meta?.progressToken;
    const startMs = performance.now();
    const tell = async (): Promise<void> => {
      if (progressToken === undefined || mcpReq.signal.aborted) return;
      const progress = Math.round((performance.now() - startMs) / 1000);
      await mcpReq.notify({ method: 'notifications/progress', params: { progressToken, progress } });
    };
    const telling = setInterval(tell, PROGRESS_MS);
    const read = new AbortController();
    // Passing `stopping` to `AbortSignal.any` would leak: in Node.js 20, a signal keeps an entry per derived signal.
    const ending = tool.isReadOnly || tool.endsAtShutdown ? stopping : undefined;
    const forget = onAbort(ending, () => read.abort(stopping?.reason));
    const refusal = whyForbidden?.(tool.isReadOnly);
    try {
      stopping?.throwIfAborted();
      if (refusal !== undefined) throw new Error(refusal);
      const signal = AbortSignal.any([mcpReq.signal, read.signal]);
      // `connect` always returns a `Client`. The tools need a few of its methods that aren't public.
      const context = {
        notes: (await notes) as Client,
        signal,
        abandoned,
        scope,
        keyPrefix,
        session,
        agent: agentOf(),
      };
      if (tool.isReadOnly) await complete;
      return resultOf(await run({ name: params.name, tool, args: tool.check(params.arguments ?? {}), context }));
    } catch (error) {
      const code = codeOf(access, error, refusal);
      const status = statusOf(error, code);
      if (status && ![mcpReq.signal, stopping, abandoned].some((signal) => signal?.aborted)) onRejected?.(status);
      return { ...resultOf({ error: faultOf(error).slice(0, MAX_ERROR_CHARACTERS), code }), isError: true };
    } finally {
      clearInterval(telling);
      forget();
    }
  });
  return server;
}

function infoOf(
  name: string,
  { description, inputSchema, isReadOnly, isDestructive }: Tool,
  isEncrypted: boolean,
  limits: string,
): ToolInfo {
  return {
    name,
    description:
      name === 'repram_store' ? `${description} ${PRIVACY[isEncrypted ? 'encrypted' : 'plain']}${limits}` : description,
    inputSchema: inputSchema as ToolInfo['inputSchema'],
    // MCP assumes that a tool is destructive and reaches the open world, unless it says otherwise.
    annotations: {
      readOnlyHint: isReadOnly,
      ...(!isReadOnly && { destructiveHint: isDestructive }),
      openWorldHint: false,
    },
  };
}

function resultOf(answer: ToolAnswer): CallToolResult {
  return { content: [{ type: 'text', text: typeof answer === 'string' ? answer : JSON.stringify(answer, null, 2) }] };
}

/** The status under which a rejection is counted. Other errors come from a node, which has counted them itself. */
function statusOf(error: unknown, code: ErrorCode): number | undefined {
  if (error instanceof ClientError) return error instanceof BadUsage ? 400 : undefined;
  if (code === 'bad_usage') return 400;
  return code === 'forbidden' ? 403 : 500;
}

function codeOf({ stopping, abandoned }: NotesAccess, error: unknown, refusal: string | undefined): ErrorCode {
  if (error instanceof ClientError) return error.code;
  // A `RepramError` means that the server's own node didn't start.
  if (error instanceof RepramError || error === stopping?.reason || error === abandoned?.reason) return 'unavailable';
  if (refusal !== undefined) return 'forbidden';
  return error instanceof z.ZodError ? 'bad_usage' : 'internal_error';
}

function faultOf(error: unknown): string {
  if (!(error instanceof z.ZodError)) return reasonOf(error);
  return error.issues.map(({ path, message }) => `${path.join('.')}: ${message}`).join('; ');
}
