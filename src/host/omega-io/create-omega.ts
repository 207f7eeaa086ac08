import { distinctHostPorts, type HostPort } from '../../basics/address.js';
import { RepramError } from '../../basics/error.js';
import { hasRootListSource, hasSeeds } from '../../config/checks.js';
import type { NodeConfig } from '../../config/node-config.js';
import { RootListCache } from '../../omega/cache.js';
import type { Files, HttpGet, Resolver } from '../../omega/ports.js';
import { type OmegaStatus, RootRefresher, RootStatus } from '../../omega/refresher.js';
import { isNewer, type OmegaFault, parsePublicKey, RootListHolder, RootListVerifier } from '../../omega/root-list.js';
import { type RootSource, type SeedSource, throttled } from '../../omega/seeds.js';
import {
  dnsSource,
  fileSource,
  inlineSource,
  type RootListSource,
  SourcePoller,
  urlSource,
} from '../../omega/sources.js';
import type { Ports } from '../../ports/ports.js';
import type { Reloads } from '../../runtime/reloads.js';
import { quoted } from '../../runtime/text.js';
import { cachePaths, systemFiles } from '../data-dir/files.js';
import { dnsResolver, httpGet } from './list-sources.js';
import { reportedFile } from './reported-file.js';
import { ed25519 } from './signing.js';

/** The options related to the root list. */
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

/** The I/O used to read and cache root lists. Simulations replace it. */
export interface OmegaMachine {
  readonly resolver?: Resolver;
  readonly http?: HttpGet;
  readonly files?: Files;
  /** The home directory, for the default cache. */
  readonly home?: string;
}

/** Discovers a node's network through signed root lists. */
export interface Omega extends SeedSource {
  /** Resolves when there is a usable list, or when the first refresh has failed. Never rejects. */
  start(): Promise<void>;

  /**
   * Looks for a newer list. A refresh that is already running doesn't count, so the promise waits for a new one to
   * finish.
   */
  refresh(): Promise<void>;
  readonly roots: RootSource;

  /**
   * Whether other nodes may join through this one. On a public network only roots admit joiners; other nodes answer
   * 403.
   */
  admitsJoiners(): boolean;
  /** Whether a restart would lose the list. */
  isOnlyInMemory(): boolean;
  status(): OmegaStatus;
}

/** Minimum time between refreshes triggered by rejected joiners, in milliseconds. */
const REFRESH_PAUSE_MS = 30_000;

const PEERS_FIRST =
  'this node joins through --peers, and tries the listed roots only if its peers answer "Not a root"; the signed ' +
  'root list still decides which nodes are roots';
const NO_LIST =
  'found no valid root list, so this node joins through its other seeds and trusts every node until a list arrives; ' +
  'meanwhile only those seeds can get a new vote; to wait for the list instead, remove the other seeds';

/**
 * Sets up root list discovery for a node. Returns `undefined` if no source is configured.
 *
 * @throws RepramError `BAD_CONFIG` if a source is configured but the public key is missing or invalid
 */
