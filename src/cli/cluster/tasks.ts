import { RepramError } from '../../gossip/basics/error.js';
import type { ClusterMigration, ClusterTask } from '../../node/api-client/answers.js';
import type { ApiClient } from '../../node/api-client/api-client.js';
import { migrationOf } from '../../node/api-client/migration.js';
import { quoted } from '../../node/text.js';
import { MIGRATION } from '../../operations/migration/record.js';
import { askAny, type NodeClients, reach } from '../api-clients.js';
import { type ClientFlags, print } from '../client-options.js';
import { EXIT } from '../errors.js';
import { type CliIo, endOnSignal } from '../io.js';
import { askAgain, type ChangeFlags, conclude, type Followed, follow, followDrain, report } from './following.js';
import { clientsForChange, found, isConfirmed, operatorClients, tell } from './operator-options.js';
import { progressOf, titleOf } from './step-titles.js';
import { jsonLines, type TaskView, textLines } from './task-view.js';

/** `tasks ls`: prints running and finished tasks. */
export async function runTasksLs(io: CliIo, flags: ClientFlags): Promise<number> {
  const tasks = await askAny(operatorClients(io, flags), (client) => client.tasks());
  const rows = tasks.map((task) => {
    const { id, kind, target, state, by, began_at } = task;
    return [id, kind, target, state, by, began_at, progressOf(task)];
  });
  return print(io, flags, { tasks }, ['ID', 'KIND', 'TARGET', 'STATE', 'BY', 'BEGAN', 'STEPS'], rows, 'no tasks found');
}

/** Fetches a task from the first node that responds. */
function findTask(clients: NodeClients, id: string): Promise<ClusterTask> {
  return askAny(clients, async (client) => found(client, `task ${quoted(id)}`, await client.task(id)));
}

/** `tasks show`: prints a task and its steps. */
export async function runTasksShow(io: CliIo, id: string, flags: ClientFlags): Promise<number> {
  const task = await findTask(operatorClients(io, flags), id);
  return printWithSteps(io, flags, task.kind, task);
}

function printWithSteps(
  io: CliIo,
  flags: ClientFlags,
  kind: string,
  shown: ClusterTask | ClusterMigration,
): Promise<number> {
  const { steps, ...facts } = shown;
  return print(io, flags, shown, undefined, [
    ...Object.entries(facts).map(([name, value]) => [name, String(value ?? '-')]),
    ...steps.map(({ name, state, detail }) => [io.stdout.isTty ? titleOf(kind, name) : name, state, detail]),
  ]);
}

/** `tasks watch`: follows one task until it finishes, or all tasks until a signal arrives or stdout is closed. */
export async function runTasksWatch(io: CliIo, id: string | undefined, flags: ClientFlags): Promise<number> {
  const clients = operatorClients(io, flags);
  if (id === undefined) return watchAll(io, clients, flags);
  const task = await findTask(clients, id);
  return conclude(io, await follow(io, clients, task, viewOf(io, flags)));
}

function viewOf({ stdout }: CliIo, { json }: ClientFlags, shown?: (task: ClusterTask) => object): TaskView {
  return json ? jsonLines(stdout, shown) : textLines(stdout);
}

async function watchAll(io: CliIo, clients: NodeClients, flags: ClientFlags): Promise<number> {
  const { signal } = endOnSignal(io);
  const view = viewOf(io, flags);
  const ask = askAgain(io, clients, view, Number.POSITIVE_INFINITY);
  // Don't retry the first request: if it fails, the URL is probably wrong.
  let tasks: readonly ClusterTask[] | undefined = await askAny(clients, (client) => client.tasks());
  // Hide tasks that had already finished, unless they are restarted.
  const former = new Set(tasks.filter(({ state }) => state !== 'running').map((task) => task.id));
  while (!signal.aborted && !io.stdout.isClosed) {
    for (const { id, state } of tasks ?? []) if (state === 'running') former.delete(id);
    const oldestFirst = (tasks ?? []).filter((task) => !former.has(task.id)).reverse();
    for (const task of oldestFirst) await view.show(task);
    if (tasks !== undefined) view.retain(tasks);
    tasks = await ask(signal, (client) => client.tasks());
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
  const header = ['ID', 'SOURCE', 'TARGET', 'STATE', 'PHASE', 'PROGRESS'];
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
  throw new RepramError('BAD_USAGE', `several migrations are running; specify one of ${ids}`);
}

/**
 * Follows a migration until it finishes. The source node shuts down at the end. If that is the node we are polling,
 * `followDrain` handles the lost connection.
 */
async function followToItsEnd(
  io: CliIo,
  clients: NodeClients,
  { id, source }: ClusterMigration,
  view: TaskView,
): Promise<Followed> {
  const task = await findTask(clients, id);
  const asked = await reach(io, clients, (client) => client.status());
  return (asked.answer.node_id === source ? followDrain : follow)(io, asked.clients, task, view);
}

function rowOf({ id, source, target, state, phase, progress }: ClusterMigration): string[] {
  return [id, source, target, state, phase, progress ?? '-'];
}
