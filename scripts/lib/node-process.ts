import { type ChildProcess, execFileSync, type StdioOptions, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { errorText } from '../../src/basics/error.js';

/** The built CLI. Tools and tests run from the repository root. */
export const CLI: string = resolve('dist/node/cli/main.js');

const START_TIMEOUT_MS = 30_000;
const STOP_TIMEOUT_MS = 12_000;
/** The response timeout. It is longer than a node's own quorum timeout for writes. */
export const ANSWER_TIMEOUT_MS = 30_000;
const MIN_POLL_MS = 10;
const MAX_POLL_MS = 100;
const MAX_LOG_CHARS = 1024 * 1024;

/**
 * Polls until `condition` holds and returns the elapsed milliseconds. A condition that throws counts as false. Rejects
 * on timeout with an error that mentions `what`.
 *
 * Unless `everyMs` is set, polling slows down over time, because each poll also takes CPU time from the nodes.
 */
export async function eventually(
  condition: () => Promise<unknown> | unknown,
  what: string,
  withinMs = 15_000,
  everyMs?: number,
): Promise<number> {
  const startedMs = performance.now();
  for (;;) {
    let why = '';
    try {
      if (await condition()) return performance.now() - startedMs;
    } catch (error) {
      why = `; last error: ${errorText(error)}`;
    }
    const elapsedMs = performance.now() - startedMs;
    if (elapsedMs >= withinMs) throw new Error(`timed out after ${withinMs} ms waiting for: ${what}${why}`);
    await delay(everyMs ?? Math.min(Math.max(elapsedMs / 10, MIN_POLL_MS), MAX_POLL_MS));
  }
}

/**
 * The start of the ephemeral port range. We stay below it, because the system quickly reuses ports released in that
 * range.
 */
const FIRST_GIVEN_PORT = 32_768;
const FIRST_FREE_PORT = 10_240;

/** Returns distinct loopback ports that were free a moment ago. */
export async function freePorts(count: number): Promise<readonly number[]> {
  const servers: Server[] = [];
  while (servers.length < count) {
    const server = createServer().listen(randomInt(FIRST_FREE_PORT, FIRST_GIVEN_PORT), '127.0.0.1');
    const isFree = await once(server, 'listening').then(
      () => true,
      () => false,
    );
    if (isFree) servers.push(server);
  }
  const ports = servers.map((server) => Number((server.address() as { port: number }).port));
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}

export async function freePort(): Promise<number> {
  return (await freePorts(1))[0] ?? 0;
}

/**
 * Process groups that may still be running. Killing the whole group also kills a node that runs under a wrapper such as
 * npx or a shell.
 */
const groups = new Set<number>();
let isWatching = false;

/**
 * Starts a command in a new process group. The group is killed when this process exits, unless this process gets
 * SIGKILL.
 */
export function startGroup(
  [command = '', ...args]: readonly string[],
  env: NodeJS.ProcessEnv,
  stdio: StdioOptions = ['ignore', 'pipe', 'pipe'],
): ChildProcess {
  endGroupsAtExit();
  const child = spawn(command, args, { env: withoutUserState(env, args), detached: true, stdio });
  if (child.pid !== undefined) groups.add(child.pid);
  return child;
}

/**
 * Keeps a node out of the user's state directory, where it would find the state of earlier runs. Unless `env` has a
 * home or state directory of its own, the node gets no default data directory.
 */
function withoutUserState(env: NodeJS.ProcessEnv, args: readonly string[]): NodeJS.ProcessEnv {
  const name = env['XDG_STATE_HOME'] === undefined ? 'HOME' : 'XDG_STATE_HOME';
  const isOwn = env[name] !== undefined && env[name] !== process.env[name];
  if (isOwn) return env;
  // The variable avoids a warning, but would override a configuration file's directory.
  const mayNameDir = (env['REPRAM_DATA_DIR'] ?? env['REPRAM_CONFIG']) !== undefined || args.includes('--config');
  return { ...(!mayNameDir && { REPRAM_NO_DATA_DIR: 'true' }), ...env, XDG_STATE_HOME: '/dev/null' };
}

/** Signals a whole process group. Returns false if the group is gone. */
export function signalGroup(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    process.kill(-pid, signal);
    return true;
  } catch {
    groups.delete(pid);
    return false;
  }
}

function killAllGroups(): void {
  for (const pid of groups) signalGroup(pid, 'SIGKILL');
}

function endGroupsAtExit(): void {
  if (isWatching) return;
  isWatching = true;
  process.on('exit', killAllGroups);
  for (const [signal, code] of Object.entries({ SIGINT: 130, SIGTERM: 143, SIGHUP: 129 })) {
    process.on(signal, () => process.exit(code));
  }
}

/** A peer as listed by `/v1/topology`. */
export interface ListedPeer {
  readonly id: string;
  readonly address: string;
  readonly http_port: number;
  readonly enclave: string;
}

export interface ProcessAnswer {
  readonly status: number;
  readonly headers: Headers;
  readonly body: Buffer;
  readonly text: string;
}

