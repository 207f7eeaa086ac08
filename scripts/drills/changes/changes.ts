import { endpoints } from '../nodes.js';
import type { Stage } from './stage.js';

export type Variables = Readonly<Record<string, string>>;

/** The variables of a node besides those that all have: see `RolledCluster`. The first node has number 0. */
export type VariablesOf = (stage: Stage, number: number) => Variables | Promise<Variables>;

/** New options for every node of a cluster, which each gets by a restart. */
export interface Change {
  readonly name: string;
  readonly title: string;
  /** What all have had before; left out, nothing. */
  readonly before?: VariablesOf;
  /** What they get. One round reaches all nodes before the next begins. */
  readonly rounds: readonly VariablesOf[];
  /** Of a wrong change: what the first node that gets it has to say. */
  readonly says?: RegExp;
  /** Whether the node alone cannot see the harm, so that an operator has to go by `repram-node next`. */
  readonly asksNext?: true;
  /** An option that the change is about, and that the node may not have yet. */
  readonly option?: string;
}

export function withDataDir(stage: Stage, number: number): Variables {
  return { REPRAM_DATA_DIR: stage.path('data', number) };
}

const [FORMER, NEXT] = ['the secret until now', 'the secret from now on'];

/** Each keeps all nodes together, at any moment of it. */
export const RIGHT_CHANGES: readonly Change[] = [
  { name: 'restart', title: 'nothing but a restart', rounds: [() => ({})] },
  {
    name: 'ports',
    title: 'another port for each node',
    rounds: [
      ({ places, vacant }, number) => ({
        REPRAM_HTTP_PORT: String(vacant[number]?.port),
        REPRAM_PEERS: endpoints([...vacant.slice(0, number + 1), ...places.slice(number + 1)]),
      }),
    ],
  },
  { name: 'cluster-named', title: 'a --cluster for one without', rounds: [() => ({ REPRAM_CLUSTER: 'orders' })] },
  {
    name: 'secret-rounds',
    title: 'another cluster secret, in its three rounds',
    before: () => ({ REPRAM_CLUSTER_SECRET: FORMER }),
    rounds: [
      () => ({ REPRAM_CLUSTER_SECRET: FORMER, REPRAM_ALSO_ACCEPT_SECRET: NEXT }),
      () => ({ REPRAM_CLUSTER_SECRET: NEXT, REPRAM_ALSO_ACCEPT_SECRET: FORMER }),
      () => ({ REPRAM_CLUSTER_SECRET: NEXT }),
    ],
  },
  {
    name: 'first-secret-rounds',
    title: 'a first cluster secret, in its two rounds',
    option: 'also_accept_unsigned',
    rounds: [
      () => ({ REPRAM_CLUSTER_SECRET: NEXT, REPRAM_ALSO_ACCEPT_UNSIGNED: 'true' }),
      () => ({ REPRAM_CLUSTER_SECRET: NEXT }),
    ],
  },
  {
    name: 'tls-rounds',
    title: 'TLS, in its three rounds',
    option: 'tls_mode',
    rounds: ['allow', 'prefer', 'require'].map((mode) => async (stage) => ({
      ...(await stage.tls('ca')),
      REPRAM_TLS_MODE: mode,
    })),
  },
  { name: 'data-dir', title: 'a --data-dir', rounds: [withDataDir] },
  { name: 'replication', title: 'another --replication', rounds: [() => ({ REPRAM_REPLICATION: '5' })] },
  {
    name: 'peers-first',
    title: '--peers that names only the first node, which has none',
    rounds: [({ places }, number) => ({ REPRAM_PEERS: number === 0 ? '' : endpoints(places.slice(0, 1)) })],
  },
];

const SECRET: Variables = { REPRAM_CLUSTER_SECRET: 'the secret of this cluster' };
const OTHER_SECRET: Variables = { REPRAM_CLUSTER_SECRET: 'the secret of another cluster' };
const CLUSTER: Variables = { REPRAM_CLUSTER: 'orders' };

