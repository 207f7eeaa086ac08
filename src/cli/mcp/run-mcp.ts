import { randomUUID } from 'node:crypto';
import { serveStdio } from '@modelcontextprotocol/server/stdio';
import type { Client } from '../../client/client.js';
import { jsonIn } from '../../client/json-answers.js';
import { createHttpRequest } from '../../node/api-client/http.js';
import { hasRootListSource, hasSeeds } from '../../node/config/checks.js';
import { type ConfigResult, resolveConfig } from '../../node/config/resolve.js';
import type { Prefixes } from '../../node/config/scope.js';
import type { ConfigInput } from '../../node/config/sources.js';
import type { OptionValues } from '../../node/config/value-types.js';
import { URL_VARIABLE, variableText } from '../../node/config/variables.js';
import type { Contact } from '../../node/contact.js';
import { runOnNode } from '../../node/mcp/node-runner.js';
import { createMcpServer, type NotesAccess } from '../../node/mcp/server.js';
import { ownUrl } from '../../node/own-url.js';
import { readTextFile } from '../../node/text.js';
import { clientTokenOf, secretsOf } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT, reportError } from '../errors.js';
import { type CliIo, endSoon } from '../io.js';
import { firstSignal } from '../process-io.js';
import { runConfigured, type StartFlags } from '../start.js';
import { LineTransport } from './line-transport.js';

const LOOPBACK = '127.0.0.1';

/**
 * Defaults for the embedded node. The drain timeout is short because MCP clients kill a server that takes more than
 * about four seconds to exit.
 */
const DEFAULTS: Partial<OptionValues> = {
  httpPort: 0,
  network: 'private',
  maxStorageBytes: 50 * 1024 * 1024,
  logLevel: 'warn',
  drainTimeoutMs: 3000,
};

/**
 * `mcp`: serves the MCP tools until stdin closes or a signal arrives. Uses the nodes in `REPRAM_URL` if set, otherwise
 * an embedded node.
 */
export async function runMcp(io: CliIo, flags: StartFlags, nodeFlags: ConfigInput['flags']): Promise<number> {
  return endSoon(io, await run(io, flags, nodeFlags).catch((error) => reportError(io, error)));
}

/** Timeout for each call to the nodes in `REPRAM_URL`. */
const TIMEOUT_MS = 30_000;

async function run(io: CliIo, flags: StartFlags, nodeFlags: ConfigInput['flags']): Promise<number> {
  const urls = variableText(io.env, URL_VARIABLE);
  const secret = secretsOf(io);
  const isEncrypted = secret !== false;
  if (urls) {
    const notes = await clusterClient(io, { timeout: TIMEOUT_MS }, { secret, isLasting: true });
    const askScope = async (): Promise<Prefixes | undefined> => (clientTokenOf(io) ? scopeOf(notes) : undefined);
    await Promise.race([firstSignal(io), serve(io, { notes, isEncrypted, scope: await askScope(), askScope })]);
    return EXIT.ok;
  }
  const config = withPrivatePort(configOf({ flags: nodeFlags, env: io.env, readFile: readTextFile }));
  return runConfigured(io, flags, config, (starting, config) =>
    serve(io, {
      notes: starting.then((node) => (secret ? node.encryptedClient(secret) : node.client)),
      run: async (call) => runOnNode((await starting).contact, call),
      complete: starting.then(({ port, contact }) => untilReady(io, ownUrl(config, port), contact)),
      isEncrypted,
    }),
  );
}

/**
 * Resolves the embedded node's configuration. Without `--address`, the node listens on loopback only and attaches to a
 * peer instead of becoming a member. Agents are often killed, and a dead member would still count toward the cluster's
 * quorum.
 */
function configOf(input: ConfigInput): ConfigResult {
  const given = resolveConfig(input, DEFAULTS);
  if (!given.ok || given.origins.address.kind !== 'default') return given;
  const hasPeers = hasSeeds(given.config) || hasRootListSource(given.config);
  return resolveConfig(input, { ...DEFAULTS, host: LOOPBACK, ...(hasPeers && { inbound: 'false' }) });
}

/** No other program expects a port that the system picks. */
function withPrivatePort(result: ConfigResult): ConfigResult {
  if (!result.ok || result.config.httpPort !== 0) return result;
  return { ...result, config: { ...result.config, isPortPrivate: true } };
}

/**
 * How long to wait for a new node to catch up with its peers, in milliseconds. After that, reads use whatever data it
 * has.
 */
const READY_WITHIN_MS = 5000;
const READY_PERIOD_MS = 50;

async function untilReady(io: CliIo, url: string, contact: Contact): Promise<void> {
  const signal = AbortSignal.timeout(READY_WITHIN_MS);
  // Skip verification: this is our own certificate, and it may only cover the name that other nodes use.
  const ask = createHttpRequest({ rejectUnauthorized: false });
  const isReady = () =>
    ask({ method: 'GET', origin: url, path: '/readyz', timeoutMs: READY_WITHIN_MS, maxBytes: Infinity, signal }).then(
      ({ status }) => status === 200,
      () => false,
    );
  while (!signal.aborted && contact.outage?.kind !== 'offline' && !(await isReady()))
    await io.pause(READY_PERIOD_MS, signal);
}

async function serve(io: CliIo, access: NotesAccess): Promise<void> {
  // If the node fails to start, tool calls return the error, and `runConfigured` reports it too.
  const transport = new LineTransport(io, Promise.allSettled([access.notes, access.complete]));
  const session = randomUUID();
  const server = serveStdio(() => createMcpServer({ ...access, session }), { transport });
  await transport.ended;
  await server.close();
}

/** The server must start even if no node answers. */
const SCOPE_WITHIN_MS = 3000;

/** Returns `undefined` if the token has no scope, or no node says so. A rejected call still names the prefixes. */
async function scopeOf(notes: Client): Promise<Prefixes | undefined> {
  try {
    return jsonIn<{ readonly scope: Prefixes }>(await notes.askStatus(AbortSignal.timeout(SCOPE_WITHIN_MS)), 'scope')
      .scope;
  } catch {
    return undefined;
  }
}
