import { NO_BYTES } from '../../basics/entry.js';
import type { RepramError } from '../../basics/error.js';
import { printable } from '../../basics/text.js';
import { readableBytes } from '../../client/entry.js';
import { hasCode, secretNeeded } from '../../client/errors.js';
import { pagesOf } from '../../client/pages.js';
import type {
  Added,
  AddManyOptions,
  Entry,
  ListedTask,
  QueueStats,
  SetAsideTask,
  TaskProgress,
  TaskStatus,
} from '../../client/types.js';
import { isEncrypted } from '../../contract/http-api.js';
import { quoted } from '../../runtime/text.js';
import { type ClientFlags, print, printResult } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT, notFound } from '../errors.js';
import { advise, type CliIo, renderTable, say } from '../io.js';
import { abridged } from '../text-width.js';
import { readValue, sayLifetime } from './data-commands.js';

/** How much of a task a table shows. */
const PREVIEW_COLUMNS = 60;
/** The most tasks that a node lists at once. */
const PAGE = 100;
const NEWLINE = 0x0a;

export interface IncrementFlags extends ClientFlags {
  readonly by?: number;
  readonly limit?: number;
  /** In seconds. */
  readonly initialTtl?: number;
}

/** `increment`: prints the counter after the call, and fails at the limit. */
export async function runIncrement(io: CliIo, key: string, flags: IncrementFlags): Promise<number> {
  const { by, limit, initialTtl } = flags;
  const client = await clusterClient(io, flags);
  const { counted, value, expiresIn, adjustedTtl } = await client.increment(key, { by, limit, initialTtl });
  await sayLifetime(io, initialTtl, adjustedTtl);
  await printResult(io, flags, { key, counted, value, expires_in: expiresIn }, `${value}\n`);
  if (counted) return EXIT.ok;
  const expiry = expiresIn > 0 ? `; it expires in ${expiresIn} s` : '';
  await advise(io, `nothing was changed, because ${quoted(key)} would pass the limit of ${limit}${expiry}`);
  return EXIT.failure;
}

export interface AddFlags extends ClientFlags {
  readonly file?: string;
  readonly lines?: true;
  /** In seconds. */
  readonly ttl?: number;
  /** In milliseconds. */
  readonly delay?: number;
  readonly id?: string;
  readonly maxAttempts?: number;
  /** In seconds. */
  readonly resultTtl?: number;
  /** In seconds. */
  readonly timeLimit?: number;
}

/** `queue add`: prints the task's id. An id that is still queued is no failure, so scripts can repeat the command. */
export async function runAdd(io: CliIo, name: string, task: string | undefined, flags: AddFlags): Promise<number> {
  const queue = (await clusterClient(io, flags)).queue(name);
  const result = await queue.add(await readValue(io, task, flags), { ...taskOptions(flags), id: flags.id });
  if (result.added) await sayLifetimes(io, flags, result);
  else await advise(io, `nothing was added, because the queue still has the task ${quoted(result.id)}`);
  return printResult(io, flags, addedJson(result), `${result.id}\n`);
}

export function taskOptions({ ttl, delay = 0, maxAttempts, resultTtl, timeLimit }: AddFlags): AddManyOptions {
  return { ttl, delay: delay / 1000, maxAttempts, resultTtl, timeLimit };
}

export function addedJson({ resultTtl, timeLimit, ...result }: Added): object {
  return { ...result, result_ttl: resultTtl, time_limit: timeLimit };
}

/** Warns of each duration that the node has changed. */
export async function sayLifetimes(io: CliIo, asked: AddFlags, given: Added): Promise<void> {
  await sayLifetime(io, asked.ttl, given.ttl);
  await sayLifetime(io, asked.resultTtl, given.resultTtl, 'result TTL');
  await sayLifetime(io, asked.timeLimit, given.timeLimit, 'time limit');
}

/** `queue stats`: prints the counts under the names that the HTTP API uses. */
export async function runStats(io: CliIo, name: string, flags: ClientFlags): Promise<number> {
  const stats = statsOf(await (await clusterClient(io, flags)).queue(name).stats());
  const rows = Object.entries(stats).map(([field, value]) => [field, String(value ?? '-')]);
  return printResult(io, flags, stats, renderTable(io.stdout, undefined, rows));
}

function statsOf({ setAside, oldestAge, expired, ...counts }: QueueStats): object {
  return { ...counts, set_aside: setAside, oldest_age: oldestAge ?? null, expired };
}

function dataOf(task: Pick<Entry, 'bytes'>, encoding: 'utf8' | 'base64'): string | undefined {
  const bytes = readableBytes(task);
  return bytes && Buffer.from(bytes).toString(encoding);
}

function previewOf(task: Pick<Entry, 'bytes'>): string {
  return abridged(dataOf(task, 'utf8') ?? '(cannot decrypt)', PREVIEW_COLUMNS);
}

