import type { HostPort } from '../basics/address.js';
import type { Duration } from '../client/types.js';
import type { NodeConfig } from './node-config.js';

/** An array, or comma-separated text as in a flag. */
type List<Item = string> = string | readonly Item[];

/** The options whose name or form differs from their field in `NodeConfig`. */
interface FlagForms {
  /** Path of a TOML config file. The other options override it. */
  config: string;
  /** 0 picks a free port. */
  httpPort: number | string;
  gossipPort: number | string;
  /** Seeds to join, such as `['10.0.0.1', '10.0.0.2:8081']`. The port defaults to 8080. */
  peers: List<string | HostPort>;
  /** With `false`, the node attaches to a peer and never votes. */
  inbound: boolean | NodeConfig['inbound'];
  seedDomain: List<string | HostPort>;
  omegaResolver: List<string | HostPort>;
  omegaPubkey: List;
  omegaPubkeyFile: string;
  /** Signs messages between nodes. All nodes need the same secret. */
  clusterSecret: string;
  clusterSecretFile: string;
  alsoAcceptSecret: string;
  alsoAcceptSecretFile: List;
  allowFrom: List;
  allowOrigin: List;
  proxyRanges: List;
  adminTokenFile: string;
  healTokenFile: string;
  maxStorageMb: number | string;
  fairShare: boolean | NodeConfig['fairShare'];
  /** In MiB per second. In a complete `NodeConfig`, a number means bytes per second. */
  repairBandwidth: number | string;
  /** This manager's slot in its group, such as `'L1'`. */
  logicalId: number | string;
  minTtl: Duration;
  maxTtl: Duration;
  keepAlive: Duration;
  writeTimeout: Duration;
  pingInterval: Duration;
  pingTimeout: Duration;
  syncInterval: Duration;
  recoveryInterval: Duration;
  /** Off by default, because both sides of a longer partition may grant the same claim. */
  removeDeadAfter: Duration;
  healAfter: Duration;
  healTimeout: Duration;
  maxMessageAge: Duration;
  migrationAbortAfter: Duration;
  drainTimeout: Duration;
}

type AllOptions = FlagForms & Omit<NodeConfig, keyof FlagForms | 'isPortPrivate'>;

/** Any subset of a node's flags, in camel case: `--min-ttl 1s` is `minTtl: '1s'`. A `NodeConfig` also fits. */
export type NodeOptions = { readonly [Name in keyof AllOptions]?: AllOptions[Name] | undefined };