export interface SpawnOptions {
  /** Overrides the command passed to the constructor. */
  readonly command?: readonly string[];
  /** Extra environment variables for this and all later starts. */
  readonly env?: Readonly<Record<string, string>>;
  /** File descriptor for standard error. By default, standard error is captured in `log`. */
  readonly stderr?: number;
}

/** Runs a node in a separate process, as an operator would, and provides an HTTP client for it. */
export class NodeProcess {
  readonly id: string;
  readonly host: string;
  readonly port: number;
  readonly #command: readonly string[];
  readonly #fetch: typeof fetch;
  #env: NodeJS.ProcessEnv;
  #child: ChildProcess | undefined;
  #log = '';

  constructor(
    id: string,
    port: number,
    env: NodeJS.ProcessEnv,
    {
      host = '127.0.0.1',
      command = [process.execPath, CLI],
      fetch = globalThis.fetch,
    }: { host?: string; command?: readonly string[]; fetch?: typeof globalThis.fetch } = {},
  ) {
    this.id = id;
    this.host = host;
    this.port = port;
    this.#command = command;
    this.#fetch = fetch;
    this.#env = {
      PATH: process.env['PATH'],
      REPRAM_HOST: host,
      REPRAM_ADDRESS: host,
      REPRAM_NETWORK: 'private',
      REPRAM_RATE_LIMIT: '1000000',
      REPRAM_NODE_ID: id,
      REPRAM_HTTP_PORT: String(port),
      ...env,
    };
  }

  get url(): string {
    return `${this.#env['REPRAM_TLS_CERT_FILE'] === undefined ? 'http' : 'https'}://${this.endpoint}`;
  }

  protected get variables(): Readonly<NodeJS.ProcessEnv> {
    return this.#env;
  }

  /** The `host:port` form used in seed lists. */
  get endpoint(): string {
    return `${this.host}:${this.port}`;
  }

  /** The node's process id, which is also its process group id. 0 before the first start. */
  get pid(): number {
    return this.#child?.pid ?? 0;
  }

  get hasExited(): boolean {
    const child = this.#child;
    return child === undefined || child.pid === undefined || child.exitCode !== null || child.signalCode !== null;
  }

  /** The node's output since its last start, limited to the last million characters. */
  get log(): string {
    return this.#log;
  }

  lastLines(count: number): string {
    return this.#log.trimEnd().split('\n').slice(-count).join('\n');
  }

  /** Starts or restarts the node on the same port and waits until it answers. Throws early if the process fails. */
  async start(options: SpawnOptions = {}): Promise<this> {
    await this.spawn(options);
    // Exit code 0 isn't a failure: a shell exits with 0 after starting the node in the background.
    const hasFailed = async (): Promise<boolean> => this.hasExited && (await this.exited()) !== 0;
    const isDecided = async (): Promise<boolean> => (await hasFailed()) || (await this.isUp());
    const inTime = await eventually(isDecided, '', START_TIMEOUT_MS).catch(() => undefined);
    if (inTime !== undefined && !(await hasFailed())) return this;
    const how = this.hasExited ? `exited with ${await this.exited()}` : 'is not answering';
    throw new Error(`${this.id} ${how}:\n${this.lastLines(12)}`);
  }

  async spawn({ command = this.#command, env, stderr }: SpawnOptions = {}): Promise<void> {
    this.#env = { ...this.#env, ...env };
    const child = startGroup(command, this.#env, ['ignore', 'pipe', stderr ?? 'pipe']);
    this.#child = child;
    this.#log = '';
    for (const stream of [child.stdout, child.stderr]) {
      stream?.setEncoding('utf8').on('data', (text: string) => {
        this.#log = (this.#log + text).slice(-MAX_LOG_CHARS);
      });
    }
    await once(child, 'spawn');
  }

  /** Signals only the process itself, not its children. */
  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal);
  }

  /** Waits for the process to exit and returns its exit code or the signal that killed it. */
  async exited(): Promise<number | NodeJS.Signals> {
    const child = this.#child;
    if (child === undefined) return 0;
    if (!this.hasExited) await once(child, 'exit');
    return child.exitCode ?? child.signalCode ?? 0;
  }

  /** Kills the process and its children immediately. */
  async kill(): Promise<void> {
    await this.#end('SIGKILL');
  }

  /** Stops the node gracefully, and kills it if that takes too long. */
  async stop(): Promise<void> {
    await this.#end('SIGTERM');
    await this.#end('SIGKILL');
  }

  async #end(signal: NodeJS.Signals): Promise<void> {
    const { pid } = this;
    if (pid === 0 || !signalGroup(pid, signal)) return;
    await eventually(() => !signalGroup(pid, 0), `${this.id} to exit`, STOP_TIMEOUT_MS).catch(() => undefined);
  }

  async request(path: string, init: RequestInit = {}): Promise<ProcessAnswer> {
    const signal = AbortSignal.timeout(ANSWER_TIMEOUT_MS);
    const response = await this.#fetch(this.url + path, { signal, ...init });
    const body = Buffer.from(await response.arrayBuffer());
    return { status: response.status, headers: response.headers, body, text: body.toString() };
  }

  async json<T>(path: string): Promise<T> {
    const { status, text } = await this.request(path);
    if (status !== 200) throw new Error(`GET ${path} on ${this.id}: ${status}`);
    return JSON.parse(text) as T;
  }

  async isUp(): Promise<boolean> {
    const health = await this.json<{ node_id: string }>('/v1/health').catch(() => undefined);
    return health?.node_id === this.id;
  }

  async isReady(): Promise<boolean> {
    return (await this.request('/readyz')).status === 200;
  }

  async peers(): Promise<readonly ListedPeer[]> {
    return (await this.json<{ peers: ListedPeer[] }>('/v1/topology')).peers;
  }

  async peerIds(): Promise<string[]> {
    return (await this.peers()).map((peer) => peer.id).sort();
  }

  write(key: string, value: string | Uint8Array, ttlSeconds = 600): Promise<ProcessAnswer> {
    const path = `/v1/data/${encodeURIComponent(key)}?ttl=${ttlSeconds}`;
    return this.request(path, { method: 'PUT', body: value });
  }

  read(key: string, method = 'GET'): Promise<ProcessAnswer> {
    return this.request(`/v1/data/${encodeURIComponent(key)}`, { method });
  }

  /** Writes a value and returns the HTTP status. */
  async put(key: string, value: string | Uint8Array, ttlSeconds?: number): Promise<number> {
    return (await this.write(key, value, ttlSeconds)).status;
  }

  /** Returns the value, or `undefined` if the key doesn't exist. */
  async get(key: string): Promise<Buffer | undefined> {
    const { status, body } = await this.read(key);
    if (status === 200) return body;
    if (status === 404) return undefined;
    throw new Error(`GET ${key} on ${this.id}: ${status}`);
  }

  /**
   * Returns the value of one series (`name{label="value"}`), or the sum of all series with that name. NaN if nothing
   * matches.
   */
  async metric(series: string): Promise<number> {
    const { text } = await this.request('/v1/metrics');
    const lines = text.split('\n').filter((line) => line.startsWith(`${series} `) || line.startsWith(`${series}{`));
    if (lines.length === 0) return Number.NaN;
    return lines.reduce((sum, line) => sum + Number(line.slice(line.lastIndexOf(' '))), 0);
  }
}

