import type { ClusterMigration, ClusterOperation } from '../../api/client/answers.js';
import type { ApiClient } from '../../api/client/api-client.js';
import { migrationOf } from '../../api/client/migration.js';
import { MIGRATION } from '../../operations/migration/record.js';
import { quoted } from '../../runtime/text.js';
import { askAny, type NodeClients, reach } from '../api-clients.js';
import { type ClientFlags, print } from '../client-options.js';
import { EXIT, usageError } from '../errors.js';
import { type CliIo, endOnSignal } from '../io.js';
import type { TableHeader } from '../table.js';
import { agoText } from './durations.js';
import { askAgain, type ChangeFlags, conclude, type Followed, follow, followDrain, report } from './following.js';
import { jsonLines, type OperationView, textLines } from './operation-view.js';
import { clientsForChange, found, isConfirmed, operatorClients, tell } from './operator-options.js';
import { progressOf, titleOf } from './step-titles.js';

const OPERATION_COLUMNS: TableHeader = [
  'ID',
  'KIND',
  'TARGET',
  'STATE',
  { name: 'BY', rank: 3 },
  { name: 'BEGAN', rank: 1 },
  { name: 'STEPS', rank: 2, wraps: true },
];

/** `operations ls`: prints running and finished operations. */
export async function runOperationsLs(io: CliIo, flags: ClientFlags): Promise<number> {
  const operations = await askAny(operatorClients(io, flags), (client) => client.operations());
  const rows = operations.map((operation) => {
    const { id, kind, target, state, by, began_at } = operation;
    const began = io.stdout.isTty ? agoText(Date.now() - Date.parse(began_at)) : began_at;
    return [id, kind, target, state, by, began, progressOf(operation)];
  });
  return print(io, flags, { tasks: operations }, OPERATION_COLUMNS, rows, 'no operations found');
}

/** Fetches an operation from the first node that responds. */
function findOperation(clients: NodeClients, id: string): Promise<ClusterOperation> {
  return askAny(clients, async (client) => found(client, `operation ${quoted(id)}`, await client.operation(id)));
}

/** `operations show`: prints an operation and its steps. */
export async function runOperationsShow(io: CliIo, id: string, flags: ClientFlags): Promise<number> {
  const operation = await findOperation(operatorClients(io, flags), id);
  return printWithSteps(io, flags, operation.kind, operation);
}

function printWithSteps(
  io: CliIo,
  flags: ClientFlags,
  kind: string,
  shown: ClusterOperation | ClusterMigration,
): Promise<number> {
  const { steps, ...facts } = shown;
  return print(io, flags, shown, undefined, [
    ...Object.entries(facts).map(([name, value]) => [name, String(value ?? '-')]),
    ...(io.stdout.isTty && steps.length > 0 ? [[]] : []),
    ...steps.map(({ name, state, detail }) =>
      io.stdout.isTty ? [state, `${titleOf(kind, name)}${detail && `: ${detail}`}`] : [name, state, detail],
    ),
  ]);
}

/**
 * `operations watch`: follows one operation until it finishes, or all operations until a signal arrives or stdout is
 * closed.
 */
export async function runOperationsWatch(io: CliIo, id: string | undefined, flags: ClientFlags): Promise<number> {
  const clients = operatorClients(io, flags);
  if (id === undefined) return watchAll(io, clients, flags);
  const operation = await findOperation(clients, id);
  return conclude(io, await follow(io, clients, operation, viewOf(io, flags)));
}

function viewOf(
  { stdout }: CliIo,
  { json }: ClientFlags,
  shown?: (operation: ClusterOperation) => object,
): OperationView {
  return json ? jsonLines(stdout, shown) : textLines(stdout);
}

