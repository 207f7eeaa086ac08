import { MAX_GROUP_BYTES, MAX_GROUP_SIZE, MAX_WIRE_TTL_S } from '../basics/limits.js';
import { PROFILE_NAMES, PROFILES } from '../gossip/membership/timing.js';
import { accept, refuse } from '../runtime/text.js';
import { DEFAULT_ENCLAVE } from '../wire/fields.js';
import { START_ID } from '../wire/node-info.js';
import { proxyRangeList, rangeList } from './address-ranges.js';
import { KEEP_ALIVE_HINT_S, KEEP_ALIVE_MS } from './keep-alive.js';
import {
  FAIR_SHARE_MODES,
  INBOUND_MODES,
  JOIN_POLICIES,
  LOG_FORMATS,
  LOG_LEVELS,
  NETWORKS,
  TLS_MODES,
} from './node-config.js';
import { documentUrl, domainName, publicKeyList, resolverList, rootListLine } from './omega-types.js';
import { originList } from './origin-list.js';
import {
  advertisedHost,
  bindHost,
  choice,
  extraSecret,
  identifier,
  joinTokenText,
  path,
  pathList,
  peerList,
  secretText,
  seedDomainList,
  YES_NO_WORDS,
  yesNo,
  zoneName,
} from './text-types.js';
import { bearerToken } from './tokens.js';
import {
  duration,
  durationOrOff,
  inGroup,
  lifetime,
  listeningPort,
  mebibytes,
  type OptionsOf,
  positiveNumber,
  type SettingName,
  type ValueType,
  wholeNumber,
} from './value-types.js';

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;

/**
 * Requests per second per address if `--rate-limit` isn't set. It is far more than a normal program sends, and still
 * less than a small cluster can write.
 */
export const DEFAULT_RATE_LIMIT = 10_000;

/** Default for `--heal-after`, in milliseconds: how long a manager must be missing before it is replaced. */
export const HEAL_AFTER_MS: number = 20 * SECOND;
/** Default for `--heal-timeout`, in milliseconds. */
export const HEAL_TIMEOUT_MS: number = MINUTE;

/** Group names have a lower length limit than other identifiers, because a logical id gets appended to them. */
const groupName: ValueType<string> = {
  ...identifier,
  allowed: `a name of up to ${MAX_GROUP_BYTES} bytes`,
  parse: (text) => {
    const name = identifier.parse(text);
    return name.ok && Buffer.byteLength(name.value) > MAX_GROUP_BYTES ? refuse() : name;
  },
};

const LOGICAL_ID = /^L([1-9]\d?)$/i;

const logicalId: ValueType<number> = {
  placeholder: 'id',
  allowed: `L1 to L${MAX_GROUP_SIZE}`,
  parse: (text) => {
    const place = Number(LOGICAL_ID.exec(text.trim())?.[1]);
    return place <= MAX_GROUP_SIZE ? accept(place) : refuse();
  },
  format: (place) => `L${place}`,
};

const startId: ValueType<string> = {
  placeholder: 'id',
  allowed: 'up to 64 lowercase letters, digits and hyphens',
  parse: (text) => (START_ID.test(text.trim()) ? accept(text.trim()) : refuse()),
};

