import type { Core, DataPlane } from '../api/parts/core.js';
import { RefusedNode } from '../api/parts/refused-node.js';
import { reachOf } from '../api/routing/entry-rule.js';
import { answerOf } from '../api/status/own-report.js';
import { USUAL_MAX_TTL_S } from '../basics/limits.js';
import { buildCluster } from '../cluster/build.js';
import type { Cluster } from '../cluster/cluster.js';
import type { NodeConfig } from '../config/node-config.js';
import { HEAL_AFTER_MS, HEAL_TIMEOUT_MS, OPTIONS } from '../config/options.js';
import type { ClaimsFile } from '../consensus/memory/claims-record.js';
import type { ClusterFile } from '../gossip/formation/memory.js';
import { PROFILES, tuned } from '../gossip/membership/timing.js';
import { Roots } from '../gossip/peers/roots.js';
import type { Self } from '../gossip/peers/self.js';
import { JoinTokens } from '../gossip/topology/join-tokens.js';
import type { LocalNetwork } from '../host/address/local-network.js';
import { loopbackTrap } from '../host/address/loopback-trap.js';
import { type AddressFacts, knownSeeds, ownAddresses } from '../host/address/own-address.js';
import { Jobs } from '../jobs/jobs.js';
import { AgeBound, ClusterKeys } from '../network/envelope/authentication.js';
import { HttpTransport } from '../network/transport/http-transport.js';
import type { DialPeer } from '../network/transport/peer-link.js';
import { buildDiscovery } from '../omega/build.js';
import type { ResolveName } from '../omega/seed-names.js';
import { type SeedSource, Seeds } from '../omega/seeds.js';
import { buildOperations, type OperationsPorts } from '../operations/build.js';
import type { Outlook } from '../operations/expiries.js';
import { type ConfiguredSlot, SPARE } from '../operations/healing/provisioning.js';
import { ABORT_AFTER_MS } from '../operations/migration/parts.js';
import { ClusterClock } from '../ports/cluster-clock.js';
import type { Log } from '../ports/ports.js';
import type { Reloads } from '../runtime/reloads.js';
import { entityTag, keyHash } from '../store/entry-facts.js';
import { MemoryStore } from '../store/memory-store.js';
import { buildTree } from '../tree/build.js';
import type { LinkDialer } from '../tree/ports.js';

export interface CorePorts extends OperationsPorts {
  readonly dial: DialPeer;
  readonly dialer: LinkDialer;
  /** Stores how long this node's votes remain valid, so that a restart doesn't forget them. */
  readonly claimsFile?: ClaimsFile | undefined;
  /** Stores the cluster's identity and members across restarts. */
  readonly clusterFile?: ClusterFile | undefined;
  /** If omitted, a seed's host name is dialled without resolving it first. */
  readonly resolveName?: ResolveName | undefined;
  /** If omitted, the node never changes its address. */
  readonly localNetwork?: LocalNetwork | undefined;
  readonly outlook?: () => Outlook;
  readonly reloads?: Pick<Reloads, 'rejected'>;
  readonly thaw?: NonNullable<Core['thaw']>;
}

interface CoreOptions {
  readonly localHealth: boolean;
  readonly isFixture?: boolean | undefined;
  readonly sources: readonly SeedSource[];
  /** The address that the server listens on. */
  readonly boundIp?: string;
  readonly isCertified?: AddressFacts['isCertified'];
}

/** Only `node` sees the whole `Cluster`. It hands each layer the fields that the layer lists. */
export type WholeCore = Core & { readonly cluster: Cluster };

/** Builds the core from the bottom layer up. Each layer subscribes to the layers that were built before it. */
export function createCore(config: NodeConfig, self: Self, platform: CorePorts, options: CoreOptions): WholeCore {
  const dataPlane = buildDataPlane(config, self, platform, options);
  const controlPlane = buildOperations(
    platform,
    { ...dataPlane, answer: () => answerOf(dataPlane) },
    {
      slot: slotOf(config),
      healAfterMs: config.healAfterMs ?? HEAL_AFTER_MS,
      healTimeoutMs: config.healTimeoutMs ?? HEAL_TIMEOUT_MS,
      removeDeadAfterMs: config.removeDeadAfterMs,
      abortAfterMs: config.migrationAbortAfterMs ?? ABORT_AFTER_MS,
    },
  );
  return { ...dataPlane, ...controlPlane, thaw: platform.thaw };
}