function errorLine({ error = '-' }: Pick<TaskStatus, 'error'>): string {
  return error.replace(/\s+/g, ' ');
}

function rowOf(task: SetAsideTask): readonly string[] {
  return [task.id, String(task.attempts), `${task.age}s`, `${task.expiresIn}s`, previewOf(task), errorLine(task)];
}

function jsonOf(task: SetAsideTask): object {
  const { id, attempts, age, expiresIn } = task;
  return { id, attempts, age, expires_in: expiresIn, data: dataOf(task, 'base64') ?? null, error: task.error ?? null };
}

/** `queue set-aside`: lists the tasks. With `--json`, each has its whole data as base64, like `get --json`. */
export async function runSetAside(io: CliIo, name: string, flags: ClientFlags): Promise<number> {
  const tasks = await (await clusterClient(io, flags)).queue(name).listSetAside();
  const header = ['ID', 'ATTEMPTS', 'AGE', 'EXPIRES IN', { name: 'TASK', wraps: true }, { name: 'ERROR', wraps: true }];
  const table = tasks.length === 0 ? '' : renderTable(io.stdout, header, tasks.map(rowOf));
  return printResult(io, flags, { tasks: tasks.map(jsonOf) }, table);
}

export interface TasksFlags extends ClientFlags {
  readonly state?: 'running' | 'waiting' | 'delayed' | 'set-aside';
  readonly limit?: number;
  readonly cursor?: string;
}

function stateOf({ state }: Pick<TaskStatus, 'state'>): string {
  return state === 'setAside' ? 'set_aside' : state;
}

function progressOf({ worker, attemptId, leaseEndsIn, dueIn }: TaskProgress): object {
  return {
    worker: worker ?? null,
    attempt_id: attemptId ?? null,
    lease_ends_in: leaseEndsIn ?? null,
    due_in: dueIn ?? null,
  };
}

function listedRowOf(task: ListedTask): readonly string[] {
  const [lease, due] = [task.leaseEndsIn, task.dueIn].map((seconds) => (seconds === undefined ? '-' : `${seconds}s`));
  const facts = [task.id, stateOf(task), `${task.age}s`, task.attempts, task.worker ?? '-', lease, due];
  return [...facts.map(String), previewOf(task), errorLine(task)];
}

/** `queue tasks`: lists the first tasks, and says how to continue. With `--json`, each has its whole data as base64. */
export async function runTasks(io: CliIo, name: string, flags: TasksFlags): Promise<number> {
  const queue = (await clusterClient(io, flags)).queue(name);
  const state = flags.state === 'set-aside' ? ('setAside' as const) : flags.state;
  const { limit = PAGE } = flags;
  const tasks: ListedTask[] = [];
  const load = (at: string | undefined) =>
    queue.pageOfTasks({ state, cursor: at, size: Math.min(PAGE, limit - tasks.length) });
  let cursor: string | undefined;
  for await (const page of pagesOf(load, flags.cursor)) {
    tasks.push(...page.tasks);
    cursor = page.next;
    if (tasks.length >= limit) break;
  }
  const json = flags.json && tasks.map((task) => ({ ...jsonOf(task), state: stateOf(task), ...progressOf(task) }));
  const header = [
    'ID',
    'STATE',
    'AGE',
    'ATTEMPTS',
    ...['WORKER', 'LEASE ENDS IN', 'DUE IN'].map((column) => ({ name: column, usual: ['-'] })),
    { name: 'TASK', wraps: true },
    { name: 'ERROR', wraps: true, usual: ['-'] },
  ] as const;
  await print(io, flags, { tasks: json, next_cursor: cursor ?? null }, header, tasks.map(listedRowOf), 'no tasks');
  if (cursor && !flags.json) await say(io, `there are more tasks; continue with --cursor ${cursor}`);
  return EXIT.ok;
}

export interface RequeueFlags extends ClientFlags {
  readonly attemptId?: string;
}

/** `queue requeue`: fails if the attempt isn't running. */
export async function runRequeue(io: CliIo, name: string, id: string, flags: RequeueFlags): Promise<number> {
  const { attemptId } = flags;
  const requeued = await (await clusterClient(io, flags)).queue(name).requeue(id, { attemptId });
  const which = attemptId === undefined ? '' : ' with that attempt id';
  if (!requeued) throw notFound(`no task ${quoted(id)} is running in ${quoted(name)}${which}`, 'task_not_found');
  return printResult(io, flags, { id, requeued }, 'requeued\n');
}

export interface RestoreFlags extends ClientFlags {
  /** In seconds. */
  readonly ttl?: number;
}

/** `queue restore`: puts a task back with fresh attempts and a new TTL. */
export async function runRestore(io: CliIo, name: string, id: string, flags: RestoreFlags): Promise<number> {
  const restored = await (await clusterClient(io, flags)).queue(name).restore(id, { ttl: flags.ttl });
  if (!restored) throw notFound(`no task ${quoted(id)} is set aside in ${quoted(name)}`, 'not_set_aside');
  return printResult(io, flags, { id, restored }, 'restored\n');
}

