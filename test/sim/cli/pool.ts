import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import { HEAP_FLAGS } from './heap.js';
import type { Played } from './outcome.js';
import { type Job, lateOutcome, lostOutcome, type RunResult } from './outcome.js';

/**
 * Kills this process soon after its parent exits. The check runs in a separate thread, so it works even during an
 * infinite loop.
 */
export function endWithParent(): void {
  const watchdog = new Worker(new URL('./watchdog.js', import.meta.url), { workerData: process.ppid, execArgv: [] });
  watchdog.unref();
}

const WORKER = fileURLToPath(new URL('worker.js', import.meta.url));

/** Number of characters kept from the end of a worker's stderr, for the crash report. */
const LAST_WORDS = 4000;

/**
 * Runs one job at a time in a child process, so the seed is known even if a run crashes or hangs. The child inherits
 * this process's environment and Node.js options, including module loaders.
 */
export class WorkerProcess {
  readonly #child: ChildProcess;
  #lastWords = '';
  #ending: string | undefined;
  #settle: ((end: Played | string) => void) | undefined;

  constructor() {
    const execArgv = [...HEAP_FLAGS, ...process.execArgv];
    this.#child = fork(WORKER, { execArgv, stdio: ['ignore', 'ignore', 'pipe', 'ipc'] });
    this.#child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.#lastWords = (this.#lastWords + text).slice(-LAST_WORDS);
    });
    this.#child.on('message', (played) => this.#settle?.(played as Played));
    this.#child.on('error', (error) => this.#ended(error.message));
    this.#child.on('close', (code, signal) => this.#ended(signal ?? `exit code ${code}`));
  }

  /** Never rejects. If the worker dies, the result is a failure with `isClean: false`. */
  play(job: Job): Promise<Played> {
    const startedMs = performance.now();
    return new Promise((resolve) => {
      this.#settle = (end) => {
        this.#settle = undefined;
        resolve(typeof end === 'string' ? dead(job, end, startedMs) : end);
      };
      if (this.#ending !== undefined) this.#settle(this.#ending);
      else this.#child.send(job, (error) => error && this.#child.kill('SIGKILL'));
    });
  }

  end(): void {
    this.#child.kill('SIGKILL');
  }

  #ended(how: string): void {
    this.#ending ??= `${how}\n${this.#lastWords}`.trim();
    this.#settle?.(this.#ending);
  }
}

function dead(job: Job, how: string, startedMs: number): Played {
  return {
    outcome: lostOutcome(job, 'no worker process dies during a run', how, performance.now() - startedMs),
    isClean: false,
  };
}

export interface PoolOptions {
  readonly workers: number;
  /** Timeout per run, in real milliseconds. */
  readonly runTimeoutMs: number;
}

/** Spreads jobs over several workers, and replaces any worker that crashed or hung. */
export class Pool {
  readonly #options: PoolOptions;
  /** At most `workers` entries. */
  readonly #workers = new Set<WorkerProcess>();
  #isStopped = false;

  constructor(options: PoolOptions) {
    this.#options = options;
  }

  /** Runs all jobs, in no particular order. Takes the next job from `jobs` only when a worker is free. */
  async run(jobs: Iterable<Job>, onOutcome: (outcome: RunResult) => void): Promise<void> {
    const queue = jobs[Symbol.iterator]();
    const turns = Array.from({ length: this.#options.workers }, () => this.#work(queue, onOutcome));
    await Promise.all(turns);
  }

  /** Starts no more runs, and aborts the current ones without reporting their outcomes. */
  stop(): void {
    this.#isStopped = true;
    for (const worker of this.#workers) worker.end();
  }

  async #work(queue: Iterator<Job>, onOutcome: (outcome: RunResult) => void): Promise<void> {
    let worker: WorkerProcess | undefined;
    for (let next = queue.next(); !next.done && !this.#isStopped; next = queue.next()) {
      worker ??= this.#start();
      const { outcome, isClean } = await this.#play(worker, next.value);
      if (!isClean) worker = this.#end(worker);
      if (!this.#isStopped) onOutcome(outcome);
    }
    if (worker !== undefined) this.#end(worker);
  }

  async #play(worker: WorkerProcess, job: Job): Promise<Played> {
    const { runTimeoutMs } = this.#options;
    const { promise: late, cancel } = timeout(runTimeoutMs);
    const played = await Promise.race([worker.play(job), late]);
    cancel();
    if (played !== undefined) return played;
    return { outcome: lateOutcome(job, runTimeoutMs), isClean: false };
  }

  #start(): WorkerProcess {
    const worker = new WorkerProcess();
    this.#workers.add(worker);
    return worker;
  }

  #end(worker: WorkerProcess): undefined {
    this.#workers.delete(worker);
    worker.end();
  }
}

function timeout(ms: number): { readonly promise: Promise<undefined>; readonly cancel: () => void } {
  let cancel = (): void => undefined;
  const promise = new Promise<undefined>((resolve) => {
    const timer = setTimeout(() => resolve(undefined), ms);
    cancel = () => clearTimeout(timer);
  });
  return { promise, cancel };
}
