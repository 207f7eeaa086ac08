import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';

const CLI = resolve('dist/node/cli/main.js');
/** How long a command that is just starting may take to record its process id, in milliseconds. */
const UNDER_WAY_MS = 200;

/** Returns the `sh` code blocks of a Markdown page, or only those between `heading` and the next heading. */
export function commandsIn(path: string, heading?: string): readonly string[] {
  const page = readFileSync(path, 'utf8');
  const text = heading === undefined ? page : page.split(/^##+ /m).find((part) => part.startsWith(`${heading}\n`));
  if (text === undefined) throw new Error(`${path} has no heading "${heading}"`);
  return [...text.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, commands = '']) => commands);
}

/** A temporary folder for running a guide's commands, with `repram-node` on the PATH. */
export class GuideFolder {
  readonly path: string = mkdtempSync(join(tmpdir(), 'repram-guide-'));
  readonly #command = join(this.path, 'repram-node');
  readonly #commands = join(this.path, 'commands');

  constructor() {
    const lines = ['#!/bin/sh', `echo $$ "$@" >> '${this.#commands}'`, `exec '${process.execPath}' '${CLI}' "$@"`];
    writeFileSync(this.#command, `${lines.join('\n')}\n`, { mode: 0o755 });
  }

  /** Every `repram-node` invocation so far, oldest first. */
  get commands(): readonly { readonly pid: number; readonly line: string }[] {
    const lines = existsSync(this.#commands) ? readFileSync(this.#commands, 'utf8').trim().split('\n') : [];
    return lines.map((line) => ({ pid: Number.parseInt(line, 10), line }));
  }

  async run(script: string, variables: NodeJS.ProcessEnv = {}): Promise<{ code: number; output: string }> {
    const env = { PATH: `${this.path}:${process.env['PATH']}`, HOME: this.path, ...variables };
    const shell = spawn('sh', ['-c', script], { cwd: this.path, env, stdio: ['ignore', 'pipe', 'pipe'] });
    let output = '';
    for (const stream of [shell.stdout, shell.stderr]) stream.on('data', (chunk) => (output += chunk));
    const [code] = await once(shell, 'close');
    return { code, output };
  }

  /** Kills all remaining processes, including any that they are just starting, and removes the folder. */
  async end(): Promise<void> {
    rmSync(this.#command);
    while (this.commands.filter(({ pid }) => kill(pid)).length > 0) await delay(UNDER_WAY_MS);
    rmSync(this.path, { recursive: true });
  }
}

/** Returns false if there was no process to kill. */
export function kill(pid: number): boolean {
  try {
    return process.kill(pid, 'SIGKILL');
  } catch {
    return false;
  }
}
