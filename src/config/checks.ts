import { hasUrl, isHttps } from '../basics/address.js';
import { BLOCKED_PORTS } from './blocked-ports.js';
import type { NodeConfig, Origins, ShownField } from './node-config.js';
import { OPTIONS } from './options.js';
import { flagOf, formatValue, type Option, type SettingName, variableOf } from './value-types.js';

type NumericField = 'minTtlSeconds' | 'maxTtlSeconds' | 'pingTimeoutMs' | 'pingIntervalMs';

/** In each pair, the first option must not exceed the second. */
const ORDERED: readonly (readonly [NumericField, NumericField])[] = [
  ['minTtlSeconds', 'maxTtlSeconds'],
  ['pingTimeoutMs', 'pingIntervalMs'],
];

function described(field: NumericField, config: NodeConfig, origins: Origins): string {
  const option = OPTIONS[field];
  return `${option.name} ${formatValue(option as Option<number | undefined>, config[field])} (${origins[field].name})`;
}

/**
 * Finds conflicts between options that are each valid on their own. Skips the options in `faulty`, which failed to
 * parse.
 */
export function crossFieldProblems(
  config: NodeConfig,
  origins: Origins,
  faulty: ReadonlySet<SettingName>,
): readonly string[] {
  const ordered = ORDERED.filter(
    ([low, high]) =>
      !faulty.has(low) && !faulty.has(high) && (config[low] ?? 0) > (config[high] ?? Number.POSITIVE_INFINITY),
  ).map(([low, high]) => `${described(low, config, origins)} must not exceed ${described(high, config, origins)}`);
  return [
    ...ordered,
    ...missingKeyProblems(config, origins, faulty),
    ...joinTokenProblems(config, origins),
    ...proxyProblems(config, origins, faulty),
    ...tlsProblems(config, origins),
    ...groupProblems(config, origins, faulty),
  ];
}

const ROOT_LIST_SOURCES = ['omegaDomain', 'omegaUrl', 'omegaFile', 'omegaList'] as const;

export function hasRootListSource(config: Pick<NodeConfig, (typeof ROOT_LIST_SOURCES)[number]>): boolean {
  return ROOT_LIST_SOURCES.some((name) => config[name] !== undefined);
}

export function hasClientTokens({ clientToken, clientTokensFile }: NodeConfig): boolean {
  return (clientToken ?? clientTokensFile) !== undefined;
}

/** Whether a peer must have the cluster secret or a client certificate. */
export function checksPeers(config: NodeConfig): boolean {
  const { clusterSecrets, alsoAcceptUnsigned, tlsCertFile, tlsCaFile, tlsMode = 'require' } = config;
  const needsCertificate = tlsCertFile !== undefined && tlsCaFile !== undefined && tlsMode === 'require';
  return needsCertificate || (clusterSecrets.length > 0 && !alsoAcceptUnsigned);
}

type SeedOptions = Pick<NodeConfig, 'peers' | 'seedDomains' | 'joinToken' | 'joinTokenFile'>;

/** Whether any seeds are configured, directly or through a seed domain or join token. */
export function hasSeeds({ peers, seedDomains = [], joinToken, joinTokenFile }: SeedOptions): boolean {
  return peers.length > 0 || seedDomains.length > 0 || (joinToken ?? joinTokenFile) !== undefined;
}

/**
 * Returns the name to use for an option in messages: the flag, variable or file key that set it. Options set through
 * the API have no `origins`, so their command-line name is used.
 */
function nameOf(field: ShownField, origins: Origins | undefined): string {
  const option = OPTIONS[field];
  return origins?.[field].name ?? (option.isSecret ? variableOf(option) : flagOf(option));
}

/** Finds options that require an enforced cluster secret. Join tokens, for example, are signed with it. */
export function missingSecretProblems(config: NodeConfig, origins?: Origins): readonly string[] {
  const unsigned = nameOf('alsoAcceptUnsigned', origins);
  const policy = nameOf('joinPolicy', origins);
  if (config.clusterSecrets.length > 0) {
    const isUseless = config.alsoAcceptUnsigned && config.joinPolicy === 'token';
    return isUseless ? [`${policy} cannot be enforced together with ${unsigned}; remove one of them`] : [];
  }
  const remedy = 'set REPRAM_CLUSTER_SECRET or --cluster-secret-file';
  const given = (['joinToken', 'joinTokenFile'] as const).filter((field) => config[field] !== undefined);
  return [
    config.alsoAcceptUnsigned && `${unsigned} has no effect without a cluster secret; ${remedy}, or remove the option`,
    config.joinPolicy === 'token' && `${policy}: cannot verify join tokens without a cluster secret; ${remedy}`,
    ...given.map(
      (field) => `${nameOf(field, origins)}: cannot verify the join token without a cluster secret; ${remedy}`,
    ),
  ].filter((problem) => typeof problem === 'string');
}

