import { type Command, InvalidArgumentError, Option } from 'commander';
import { parseDuration } from '../../client/http-api.js';
import { type ClientFlags, MAX_TIMEOUT_MS } from '../client-options.js';
import type { CliIo } from '../io.js';
import type { ChangeFlags } from './following.js';
import type { NextFlags, TokenFlags } from './joining.js';
import type { RemoveFlags } from './nodes.js';
import type { MigrationFlags } from './operations.js';
import { addOperatorOptions, FORCE_HINT, unlessRefused } from './operator-options.js';

/** Runs a lazily loaded command. `ifConflict` is a hint appended to the error if the node responds with 409. */
type CommandRunner = (command: () => Promise<number>, ifConflict?: string) => Promise<void>;

function waitMs(text: string): number {
  const ms = parseDuration(text);
  if (ms !== undefined && ms <= MAX_TIMEOUT_MS) return ms;
  throw new InvalidArgumentError('Expected 0 or a duration up to 1h, such as 500ms, 2s or 10m.');
}

const ONE_NODE = 'URL of the node to act on; only the first in a list';

function addChangeOptions(command: Command, summary?: string): Command {
  command.option('-y, --yes', 'Skip the confirmation prompt');
  command.option('--no-wait', 'Print the operation ID and exit without waiting');
  return addOperatorOptions(command, summary);
}

function addNodes(program: Command, io: CliIo, run: CommandRunner): void {
  const nodes = program.command('nodes').description('List, inspect and remove nodes').helpCommand(false);
  const load = () => import('./nodes.js');
  const ls = nodes.command('ls').description('List all nodes');
  addOperatorOptions(ls).action((flags: ClientFlags) => run(async () => (await load()).runNodesLs(io, flags)));

  const show = nodes.command('show').description('Show the details of a node').argument('<id>', 'Node ID');
  addOperatorOptions(show).action((id: string, flags: ClientFlags) =>
    run(async () => (await load()).runNodesShow(io, id, flags)),
  );

  const rm = nodes.command('rm').description('Remove a dead node from the cluster').argument('[id]', 'Node ID');
  rm.option('--dead', 'Remove all dead nodes and stopped voters');
  rm.option('-f, --force', 'Remove even if the node may be alive or quorum would be lost');
  addChangeOptions(rm).action((id: string | undefined, flags: RemoveFlags) =>
    run(async () => (await load()).runNodesRm(io, id, flags), FORCE_HINT),
  );
}

function addOperations(program: Command, io: CliIo, run: CommandRunner): void {
  const operations = program
    .command('operations')
    .alias('tasks')
    .description('List and follow cluster operations')
    .helpCommand(false);
  const load = () => import('./operations.js');
  const ls = operations.command('ls').description('List all operations, newest first');
  addOperatorOptions(ls).action((flags: ClientFlags) => run(async () => (await load()).runOperationsLs(io, flags)));

  const show = operations
    .command('show')
    .description('Show an operation and its steps')
    .argument('<id>', 'Operation ID');
  addOperatorOptions(show).action((id: string, flags: ClientFlags) =>
    run(async () => (await load()).runOperationsShow(io, id, flags)),
  );

  const watch = operations.command('watch').description('Follow one operation until it finishes, or all until Ctrl-C');
  watch.argument('[id]', 'Operation ID');
  addOperatorOptions(watch).action((id: string | undefined, flags: ClientFlags) =>
    run(async () => (await load()).runOperationsWatch(io, id, flags)),
  );
}

function addGroups(program: Command, io: CliIo, run: CommandRunner): void {
  const group = program
    .command('group')
    .description('Inspect and pause self-healing manager groups')
    .helpCommand(false);
  type Load = (name: string | undefined, flags: ClientFlags) => Promise<number>;
  const add = (name: string, summary: string, command: Load): void => {
    const added = group.command(name).description(summary).argument('[name]', 'Group name');
    addOperatorOptions(added).action((chosen: string | undefined, flags: ClientFlags) =>
      run(() => command(chosen, flags)),
    );
  };
  const load = () => import('./groups.js');
  add('status', 'Show which node fills each slot', async (...args) => (await load()).runGroupStatus(io, ...args));
  add('plan', 'Show which managers would be started next', async (...args) => (await load()).runGroupPlan(io, ...args));
  add('pause', 'Pause healing for up to a day', async (...args) => (await load()).runGroupOrder(io, 'pause', ...args));
  add('resume', 'Resume healing and reset past failures', async (...args) =>
    (await load()).runGroupOrder(io, 'resume', ...args),
  );
}

