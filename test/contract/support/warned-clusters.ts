import dns from 'node:dns/promises';
import { mkdtempSync, rmSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished, vi } from 'vitest';
import { freePort } from '../../../scripts/lib/node-process.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask } from './ask.js';
import type { TreeNodes } from './tree-nodes.js';

/** A public key that signs nothing. */
const ROOT_KEY = '11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=';

type Start = (nodes: TreeNodes) => Promise<RunningNode>;

/** Starts two members that differ in these options. Returns the first. */
function pair(first: Parameters<TreeNodes['start']>[0], second: typeof first): Start {
  return async (nodes) => {
    const n1 = await nodes.substrate('n1', [], first);
    await n1.ready;
    await nodes.substrate('n2', [n1], second);
    return n1;
  };
}

/** For each warning: its code, a part of its message, how to start a node that gives it, and any command. */
export const WARNED_CLUSTERS: readonly (readonly [code: string, text: string, start: Start, command?: string])[] = [
  ['token_gaps', "n2 asks for the admin token, but n1 doesn't", pair({}, { adminToken: 't'.repeat(32) })],
  ['low_replication', 'n2 has --replication 1', pair({}, { replication: 1 })],
  ['weak', 'n1 has --write-timeout 0', pair({ writeTimeoutMs: 0 }, {})],
  [
    'new_group',
    'the new group g waits for L2',
    pair({ group: 'g', groupSize: 2, logicalId: 1 }, {}),
    'repram-node group resume g',
  ],
  [
    'expired_tasks',
    '1 task expired unfinished in the last day',
    async (nodes) => {
      const n1 = await nodes.substrate('n1');
      await n1.client.queue('invoices').add('x', { ttl: 1 });
      return n1;
    },
  ],
  [
    'no_data_dir',
    'n1 and n2 have no data directory',
    (nodes) => {
      // Two names stand in for two machines.
      const spy = vi.spyOn(dns, 'lookup').mockResolvedValue([{ address: '127.0.0.1', family: 4 }] as never);
      syncBuiltinESMExports();
      onTestFinished(() => {
        spy.mockRestore();
        syncBuiltinESMExports();
      });
      return pair({ address: 'n1.test' }, { address: 'n2.test' })(nodes);
    },
  ],
  [
    'refused_node',
    'n1 refused a node at the public address 198.51.100.7',
    async (nodes) => {
      const n1 = await nodes.substrate('n1', [], { trustProxy: true });
      await ask(n1.port, 'POST', '/v1/bootstrap', { headers: ['X-Forwarded-For: ::ffff:198.51.100.7'] });
      return n1;
    },
  ],
  [
    'no_slots',
    'all slots for attached nodes are taken on n1',
    async (nodes) => {
      const n1 = await nodes.substrate('n1', [], { maxChildren: 1 });
      await nodes.child('laptop', [n1]);
      return n1;
    },
  ],
  [
    'attached_seeds',
    'has attached instead of joining',
    async (nodes) => {
      const port = await freePort();
      const member = await nodes.start({ peers: [{ host: '127.0.0.1', port }], recoveryIntervalMs: 50 });
      await nodes.child('seed', [member], { httpPort: port });
      return member;
    },
  ],
  [
    'no_root_list',
    'n1 has no root list yet',
    (nodes) => {
      const folder = mkdtempSync(join(tmpdir(), 'repram-'));
      onTestFinished(() => rmSync(folder, { recursive: true }));
      return nodes.start({
        nodeId: 'n1',
        network: 'public',
        cacheDir: folder,
        omegaFile: join(folder, 'list'),
        omegaPublicKeys: [ROOT_KEY],
      });
    },
  ],
];
