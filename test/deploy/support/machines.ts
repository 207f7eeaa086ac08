import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { CLI, startGroup } from '../../../scripts/lib/node-process.js';

/** A network namespace with its own /etc/hosts. It has no name, so it disappears with its processes. Needs root. */
export class Machine {
  /** The output of all its nodes. */
  log = '';
  readonly #home = mkdtempSync(join(tmpdir(), 'repram-machine-'));
  readonly env: NodeJS.ProcessEnv = { PATH: `${process.env['PATH']}:/usr/sbin:/sbin`, HOME: this.#home };
  readonly #holder = spawn('unshare', ['--net', '--mount', 'sh', '-c', 'echo; exec cat']);
  readonly #nodes: ChildProcess[] = [];
  readonly #enter = ['--target', `${this.#holder.pid}`, '--net', '--mount'];

  static async create(): Promise<Machine> {
    const machine = new Machine();
    await once(machine.#holder.stdout, 'data');
    machine.setHosts('');
    await machine.sh('ip link set lo up; mount --bind "$HOME/hosts" /etc/hosts');
    return machine;
  }

  get pid(): number | undefined {
    return this.#holder.pid;
  }

  setHosts(lines: string): void {
    writeFileSync(join(this.#home, 'hosts'), `127.0.0.1 localhost\n${lines}\n`);
  }

  sh(script: string): Promise<string> {
    return this.run('sh', '-ec', script);
  }

  /** Returns the command's output. Rejects if it fails. */
  async run(...command: string[]): Promise<string> {
    return (await promisify(execFile)('nsenter', [...this.#enter, ...command], { env: this.env })).stdout.trim();
  }

  cli(...args: string[]): Promise<string> {
    return this.run(process.execPath, CLI, ...args);
  }

  startNode(...flags: string[]): void {
    const node = startGroup(['nsenter', ...this.#enter, process.execPath, CLI, ...flags], this.env);
    node.stderr?.on('data', (text) => {
      this.log += text;
    });
    this.#nodes.push(node);
  }

  async killNodes(): Promise<void> {
    await Promise.all(this.#nodes.splice(0).map((child) => child.kill('SIGKILL') && once(child, 'exit')));
  }

  async remove(): Promise<void> {
    await Promise.all([...this.#nodes, this.#holder].map((child) => child.kill('SIGKILL') && once(child, 'exit')));
    rmSync(this.#home, { recursive: true });
  }
}
