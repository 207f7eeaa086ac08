/// <reference lib="esnext.disposable" preserve="true" />

import { EventLog, type NodeEvents } from '../api/events/event-log.js';
import { observeCore } from '../api/events/member-events.js';
import { Router } from '../api/routing/router.js';
import { assessmentLogOf } from '../api/status/assessment-log.js';
import { registerPeerGauges } from '../api/status/peer-gauges.js';
import { comparisonHeaders } from '../api/status/token-comparison.js';
import { formatHostPort, type HostPort, isHttps } from '../basics/address.js';
import { RepramError } from '../basics/error.js';
import { type ConnectOptions, connect, type Repram } from '../client/index.js';
import { hasSeeds } from '../config/checks.js';
import { impliedVariables, resolveOptions, valueSecretsOf } from '../config/embedded.js';
import type { NodeConfig } from '../config/node-config.js';
import type { NodeOptions } from '../config/node-options.js';
import { passesReadyProbe } from '../gossip/state/node-state.js';
import { systemNetwork } from '../host/address/local-network.js';
import { type ChosenAddress, chooseAddress } from '../host/address/own-address.js';
import { type DataDir, openDataDir } from '../host/data-dir/data-dir.js';
import { DefaultKeeper } from '../host/data-dir/default-keeper.js';
import { stateFolder } from '../host/data-dir/default-path.js';
import type { Omega } from '../host/omega-io/create-omega.js';
import { expiredListError } from '../host/omega-io/expired-list.js';
import { ListRenewal } from '../host/omega-io/list-renewal.js';
import { createHttpGet } from '../host/omega-io/list-sources.js';
import { createProvisioner } from '../host/provisioner/create-provisioner.js';
import { JoinTokenSource } from '../host/seeds/join-token-source.js';
import { SeedDomains } from '../host/seeds/seed-domains.js';
import { Contact } from '../mcp/contact.js';
import { HttpServer, type RequestHandlers, type UpgradeHandler } from '../network/http/http-server.js';
import { logFailure } from '../network/http/replies.js';
import { countMalformed } from '../network/http/request-target.js';
import { createFetch } from '../network/requests/fetch.js';
import { PeerTls } from '../network/tls/peer-tls.js';
import { anonymousTls, resolveName } from '../network/transport/dialing.js';
import { ForwardProxy } from '../network/transport/forward-proxy.js';
import { dialPeer } from '../network/transport/mux.js';
import { originTls } from '../network/transport/origin-tls.js';
import { ATTEMPT_MS, type DialPeer } from '../network/transport/peer-link.js';
import { ProxyCheck } from '../network/transport/proxy-check.js';
import type { Environment } from '../network/transport/proxy-variables.js';
import { WsLinks } from '../network/transport/tree-links.js';
import { WsAcceptor, WsDialer } from '../network/transport/tree-sockets.js';
import { combined } from '../operations/expiries.js';
import type { Assertions } from '../ports/assertions.js';
import type { Clock, Log } from '../ports/ports.js';
import { within } from '../ports/timers.js';
import { warnOfOldBun } from '../runtime/bun.js';
import { Collector, collectLessOften } from '../runtime/collector.js';
import { createLog } from '../runtime/log.js';
import { type MemoryLimit, memoryLimit } from '../runtime/memory-limit.js';
import { planBudgets } from '../runtime/memory-plan.js';
import { PrometheusMetrics } from '../runtime/metrics.js';
import { registerProcessMetrics } from '../runtime/process-metrics.js';
import { Reloads } from '../runtime/reloads.js';
import { ReportedAssertions } from '../runtime/reported-assertions.js';
import { systemClock, systemRng } from '../runtime/system-clock.js';
import { Thaw } from '../runtime/thaw.js';
import { BRANCHES } from '../wire/key-space.js';
import { createAskNode } from './ask-node.js';
import { type CorePorts, createCore, type WholeCore } from './core.js';
import { firstSeeds } from './first-seeds.js';
import { createNodeId, createSelf } from './identity.js';
import { type Inputs, readInputs } from './inputs.js';
import { OwnClients } from './own-clients.js';
import { ownSocket } from './own-socket.js';
import { commandUrl, loopbackUrlOf, ownUrl } from './own-url.js';
import { showsJoin, spentTokenOutlook } from './rejoining.js';
import { OpenFiles } from './resources.js';
import { drainAndStop, NodeStop } from './shutdown.js';

