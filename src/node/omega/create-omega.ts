import { distinctHostPorts, type HostPort } from '../../gossip/address.js';
import { RepramError } from '../../gossip/error.js';
import type { Log, Ports } from '../../gossip/ports/ports.js';
import { RootListCache } from '../../omega/cache.js';
import type { Files, HttpGet, Resolver } from '../../omega/ports.js';
import { type OmegaStatus, RootRefresher, RootStatus } from '../../omega/refresher.js';
import { parsePublicKey, RootListHolder, RootListVerifier } from '../../omega/root-list.js';
import { throttled } from '../../omega/seeds.js';
import {
  DnsSource,
  FileSource,
  InlineSource,
  type RootListSource,
  SourcePoller,
  UrlSource,
} from '../../omega/sources.js';
import { hasSeeds } from '../config/checks.js';
import type { NodeConfig } from '../config/node-config.js';
import { quoted } from '../text.js';
import { cachePaths, systemFiles } from './files.js';
import { DnsResolver, httpGet } from './list-sources.js';
import { ed25519, isoTime } from './signing.js';

/** The options that concern the root list. */
export type OmegaConfig = Pick<
  NodeConfig,
  | 'network'
  | 'peers'
  | 'seedDomains'
  | 'cacheDir'
  | 'omegaDomain'
  | 'omegaResolvers'
  | 'omegaUrl'
  | 'omegaFile'
  | 'omegaList'
  | 'omegaPublicKeys'
>;

/** The parts of this machine that root lists are read from and cached in. A simulation replaces them. */
export interface OmegaMachine {
  readonly resolver?: Resolver;
  readonly http?: HttpGet;
  readonly files?: Files;
  /** The home directory, for the default cache. */
  readonly home?: string;
}

/** Finds the network of a node through signed root lists. */
export interface Omega {
  readonly label: string;
  /** Resolves when there is a usable list, or when the first refresh has failed. Never rejects. */
  start(): Promise<void>;
  stop(): void;
  /** Looks for a newer list. Resolves when a refresh has ended that began no earlier than this call. */
  refresh(): Promise<void>;
  /** Looks for a newer list even while a refresh runs, unless a source has just given one. */
  refreshNow(): void;
  /** Calls `listener` when a new list is taken. */
  subscribe(listener: () => void): void;
  /** The present seeds. Empty if no list is in use and no peers are configured. */
  seeds(): readonly HostPort[];
  readonly isSigned: true;
  /** The roots among the seeds. */
  ownSeeds(): readonly HostPort[];
  /**
   * Whether other nodes may join through this one. On a public network only roots admit joiners; other nodes answer
   * 403.
   */
  admitsJoiners(): boolean;
  status(): OmegaStatus;
}

/** Shortest time between two refreshes that refused joiners cause, in milliseconds. */
const REFRESH_PAUSE_MS = 30_000;

/**
 * Creates the root list of one node. Without a source for it, returns `undefined` and logs the reason.
 *
 * @throws RepramError `BAD_CONFIG` if a source is configured without a key, or with an invalid one
 */
export function createOmega(
  config: OmegaConfig,
  self: HostPort,
  ports: Ports,
  machine: OmegaMachine = {},
): Omega | undefined {
  const { files = systemFiles } = machine;
  const sources = sourcesOf(config, files, machine);
  if (sources.length === 0) {
    logMissingSource(config, ports.log);
    return undefined;
  }
  const verifier = new RootListVerifier(ed25519, keysOf(config));
  const holder = new RootListHolder(ports.clock);
  const cache = new RootListCache(ports, files, cachePaths(config, machine.home));
  const poller = new SourcePoller(ports, sources, verifier, holder);
  const root = new RootStatus(ports, self, holder);
  const refresher = new RootRefresher(ports, poller, cache);
  // A refused joiner may have a newer list, on which this node is a root.
  const refreshThrottled = throttled(ports.clock, REFRESH_PAUSE_MS, () => void refresher.refresh());
  warnOfManualPeers(config, ports.log);
  return {
    label: 'the signed root list',
    isSigned: true,
    start: () => refresher.start(),
    stop: () => refresher.stop(),
    refresh: () => refresher.refresh(),
    refreshNow: () => refresher.refreshNow(),
    subscribe: (listener) => holder.subscribe(() => listener()),
    seeds: () => seedsOf(config, holder.current()?.roots ?? []),
    ownSeeds: () => (config.peers.length > 0 && config.network === 'public' ? [] : (holder.current()?.roots ?? [])),
    admitsJoiners: () => {
      const isAdmitted = config.network === 'private' || root.isRoot();
      if (!isAdmitted) refreshThrottled();
      return isAdmitted;
    },
    status: () => statusOf(config, root, refresher, poller),
  };
}