/**
 * Finds settings that only look safe. A secret or CA counts even while the node accepts unsigned or plaintext traffic
 * too, because a running cluster needs those steps to turn it on.
 */
export function falseSafetyProblems(config: NodeConfig): readonly string[] {
  if (!hasClientTokens(config)) {
    const remedy = 'set REPRAM_CLIENT_TOKEN or --client-tokens-file, or remove the option';
    return config.protectMetrics ? [`--protect-metrics has no effect without client tokens; ${remedy}`] : [];
  }
  const { clusterSecrets, tlsCertFile, tlsCaFile, host = '', inbound, clientToken } = config;
  const hasCertificates = tlsCertFile !== undefined && tlsCaFile !== undefined;
  const isUnreachable = isLoopback(host) || inbound === 'false';
  if (clusterSecrets.length > 0 || hasCertificates || isUnreachable) return [];
  return [
    `${nameOf(clientToken === undefined ? 'clientTokensFile' : 'clientToken', undefined)} protects nothing without a ` +
      'cluster secret or client certificates, because anyone could join as a node, then read and write; ' +
      'set REPRAM_CLUSTER_SECRET or --cluster-secret-file on all nodes (a running cluster needs --also-accept-unsigned ' +
      'first), use TLS with --tls-ca-file, or listen only on --host 127.0.0.1',
  ];
}

/** Reports an error if both a join token and a token file are set, because it would be unclear which one is used. */
function joinTokenProblems({ joinToken, joinTokenFile }: NodeConfig, origins: Origins): readonly string[] {
  if (joinToken === undefined || joinTokenFile === undefined) return [];
  return [`${origins.joinToken.name} and ${origins.joinTokenFile.name} both set the join token; use only one`];
}

function proxyProblems(config: NodeConfig, origins: Origins, faulty: ReadonlySet<SettingName>): readonly string[] {
  if (!config.proxyRanges?.length || config.trustProxy || faulty.has('trustProxy')) return [];
  return [`${origins.proxyRanges.name} also requires --trust-proxy (REPRAM_TRUST_PROXY)`];
}

/** Finds TLS options that are set without both a certificate and a key. An `https://` seed needs only a CA. */
export function tlsProblems(config: NodeConfig, origins?: Origins): readonly string[] {
  const isCaEnough = config.peers.length > 0 && config.peers.every(isHttps);
  const needed = (['tlsCertFile', 'tlsKeyFile'] as const).filter((field) => config[field] === undefined);
  const given = (['tlsCertFile', 'tlsKeyFile', 'tlsCaFile', 'tlsMode'] as const).find(
    (field) => config[field] !== undefined && !(field === 'tlsCaFile' && isCaEnough),
  );
  if (given === undefined) return [];
  if (needed.length === 0) return plaintextUrlProblems(config, origins);
  const missing = needed.map((field) => `${flagOf(OPTIONS[field])} (${variableOf(OPTIONS[field])})`).join(' and ');
  return [`${nameOf(given, origins)} also requires ${missing}`];
}

function plaintextUrlProblems({ peers, tlsMode }: NodeConfig, origins: Origins | undefined): readonly string[] {
  const url = peers.find((peer) => hasUrl(peer) && !isHttps(peer))?.url;
  if (url === undefined || tlsMode === 'allow') return [];
  return [`${nameOf('peers', origins)}: this node dials only with TLS, so ${url} must start with https://`];
}

/** An embedded node's options aren't parsed, and its peers would silently ignore a bad zone. */
export function zoneProblems({ zone = '' }: NodeConfig): readonly string[] {
  const { type } = OPTIONS.zone;
  return type.parse(zone).ok ? [] : [`${flagOf(OPTIONS.zone)} must be ${type.allowed}`];
}

/** Reports a root list that is configured without a key to verify it. */
function missingKeyProblems(config: NodeConfig, origins: Origins, faulty: ReadonlySet<SettingName>): readonly string[] {
  const source = ROOT_LIST_SOURCES.find((name) => config[name] !== undefined);
  const isKeyGiven = config.omegaPublicKeys.length > 0 || config.omegaPublicKeyFile !== undefined;
  const isKeyInvalid = faulty.has('omegaPublicKeys') || faulty.has('omegaPublicKeyFile');
  if (source === undefined || isKeyGiven || isKeyInvalid) return [];
  return [
    `${origins[source].name} requires a public key to verify the root list; ` +
      'set --omega-pubkey (REPRAM_OMEGA_PUBKEY) or --omega-pubkey-file',
  ];
}

export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127\.[\d.]+$/.test(host);
}

export function isWildcard(host: string): boolean {
  return /^(0\.0\.0\.0|[0:]+)$/.test(host);
}