/** Some test runners lack the symbol. Compilers then use the same fallback for `await using`. */
const ASYNC_DISPOSE: typeof Symbol.asyncDispose = Symbol.asyncDispose ?? Symbol.for('Symbol.asyncDispose');

/** Handle to a running node. */
export interface RunningNode {
  readonly nodeId: string;
  /** The URL for clients: `address` and the bound port. Without `address`, it is meant for this machine. */
  readonly url: string;
  readonly port: number;
  /**
   * Resolves when `/readyz` passes. Every kind of call then works, unless a new cluster still waits for most of its seeds.
   * It has no timeout. Rejects if the node stops or is `refused` first. You don't have to await it.
   */
  readonly ready: Promise<void>;
  /**
   * Resolves when a seed has admitted the node, or after one recovery interval if none has. Resolves immediately if
   * there are no seeds. For a node that accepts no inbound connections, it resolves when the node first attaches to a
   * parent.
   */
  readonly joined: Promise<void>;
  /**
   * Resolves when the node believes it has all of its enclave's data. For a node that accepts no inbound connections,
   * it resolves when the node attaches to a parent.
   */
  readonly caughtUp: Promise<void>;
  /**
   * The fraction of the enclave's keys that a new node still has to compare with another replica. Falls from 1 to 0.
   */
  readonly yetToCatchUp: number;
  /**
   * Resolves with an error if the node is on a public network, has no configured peers, and its first search finds only
   * expired root lists. The node keeps searching, but you should stop it rather than let it serve alone. In every other
   * case the promise stays pending.
   */
  readonly refused: Promise<RepramError>;
  /** A client connected to this node. It encrypts values if `REPRAM_VALUE_SECRET` or its `_FILE` form is set. */
  readonly client: Repram;
  /** A client that never encrypts, as counters require. */
  readonly plainClient: Repram;
  /** Creates a client that encrypts values, and keeps it until `stop()`. The node itself doesn't get the secret. */
  encryptedClient(secret: ConnectOptions['secret']): Repram;
  /** Membership events, including changes to this node's own role. */
  readonly events: NodeEvents;
  /**
   * Closes the node's clients, which ends their work and releases their claims. Then drains and stops the node. Repeated
   * calls return the same promise.
   */
  stop(): Promise<void>;
  /** Supports `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
  /** Resolves when the node has stopped, no matter what triggered the shutdown. */
  readonly stopped: Promise<void>;
  /**
   * After shutdown, the number of values that no other node is known to have. A standalone node reports 0 unless it was
   * drained.
   */
  readonly leftBehind: number;
}

export interface StartOptions {
  /** Replaces the default logger, which writes to standard error. */
  readonly log?: Log | undefined;
  /**
   * Pass `process.env` to apply all `REPRAM_*` variables, or `{}` for none. By default, `startNode` applies only the
   * security variables, and `startTestNode` none. Options override variables.
   */
  readonly env?: Environment | undefined;
}

export async function startNode(options: NodeOptions = {}, { log, env }: StartOptions = {}): Promise<RunningNode> {
  const { config, warnings } = resolveOptions(options, env ?? impliedVariables(options, process.env));
  const valueSecrets = valueSecretsOf(env ?? process.env);
  return startNodeWith(config, { log, env, warnings, valueSecrets, usesHome: true });
}

