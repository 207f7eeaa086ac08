import { readableBytes } from '../../client/entry.js';
import type { SetAsideTask } from '../../client/types.js';
import { RepramError } from '../../gossip/basics/error.js';
import { quoted } from '../../node/text.js';
import type { ClientFlags } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT } from '../errors.js';
import { type CliIo, renderTable, say } from '../io.js';
import { readValue, sayLifetime } from './data-commands.js';

/** How much of a task a table shows. */
const PREVIEW_CHARACTERS = 60;

function print(io: CliIo, flags: ClientFlags, json: object, text: string): Promise<void> {
  return io.stdout.write(flags.json ? `${JSON.stringify(json)}\n` : text);
}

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
  await print(io, flags, { key, counted, value, expires_in: expiresIn }, `${value}\n`);
  if (counted) return EXIT.ok;
  const expiry = expiresIn > 0 ? `; it expires in ${expiresIn} s` : '';
  await say(io, `nothing was changed, because ${quoted(key)} would pass the limit of ${limit}${expiry}`);
  return EXIT.failure;
}

export interface AddFlags extends ClientFlags {
  readonly file?: string;
  /** In seconds. */
  readonly ttl?: number;
  /** In milliseconds. */
  readonly delay?: number;
  readonly id?: string;
  readonly maxAttempts?: number;
}

/** `queue add`: prints the task's id. An id that is still queued is no failure, so scripts can repeat the command. */
export async function runAdd(io: CliIo, name: string, task: string | undefined, flags: AddFlags): Promise<number> {
  const { ttl, delay = 0, id, maxAttempts } = flags;
  const queue = (await clusterClient(io, flags)).queue(name);
  const result = await queue.add(await readValue(io, task, flags.file), { ttl, delay: delay / 1000, id, maxAttempts });
  if (result.added) await sayLifetime(io, ttl, result.ttl);
  else await say(io, `nothing was added, because the queue still has the task ${quoted(result.id)}`);
  await print(io, flags, result, `${result.id}\n`);
  return EXIT.ok;
}

/** `queue stats`: prints the counts under the names that the HTTP API uses. */
export async function runStats(io: CliIo, name: string, flags: ClientFlags): Promise<number> {
  const { setAside, oldestAge, ...counts } = await (await clusterClient(io, flags)).queue(name).stats();
  const stats = { ...counts, set_aside: setAside, oldest_age: oldestAge ?? null };
  const rows = Object.entries(stats).map(([field, value]) => [field, String(value ?? '-')]);
  await print(io, flags, stats, renderTable(io.stdout, undefined, rows));
  return EXIT.ok;
}

function dataOf(task: SetAsideTask, encoding: 'utf8' | 'base64'): string | undefined {
  const bytes = readableBytes(task);
  return bytes && Buffer.from(bytes).toString(encoding);
}

function rowOf(task: SetAsideTask): readonly string[] {
  const text = dataOf(task, 'utf8') ?? '(cannot decrypt)';
  const preview = text.length > PREVIEW_CHARACTERS ? `${text.slice(0, PREVIEW_CHARACTERS)}…` : text;
  return [task.id, String(task.attempts), `${task.age}s`, `${task.expiresIn}s`, preview];
}

function jsonOf(task: SetAsideTask): object {
  const { id, attempts, age, expiresIn } = task;
  return { id, attempts, age, expires_in: expiresIn, data: dataOf(task, 'base64') ?? null };
}

/** `queue set-aside`: lists the tasks. With `--json`, each has its whole data as base64, like `get --json`. */
export async function runSetAside(io: CliIo, name: string, flags: ClientFlags): Promise<number> {
  const tasks = await (await clusterClient(io, flags)).queue(name).listSetAside();
  if (flags.json) await io.stdout.write(`${JSON.stringify({ tasks: tasks.map(jsonOf) })}\n`);
  else if (tasks.length > 0)
    await io.stdout.write(renderTable(io.stdout, ['ID', 'ATTEMPTS', 'AGE', 'EXPIRES IN', 'TASK'], tasks.map(rowOf)));
  return EXIT.ok;
}

/** `queue restore`: puts a task back with fresh attempts. */
export async function runRestore(io: CliIo, name: string, id: string, flags: ClientFlags): Promise<number> {
  const restored = await (await clusterClient(io, flags)).queue(name).restore(id);
  if (!restored) throw new RepramError('NOT_FOUND', `no task ${quoted(id)} is set aside in ${quoted(name)}`);
  await print(io, flags, { id, restored }, 'restored\n');
  return EXIT.ok;
}
