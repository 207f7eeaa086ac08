import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Agent, setGlobalDispatcher } from 'undici';
import { concurrently } from '../scripts/lib/concurrently.js';
import { withFolder } from '../scripts/lib/folder.js';
import { CLI } from '../scripts/lib/node-process.js';
import type { KindNode } from '../scripts/live-wire-compat/cluster/nodes.js';
import { WORKLOADS, type Workload } from './generator.js';
import { EXISTING_KEYS, keyOf } from './keys.js';
import { clusterOfNodes, loadFigures, loadSample, pathOf, runWarmLoad, VALUE } from './load.js';
import type { Conditions, Figure, Measurement, Sample } from './measurement.js';
import { withNodes } from './nodes.js';

const CONNECTIONS = 16;
const COMPARED_WORKLOADS: readonly Workload[] = ['put', 'overwrite', 'get'];

/** One load of new keys, and its warm-up. */
const NEW_KEY_LOADS = 2;

/** Runs one cluster with TLS and one without, and applies each load to both in turn. */
export const tls: Measurement = {
  id: 'tls',
  title: `Cost of TLS: 1 KiB, quorum 2 of 3, ${CONNECTIONS} connections`,
  figures: () => COMPARED_WORKLOADS.flatMap(figuresOf),
  run: async ({ kind, ...conditions }: Conditions): Promise<Sample> => {
    // Other implementations don't support these certificate variables.
    if (!kind.own) return {};
    return withFolder((folder) =>
      withNodes(kind, 3, (plain) =>
        withNodes(kind, 3, (secured) => measure(plain, secured, conditions), certificatesIn(folder)),
      ),
    );
  },
};

function figuresOf(workload: Workload): readonly Figure[] {
  const id = `tls.${workload}`;
  return [
    ...loadFigures(`${id}.plain`, workload, 'HTTP'),
    ...loadFigures(`${id}.secured`, workload, 'HTTPS and TLS between nodes'),
    { id: `${id}.rate`, title: `${WORKLOADS[workload].title}: TLS ÷ plain`, unit: '', better: 'higher' },
    { id: `${id}.cpu`, title: '  CPU: TLS ÷ plain', unit: '', better: 'lower' },
  ];
}

/**
 * Creates a CA, makes this process trust it, and issues one certificate for all nodes, since they share an address.
 * Returns the nodes' TLS variables.
 */
function certificatesIn(folder: string): Readonly<Record<string, string>> {
  const host = '127.0.0.1';
  const caFile = join(folder, 'ca.crt');
  execFileSync(process.execPath, [CLI, 'tls', 'init', '--nodes', host, '--out', folder]);
  setGlobalDispatcher(new Agent({ connect: { ca: readFileSync(caFile, 'utf8') } }));
  return {
    REPRAM_TLS_CERT_FILE: join(folder, `${host}.crt`),
    REPRAM_TLS_KEY_FILE: join(folder, `${host}.key`),
    REPRAM_TLS_CA_FILE: caFile,
  };
}

type LoadConditions = Pick<Conditions, 'generator' | 'loadSeconds' | 'warmUpSeconds'>;

async function measure(
  plain: readonly KindNode[],
  secured: readonly KindNode[],
  conditions: LoadConditions,
): Promise<Sample> {
  const samples: Sample[] = [];
  for (const nodes of [plain, secured]) await fill(nodes);
  const plainCluster = clusterOfNodes(plain, NEW_KEY_LOADS);
  const securedCluster = clusterOfNodes(secured, NEW_KEY_LOADS);
  // Last row first, so that reads and overwrites run before the new keys fill the stores.
  for (const workload of COMPARED_WORKLOADS.toReversed()) {
    const load = { workload, connections: CONNECTIONS };
    const without = await runWarmLoad(conditions, { ...load, cluster: plainCluster });
    const withTls = await runWarmLoad(conditions, { ...load, cluster: securedCluster });
    samples.push(loadSample(`tls.${workload}.plain`, without), loadSample(`tls.${workload}.secured`, withTls), {
      [`tls.${workload}.rate`]: withTls.perSecond / without.perSecond,
      [`tls.${workload}.cpu`]: withTls.cpuUs / without.cpuUs,
    });
  }
  return Object.assign({}, ...samples);
}

/** Writes every key that is read or overwritten later. */
function fill([node]: readonly KindNode[]): Promise<void> {
  return concurrently(EXISTING_KEYS.count, CONNECTIONS, async (index) => {
    await node?.request(pathOf(keyOf(index)), { method: 'PUT', body: VALUE });
  });
}
