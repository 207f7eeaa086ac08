import { randomBytes } from 'node:crypto';
import { normaliseHost } from '../../basics/address.js';
import { durationText } from '../../basics/duration.js';
import { Refused, Unconfirmed } from '../../client/errors.js';
import type { Repram } from '../../client/types.js';
import { isLoopback } from '../../config/checks.js';
import { clientsOf } from '../api-clients.js';
import { type ClientFlags, givenNodes, print } from '../client-options.js';
import { isConfirmed } from '../cluster/operator-options.js';
import { clusterClient } from '../cluster-client.js';
import { EXIT } from '../errors.js';
import { type CliIo, say } from '../io.js';

export interface BenchFlags extends ClientFlags {
  /** Number of values to write and then read. */
  readonly count: number;
  /** Time limit for each phase (writes, then reads), in milliseconds. */
  readonly for: number;
  /** Size of each value, in bytes. */
  readonly size: number;
  /** Number of concurrent requests. */
  readonly parallel: number;
  readonly yes?: true;
}

/** Results of one phase. The rate and latencies cover successful requests only. */
interface PhaseResults {
  readonly per_second: number;
  readonly p50_ms: number;
  readonly p99_ms: number;
  /** Number of results by HTTP status. Status 0 counts calls that got no response. */
  readonly answers: Readonly<Record<string, number>>;
}

/** A node that gets this share of its rate limit has probably enforced it. The client retries such calls silently. */
const LIMITED_SHARE = 0.8;

/** Returns a percentile of `sorted`, rounded to two decimals. `share` is between 0 and 1. */
function percentile(sorted: readonly number[], share: number): number {
  return Math.round((sorted[Math.ceil(sorted.length * share) - 1] ?? 0) * 100) / 100;
}

function statusOf(error: unknown): number {
  if (error instanceof Unconfirmed) return 202;
  return error instanceof Refused ? error.status : 0;
}

/**
 * Makes one call per key, `flags.parallel` at a time, until the time limit. The keys of successful calls are appended
 * to `done`.
 *
 * @param call resolves with the HTTP status that stands for its result
 */
async function load(
  flags: BenchFlags,
  keys: readonly string[],
  call: (key: string, index: number) => Promise<number>,
  done: string[] = [],
): Promise<PhaseResults> {
  const startMs = performance.now();
  const answers: Record<string, number> = {};
  const timesMs: number[] = [];
  const queue = keys.entries();
  // All workers share one iterator, so each key is sent once.
  const work = async (): Promise<void> => {
    for (const [index, key] of queue) {
      const beganMs = performance.now();
      if (beganMs >= startMs + flags.for) return;
      const result = await call(key, index).catch((error: unknown) => ({ error }));
      const status = typeof result === 'number' ? result : statusOf(result.error);
      answers[status] = (answers[status] ?? 0) + 1;
      if (typeof result !== 'number' || status >= 300) continue;
      timesMs.push(performance.now() - beganMs);
      done.push(key);
    }
  };
  await Promise.all(Array.from({ length: flags.parallel }, work));
  const seconds = (performance.now() - startMs) / 1000;
  const sorted = timesMs.toSorted((a, b) => a - b);
  return {
    per_second: Math.round(sorted.length / seconds),
    p50_ms: percentile(sorted, 0.5),
    p99_ms: percentile(sorted, 0.99),
    answers,
  };
}

function row(name: string, { per_second, p50_ms, p99_ms, answers }: PhaseResults): string[] {
  const counts = Object.entries(answers).map(([status, count]) => `${count} × ${status === '0' ? 'none' : status}`);
  return [name, String(per_second), String(p50_ms), String(p99_ms), counts.join(', ')];
}

/** Describes the `rate_limit` in a node's status. Upstream nodes don't send it. */
function limitText(limit: unknown): string {
  if (limit === null) return 'has no rate limit for this client';
  if (typeof limit !== 'number') return "doesn't report its rate limit";
  return `has a rate limit of ${limit} requests a second for this client, with bursts of twice that (--rate-limit)`;
}

/** `bench`: announces the planned load, writes and reads values, and prints throughput and latency. */
export async function runBench(io: CliIo, flags: BenchFlags): Promise<number> {
  const nodes = givenNodes(io, flags);
  const urls = nodes.map(({ origin, prefix }) => origin + prefix);
  const prefix = `bench/${randomBytes(4).toString('hex')}/`;
  // The first value must last through both phases.
  const ttl = Math.ceil((3 * flags.for) / 1000);
  const values = `${flags.count} new keys with values of ${flags.size} bytes, ${flags.parallel} at a time`;
  await say(io, `writing and reading ${values}, for up to ${durationText(flags.for)} per phase`);
  await say(io, `using ${urls.join(', ')} with key prefix ${prefix} and a TTL of ${ttl} s`);
  const isLocal = nodes.every(({ origin }) => isLoopback(normaliseHost(new URL(origin).hostname) ?? ''));
  if (
    !isLocal &&
    !(await isConfirmed(io, flags, async () => 'These nodes are on other machines. Run a load test against them?'))
  ) {
    return EXIT.failure;
  }
  const limits: Record<string, unknown> = {};
  for (const client of clientsOf(io, flags)) {
    const { rate_limit: limit } = await client.status();
    limits[client.url] = limit;
    await say(io, `${client.url} ${limitText(limit)}`);
  }

  const body = randomBytes(flags.size);
  const settings = { secret: false, isLasting: true, discover: false } as const;
  const clients = await Promise.all(urls.map((url) => clusterClient(io, { ...flags, url }, settings)));
  const at = (index: number): Repram => clients[index % clients.length] as Repram;
  const put = async (key: string, index: number) => ((await at(index).put(key, body, { ttl })).quorum ? 201 : 202);
  // With several nodes, shift the index so that reads tend to go to a different node than the write did.
  const get = async (key: string, index: number) => ((await at(index + 1).getBytes(key)) === undefined ? 404 : 200);
  const keys = Array.from({ length: flags.count }, (_, index) => prefix + index);
  const written: string[] = [];
  const writes = await load(flags, keys, put, written);
  const reads = await load(flags, written, get);

  const perNode = Math.max(writes.per_second, reads.per_second) / urls.length;
  const isReached = (limit: unknown): boolean =>
    typeof limit === 'number' && flags.count > limit * urls.length && perNode >= LIMITED_SHARE * limit;
  if (Object.values(limits).some(isReached)) {
    await say(
      io,
      'the results are close to the rate limit, so they probably show the limit and not the speed of the nodes',
    );
  }
  const header = ['', 'PER SECOND', 'P50 MS', 'P99 MS', 'ANSWERS'];
  const result = { prefix, rate_limits: limits, writes, reads };
  return print(io, flags, result, header, [row('writes', writes), row('reads', reads)]);
}
