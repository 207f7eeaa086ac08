import type { SecureContext } from 'node:tls';
import { RepramError } from '../basics/error.js';
import {
  falseSafetyProblems,
  groupProblems,
  hasRootListSource,
  hasSeeds,
  missingSecretProblems,
  tlsProblems,
  zoneProblems,
} from '../config/checks.js';
import type { NodeConfig } from '../config/node-config.js';
import type { Self } from '../gossip/peers/self.js';
import { JoinTokens } from '../gossip/topology/join-tokens.js';
import { checkDataDir } from '../host/data-dir/data-dir.js';
import { DefaultKeeper } from '../host/data-dir/default-keeper.js';
import { stateFolder } from '../host/data-dir/default-path.js';
import { systemFiles } from '../host/data-dir/files.js';
import { JoinTokenSource, type TokenPlace, tokenPlaceOf } from '../host/seeds/join-token-source.js';
import { ClusterKeys } from '../network/envelope/authentication.js';
import { ClientTokens } from '../network/http/client-tokens.js';
import { readTrust } from '../network/tls/credentials.js';
import { NodeTls } from '../network/tls/node-tls.js';
import type { FileRead } from '../omega/ports.js';
import { ClusterClock } from '../ports/cluster-clock.js';
import type { Ports } from '../ports/ports.js';
import { PrometheusMetrics } from '../runtime/metrics.js';
import { systemClock, systemRng } from '../runtime/system-clock.js';
import { createSelf } from './identity.js';
import { showsJoin } from './rejoining.js';

type CreateOmega = typeof import('../host/omega-io/create-omega.js')['createOmega'];

export interface GivenJoinToken {
  readonly place: TokenPlace;
  readonly read: FileRead;
  /** Whether the join token is the node's only way to find a cluster. */
  readonly isOnlyWay: boolean;
}

/** Everything a node loads before it binds its port. */
export interface Inputs {
  readonly clientTokens: ClientTokens;
  readonly tls: NodeTls | undefined;
  /** The CAs for `https://` seeds, if the node has a CA file but no certificate. */
  readonly trust: SecureContext | undefined;
  readonly createOmega: CreateOmega | undefined;
  readonly joinToken: GivenJoinToken | undefined;
}

/** @throws RepramError `BAD_CONFIG` if options conflict or a configured file is unusable */
export async function readInputs(config: NodeConfig): Promise<Inputs> {
  const [problem] = [
    ...missingSecretProblems(config),
    ...groupProblems(config),
    ...zoneProblems(config),
    ...tlsProblems(config),
    ...falseSafetyProblems(config),
  ];
  if (problem !== undefined) throw new RepramError('BAD_CONFIG', problem);
  const clientTokens = await ClientTokens.open(config, systemFiles);
  const isTls = config.tlsCertFile !== undefined;
  const tls = isTls ? await NodeTls.open(config, systemFiles, systemClock.nowMs()) : undefined;
  const trust = isTls || config.tlsCaFile === undefined ? undefined : await readTrust(config, systemFiles);
  // The code for root lists is loaded only if a source is configured.
  const createOmega = hasRootListSource(config)
    ? (await import('../host/omega-io/create-omega.js')).createOmega
    : undefined;
  const place = tokenPlaceOf(config, systemFiles);
  const isOnlyWay =
    !hasSeeds({ ...config, joinToken: undefined, joinTokenFile: undefined }) && createOmega === undefined;
  return { clientTokens, tls, trust, createOmega, joinToken: place && { place, read: await place.read(), isOnlyWay } };
}

/**
 * Runs the startup checks without starting the node. Nothing is bound, joined or written.
 *
 * @throws RepramError `BAD_CONFIG`
 */
export async function checkStart(config: NodeConfig): Promise<void> {
  const { createOmega, joinToken } = await readInputs(config);
  const saved = config.dataDir === undefined ? undefined : await checkDataDir(config.dataDir, config.nodeId);
  const { ports, self } = standIn(config);
  createOmega?.(config, self, ports);
  if (joinToken === undefined) return;
  const record = saved ?? (await new DefaultKeeper(config, stateFolder(process.env)).peek());
  readJoinToken(config, joinToken, showsJoin(config, record));
}

const ignore = (): void => undefined;

/** The ports and identity of a node that doesn't exist yet. It logs nothing, because the real node reports problems. */
export function standIn(config: NodeConfig): {
  readonly ports: Ports & { readonly clock: ClusterClock };
  readonly self: Self;
} {
  const log = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  const ports = { clock: new ClusterClock(systemClock), rng: systemRng, metrics: new PrometheusMetrics(), log };
  return { ports, self: createSelf(config, config.httpPort, ports) };
}

/** @throws RepramError `BAD_CONFIG` if the token is invalid, unless it is optional */
export function readJoinToken(
  config: NodeConfig,
  { place, read, isOnlyWay }: GivenJoinToken,
  isOptional: boolean,
): JoinTokenSource {
  const { ports, self } = standIn(config);
  const tokens = new JoinTokens(ports, self, new ClusterKeys(ports, config.clusterSecrets, config.alsoAcceptUnsigned));
  const source = new JoinTokenSource(ports, place);
  source.start({ tokens, joiner: { token: undefined }, hasJoined: () => isOptional }, read, isOnlyWay);
  return source;
}
