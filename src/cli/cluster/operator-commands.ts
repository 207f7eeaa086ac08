import { type Command, InvalidArgumentError, Option } from 'commander';
import { parseDuration } from '../../contract/http-api.js';
import { addClientOptions, MAX_TIMEOUT_MS } from '../client-options.js';
import type { Lazily, Run } from '../io.js';
import { FORCE_HINT, unlessRefused } from './operator-options.js';

/** `ifConflict` is a hint appended to the error if the node responds with 409. */
type OperatorAction = (load: () => Promise<Run>, ifConflict?: string) => ReturnType<Lazily>;

function waitMs(text: string): number {
  const ms = parseDuration(text);
  if (ms !== undefined && ms <= MAX_TIMEOUT_MS) return ms;
  throw new InvalidArgumentError('Expected 0 or a duration up to 1h, such as 500ms, 2s or 10m.');
}

const ONE_NODE = 'URL of the node to act on; only the first in a list';

function addChangeOptions(command: Command, summary?: string): Command {
  command.option('-y, --yes', 'Skip the confirmation prompt');
  command.option('--no-wait', 'Print the operation ID and exit without waiting');
  return addClientOptions(command, summary);
}

function addNodes(program: Command, run: OperatorAction): void {
  const nodes = program.command('nodes').description('List, inspect and remove nodes').helpCommand(false);
  const load = () => import('./nodes.js');
  const ls = nodes.command('ls').description('List all nodes');
  addClientOptions(ls).action(run(async () => (await load()).runNodesLs));

  const show = nodes.command('show').description('Show the details of a node').argument('<id>', 'Node ID');
  addClientOptions(show).action(run(async () => (await load()).runNodesShow));

  const rm = nodes.command('rm').description('Remove a dead node from the cluster').argument('[id]', 'Node ID');
  rm.option('--dead', 'Remove all dead nodes and stopped voters');
  rm.option('-f, --force', 'Remove even if the node may be alive or quorum would be lost');
  addChangeOptions(rm).action(run(async () => (await load()).runNodesRm, FORCE_HINT));
}

function addOperations(program: Command, run: OperatorAction): void {
  const operations = program
    .command('operations')
    .alias('tasks')
    .description('List and follow cluster operations')
    .helpCommand(false);
  const load = () => import('./operations.js');
  const ls = operations.command('ls').description('List all operations, newest first');
  addClientOptions(ls).action(run(async () => (await load()).runOperationsLs));

  const show = operations
    .command('show')
    .description('Show an operation and its steps')
    .argument('<id>', 'Operation ID');
  addClientOptions(show).action(run(async () => (await load()).runOperationsShow));

  const watch = operations.command('watch').description('Follow one operation until it finishes, or all until Ctrl-C');
  watch.argument('[id]', 'Operation ID');
  addClientOptions(watch).action(run(async () => (await load()).runOperationsWatch));
}

function addGroups(program: Command, run: OperatorAction): void {
  const group = program
    .command('group')
    .description('Inspect and pause self-healing manager groups')
    .helpCommand(false);
  const add = (name: string, summary: string): Command =>
    addClientOptions(group.command(name).description(summary).argument('[name]', 'Group name'));
  const load = () => import('./groups.js');
  add('status', 'Show which node fills each slot').action(run(async () => (await load()).runGroupStatus));
  add('plan', 'Show which managers would be started next').action(run(async () => (await load()).runGroupPlan));
  add('pause', 'Pause healing for up to a day').action(run(async () => (await load()).runGroupOrder));
  add('resume', 'Resume healing and reset past failures').action(run(async () => (await load()).runGroupOrder));
}

function addMigrations(program: Command, run: OperatorAction): void {
  const migrate = program.command('migrate').description('Replace a node with another node').helpCommand(false);
  const load = () => import('./operations.js');
  const start = migrate.command('start').description("Copy a node's data to its replacement");
  start.argument('<source>', 'ID of the node to replace and stop');
  start.argument('<target>', 'ID of the replacement node');
  start.option('-n, --dry-run', 'Only check whether the migration is possible');
  addChangeOptions(start).action(run(async () => (await load()).runMigrateStart));

  const status = migrate.command('status').description('Show the progress of migrations');
  status.argument('[id]', 'Migration ID');
  addClientOptions(status).action(run(async () => (await load()).runMigrateStatus));

  const watch = migrate.command('watch').description('Follow a migration until it finishes');
  watch.argument('[id]', 'Migration ID (optional if only one is running)');
  addClientOptions(watch).action(run(async () => (await load()).runMigrateWatch));

  const cancel = migrate.command('cancel').description('Cancel a migration before its cutover');
  cancel.argument('<id>', 'Migration ID');
  addClientOptions(cancel).action(run(async () => (await load()).runMigrateCancel));
}

function addJoining(program: Command, run: OperatorAction): void {
  const load = () => import('./joining.js');
  const token = program.command('join-token').description('Create a token that lets a new node join');
  token.option('-t, --ttl <duration>', 'How long the token is valid, up to 7 days (default: 1h)');
  token.option('--once', 'Allow only one process to join with the token');
  addClientOptions(token).action(run(async () => (await load()).runJoinToken));

  const join = program.command('join').description('Join a running standalone node to a cluster');
  join.argument('[file]', 'File containing the join token; reads stdin if omitted or -');
  addClientOptions(join, ONE_NODE).action(run(async () => (await load()).runJoin));

  const next = program.command('next').description('Check whether it is safe to stop the next node');
  next.addOption(new Option('-w, --wait <duration>', 'How long to wait until it is safe').argParser(waitMs));
  addClientOptions(next, 'Comma-separated node URLs; all nodes must agree');
  next.action(run(async () => (await load()).runNext));

  const begin = program
    .command('begin')
    .description('Stop waiting for missing nodes or old locks; unsafe if either still exists');
  addClientOptions(begin, ONE_NODE).action(run(async () => (await load()).runBegin));

  const merge = program.command('merge').description('Merge this cluster into another one');
  merge.argument('<address>', 'host:port of a node in the other cluster');
  merge.option('-y, --yes', 'Skip the confirmation prompt');
  addClientOptions(merge, ONE_NODE).action(run(async () => (await load()).runMerge));
}

/** Adds the commands for inspecting and administering a cluster. */
export function addOperators(program: Command, lazily: Lazily): void {
  const run: OperatorAction = (load, ifConflict) =>
    lazily(async () => {
      const command = await load();
      return (...args) => unlessRefused(() => command(...args), ifConflict);
    });
  for (const add of [addNodes, addOperations, addGroups, addMigrations, addJoining]) add(program, run);
  const drain = program.command('drain').description('Stop a node gracefully');
  addChangeOptions(drain, ONE_NODE).action(run(async () => (await import('./nodes.js')).runDrain));
}