const TEST_DEFAULTS = {
  network: 'private',
  host: '127.0.0.1',
  address: '127.0.0.1',
  httpPort: 0,
  logLevel: 'error',
} as const;

export async function startTestNode(options: NodeOptions = {}, { log, env }: StartOptions = {}): Promise<RunningNode> {
  const { config, warnings } = resolveOptions(options, env, TEST_DEFAULTS);
  // The quiet log would hide a misspelled option.
  if (log === undefined) for (const warning of warnings) process.emitWarning(warning, 'RepramWarning');
  // A busy test or a breakpoint would look like a frozen node.
  const node = await startNodeWith(config, {
    log,
    env: env ?? {},
    valueSecrets: valueSecretsOf(env ?? {}),
    detectsThaw: false,
    isFixture: true,
    ...(log && { warnings }),
  });
  await node.ready.catch(async (error: unknown) => {
    await node.stop();
    throw error;
  });
  return node;
}

/** What a node takes besides its configuration. Most fields are overrides for tests. */
export interface Replaced {
  /** Warnings about the options, to log at startup. */
  readonly warnings?: readonly string[];
  /** The secrets of `node.client`. The command's node has none. */
  readonly valueSecrets?: readonly string[];
  readonly log?: Log | undefined;
  readonly clock?: Clock;
  readonly assertions?: Assertions;
  readonly reached?: CorePorts['reached'];
  /** The proxy variables. Defaults to the process's environment. */
  readonly env?: Environment | undefined;
  /** Whether simple requests bypass node:http. Defaults to true. */
  readonly hasFastLane?: boolean;
  /** Whether the node rejects late calls after a pause. Defaults to true. */
  readonly detectsThaw?: boolean;
  /** Lets a node start its cluster at once, if no other node can be looking for it. */
  readonly isFixture?: boolean;
  /** Set by the command. Its node may tune the garbage collector. */
  readonly ownsProcess?: boolean;
  /** Lets the node use the user's default data directories. Test nodes don't. */
  readonly usesHome?: boolean;
  /** Defaults to the memory limit of this process. */
  readonly memory?: MemoryLimit;
  /** How often the client tokens file is read. */
  readonly tokensPollMs?: number;
}

/** Starts a node with a resolved configuration. Not exported from the package. */
export async function startNodeWith(
  config: NodeConfig,
  replaced: Replaced,
): Promise<RunningNode & { readonly contact: Contact }> {
  if (replaced.ownsProcess) collectLessOften(memoryLimit(), config.maxStorageBytes);
  const inputs = await readInputs(config);
  const seeds = lazy(() => firstSeeds(config, inputs, replaced.env ?? process.env));
  const chosen = await chooseAddress(config, { seeds, isCertified: (host) => inputs.tls?.covers(host) ?? true });
  const server = new HttpServer(config, inputs.tls);
  const identity = { given: config.nodeId, create: () => createNodeId(systemRng) };
  const keeper = replaced.usesHome ? new DefaultKeeper(config, stateFolder(process.env)) : undefined;
  const byDefault = await keeper?.open(seeds, systemNetwork, identity.create);
  const dataDir = config.dataDir === undefined ? byDefault?.dataDir : await openDataDir(config.dataDir, identity);
  let node: NodeParts | undefined;
  const listening = server.listen(config.httpPort, config.host, (port, ip) => {
    const bound = { host: chosen?.address ?? config.address, port, ip };
    node = assemble(
      { ...config, dataDir: config.dataDir ?? byDefault?.path },
      server,
      bound,
      inputs,
      { dataDir, keeper },
      replaced,
    );
    return node.handlers;
  });
  await listening.catch(async (error: unknown) => {
    await dataDir?.close();
    throw error;
  });
  if (node === undefined) throw new TypeError('the server is listening but no node was created');
  if (chosen !== undefined) logAddress(node.log, chosen);
  warnOfLoopback(node.log, server.loopback, node.self.address.port);
  keeper?.start(node);
  return Object.assign(run(config, node, replaced), { contact: node.contact });
}

