import { grantTtl, TTL_RULES } from '../../../src/api/calls/ttls.js';
import { PeerHandler } from '../../../src/api/peers/peer-handler.js';
import { waitingOf } from '../../../src/api/status/readiness.js';
import { rootListReport } from '../../../src/api/status/root-list-report.js';
import type { HostPort } from '../../../src/basics/address.js';
import type { Lookup } from '../../../src/cluster/calls/lookups.js';
import type { NodeConfig } from '../../../src/config/node-config.js';
import {
  type ClaimsFile,
  type ClaimsRecord,
  type Clocks,
  leftSince,
} from '../../../src/consensus/memory/claims-record.js';
import type { ClusterFile, ClusterRecord } from '../../../src/gossip/formation/memory.js';
import { memberInfo } from '../../../src/gossip/peers/member.js';
import type { Self } from '../../../src/gossip/peers/self.js';
import { awaitsFirstVote } from '../../../src/gossip/state/node-state.js';
import { clusterFileText, readClusterFile } from '../../../src/host/data-dir/cluster-file.js';
import { keysFileText, readKeysFile } from '../../../src/host/data-dir/keys-file.js';
import { createOmega, type Omega } from '../../../src/host/omega-io/create-omega.js';
import { BOOTSTRAP_PATH, MESSAGE_PATH, REPLICA_PATH } from '../../../src/network/envelope/paths.js';
import { signatureIn } from '../../../src/network/envelope/upstream-signature.js';
import { InFlight } from '../../../src/network/http/connections.js';
import { createCore, type WholeCore } from '../../../src/node/core.js';
import { createSelf } from '../../../src/node/identity.js';
import { drainAndStop, type StepListener } from '../../../src/node/shutdown.js';
import type { Provisioner } from '../../../src/operations/healing/provisioner.js';
import {
  type MigrationMemory,
  type Reached,
  type Remembered,
  readRecord,
  recordText,
} from '../../../src/operations/migration/record.js';
import type { NodeAnswer } from '../../../src/operations/node-answer.js';
import type { Assertions } from '../../../src/ports/assertions.js';
import type { Budgets } from '../../../src/ports/budgets.js';
import type { Clock, Rng } from '../../../src/ports/ports.js';
import type { ReadOutcome } from '../../../src/replication/read-outcome.js';
import type { WriteOutcome } from '../../../src/replication/writes/writer.js';
import type { ChangeOutcome, ConditionalChange } from '../../../src/wire/conditional-change.js';
import type { Tombstone } from '../../../src/wire/message.js';
import { PROTOCOL } from '../../../src/wire/protocol.js';
import { plainWrite } from '../../support/plain-write.js';
import { ReadableMetrics } from '../../support/ports.js';
import type { VirtualClock } from '../../support/virtual-clock.js';
import { SimConnections } from './connections.js';
import type { Discovery } from './discovery.js';
import type { HeldValue, PutStatus, SimHost } from './host.js';
import type { HostAnswer, HostRequest, LinkAcceptance, Machine } from './links.js';
import { localNetworkOf, lookUp } from './local-network.js';
import type { Network } from './network.js';
import { NodeLog } from './node-log.js';
import { ProcessClock, SimProcess } from './process.js';
import { SimDialer, type SimLinks } from './sim-link.js';

/** Time to write a small file to disk. */
const WRITE_MS = 3;
const HUNG_POLL_MS = 100;

/** A node's data directory, which survives restarts. */
export class SimDisk {
  /** The stored migration record, or '' if there is none. */
  text = '';
  /** If set, writes fail with this error, as on a full disk. Deletions still succeed. */
  fault: string | undefined;

  /** While set, writes of votes and of the cluster's record neither finish nor fail. */
  isHung = false;

  /** Time from when a file is on disk until the writer learns that. A crash can fall in between. */
  syncMs = 0;

  #claims: { readonly at: Clocks; readonly record: ClaimsRecord } | undefined;

  #keysText = '';

