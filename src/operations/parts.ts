import type { Self } from '../gossip/peers/self.js';
import type { JoinTokens } from '../gossip/topology/join-tokens.js';
import type { Seeds } from '../omega/seeds.js';
import type { ClusterClock } from '../ports/cluster-clock.js';
import type { Ports } from '../ports/ports.js';
import type { TreeManager } from '../tree/tree-manager.js';
import type { ClusterForOperations } from './cluster-for-operations.js';
import type { AskNode, NodeAnswer } from './node-answer.js';
import type { OperationRunner } from './operation-runner.js';

/** What `buildOperations` gives to the classes of this folder. Each class picks the parts that it uses. */
export interface Parts extends Ports {
  readonly clock: ClusterClock;
  readonly self: Self;
  readonly tokens: JoinTokens;
  readonly store: { readonly held: { readonly values: number; readonly bytes: number } };
  readonly cluster: ClusterForOperations;
  readonly seeds: Seeds;
  readonly tree: TreeManager;
  readonly runner: OperationRunner;
  readonly askNode: AskNode;
  /** Returns this node's own status, as `askNode` would. */
  readonly answer: () => NodeAnswer;
  readonly healAfterMs: number;
  /** How long a new manager has to take its slot. */
  readonly healTimeoutMs: number;
  readonly removeDeadAfterMs: number | undefined;
  /** How long a migration waits for a node that is down, and how old it may be to resume after a restart. */
  readonly abortAfterMs: number;
}
