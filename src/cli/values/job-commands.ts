import { type Command, InvalidArgumentError } from 'commander';
import type { ClientFlags } from '../client-options.js';
import { addAccessOptions, addClientOptions, upTo } from '../client-options.js';
import { CliOption } from '../help/help.js';
import type { CliIo, Finish } from '../io.js';
import type { AddFlags, IncrementFlags, ListFlags, RequeueFlags, RestoreFlags, TasksFlags, WaitFlags } from './jobs.js';
import { ANY_NODE, addExactTtl, addName, seconds, waitingMs } from './value-options.js';
import type { WorkFlags } from './work.js';

const MAX_ATTEMPTS = 1000;
const MAX_COMMANDS = 256;
const MAX_EXIT_CODE = 255;
const MAX_LISTED = 1_000_000;

function oneOf(choices: readonly string[], text: string): string {
  if (choices.includes(text)) return text;
  throw new InvalidArgumentError(`Allowed choices are ${choices.join(', ')}.`);
}

function integer(text: string): number {
  if (/^-?\d+$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  throw new InvalidArgumentError(`Expected a whole number within ±${Number.MAX_SAFE_INTEGER}.`);
}

function exitCodes(text: string, previous: readonly number[] = []): readonly number[] {
  return [...previous, ...text.split(',').map((code) => upTo(MAX_EXIT_CODE)(code))];
}

export function addIncrement(program: Command, io: CliIo, finish: Finish): void {
  const increment = program.command('increment').description('Add to a counter and print its new value');
  increment.argument('<key>', 'Key of the counter');
  increment.option('--by <number>', 'What to add; may be negative (default: 1)', integer);
  increment.option('--limit <number>', 'Change nothing if the counter would pass this number', integer);
  increment.option('--initial-ttl <duration>', 'Time to live of a new counter (default: 1h)', seconds);
  addExactTtl(increment);
  increment.action(async (key: string, flags: IncrementFlags) =>
    finish(await (await import('./jobs.js')).runIncrement(io, key, flags)),
  );
  addClientOptions(increment, ANY_NODE);
}

export function addQueue(program: Command, io: CliIo, finish: Finish): void {
  const queue = program.command('queue').description('Add, follow and cancel tasks in queues').helpCommand(false);
  const command = (name: string, description: string): Command =>
    queue.command(name).description(description).argument('<queue>', 'Name of the queue');

  const add = command('add', 'Add a task and print its id').argument('[task]', 'The task; reads stdin if omitted or -');
  add.addOption(new CliOption('-f, --file <file>', 'Read the task from a file').completedWith('file'));
  add.option('--lines', 'Add each line of stdin or the file as a task');
  add.option('-t, --ttl <duration>', 'How long the task can be taken (default: the delay plus 1 day)', seconds);
  addExactTtl(add);
  add.option('--delay <duration>', 'How long nobody gets the task', waitingMs);
  add.option('--id <id>', 'Add nothing if the queue still has a task with this id');
  add.option('--max-attempts <count>', 'Set the task aside after this many takes (default: 5)', upTo(MAX_ATTEMPTS));
  add.option('--result-ttl <duration>', 'Keep the outcome this long, for "queue wait"', seconds);
  add.option('--time-limit <duration>', 'End an attempt that takes longer', seconds);
  add.action(async (name: string, task: string | undefined, flags: AddFlags) => {
    const run = flags.lines ? (await import('./add-lines.js')).runAddLines : (await import('./jobs.js')).runAdd;
    finish(await run(io, name, task, flags));
  });

  const onTask = (name: string, description: string): Command =>
    command(name, description).argument('<id>', 'Id of the task');
  onTask('get', "Show a task's state, worker, value and last error").action(
    async (name: string, id: string, flags: ClientFlags) =>
      finish(await (await import('./jobs.js')).runGetTask(io, name, id, flags)),
  );
  const wait = onTask('wait', 'Wait until a task has ended, and print its result');
  wait.option('--for <duration>', 'How long to wait; 0 asks once (default: no limit)', waitingMs);
  wait.action(async (name: string, id: string, flags: WaitFlags) =>
    finish(await (await import('./jobs.js')).runWaitForTask(io, name, id, flags)),
  );
  onTask('cancel', 'Cancel a task, even if it is running').action(
    async (name: string, id: string, flags: ClientFlags) =>
      finish(await (await import('./jobs.js')).runCancel(io, name, id, flags)),
  );
  command('clear', 'Cancel all tasks and print how many there were').action(async (name: string, flags: ClientFlags) =>
    finish(await (await import('./jobs.js')).runClear(io, name, flags)),
  );
  const ls = queue.command('ls').description('List the queues');
  ls.option('-p, --prefix <prefix>', 'List only queues with this prefix');
  ls.action(async (flags: ListFlags) => finish(await (await import('./jobs.js')).runQueues(io, flags)));
  command('stats', 'Count the tasks in each state').action(async (name: string, flags: ClientFlags) =>
    finish(await (await import('./jobs.js')).runStats(io, name, flags)),
  );
  const tasks = command('tasks', 'List the tasks, with their workers and errors');
  const states = ['running', 'waiting', 'delayed', 'set-aside'];
  const state = new CliOption('--state <state>', 'List only tasks in this state').completedWith(states).choices(states);
  // Also accept the spelling that the output has.
  tasks.addOption(state.argParser((text) => oneOf(states, text.replace(/[_ ]/, '-'))));
  tasks.option('--limit <count>', 'List at most this many tasks (default: 100)', upTo(MAX_LISTED));
  tasks.option('--cursor <cursor>', 'Continue an earlier listing');
  tasks.action(async (name: string, flags: TasksFlags) =>
    finish(await (await import('./jobs.js')).runTasks(io, name, flags)),
  );
  const requeue = onTask('requeue', 'Take a running task from its worker, and put it back');
  requeue.option('--attempt-id <id>', 'End only this attempt, from "queue get" (default: the running attempt)');
  requeue.action(async (name: string, id: string, flags: RequeueFlags) =>
    finish(await (await import('./jobs.js')).runRequeue(io, name, id, flags)),
  );
  command('set-aside', 'List the tasks that were set aside, with their errors').action(
    async (name: string, flags: ClientFlags) => finish(await (await import('./jobs.js')).runSetAside(io, name, flags)),
  );
  const restore = onTask('restore', 'Put back a task that was set aside');
  restore.option('-t, --ttl <duration>', 'The task can be taken for at least this long (default: 1 day)', seconds);
  addExactTtl(restore);
  restore.action(async (name: string, id: string, flags: RestoreFlags) =>
    finish(await (await import('./jobs.js')).runRestore(io, name, id, flags)),
  );
  for (const each of queue.commands) addClientOptions(each, ANY_NODE);
}

export function addWork(program: Command, io: CliIo, finish: Finish): void {
  const work = program.command('work').description('Run a command for each task of a queue');
  work.argument('<queue>', 'Name of the queue').argument('<command...>', 'Command and arguments, after --');
  work.option('-c, --concurrency <count>', 'How many commands run at once (default: 1)', upTo(MAX_COMMANDS));
  work.option('--lease <duration>', 'How long a task stays taken if this machine dies (default: 30s)', seconds);
  addExactTtl(work);
  work.option('--retry-delay <duration>', 'Delay after a failure (default: 1s, doubling up to 1m)', waitingMs);
  work.option('--set-aside-on <codes>', 'Exit codes that set the task aside at once (comma-separated)', exitCodes);
  work.option('--postpone-on <codes>', 'Exit codes that postpone the task without using an attempt', exitCodes);
  work.option('--postpone-delay <duration>', 'How long a task is postponed (default: 10s)', waitingMs);
  addName(work, 'worker');
  work.action(async (name: string, command: readonly string[], flags: WorkFlags) =>
    finish(await (await import('./work.js')).runWork(io, name, command, flags)),
  );
  addAccessOptions(work, ANY_NODE);
}
