import { TOKEN_FAULTS } from './join-tokens.js';

/**
 * Why a running seed rejects this node. `token`: no member knows this node, and it has no valid join token.
 */
export interface Refusal {
  readonly cause: 'id-taken' | 'secret' | 'tls' | 'cluster' | 'token' | 'refused';
  /** For people: what is wrong with the seed. */
  readonly detail: string;
}

/**
 * What the answer of a refusing seed means, and what to start this node with instead. The texts about signatures are
 * those of all implementations.
 */
const REFUSALS: readonly (readonly [RegExp, Refusal])[] = [
  [
    /missing signature/i,
    { cause: 'secret', detail: 'it has a cluster secret, and this node has none: start this node with that secret' },
  ],
  [
    /no cluster secret/i,
    {
      cause: 'secret',
      detail:
        'it has no cluster secret, and this node has one: start this node with --also-accept-unsigned until all have it',
    },
  ],
  [/invalid signature/i, { cause: 'secret', detail: 'it has another cluster secret: start this node with that one' }],
  [/another cluster/i, { cause: 'cluster', detail: 'it is of another cluster (--cluster)' }],
  [
    /speaks HTTPS/i,
    { cause: 'tls', detail: 'it takes TLS only, and this node dials without: start this node with --tls-mode prefer' },
  ],
  [
    /not speak TLS/i,
    { cause: 'tls', detail: 'it speaks no TLS, and this node dials with it: start this node with --tls-mode allow' },
  ],
  [
    /dials others with TLS/i,
    { cause: 'tls', detail: 'it dials with TLS, and this node speaks none: start this node with --tls-mode allow' },
  ],
  [
    /dials others without TLS/i,
    {
      cause: 'tls',
      detail: 'it dials without TLS, and this node takes nothing else: start this node with --tls-mode prefer',
    },
  ],
  [
    /certificate/i,
    { cause: 'tls', detail: 'one of the two does not accept the certificate of the other: the log says why' },
  ],
];

/** How the answer of a seed begins that keeps this node out for want of a join token. */
export const TOKEN_REFUSAL = 'Join token: ';

export function refusalFor(reason: string): Refusal {
  const fault = Object.values(TOKEN_FAULTS).find((text) => reason.includes(TOKEN_REFUSAL + text));
  if (fault !== undefined) return { cause: 'token', detail: `a new node needs a join token there: ${fault}` };
  const known = REFUSALS.find(([words]) => words.test(reason));
  return known?.[1] ?? { cause: 'refused', detail: `it says ${reason}` };
}
