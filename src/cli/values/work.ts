import type { ChildProcess } from 'node:child_process';
import { printable } from '../../basics/text.js';
import { secretNeeded } from '../../client/errors.js';
import type { HeldTask } from '../../client/jobs/task.js';
import type { Queue, Task } from '../../client/types.js';
import { isEncrypted } from '../../contract/http-api.js';
import { quoted, reasonOf } from '../../runtime/text.js';
import type { ClientFlags } from '../client-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT, usageError } from '../errors.js';
import { type CliIo, onEachSignal, SIGNAL_EXIT, say } from '../io.js';
import { sayLifetime } from './data-commands.js';
import { cannotRun, explainWait, forwardSignals, superviseCommand } from './leased-command.js';
import { startTaskCommand } from './task-command.js';

const POSTPONE_MS = 10_000;
/** Time between SIGTERM and SIGKILL at the time limit. By default, the next attempt can start after a second. */
const OVERDUE_GRACE_MS = 500;
/** A signal to all processes, as from systemd, can end a command just before we get it. We wait this long for it. */
const SIGNAL_LAG_MS = 100;

export interface WorkFlags extends Omit<ClientFlags, 'json'> {
  readonly concurrency?: number;
  /** In seconds. */
  readonly lease?: number;
  /** In milliseconds. */
  readonly retryDelay?: number;
  /** In milliseconds. */
  readonly postponeDelay?: number;
  readonly postponeOn?: readonly number[];
  readonly setAsideOn?: readonly number[];
}

/** `work`: runs a command for each task, until a signal arrives, the output is closed or the command can't start. */
export async function runWork(io: CliIo, name: string, words: readonly string[], flags: WorkFlags): Promise<number> {
  const both = flags.postponeOn?.find((code) => flags.setAsideOn?.includes(code));
  if (both !== undefined) throw usageError(`the exit code ${both} is in both --postpone-on and --set-aside-on`);
  const client = await clusterClient(io, flags, { isLasting: true });
  return new CommandWorker(io, client.queue(name), words, flags).run(() => client.untilCleanedUp());
}

/** The message is stored as the task's error. The log shows only the summary, because it has the stderr already. */
class CommandFailed extends Error {
  readonly summary: string;

  constructor(code: number, stderrTail: string) {
    const summary = `the command exited with ${code}`;
    super(stderrTail === '' ? summary : `${summary}: ${stderrTail}`);
    this.summary = summary;
  }
}

/**
 * Turns each command's exit code into the outcome of its task. The worker stops in two steps: draining takes no more
 * tasks, and halting also stops the commands. A command that fails from then on uses no attempt.
 */
class CommandWorker {
  readonly #io: CliIo;
  readonly #queue: Queue;
  readonly #words: readonly string[];
  readonly #flags: WorkFlags;
  readonly #draining = new AbortController();
  /** These three are bounded by `concurrency`, plus the commands that are being stopped. */
  readonly #children = new Set<ChildProcess>();
  readonly #attempts = new Map<AbortController, Promise<unknown>>();
  readonly #overdue = new Set<Promise<unknown>>();
  /** The attempts that have lost their lease. */
  readonly #lost = new WeakMap<Task, Promise<unknown>>();
  /** Set by halting. */
  #exitCode: number | undefined;
  #lastLease: number | undefined;

  constructor(io: CliIo, queue: Queue, words: readonly string[], flags: WorkFlags) {
    this.#io = io;
    this.#queue = queue;
    this.#words = words;
    this.#flags = flags;
  }

