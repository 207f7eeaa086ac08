import { EventLog } from '../../../src/api/events/event-log.js';
import type { Core } from '../../../src/api/parts/core.js';
import { Router } from '../../../src/api/routing/router.js';
import type { HostPort } from '../../../src/basics/address.js';
import type { Entry } from '../../../src/basics/entry.js';
import type { NodeConfig } from '../../../src/config/node-config.js';
import { defaultConfig } from '../../../src/config/resolve.js';
import { systemFiles } from '../../../src/host/data-dir/files.js';
import { ClientTokens } from '../../../src/network/http/client-tokens.js';
import { HttpServer } from '../../../src/network/http/http-server.js';
import { createCore } from '../../../src/node/core.js';
import { createSelf } from '../../../src/node/identity.js';
import { PrometheusMetrics } from '../../../src/runtime/metrics.js';
import { systemClock, systemRng } from '../../../src/runtime/system-clock.js';
import { ScriptedGroups } from '../../support/scripted-groups.js';
import { ScriptedMigrations } from '../../support/scripted-migrations.js';
import { ScriptedOperations } from '../../support/scripted-operations.js';
import { silentLog } from './test-node.js';

export interface ScriptedNode {
  readonly port: number;
  readonly operations: ScriptedOperations;
  readonly groups: ScriptedGroups;
  readonly migrations: ScriptedMigrations;
  /** Stores an entry as if a peer had written it. */
  hold(entry: Entry): void;
  /** Rejects clients, as a stopping node does. */
  refuseClients(): void;
  /** Acts as if `successor` had replaced this node. */
  moveTo(successor: HostPort): void;
  /** Acts as if the cluster had removed this node. */
  remove(): void;
  stop(): void;
}

/**
 * Starts the full HTTP API of a node that has no peers. Its operations, groups and migrations are scripted by the test.
 */
export async function startScriptedNode(parts: Partial<NodeConfig> = {}, port = 0): Promise<ScriptedNode> {
  const config = { ...defaultConfig(), host: '127.0.0.1', address: '127.0.0.1', nodeId: 'a', ...parts };
  const metrics = new PrometheusMetrics();
  const ports = { clock: systemClock, rng: systemRng, log: silentLog, metrics };
  const clientTokens = await ClientTokens.open(config, systemFiles);
  const nobody = (): never => {
    throw new Error('a scripted node must not dial');
  };
  const server = new HttpServer();
  const operations = new ScriptedOperations();
  const groups = new ScriptedGroups();
  const migrations = new ScriptedMigrations();
  let cluster: Core['cluster'] | undefined;
  let store: Core['store'] | undefined;
  const bound = await server.listen(port, '127.0.0.1', (boundPort) => {
    const self = createSelf(config, boundPort, ports);
    const platform = { ...ports, dial: nobody, dialer: { dial: nobody }, askNode: nobody };
    const real = createCore(config, self, platform, { localHealth: false, sources: [] });
    // Gossip never starts, so the node would never finish catching up.
    Object.defineProperty(real.cluster.calls.lookups, 'isSure', { value: true });
    const core = { ...real, operations, groups, migrations };
    const router = new Router({ ...ports, clientTokens }, config, self, core, new EventLog(ports));
    ({ cluster, store } = real);
    store.start();
    return {
      request: router.handle,
      expectation: router.handleExpectation,
      unknownExpectation: router.handleUnknownExpectation,
    };
  });
  return {
    port: bound,
    operations,
    groups,
    migrations,
    refuseClients: () => cluster?.state.apply({ kind: 'draining' }),
    moveTo: (successor) => cluster?.state.apply({ kind: 'moved', successor: successor }),
    remove: () =>
      cluster?.state.apply({
        kind: 'removed',
        removal: { id: 'a', incarnation: 1, removedAtMs: 0, expiresAtMs: 1, leftMs: 1, by: 'b' },
      }),
    hold: (entry) => void store?.put(entry),
    stop: () => {
      store?.stop();
      server.destroy();
    },
  };
}
