import { type Command, Option } from 'commander';
import { type ClientFlags, timeoutMs } from './client-options.js';
import type { ChangeFlags } from './following.js';
import type { CliIo } from './io.js';
import type { NextFlags, TokenFlags } from './joining.js';
import type { RemoveFlags } from './nodes.js';
import { addOperatorOptions, unlessRefused } from './operator-options.js';
import type { MoveFlags } from './tasks.js';

/** Runs a command, which is loaded only then. `ifConflict` is what may help where the state of the cluster stands against it. */
type Run = (command: () => Promise<number>, ifConflict?: string) => Promise<void>;

function addChangeOptions(command: Command): Command {
  command.option('-y, --yes', 'Do not ask for confirmation');
  command.option('--no-wait', 'Print the id of the task, and do not follow it');
  return addOperatorOptions(command);
}

function addNodes(program: Command, io: CliIo, run: Run): void {
  const nodes = program.command('nodes').description('List, show and remove nodes of the cluster').helpCommand(false);
  const load = () => import('./nodes.js');
  const ls = nodes.command('ls').description('List all nodes');
  addOperatorOptions(ls).action((flags: ClientFlags) => run(async () => (await load()).runNodesLs(io, flags)));

  const show = nodes.command('show').description('Show what is known of a node').argument('<id>', 'id of the node');
  addOperatorOptions(show).action((id: string, flags: ClientFlags) =>
    run(async () => (await load()).runNodesShow(io, id, flags)),
  );

  const rm = nodes.command('rm').description('Remove a node that is gone for good').argument('<id>', 'id of the node');
  rm.option('-f, --force', 'Also if it may be alive, or its enclave is left without a quorum');
  addChangeOptions(rm).action((id: string, flags: RemoveFlags) =>
    run(async () => (await load()).runNodesRm(io, id, flags), ' (give --force for that)'),
  );
}

function addTasks(program: Command, io: CliIo, run: Run): void {
  const tasks = program.command('tasks').description('Show what the cluster does for operators').helpCommand(false);
  const load = () => import('./tasks.js');
  const ls = tasks.command('ls').description('List all tasks, the latest first');
  addOperatorOptions(ls).action((flags: ClientFlags) => run(async () => (await load()).runTasksLs(io, flags)));

  const show = tasks.command('show').description('Show a task and its steps').argument('<id>', 'id of the task');
  addOperatorOptions(show).action((id: string, flags: ClientFlags) =>
    run(async () => (await load()).runTasksShow(io, id, flags)),
  );

  const watch = tasks.command('watch').description('Follow a task to its end, or all tasks until Ctrl-C');
  watch.argument('[id]', 'id of the task');
  addOperatorOptions(watch).action((id: string | undefined, flags: ClientFlags) =>
    run(async () => (await load()).runTasksWatch(io, id, flags)),
  );
}

function addGroups(program: Command, io: CliIo, run: Run): void {
  const group = program.command('group').description('Show and pause groups that heal').helpCommand(false);
  type Load = (name: string | undefined, flags: ClientFlags) => Promise<number>;
  const add = (name: string, summary: string, command: Load): void => {
    const added = group.command(name).description(summary).argument('[name]', 'name of the group');
    addOperatorOptions(added).action((chosen: string | undefined, flags: ClientFlags) =>
      run(() => command(chosen, flags)),
    );
  };
  const load = () => import('./groups.js');
  add('status', 'Show who holds each place', async (...args) => (await load()).runGroupStatus(io, ...args));
  add('plan', 'Show who would be started next', async (...args) => (await load()).runGroupPlan(io, ...args));
  add('pause', 'Start no managers, for a day at most', async (...args) =>
    (await load()).runGroupOrder(io, 'pause', ...args),
  );
  add('resume', 'Start missing managers again, and forget failures', async (...args) =>
    (await load()).runGroupOrder(io, 'resume', ...args),
  );
}

function addMigrations(program: Command, io: CliIo, run: Run): void {
  const migrate = program.command('migrate').description('Have a node take the place of another').helpCommand(false);
  const load = () => import('./tasks.js');
  const start = migrate.command('start').description('Copy what a node holds to another, which replaces it');
  start.argument('<source>', 'id of the node that is replaced, and stops');
  start.argument('<target>', 'id of the node that takes its place');
  start.option('-n, --dry-run', 'Only say whether it can be');
  addChangeOptions(start).action((source: string, target: string, flags: MoveFlags) =>
    run(async () => (await load()).runMigrateStart(io, source, target, flags)),
  );

  const status = migrate.command('status').description('Show how far migrations have come');
  status.argument('[id]', 'id of the migration');
  addOperatorOptions(status).action((id: string | undefined, flags: ClientFlags) =>
    run(async () => (await load()).runMigrateStatus(io, id, flags)),
  );

  const watch = migrate.command('watch').description('Follow a migration to its end');
  watch.argument('[id]', 'id of the migration; may be left out where one is under way');
  addOperatorOptions(watch).action((id: string | undefined, flags: ClientFlags) =>
    run(async () => (await load()).runMigrateWatch(io, id, flags)),
  );

  const cancel = migrate.command('cancel').description('Give a migration up, before its cutover');
  cancel.argument('<id>', 'id of the migration');
  addOperatorOptions(cancel).action((id: string, flags: ClientFlags) =>
    run(async () => (await load()).runMigrateCancel(io, id, flags)),
  );
}

function addJoining(program: Command, io: CliIo, run: Run): void {
  const load = () => import('./joining.js');
  const token = program.command('join-token').description('Print a token that lets a new node in');
  token.option('-t, --ttl <duration>', 'How long it counts, up to 7 days (default: 1h)');
  token.option('--once', 'It lets in one process only');
  addOperatorOptions(token).action((flags: TokenFlags) => run(async () => (await load()).runJoinToken(io, flags)));

  const join = program.command('join').description('Have a running node that knows no other join by a token');
  join.argument('[file]', 'file that holds the token; - or nothing reads stdin');
  addOperatorOptions(join).action((file: string | undefined, flags: ClientFlags) =>
    run(async () => (await load()).runJoin(io, file, flags)),
  );

  const next = program.command('next').description('Say whether the next node may be stopped for a change');
  next.addOption(new Option('-w, --wait <duration>', 'How long to wait for a yes').argParser(timeoutMs));
  addOperatorOptions(next, 'Nodes to ask, comma-separated: each of them has to agree');
  next.action((flags: NextFlags) => run(async () => (await load()).runNext(io, flags)));

  const begin = program.command('begin').description('Have a waiting node begin a cluster, or its enclave');
  addOperatorOptions(begin).action((flags: ClientFlags) => run(async () => (await load()).runBegin(io, flags)));

  const merge = program.command('merge').description('Merge this cluster into another one');
  merge.argument('<address>', 'host:port of a node in the other cluster');
  merge.option('-y, --yes', 'Do not ask for confirmation');
  addOperatorOptions(merge).action((address: string, flags: ChangeFlags) =>
    run(async () => (await load()).runMerge(io, address, flags)),
  );
}

/** Adds the commands that see and change a cluster. */
export function addOperators(program: Command, io: CliIo, finish: (code: number) => void): void {
  const run: Run = async (command, ifConflict) => finish(await unlessRefused(io, command, ifConflict));
  for (const add of [addNodes, addTasks, addGroups, addMigrations, addJoining]) add(program, io, run);
  const drain = program.command('drain').description('Stop a node in order, from anywhere');
  addChangeOptions(drain).action((flags: ChangeFlags) =>
    run(async () => (await import('./nodes.js')).runDrain(io, flags)),
  );
}
