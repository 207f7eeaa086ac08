import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import autocannon from 'autocannon';
import { percentile } from '../scripts/lib/figures.js';
import { startGroup } from '../scripts/lib/node-process.js';
import type { KindNode } from '../scripts/live-wire-compat/cluster/nodes.js';
import type { Generator, Load, LoadResult } from './generator.js';
import type { Conditions, Figure, Sample } from './measurement.js';
import { cpuSecondsOf } from './nodes.js';

/** Runs `use` with a temporary folder, and removes the folder afterwards. */
export async function withFolder<T>(use: (folder: string) => Promise<T>): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), 'repram-bench-'));
  // Retry, because servers may write to the folder until they exit.
  const remove = (): void => rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  // On a signal, the process exits without running the `finally` block.
  process.once('exit', remove);
  try {
    return await use(folder);
  } finally {
    process.removeListener('exit', remove);
    remove();
  }
}

const VALUE_BYTES = 1024;

/** The number of keys that a load cycles through. Large enough that writes to the same key never overlap. */
export const LOAD_KEYS = 6400;

function expectedStatus(method: Load['method']): number {
  return method === 'PUT' ? 201 : 200;
}

export function loadPath(index: number): string {
  return `/v1/data/load-${index % LOAD_KEYS}`;
}

export const VALUE: Uint8Array = Buffer.alloc(VALUE_BYTES, 'x');

const CONCURRENCY = 64;

/** Writes `count` keys and resolves with the number of responses other than 201. */
export async function fill(url: URL, count: number, prefix: string): Promise<number> {
  const agent = new Agent({ keepAlive: true, maxSockets: CONCURRENCY });
  let next = 0;
  let failed = 0;
  const work = async (): Promise<void> => {
    while (next < count) {
      const status = await put(agent, new URL(`/v1/data/${prefix}-${next++}`, url));
      if (status !== 201) failed += 1;
    }
  };
  try {
    await Promise.all(Array.from({ length: CONCURRENCY }, work));
    return failed;
  } finally {
    agent.destroy();
  }
}

/** Resolves with the response status. */
export function put(agent: Agent | undefined, url: URL, value: Uint8Array = VALUE): Promise<number> {
  return new Promise((resolve, reject) => {
    const outgoing = request(url, { agent, method: 'PUT', headers: { 'Content-Length': value.byteLength } });
    outgoing.on('error', reject);
    outgoing.on('response', (incoming) => {
      incoming.on('error', reject);
      incoming.on('end', () => resolve(incoming.statusCode ?? 0));
      incoming.resume();
    });
    outgoing.end(value);
  });
}

/** Runs in this process. Uses about 17 µs of CPU per GET and 25 µs per 1 KiB PUT. */
export const autocannonGenerator: Generator = {
  name: 'autocannon',
  async run(load: Load): Promise<LoadResult> {
    const expected = expectedStatus(load.method);
    const latenciesMs: number[] = [];
    let unexpected = 0;
    let connection = 0;
    const startedMs = performance.now();
    const run = autocannon({
      url: load.url.origin,
      connections: load.connections,
      duration: load.seconds,
      setupClient: (client) => client.setRequests(requestsOf(load, connection++)),
    });
    run.on('response', (_client, status, _bytes, elapsedMs) => {
      latenciesMs.push(elapsedMs);
      if (status !== expected) unexpected += 1;
    });
    const { errors } = await run;
    return resultSince(startedMs, latenciesMs, unexpected + errors);
  },
};

/** Summarises a load that has just finished. */
export function resultSince(startedMs: number, latenciesMs: readonly number[], unexpected: number): LoadResult {
  const elapsedSeconds = (performance.now() - startedMs) / 1000;
  const sorted = Float64Array.from(latenciesMs).sort();
  return {
    requests: sorted.length,
    perSecond: sorted.length / elapsedSeconds,
    p50Ms: percentile(sorted, 50),
    p99Ms: percentile(sorted, 99),
    unexpected,
  };
}

/** Prebuilds the requests for this connection's share of the keys. Building a request costs more than sending it. */
function requestsOf(load: Load, connection: number): { method: string; path: string; body?: Uint8Array }[] {
  const share = Math.floor(LOAD_KEYS / load.connections);
  return Array.from({ length: share }, (_, index) => {
    const path = loadPath(connection * share + index);
    return load.method === 'PUT' ? { method: 'PUT', path, body: VALUE } : { method: 'GET', path };
  });
}

const WRK = 'wrk';

export function isWrkInstalled(): boolean {
  return spawnSync(WRK, ['--version']).error === undefined;
}