/** Waits until each node lists exactly the other nodes. With `mayKnowMore`, extra peers are allowed. */
export function untilComplete(nodes: readonly NodeProcess[], withinMs = 60_000, mayKnowMore = false): Promise<number> {
  const lacks = async (node: NodeProcess): Promise<readonly string[]> => {
    const listed = new Set(await node.peerIds());
    const others = nodes.filter((other) => other !== node).map(({ id }) => id);
    const wrong = others.filter((id) => !listed.has(id)).map((id) => `${node.id} does not list ${id}`);
    return mayKnowMore || listed.size <= others.length ? wrong : [...wrong, `${node.id} lists ${[...listed]}`];
  };
  const isComplete = async (): Promise<boolean> => {
    const wrong = (await Promise.all(nodes.map(lacks))).flat();
    if (wrong.length > 0) throw new Error(wrong.join(', '));
    return true;
  };
  return eventually(isComplete, 'every node to list all the others', withinMs, 50);
}

/** Field indexes in /proc/pid/stat (see proc(5)), counting from the field after the command name. */
const PROCESS_GROUP = 2;
const USER_TICKS = 11;
const SYSTEM_TICKS = 12;

let ticksPerSecond: number | undefined;

/** CPU seconds used by the process group so far, or undefined on systems without /proc. */
export function cpuSeconds(group: number): number | undefined {
  ticksPerSecond ??= Number(execFileSync('getconf', ['CLK_TCK'], { encoding: 'utf8' }));
  const ticks = sumOf(group, (_, stat) => Number(stat[USER_TICKS]) + Number(stat[SYSTEM_TICKS]));
  return ticks === undefined ? undefined : ticks / ticksPerSecond;
}

/** Resident memory of the process group in MiB, or NaN on systems without /proc. */
export function residentMiB(group: number): number {
  const kib = sumOf(group, (pid) => {
    return Number(/^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0);
  });
  return (kib ?? Number.NaN) / 1024;
}

function sumOf(group: number, read: (pid: string, stat: readonly string[]) => number): number | undefined {
  try {
    const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name));
    return pids.reduce((sum, pid) => sum + ofOne(pid, group, read), 0);
  } catch {
    return undefined;
  }
}

/** Returns the result of `read` for one process, or 0 if the process is in another group or has just exited. */
function ofOne(pid: string, group: number, read: (pid: string, stat: readonly string[]) => number): number {
  try {
    const text = readFileSync(`/proc/${pid}/stat`, 'utf8');
    // The command name may contain spaces and parentheses, so only split the text after the last parenthesis.
    const stat = text.slice(text.lastIndexOf(')') + 2).split(' ');
    return Number(stat[PROCESS_GROUP]) === group ? read(pid, stat) : 0;
  } catch {
    return 0;
  }
}
