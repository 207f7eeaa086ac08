import { type ChildProcessByStdio, spawn, spawnSync } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import type { ClientCall, ClientResult, DrivenClient } from './client-calls.js';

/** Relative to the project's root, where npm runs the drills. */
const PROGRAM = 'test/drills/history/python-clients.py';
export const PYTHON: string = process.env['PYTHON'] ?? 'python3';

export function hasPython(): boolean {
  return spawnSync(PYTHON, ['-c', 'import sys; sys.exit(sys.version_info < (3, 9))']).status === 0;
}

type Reply = ClientResult & { readonly first: number; readonly crash?: string };

/** One process that runs all Python clients. Each client makes one call at a time. */
export class PythonClients {
  readonly #process: ChildProcessByStdio<Writable, Readable, null>;
  readonly #replies = new EventEmitter();
  readonly #exited = new AbortController();

  constructor(urls: readonly string[]) {
    const env = { PATH: process.env['PATH'], PYTHONPATH: 'clients/python' };
    this.#process = spawn(PYTHON, ['-B', PROGRAM, ...urls], { env, stdio: ['pipe', 'pipe', 'inherit'] });
    this.#process.on('close', () => this.#exited.abort(new Error('the Python clients have exited')));
    this.#process.stdin.on('error', (error) => this.#exited.abort(error));
    createInterface(this.#process.stdout).on('line', (line) => {
      const reply = JSON.parse(line) as Reply;
      this.#replies.emit(String(reply.first), reply);
    });
  }

  client(first: number): DrivenClient {
    return { call: (call) => this.#ask(first, call), close: () => this.#ask(first, { verb: 'close' }) };
  }

  stop(): void {
    this.#process.kill();
  }

  async #ask(first: number, call: ClientCall | { readonly verb: 'close' }): Promise<ClientResult> {
    this.#process.stdin.write(`${JSON.stringify({ first, ...call })}\n`);
    const [reply] = (await once(this.#replies, String(first), { signal: this.#exited.signal })) as [Reply];
    if (reply.crash !== undefined) throw new Error(`a Python client crashed: ${reply.crash}`);
    return reply;
  }
}
