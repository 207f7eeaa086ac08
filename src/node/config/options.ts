import { PROFILE_NAMES, PROFILES } from '../../gossip/membership/timing.js';
import { MAX_WIRE_TTL_S } from '../../gossip/wire/limits.js';
import { DEFAULT_ENCLAVE } from '../../gossip/wire/message.js';
import { KEEP_ALIVE_HINT_S, KEEP_ALIVE_MS } from '../http/replies.js';
import { GROUP_OPTIONS } from './group-options.js';
import { INBOUND_MODES, LOG_FORMATS, LOG_LEVELS, NETWORKS } from './node-config.js';
import { documentUrl, domainName, publicKeyList, resolverList, rootListLine } from './omega-types.js';
import { SECURITY_OPTIONS } from './security-options.js';
import {
  advertisedHost,
  bindHost,
  choice,
  identifier,
  joinTokenText,
  path,
  peerList,
  seedDomainList,
  YES_NO_WORDS,
  yesNo,
} from './text-types.js';
import {
  duration,
  durationOrOff,
  inGroup,
  lifetime,
  listeningPort,
  mebibytes,
  type OptionsOf,
  type SettingName,
  wholeNumber,
} from './value-types.js';

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;

/**
 * All node options. Flags, variables, config file keys, help, completion and documentation are generated from this
 * table.
 */
