import { type Command, InvalidArgumentError } from 'commander';
import { addAccessOptions, addClientOptions, upTo } from '../client-options.js';
import { CliOption, pathOption } from '../help/help.js';
import type { Lazily } from '../io.js';
import { addExactTtl, addName, seconds, waitingMs } from './value-options.js';

const MAX_ATTEMPTS = 1000;
const MAX_COMMANDS = 256;
const MAX_EXIT_CODE = 255;
const MAX_LISTED = 1_000_000;

const load = () => import('./jobs.js');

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

export function addIncrement(program: Command, lazily: Lazily): void {
  const increment = program.command('increment').description('Add to a counter and print its new value');
  increment.argument('<key>', 'Key of the counter');
  increment.option('--by <number>', 'What to add; may be negative (default: 1)', integer);
  increment.option('--limit <number>', 'Change nothing if the counter would pass this number', integer);
  increment.option('--initial-ttl <duration>', 'Time to live of a new counter (default: 1h)', seconds);
  addExactTtl(increment);
  addClientOptions(increment).action(lazily(async () => (await load()).runIncrement));
}

export function addQueue(program: Command, lazily: Lazily): void {
  const queue = program.command('queue').description('Add, follow and cancel tasks in queues').helpCommand(false);
  const command = (name: string, description: string): Command =>
    queue.command(name).description(description).argument('<queue>', 'Name of the queue');

  const add = command('add', 'Add a task and print its id').argument('[task]', 'The task; reads stdin if omitted or -');
  add.addOption(pathOption('-f, --file <file>', 'Read the task from a file'));
  add.option('--lines', 'Add each line of stdin or the file as a task');
  add.option('-t, --ttl <duration>', 'How long the task can be taken (default: the delay plus 1 day)', seconds);
  addExactTtl(add);
  add.option('--delay <duration>', 'How long nobody gets the task', waitingMs);
  add.option('--id <id>', 'Add nothing if the queue still has a task with this id');
  add.option('--max-attempts <count>', 'Set the task aside after this many takes (default: 5)', upTo(MAX_ATTEMPTS));
  add.option('--result-ttl <duration>', 'Keep the outcome this long, for "queue wait"', seconds);
  add.option('--time-limit <duration>', 'End an attempt that takes longer', seconds);
  add.action(
    lazily(async () =>
      add.getOptionValue('lines') ? (await import('./add-lines.js')).runAddLines : (await load()).runAdd,
    ),
  );

  const onTask = (name: string, description: string): Command =>
    command(name, description).argument('<id>', 'Id of the task');
  onTask('get', "Show a task's state, worker, value and last error").action(
    lazily(async () => (await load()).runGetTask),
  );
  const wait = onTask('wait', 'Wait until a task has ended, and print its result');
  wait.option('--for <duration>', 'How long to wait; 0 asks once (default: no limit)', waitingMs);
  wait.action(lazily(async () => (await load()).runWaitForTask));
  onTask('cancel', 'Cancel a task, even if it is running').action(lazily(async () => (await load()).runCancel));
  command('clear', 'Cancel all tasks and print how many there were').action(
    lazily(async () => (await load()).runClear),
  );
  const ls = queue.command('ls').description('List the queues');
  ls.option('-p, --prefix <prefix>', 'List only queues with this prefix');
  ls.action(lazily(async () => (await load()).runQueues));
  command('stats', 'Count the tasks in each state').action(lazily(async () => (await load()).runStats));
  const tasks = command('tasks', 'List the tasks, with their workers and errors');
  const states = ['running', 'waiting', 'delayed', 'set-aside'];
  const state = new CliOption('--state <state>', 'List only tasks in this state').completedWith(states).choices(states);
  // Also accept the spelling that the output has.
  tasks.addOption(state.argParser((text) => oneOf(states, text.replace(/[_ ]/, '-'))));
  tasks.option('--limit <count>', 'List at most this many tasks (default: 100)', upTo(MAX_LISTED));
  tasks.option('--cursor <cursor>', 'Continue an earlier listing');
  tasks.action(lazily(async () => (await load()).runTasks));
  const requeue = onTask('requeue', 'Take a running task from its worker, and put it back');
  requeue.option('--attempt-id <id>', 'End only this attempt, from "queue get" (default: the running attempt)');
  requeue.action(lazily(async () => (await load()).runRequeue));
  command('set-aside', 'List the tasks that were set aside, with their errors').action(
    lazily(async () => (await load()).runSetAside),
  );
  const restore = onTask('restore', 'Put back a task that was set aside');
  restore.option('-t, --ttl <duration>', 'The task can be taken for at least this long (default: 1 day)', seconds);
  addExactTtl(restore);
  restore.action(lazily(async () => (await load()).runRestore));
  for (const each of queue.commands) addClientOptions(each);
}

export function addWork(program: Command, lazily: Lazily): void {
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
  addAccessOptions(work).action(lazily(async () => (await import('./work.js')).runWork));
}
