import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually } from '../../../scripts/lib/node-process.js';
import { SeedDomains } from '../../../src/host/seeds/seed-domains.js';
import type { RunningNode } from '../../../src/node/node.js';
import { formatPublicKey } from '../../../src/omega/root-list.js';
import { createLog } from '../../../src/runtime/log.js';
import { PrometheusMetrics } from '../../../src/runtime/metrics.js';
import { Certificates } from '../../support/certificates.js';
import { SeededRng } from '../../support/ports.js';
import { DAY_S, KEYS, signedLine } from '../../support/root-lists.js';
import { VirtualClock } from '../../support/virtual-clock.js';
import { ask } from './ask.js';
import { silentLog } from './test-node.js';
import { TreeNodes } from './tree-nodes.js';

/** These appear only after some work, and without a series a scrape doesn't show their labels. */
const LATE_SERIES = ['queue_tasks', 'peer_round_trip_seconds', 'provisioner_calls_total'];

async function scrape({ port }: RunningNode): Promise<string> {
  return (await ask(port, 'GET', '/metrics')).body.toString();
}

/** A manager that fails to start its missing peer, and an attached node. */
async function scrapeCluster(nodes: TreeNodes): Promise<string[]> {
  const group = { group: 'managers', groupSize: 2, logicalId: 1, healAfterMs: 200 };
  const manager = await nodes.substrate('manager', [], { ...group, maxStorageBytes: 1 << 24 });
  await manager.ready;
  await ask(manager.port, 'POST', '/v1/queues/q/add', { body: 'task' });
  const others = await Promise.all([nodes.substrate('member', [manager]), nodes.child('attached', [manager])]);
  const resume = () => fetch(`${manager.url}/v1/cluster/groups/managers/resume`, { method: 'POST' });
  await eventually(async () => (await resume()).status === 200, 'the new group to be resumed', 60_000);
  for (const name of LATE_SERIES) {
    await eventually(async () => (await scrape(manager)).includes(`repram_${name}{`), `a series of ${name}`, 60_000);
  }
  return Promise.all([manager, ...others].map(scrape));
}

/** Two nodes with a secret, because join tokens rule out unsigned messages. */
async function scrapeGuarded(nodes: TreeNodes, certificates: Certificates): Promise<string[]> {
  const tls = { ...(await certificates.issue('ca', 'node')), tlsMode: 'allow' } as const;
  const clusterSecrets = ['a-secret-of-the-tests'];
  return [
    await scrape(await nodes.start({ ...tls, clusterSecrets, alsoAcceptUnsigned: true })),
    await scrape(await nodes.start({ clusterSecrets, joinPolicy: 'token' })),
  ];
}

/** A node of a public network whose root is one of the test's nodes. */
async function scrapePublic(nodes: TreeNodes, cacheDir: string): Promise<string> {
  const { port } = await nodes.start({});
  const omegaList = signedLine({ nodes: [`127.0.0.1:${port}`], expiresS: Math.floor(Date.now() / 1000) + DAY_S });
  const omegaPublicKeys = [formatPublicKey(KEYS.publicKey)];
  return scrape(await nodes.start({ network: 'public', omegaList, omegaPublicKeys, cacheDir }));
}

/** In a running node, these parts would write to stderr and ask DNS. */
function scrapeParts(): Promise<string> {
  const metrics = new PrometheusMetrics();
  createLog({ level: 'error', format: 'json' }, 'node', metrics);
  new SeedDomains({ clock: new VirtualClock(), rng: new SeededRng(1), log: silentLog, metrics }, []);
  return metrics.text();
}

/** Starts a node in each role that has its own metrics, and returns all their metrics in the Prometheus text format. */
export async function scrapeEveryRole(): Promise<string> {
  const nodes = new TreeNodes({ drainTimeoutMs: 100 });
  const certificates = await Certificates.create('ca');
  const cacheDir = mkdtempSync(join(tmpdir(), 'all-metrics-'));
  try {
    return [
      ...(await scrapeCluster(nodes)),
      ...(await scrapeGuarded(nodes, certificates)),
      await scrapePublic(nodes, cacheDir),
      await scrapeParts(),
    ].join('\n');
  } finally {
    await nodes.stop();
    certificates.remove();
    rmSync(cacheDir, { recursive: true, force: true });
  }
}
