import { endpoints } from '../nodes.js';
import type { ChangeFixtures, Variables } from './stage.js';

/** Returns a node's variables, in addition to the common ones in `RolledCluster`. Nodes are numbered from 0. */
export type VariablesOf = (stage: ChangeFixtures, number: number) => Variables | Promise<Variables>;

/** New options that are rolled out by restarting every node of a cluster. */
export interface ConfigChange {
  readonly name: string;
  readonly title: string;
  /** The variables before the change. Default: none. */
  readonly before?: VariablesOf;
  /** The variables for each pass of rolling restarts. A pass covers all nodes before the next pass starts. */
  readonly rounds: readonly VariablesOf[];
  /**
   * Only for misconfigurations. The first changed node must report that it isn't ready, with a reason that matches this
   * pattern.
   */
  readonly says?: RegExp;
  /** Set if the node can't detect the problem alone, so the operator must rely on `repram-node next`. */
  readonly asksNext?: true;
  /** A node option that this change needs. The change is skipped if the node doesn't support the option. */
  readonly option?: string;
}

export function withDataDir(stage: ChangeFixtures, number: number): Variables {
  return { REPRAM_DATA_DIR: stage.path('data', number) };
}

const FORMER = 'the secret until now';
const NEXT = 'the secret from now on';

/** Changes that keep the cluster together throughout the rollout. */
export const RIGHT_CHANGES: readonly ConfigChange[] = [
  { name: 'restart', title: 'a restart with the same options', rounds: [() => ({})] },
  {
    name: 'ports',
    title: 'a new port for each node',
    rounds: [
      ({ places, vacant }, number) => ({
        REPRAM_HTTP_PORT: String(vacant[number]?.port),
        REPRAM_PEERS: endpoints([...vacant.slice(0, number + 1), ...places.slice(number + 1)]),
      }),
    ],
  },
  {
    name: 'cluster-named',
    title: 'adding --cluster to an unnamed cluster',
    rounds: [() => ({ REPRAM_CLUSTER: 'orders' })],
  },
  {
    name: 'secret-rounds',
    title: 'rotating the cluster secret, in three rounds',
    before: () => ({ REPRAM_CLUSTER_SECRET: FORMER }),
    rounds: [
      () => ({ REPRAM_CLUSTER_SECRET: FORMER, REPRAM_ALSO_ACCEPT_SECRET: NEXT }),
      () => ({ REPRAM_CLUSTER_SECRET: NEXT, REPRAM_ALSO_ACCEPT_SECRET: FORMER }),
      () => ({ REPRAM_CLUSTER_SECRET: NEXT }),
    ],
  },
  {
    name: 'first-secret-rounds',
    title: 'adding a cluster secret, in two rounds',
    option: 'also_accept_unsigned',
    rounds: [
      () => ({ REPRAM_CLUSTER_SECRET: NEXT, REPRAM_ALSO_ACCEPT_UNSIGNED: 'true' }),
      () => ({ REPRAM_CLUSTER_SECRET: NEXT }),
    ],
  },
  {
    name: 'tls-rounds',
    title: 'enabling TLS, in three rounds',
    option: 'tls_mode',
    rounds: ['allow', 'prefer', 'require'].map((mode) => async (stage) => ({
      ...(await stage.tls('ca')),
      REPRAM_TLS_MODE: mode,
    })),
  },
  { name: 'data-dir', title: 'a --data-dir', rounds: [withDataDir] },
  { name: 'replication', title: 'changing --replication', rounds: [() => ({ REPRAM_REPLICATION: '5' })] },
  {
    name: 'peers-first',
    title: '--peers lists only the first node, which has no --peers itself',
    rounds: [({ places }, number) => ({ REPRAM_PEERS: number === 0 ? '' : endpoints(places.slice(0, 1)) })],
  },
];

const SECRET: Variables = { REPRAM_CLUSTER_SECRET: 'the secret of this cluster' };
const OTHER_SECRET: Variables = { REPRAM_CLUSTER_SECRET: 'the secret of another cluster' };
const CLUSTER: Variables = { REPRAM_CLUSTER: 'orders' };