export const OPTIONS: OptionsOf<SettingName> = {
  ...inGroup('Identity', {
    nodeId: {
      name: 'node-id',
      summary: 'Unique name of this node',
      type: identifier,
      unset: 'generated at startup, and kept in --data-dir if set',
    },
    address: {
      name: 'address',
      summary: 'Host that other nodes use to reach this node',
      type: advertisedHost,
      fallback: 'localhost',
    },
    enclave: {
      name: 'enclave',
      summary: 'Enclave whose data this node stores',
      type: identifier,
      fallback: DEFAULT_ENCLAVE,
    },
    cluster: {
      name: 'cluster',
      summary: 'Cluster name; nodes with a different name are rejected',
      type: identifier,
      unset: 'none, any name is accepted',
    },
    network: {
      name: 'network',
      summary: 'Network to join: public or private',
      type: choice(NETWORKS, 'network'),
      fallback: 'public',
    },
  }),
  ...inGroup('Network', {
    httpPort: {
      name: 'http-port',
      summary: 'HTTP port; 0 picks a free port',
      type: listeningPort,
      fallback: 8080,
    },
    gossipPort: {
      name: 'gossip-port',
      summary: 'Gossip port advertised to older nodes; never opened',
      type: listeningPort,
      fallback: 9090,
    },
    host: {
      name: 'host',
      summary: 'Address to listen on',
      type: bindHost,
      unset: 'all IPv4 and IPv6 interfaces',
    },
    peers: {
      name: 'peers',
      summary: 'HTTP addresses of seed nodes to join',
      type: peerList,
      fallback: [],
    },
    keepAliveMs: {
      name: 'keep-alive',
      summary: "Idle connection timeout; set it higher than your proxy's",
      type: duration({ min: KEEP_ALIVE_HINT_S * SECOND, max: 2 * HOUR }),
      fallback: KEEP_ALIVE_MS,
    },
    inbound: {
      name: 'inbound',
      summary: 'Accept inbound connections: true, false (attach to a peer) or auto (detect)',
      type: choice(INBOUND_MODES, 'mode', YES_NO_WORDS),
      fallback: 'auto',
    },
    maxChildren: {
      name: 'max-children',
      summary: 'Maximum number of attached nodes; 0 allows none',
      type: wholeNumber({ min: 0, max: 10_000 }),
      fallback: 100,
    },
  }),
  ...inGroup('Discovery', {
    seedDomains: {
      name: 'seed-domain',
      summary: 'Domains to poll for seeds (SRV records at _gossip._tcp, or A/AAAA)',
      type: seedDomainList,
    },
    joinToken: {
      name: 'join-token',
      summary: 'Token for joining a cluster',
      type: joinTokenText,
      isSecret: true,
    },
    joinTokenFile: {
      name: 'join-token-file',
      summary: 'File containing the join token, which also lists seeds',
      type: path('file'),
    },
    omegaDomain: {
      name: 'omega-domain',
      summary: 'Domain whose _bootstrap TXT record points to the root list',
      type: domainName,
    },
    omegaResolvers: {
      name: 'omega-resolver',
      summary: 'DNS servers for root list lookups',
      type: resolverList,
      unset: 'system resolvers',
    },
    omegaUrl: {
      name: 'omega-url',
      summary: 'URL of the signed root list',
      type: documentUrl,
    },
    omegaFile: {
      name: 'omega-file',
      summary: 'File containing the signed root list, reread on each refresh',
      type: path('file'),
    },
    omegaList: {
      name: 'omega-list',
      summary: 'Signed root list, given inline',
      type: rootListLine,
    },
    omegaPublicKeys: {
      name: 'omega-pubkey',
      summary: 'Public keys trusted to sign the root list',
      type: publicKeyList,
      fallback: [],
    },
    omegaPublicKeyFile: {
      name: 'omega-pubkey-file',
      summary: 'File of additional trusted public keys, one per line',
      type: path('file'),
    },
  }),
  ...inGroup('Data', {
    replication: {
      name: 'replication',
      summary: 'Replication factor; quorum is a majority of min(enclave size, replication)',
      type: wholeNumber({ min: 1, max: 1000 }),
      fallback: 3,
    },
    minTtlSeconds: {
      name: 'min-ttl',
      summary: 'Minimum TTL; shorter TTLs are raised to it (0 disables)',
      type: lifetime({ min: 0, max: MAX_WIRE_TTL_S }),
      fallback: 300,
    },
    maxTtlSeconds: {
      name: 'max-ttl',
      summary: 'Maximum TTL; longer TTLs are lowered to it',
      type: lifetime({ min: 1, max: MAX_WIRE_TTL_S }),
      fallback: 86_400,
    },
    writeTimeoutMs: {
      name: 'write-timeout',
      summary: "How long a write waits for a quorum before returning 202; 0 doesn't wait",
      type: durationOrOff({ min: 10, max: 10 * MINUTE }),
      fallback: 5 * SECOND,
    },
    maxStorageBytes: {
      name: 'max-storage-mb',
      summary: 'Memory limit for stored values, including overhead; 0 is unlimited',
      type: mebibytes({ min: 0, max: 1024 * 1024 }),
      // `resolveConfig` replaces this with a share of the available memory.
      fallback: 0,
      unset: 'half the process memory limit, or a quarter of system memory',
    },
    repairBandwidth: {
      name: 'repair-bandwidth',
      summary: 'Repair traffic limit in MiB/s, each way; 0 is unlimited',
      type: mebibytes({ min: 0, max: 1024 * 1024 }),
      fallback: 12 * 1024 * 1024,
    },
  }),
  ...inGroup('Membership', {
    profile: {
      name: 'profile',
      summary: 'Failure detector preset: lan, wan (high latency) or local (one machine)',
      type: choice(PROFILE_NAMES, 'profile'),
      fallback: 'lan',
    },
    pingIntervalMs: {
      name: 'ping-interval',
      summary: 'Failure detector probe interval; overrides --profile',
      type: duration({ min: 100, max: 10 * MINUTE }),
      fallback: PROFILES.lan.periodMs,
    },
    pingTimeoutMs: {
      name: 'ping-timeout',
      summary: 'Failure detector probe timeout; if unset, derived from --profile and --ping-interval',
      type: duration({ min: 10, max: MINUTE }),
      fallback: PROFILES.lan.timeoutMs,
    },
    syncIntervalMs: {
      name: 'sync-interval',
      summary: 'Interval between topology exchanges, and between replies to one peer',
      type: duration({ min: 100, max: HOUR }),
      fallback: 30 * SECOND,
    },
    recoveryIntervalMs: {
      name: 'recovery-interval',
      summary: 'How long an isolated node retries its seeds twice a second before backing off',
      type: duration({ min: 100, max: HOUR }),
      fallback: 30 * SECOND,
    },
  }),
  ...GROUP_OPTIONS,
  ...SECURITY_OPTIONS,
  ...inGroup('Operation', {
    logLevel: {
      name: 'log-level',
      summary: 'Minimum log level',
      type: choice(LOG_LEVELS, 'level', { warning: 'warn', trace: 'debug', fatal: 'error' }),
      fallback: 'info',
    },
    logFormat: {
      name: 'log-format',
      summary: 'Log format; auto is pretty on a terminal, otherwise JSON',
      type: choice(LOG_FORMATS, 'format'),
      fallback: 'auto',
    },
    noPage: {
      name: 'no-page',
      summary: 'Disable the status page at /',
      type: yesNo,
      fallback: false,
    },
    noMcp: {
      name: 'no-mcp',
      summary: 'Disable the MCP server at /mcp',
      type: yesNo,
      fallback: false,
    },
    dataDir: {
      name: 'data-dir',
      summary: 'Directory for the node ID, membership and migration state',
      type: path('directory'),
    },
    migrationAbortAfterMs: {
      name: 'migration-abort-after',
      summary: 'How long a migration waits for a node to come back',
      type: duration({ min: SECOND, max: 24 * HOUR }),
      fallback: HOUR,
    },
    cacheDir: {
      name: 'cache-dir',
      summary: 'Cache directory for the signed root list',
      type: path('directory'),
      unset: '~/.repram/cache or /var/cache/repram',
    },
    drainTimeoutMs: {
      name: 'drain-timeout',
      summary: 'Timeout for a graceful shutdown',
      type: duration({ min: 0, max: 10 * MINUTE }),
      fallback: 10 * SECOND,
    },
  }),
};

/** The option names, in table order. */
export const SETTING_NAMES: readonly SettingName[] = Object.keys(OPTIONS) as SettingName[];
