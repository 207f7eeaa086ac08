import type { HostPort, Seed } from '../basics/address.js';
import type { ProfileName } from '../gossip/membership/timing.js';

export const NETWORKS = ['public', 'private'] as const;
type NetworkKind = (typeof NETWORKS)[number];

export const LOG_LEVELS = ['debug', 'info', 'warn', 'error'] as const;
type LogLevel = (typeof LOG_LEVELS)[number];

export const LOG_FORMATS = ['auto', 'json', 'pretty'] as const;
type LogFormat = (typeof LOG_FORMATS)[number];

export const INBOUND_MODES = ['auto', 'true', 'false'] as const;
type InboundMode = (typeof INBOUND_MODES)[number];

export const FAIR_SHARE_MODES = ['auto', 'true', 'false'] as const;
type FairShareMode = (typeof FAIR_SHARE_MODES)[number];

export const JOIN_POLICIES = ['open', 'token'] as const;
type JoinPolicy = (typeof JOIN_POLICIES)[number];

/** `allow` accepts TLS and plaintext connections. `prefer` also dials peers with TLS. `require` accepts TLS only. */
export const TLS_MODES = ['allow', 'prefer', 'require'] as const;
export type TlsMode = (typeof TLS_MODES)[number];

/** The complete, validated configuration of a node. */
export interface NodeConfig {
  /** HTTP port. 0 picks a free port. */
  readonly httpPort: number;
  /** True if `mcp` picked the port for its own use. An attached node closes it if the cluster has client tokens. */
  readonly isPortPrivate?: true;
  /** Advertised to upstream nodes, but never used for connections. */
  readonly gossipPort: number;
  /** Address to bind (IPv6 without brackets). Defaults to all IPv4 and IPv6 interfaces. */
  readonly host: string | undefined;
  /** The normalised host that other nodes use to reach this node. With the default, the node chooses one. */
  readonly address: string;
  /** True if the operator set `address` to its default, `localhost`. The node then doesn't choose another. */
  readonly isAddressSet?: true;
  /** Generated if not set. */
  readonly nodeId: string | undefined;
  readonly network: NetworkKind;
  /** Seeds, in the order they are tried. At most 1000. If any has a `url`, the node attaches. */
  readonly peers: readonly Seed[];
  /** Domains to look up more seeds in. At most 8. The port is used for DNS records that have no port of their own. */
  readonly seedDomains?: readonly HostPort[] | undefined;
  /** Starts a new cluster without most of the seeds. A node that has lost its disk may then grant a held lock. */
  readonly startAlone?: boolean | undefined;
  readonly enclave: string;
  /** Nodes in the same zone can fail together. Empty or unset means no zone. */
  readonly zone?: string | undefined;
  /** Cluster name. A node without one can join any cluster. */
  readonly cluster?: string | undefined;
  /** Whether unknown nodes need a join token. Defaults to `open`. */
  readonly joinPolicy?: JoinPolicy | undefined;
  /** This node's join token. The members it lists are used as extra seeds. Mutually exclusive with `joinTokenFile`. */
  readonly joinToken?: string | undefined;
  /** File containing the join token. */
  readonly joinTokenFile?: string | undefined;
  /** Domain whose DNS records point to the signed root list. If not set, DNS isn't used for the list. */
  readonly omegaDomain: string | undefined;
  /** IP addresses of DNS servers. Defaults to the system resolvers. */
  readonly omegaResolvers: readonly HostPort[] | undefined;
  /** An `http:` or `https:` URL without credentials. */
  readonly omegaUrl: string | undefined;
  readonly omegaFile: string | undefined;
  /** A well-formed root list. Its signature has not been verified yet. */
  readonly omegaList: string | undefined;
  /**
   * Keys trusted to sign the root list, including the keys from the key file. Each is 32 bytes in base64. No
   * duplicates.
   */
  readonly omegaPublicKeys: readonly string[];
  readonly omegaPublicKeyFile: string | undefined;
  /** A write needs a majority of this many copies, and normally a majority of the voters too. */
  readonly replication: number;
  /** True if the operator set `replication`. Even the default value then limits the quorum. */
  readonly isReplicationSet?: true;
  readonly minTtlSeconds: number;
  /** If unset, the limit depends on the cluster: see `TtlLimits`. */
  readonly maxTtlSeconds: number | undefined;
  /** How long a write waits for its quorum. */
  readonly writeTimeoutMs: number;
  /**
   * The first secret signs messages, and all of them are accepted when verifying. If empty, messages are unsigned. At
   * most `MAX_SECRETS`, no duplicates.
   */
  readonly clusterSecrets: readonly string[];
  /** Accept unsigned messages even though a secret is set. Defaults to false. */
  readonly alsoAcceptUnsigned?: boolean | undefined;
  /** Maximum age of a signed message, measured by this node's clock. 0 means no limit. */
  readonly maxMessageAgeMs: number;
  /** Token required by the admin routes. Without it, they only accept requests from loopback. */
  readonly adminToken?: string | undefined;
  /**
   * Token that grants clients read and write access. If `clientTokensFile` is also set, only the tokens in that file
   * are accepted, and this token is just what local CLI commands send. If neither is set, clients need no token.
   */
  readonly clientToken?: string | undefined;
  /** File listing client tokens and their permissions. */
  readonly clientTokensFile?: string | undefined;
  /** Require a client token for the metrics. Defaults to false. */
  readonly protectMetrics?: boolean | undefined;
  /** More addresses and ranges that may use routes without a secret or token. `all` allows everyone. */
  readonly allowFrom?: readonly string[] | undefined;
  /** Websites that may call the node without a token, and under their own host names. `*` allows all. */
  readonly allowOrigins?: readonly string[] | undefined;
  /** This node's PEM certificate. Requires `tlsKeyFile`. TLS is off if not set. */
  readonly tlsCertFile?: string | undefined;
  readonly tlsKeyFile?: string | undefined;
  /** CAs that must have issued each member's certificate. If not set, members need no certificate. */
  readonly tlsCaFile?: string | undefined;
  /** Defaults to `require` if a certificate is set. */
  readonly tlsMode?: TlsMode | undefined;
  /**
   * Requests per second per client address, including loopback. Bursts of twice this rate are allowed. 0 selects
   * the defaults: no limit on loopback, and 10,000 for other addresses.
   */
  readonly rateLimit: number;
  /** Read the client address from a proxy's forwarding headers. */
  readonly trustProxy: boolean;
  /** Addresses and ranges of the proxies in front of the nearest one. Requires `trustProxy`. */
  readonly proxyRanges?: readonly string[] | undefined;
  /** Disable the status page at `/`. */
  readonly noPage?: boolean | undefined;
  /** Disable the MCP server at `/mcp`. */
  readonly noMcp?: boolean | undefined;
  /** How long idle connections stay open. Defaults to `KEEP_ALIVE_MS`. */
  readonly keepAliveMs?: number | undefined;
  readonly logLevel: LogLevel;
  /** `auto` means pretty on a terminal and JSON otherwise. */
  readonly logFormat: LogFormat;
  /** Storage limit for values, including their overhead. 0 means unlimited. */
  readonly maxStorageBytes: number;
  /**
   * Whether the client addresses that use the most storage are refused first when it is scarce. With `auto`, only the
   * roots of a public network do that.
   */
  readonly fairShare: FairShareMode;
  /** Limit on the entry data that repair transfers, in bytes per second in each direction. 0 means unlimited. */
  readonly repairBandwidth: number;
  /** True if the operator set `repairBandwidth` to its default value. That value then limits a catch-up too. */
  readonly isRepairBandwidthSet?: true;
  /**
   * Whether this node accepts inbound connections. If not, it attaches to a node that does. With `auto`, a seed tests
   * whether the node is reachable.
   */
  readonly inbound: InboundMode;
  /** Maximum number of nodes that may attach to this node, for example from behind NAT. 0 allows none. */
  readonly maxChildren: number;
  /** Directory for state that survives restarts. A member on a fixed port has one by default. */
  readonly dataDir?: string | undefined;
  /** Turns off the default data directory. A lock may then be granted twice after a restart. */
  readonly noDataDir?: boolean | undefined;
  /** A migration older than this is aborted instead of resumed after a restart. Defaults to 1 hour. */
  readonly migrationAbortAfterMs?: number | undefined;
  /** Cache directory for the signed root list. If not set, the default locations are used. */
  readonly cacheDir: string | undefined;
  /** Timing preset for the failure detector. `pingIntervalMs` and `pingTimeoutMs` override it. */
  readonly profile: ProfileName;
  readonly pingIntervalMs: number;
  readonly pingTimeoutMs: number;
  readonly syncIntervalMs: number;
  readonly recoveryIntervalMs: number;
  /**
   * Removes the dead nodes by force once the majority has been lost for this long. Off by default, because both sides of
   * a longer partition may then grant the same claim.
   */
  readonly removeDeadAfterMs?: number | undefined;
  /** The manager group, if this node is a manager. Set together with `groupSize` and `logicalId`. */
  readonly group?: string | undefined;
  readonly groupSize?: number | undefined;
  /** This manager's slot in the group: 1 for L1. */
  readonly logicalId?: number | undefined;
  /** How long a manager must be missing before it is replaced. Defaults to 20 s. */
  readonly healAfterMs?: number | undefined;
  /**
   * Timeout for the provisioner to start a manager. The new manager then gets the same time again to join. Defaults to
   * 1 minute.
   */
  readonly healTimeoutMs?: number | undefined;
  /** Id of the launch that created this manager. Set only if a provisioner started it. */
  readonly healStart?: string | undefined;
  /** Command that starts managers. Mutually exclusive with `healUrl`. */
  readonly healCommand?: string | undefined;
  /** An `http:` or `https:` URL without credentials. */
  readonly healUrl?: string | undefined;
  /** Bearer token sent to `healUrl`. */
  readonly healToken?: string | undefined;
  /** Timeout for a graceful shutdown. */
  readonly drainTimeoutMs: number;
}

/**
 * The source of a value. `name` is the flag, the variable, `file:key`, or the option that the value was derived from.
 */
export interface Origin {
  readonly kind: 'flag' | 'environment' | 'file' | 'derived' | 'default';
  readonly name: string;
}

/** The fields that no single option sets. */
export type DerivedField =
  | 'clusterSecrets'
  | 'isReplicationSet'
  | 'isAddressSet'
  | 'isPortPrivate'
  | 'isRepairBandwidthSet';

/**
 * The fields shown by `--print-config`. The signing secret is listed separately from the secrets that are only
 * accepted.
 */
export type ShownField = Exclude<keyof NodeConfig, DerivedField> | 'clusterSecret' | 'alsoAcceptSecrets';

export type Origins = { readonly [Field in ShownField]: Origin };
