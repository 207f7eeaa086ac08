// A node without an admin token takes admin requests only on loopback. Advice names nodes by their LAN address, so a
// command that runs on the node's machine finds the loopback URL by itself.

import { withoutBrackets } from '../../basics/address.js';
import { isLoopback } from '../../config/checks.js';
import { ADMIN_URL_HEADER, HEALTH_PATH, parseNodeUrl } from '../../contract/http-api.js';
import type { HttpAnswer } from '../../network/requests/http-call.js';
import type { ApiClientPorts } from './calls.js';
import { headerText } from './exchange.js';

const MAX_HEALTH_BYTES = 64 * 1024;

/**
 * Returns the loopback origin that a refusal names, if it leads to the same node as `origin`. On another machine, or
 * behind a forwarded port, it could lead to a different node, which must not get the command.
 */
export async function loopbackOriginIn(
  refusal: HttpAnswer,
  origin: string,
  { request, isThisMachine }: ApiClientPorts,
  timeoutMs: number,
): Promise<string | undefined> {
  const named = parseNodeUrl(headerText(refusal, ADMIN_URL_HEADER) ?? '')?.origin;
  if (named === undefined || !isLoopback(hostOf(named))) return undefined;
  // A refusal at `localhost` means that a tunnel or a proxy is in between.
  if (isLoopback(hostOf(origin)) || !(await isThisMachine?.(hostOf(origin)))) return undefined;
  const idAt = async (at: string): Promise<unknown> => {
    const health = await request({
      method: 'GET',
      origin: at,
      path: HEALTH_PATH,
      timeoutMs,
      maxBytes: MAX_HEALTH_BYTES,
    });
    return JSON.parse(Buffer.from(health.body).toString()).node_id;
  };
  const [given, local] = await Promise.all([origin, named].map((at) => idAt(at).catch(() => undefined)));
  return given !== undefined && given === local ? named : undefined;
}

function hostOf(origin: string): string {
  return withoutBrackets(new URL(origin).hostname);
}