/** wrk is a separate process, written in C. It uses a few µs of CPU per request. */
export const wrkGenerator: Generator = {
  name: 'wrk',
  run: (load: Load): Promise<LoadResult> =>
    withFolder(async (folder) => {
      const script = join(folder, 'load.lua');
      writeFileSync(script, scriptOf(load));
      return resultOf(await output(load, script));
    }),
};

async function output(load: Load, script: string): Promise<string> {
  const { connections, seconds, url } = load;
  const flags = ['-t1', `-c${connections}`, `-d${seconds}s`, '--timeout', '10s', '-s', script];
  const child = startGroup([WRK, ...flags, url.origin], process.env);
  if (child.stdout === null || child.stderr === null) throw new TypeError('wrk has no stdout or stderr');
  const failed = new Promise<never>((_resolve, reject) => child.once('error', reject));
  const [printed, complaints] = await Promise.race([Promise.all([text(child.stdout), text(child.stderr)]), failed]);
  if (!printed.includes(MARK)) throw new Error(`wrk: ${complaints.trim() || printed.trim()}`);
  return printed;
}

const MARK = 'repram-bench ';

function resultOf(printed: string): LoadResult {
  const [requests = 0, elapsedUs = 0, p50Us = 0, p99Us = 0, unexpected = 0] = printed
    .slice(printed.indexOf(MARK) + MARK.length)
    .split(' ')
    .map(Number);
  const perSecond = requests / (elapsedUs / 1e6);
  return { requests, perSecond, p50Ms: p50Us / 1000, p99Ms: p99Us / 1000, unexpected };
}

/**
 * Returns the Lua script for wrk. It prebuilds the requests and reports times in µs. Checking each status costs CPU, so
 * only PUTs do it; wrk counts failed GETs itself.
 */
function scriptOf({ method }: Load): string {
  const count = `
other = 0
function response(status) if status ~= ${expectedStatus(method)} then other = other + 1 end end`;
  return `
local requests, n = {}, 0
local thread
function setup(t) thread = t end
function init()
  local body = ${method === 'PUT' ? `string.rep("x", ${VALUE_BYTES})` : 'nil'}
  for i = 1, ${LOAD_KEYS} do requests[i] = wrk.format("${method}", "/v1/data/load-" .. (i - 1), nil, body) end
end
function request() n = n % ${LOAD_KEYS} + 1; return requests[n] end
${method === 'PUT' ? count : ''}
function done(summary, latency)
  local errors = summary.errors
  local other = ${method === 'PUT' ? 'thread:get("other")' : 'errors.status'}
  other = other + errors.connect + errors.read + errors.write + errors.timeout
  io.write(string.format("${MARK}%d %d %d %d %d \\n",
    summary.requests, summary.duration, latency:percentile(50), latency:percentile(99), other))
end
`;
}

/** A load result plus the CPU time per request, in µs, summed over all nodes. */
export interface CostedResult extends LoadResult {
  readonly cpuUs: number;
}

export async function runLoad(
  { generator, loadSeconds }: Pick<Conditions, 'generator' | 'loadSeconds'>,
  nodes: readonly Pick<KindNode, 'pid'>[],
  load: Omit<Load, 'seconds'>,
): Promise<CostedResult> {
  const before = cpuSecondsOf(nodes);
  const result = await generator.run({ ...load, seconds: loadSeconds });
  const cpuUs = ((cpuSecondsOf(nodes) - before) * 1e6) / result.requests;
  return { ...result, cpuUs };
}

interface LoadTitles {
  /** What the rate counts, such as `writes`. */
  readonly rate: string;
  readonly cpu: string;
  readonly unexpected: string;
}

/** Returns the table rows for one load. */
export function loadFigures(id: string, titles: LoadTitles): readonly Figure[] {
  return [
    { id: `${id}.rate`, title: titles.rate, unit: '/s', better: 'higher' },
    { id: `${id}.p50`, title: '  latency, median', unit: 'ms', better: 'lower' },
    { id: `${id}.p99`, title: '  latency, 99th percentile', unit: 'ms', better: 'lower' },
    { id: `${id}.cpu`, title: `  ${titles.cpu}`, unit: 'µs', better: 'lower' },
    { id: `${id}.unexpected`, title: `  ${titles.unexpected}`, unit: '', better: 'lower' },
  ];
}

export function loadSample(id: string, result: CostedResult): Sample {
  return {
    [`${id}.rate`]: result.perSecond,
    [`${id}.p50`]: result.p50Ms,
    [`${id}.p99`]: result.p99Ms,
    [`${id}.cpu`]: result.cpuUs,
    [`${id}.unexpected`]: result.unexpected,
  };
}
