// Recognizes upstream nodes. Sopholeth never sends `NODE_HEADER`, and REPRAM's Go node omits it from some refusals.

import { orElse } from '../basics/error.js';
import {
  CLUSTER_TIME_HEADER,
  DATA_PREFIX,
  HEALTH_PATH,
  NODE_HEADER,
  ORIGINAL_TTL_HEADER,
} from '../contract/http-api.js';
import { hasCors } from './connection/platform.js';
import { pause } from './time.js';

export interface Reply {
  readonly status: number;
  readonly body: Uint8Array;
  readonly headers: Pick<Headers, 'get'>;
}

const HEALTH_FIELDS = ['status', 'node_id', 'network', 'enclave'] as const;

/** The statuses of a write that was stored. */
export const STORED: readonly number[] = [201, 202];

/** The statuses with which upstream nodes refuse a client, except 503. */
const REFUSALS: readonly number[] = [400, 404, 413, 429, 500, 507];

/** Upstream nodes rate limit their health checks too. */
const RATE_LIMITED = { tries: 5, pauseMs: 1000 } as const;

/** Whether a response to a health check comes from an upstream node. */
export function isUpstreamHealth(health: Reply): boolean {
  if (health.status !== 200 || isOurs(health)) return false;
  const fields = orElse(() => JSON.parse(new TextDecoder().decode(health.body)), undefined);
  return HEALTH_FIELDS.every((name) => typeof fields?.[name] === 'string');
}

/** Either sign is enough, because a proxy may drop the other header. Upstream's versions start at 1.0.0. */
function isOurs({ headers }: Reply): boolean {
  return headers.get(CLUSTER_TIME_HEADER) !== null || headers.get(NODE_HEADER)?.startsWith('0.') === true;
}

/** Whether an upstream node could have sent this response. A proxy in front of that node has its own pages. */
function looksUpstream(path: string, { status, headers }: Reply): boolean {
  const type = headers.get('content-type') ?? '';
  if (type.includes('html')) return false;
  if (STORED.includes(status)) return true;
  if (status === 200)
    return path.startsWith(DATA_PREFIX) ? headers.get(ORIGINAL_TTL_HEADER) !== null : type.includes('json');
  // A node that is stopping names a delay. A proxy's 503 may come after the node has stored a write.
  const isRefusal = status === 503 ? headers.get('retry-after') !== null : REFUSALS.includes(status);
  // This header tells a missing key from a proxy's empty 404. Browsers hide it.
  return isRefusal && (headers.get('x-content-type-options') !== null || hasCors());
}

/** Learns from the responses of one URL whether it leads to an upstream node. That changes if the node is replaced. */
export class UpstreamCheck {
  /** False until a health check has shown an upstream node. */
  isUpstream = false;

  /**
   * Takes note of a response, and returns true if it lacks `NODE_HEADER` but comes from a node. The first such response
   * costs a health check. Our own nodes always send that header, so they get no extra request.
   */
  async vouchesFor(
    path: string,
    reply: Reply,
    askHealth: () => Promise<Reply>,
    signal?: AbortSignal,
  ): Promise<boolean> {
    this.#note(path, reply);
    if (reply.headers.get(NODE_HEADER) !== null || !looksUpstream(path, reply)) return false;
    if (path !== HEALTH_PATH) await this.#ask(askHealth, signal);
    return this.isUpstream;
  }

  #note(path: string, reply: Reply): void {
    if (path === HEALTH_PATH && reply.status === 200) this.isUpstream = isUpstreamHealth(reply);
    else if (this.isUpstream && isOurs(reply)) this.isUpstream = false;
  }

  async #ask(askHealth: () => Promise<Reply>, signal: AbortSignal | undefined): Promise<void> {
    for (let tries = 0; tries < RATE_LIMITED.tries && !this.isUpstream; tries++) {
      if (tries > 0) await pause(RATE_LIMITED.pauseMs, signal);
      // The call has had its response. A refused connection must not make it look unsent.
      const health = await askHealth().catch(() => signal?.throwIfAborted());
      if (!health) return;
      this.#note(HEALTH_PATH, health);
      if (health.status !== 429) return;
    }
  }
}

/** Describes a status in `STORED` from a server that we couldn't identify. It may be a node that has stored the value. */
export function unidentifiedText(who: string, status: number): string {
  return `${who} returned ${status}, but we cannot tell from ${HEALTH_PATH} whether it is a REPRAM node`;
}