/** Uses the HTTP API's name for the state. */
function factsOf(task: TaskStatus): Readonly<Record<string, string | number | null>> {
  const { id, attempts, error = null } = task;
  return { id, state: stateOf(task), attempts, error };
}

function outcomeOf(task: TaskStatus): object {
  return { ...factsOf(task), result: (task.result && dataOf(task.result, 'base64')) ?? null };
}

/** `queue get`: describes a task in any state. With `--json`, its data and result are complete, as base64. */
export async function runGetTask(io: CliIo, name: string, id: string, flags: ClientFlags): Promise<number> {
  const task = await (await clusterClient(io, flags)).queue(name).get(id);
  if (task === undefined) throw noTask(name, id);
  const facts = { ...factsOf(task), error: errorLine(task), result: task.result && previewOf(task.result) };
  const details = { age: task.age ?? null, ...progressOf(task) };
  const known = Object.entries({ ...details, data: task.value && previewOf(task.value) }).filter(
    ([, value]) => (value ?? null) !== null,
  );
  const rows = [...Object.entries(facts), ...known].map(([field, value]) => [field, String(value ?? '-')]);
  const json = { ...outcomeOf(task), ...details, data: (task.value && dataOf(task.value, 'base64')) ?? null };
  return printResult(io, flags, json, renderTable(io.stdout, undefined, rows));
}

function noTask(name: string, id: string): RepramError {
  const hint = 'a task that has ended is kept only for its --result-ttl';
  return notFound(`no task ${quoted(id)} in ${quoted(name)}; ${hint}`, 'task_not_found');
}

export interface WaitFlags extends ClientFlags {
  /** In milliseconds. Unlimited by default. */
  readonly for?: number;
}

/** `queue wait`: prints the result unchanged, or says why there is none. */
export async function runWaitForTask(io: CliIo, name: string, id: string, flags: WaitFlags): Promise<number> {
  const queue = (await clusterClient(io, flags)).queue(name);
  const task = await queue.wait(id, { for: flags.for && flags.for / 1000 }).catch((error: unknown) => {
    // The client's message names its own option.
    throw hasCode(error, 'task_not_found') ? noTask(name, id) : error;
  });
  if (task === undefined) throw notFound(`task ${quoted(id)} has not ended yet`, 'timed_out');
  const bytes = task.result?.bytes() ?? NO_BYTES;
  if (isEncrypted(bytes)) throw secretNeeded(`${name}/${id}`);
  await printResult(io, flags, outcomeOf(task), bytes);
  // Keep the shell prompt off the result's last line.
  if (io.stdout.isTty && !flags.json && (bytes.at(-1) ?? NEWLINE) !== NEWLINE) await io.stdout.write('\n');
  if (task.state === 'done') return EXIT.ok;
  const ending = { setAside: 'was set aside', cancelled: 'was cancelled', expired: 'has expired' }[task.state];
  const error = task.error ? `; last error: ${printable(errorLine(task))}` : '';
  await say(io, `task ${quoted(id)} ${ending}${error}`);
  return EXIT.workFailed;
}

/** `queue cancel`: fails if there is nothing to cancel. */
export async function runCancel(io: CliIo, name: string, id: string, flags: ClientFlags): Promise<number> {
  const cancelled = await (await clusterClient(io, flags)).queue(name).cancel(id);
  if (!cancelled) throw notFound(`no task ${quoted(id)} in ${quoted(name)}; it may have ended`, 'task_not_found');
  return printResult(io, flags, { id, cancelled }, 'cancelled\n');
}

/** `queue clear`: prints how many tasks it removed. */
export async function runClear(io: CliIo, name: string, flags: ClientFlags): Promise<number> {
  const cleared = await (await clusterClient(io, flags)).queue(name).clear();
  return printResult(io, flags, { cleared }, `${cleared}\n`);
}

export interface ListFlags extends ClientFlags {
  readonly prefix?: string;
}

/** `queue ls`: lists the queues with their counts. */
export async function runQueues(io: CliIo, flags: ListFlags): Promise<number> {
  const queues = await (await clusterClient(io, flags)).queues({ prefix: flags.prefix });
  const rows = queues.map(({ name, waiting, running, delayed, setAside, oldestAge, expired }) =>
    [name, waiting, running, delayed, setAside, oldestAge === undefined ? '-' : `${oldestAge}s`, expired].map(String),
  );
  const header = [
    'QUEUE',
    'WAITING',
    'RUNNING',
    { name: 'DELAYED', usual: ['0'] },
    { name: 'SET ASIDE', usual: ['0'] },
    'OLDEST',
    { name: 'EXPIRED', usual: ['0'] },
  ];
  return print(io, flags, { queues: queues.map(statsOf) }, header, rows, 'no queues');
}