/** The configured sources, in the order of the option table. */
function sourcesOf(
  config: OmegaConfig,
  files: Files,
  { resolver, http = httpGet }: OmegaMachine,
): readonly RootListSource[] {
  const { omegaDomain: domain, omegaUrl: url, omegaFile: path, omegaList: text } = config;
  const sources: RootListSource[] = [];
  if (domain !== undefined) {
    sources.push(new DnsSource(resolver ?? new DnsResolver(config.omegaResolvers ?? []), domain));
  }
  if (url !== undefined) {
    const { origin, pathname } = new URL(url);
    // The query of the URL stays out of the log, since it may hold a token.
    sources.push(new UrlSource(http, url, origin + pathname));
  }
  if (path !== undefined) sources.push(new FileSource(files, path));
  if (text !== undefined) sources.push(new InlineSource(text));
  return sources;
}

function keysOf({ omegaPublicKeys }: OmegaConfig): readonly Uint8Array[] {
  if (omegaPublicKeys.length === 0) {
    throw new RepramError('BAD_CONFIG', 'a root list is configured and no key to verify it by; set --omega-pubkey');
  }
  return omegaPublicKeys.map((text) => {
    const key = parsePublicKey(text, ed25519);
    if (key === undefined) throw new RepramError('BAD_CONFIG', `--omega-pubkey: ${quoted(text)} is not an Ed25519 key`);
    return key;
  });
}

/**
 * On a public network, configured peers replace the roots of the list, as on older nodes. On a private one, the roots
 * are added after them.
 */
function seedsOf({ network, peers }: OmegaConfig, roots: readonly HostPort[]): readonly HostPort[] {
  if (peers.length > 0 && network === 'public') return peers;
  return distinctHostPorts([...peers, ...roots]);
}

function warnOfManualPeers({ network, peers }: OmegaConfig, log: Log): void {
  if (network === 'public' && peers.length > 0) {
    log.warn('the peers given by hand are used instead of the signed root list; leave out --peers to use the list');
  }
}

function logMissingSource(config: OmegaConfig, log: Log): void {
  if (config.network !== 'public') return;
  log.info(
    hasSeeds(config)
      ? 'no signed root list is configured: this node joins through the peers given by hand'
      : 'no signed root list and no peers are configured: this node knows nobody; set --omega-domain and ' +
          '--omega-pubkey, --seed-domain, or --peers',
  );
}

function statusOf(
  { omegaPublicKeys }: OmegaConfig,
  root: RootStatus,
  refresher: RootRefresher,
  poller: SourcePoller,
): OmegaStatus {
  const { holder } = poller;
  const { newest: list } = holder;
  const failure = poller.lastFailure;
  return {
    state: holder.state(),
    root: root.isRoot(),
    trusted_keys: omegaPublicKeys,
    ...(list !== undefined && {
      list: { version: list.version, expires_unix_seconds: list.expiresS, nodes: list.nodes, key: list.key },
    }),
    last_refresh_unix_seconds: refresher.lastRefreshS,
    ...(failure !== undefined && { last_failure: failure }),
  };
}

/**
 * The error that should end the node after its first refresh, or `undefined`. It is for a node whose only root list
 * has expired. Such a node knows no other, cannot join through any, and would take its own copy of a write for a
 * quorum. With configured peers or on a private network, the node can join without a list.
 */
export function refusalOf(
  config: Pick<NodeConfig, 'network' | 'peers' | 'seedDomains'>,
  omega: Pick<Omega, 'status'>,
): RepramError | undefined {
  const { state, list, last_failure: failure } = omega.status();
  if (config.network === 'private' || hasSeeds(config) || state !== 'expired' || list === undefined) return undefined;
  const expiry = isoTime(list.expires_unix_seconds);
  const why = failure === undefined ? '' : ` (${failure.source}: ${failure.code})`;
  return new RepramError(
    'NO_ROOT_LIST',
    `EXPIRED: the cached root list expired at ${expiry}, and no source gives a newer one${why}; sign and publish a new ` +
      'list, check the clock of this machine, or start with --peers',
  );
}
