import type { Ports } from '../ports/ports.js';
import { AutoRemoval } from './auto-removal.js';
import { ClusterGroups, type Groups } from './healing/cluster-groups.js';
import { Healer } from './healing/healer.js';
import type { Provisioner } from './healing/provisioner.js';
import type { ConfiguredSlot } from './healing/provisioning.js';
import { Invitations } from './invitations.js';
import { Migrations } from './migration/migrations.js';
import type { MigrationMemory, Reached, Remembered } from './migration/record.js';
import type { AskNode } from './node-answer.js';
import { OperationRunner } from './operation-runner.js';
import { ClusterOperations, type Operations } from './operations.js';
import type { Parts } from './parts.js';

export interface OperationsPorts extends Ports {
  readonly askNode: AskNode;
  /** Starts managers. Only set if a provisioner is configured. */
  readonly provisioner?: Provisioner | undefined;
  /** Storage for the migration record, and the record found at startup. */
  readonly migrations?: { readonly memory: MigrationMemory; readonly remembered: Remembered } | undefined;
  readonly reached?: Reached;
}

/** The lower layers that the operations act on. */
type Layers = Pick<Parts, 'clock' | 'self' | 'tokens' | 'store' | 'cluster' | 'seeds' | 'tree' | 'answer'>;

interface Options extends Pick<Parts, 'healAfterMs' | 'healTimeoutMs' | 'removeDeadAfterMs' | 'abortAfterMs'> {
  /** Only set if this node is a manager. */
  readonly slot: ConfiguredSlot | undefined;
}

/** The parts that change the cluster, for an operator or on their own. */
export interface ControlPlane {
  readonly operations: Operations & Pick<ClusterOperations, 'stopBy'>;
  readonly invitations: Invitations;
  readonly groups: Groups;
  readonly migrations: Pick<Migrations, 'all' | 'get' | 'begin' | 'cancel'>;
  /** Only set if this node is a manager. */
  readonly healer: Healer | undefined;
  readonly autoRemoval: AutoRemoval;
}

/** Builds the operations, and resumes a migration that a restart interrupted. */
export function buildOperations(ports: OperationsPorts, layers: Layers, options: Options): ControlPlane {
  const runner = new OperationRunner(layers.clock, layers.self.id, layers.cluster);
  const parts = { ...ports, ...layers, ...options, runner };
  const operations = new ClusterOperations(parts);
  const invitations = new Invitations(parts);
  const groups = new ClusterGroups(parts);

  const remove = (id: string) => operations.remove(id, { force: false, isReplaced: true });
  const stop = (why: string) => void operations.drain(why);
  const { provisioner, reached = () => Promise.resolve() } = ports;
  const healer =
    options.slot && new Healer({ ...parts, groups, invitations, provisioner, remove, stepDown: stop }, options.slot);
  const migrations = new Migrations({ ...parts, healer, memory: ports.migrations?.memory, reached, stop });
  migrations.resume(ports.migrations?.remembered);
  const autoRemoval = new AutoRemoval({ ...parts, operations, roots: layers.seeds.roots });
  return { operations, invitations, groups, migrations, healer, autoRemoval };
}
