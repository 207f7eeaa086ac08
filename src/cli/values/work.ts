import type { ChildProcess } from 'node:child_process';
import { secretNeeded } from '../../client/errors.js';
import { isEncrypted } from '../../client/http-api.js';
import type { Task } from '../../client/types.js';
import { printable, quoted, reasonOf } from '../../node/text.js';
import type { ClientFlags } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT } from '../errors.js';
import { type CliIo, endOnSignal, say } from '../io.js';
import { sayLifetime } from './data-commands.js';
import { forwardSignals, startCommand, superviseCommand } from './leased-command.js';

export interface WorkFlags extends Omit<ClientFlags, 'json'> {
  readonly concurrency?: number;
  /** In seconds. */
  readonly lease?: number;
  /** In milliseconds. */
  readonly retryDelay?: number;
}

/** `work`: runs a command for each task, until a signal arrives or the command can't be started. */
export async function runWork(
  io: CliIo,
  name: string,
  words: readonly string[],
  { concurrency, lease, retryDelay, ...flags }: WorkFlags,
): Promise<number> {
  const client = await clusterClient(io, flags, { isLasting: true });
  /** Bounded by `concurrency`. */
  const running = new Set<ChildProcess>();
  let exitCode: number = EXIT.ok;
  const { signal } = endOnSignal(io);
  signal.addEventListener('abort', () => {
    if (running.size > 0) void say(io, 'waiting for the running tasks; send the signal again to stop them');
  });
  let lastLease = lease;
  const run = async (task: Task): Promise<void> => {
    if (task.lease !== lastLease) void sayLifetime(io, lease, task.lease);
    lastLease = task.lease;
    if (isEncrypted(task.bytes())) throw secretNeeded(`${name}/${task.id}`);
    const command = await startCommand(io, words, variablesOf(task), task.bytes());
    if (typeof command === 'number') {
      // Every task would fail like this. Closing returns the tasks without using an attempt.
      exitCode = command;
      return client.close();
    }
    running.add(command);
    const code = await superviseCommand(io, command, task.signal).finally(() => running.delete(command));
    if (code !== EXIT.ok) throw new Error(`the command exited with ${code}`);
  };
  const onError = (error: unknown, task?: Task): void => {
    const what = task
      ? `task ${quoted(task.id)} failed in attempt ${task.attempts} of ${task.maxAttempts}`
      : 'cannot take a task, still trying';
    if (exitCode === EXIT.ok) void say(io, `${what}: ${printable(reasonOf(error))}`);
  };
  const queue = client.queue(name);
  const stopForwarding = forwardSignals(io, running);
  await queue
    .work(run, { concurrency, lease, retryDelay: retryDelay && retryDelay / 1000, signal, onError })
    .finally(stopForwarding);
  return exitCode;
}

function variablesOf({ id, attempts, fence }: Task): Readonly<Record<string, string>> {
  return { REPRAM_TASK_ID: id, REPRAM_TASK_ATTEMPTS: String(attempts), REPRAM_FENCE: String(fence) };
}