export function createOmega(
  config: OmegaConfig,
  self: { readonly address: HostPort },
  ports: Ports & { readonly reloads?: Reloads },
  machine: OmegaMachine = {},
): Omega | undefined {
  const { files = systemFiles } = machine;
  if (!hasRootListSource(config)) return undefined;
  const verifier = new RootListVerifier(ed25519, keysOf(config));
  const holder = new RootListHolder(ports.clock);
  const cache = new RootListCache(ports, files, cachePaths(config, machine.home));
  const faultOf = (line: string): OmegaFault | undefined => {
    const verdict = verifier.verify(line, ports.clock.nowMs());
    if (!verdict.ok) return verdict.code;
    const { fetched } = poller;
    // It is normal for a file to lag behind another source, or behind the other nodes.
    return sources.length === 1 && fetched && isNewer(fetched, verdict.list) ? 'OLDER' : undefined;
  };
  const { reloads } = ports;
  const onFixed = (): void => void refresher.refresh();
  const report = (file: RootListSource) => (reloads ? reportedFile(file, { reloads, faultOf, onFixed }) : file);
  const sources = sourcesOf(config, machine, report);
  const poller: SourcePoller = new SourcePoller(ports, sources, verifier, holder);
  const root = new RootStatus(ports, self, holder);
  const refresher = new RootRefresher(ports, poller, cache);
  // Refresh the list when we reject a joiner. The joiner may have a newer list that names this node as a root.
  const refreshThrottled = throttled(ports.clock, REFRESH_PAUSE_MS, () => void refresher.refresh());
  const isPublic = config.network === 'public';
  let isRequired = isPublic;
  // On a public network the peers replace the roots as seeds, as on upstream nodes.
  let areRootsSeeds = !isPublic || config.peers.length === 0;
  if (!areRootsSeeds) ports.log.warn(PEERS_FIRST);
  const ownSeeds = (): readonly HostPort[] => (areRootsSeeds ? (holder.current()?.roots ?? []) : []);
  return {
    label: 'the signed root list',
    isSigned: true,
    roots: {
      isPublic,
      isRequired: () => isRequired,
      useAsSeeds: () => {
        if (!areRootsSeeds) ports.log.info('found no root in --peers; also trying the roots on the signed list');
        areRootsSeeds = true;
      },
      current: () => holder.current(),
      refresh: () => refresher.refreshNow(),
      fetch: async () => {
        await refresher.refresh();
        return { failure: refresher.hasFailed ? poller.lastFailure : undefined };
      },
      offer: (line, from) => poller.offer(line, from),
    },
    start: async () => {
      await refresher.start();
      const lacksList = isRequired && holder.current() === undefined;
      if (!lacksList || !hasSeeds(config) || refresher.isStopped) return;
      // The seeds must work without a list. Trusting only them would shut out the other members of their cluster.
      isRequired = false;
      ports.log.warn(NO_LIST);
    },
    stop: () => refresher.stop(),
    refresh: () => refresher.refresh(),
    refreshNow: () => refresher.refreshNow(),
    subscribe: (listener) => holder.subscribe(() => listener()),
    seeds: () => distinctHostPorts([...config.peers, ...ownSeeds()]),
    ownSeeds,
    admitsJoiners: () => {
      const isAdmitted = config.network === 'private' || root.isRoot();
      if (!isAdmitted) refreshThrottled();
      return isAdmitted;
    },
    isOnlyInMemory: () => refresher.isOnlyInMemory,
    status: () => {
      const list = holder.newest;
      const failure = poller.lastFailure;
      return {
        state: holder.state(),
        root: root.isRoot(),
        trusted_keys: config.omegaPublicKeys,
        ...(list && {
          list: { version: list.version, expires_unix_seconds: list.expiresS, nodes: list.nodes, key: list.key },
        }),
        last_refresh_unix_seconds: refresher.lastRefreshS,
        ...(failure && { last_failure: failure }),
      };
    },
  };
}

/** The configured sources, in the order of the option table. */
function sourcesOf(
  config: OmegaConfig,
  { resolver, http = httpGet, files = systemFiles }: OmegaMachine,
  report: (file: RootListSource) => RootListSource,
): readonly RootListSource[] {
  const { omegaDomain: domain, omegaUrl: url, omegaFile: path, omegaList: text } = config;
  const sources: RootListSource[] = [];
  if (domain !== undefined) {
    sources.push(dnsSource(resolver ?? dnsResolver(config.omegaResolvers ?? []), domain));
  }
  if (url !== undefined) {
    const { origin, pathname } = new URL(url);
    // Keep the query string out of the log, since it may contain a token.
    sources.push(urlSource(http, url, origin + pathname));
  }
  if (path !== undefined) sources.push(report(fileSource(files, path)));
  if (text !== undefined) sources.push(inlineSource(text));
  return sources;
}

function keysOf({ omegaPublicKeys }: OmegaConfig): readonly Uint8Array[] {
  if (omegaPublicKeys.length === 0) {
    throw new RepramError(
      'BAD_CONFIG',
      'a root list is configured but there is no key to verify it; set --omega-pubkey',
    );
  }
  return omegaPublicKeys.map((text) => {
    const key = parsePublicKey(text, ed25519);
    if (key === undefined) throw new RepramError('BAD_CONFIG', `--omega-pubkey: ${quoted(text)} is not an Ed25519 key`);
    return key;
  });
}
