import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Agent, setGlobalDispatcher } from 'undici';
import { concurrently } from '../scripts/lib/concurrently.js';
import { CLI } from '../scripts/lib/node-process.js';
import type { KindNode } from '../scripts/live-wire-compat/cluster/nodes.js';
import { type CostedResult, LOAD_KEYS, loadFigures, loadPath, loadSample, runLoad, VALUE, withFolder } from './load.js';
import type { Conditions, Figure, Measurement, Sample } from './measurement.js';
import { withNodes } from './nodes.js';

const CONNECTIONS = 16;
const METHODS = ['PUT', 'GET'] as const;
type Method = (typeof METHODS)[number];

const TITLES = {
  PUT: { rate: 'writes', cpu: 'CPU per write, all three nodes', unexpected: 'not answered with 201' },
  GET: { rate: 'reads', cpu: 'CPU per read, all three nodes', unexpected: 'not answered with 200' },
} as const;

/** Runs one cluster with TLS and one without, and applies each load to both in turn. */
export const tls: Measurement = {
  id: 'tls',
  title: `Cost of TLS: 1 KiB, quorum 2 of 3, ${CONNECTIONS} connections`,
  figures: () => METHODS.flatMap(figuresOf),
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

function figuresOf(method: Method): readonly Figure[] {
  const titles = TITLES[method];
  return [
    ...loadFigures(`tls.${method}.plain`, { ...titles, rate: `${titles.rate}, HTTP` }),
    ...loadFigures(`tls.${method}.secured`, { ...titles, rate: `${titles.rate}, HTTPS and TLS between nodes` }),
    { id: `tls.${method}.rate`, title: `${titles.rate}: TLS ÷ plain`, unit: '', better: 'higher' },
    { id: `tls.${method}.cpu`, title: '  CPU: TLS ÷ plain', unit: '', better: 'lower' },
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
  for (const method of METHODS) {
    const without = await costOf(method, plain, conditions);
    const withTls = await costOf(method, secured, conditions);
    samples.push(loadSample(`tls.${method}.plain`, without), loadSample(`tls.${method}.secured`, withTls), {
      [`tls.${method}.rate`]: withTls.perSecond / without.perSecond,
      [`tls.${method}.cpu`]: withTls.cpuUs / without.cpuUs,
    });
  }
  return Object.assign({}, ...samples);
}

/** Writes every key that is read later. */
function fill([node]: readonly KindNode[]): Promise<void> {
  return concurrently(LOAD_KEYS, CONNECTIONS, async (index) => {
    await node?.request(loadPath(index), { method: 'PUT', body: VALUE });
  });
}

async function costOf(method: Method, nodes: readonly KindNode[], conditions: LoadConditions): Promise<CostedResult> {
  const load = { url: nodes[0]?.base ?? new URL('http://unknown'), method, connections: CONNECTIONS };
  await conditions.generator.run({ ...load, seconds: conditions.warmUpSeconds });
  return runLoad(conditions, nodes, load);
}