/** The fraction of the drain timeout that the node's own clients get to close. */
const SHARE_OF_CLIENTS = 0.5;

type NodeParts = ReturnType<typeof assemble>;

/** Creates all parts of a node around a bound server. */
function assemble(
  config: NodeConfig,
  server: HttpServer,
  { host: address, port, ip: boundIp }: HostPort & { readonly ip: string },
  { clientTokens, tls, trust, createOmega, joinToken }: Inputs,
  { dataDir, keeper }: { readonly dataDir: DataDir | undefined; readonly keeper: DefaultKeeper | undefined },
  replaced: Replaced,
) {
  const { clock = systemClock, reached, hasFastLane = true, env = process.env, valueSecrets = [] } = replaced;
  const rng = systemRng;
  const metrics = new PrometheusMetrics();
  const self = createSelf({ ...config, address }, port, { clock, rng }, dataDir?.nodeId);
  const loopbackUrl = (): string | undefined => server.loopback && loopbackUrlOf(config, server.loopback, tls);
  const log =
    replaced.log ??
    createLog(
      { level: config.logLevel, format: config.logFormat, url: () => commandUrl(config, self.address, loopbackUrl()) },
      self.id,
      metrics,
    );
  for (const warning of replaced.warnings ?? []) log.warn(warning);
  warnOfOldBun(log);
  const peerTls = tls && new PeerTls({ clock, log, metrics }, tls);
  const { memory = memoryLimit() } = replaced;
  const budgets = planBudgets(memory, config.maxStorageBytes);
  const reloads = new Reloads(clock);
  reloads.exportTo(metrics);
  const reported = new ReportedAssertions({ log, metrics });
  const { assertions = reported } = replaced;
  const ports = { clock, rng, log, metrics, assertions, budgets, reloads, peerCertificates: peerTls };
  const links = new WsLinks(ports);
  const attemptMs = ATTEMPT_MS[config.profile];
  const isSeed = (host: string): boolean => core.seeds.current().some((seed) => seed.host === host);
  const proxy = new ForwardProxy(ports, env, isSeed);
  const omega: Omega | undefined = createOmega?.(config, self, ports, { http: createHttpGet(proxy) });
  const listRenewal = omega && new ListRenewal(ports, config, omega);
  const dialTls = tls?.mode === 'allow' ? undefined : peerTls;
  const httpsTls = peerTls ?? originTls(ports);
  const dialer = new WsDialer(links, attemptMs, dialTls, proxy, peerTls ?? anonymousTls(trust));
  const proxyCheck: ProxyCheck = new ProxyCheck(ports, dialer, () => core.formation.reachability);
  const dial: DialPeer = (address, onLost) =>
    proxyCheck.watch(
      address,
      dialPeer(address, onLost, attemptMs, isHttps(address) ? httpsTls : dialTls, budgets.peerQueue),
    );
  const { seedDomains = [] } = config;
  const domains = seedDomains.length > 0 ? new SeedDomains(ports, seedDomains) : undefined;
  const tokenSource = joinToken && new JoinTokenSource(ports, joinToken.place);
  const sources = [omega, domains, tokenSource];
  reportDataDir(ports, dataDir);
  const askNode: CorePorts['askNode'] = createAskNode(config, dialTls, (to) =>
    comparisonHeaders(core, clientTokens.hash, to),
  );
  const thaw = new Thaw(server);
  const network = { dial, dialer, resolveName, askNode, localNetwork: systemNetwork };
  const platform = { ...network, thaw, provisioner: createProvisioner(config) };
  const core: WholeCore = createCore(
    config,
    self,
    {
      ...ports,
      ...platform,
      outlook: () => combined([listRenewal?.outlook, tls?.outlook(clock.nowMs()), spentTokenOutlook(config, core)]),
      migrations: dataDir?.migrations,
      claimsFile: dataDir?.claims,
      clusterFile: dataDir?.cluster,
      ...(reached && { reached }),
    },
    {
      localHealth: true,
      boundIp,
      isCertified: (host) => tls?.covers(host) ?? true,
      isFixture: replaced.isFixture,
      sources: sources.filter((source) => source !== undefined),
    },
  );
  startJoinToken(config, core, dataDir, tokenSource, joinToken);
  const events = new EventLog(ports);
  observeCore(core, events);
  const clients = new OwnClients();
  const stop: NodeStop = new NodeStop(async (onStep) => {
    let leftMs = config.drainTimeoutMs;
    // The clients go first, because a draining node would reject their releases.
    const closing = clients.close();
    if (closing !== undefined) {
      const sinceMs = clock.monotonicMs();
      const shareMs = leftMs * SHARE_OF_CLIENTS;
      await within(clock, closing, shareMs);
      leftMs -= Math.floor(Math.min(shareMs, clock.monotonicMs() - sinceMs));
    }
    parts.assessmentLog.stop();
    listRenewal?.stop();
    parts.openFiles.stop();
    parts.collector.stop();
    clientTokens.stop();
    reloads.stop();
    proxyCheck.stop();
    tls?.stop();
    keeper?.close();
    return drainAndStop(parts, leftMs, onStep).finally(() => dataDir?.close());
  });
  core.operations.stopBy((onStep) => void stop.begin(onStep));
  const clientWith = (secret: ConnectOptions['secret'], token = clientTokens.own): Repram =>
    connect(ownUrl(config, port), {
      secret,
      onWarning: (message) => ports.log.warn(message),
      token,
      WebSocket: OwnSocket,
      // The built-in `fetch` may go through HTTP_PROXY, and our certificate is only for the node's public name.
      fetch: createFetch({ rejectUnauthorized: !ownUrl(config, port).startsWith('https:') }),
    });
  const ownClient = (secret: ConnectOptions['secret']): Repram => clients.add(clientWith(secret));
  // `/mcp` gets a client for each caller's token. With a secret, they would decrypt values for
  // anyone who can reach the node.
  const notes = (token: string | undefined): Repram => clientWith(false, token);
  const plainClient = lazy(() => ownClient(false));
  const client = valueSecrets.length === 0 ? plainClient : lazy(() => ownClient(valueSecrets));
  const contact = new Contact(core);
  const router = new Router(
    { ...ports, ...network, clientTokens, notes, contact, dialTls, loopbackUrl },
    config,
    self,
    core,
    events,
    omega,
  );
  const OwnSocket = ownSocket(router.sessions);
  const acceptor = new WsAcceptor(ports, links, router.admission, {
    get started() {
      return core.cluster.formation.released;
    },
    get mayAccept() {
      return core.tree.mayAccept;
    },
    accept: (link) => {
      // The link may be the check's own, if a seed's address leads back here through the proxy.
      proxyCheck.stop();
      core.tree.accept(link);
    },
  });
  const openFiles = new OpenFiles(ports);
  server.limitConnections(openFiles.maxIncoming);
  router.limitConnections(openFiles.maxIncoming);
  const dropped = metrics.counter(
    'repram_connections_dropped_total',
    'Connections dropped because the connection limit was reached.',
  );
  const malformed = countMalformed(metrics);
  const handlers: RequestHandlers = {
    request: router.handle,
    ...(hasFastLane && { plain: router.plain }),
    expectation: router.handleExpectation,
    unknownExpectation: router.handleUnknownExpectation,
    upgrade: upgrades(router.guard.upgrade, acceptor.upgrade, router.muxes.upgrade, router.sessions.upgrade),
    failed: (req, error) => logFailure(log, req, error),
    malformed: () => malformed.inc(),
    handshakeFault: (address, error) => peerTls?.handshakeFailed(address, error),
    unencrypted: () => peerTls?.unencrypted.inc(),
    dropped: () => {
      dropped.inc();
      openFiles.onDrop(server.openConnections);
    },
  };
  metrics.gauge('repram_connections_open', 'Open client and peer connections.', () => server.openConnections);
  registerProcessMetrics(metrics);
  registerPeerGauges(metrics, core.cluster);
  const parts = {
    ...ports,
    ...core,
    /** The core's clock ignores jumps of the system time, but a certificate's dates follow them. */
    tlsPorts: ports,
    router,
    handlers,
    omega,
    self,
    openFiles,
    listRenewal,
    assessmentLog: assessmentLogOf(ports, core),
    collector: new Collector(ports, memory),
    thaw,
    server,
    events,
    stop,
    clientTokens,
    tls,
    client,
    plainClient,
    ownClient,
    contact,
  };
  return parts;
}