/** A resolver that this process has in place of the machine's: see `no-dns.ts`. */
function dns(answer: 'silence' | 'nothing'): Variables {
  return {
    REPRAM_PEERS: '',
    REPRAM_SEED_DOMAIN: 'nodes.drill.internal',
    NODE_OPTIONS: `--import=${new URL('./no-dns.js', import.meta.url).href}`,
    DRILL_DNS: answer,
  };
}

function wrong(name: string, title: string, says: RegExp, variablesOf: VariablesOf, before?: VariablesOf): Change {
  return { name, title, says, rounds: [variablesOf], ...(before && { before }) };
}

/** Each separates nodes that belong together. */
export const WRONG_CHANGES: readonly Change[] = [
  wrong('tls-at-once', 'TLS, which the others do not speak', /TLS/, (stage) => stage.tls('ca')),
  wrong(
    'tls-other-ca',
    'certificates of another CA',
    /certificate/,
    (stage) => stage.tls('other-ca'),
    (stage) => stage.tls('ca'),
  ),
  wrong(
    'secret-wrong',
    'another cluster secret',
    /secret/,
    () => OTHER_SECRET,
    () => SECRET,
  ),
  wrong(
    'secret-wrong-dead-peer',
    'another cluster secret, and one of --peers is dead',
    /secret/,
    ({ places, vacant }) => ({ ...OTHER_SECRET, REPRAM_PEERS: endpoints([...vacant.slice(0, 1), ...places]) }),
    () => SECRET,
  ),
  wrong('secret-at-once', 'a first secret, which the others do not have', /secret|sign/, () => SECRET),
  wrong(
    'cluster-wrong',
    'another --cluster',
    /cluster/,
    () => ({ REPRAM_CLUSTER: 'ordres' }),
    () => CLUSTER,
  ),
  wrong('enclave-mistyped', 'a mistyped --enclave', /enclave/, () => ({ REPRAM_ENCLAVE: 'defualt' })),
  wrong('peers-wrong-port', '--peers with ports on which nobody listens', /./, ({ vacant }) => ({
    REPRAM_PEERS: endpoints(vacant),
  })),
  wrong('peers-dead', '--peers that do not answer', /does not answer/, ({ silent }) => ({ REPRAM_PEERS: silent })),
  wrong('peers-itself', '--peers with only the node itself', /./, ({ places }, number) => ({
    REPRAM_PEERS: endpoints(places.slice(number, number + 1)),
  })),
  wrong('peers-none', 'no --peers', /./, () => ({ REPRAM_PEERS: '' })),
  wrong('dns-silent', '--seed-domain, and DNS is silent', /DNS|nodes\.drill/, () => dns('silence')),
  wrong('dns-empty', '--seed-domain, and DNS names nobody', /DNS|nodes\.drill/, () => dns('nothing')),
  wrong('address-wrong', 'an --address at which nobody reaches the node', /--address/, () => ({
    REPRAM_ADDRESS: '127.0.0.99',
  })),
  wrong(
    'token-policy',
    '--join-policy token, and no node has a token',
    /token/,
    () => ({ ...SECRET, REPRAM_JOIN_POLICY: 'token' }),
    () => SECRET,
  ),
  wrong('token-policy-open', '--join-policy token without a secret', /secret/, () => ({
    REPRAM_JOIN_POLICY: 'token',
  })),
  wrong(
    'omega-key-wrong',
    'another --omega-pubkey',
    /root list|key/,
    (stage, number) => stage.rootList(number, false),
    (stage, number) => stage.rootList(number, true),
  ),
  wrong('id-taken', 'the same --node-id for all nodes', /id/, () => ({ REPRAM_NODE_ID: 'drill-2' })),
  wrong('network-public', '--network public', /./, () => ({ REPRAM_NETWORK: 'public' })),
  wrong('storage-small', 'a --max-storage-mb that the values do not fit into', /storage|full/, () => ({
    REPRAM_MAX_STORAGE_MB: '1',
  })),
  {
    ...wrong('inbound-false', '--inbound false, and so nobody to attach to in the end', /cannot be dialled/, () => ({
      REPRAM_INBOUND: 'false',
    })),
    asksNext: true,
  },
];