function addMigrations(program: Command, io: CliIo, run: CommandRunner): void {
  const migrate = program.command('migrate').description('Replace a node with another node').helpCommand(false);
  const load = () => import('./operations.js');
  const start = migrate.command('start').description("Copy a node's data to its replacement");
  start.argument('<source>', 'ID of the node to replace and stop');
  start.argument('<target>', 'ID of the replacement node');
  start.option('-n, --dry-run', 'Only check whether the migration is possible');
  addChangeOptions(start).action((source: string, target: string, flags: MigrationFlags) =>
    run(async () => (await load()).runMigrateStart(io, source, target, flags)),
  );

  const status = migrate.command('status').description('Show the progress of migrations');
  status.argument('[id]', 'Migration ID');
  addOperatorOptions(status).action((id: string | undefined, flags: ClientFlags) =>
    run(async () => (await load()).runMigrateStatus(io, id, flags)),
  );

  const watch = migrate.command('watch').description('Follow a migration until it finishes');
  watch.argument('[id]', 'Migration ID (optional if only one is running)');
  addOperatorOptions(watch).action((id: string | undefined, flags: ClientFlags) =>
    run(async () => (await load()).runMigrateWatch(io, id, flags)),
  );

  const cancel = migrate.command('cancel').description('Cancel a migration before its cutover');
  cancel.argument('<id>', 'Migration ID');
  addOperatorOptions(cancel).action((id: string, flags: ClientFlags) =>
    run(async () => (await load()).runMigrateCancel(io, id, flags)),
  );
}

function addJoining(program: Command, io: CliIo, run: CommandRunner): void {
  const load = () => import('./joining.js');
  const token = program.command('join-token').description('Create a token that lets a new node join');
  token.option('-t, --ttl <duration>', 'How long the token is valid, up to 7 days (default: 1h)');
  token.option('--once', 'Allow only one process to join with the token');
  addOperatorOptions(token).action((flags: TokenFlags) => run(async () => (await load()).runJoinToken(io, flags)));

  const join = program.command('join').description('Join a running standalone node to a cluster');
  join.argument('[file]', 'File containing the join token; reads stdin if omitted or -');
  addOperatorOptions(join, ONE_NODE).action((file: string | undefined, flags: ClientFlags) =>
    run(async () => (await load()).runJoin(io, file, flags)),
  );

  const next = program.command('next').description('Check whether it is safe to stop the next node');
  next.addOption(new Option('-w, --wait <duration>', 'How long to wait until it is safe').argParser(waitMs));
  addOperatorOptions(next, 'Comma-separated node URLs; all nodes must agree');
  next.action((flags: NextFlags) => run(async () => (await load()).runNext(io, flags)));

  const begin = program
    .command('begin')
    .description('Stop waiting for missing nodes or old claims; unsafe if either still exists');
  addOperatorOptions(begin, ONE_NODE).action((flags: ClientFlags) =>
    run(async () => (await load()).runBegin(io, flags)),
  );

  const merge = program.command('merge').description('Merge this cluster into another one');
  merge.argument('<address>', 'host:port of a node in the other cluster');
  merge.option('-y, --yes', 'Skip the confirmation prompt');
  addOperatorOptions(merge, ONE_NODE).action((address: string, flags: ChangeFlags) =>
    run(async () => (await load()).runMerge(io, address, flags)),
  );
}

/** Adds the commands for inspecting and administering a cluster. */
export function addOperators(program: Command, io: CliIo, finish: (code: number) => void): void {
  const run: CommandRunner = async (command, ifConflict) => finish(await unlessRefused(command, ifConflict));
  for (const add of [addNodes, addOperations, addGroups, addMigrations, addJoining]) add(program, io, run);
  const drain = program.command('drain').description('Stop a node gracefully');
  addChangeOptions(drain, ONE_NODE).action((flags: ChangeFlags) =>
    run(async () => (await import('./nodes.js')).runDrain(io, flags)),
  );
}
