import type { Readable } from 'node:stream';
import { formatHostPort, withoutBrackets } from '../../basics/address.js';
import { checkServerIdentity } from '../../client/server-identity.js';
import { formatDuration } from '../../config/value-types.js';
import { connectOptions, mayDial } from '../../network/transport/dialing.js';
import { ATTEMPT_MS } from '../../network/transport/peer-link.js';
import type { ManagerOrder, ProvisionerAnswer, ProvisionerVerb } from '../../operations/healing/provisioner.js';
import { platformCode } from '../../runtime/platform-code.js';

/** How many leading bytes of the response are read. */
export const MAX_ANSWER_BYTES: number = 8 * 1024;

export interface HttpHookOptions {
  readonly url: string;
  /** Sent as a bearer token. */
  readonly token: string | undefined;
  readonly timeoutMs: number;
  readonly detail: (how: string, answer: string, order: ManagerOrder) => string;
}

/** Posts an order to an HTTP service. It doesn't follow redirects, so only the configured URL is contacted. */
export async function postOrder(
  options: HttpHookOptions,
  verb: ProvisionerVerb,
  order: ManagerOrder,
): Promise<ProvisionerAnswer> {
  const { url, token, timeoutMs, detail } = options;
  const { hostname, origin, pathname, search } = new URL(url);
  if (!mayDial(withoutBrackets(hostname))) {
    return { kind: 'failed', detail: `refusing to send a request to the link-local address ${hostname}` };
  }
  const { Agent } = await import('undici');
  const connect = { timeout: timeoutMs, checkServerIdentity, ...connectOptions(ATTEMPT_MS.wan) };
  // The request's abort signal is the only timeout.
  const agent = new Agent({ headersTimeout: 0, bodyTimeout: 0, connect });
  try {
    const { statusCode: status, body } = await agent.request({
      method: 'POST',
      origin,
      path: pathname + search,
      headers: { 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }) },
      body: JSON.stringify(bodyOf(verb, order)),
      signal: AbortSignal.timeout(timeoutMs),
    });
    return { kind: kindOf(verb, status), detail: detail(`HTTP ${status}`, await beginningOf(body), order) };
  } catch (error) {
    const code = platformCode(error);
    const isLate = code === 'ETIMEDOUT' || code.endsWith('_TIMEOUT');
    const why = isLate
      ? `the provisioner did not respond within ${formatDuration(timeoutMs)}`
      : `cannot reach the provisioner: ${code}`;
    return { kind: 'failed', detail: why };
  } finally {
    void agent.destroy();
  }
}

function bodyOf(verb: ProvisionerVerb, { group, size, logicalId, peers, joinToken, start }: ManagerOrder): object {
  return {
    verb,
    group,
    size,
    logical_id: logicalId,
    peers: peers.map(formatHostPort),
    join_token: joinToken,
    start,
  };
}

function kindOf(verb: ProvisionerVerb, status: number): ProvisionerAnswer['kind'] {
  if (status >= 200 && status < 300) return 'done';
  return verb === 'describe' && status === 404 ? 'absent' : 'failed';
}

async function beginningOf(body: Readable): Promise<string> {
  // Abandoning a long response may make the stream emit an error.
  body.on('error', () => undefined);
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of body) {
    chunks.push(chunk);
    length += chunk.length;
    if (length >= MAX_ANSWER_BYTES) break;
  }
  return Buffer.concat(chunks).subarray(0, MAX_ANSWER_BYTES).toString();
}
