import type { ChildProcess } from 'node:child_process';
import { resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { eventually } from '../../../scripts/lib/node-process.js';
import { PYTHON } from '../history/python-clients.js';
import type { Progress } from '../options.js';
import { OPERATOR } from './operator.js';
import type { Site } from './site.js';

const PYTHON_PROGRAM = resolve('test/drills/machines/program.py');
const COMMANDS = {
  JavaScript: `node '${fileURLToPath(import.meta.resolve('./program.js'))}'`,
  Python: `env PYTHONPATH='${resolve('clients/python')}' '${PYTHON}' -B '${PYTHON_PROGRAM}'`,
} as const;

/** What a program has reported during one part of the drill. */
export interface Tally {
  rounds: number;
  failures: number;
  /** The longest time between two good rounds. */
  pauseMs: number;
}

/** A running program that writes, counts and holds a lock. */
export class Program {
  readonly language: keyof typeof COMMANDS;
  readonly #process: ChildProcess;
  #tally: Tally = { rounds: 0, failures: 0, pauseMs: 0 };
  #lastGoodMs: number | undefined;
  #lastFailure = '';

  /** @param settings shell commands that export the URL, the token and the CA */
  constructor(language: keyof typeof COMMANDS, site: Site, settings: string, progress: Progress) {
    this.language = language;
    const child = site.spawn(OPERATOR, `${settings}\nexec ${COMMANDS[language]}`);
    this.#process = child;
    createInterface(child.stderr).on('line', (line) => progress(`  ${language} warns: ${line}`));
    createInterface(child.stdout).on('line', (line) => {
      if (line === 'ok') return this.#countRound();
      this.#tally.failures += 1;
      if (line !== this.#lastFailure) progress(`  ${language} failed: ${line}`);
      this.#lastFailure = line;
    });
  }

  /** Resolves once the program has finished a good round that began after this call. */
  async works(withinMs: number): Promise<void> {
    const goal = this.#tally.rounds + 2;
    await eventually(() => this.#tally.rounds >= goal, `the ${this.language} program works`, withinMs);
  }

  /** Returns the tally so far, and starts a new one. */
  takeTally(): Tally {
    const tally = this.#tally;
    this.#tally = { rounds: 0, failures: 0, pauseMs: 0 };
    return tally;
  }

  stop(): void {
    this.#process.kill('SIGKILL');
  }

  #countRound(): void {
    const nowMs = performance.now();
    this.#tally.rounds += 1;
    this.#tally.pauseMs = Math.max(this.#tally.pauseMs, nowMs - (this.#lastGoodMs ?? nowMs));
    this.#lastGoodMs = nowMs;
  }
}