  /** @param cleanUp waits until the client has given back the tasks that it may still have */
  async run(cleanUp: () => Promise<void>): Promise<number> {
    const { concurrency, lease, retryDelay } = this.#flags;
    onEachSignal(this.#io, (signal) => this.#onSignal(SIGNAL_EXIT[signal]));
    const stopForwarding = forwardSignals(this.#io, this.#children);
    try {
      await this.#queue.work((task) => this.#track(task as HeldTask), {
        concurrency,
        lease,
        retryDelay: retryDelay && retryDelay / 1000,
        signal: this.#draining.signal,
        onError: (error, task) => this.#report(error, task),
      });
    } finally {
      // No command may outlive the worker.
      await Promise.allSettled(this.#attempts.values());
      stopForwarding();
    }
    // From here on, the next signal exits.
    this.#exitCode ??= EXIT.ok;
    await explainWait(this.#io, 'the tasks that this worker may still have', cleanUp());
    return this.#exitCode;
  }

  #onSignal(code: number): void {
    if (this.#exitCode !== undefined) this.#io.exit(code);
    else if (this.#draining.signal.aborted) this.#halt(code, 'the worker got a second signal');
    else if (this.#attempts.size > 0)
      void say(this.#io, 'waiting for the running tasks; send the signal again to stop them');
    this.#draining.abort();
  }

  #halt(code: number, reason: string): void {
    this.#exitCode ??= code;
    this.#draining.abort();
    for (const stop of this.#attempts.keys()) stop.abort(new Error(reason));
  }

  #track(task: HeldTask): Promise<unknown> {
    const stop = new AbortController();
    const attempt: Promise<unknown> = this.#attempt(task, stop.signal).finally(() => {
      task.signal.removeEventListener('abort', onLost);
      this.#attempts.delete(stop);
      this.#overdue.delete(attempt);
    });
    const onLost = (): void => {
      this.#lost.set(task, attempt);
      if (isOverdue(task)) this.#overdue.add(attempt);
      stop.abort(task.signal.reason);
    };
    this.#attempts.set(stop, attempt);
    task.signal.addEventListener('abort', onLost);
    task.superviseWait = (wait) => this.#trackWait(task, wait);
    return attempt;
  }

  /** A task whose result waits for room counts as running: draining waits for it, and halting ends the wait. */
  #trackWait<T>({ id }: HeldTask, wait: (stop: AbortSignal) => Promise<T>): Promise<T> {
    const stop = new AbortController();
    if (this.#exitCode !== undefined) stop.abort(new Error('the nodes have no room for its result'));
    else void say(this.#io, `task ${quoted(id)} has finished, and waits until the nodes have room for its result`);
    const waiting = wait(stop.signal).finally(() => this.#attempts.delete(stop));
    this.#attempts.set(stop, waiting);
    return waiting;
  }

  /** Returns the task's result. */
  async #attempt(task: HeldTask, stop: AbortSignal): Promise<Uint8Array | undefined> {
    const io = this.#io;
    this.#checkLease(task);
    if (isEncrypted(task.bytes())) throw secretNeeded(`${this.#queue.name}/${task.id}`);
    await Promise.allSettled(this.#overdue);
    task.signal.throwIfAborted();
    if (this.#draining.signal.aborted) return this.#putBack(task);
    const command = await startTaskCommand(io, this.#words, task, () => this.#onOutputClosed());
    if (typeof command === 'number') return this.#cannotStart(task, command);
    this.#children.add(command.child);
    const graceMs = (): number | undefined => (isOverdue(task) ? OVERDUE_GRACE_MS : undefined);
    const code = await superviseCommand(io, command.child, stop, graceMs).catch((error: unknown) =>
      this.#cannotStart(task, cannotRun(io, this.#words[0] ?? '', error)),
    );
    this.#children.delete(command.child);
    if (code === undefined) return undefined;
    const { stdout, stderrTail, isLost } = await command.output();
    task.signal.throwIfAborted();
    if (code === EXIT.ok && (task.wantsResult || !isLost)) return stdout;
    return stop.aborted ? this.#putBack(task) : this.#fail(task, code, new CommandFailed(code, stderrTail));
  }

  /** Every task would fail like this. */
  #cannotStart(task: HeldTask, code: number): Promise<undefined> {
    this.#halt(code, 'the worker cannot start more commands');
    return this.#putBack(task);
  }

  #onOutputClosed(): void {
    if (this.#exitCode === undefined) void say(this.#io, 'stopping, because the output is closed');
    this.#halt(EXIT.failure, 'nobody reads its output');
  }

  async #fail(task: HeldTask, code: number, error: CommandFailed): Promise<undefined> {
    const { postponeOn, setAsideOn } = this.#flags;
    if (postponeOn?.includes(code)) {
      await this.#postpone(task);
    } else if (setAsideOn?.includes(code)) {
      if (await task.setAside(error.message)) void say(this.#io, `set task ${quoted(task.id)} aside: ${error.summary}`);
    } else {
      await this.#io.pause(SIGNAL_LAG_MS, this.#draining.signal);
      if (!this.#draining.signal.aborted) throw error;
      await this.#putBack(task);
    }
  }

  async #postpone(task: HeldTask): Promise<void> {
    const delay = (this.#flags.postponeDelay ?? POSTPONE_MS) / 1000;
    try {
      if (await task.postpone({ delay })) void say(this.#io, `postponed task ${quoted(task.id)} by ${delay} s`);
    } catch (error) {
      void say(this.#io, `cannot postpone task ${quoted(task.id)}: ${printable(reasonOf(error))}`);
      await this.#putBack(task);
    }
  }

  async #putBack(task: HeldTask): Promise<undefined> {
    void say(this.#io, `giving task ${quoted(task.id)} back without using an attempt`);
    await task.release();
  }

  #checkLease({ lease, timeLimit }: HeldTask): void {
    // A time limit can shorten the lease.
    if (lease === this.#lastLease || timeLimit !== undefined) return;
    this.#lastLease = lease;
    void sayLifetime(this.#io, this.#flags.lease, lease);
  }

  /** The slot takes no task until this resolves. So a command that is being stopped counts toward `concurrency`. */
  async #report(error: unknown, task: Task | undefined): Promise<void> {
    if (task) await Promise.allSettled([this.#lost.get(task)]);
    const what = task
      ? `task ${quoted(task.id)} failed in attempt ${task.attempts} of ${task.maxAttempts}`
      : 'cannot take a task, still trying';
    void say(this.#io, `${what}: ${error instanceof CommandFailed ? error.summary : printable(reasonOf(error))}`);
  }
}

function isOverdue({ signal }: Task): boolean {
  return signal.aborted && reasonOf(signal.reason).includes('time limit');
}
