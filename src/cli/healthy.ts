import { once } from 'node:events';
import { get as getHttp, type IncomingMessage } from 'node:http';
import { get as getHttps } from 'node:https';
import { durationText } from '../basics/duration.js';
import { RepramError } from '../basics/error.js';
import { printable } from '../basics/text.js';
import { isUpstreamHealth, type Reply } from '../client/upstream.js';
import { resolveConfig } from '../config/resolve.js';
import type { ConfigInput } from '../config/sources.js';
import { HEALTH_PATH, NODE_HEADER, READY_PATH } from '../contract/http-api.js';
import { readBody } from '../network/requests/http-call.js';
import { ownUrl } from '../node/own-url.js';
import { readTextFile, reasonOf } from '../runtime/text.js';
import { EXIT, messageOf, usageError } from './errors.js';
import { type CliIo, say } from './io.js';
import { readUrlFile } from './url-file.js';

export interface HealthyFlags {
  readonly ready?: true;
  /** In milliseconds. */
  readonly timeout: number;
}

const MAX_ANSWER_BYTES = 64 * 1024;

/** `healthy`: checks the node on this machine. Returns only 0 or 1, the exit codes that Docker accepts. */
export async function runHealthy(io: CliIo, flags: HealthyFlags, nodeFlags: ConfigInput['flags']): Promise<number> {
  try {
    const hasNodeFlags = Object.keys(nodeFlags).length > 0;
    const origin = (hasNodeFlags ? undefined : readUrlFile(io)) ?? configuredUrl(io, nodeFlags);
    const path = flags.ready ? READY_PATH : '/livez';
    const fault = await faultAt(origin, path, flags.timeout);
    if (fault === undefined) {
      await io.stdout.write(`${origin} is ${flags.ready ? 'ready' : 'alive'}\n`);
      return EXIT.ok;
    }
    await say(io, printable(`${origin}${path} ${fault}`));
  } catch (error) {
    await say(io, messageOf(error));
  }
  return EXIT.failure;
}

function configuredUrl({ env }: CliIo, flags: ConfigInput['flags']): string {
  const result = resolveConfig({ flags, env, readFile: readTextFile });
  if (!result.ok) throw new RepramError('BAD_CONFIG', result.problems.join('; '));
  const { config } = result;
  if (config.httpPort !== 0) return ownUrl(config, config.httpPort);
  throw usageError('cannot find a node on port 0; set REPRAM_URL_FILE for the node and this check');
}

/** Returns what is wrong with the response, or `undefined` if a node answered 200. */
async function faultAt(origin: string, path: string, timeoutMs: number): Promise<string | undefined> {
  const signal = AbortSignal.timeout(timeoutMs);
  try {
    const { status, headers, body } = await ask(origin + path, signal);
    // Upstream nodes have neither route, so their health check has to do.
    if (status === 404 && isUpstreamHealth(await ask(origin + HEALTH_PATH, signal)))
      return path === READY_PATH ? 'answered 404: an upstream node cannot tell whether it is ready' : undefined;
    if (headers.get(NODE_HEADER) === null) return `answered ${status}, but is not a node`;
    return status === 200 ? undefined : `answered ${status}: ${Buffer.from(body).toString().trim()}`;
  } catch (error) {
    return signal.aborted ? `did not answer within ${durationText(timeoutMs)}` : `did not answer: ${reasonOf(error)}`;
  }
}

/** Doesn't load undici, because the check runs every few seconds and counts against the node's memory limit. */
async function ask(url: string, signal: AbortSignal): Promise<Reply> {
  const get = url.startsWith('https:') ? getHttps : getHttp;
  // Skip verification: the certificate is for the node's public name, and a restart wouldn't renew it.
  const request = get(url, { agent: false, rejectUnauthorized: false, signal });
  const [answer] = (await once(request, 'response')) as [IncomingMessage];
  // Later errors also end the body, which reports them.
  request.on('error', () => undefined);
  const headers = { get: (name: string) => answer.headers[name.toLowerCase()]?.toString() ?? null };
  return { status: answer.statusCode ?? 0, headers, body: await readBody(answer, MAX_ANSWER_BYTES) };
}