function startJoinToken(
  config: NodeConfig,
  { tokens, cluster, clock }: WholeCore,
  dataDir: DataDir | undefined,
  source: JoinTokenSource | undefined,
  given: Inputs['joinToken'],
): void {
  if (source === undefined || given === undefined) return;
  const hasJoined = (): boolean => showsJoin(config, dataDir?.savedCluster());
  source.start({ tokens, joiner: cluster.joiner, hasJoined }, given.read, given.isOnlyWay);
  if (dataDir === undefined && config.joinTokenFile !== undefined) source.poll(clock);
}

function reportDataDir({ log, metrics }: Pick<CorePorts, 'log' | 'metrics'>, dataDir: DataDir | undefined): void {
  const unreadable = metrics.counter(
    'repram_move_records_unreadable_total',
    'Unusable migration records that were set aside at startup.',
  );
  if (dataDir?.migrations.remembered?.ok === false) unreadable.inc();
  const { unlocked: reason } = dataDir ?? {};
  if (reason !== undefined)
    log.warn('cannot lock the data directory; make sure that no other node uses it', { reason });
}

function lazy<T>(create: () => T): () => T {
  let created: T | undefined;
  return () => {
    created ??= create();
    return created;
  };
}

/** Passes each upgrade to the first handler that serves its path. */
function upgrades(...handlers: readonly UpgradeHandler[]): UpgradeHandler {
  return async (req, socket, head) => {
    for (const handler of handlers) {
      const outcome = await handler(req, socket, head);
      if (outcome !== 'unknown') return outcome;
    }
    return 'unknown';
  };
}

