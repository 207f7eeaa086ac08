import { createReadStream } from 'node:fs';
import { RepramError } from '../../basics/error.js';
import { printable } from '../../basics/text.js';
import { ClientError, hasCode, OutcomeUnknown, Refused, TasksNotAdded, TooLarge } from '../../client/errors.js';
import { MAX_TASK_BYTES } from '../../client/jobs/content.js';
import { unlessAborted } from '../../client/time.js';
import type { Added, FailedAdd, Queue } from '../../client/types.js';
import { MAX_TASKS_PER_REQUEST } from '../../contract/http-api.js';
import { counted } from '../../runtime/text.js';
import { clusterClient } from '../cluster-client.js';
import { DASH_ADVICE, EXIT, reportError, usageError } from '../errors.js';
import { type CliIo, endOnSignal, say } from '../io.js';
import { type InputLine, inputLines } from './input-lines.js';
import { type AddFlags, addedJson, sayLifetimes, taskOptions } from './jobs.js';
import { ProgressLine } from './progress-line.js';

/** After a signal, the request in flight gets this long to finish, so that its outcome is known. */
const GRACE_MS = 2000;
const PROGRESS_MS = 250;

const TOO_LONG: FailedAdd = {
  id: undefined,
  added: false,
  error: new TooLarge(`a task must be at most ${MAX_TASK_BYTES} bytes`, 413),
};

interface LineResult {
  readonly line: number;
  readonly result: Added | FailedAdd;
}

/** `queue add --lines`: adds each line as a task. Prints the ids, or only their number on a terminal. */
export async function runAddLines(io: CliIo, name: string, task: string | undefined, flags: AddFlags): Promise<number> {
  const source = sourceOf(io, task, flags);
  const queue = (await clusterClient(io, flags, { isLasting: true })).queue(name);
  return new LineAdder(io, queue, flags).run(source);
}

function sourceOf(io: CliIo, task: string | undefined, { file, id }: AddFlags): AsyncIterable<Uint8Array> {
  if (id !== undefined) throw usageError('--id names one task, so it cannot be used with --lines');
  if (task !== undefined && (task !== '-' || file !== undefined))
    throw usageError('--lines reads the tasks from stdin or from --file; leave out the task argument');
  if (file !== undefined && file !== '-') return chunksOf(file);
  if (task !== undefined || file !== undefined) return io.stdin;
  if (io.stdin.isTty)
    throw usageError(
      `missing lines: pipe them in, use --file FILE, or use - to type them (end with Ctrl-D); ${DASH_ADVICE}`,
    );
  return unlessEmpty(io.stdin);
}

/** Opens the file only when it is read. Otherwise nobody would catch the error of a missing file. */
async function* chunksOf(file: string): AsyncGenerator<Uint8Array> {
  yield* createReadStream(file);
}

/** A script's task may have been the word `--lines`. */
async function* unlessEmpty(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let bytes = 0;
  for await (const chunk of source) {
    bytes += chunk.length;
    yield chunk;
  }
  if (bytes === 0) throw usageError(`missing lines: stdin is empty; pass - to allow that; ${DASH_ADVICE}`);
}

/** Size is the only fault that a line can have. Any other error would hit the next lines too. */
function isTooLong({ result }: LineResult): boolean {
  return hasCode(result.error, 'too_large');
}

function jsonOf({ line, result }: LineResult): object {
  if (result.error === undefined) return { line, ...addedJson(result) };
  const { id = null, added = null, error } = result;
  return { line, id, added, code: codeOf(error), error: error.message };
}

function codeOf(error: Error | undefined): string | undefined {
  return error instanceof ClientError ? error.code : error && 'internal_error';
}

class LineAdder {
  readonly #io: CliIo;
  readonly #queue: Queue;
  readonly #flags: AddFlags;
  readonly #progress: ProgressLine;
  readonly #counts = { added: 0, failed: 0, unknown: 0 };
  /** Nothing from this line on was added. */
  #nextLine = 1;
  #lastError: Error | undefined;

  constructor(io: CliIo, queue: Queue, flags: AddFlags) {
    this.#io = io;
    this.#queue = queue;
    this.#flags = flags;
    this.#progress = new ProgressLine(io.stderr);
  }