/** Such an address always refers to the caller's own machine. */
export function isLoopbackOrWildcard(host: string): boolean {
  return isLoopback(host) || isWildcard(host);
}

/** If false, the node chooses its address when it starts. */
export function isAddressGiven({ address, isAddressSet }: NodeConfig): boolean {
  return isAddressSet ?? address !== OPTIONS.address.fallback;
}

/** Returns warnings for settings that are valid but probably unintended. */
export function likelyMistakes(config: NodeConfig): readonly string[] {
  const remote = [...config.peers, ...(config.seedDomains ?? [])].some(({ host }) => !isLoopbackOrWildcard(host));
  const isLocal = isAddressGiven(config) ? isLoopbackOrWildcard(config.address) : isLoopback(config.host ?? '');
  // Nobody dials a node that attaches.
  const attaches = config.inbound === 'false' || config.peers.some(hasUrl);
  const unreachable = remote && isLocal && !attaches;
  const isShut = config.joinPolicy === 'token' && !hasSeeds(config) && !hasRootListSource(config);
  const isKeyIdle = config.omegaPublicKeys.length > 0 && !hasRootListSource(config);
  const { groupSize = 1, healCommand, healUrl, healToken } = config;
  const cannotHeal = groupSize > 1 && healCommand === undefined && healUrl === undefined;
  return [
    isKeyIdle && 'the trusted public key has no effect because no root list is configured; set --omega-domain',
    isShut &&
      'with join-policy token and no seeds, this node cannot rejoin its cluster after a restart; ' +
        'set --peers once the cluster has other members',
    unreachable && loopbackAdvice(config),
    BLOCKED_PORTS.has(config.httpPort) &&
      `browsers and fetch() refuse to connect to port ${config.httpPort}, so the status page, the JavaScript client, ` +
        'MCP and some commands will fail on it; set --http-port (REPRAM_HTTP_PORT) to another port',
    cannotHeal &&
      'this manager cannot start replacements because it has no provisioner; set --heal-command or --heal-url',
    healToken !== undefined && healUrl === undefined && 'the heal token has no effect without --heal-url',
  ].filter((warning) => typeof warning === 'string');
}

function loopbackAdvice(config: NodeConfig): string {
  return (
    `this node advertises the address ${config.address}, which peers on other machines cannot reach; ` +
    `set ${isAddressGiven(config) ? '--address (REPRAM_ADDRESS)' : '--host (REPRAM_HOST)'} to a reachable host`
  );
}

const SLOT_OPTIONS = ['group', 'groupSize', 'logicalId'] as const;
const PROVISIONERS = ['healCommand', 'healUrl'] as const;

/** Finds conflicts between the manager options. Options in `faulty` failed to parse, but still count as set. */
export function groupProblems(
  config: NodeConfig,
  origins?: Origins,
  faulty: ReadonlySet<SettingName> = new Set(),
): readonly string[] {
  const placeOf = (field: ShownField): string => nameOf(field, origins);
  const given = SLOT_OPTIONS.filter((field) => config[field] !== undefined || faulty.has(field));
  // A node with a data directory may omit the logical id. Such a node is a spare, and gets its id through a migration.
  const isSpare = config.dataDir !== undefined && given.length === 2 && !given.includes('logicalId');
  const missing = isSpare ? [] : SLOT_OPTIONS.filter((field) => !given.includes(field)).map((field) => OPTIONS[field]);
  const [first] = given;
  const [provisioner, second] = PROVISIONERS.filter((field) => config[field] !== undefined);
  const { groupSize = Number.POSITIVE_INFINITY, logicalId = 0 } = config;
  const problems: string[] = [];
  if (first !== undefined && missing.length > 0) {
    const names = missing.map((option) => `${flagOf(option)} (${variableOf(option)})`);
    problems.push(`${placeOf(first)} makes this node a manager, which also requires ${names.join(' and ')}`);
  }
  if (logicalId > groupSize) {
    const id = formatValue(OPTIONS.logicalId, logicalId);
    problems.push(
      `${placeOf('logicalId')}: ${id} is out of range for a group of ${groupSize} (${placeOf('groupSize')}); expected L1 to L${groupSize}`,
    );
  }
  if (first !== undefined && config.inbound === 'false') {
    problems.push(
      `${placeOf('inbound')} must be auto or true: ${placeOf(first)} makes this node a manager, and managers must be reachable`,
    );
  }
  if (provisioner !== undefined && second !== undefined) {
    problems.push(`${placeOf(provisioner)} and ${placeOf(second)} both set the provisioner; use only one`);
  }
  if (provisioner !== undefined && first === undefined) {
    const names = SLOT_OPTIONS.map((field) => flagOf(OPTIONS[field]));
    problems.push(`${placeOf(provisioner)} requires this node to be in a manager group; set ${names.join(', ')}`);
  }
  return problems;
}