const command: ValueType<string> = {
  placeholder: 'command',
  allowed: 'a command line',
  parse: (text) => (text.trim() === '' ? refuse() : accept(text.trim())),
  isShellLine: true,
};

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
      unset: 'generated at startup, and kept in the data directory',
    },
    address: {
      name: 'address',
      summary: 'Host that other nodes use to reach this node',
      type: advertisedHost,
      fallback: 'localhost',
      unset: 'the local address that routes to the seeds',
    },
    enclave: {
      name: 'enclave',
      summary: 'Enclave whose data this node stores',
      type: identifier,
      fallback: DEFAULT_ENCLAVE,
    },
    zone: {
      name: 'zone',
      summary: 'Zone or rack of this node; voters are spread over the zones',
      type: zoneName,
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
      summary: 'Gossip port advertised to upstream nodes; never opened',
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
    startAlone: {
      name: 'start-alone',
      summary: 'Start a new cluster without most of the seeds, if they refuse connections',
      type: yesNo,
      fallback: false,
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
      summary:
        'A write waits for at least a majority of this many nodes. Every node still gets every value. Leave it unset: with 1 or 2, default reads may be outdated and default writes may be lost',
      type: wholeNumber({ min: 1, max: 1000 }),
      fallback: 3,
    },
    minTtlSeconds: {
      name: 'min-ttl',
      summary: 'Minimum TTL; shorter TTLs are raised unless exact (0 disables)',
      type: lifetime({ min: 0, max: MAX_WIRE_TTL_S }),
      fallback: 300,
    },
    maxTtlSeconds: {
      name: 'max-ttl',
      summary:
        'Maximum TTL that this node grants to clients. If unset: 400 days, or one day with a root list or upstream members. An attached node follows its parent',
      type: lifetime({ min: 1, max: MAX_WIRE_TTL_S }),
      fallback: undefined,
    },
    writeTimeoutMs: {
      name: 'write-timeout',
      summary:
        "How long a write waits for a quorum before returning 202; 0 doesn't wait, so default reads may be outdated and default writes may be lost",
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
    fairShare: {
      name: 'fair-share',
      summary: 'Refuse the largest users first when storage is scarce: true, false or auto (on public roots)',
      type: choice(FAIR_SHARE_MODES, 'mode', YES_NO_WORDS),
      fallback: 'auto',
    },
    repairBandwidth: {
      name: 'repair-bandwidth',
      summary:
        "Repair traffic limit in MiB/s, each way; 0 is unlimited. The default doesn't limit the initial catch-up",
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
      summary:
        'How long an isolated node retries its seeds twice a second before backing off, and how often a node checks whether it needs a newer root list',
      type: duration({ min: 100, max: HOUR }),
      fallback: 30 * SECOND,
    },
  }),
  ...inGroup('Healing', {
    removeDeadAfterMs: {
      name: 'remove-dead-after',
      summary:
        'Remove dead nodes by force after this long without a majority. Both sides of a longer partition may grant a lock',
      type: duration({ min: SECOND, max: 24 * HOUR }),
    },
    group: {
      name: 'group',
      summary: 'Self-healing manager group to join',
      type: groupName,
    },
    groupSize: {
      name: 'group-size',
      summary: 'Number of managers; must match across the group',
      type: wholeNumber({ min: 1, max: MAX_GROUP_SIZE }),
    },
    logicalId: {
      name: 'logical-id',
      summary: "This manager's unique slot in the group, such as L1",
      type: logicalId,
    },
    healAfterMs: {
      name: 'heal-after',
      summary: 'How long to wait before replacing a missing manager',
      type: duration({ min: SECOND, max: HOUR }),
      fallback: HEAL_AFTER_MS,
    },
    healTimeoutMs: {
      name: 'heal-timeout',
      summary: 'Timeout for the provisioner, and then for the new manager to join',
      type: duration({ min: SECOND, max: HOUR }),
      fallback: HEAL_TIMEOUT_MS,
    },
    healCommand: {
      name: 'heal-command',
      summary: 'Provisioner command, run with start, describe or destroy appended',
      type: command,
    },
    healStart: {
      name: 'heal-start',
      summary: "ID of this manager's launch, passed on by the provisioner",
      type: startId,
    },
    healUrl: {
      name: 'heal-url',
      summary: 'Provisioner service to POST to, instead of --heal-command',
      type: documentUrl,
    },
    healToken: {
      name: 'heal-token',
      summary: 'Bearer token for --heal-url',
      type: bearerToken,
      isSecret: true,
    },
    healTokenFile: {
      name: 'heal-token-file',
      summary: 'File containing the bearer token for --heal-url',
      type: path('file'),
    },
  }),
  ...inGroup('Limits and security', {
    clusterSecret: {
      name: 'cluster-secret',
      summary: 'Shared secret for signing messages between nodes',
      type: secretText,
      unset: 'none, messages are unsigned',
      isSecret: true,
    },
    clusterSecretFile: {
      name: 'cluster-secret-file',
      summary: 'File containing the cluster secret; a trailing newline is ignored',
      type: path('file'),
    },
    alsoAcceptSecrets: {
      name: 'also-accept-secret',
      summary: 'Additional secret to accept during rotation',
      type: extraSecret,
      isSecret: true,
    },
    alsoAcceptSecretFiles: {
      name: 'also-accept-secret-file',
      summary: 'Files with additional secrets to accept; up to 8 secrets in total',
      type: pathList,
    },
    alsoAcceptUnsigned: {
      name: 'also-accept-unsigned',
      summary: 'Accept unsigned messages while turning signing on or off',
      type: yesNo,
      fallback: false,
    },
    joinPolicy: {
      name: 'join-policy',
      summary: 'Join policy: open, or token (unknown nodes not in --peers need a join token)',
      type: choice(JOIN_POLICIES, 'policy'),
      fallback: 'open',
    },
    maxMessageAgeMs: {
      name: 'max-message-age',
      summary: 'Maximum age of a signed message',
      // A message can be resent after 5 s, and a shorter limit would reject the retry.
      type: durationOrOff({ min: 10 * SECOND, max: 24 * HOUR }),
      fallback: 5 * MINUTE,
    },
    adminToken: {
      name: 'admin-token',
      summary: 'Token required for admin routes',
      type: bearerToken,
      unset: 'none, loopback access only',
      isSecret: true,
    },
    adminTokenFile: {
      name: 'admin-token-file',
      summary: 'File containing the admin token',
      type: path('file'),
    },
    clientToken: {
      name: 'client-token',
      summary: 'Token required from clients; without tokens, all private addresses can read and write',
      type: bearerToken,
      isSecret: true,
    },
    clientTokensFile: {
      name: 'client-tokens-file',
      summary: 'File of client tokens and their permissions, reloaded on change',
      type: path('file'),
    },
    protectMetrics: {
      name: 'protect-metrics',
      summary: 'Require a client token for /v1/metrics',
      type: yesNo,
      fallback: false,
    },
    allowFrom: {
      name: 'allow-from',
      summary: 'More addresses that need no secret or token; private addresses need none anyway',
      type: rangeList,
    },
    allowOrigins: {
      name: 'allow-origin',
      summary: 'Websites that may use the node without a token, such as its own name behind a proxy',
      type: originList,
    },
    rateLimit: {
      name: 'rate-limit',
      summary: 'Requests per second per client address; bursts may be twice that',
      type: positiveNumber(1_000_000),
      unset: `${DEFAULT_RATE_LIMIT}, and no limit on loopback`,
    },
    trustProxy: {
      name: 'trust-proxy',
      summary: 'Apply limits to the last entry of X-Forwarded-For, or X-Real-IP; your proxy must set X-Forwarded-For',
      type: yesNo,
      fallback: false,
    },
    proxyRanges: {
      name: 'proxy-ranges',
      summary: 'Further proxies, whose entries --trust-proxy skips at the end of X-Forwarded-For',
      type: proxyRangeList,
    },
    tlsCertFile: {
      name: 'tls-cert-file',
      summary: 'PEM certificate chain of this node; enables HTTPS',
      type: path('file'),
      unset: 'none, plain HTTP',
    },
    tlsKeyFile: {
      name: 'tls-key-file',
      summary: 'Unencrypted PEM private key for the certificate',
      type: path('file'),
    },
    tlsCaFile: {
      name: 'tls-ca-file',
      summary: 'PEM CA certificates for verifying other nodes',
      type: path('file'),
      unset: 'none, members need no certificate',
    },
    tlsMode: {
      name: 'tls-mode',
      summary: 'TLS rollout stage: allow (accept HTTPS and HTTP), prefer (also dial with TLS), require (HTTPS only)',
      type: choice(TLS_MODES, 'mode'),
      unset: 'require, if a certificate is set',
    },
  }),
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
      summary: 'Directory for the node ID, membership and votes; never holds values',
      type: path('directory'),
      unset: "in the user's state directory, for a member on a fixed port",
    },
    noDataDir: {
      name: 'no-data-dir',
      summary: 'Use no data directory; a lock may then be granted twice after a restart',
      type: yesNo,
      fallback: false,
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
