import { randomUUID } from 'node:crypto';
import { serveStdio } from '@modelcontextprotocol/server/stdio';
import { RepramError } from '../../basics/error.js';
import { hasRootListSource, hasSeeds } from '../../config/checks.js';
import type { NodeConfig } from '../../config/node-config.js';
import { type ConfigResult, resolveConfig } from '../../config/resolve.js';
import type { ConfigInput } from '../../config/sources.js';
import { yesNo } from '../../config/text-types.js';
import { itemsOf, type OptionValues } from '../../config/value-types.js';
import { FOLLOW_VARIABLE, RELEASE_VARIABLE, URL_VARIABLE, variableText } from '../../config/variables.js';
import type { Contact } from '../../mcp/contact.js';
import { runOnNode } from '../../mcp/node-runner.js';
import { createMcpServer, type NotesAccess } from '../../mcp/server.js';
import type { Runner } from '../../mcp/tool-call.js';
import { quoted, readTextFile } from '../../runtime/text.js';
import { clientTokenOf, givenNodes, secretsOf } from '../client-options.js';
import { EXIT, reportError } from '../errors.js';
import { type CliIo, endSoon, type StoppableNode, say } from '../io.js';
import { firstSignal } from '../process-io.js';
import { runConfigured, type StartFlags } from '../start.js';
import { connectTo, runnerOf, scopeOf } from './as-client.js';
import { printClientConfig } from './client-config.js';
import { withPatientEndings } from './endings.js';
import { Holdings } from './holdings.js';
import { LineTransport } from './line-transport.js';
import { TokenFallback } from './token-fallback.js';

export interface McpFlags extends StartFlags {
  readonly follow?: readonly string[];
  readonly releaseOnExit?: true;
  readonly printClientConfig?: true;
}

/** What the server needs, whether it is a client or embeds a node. */
interface Serving {
  readonly secret: ReturnType<typeof secretsOf>;
  readonly releasesOnExit: boolean;
}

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
 * `mcp`: serves the MCP tools until stdin closes or a signal arrives. With `REPRAM_URL` or `--follow`, it is a client.
 * Otherwise it embeds a node.
 */
export async function runMcp(io: CliIo, flags: McpFlags, nodeFlags: ConfigInput['flags']): Promise<number> {
  return endSoon(io, await run(io, flags, nodeFlags).catch((error) => reportError(io, error)));
}

async function run(io: CliIo, flags: McpFlags, nodeFlags: ConfigInput['flags']): Promise<number> {
  const serving = { secret: secretsOf(io), releasesOnExit: flags.releaseOnExit ?? releasesOnExit(io) };
  const prefixes = flags.follow ?? itemsOf(variableText(io.env, FOLLOW_VARIABLE) ?? '');
  const print = (): Promise<number> => printClientConfig(io, nodeFlags, prefixes).then(() => EXIT.ok);
  if (variableText(io.env, URL_VARIABLE)) {
    // Throws if a URL is invalid, such as one with a password.
    givenNodes(io, {});
    return flags.printClientConfig ? print() : runAsClient(io, undefined, serving, prefixes);
  }
  const result = withPrivatePort(configOf({ flags: nodeFlags, env: io.env, readFile: readTextFile }));
  const needsNode = prefixes.length === 0 && !flags.printClientConfig;
  if (needsNode || !result.ok || flags.printConfig) return runWithNode(io, flags, result, serving);
  for (const warning of result.warnings) void say(io, `warning: ${warning}`);
  if (prefixes.length > 0 && result.config.peers.length === 0) {
    const name = flags.follow ? '--follow' : FOLLOW_VARIABLE;
    throw new RepramError('BAD_USAGE', `${name} needs a cluster; set ${URL_VARIABLE} or REPRAM_PEERS`);
  }
  return flags.printClientConfig ? print() : runAsClient(io, result.config, serving, prefixes);
}

