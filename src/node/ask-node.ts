import type { Topology, TopologyPeer } from '../api/client/answers.js';
import { reportIn } from '../api/status/own-report.js';
import { formatHostPort, type HostPort } from '../basics/address.js';
import { NO_BYTES } from '../basics/entry.js';
import { NODE_HEADER } from '../contract/http-api.js';
import { nodeTokensOf } from '../network/envelope/authentication.js';
import { TOPOLOGY_PATH } from '../network/envelope/paths.js';
import type { DialTls } from '../network/transport/dialing.js';
import { PeerConnections } from '../network/transport/peer-connections.js';
import { ATTEMPT_MS, type PeerResult } from '../network/transport/peer-link.js';
import type { AskNode, NodeAnswer, Storage } from '../operations/node-answer.js';
import { DEFAULT_ENCLAVE } from '../wire/fields.js';
import type { NodeInfo } from '../wire/message.js';
import { PROTOCOL } from '../wire/protocol.js';

/** Maximum response size in bytes. Enough for a node that lists ten thousand peers. */
const MAX_BYTES: number = 4 * 1024 * 1024;

/**
 * Returns a function that fetches the topology from a node of any implementation. It uses the client API, but
 * authenticates with a node token. The response parser is loaded on first use.
 *
 * While the cluster secret is being rotated, the other node may not know our signing secret, so every token is tried.
 */
export function createAskNode(
  config: Parameters<typeof nodeTokensOf>[0],
  tls?: DialTls,
  headersFor?: (address: HostPort) => Readonly<Record<string, string>>,
): AskNode {
  const tokens = nodeTokensOf(config);
  return async (address, timeoutMs) => {
    const connections = new PeerConnections(address, () => undefined, ATTEMPT_MS.wan, tls);
    const call = { method: 'GET', path: TOPOLOGY_PATH, body: NO_BYTES, timeoutMs, lane: 'join' } as const;
    const result = await askWith(tokens, (headers) =>
      connections.post({ ...call, headers: { ...headersFor?.(address), ...headers } }, MAX_BYTES),
    );
    if ('failure' in result || result.answer.status !== 200) return undefined;
    const { headers, body } = result.answer;
    try {
      const { topology } = await import('../api/client/answers.js');
      const { success, data } = topology.safeParse(JSON.parse(Buffer.from(body).toString()));
      if (!success) return undefined;
      const version = headers[NODE_HEADER.toLowerCase()];
      const url = `${tls ? 'https' : 'http'}://${formatHostPort(address)}`;
      return { ...answerIn(data, url), ...(typeof version === 'string' && { version }) };
    } catch {
      return undefined;
    }
  };
}

function answerIn(data: Topology, url: string): NodeAnswer {
  return {
    url,
    role: data.role === 'transient' ? 'transient' : 'substrate',
    children: (data.children ?? []).map(({ id }) => id),
    ...(data.children && { attached: data.children }),
    peers: data.peers.map(({ id }) => id),
    dead: (data.dead ?? []).map(infoOf),
    ...(data.storage && { storage: storageOf(data.storage) }),
    lagMs: data.lag_ms,
    ...reportIn(data),
    ...(data.voters && { voters: { ...data.voters, canVote: data.voters.can_vote } }),
  };
}

function infoOf({ id, address, http_port: httpPort, enclave = DEFAULT_ENCLAVE, x = {} }: TopologyPeer): NodeInfo {
  const { incarnation, instance } = x;
  const info = { id, address, port: 0, httpPort, enclave };
  if (incarnation === undefined || instance === undefined) return info;
  // The topology names no protocol. That doesn't matter, because these nodes are dead.
  return { ...info, extension: { incarnation, instance, protocol: PROTOCOL } };
}

/** Tries the tokens in order until the response is not a 403. */
async function askWith(
  [token, ...others]: readonly string[],
  ask: (headers: { readonly authorization: string }) => Promise<PeerResult>,
): Promise<PeerResult> {
  const result = await ask({ authorization: `Bearer ${token}` });
  const isRefused = 'answer' in result && result.answer.status === 403;
  return isRefused && others.length > 0 ? askWith(others, ask) : result;
}

function storageOf({ keys, bytes, max_bytes }: NonNullable<Topology['storage']>): Storage {
  return { values: keys, bytes, maxBytes: max_bytes ?? Number.POSITIVE_INFINITY };
}
