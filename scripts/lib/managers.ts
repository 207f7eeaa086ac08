import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { CLI, eventually } from './node-process.js';

const SCRIPT = resolve('deploy/start-manager.sh');
const GROUP = 'managers';
const LOOK_MS = 1000;
const START_MS = 60_000;
/** How long to wait for a start script that is already running to write its pid file. */
const UNDER_WAY_MS = 100;

/** A manager that was started on this machine. */
export interface Manager {
  readonly nodeId: string;
  /** The manager's slot, such as `L1`. */
  readonly logicalId: string;
  readonly pid: number;
}

/** One slot in the group, as reported by a manager. */
interface GroupSlot {
  readonly logical_id: string;
  readonly node_id: string | null;
  readonly state: string;
}

/** The group's next healing steps. */
export interface HealingPlan {
  readonly detail: string;
  readonly starts: readonly { readonly logical_id: string; readonly by_logical_id: string; readonly in_ms: number }[];
}

interface ManagersOptions {
  readonly size: number;
  /** Extra environment variables for every manager. */
  readonly env?: Readonly<Record<string, string>>;
  /**
   * Shell code that replaces the default provisioner. Two shell functions are available: `work` runs the default
   * provisioner, and `first` succeeds only on its first call for each slot.
   */
  readonly provisioner?: string;
}

/** A group of real managers on loopback that start each other with `deploy/start-manager.sh`. */
export class Managers {
  readonly size: number;
  readonly #directory = mkdtempSync(join(tmpdir(), 'repram-managers-'));
  readonly #env: NodeJS.ProcessEnv;
  readonly #atExit = (): void => this.end();