/** Returns variables that replace the node's DNS resolver with a failing one. See `no-dns.ts`. */
function dns(answer: 'silence' | 'nothing'): Variables {
  return {
    REPRAM_PEERS: '',
    REPRAM_SEED_DOMAIN: 'nodes.drill.internal',
    NODE_OPTIONS: `--import=${new URL('./no-dns.js', import.meta.url).href}`,
    DRILL_DNS: answer,
  };
}

function wrong(
  name: string,
  title: string,
  says: RegExp,
  variablesOf: VariablesOf,
  before?: VariablesOf,
): ConfigChange {
  return { name, title, says, rounds: [variablesOf], ...(before && { before }) };
}

/** Misconfigurations that would split the cluster. */
export const WRONG_CHANGES: readonly ConfigChange[] = [
  wrong('tls-at-once', 'enabling TLS while the other nodes use plaintext', /TLS/, (stage) => stage.tls('ca')),
  wrong(
    'tls-other-ca',
    'certificates from a different CA',
    /certificate/,
    (stage) => stage.tls('other-ca'),
    (stage) => stage.tls('ca'),
  ),
  wrong(
    'secret-wrong',
    'a wrong cluster secret',
    /secret/,
    () => OTHER_SECRET,
    () => SECRET,
  ),
  wrong(
    'secret-wrong-dead-peer',
    'a wrong cluster secret, and a dead node in --peers',
    /secret/,
    ({ places, vacant }) => ({ ...OTHER_SECRET, REPRAM_PEERS: endpoints([...vacant.slice(0, 1), ...places]) }),
    () => SECRET,
  ),
  wrong('secret-at-once', 'adding a secret while the other nodes have none', /secret|sign/, () => SECRET),
  wrong(
    'cluster-wrong',
    'a mistyped --cluster',
    /cluster/,
    () => ({ REPRAM_CLUSTER: 'ordres' }),
    () => CLUSTER,
  ),
  wrong('enclave-mistyped', 'a mistyped --enclave', /enclave/, () => ({ REPRAM_ENCLAVE: 'defualt' })),
  wrong('peers-wrong-port', '--peers lists only closed ports', /./, ({ vacant }) => ({
    REPRAM_PEERS: endpoints(vacant),
  })),
  wrong('peers-dead', '--peers lists only an unresponsive address', /does not answer/, ({ silent }) => ({
    REPRAM_PEERS: silent,
  })),
  wrong('peers-itself', '--peers lists only the node itself', /./, ({ places }, number) => ({
    REPRAM_PEERS: endpoints(places.slice(number, number + 1)),
  })),
  wrong('peers-none', 'no --peers', /./, () => ({ REPRAM_PEERS: '' })),
  wrong('dns-silent', '--seed-domain, and DNS times out', /DNS|nodes\.drill/, () => dns('silence')),
  wrong('dns-empty', '--seed-domain, and DNS has no records', /DNS|nodes\.drill/, () => dns('nothing')),
  wrong('address-wrong', 'an unreachable --address', /--address/, () => ({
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
    'a wrong --omega-pubkey',
    /root list|key/,
    (stage, number) => stage.rootList(number, false),
    (stage, number) => stage.rootList(number, true),
  ),
  wrong('id-taken', 'the same --node-id for all nodes', /id/, () => ({ REPRAM_NODE_ID: 'drill-2' })),
  wrong('network-public', '--network public', /./, () => ({ REPRAM_NETWORK: 'public' })),
  wrong('storage-small', 'a --max-storage-mb that is too small for the values', /storage|full/, () => ({
    REPRAM_MAX_STORAGE_MB: '1',
  })),
  {
    ...wrong(
      'inbound-false',
      '--inbound false on every node, which leaves none to attach to',
      /is an attached node/,
      () => ({
        REPRAM_INBOUND: 'false',
      }),
    ),
    asksNext: true,
  },
];
