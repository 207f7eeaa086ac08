import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { concurrently } from '../scripts/lib/concurrently.js';
import { percentile } from '../scripts/lib/figures.js';
import { withFolder } from '../scripts/lib/folder.js';
import { startGroup } from '../scripts/lib/node-process.js';
import type { KindNode } from '../scripts/live-wire-compat/cluster/nodes.js';
import {
  type Generator,
  keysFor,
  type Load,
  type LoadedCluster,
  type LoadResult,
  WORKLOADS,
  type Workload,
} from './generator.js';
import { EXISTING_KEYS, keyOf, NewKeys, shareOf } from './keys.js';
import type { Conditions, Figure, Sample } from './measurement.js';
import { cpuSecondsOf } from './nodes.js';

const VALUE_BYTES = 1024;

/** How long to wait before reading a server's memory, so that it can collect garbage and return memory to the OS. */
export const SETTLE_MS = 3000;

function expectedStatus(workload: Workload): number {
  return workload === 'get' ? 200 : 201;
}

export function pathOf(key: string): string {
  return `/v1/data/${key}`;
}

/**
 * Directs loads to the first node.
 *
 * @param loads how many loads of new keys the nodes will get
 */
export function clusterOfNodes(nodes: readonly KindNode[], loads: number): LoadedCluster {
  if (nodes[0] === undefined) throw new TypeError('the cluster has no node');
  return { url: nodes[0].base, processes: nodes, newKeys: new NewKeys(loads) };
}

export const VALUE: Uint8Array = Buffer.alloc(VALUE_BYTES, 'x');

const CONCURRENCY = 64;

/** Writes the first `count` keys and resolves with the number of responses other than 201. */
export async function fill(url: URL, count: number = EXISTING_KEYS.count): Promise<number> {
  const agent = new Agent({ keepAlive: true, maxSockets: CONCURRENCY });
  let failed = 0;
  try {
    await concurrently(count, CONCURRENCY, async (index) => {
      if ((await put(agent, new URL(pathOf(keyOf(index)), url))) !== 201) failed += 1;
    });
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
    // Unit tests import this file, and run without the benchmarks' packages.
    const { default: autocannon } = await import('autocannon');
    const { cluster, workload, connections, seconds } = load;
    const { method, hasNewKeys } = WORKLOADS[workload];
    const keys = keysFor(load);
    const latenciesMs: number[] = [];
    let unexpected = 0;
    let connection = 0;
    let startedMs = 0;
    let endedMs = 0;
    const run = autocannon({
      url: cluster.url.origin,
      connections,
      ...(hasNewKeys ? { amount: keys.count } : { duration: seconds }),
      // Building a request costs more than sending it, so build them all before the clock starts.
      setupClient: (client) => {
        const paths = shareOf(keys, connections, connection++).map(pathOf);
        client.setRequests(paths.map((path) => ({ method, path, ...(method === 'PUT' && { body: VALUE }) })));
        startedMs = performance.now();
      },
    });
    run.on('response', (_client, status, _bytes, elapsedMs) => {
      // autocannon itself notices the end only at its next full second.
      endedMs = performance.now();
      if (status === expectedStatus(workload)) latenciesMs.push(elapsedMs);
      else unexpected += 1;
    });
    const { errors } = await run;
    return summariseLoad(endedMs - startedMs, latenciesMs, unexpected + errors);
  },
};

/** @param latenciesMs of the successful requests only */
export function summariseLoad(elapsedMs: number, latenciesMs: readonly number[], unexpected: number): LoadResult {
  const sorted = Float64Array.from(latenciesMs).sort();
  return {
    requests: sorted.length,
    perSecond: sorted.length / (elapsedMs / 1000),
    p50Ms: percentile(sorted, 50),
    p99Ms: percentile(sorted, 99),
    unexpected,
  };
}

const WRK = 'wrk';

export function isWrkInstalled(): boolean {
  return spawnSync(WRK, ['--version']).error === undefined;
}

/** wrk is a separate process, written in C. It uses a few µs of CPU per request, but can't stop after a number of keys. */
export const wrkGenerator: Generator = {
  name: 'wrk (autocannon for new keys)',
  run(load: Load): Promise<LoadResult> {
    if (WORKLOADS[load.workload].hasNewKeys) return autocannonGenerator.run(load);
    return withFolder(async (folder) => {
      const script = join(folder, 'load.lua');
      writeFileSync(script, scriptOf(load));
      return resultOf(await output(load, script));
    });
  },
};

async function output(load: Load, script: string): Promise<string> {
  const { connections, seconds, cluster } = load;
  const flags = ['-t1', `-c${connections}`, `-d${seconds}s`, '--timeout', '10s', '-s', script];
  const child = startGroup([WRK, ...flags, cluster.url.origin], process.env);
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
function scriptOf({ workload }: Load): string {
  const { method } = WORKLOADS[workload];
  const paths = shareOf(EXISTING_KEYS, 1, 0).map((key) => JSON.stringify(pathOf(key)));
  const count = `
other = 0
function response(status) if status ~= ${expectedStatus(workload)} then other = other + 1 end end`;
  return `
local requests, n = {}, 0
local thread
function setup(t) thread = t end
function init()
  local body = ${method === 'PUT' ? `string.rep("x", ${VALUE_BYTES})` : 'nil'}
  for i, path in ipairs({${paths.join(',')}}) do requests[i] = wrk.format("${method}", path, nil, body) end
end
function request() n = n % #requests + 1; return requests[n] end
${method === 'PUT' ? count : ''}
function done(summary, latency)
  local errors = summary.errors
  local other = ${method === 'PUT' ? 'thread:get("other")' : 'errors.status'}
  local succeeded = summary.requests - other
  other = other + errors.connect + errors.read + errors.write + errors.timeout
  io.write(string.format("${MARK}%d %d %d %d %d \\n",
    succeeded, summary.duration, latency:percentile(50), latency:percentile(99), other))
end
`;
}

/** A load result plus the CPU time per request, in µs, summed over all nodes. */
export interface CostedResult extends LoadResult {
  readonly cpuUs: number;
}

export async function runLoad(generator: Generator, load: Load): Promise<CostedResult> {
  const { processes } = load.cluster;
  const before = cpuSecondsOf(processes);
  const result = await generator.run(load);
  const cpuUs = ((cpuSecondsOf(processes) - before) * 1e6) / result.requests;
  return { ...result, cpuUs };
}

/** Runs a load once to warm up, and then again to measure it. */
export async function runWarmLoad(
  { generator, loadSeconds, warmUpSeconds }: Pick<Conditions, 'generator' | 'loadSeconds' | 'warmUpSeconds'>,
  load: Omit<Load, 'seconds'>,
): Promise<CostedResult> {
  await generator.run({ ...load, seconds: warmUpSeconds });
  return runLoad(generator, { ...load, seconds: loadSeconds });
}

/**
 * Returns the table rows for one load.
 *
 * @param detail follows the workload's name in the title
 */
export function loadFigures(id: string, workload: Workload, detail: string): readonly Figure[] {
  return [
    { id: `${id}.rate`, title: `${WORKLOADS[workload].title}, ${detail}`, unit: '/s', better: 'higher' },
    { id: `${id}.p50`, title: '  latency, median', unit: 'ms', better: 'lower' },
    { id: `${id}.p99`, title: '  latency, 99th percentile', unit: 'ms', better: 'lower' },
    { id: `${id}.cpu`, title: '  CPU per request, all servers', unit: 'µs', better: 'lower' },
    { id: `${id}.unexpected`, title: '  failed requests, not counted above', unit: '', better: 'lower' },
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