async function watchAll(io: CliIo, clients: NodeClients, flags: ClientFlags): Promise<number> {
  const { signal } = endOnSignal(io);
  const view = viewOf(io, flags);
  const ask = askAgain(io, clients, view, Number.POSITIVE_INFINITY);
  // Don't retry the first request: if it fails, the URL is probably wrong.
  let operations: readonly ClusterOperation[] | undefined = await askAny(clients, (client) => client.operations());
  // Hide operations that had already finished, unless they are restarted.
  const former = new Set(operations.filter(({ state }) => state !== 'running').map((operation) => operation.id));
  while (!signal.aborted && !io.stdout.isClosed) {
    for (const { id, state } of operations ?? []) if (state === 'running') former.delete(id);
    const oldestFirst = (operations ?? []).filter((operation) => !former.has(operation.id)).reverse();
    for (const operation of oldestFirst) await view.show(operation);
    if (operations !== undefined) view.retain(operations);
    operations = await ask(signal, (client) => client.operations());
  }
  await view.break();
  return EXIT.ok;
}

export interface MigrationFlags extends ChangeFlags {
  readonly dryRun?: true;
}

/** `migrate start`: replaces a node with another node and waits for the migration to finish. */
export async function runMigrateStart(
  io: CliIo,
  source: string,
  target: string,
  flags: MigrationFlags,
): Promise<number> {
  const clients = await clientsForChange(io, flags);
  const [client] = clients;
  if (flags.dryRun) {
    await client.migrate({ source, target, dryRun: true });
    const text = `${quoted(target)} can replace ${quoted(source)}`;
    return tell(io, flags, { status: 'possible', source, target }, text);
  }
  const question = async (): Promise<string> => `Stop ${quoted(source)} and replace it with ${quoted(target)}?`;
  if (!(await isConfirmed(io, flags, question))) return EXIT.failure;
  const migration = (await client.migrate({ source, target })) as ClusterMigration;
  return report(io, migration, flags, (view) => followToItsEnd(io, clients, migration, view), migrationOf);
}

/** `migrate status`: prints the progress of one migration or all migrations. */
export async function runMigrateStatus(io: CliIo, id: string | undefined, flags: ClientFlags): Promise<number> {
  const clients = operatorClients(io, flags);
  if (id !== undefined)
    return printWithSteps(io, flags, MIGRATION, await askAny(clients, (client) => known(client, id)));
  const migrations = await askAny(clients, (client) => client.migrations());
  const header = ['ID', 'SOURCE', 'TARGET', 'STATE', 'PHASE', { name: 'PROGRESS', usual: [], wraps: true }];
  return print(io, flags, { migrations }, header, migrations.map(rowOf), 'no migrations found');
}

/** `migrate watch`: follows a migration until it finishes. Without an id, follows the only running migration. */
export async function runMigrateWatch(io: CliIo, id: string | undefined, flags: ClientFlags): Promise<number> {
  const clients = operatorClients(io, flags);
  const migration = await askAny(clients, (client) => (id === undefined ? underWay(client) : known(client, id)));
  return conclude(io, await followToItsEnd(io, clients, migration, viewOf(io, flags, migrationOf)));
}

/** `migrate cancel`: cancels a migration before its cutover. */
export async function runMigrateCancel(io: CliIo, id: string, flags: ClientFlags): Promise<number> {
  const [client] = await clientsForChange(io, flags);
  const migration = await client.cancelMigration(id);
  return tell(io, flags, migration, `cancelled ${quoted(id)}; ${quoted(migration.source)} stays in the cluster`);
}

async function known(client: ApiClient, id: string): Promise<ClusterMigration> {
  return found(client, `migration ${quoted(id)}`, await client.migration(id));
}

async function underWay(client: ApiClient): Promise<ClusterMigration> {
  const running = (await client.migrations()).filter(({ state }) => state === 'running');
  if (running.length < 2) return found(client, 'running migration', running[0]);
  const ids = running.map(({ id }) => quoted(id)).join(', ');
  throw usageError(`several migrations are running; specify one of ${ids}`);
}

/**
 * Follows a migration until it finishes. The source node shuts down at the end. If that is the node we are polling,
 * `followDrain` handles the lost connection.
 */
async function followToItsEnd(
  io: CliIo,
  clients: NodeClients,
  { id, source }: ClusterMigration,
  view: OperationView,
): Promise<Followed> {
  const operation = await findOperation(clients, id);
  const asked = await reach(io, clients, (client) => client.status());
  return (asked.answer.node_id === source ? followDrain : follow)(io, asked.clients, operation, view);
}

function rowOf({ id, source, target, state, phase, progress }: ClusterMigration): string[] {
  return [id, source, target, state, phase, progress ?? '-'];
}
