import { type SpawnOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { durationText } from '../../basics/duration.js';
import { printable } from '../../basics/text.js';
import { orNothing, unlessAborted } from '../../client/time.js';
import { guardTree, HAS_SIGNALS, signalTree } from '../../runtime/process-tree.js';
import { reasonOf } from '../../runtime/text.js';
import { EXIT } from '../errors.js';
import { type CliIo, say } from '../io.js';
import { exitOf } from './leased-command.js';

/** How much of the end of a check's stderr is kept for the message. */
const MAX_ERROR_CHARS = 200;
/** A process's last output can arrive after its exit. The pipe stays open if a child has inherited it. */
const LAST_OUTPUT_MS = 100;

export interface CheckFlags {
  readonly check?: string;
  /** In milliseconds. */
  readonly checkInterval: number;
  /** In milliseconds. */
  readonly checkTimeout: number;
}

/** Runs the `--check` of `keep`. Without that flag, it always passes. */
export class HealthCheck {
  readonly #io: CliIo;
  readonly #flags: CheckFlags;
  /** The result of the last check. */
  #hasPassed: boolean | undefined;

  constructor(io: CliIo, flags: CheckFlags) {
    this.#io = io;
    this.#flags = flags;
  }

  /** Repeats the check until it has the wanted result, or until `signal` aborts. Says when it starts to fail. */
  async until(passes: boolean, signal: AbortSignal): Promise<void> {
    const { check, checkInterval } = this.#flags;
    if (check === undefined) {
      if (!passes) await once(signal, 'abort');
      return;
    }
    while (this.#hasPassed !== passes) {
      if (this.#hasPassed !== undefined) await this.#io.pause(checkInterval, signal);
      if (signal.aborted) return;
      const failure = await this.#run(check, signal).catch((error: unknown) => `could not run: ${reasonOf(error)}`);
      if (signal.aborted) return;
      if (failure !== undefined && this.#hasPassed !== false)
        void say(this.#io, `waiting for the check to pass; it ${printable(failure)}`);
      this.#hasPassed = failure === undefined;
    }
  }

  /** Returns why the check failed, or `undefined` if it passed. Leaves none of its processes behind. */
  async #run(line: string, signal: AbortSignal): Promise<string | undefined> {
    const { checkTimeout } = this.#flags;
    const options: SpawnOptions = { detached: HAS_SIGNALS, env: this.#io.env, stdio: ['ignore', 'ignore', 'pipe'] };
    const shell = spawn(line, { ...options, shell: true });
    await once(shell, 'spawn');
    const dismissGuard = guardTree(shell, 0);
    const closed = new Promise((resolve) => shell.once('close', resolve));
    let errors = '';
    shell.stderr?.setEncoding('utf8').on('data', (text: string) => {
      errors = (errors + text).slice(-MAX_ERROR_CHARS);
    });
    try {
      const code = await orNothing(checkTimeout, signal, (limited) => unlessAborted(exitOf(shell), limited));
      if (code === undefined) return `did not finish within ${durationText(checkTimeout)}`;
      if (code === EXIT.ok) return undefined;
      await orNothing(LAST_OUTPUT_MS, signal, (limited) => unlessAborted(closed, limited));
      const lastLine = errors.trim().split('\n').at(-1);
      return `exited with ${code}${lastLine ? `: ${lastLine}` : ''}`;
    } finally {
      // Windows finds a tree by its root's pid, which another process may have by now.
      if (HAS_SIGNALS || shell.exitCode === null) signalTree(shell, 'SIGKILL');
      shell.stderr?.destroy();
      shell.unref();
      dismissGuard();
    }
  }
}
