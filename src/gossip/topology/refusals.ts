import { TOKEN_FAULTS, TOKEN_PROBLEMS, type TokenFault } from './join-tokens.js';

/** Why a running seed rejects this node. `token` means that this node is unknown and has no valid join token. */
export interface Refusal {
  readonly cause: 'id-taken' | 'secret' | 'tls' | 'cluster' | 'token' | 'refused';
  /** Human-readable explanation. The word "it" in this text refers to the seed. */
  readonly detail: string;
}

/**
 * Maps a seed's rejection text to a cause and a suggested fix. Other releases send and match the same phrases, so they
 * must not change. The phrases about signatures are shared with the older nodes.
 */
const REFUSALS: readonly (readonly [RegExp, Refusal])[] = [
  [
    /missing signature/i,
    { cause: 'secret', detail: 'it has a cluster secret but this node has none; start this node with the same secret' },
  ],
  [
    /no cluster secret/i,
    {
      cause: 'secret',
      detail:
        'it has no cluster secret but this node has one; start this node with --also-accept-unsigned until all nodes have the secret',
    },
  ],
  [
    /invalid signature/i,
    { cause: 'secret', detail: 'it has a different cluster secret; start this node with the same secret' },
  ],
  [/another cluster/i, { cause: 'cluster', detail: 'it belongs to another cluster; check --cluster' }],
  [
    /speaks HTTPS/i,
    {
      cause: 'tls',
      detail: 'it requires TLS but this node connects without TLS; start this node with --tls-mode prefer',
    },
  ],
  [
    /not speak TLS/i,
    {
      cause: 'tls',
      detail: 'it has TLS disabled but this node connects with TLS; start this node with --tls-mode allow',
    },
  ],
  [
    /dials others with TLS/i,
    {
      cause: 'tls',
      detail: 'it connects with TLS but this node has TLS disabled; start this node with --tls-mode allow',
    },
  ],
  [
    /dials others without TLS/i,
    {
      cause: 'tls',
      detail: 'it connects without TLS but this node requires TLS; start this node with --tls-mode prefer',
    },
  ],
  [/certificate/i, { cause: 'tls', detail: "one node rejects the other's certificate; see the log for details" }],
];

/** Prefix of a seed's response if the join token is missing or invalid. Joiners match it, so it must not change. */
export const TOKEN_REFUSAL = 'Join token: ';

export function refusalFor(reason: string): Refusal {
  const faults = Object.keys(TOKEN_FAULTS) as TokenFault[];
  const fault = faults.find((each) => reason.includes(TOKEN_REFUSAL + TOKEN_FAULTS[each]));
  if (fault !== undefined) return { cause: 'token', detail: `it requires a join token, but ${TOKEN_PROBLEMS[fault]}` };
  const known = REFUSALS.find(([words]) => words.test(reason));
  return known?.[1] ?? { cause: 'refused', detail: `it responded with ${reason}` };
}

/** Describes a response that neither admits nor rejects this node, and what may have sent it. */
export function oddAnswerText(status: number): string {
  return `answers with HTTP ${status} (${likelySender(status)})`;
}

function likelySender(status: number): string {
  if (status === 502 || status === 504) return 'probably a proxy that cannot reach the node';
  if (status === 429 || status === 503) return 'the node is busy or unavailable, or a proxy cannot reach it';
  return 'not a list of nodes: check the address, and any proxy or login page in front of it';
}
