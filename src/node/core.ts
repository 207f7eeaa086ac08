import type { Belonging } from '../gossip/belonging/belonging.js';
import type { ClusterFile } from '../gossip/belonging/memory.js';
import { ClusterClock } from '../gossip/cluster-clock.js';
import { Gossip } from '../gossip/gossip.js';
import { PROFILES, tuned } from '../gossip/membership/timing.js';
import type { Ports } from '../gossip/ports/ports.js';
import type { Self } from '../gossip/self.js';
import type { Serving } from '../gossip/serving.js';
import { JoinTokens, shareTokenUses } from '../gossip/topology/join-tokens.js';
import type { ClaimsFile } from '../gossip/voting/claims-memory.js';
import type { ResolveName } from '../omega/seed-names.js';
import { SeedSearch } from '../omega/seed-search.js';
import { type SeedSource, Seeds, throttled } from '../omega/seeds.js';
import { ClusterGroups, type Groups } from '../operations/healing/cluster-groups.js';
import { Healer, type HealerParts } from '../operations/healing/healer.js';
import { type ConfiguredSlot, type Provisioner, SPARE } from '../operations/healing/provisioning.js';
import { Invitations } from '../operations/invitations.js';
import { Moves } from '../operations/migration/moves.js';
import type { MoveMemory, Reached, Remembered } from '../operations/migration/record.js';
import { ClusterOperations, type NodeAnswer, type Operations } from '../operations/operations.js';
import type { AskNode } from '../operations/removal.js';
import { TaskRunner } from '../operations/task-runner.js';
import { createFrameCodec } from '../tree/messages/codecs.js';
import type { LinkDialer } from '../tree/ports.js';
import { TreeManager } from '../tree/tree-manager.js';
import type { NodeConfig } from './config/node-config.js';
import { HEAL_AFTER_MS, HEAL_TIMEOUT_MS, OPTIONS } from './config/options.js';
import { AgeBound } from './envelope/age-bound.js';
import { ClusterKeys } from './envelope/cluster-keys.js';
import { problemsOf } from './routes/control-routes.js';
import { entityTag } from './store/entry-facts.js';
import { MemoryStore } from './store/memory-store.js';
import { HttpTransport } from './transport/http-transport.js';
import type { DialPeer } from './transport/peer-link.js';
import { VERSION } from './version.js';

/** Default time after which an interrupted migration is aborted instead of resumed, in milliseconds. */
const ABORT_AFTER_MS = 60 * 60 * 1000;

export interface CorePorts extends Ports {
  readonly dial: DialPeer;
  readonly dialer: LinkDialer;
  readonly askNode: AskNode;
  /** Starts managers. Only set if a provisioner is configured. */
  readonly provisioner?: Provisioner | undefined;
  /** Storage for the migration record, and the record found at startup. */
  readonly moves?: { readonly memory: MoveMemory; readonly remembered: Remembered } | undefined;
  /** Stores how long this node's votes remain valid, so that a restart doesn't forget them. */
  readonly claimsFile?: ClaimsFile | undefined;
  /** Stores the cluster's identity and members across restarts. */
  readonly clusterFile?: ClusterFile | undefined;
  /** If omitted, a seed's host name is dialled without resolving it first. */
  readonly resolveName?: ResolveName | undefined;
  readonly reached?: Reached;
  /** Reports whether this process was paused a moment ago. */
  readonly standstill?: { readonly isRecent: boolean };
}

/** The parts that make a node a member of a cluster, without its HTTP server. */
export interface Core {
  readonly self: Self;
  /** Whether the operator configured the address that other nodes should dial. */
  readonly hasOwnAddress: boolean;
  readonly keys: ClusterKeys;
  readonly tokens: JoinTokens;
  readonly ageBound: AgeBound;
  readonly clock: ClusterClock;
  readonly store: MemoryStore;
  readonly transport: HttpTransport;
  readonly gossip: Gossip;
  readonly serving: Serving;
  readonly search: SeedSearch;
  readonly tree: TreeManager;
  readonly seeds: Seeds;
  readonly belonging: Belonging;
  readonly operations: Operations & Pick<ClusterOperations, 'stopBy'>;
  readonly invitations: Invitations;
  readonly groups: Groups;
  readonly moves: Pick<Moves, 'all' | 'get' | 'begin' | 'cancel'>;
  /** Only set if this node is a manager. */
  readonly healer: Healer | undefined;
}

