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
 * All options of a node. Flags, variables, file keys, help, completion and documentation are derived from this table.
 */
export const OPTIONS: OptionsOf<SettingName> = {
  ...inGroup('Identity', {
    nodeId: {
      name: 'node-id',
      summary: 'Name of this node, unique in the cluster',
      type: identifier,
      unset: 'made up at each start, or once where there is a --data-dir',
    },
    address: {
      name: 'address',
      summary: 'Host under which other nodes reach this one',
      type: advertisedHost,
      fallback: 'localhost',
    },
    enclave: {
      name: 'enclave',
      summary: 'Enclave whose data this node holds',
      type: identifier,
      fallback: DEFAULT_ENCLAVE,
    },
    cluster: {
      name: 'cluster',
      summary: 'Name of the cluster, the same on all its nodes: those of another name are kept out',
      type: identifier,
      unset: 'none, any is let in',
    },
    network: {
      name: 'network',
      summary: 'Network to belong to; a private one knows only its own peers',
      type: choice(NETWORKS, 'network'),
      fallback: 'public',
    },
  }),
  ...inGroup('Network', {
    httpPort: {
      name: 'http-port',
      summary: 'Port of the HTTP server; 0 lets the operating system choose',
      type: listeningPort,
      fallback: 8080,
    },
    gossipPort: {
      name: 'gossip-port',
      summary: 'Port announced as gossip port to older nodes; nothing listens on it',
      type: listeningPort,
      fallback: 9090,
    },
    host: {
      name: 'host',
      summary: 'Address to bind',
      type: bindHost,
      unset: 'every interface, IPv4 and IPv6',
    },
    peers: {
      name: 'peers',
      summary: 'Seeds to join through, by their HTTP ports',
      type: peerList,
      fallback: [],
    },
    keepAliveMs: {
      name: 'keep-alive',
      summary:
        'How long a connection without requests is kept; longer than proxies and load balancers in front keep theirs',
      type: duration({ min: KEEP_ALIVE_HINT_S * SECOND, max: 2 * HOUR }),
      fallback: KEEP_ALIVE_MS,
    },
    inbound: {
      name: 'inbound',
      summary:
        'Whether other nodes can dial this one: true, false (it attaches to one over WebSocket), or auto: a seed tries',
      type: choice(INBOUND_MODES, 'mode', YES_NO_WORDS),
      fallback: 'auto',
    },
    maxChildren: {
      name: 'max-children',
      summary: 'Most nodes behind NAT that may attach to this one; 0 = none',
      type: wholeNumber({ min: 0, max: 10_000 }),
      fallback: 100,
    },
  }),
  ...inGroup('Discovery', {
    seedDomains: {
      name: 'seed-domain',
      summary:
        'Domains whose SRV records at _gossip._tcp, else whose addresses, are further seeds; asked again and again',
      type: seedDomainList,
    },
    joinToken: {
      name: 'join-token',
      summary: 'The join token itself; never a flag, since process lists show flags',
      type: joinTokenText,
      isSecret: true,
    },
    joinTokenFile: {
      name: 'join-token-file',
      summary: 'File that holds the join token of this node: the members that it names are further seeds',
      type: path('file'),
    },
    omegaDomain: {
      name: 'omega-domain',
      summary: 'Domain whose TXT record at _bootstrap names the signed root list',
      type: domainName,
    },
    omegaResolvers: {
      name: 'omega-resolver',
      summary: 'DNS servers to ask for the root list',
      type: resolverList,
      unset: 'those of the machine',
    },
    omegaUrl: {
      name: 'omega-url',
      summary: 'Document that holds the signed root list',
      type: documentUrl,
    },
    omegaFile: {
      name: 'omega-file',
      summary: 'File that holds the signed root list; it is read anew at each refresh',
      type: path('file'),
    },
    omegaList: {
      name: 'omega-list',
      summary: 'The signed root list itself',
      type: rootListLine,
    },
    omegaPublicKeys: {
      name: 'omega-pubkey',
      summary: 'Public keys any of which may have signed the root list: two while the key is changed',
      type: publicKeyList,
      fallback: [],
    },
    omegaPublicKeyFile: {
      name: 'omega-pubkey-file',
      summary: 'File that holds further such keys, one a line',
      type: path('file'),
    },
  }),
  ...inGroup('Data', {
    replication: {
      name: 'replication',
      summary: 'Replicas a write counts on; quorum = floor(min(enclave nodes, replication) / 2) + 1',
      type: wholeNumber({ min: 1, max: 1000 }),
      fallback: 3,
    },
    minTtlSeconds: {
      name: 'min-ttl',
      summary: 'Shortest lifetime of a value; a shorter TTL is raised to it; 0 = none',
      type: lifetime({ min: 0, max: MAX_WIRE_TTL_S }),
      fallback: 300,
    },
    maxTtlSeconds: {
      name: 'max-ttl',
      summary: 'Longest lifetime of a value; a longer TTL is cut to it',
      type: lifetime({ min: 1, max: MAX_WIRE_TTL_S }),
      fallback: 86_400,
    },
    writeTimeoutMs: {
      name: 'write-timeout',
      summary: 'How long a write waits for its quorum before it answers 202; 0 = not at all',
      type: durationOrOff({ min: 10, max: 10 * MINUTE }),
      fallback: 5 * SECOND,
    },
    maxStorageBytes: {
      name: 'max-storage-mb',
      summary: 'Memory for values and their overhead, in MiB; 0 = unlimited',
      type: mebibytes({ min: 0, max: 1024 * 1024 }),
      // `resolveConfig` puts a share of this process's memory in its place.
      fallback: 0,
      unset: "half of its memory limit, or a quarter of the machine's memory",
    },
    repairBandwidth: {
      name: 'repair-bandwidth',
      summary: 'Values a second that repair moves at most, each way, in MiB; 0 = unlimited',
      type: mebibytes({ min: 0, max: 1024 * 1024 }),
      fallback: 12 * 1024 * 1024,
    },
  }),
  ...inGroup('Membership', {
    profile: {
      name: 'profile',
      summary: 'Preset of the failure detector: lan for short round trips, wan for long ones, local for one machine',
      type: choice(PROFILE_NAMES, 'profile'),
      fallback: 'lan',
    },
    pingIntervalMs: {
      name: 'ping-interval',
      summary: 'Period of the failure detector; left out, that of the profile',
      type: duration({ min: 100, max: 10 * MINUTE }),
      fallback: PROFILES.lan.periodMs,
    },
    pingTimeoutMs: {
      name: 'ping-timeout',
      summary:
        'How long a probed member has to answer; left out, that of the profile, or half of a shorter ping interval',
      type: duration({ min: 10, max: MINUTE }),
      fallback: PROFILES.lan.timeoutMs,
    },
    syncIntervalMs: {
      name: 'sync-interval',
      summary: 'Period of the topology exchange, and the least time between two answers to one peer',
      type: duration({ min: 100, max: HOUR }),
      fallback: 30 * SECOND,
    },
    recoveryIntervalMs: {
      name: 'recovery-interval',
      summary: 'For how long a node that is alone asks its seeds twice a second; after that it asks more rarely',
      type: duration({ min: 100, max: HOUR }),
      fallback: 30 * SECOND,
    },
  }),
  ...GROUP_OPTIONS,
  ...SECURITY_OPTIONS,
  ...inGroup('Operation', {
    logLevel: {
      name: 'log-level',
      summary: 'Least level that is logged',
      type: choice(LOG_LEVELS, 'level', { warning: 'warn', trace: 'debug', fatal: 'error' }),
      fallback: 'info',
    },
    logFormat: {
      name: 'log-format',
      summary: 'Format of the log; auto is pretty on a terminal and JSON elsewhere',
      type: choice(LOG_FORMATS, 'format'),
      fallback: 'auto',
    },
    noPage: {
      name: 'no-page',
      summary: 'Give browsers no page about the cluster at /',
      type: yesNo,
      fallback: false,
    },
    noMcp: {
      name: 'no-mcp',
      summary: 'Give agents no MCP server at /mcp',
      type: yesNo,
      fallback: false,
    },
    dataDir: {
      name: 'data-dir',
      summary: 'Directory for what must survive a restart: the node id, its cluster and members, and moves',
      type: path('directory'),
    },
    migrationAbortAfterMs: {
      name: 'migration-abort-after',
      summary: 'How old a move may be to be resumed after a restart, and how long one of its nodes may be away',
      type: duration({ min: SECOND, max: 24 * HOUR }),
      fallback: HOUR,
    },
    cacheDir: {
      name: 'cache-dir',
      summary: 'Directory of what the node remembers between starts: the signed root list',
      type: path('directory'),
      unset: '~/.repram/cache, else /var/cache/repram',
    },
    drainTimeoutMs: {
      name: 'drain-timeout',
      summary: 'Upper limit of an orderly shutdown',
      type: duration({ min: 0, max: 10 * MINUTE }),
      fallback: 10 * SECOND,
    },
  }),
};

/** The fields of the table, in its order. */
export const SETTING_NAMES: readonly SettingName[] = Object.keys(OPTIONS) as SettingName[];