  constructor({ size, env = {}, provisioner = 'work "$1"' }: ManagersOptions) {
    this.size = size;
    const programs = join(this.#directory, 'bin');
    mkdirSync(programs);
    // The wrapper refuses to start more managers once this process has exited.
    writeProgram(join(programs, 'repram-node'), [
      `kill -0 ${process.pid} || exit`,
      'export REPRAM_HOST=127.0.0.1 REPRAM_ADDRESS=127.0.0.1 REPRAM_RATE_LIMIT=1000000',
      `exec '${process.execPath}' '${CLI}' "$@"`,
    ]);
    const healCommand = join(programs, 'heal');
    writeProgram(healCommand, [
      `work() { '${SCRIPT}' '${this.#directory}' "$1"; }`,
      `first() { mkdir '${this.#directory}'/"$REPRAM_LOGICAL_ID" 2>/dev/null; }`,
      provisioner,
    ]);
    this.#env = {
      PATH: `${programs}:${process.env['PATH']}`,
      XDG_STATE_HOME: '/dev/null',
      REPRAM_NETWORK: 'private',
      REPRAM_GROUP: GROUP,
      REPRAM_GROUP_SIZE: String(size),
      REPRAM_HEAL_COMMAND: `'${healCommand}'`,
      ...env,
    };
    process.on('exit', this.#atExit);
  }

  /** Starts all managers and waits until each holds its slot. Healing is paused in the meantime. */
  async start(): Promise<this> {
    this.#startOne('L1', '');
    await eventually(() => this.#order('pause'), 'the first manager to claim its slot', START_MS);
    const peer = new URL(this.#urlOf(this.running[0]?.nodeId ?? '') ?? '').host;
    for (let place = 2; place <= this.size; place++) this.#startOne(`L${place}`, peer);
    await this.complete(START_MS);
    await this.resume();
    return this;
  }

  /** Every manager that was ever started, in no particular order. */
  get started(): readonly Manager[] {
    return readdirSync(this.#directory)
      .filter((name) => name.endsWith('.pid'))
      .flatMap((name) => {
        const pid = Number(readFileSync(join(this.#directory, name), 'utf8'));
        const nodeId = name.slice(0, -'.pid'.length);
        return pid > 0 ? [{ nodeId, logicalId: nodeId.split('-')[0] ?? '', pid }] : [];
      });
  }

  /** The managers that are still running, sorted by slot. */
  get running(): readonly Manager[] {
    const running = this.started.filter(({ pid }) => isRunning(pid));
    return running.sort((a, b) => a.logicalId.localeCompare(b.logicalId) || a.pid - b.pid);
  }

  /** Returns a manager's view of the slots, or `undefined` if it doesn't answer. */
  async placesBy(manager: Manager): Promise<readonly GroupSlot[] | undefined> {
    return (await this.#ask<{ readonly members: readonly GroupSlot[] }>(manager, ''))?.members;
  }

  /** Returns a manager's healing plan, or `undefined` if it doesn't answer. */
  planBy(manager: Manager): Promise<HealingPlan | undefined> {
    return this.#ask<HealingPlan>(manager, '/plan');
  }

  /** Whether each slot has one running manager and every manager reports that. */
  async isComplete(): Promise<boolean> {
    const { running } = this;
    if (running.length !== this.size) return false;
    const views = await Promise.all(running.map((manager) => this.placesBy(manager)));
    const ids = running.map(({ nodeId }) => nodeId).join();
    return views.every(
      (places) =>
        places?.every(({ state }) => state === 'alive') && places.map((place) => place.node_id).join() === ids,
    );
  }

  /** Waits until the group is complete and returns the elapsed milliseconds. */
  complete(withinMs: number): Promise<number> {
    return eventually(() => this.isComplete(), `${this.size} managers to see each other`, withinMs);
  }

  /** Resumes healing, even if the hourly limit on starts has been reached. Waits until all managers know. */
  async resume(): Promise<void> {
    await this.#order('resume');
    const isPaused = async (manager: Manager): Promise<boolean> =>
      (await this.planBy(manager))?.detail.includes('healing is paused') ?? true;
    const haveAllHeard = async (): Promise<boolean> => !(await Promise.all(this.running.map(isPaused))).includes(true);
    await eventually(haveAllHeard, 'all managers to resume healing', START_MS);
  }

  kill(...managers: readonly Manager[]): void {
    for (const { pid } of managers) {
      try {
        process.kill(pid, 'SIGKILL');
      } catch {
        // The process has already exited.
      }
    }
  }

  /** Kills all managers, including any that are still being started. */
  end(): void {
    process.off('exit', this.#atExit);
    if (!existsSync(this.#directory)) return;
    rmSync(join(this.#directory, 'bin'), { recursive: true });
    do {
      this.kill(...this.running);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, UNDER_WAY_MS);
    } while (this.running.length > 0);
    rmSync(this.#directory, { recursive: true });
  }

  /** Returns true if any manager accepted the command. */
  async #order(order: 'pause' | 'resume'): Promise<boolean> {
    for (const manager of this.running) {
      if ((await this.#ask(manager, `/${order}`, 'POST')) !== undefined) return true;
    }
    return false;
  }

  async #ask<T>({ nodeId }: Manager, path: string, method = 'GET'): Promise<T | undefined> {
    try {
      const url = `${this.#urlOf(nodeId)}/v1/cluster/groups/${GROUP}${path}`;
      const response = await fetch(url, { method, signal: AbortSignal.timeout(LOOK_MS) });
      return response.ok ? ((await response.json()) as T) : undefined;
    } catch {
      return undefined;
    }
  }

  #startOne(logicalId: string, peers: string): void {
    const env = { ...this.#env, REPRAM_LOGICAL_ID: logicalId, REPRAM_PEERS: peers };
    const { status } = spawnSync(SCRIPT, [this.#directory, 'start'], { env, stdio: 'ignore' });
    if (status !== 0) throw new Error(`failed to start ${logicalId}: exit code ${status}`);
  }

  /** Reads a node's URL from its log. Returns `undefined` while the node is starting. */
  #urlOf(nodeId: string): string | undefined {
    const path = join(this.#directory, `${nodeId}.log`);
    return existsSync(path) ? /"url":"([^"]+)"/.exec(readFileSync(path, 'utf8'))?.[1] : undefined;
  }
}

function writeProgram(path: string, lines: readonly string[]): void {
  writeFileSync(path, `${['#!/bin/sh', ...lines].join('\n')}\n`, { mode: 0o755 });
}

/** Whether a process is running. A zombie counts as not running. */
function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'));
  } catch (error) {
    // Not every system has /proc.
    return (error as NodeJS.ErrnoException).code === 'ENOENT' && !existsSync('/proc/self/stat');
  }
}