/** Creates the core components (store, gossip, tree, operations) and wires them together. */
export function createCore(
  config: NodeConfig,
  self: Self,
  platform: CorePorts,
  { localHealth, sources }: { readonly localHealth: boolean; readonly sources: readonly SeedSource[] },
): Core {
  const clock = new ClusterClock(platform.clock);
  const ports = { ...platform, clock };
  const seeds = new Seeds(config.peers, sources, platform.resolveName && { clock, resolve: platform.resolveName });
  const store = new MemoryStore(ports, { maxBytes: config.maxStorageBytes }, config.maxTtlSeconds);
  const keys = new ClusterKeys(ports, config.clusterSecrets, config.alsoAcceptUnsigned);
  const tokens = new JoinTokens(ports, self, keys);
  // Members from the cluster file need no join token. After a full cluster restart the member table is empty, so they
  // would otherwise be rejected as unknown.
  const remembered = platform.clusterFile?.former?.members.map(({ address }) => address) ?? [];
  const invited = config.joinPolicy === 'token' ? { tokens, exempt: [...config.peers, ...remembered] } : undefined;
  const ageBound = new AgeBound(ports, { maxAgeMs: keys.areRequired ? config.maxMessageAgeMs : 0 });
  const transport = new HttpTransport(ports.metrics, ports.dial, { keys, ageBound, tlsMode: config.tlsMode });
  const ttl = { minSeconds: config.minTtlSeconds, maxSeconds: config.maxTtlSeconds };
  const timing = tuned(PROFILES[config.profile], config.pingIntervalMs, config.pingTimeoutMs);
  const gossip = new Gossip(
    { ...ports, transport, store },
    self,
    { ...config, ttl, timing, localHealth, invited, tagOf: entityTag, claimsFile: platform.claimsFile },
    {
      seeds,
      network: config.network,
      hasChosenId: config.nodeId !== undefined,
      file: platform.clusterFile,
      checksReachability: config.inbound === 'auto',
    },
  );
  shareTokenUses(clock, self.id, tokens, { tasks: gossip.tasks, tell: (task) => gossip.notices.tell(task) });
  const search = new SeedSearch(ports, { intervalMs: config.recoveryIntervalMs }, gossip, seeds);
  const codecs = { json: createFrameCodec('json', keys), cbor: createFrameCodec('cbor', keys) };
  const tree = new TreeManager(
    { ...ports, store, age: ageBound, codecs },
    self,
    { ...config, ttl, answerTimeoutMs: 2 * timing.timeoutMs },
    gossip,
    {
      current: () => seeds.current(),
      // Limit seed refreshes to one per recovery interval, as for any other isolated node. The first refresh already
      // happened at startup.
      refresh: throttled(clock, config.recoveryIntervalMs, () => seeds.refresh()),
    },
  );
  seeds.subscribe(() => tree.seedsChanged());
  gossip.belonging.actions.subscribe((action) => {
    if (action !== 'attach') return;
    search.stop();
    tree.becomeTransient();
  });
  gossip.serving.removals.subscribe(() => {
    search.stop();
    seeds.stop();
    tree.removed();
  });
  const runner = new TaskRunner(clock, self.id, gossip);
  const answer = (): NodeAnswer => ({
    role: tree.role,
    children: tree.substrate.children.map(({ id }) => id),
    peers: gossip.members.live().map(({ id }) => id),
    version: VERSION,
    storage: { ...store.held, maxBytes: store.maxBytes },
    ...problemsOf(core),
    voters: gossip.voters.report,
  });
  const operations = new ClusterOperations({
    runner,
    clock,
    log: ports.log,
    self,
    gossip,
    askNode: ports.askNode,
    answer,
  });
  const invitations = new Invitations({ clock, rng: ports.rng, self, tokens, gossip, seeds, tree });
  const healAfterMs = config.healAfterMs ?? HEAL_AFTER_MS;
  const groups = new ClusterGroups({ clock, self, gossip, runner, healAfterMs });
  const place = placeOf(config);
  const healerParts: HealerParts = {
    ...{ ...ports, clock, self, gossip, runner, groups, seeds, invitations, tree, healAfterMs },
    provisioner: platform.provisioner,
    healTimeoutMs: config.healTimeoutMs ?? HEAL_TIMEOUT_MS,
    askNode: ports.askNode,
    remove: (id) => operations.remove(id, { force: false, isReplaced: true }),
    stepDown: (why) => void operations.drain(why),
  };
  const healer = place && new Healer(healerParts, place);
  const moves = new Moves({
    ...{ ...ports, clock, self, gossip, store, runner, healer, answer },
    memory: platform.moves?.memory,
    reached: platform.reached ?? (() => Promise.resolve()),
    replication: config.replication,
    abortAfterMs: config.migrationAbortAfterMs ?? ABORT_AFTER_MS,
    stop: (why) => void operations.drain(why),
  });
  moves.resume(platform.moves?.remembered);
  const core: Core = {
    self,
    hasOwnAddress: config.inbound === 'auto' && config.address !== OPTIONS.address.fallback,
    keys,
    tokens,
    ageBound,
    clock,
    store,
    transport,
    gossip,
    serving: gossip.serving,
    search,
    seeds,
    tree,
    belonging: gossip.belonging,
    operations,
    invitations,
    groups,
    moves,
    healer,
  };
  return core;
}

/** Returns the slot in a manager group that the node is configured to fill, if any. */
function placeOf({
  group,
  groupSize: size,
  logicalId: place,
  healStart: start,
}: NodeConfig): ConfiguredSlot | undefined {
  return group === undefined || size === undefined ? undefined : { group, size, place: place ?? SPARE, start };
}