  /** Simulates `claims.json` and `claims.keys`. */
  claims(clock: Clock, upMs: () => number): ClaimsFile {
    const known = this.#claims;
    const clocks = (): Clocks => ({ wallMs: clock.nowMs(), upMs: upMs() });
    return {
      former: known && { ...known.record, leftMs: leftSince(known.record.leftMs, known.at, clocks()) },
      formerKeys: readKeysFile(this.#keysText, known?.record.journal?.serial ?? 0),
      writeKeys: (write, serial) =>
        this.#write(clock, () => {
          this.#keysText = (write.isWhole ? '' : this.#keysText) + keysFileText(write, serial);
        }),
      write: (record) => {
        const claims = { at: clocks(), record: structuredClone(record) };
        return this.#write(clock, () => {
          this.#claims = claims;
        });
      },
    };
  }

  async #write(clock: Clock, store: () => void): Promise<string | undefined> {
    await clock.sleep(WRITE_MS);
    while (this.isHung) await clock.sleep(HUNG_POLL_MS);
    if (this.fault !== undefined) return this.fault;
    store();
    if (this.syncMs > 0) await clock.sleep(this.syncMs);
    return undefined;
  }

  /** The content of `cluster.json`, or '' if the file doesn't exist. */
  clusterText = '';

  cluster(clock: Clock): ClusterFile {
    const former = this.clusterText === '' ? undefined : readClusterFile(this.clusterText);
    if (typeof former === 'string') throw new Error(former);
    const write = (record: ClusterRecord): Promise<string | undefined> =>
      this.#write(clock, () => {
        this.clusterText = clusterFileText(record);
      });
    return { former, write };
  }

  /** Copies all files. Returns a function that restores the copy. */
  backUp(): () => void {
    const copy = [this.text, this.clusterText, this.#claims, this.#keysText] as const;
    return () => {
      [this.text, this.clusterText, this.#claims, this.#keysText] = copy;
    };
  }

  migrations(): { readonly memory: MigrationMemory; readonly remembered: Remembered } {
    const change = (text: string): Promise<string | undefined> => {
      if (this.fault !== undefined && text !== '') return Promise.resolve(this.fault);
      this.text = text;
      return Promise.resolve(undefined);
    };
    const memory: MigrationMemory = { write: (record) => change(recordText(record)), clear: () => change('') };
    return { memory, remembered: this.text === '' ? undefined : readRecord(this.text) };
  }
}

export interface NodeOptions {
  readonly id?: string;
  /** Set this to run the node on an existing machine. */
  readonly address?: HostPort;
  readonly seeds?: readonly HostPort[];
  readonly enclave?: string;
  readonly config?: Partial<SimConfig>;
  readonly provisioner?: Provisioner;
  readonly disk?: SimDisk;
  readonly reached?: Reached;
}

const STATUS: Readonly<Record<WriteOutcome, PutStatus>> = {
  quorum: 201,
  pending: 202,
  full: 507,
  overloaded: 503,
  late: 503,
  locked: 409,
  unsure: 503,
  unknown: 504,
  refused: 400,
};

/** There is no server to close, because the simulated machine drops connections when the process exits. */
const NO_SERVER = { close: (): Promise<void> => Promise.resolve(), destroy: (): void => undefined };
const NOTHING_OPEN = { close: (): void => undefined };
const NO_THAW = { stop: (): void => undefined };

/** A node's configuration, plus settings that only the simulation uses. */
export interface SimConfig extends NodeConfig {
  /** If true (the default), the failure detector waits longer while the node itself is unhealthy. */
  readonly localHealth?: boolean;
  /** Treats the id as generated. A real generated id contains the host's name, which would make runs irreproducible. */
  readonly isUnnamed?: boolean;
  /** The protocol version that the node announces. It still runs today's code. */
  readonly protocol?: number;
  /** The address that a node without `--address` has chosen at its start. */
  readonly firstGuess?: string;
  readonly budgets?: Budgets;
}

interface NodeParts {
  readonly clock: VirtualClock;
  readonly network: Network;
  readonly simLinks: SimLinks;
  readonly discovery: Discovery;
  readonly machine: Machine;
  readonly rng: Rng;
  readonly assertions: Assertions;
  readonly onRun: (process: SimProcess) => void;
  /** Called when the node decides to stop itself. */
  readonly onStop: () => void;
  /** Used by a manager to start other managers. */
  readonly provisioner?: Provisioner | undefined;
  /** State that survives a restart. */
  readonly disk?: SimDisk | undefined;
  /** Called at each checkpoint of a migration. */
  readonly reached?: Reached | undefined;
  readonly log: ((kind: string, text: string) => void) | undefined;
}

/**
 * Runs the real repram-node core on a simulated machine, from its configuration down to the bytes on the wire. The
 * clock, network, DNS and disk are simulated. Clients call the core directly instead of going through HTTP.
 */
export class SimNode implements SimHost {
  readonly kind = 'ours';
  readonly takesCbor = true;
  readonly machine: Machine;
  readonly process: SimProcess;
  readonly clock: ProcessClock;
  readonly config: SimConfig;
  readonly disk: SimDisk | undefined;
  readonly self: Self;
  readonly core: WholeCore;
  /** Set if a root list is configured. */
  readonly omega: Omega | undefined;
  readonly metrics: ReadableMetrics = new ReadableMetrics();
  /** Outgoing connections, by address. Bounded by the number of peers in the run. */
  readonly connections = new Map<string, SimConnections>();
  readonly links: LinkAcceptance;
  /** After a drain: the number of values lost with this node even though other nodes were available. */
  leftBehind = 0;
  readonly #peers: PeerHandler;
  readonly #log: NodeLog;
  readonly #writes = new InFlight();
  #onStep: StepListener | undefined;

  constructor(parts: NodeParts, config: SimConfig) {
    const { machine, network, rng, assertions } = parts;
    this.machine = machine;
    this.config = config;
    this.disk = parts.disk;
    this.process = new SimProcess(parts.clock, parts.onRun);
    this.clock = new ProcessClock(parts.clock, machine.wall, this.process);
    this.#log = new NodeLog(parts.log);
    const ports = {
      clock: this.clock,
      rng,
      log: this.#log,
      metrics: this.metrics,
      assertions,
      budgets: config.budgets,
    };
    const chosen = { ...config, address: config.firstGuess ?? config.address };
    this.self = { ...createSelf(chosen, machine.address.port, ports), protocol: config.protocol ?? PROTOCOL };
    if (config.isUnnamed) Reflect.deleteProperty(this.self, 'isNamed');
    const connectionParts = { clock: this.clock, network, machine, process: this.process };
    const dial = (address: HostPort, onLost: () => void): SimConnections => {
      const connections = new SimConnections(connectionParts, address, onLost);
      this.connections.set(network.machineAt(address).name, connections);
      return connections;
    };
    const dialer = new SimDialer({ links: parts.simLinks, machine, process: this.process, clock: this.clock });
    const localHealth = config.localHealth ?? true;
    const outside = parts.discovery.portsOf(machine, this.clock);
    const hasList = config.omegaDomain !== undefined;
    this.omega = hasList ? createOmega(config, this.self, ports, { ...outside, home: '/home' }) : undefined;
    this.core = createCore(
      config,
      this.self,
      {
        ...{ ...ports, dial, dialer, askNode: (address) => askMachine(parts, address) },
        provisioner: parts.provisioner,
        migrations: parts.disk?.migrations(),
        claimsFile: parts.disk?.claims(this.clock, () => parts.clock.monotonicMs()),
        clusterFile: parts.disk?.cluster(this.clock),
        resolveName: (name) => lookUp(connectionParts, name),
        localNetwork: network.addresses.canChange(machine) ? localNetworkOf(connectionParts) : undefined,
        ...(parts.reached && { reached: parts.reached }),
      },
      { localHealth, sources: this.omega ? [this.omega] : [] },
    );
    this.core.operations.stopBy((onStep) => {
      this.#onStep = onStep;
      parts.onStop();
    });
    const { omega } = this;
    const { tree } = this.core;
    this.#peers = new PeerHandler(this.metrics, this.core, omega && (() => omega.admitsJoiners()));
    this.links = { mayAccept: () => tree.mayAccept, accept: (link) => tree.accept(link) };
  }

  get id(): string {
    return this.self.id;
  }

  get enclave(): string {
    return this.self.enclave;
  }

  /** True if the node attaches to a substrate, because of its settings or because no seed could dial it. */
  get isTransient(): boolean {
    const { inbound } = this.config;
    return inbound === 'false' || (inbound === 'auto' && this.core.tree.role === 'transient');
  }

  get isLeaving(): boolean {
    return this.core.state.now.isDraining;
  }

  /**
   * A real node redirects clients after a migration. Redirects aren't simulated, so a migrated node keeps serving
   * clients here.
   */
  get refusesClients(): boolean {
    const { isDraining, removal } = this.core.state.now;
    return isDraining || removal !== undefined;
  }

  get address(): HostPort {
    return this.self.address;
  }

  /** True if the node reports that it has caught up with its enclave. */
  get isReady(): boolean {
    const { now } = this.core.state;
    return now.hasCaughtUp && !awaitsFirstVote(now);
  }

  /** For a voter, whether it has finished learning under its list. Asks the node as a peer would. */
  get hasLearned(): boolean {
    const { id: from, enclave } = this;
    const { replica, applier } = this.core.cluster;
    // A real asker could go on to read the offline writes. Asking must not change their fate.
    applier.purges.unconfirmed.exposeAll = () => undefined;
    const receipt = replica.receiveOfAttached({
      op: 'voters',
      gone: [],
      from,
      enclave,
      sentMs: 0,
      clusterMs: 0,
    });
    Reflect.deleteProperty(applier.purges.unconfirmed, 'exposeAll');
    return receipt.kind === 'ok' && receipt.answer.op === 'voters' && receipt.answer.isReady;
  }

  get peers(): readonly string[] {
    return this.core.cluster.members
      .live()
      .map((member) => member.id)
      .sort();
  }

  start(): void {
    const { store, cluster, search, tree, healer } = this.core;
    store.start();
    cluster.life.start();
    const listed = this.omega?.start();
    if (this.isTransient) return tree.becomeTransient();
    if (listed === undefined) void search.start();
    else void listed.then(() => search.start());
    healer?.start();
    this.core.autoRemoval.start();
  }

  answer({ path, headers, body, address = '', ip }: HostRequest, isOutsider = false): HostAnswer | Promise<HostAnswer> {
    const route = path === MESSAGE_PATH || path === REPLICA_PATH ? path : BOOTSTRAP_PATH;
    return this.#peers.answer(route, body, signatureIn(headers), 0, { address, ip, headers, isOutsider });
  }

  async put(key: string, bytes: Uint8Array, ttlSeconds: number): Promise<PutStatus> {
    if (this.refusesClients) return 503;
    const ttl = grantTtl(TTL_RULES.plain, this.core.ttl, ttlSeconds, false);
    if (!ttl.ok) throw new Error(ttl.detail);
    return this.#writes.during(async () => STATUS[await plainWrite(this.core.cluster.calls, key, bytes, ttl.value)]);
  }

  get(key: string): HeldValue | undefined {
    return this.core.store.get(key);
  }

  askParent(key: string): Promise<Lookup> | undefined {
    const { lookups } = this.core.cluster.calls;
    const isSmall = this.isTransient && this.config.maxStorageBytes > 0;
    return isSmall && !lookups.trusts(key, this.core.store.get(key)) ? lookups.find(key) : undefined;
  }

  /** Performs a conditional write or a deletion. Returns `undefined` if the node is rejecting clients. */
  async change(change: ConditionalChange): Promise<ChangeOutcome | undefined> {
    if (this.refusesClients) return undefined;
    return this.#writes.during(() => this.core.cluster.calls.change(change));
  }

  readOnQuorum(key: string): Promise<ReadOutcome> {
    return this.core.cluster.calls.read(key);
  }

  /** Removes a member, as an operator would. Returns `undefined` if the id is unknown. */
  remove(memberId: string): Tombstone | undefined {
    return this.core.cluster.roster.remove(memberId);
  }

  /** Runs the operator's `begin` command. Returns false if the node wasn't waiting for anything. */
  begin(): boolean {
    const { formation, listChanger } = this.core.cluster;
    return [formation.begin(), listChanger.beginNow()].includes(true);
  }

  async shutDown(): Promise<void> {
    const outside = {
      server: NO_SERVER,
      thaw: NO_THAW,
      router: {
        data: { writes: this.#writes },
        events: NOTHING_OPEN,
        muxes: NOTHING_OPEN,
      },
    };
    const parts = { ...this.core, ...outside, clock: this.clock, log: this.#log };
    const { values, hadOthers } = await drainAndStop(parts, this.config.drainTimeoutMs, this.#onStep);
    this.leftBehind = hadOthers ? values : 0;
  }
}

/** Returns the status of the process at an address, or `undefined` if it is unreachable. */
async function askMachine({ network, machine }: NodeParts, address: HostPort): Promise<NodeAnswer | undefined> {
  const target = network.route(machine, address)?.to;
  if (target === undefined) return undefined;
  const host = target.listener as SimHost | undefined;
  if (host === undefined || host.process.isStalled || network.isSilent(machine, target)) return undefined;
  const children = host instanceof SimNode ? host.core.tree.substrate.children.map(({ id }) => id) : [];
  const store = host instanceof SimNode ? host.core.store : undefined;
  const storage = store && { storage: { ...store.held, maxBytes: store.maxBytes } };
  const lost = host instanceof SimNode ? host.core.cluster.members.dead().filter(({ verified }) => verified) : [];
  const known = { children, peers: host.peers, dead: lost.map(memberInfo) };
  const rootList = host instanceof SimNode ? rootListReport(host.core) : undefined;
  const waiting =
    host instanceof SimNode
      ? {
          ...waitingOf(host.core),
          blocked: host.core.cluster.listChanger.blocked,
          voters: host.core.cluster.listChanger.report,
          ...(rootList && { root_list: rootList }),
        }
      : {};
  return { role: isTransient(host) ? 'transient' : 'substrate', ...known, ...storage, ...waiting };
}

/** Returns true if the process attaches to a parent instead of being a member. */
export function isTransient(host: SimHost): boolean {
  return host instanceof SimNode && host.isTransient;
}