  get #summary(): string {
    const { added, failed, unknown } = this.#counts;
    const parts = [
      `added ${counted(added, 'task')}`,
      failed > 0 && `${counted(failed, 'line')} failed`,
      unknown > 0 && `${counted(unknown, 'line')} may have been added`,
    ];
    return parts.filter(Boolean).join(', ');
  }

  async run(source: AsyncIterable<Uint8Array>): Promise<number> {
    const io = this.#io;
    const { json, file = '-' } = this.#flags;
    const { signal } = endOnSignal(io);
    const isTyped = file === '-' && io.stdin.isTty;
    const timer = isTyped ? undefined : setInterval(() => this.#progress.show(this.#summary), PROGRESS_MS);
    try {
      await this.#addAll(source, signal).finally(() => {
        clearInterval(timer);
        this.#progress.clear();
      });
    } catch (error) {
      if (signal.aborted || this.#nextLine > 1 || error instanceof ClientError)
        await say(io, `${this.#summary}; stopped early, so resume from line ${this.#nextLine}`);
      if (signal.aborted) return signal.reason as number;
      if (this.#counts.unknown === 0) throw error;
      reportError(io, error, json);
      return EXIT.noAnswer;
    }
    if (this.#lastError !== undefined) throw this.#failure(this.#lastError);
    if (io.stdout.isTty && !json) await io.stdout.write(`${this.#summary}\n`);
    return EXIT.ok;
  }

  /** Has the exit code that `queue add` would have had. An unknown outcome counts most, since a repeat isn't safe. */
  #failure(last: Error): RepramError {
    const status = last instanceof Refused ? last.status : 503;
    const meta = this.#counts.unknown > 0 ? { status: 504, code: 'outcome_unknown' } : { status, code: codeOf(last) };
    return new RepramError('REQUEST_FAILED', this.#summary, { meta });
  }

  async #addAll(source: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void> {
    const overdue = new AbortController();
    const giveUp = (): void => overdue.abort(new OutcomeUnknown('stopped before the node answered'));
    signal.addEventListener('abort', () => setTimeout(giveUp, GRACE_MS).unref());
    const chunks = inputLines(source, MAX_TASK_BYTES);
    for (;;) {
      signal.throwIfAborted();
      const { done, value: lines } = await unlessAborted(chunks.next(), signal);
      if (done) return;
      for (let at = 0; at < lines.length; at += MAX_TASKS_PER_REQUEST) {
        signal.throwIfAborted();
        await this.#settle(await this.#send(lines.slice(at, at + MAX_TASKS_PER_REQUEST), overdue.signal));
      }
    }
  }

  async #send(lines: readonly InputLine[], overdue: AbortSignal): Promise<readonly LineResult[]> {
    const tasks = lines.filter(({ bytes }) => bytes !== undefined).map(({ bytes }) => ({ value: bytes }));
    const results = await unlessAborted(this.#queue.addMany(tasks, taskOptions(this.#flags)), overdue).catch(
      (error: Error) => {
        if (error instanceof TasksNotAdded) return error.results;
        if (!overdue.aborted) throw error;
        return tasks.map((): FailedAdd => ({ id: undefined, added: undefined, error }));
      },
    );
    let at = 0;
    return lines.map(({ number, bytes }) => ({ line: number, result: (bytes && results[at++]) ?? TOO_LONG }));
  }

  /** Throws if the last task has failed despite the client's retries. The failed lines at the end are left to resume. */
  async #settle(results: readonly LineResult[]): Promise<void> {
    if (results.findLast((each) => !isTooLong(each))?.result.error === undefined) return this.#report(results);
    const end = results.findLastIndex(({ result }) => result.added !== false) + 1;
    await this.#report(results.slice(0, end));
    this.#nextLine = results[end]?.line ?? this.#nextLine;
    throw (results.slice(end).find((each) => !isTooLong(each)) ?? results[end - 1])?.result.error;
  }

  async #report(results: readonly LineResult[]): Promise<void> {
    let runStart = 0;
    for (const [at, { line, result }] of results.entries()) {
      this.#nextLine = line + 1;
      if (result.error === undefined) {
        if (this.#counts.added++ === 0) await this.#sayLifetimes(result);
        continue;
      }
      this.#counts[result.added === false ? 'failed' : 'unknown']++;
      this.#lastError = result.error;
      runStart ||= line;
      if (codeOf(results[at + 1]?.result.error) === codeOf(result.error)) continue;
      await this.#sayFailed(runStart, line, result);
      runStart = 0;
    }
    await this.#print(results);
  }

  async #print(results: readonly LineResult[]): Promise<void> {
    const { stdout } = this.#io;
    const { json } = this.#flags;
    if (stdout.isTty && !json) return;
    if (stdout.isTty) this.#progress.clear();
    const idOf = ({ result }: LineResult): string => (result.added ? `${result.id}\n` : '');
    await stdout.write(results.map((each) => (json ? `${JSON.stringify(jsonOf(each))}\n` : idOf(each))).join(''));
  }

  #sayLifetimes(result: Added): Promise<void> {
    this.#progress.clear();
    return sayLifetimes(this.#io, this.#flags, result);
  }

  #sayFailed(first: number, last: number, { added, error }: FailedAdd): Promise<void> {
    const lines = first === last ? `line ${first}` : `lines ${first} to ${last}`;
    this.#progress.clear();
    return say(
      this.#io,
      added === false ? `${lines} failed: ${printable(error.message)}` : `${lines} may or may not have been added`,
    );
  }
}