function releasesOnExit({ env }: CliIo): boolean {
  const text = variableText(env, RELEASE_VARIABLE) || 'false';
  const parsed = yesNo.parse(text);
  if (parsed.ok) return parsed.value;
  throw new RepramError('BAD_USAGE', `${RELEASE_VARIABLE}: invalid value ${quoted(text)}; expected ${yesNo.allowed}`);
}

async function runAsClient(
  io: CliIo,
  config: NodeConfig | undefined,
  serving: Serving,
  prefixes: readonly string[],
): Promise<number> {
  const notes = await connectTo(io, config, serving.secret);
  await serve(io, serving, { notes, run: runnerOf(io, notes, prefixes), scope: await scopeOf(io, notes) });
  // Mirrors keep the process alive.
  if (prefixes.length > 0) void notes.close();
  return EXIT.ok;
}

async function runWithNode(io: CliIo, flags: StartFlags, result: ConfigResult, serving: Serving): Promise<number> {
  const { secret } = serving;
  const nodeEnded = new AbortController();
  let fallback: TokenFallback | undefined;
  let served: Promise<void> | undefined;
  const code = await runConfigured(io, flags, result, (starting, config) => {
    const notes = starting.then((node) => {
      fallback = fallbackOf(io, node, config, secret);
      void fallback?.watch(nodeEnded.signal);
      return secret ? node.encryptedClient(secret) : node.client;
    });
    served = serve(io, serving, {
      notes,
      run: async (call) => fallback?.run(call) ?? runOnNode((await starting).contact, call, true),
      complete: starting.then(({ contact }) => untilReady(io, contact)),
    });
    return served.finally(() => nodeEnded.abort());
  }).finally(() => nodeEnded.abort());
  if (fallback?.isClient) await served;
  if (code !== EXIT.leftBehind && !fallback?.hasLostNotes) return code;
  void say(io, 'some notes may be lost, because the cluster has not confirmed them');
  return EXIT.leftBehind;
}

/** Returns `undefined` if `mcp` can't work as a client of the node's peers. */
function fallbackOf(
  io: CliIo,
  node: StoppableNode,
  config: NodeConfig,
  secret: Serving['secret'],
): TokenFallback | undefined {
  if (config.inbound !== 'false' || config.peers.length === 0 || clientTokenOf(io) === undefined) return undefined;
  // With a secret, a refusal may pass, such as during a rotation.
  if (config.clusterSecrets.length > 0) return undefined;
  return new TokenFallback({
    node,
    connect: async () => ({
      cluster: await connectTo(io, config, false),
      run: runnerOf(io, await connectTo(io, config, secret)),
    }),
    say: (line) => void say(io, line),
  });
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

async function untilReady(io: CliIo, contact: Contact): Promise<void> {
  const signal = AbortSignal.timeout(READY_WITHIN_MS);
  const mayAttach = () => !contact.isRefused && contact.outage?.kind !== 'offline';
  while (!signal.aborted && mayAttach() && !contact.isReady) await io.pause(READY_PERIOD_MS, signal);
}

/** Resolves after stdin has closed or a signal has arrived. */
async function serve(io: CliIo, serving: Serving, access: NotesAccess & { readonly run: Runner }): Promise<void> {
  // If the node fails to start, tool calls return the error, and `runConfigured` reports it too.
  const transport = new LineTransport(io, Promise.allSettled([access.notes, access.complete]));
  const stopping = new AbortController();
  const run = withPatientEndings(access.run, stopping.signal);
  const holdings = serving.releasesOnExit ? new Holdings(run) : undefined;
  const own = { session: randomUUID(), isEncrypted: serving.secret !== false, stopping: stopping.signal };
  const server = serveStdio(() => createMcpServer({ ...access, ...own, run: holdings?.run ?? run }), {
    transport,
  });
  await Promise.race([transport.ended.then(() => server.close()), firstSignal(io)]);
  stopping.abort(new Error('mcp is exiting'));
  const left = (await holdings?.release()) ?? 0;
  if (left > 0)
    void say(
      io,
      `warning: could not release ${left} of this agent's locks and tasks; they stay taken until they expire`,
    );
}