function buildDataPlane(
  config: NodeConfig,
  self: Self,
  platform: CorePorts,
  { localHealth, isFixture = false, sources, boundIp, isCertified = () => true }: CoreOptions,
): DataPlane & Pick<WholeCore, 'cluster'> {
  const clock = new ClusterClock(platform.clock);
  const ports = { ...platform, clock };
  const seeds = new Seeds(config.peers, sources, platform.resolveName && { clock, resolve: platform.resolveName });
  const hasFairShare = (): boolean => (config.fairShare === 'auto' ? roots.includesSelf : config.fairShare === 'true');
  const caps = { maxBytes: config.maxStorageBytes, hasFairShare };
  const store = new MemoryStore(ports, caps, config.maxTtlSeconds ?? USUAL_MAX_TTL_S);
  const keys = new ClusterKeys(ports, config.clusterSecrets, config.alsoAcceptUnsigned);
  const tokens = new JoinTokens(ports, self, keys);
  const wasPaused = (): boolean => cluster.lag.wasPaused;
  const ageBound = new AgeBound({ ...ports, wasPaused }, { maxAgeMs: keys.areRequired ? config.maxMessageAgeMs : 0 });
  const rootSource = seeds.roots?.isPublic
    ? { isRequired: seeds.roots.isRequired, seeds: () => seeds.current() }
    : undefined;
  const roots = new Roots(ports.log, self, rootSource);
  if (platform.claimsFile === undefined) warnOnceIfRoot(roots, ports.log);
  const transport = new HttpTransport(ports.metrics, ports.dial, { keys, ageBound, roots, tlsMode: config.tlsMode });

  const ttl = { minSeconds: config.minTtlSeconds, maxSeconds: config.maxTtlSeconds };
  const timing = tuned(PROFILES[config.profile], config.pingIntervalMs, config.pingTimeoutMs);
  const requiresToken = config.joinPolicy === 'token';
  const isRepairBandwidthSet =
    config.isRepairBandwidthSet ?? config.repairBandwidth !== OPTIONS.repairBandwidth.fallback;
  const { claimsFile, localNetwork } = platform;
  const cluster = buildCluster(
    { ...ports, transport, store },
    self,
    {
      ...config,
      ttl,
      timing,
      localHealth,
      tokens,
      requiresToken,
      isReplicationSet: isReplicationSet(config),
      isRepairBandwidthSet,
      tagOf: entityTag,
      hashOf: keyHash,
      claimsFile,
      roots,
    },
    {
      seeds,
      startsAlone: config.startAlone,
      network: config.network,
      hasChosenId: config.nodeId !== undefined,
      // The system picks this node's port, so it isn't the restart of a node that others are looking for.
      isFirstRun:
        isFixture && config.httpPort === 0 && config.peers.length + sources.length === 0 && !platform.clusterFile,
      file: platform.clusterFile,
      checksReachability: config.inbound === 'auto',
      hasOwnAddress: config.inbound === 'auto' && config.address !== OPTIONS.address.fallback,
      addresses:
        localNetwork && ownAddresses(config, { seeds: async () => knownSeeds(seeds), isCertified }, localNetwork),
      loopbackTrap: localNetwork && loopbackTrap(ports, config, boundIp, seeds, localNetwork),
    },
  );
  const { search, rootWatch, parentSeeds } = buildDiscovery(ports, self, config.recoveryIntervalMs, cluster, seeds);
  const tree = buildTree(
    { ...ports, store, transport, age: ageBound, signer: keys },
    self,
    {
      ...config,
      isRepairBandwidthSet,
      answerTimeoutMs: 2 * timing.timeoutMs,
    },
    cluster,
    parentSeeds,
  );
  const jobs = new Jobs({ ...ports, store }, self, cluster, {
    writeTimeoutMs: config.writeTimeoutMs,
    pingTimeoutMs: timing.timeoutMs,
    hasChildren: () => tree.substrate.children.length > 0,
  });
  tree.substrate.subscribe(({ kind, child }) => {
    if (kind === 'detached' && child.instance !== undefined) jobs.places.withdrawChild(child.instance);
  });

  return {
    self,
    keys,
    tokens,
    ageBound,
    clock,
    store,
    ttl: cluster.ttl,
    transport,
    cluster,
    jobs,
    state: cluster.state,
    search,
    seeds,
    rootWatch,
    tree,
    formation: cluster.formation,
    askedTokens: {
      client: (config.clientToken ?? config.clientTokensFile) !== undefined,
      admin: config.adminToken !== undefined,
    },
    reach: () => reachOf(config, cluster.state.now.role === 'attached'),
    refusedNode: new RefusedNode(ports.clock),
    outlook: () => platform.outlook?.() ?? {},
    rejectedFiles: () => platform.reloads?.rejected ?? [],
  };
}

function warnOnceIfRoot(roots: Roots, log: Log): void {
  let hasWarned = false;
  roots.changes.subscribe(() => {
    if (hasWarned || !roots.includesSelf) return;
    hasWarned = true;
    log.warn('this root has no data directory, so the roots may forget locks if they restart together; set --data-dir');
  });
}

/** Returns the slot in a manager group that the node is configured to fill, if any. */
function slotOf({ group, groupSize: size, logicalId: slot, healStart: start }: NodeConfig): ConfiguredSlot | undefined {
  return group === undefined || size === undefined ? undefined : { group, size, slot: slot ?? SPARE, start };
}

/** A program that embeds a node sets `replication` without the flag. */
export function isReplicationSet(config: Pick<NodeConfig, 'replication' | 'isReplicationSet'>): boolean {
  return config.isReplicationSet ?? config.replication !== OPTIONS.replication.fallback;
}