function run(config: NodeConfig, node: NodeParts, { tokensPollMs, detectsThaw = true }: Replaced): RunningNode {
  const { self, clock, log, store, cluster, search, tree, omega, openFiles, thaw, stop, healer, clientTokens, tls } =
    node;
  const scheme = tls === undefined || tls.mode === 'allow' ? 'http' : 'https';
  // Prefer loopback to a chosen address: only loopback clients are admins without a token, and have no rate limit.
  const host = self.address.host === config.host ? config.host : config.address;
  const url = `${scheme}://${formatHostPort({ ...self.address, host })}`;
  logWarnings(config, log, omega !== undefined);
  store.start();
  cluster.life.start();
  openFiles.start();
  node.collector.start(config.maxStorageBytes);
  if (detectsThaw) thaw.start();
  clientTokens.start(node, tokensPollMs);
  tls?.start(node.tlsPorts, () => (config.inbound === 'false' ? undefined : self.address.host));
  if (config.clusterSecrets.length > 0) {
    log.info('message signing is enabled', { secrets: config.clusterSecrets.length, maxAgeMs: config.maxMessageAgeMs });
  }
  log.info('node started', { url, enclave: self.enclave, network: config.network, peers: config.peers.length });
  const firstRefresh = omega?.start();
  const joinThroughSeeds = async (): Promise<void> => {
    if (config.network === 'public' && !node.formation.hasSeeds)
      log.info('no seeds or root list are configured, so this node joins nothing; to join a cluster, set --peers HOST');
    await firstRefresh;
    await within(clock, search.start(), config.recoveryIntervalMs);
  };
  const attach = (): Promise<void> => {
    tree.becomeTransient();
    return tree.attached;
  };
  const isTransient = config.inbound === 'false';
  const joined = isTransient ? attach() : joinThroughSeeds();
  healer?.start();
  node.autoRemoval.start();
  node.listRenewal?.start();
  node.assessmentLog.start();
  const refused = new Promise<RepramError>((resolve) => {
    void firstRefresh?.then(() => {
      const error = omega && expiredListError(config, omega);
      if (error !== undefined) resolve(error);
    });
  });
  const ready = lazy(() => whenReady(node, refused));
  return {
    nodeId: self.id,
    url,
    port: self.address.port,
    get ready() {
      return ready();
    },
    joined,
    caughtUp: Promise.race([cluster.state.until(({ hasCaughtUp }) => hasCaughtUp), tree.attached]),
    get yetToCatchUp() {
      const { status } = cluster.repair;
      return status.kind === 'catching-up' ? status.branchesLeft / BRANCHES : 0;
    },
    refused,
    get client() {
      return node.client();
    },
    get plainClient() {
      return node.plainClient();
    },
    encryptedClient: node.ownClient,
    events: node.events,
    stop: () => stop.begin(),
    [ASYNC_DISPOSE]: () => stop.begin(),
    stopped: stop.stopped,
    get leftBehind() {
      return stop.leftBehind;
    },
  };
}

function whenReady({ state, stop }: NodeParts, refused: Promise<RepramError>): Promise<void> {
  const ready = new Promise<void>((resolve, reject) => {
    void state.until(passesReadyProbe).then(resolve);
    void Promise.race([refused, stop.stopped]).then((error) => {
      reject(error ?? new RepramError('REQUEST_FAILED', 'the node is not ready, because it has stopped'));
    });
  });
  // The program may never await it.
  ready.catch(() => undefined);
  return ready;
}

function logAddress(log: Log, { isGuess, ...fields }: ChosenAddress): void {
  if (isGuess)
    log.info('found no route to another seed, so the advertised address is a guess until a peer confirms it', fields);
  else log.info('chose the address to advertise; set --address to override it', fields);
}

function warnOfLoopback(log: Log, loopback: HostPort | undefined, port: number): void {
  if (loopback === undefined) {
    log.warn('cannot listen on loopback, so admin commands need an admin token');
  } else if (loopback.port !== port) {
    const instead = `commands on this machine reach it at ${formatHostPort(loopback)}`;
    log.warn(`port ${port} is taken on loopback, so localhost:${port} is not this node; ${instead}`);
  }
}

/** Warns about settings that are valid but probably unintended or meant to be temporary. */
function logWarnings(config: NodeConfig, log: Log, hasOmega: boolean): void {
  if (config.adminToken === undefined) {
    log.warn(
      'no admin token: any user of this machine, and any client of a proxy or tunnel on it, may be able to stop and ' +
        'remove nodes; set REPRAM_ADMIN_TOKEN or --admin-token-file',
    );
  }
  if (config.alsoAcceptUnsigned) {
    log.warn('accepting unsigned messages too: the cluster secret does not protect this cluster yet');
  }
  if (config.tlsMode === 'allow' || config.tlsMode === 'prefer') {
    log.warn('accepting plaintext connections too: TLS does not protect this cluster yet', { mode: config.tlsMode });
  }
  if (config.inbound === 'false' && !hasSeeds(config) && !hasOmega) {
    log.warn(
      'this node accepts no inbound connections and has no peers to attach to, so it will run alone; set --peers',
    );
  }
  if (config.network === 'public' && config.clusterSecrets.length > 0) {
    log.warn('a cluster secret is set on a public network; nodes without the secret will be rejected');
  }
}
