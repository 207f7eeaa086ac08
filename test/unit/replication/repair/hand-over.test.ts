import { beforeEach, describe, expect, it } from 'vitest';
import { DELETED } from '../../../../src/basics/version.js';
import type { ReplicaOutcome } from '../../../../src/ports/transport.js';
import type { Copies } from '../../../../src/replication/repair/hand-over.js';
import { answerOf, ClusterBench, infoOf } from '../../../support/cluster-bench.js';
import { entry } from '../../../support/entries.js';
import { Replica } from '../../../support/replica.js';

let bench: ClusterBench;
let replicas: Map<string, Replica>;
/** Members that fail every request, and the outcome they return. */
let deaf: Map<string, ReplicaOutcome>;

const VALUES = 20;
const SILENT = { kind: 'timeout' } as const;
const STOPPING = { kind: 'busy', retryAfterMs: 1000 } as const;

beforeEach(() => {
  bench = new ClusterBench();
  const { clock, transport } = bench;
  replicas = new Map();
  deaf = new Map();
  transport.onSend = answerOf;
  transport.onAsk = (to, request): ReplicaOutcome => {
    const id = to.host.replace('.test', '');
    const refusal = deaf.get(id);
    if (refusal !== undefined) return refusal;
    const answer = replica(id).answer(request);
    return {
      kind: 'ok',
      answer: { ...answer, from: id, instance: 'i', sentMs: clock.nowMs(), clusterMs: clock.nowMs() },
    };
  };
  for (let i = 0; i < VALUES; i++) bench.store.put(entry(clock.nowMs(), { key: `k/${i}` }));
});

function replica(id: string): Replica {
  const found = replicas.get(id);
  if (found === undefined) throw new Error(`no replica ${id}`);
  return found;
}

/** Adds empty members. The first has been running the longest. */
async function members(ids: readonly string[], options: { readonly maxBytes?: number } = {}): Promise<void> {
  for (const id of ids) replicas.set(id, new Replica(bench.clock, options));
  await bench.verify(...ids.map((id) => infoOf(id, { incarnation: replicas.size + ids.indexOf(id) })));
}

/** How many of this node's values each member stores. */
function held(): readonly number[] {
  return [...replicas.values()].map(({ store }) => store.keys({ prefix: 'k/' }).keys.length);
}

interface Stop {
  /** Number of values with no known copy on another node. */
  readonly unshared: number;
  readonly copies: Copies;
  /** How long the handover took. */
  readonly tookMs: number;
}

/** Runs the handover for at most 5 s, and calls `meanwhile` every 100 ms. */
async function stop(settled: Promise<void> = Promise.resolve(), meanwhile = (_ms: number) => {}): Promise<Stop> {
  const over = new AbortController();
  const handOver = bench.cluster.repair.handOver();
  const startMs = bench.clock.monotonicMs();
  let endMs: number | undefined;
  void handOver.run(settled, over.signal).then(() => {
    endMs ??= bench.clock.monotonicMs();
  });
  for (let i = 0; i < 50 && endMs === undefined; i++) {
    await bench.clock.run(100);
    meanwhile(bench.clock.monotonicMs() - startMs);
  }
  over.abort();
  const { unshared, copies } = handOver;
  return { unshared, copies, tookMs: (endMs ?? bench.clock.monotonicMs()) - startMs };
}

describe('a stopping node', () => {
  it('hands over its values, including recent writes, and fetches nothing', async () => {
    await members(['a', 'b']);
    replica('a').put('only there');
    expect(await stop()).toEqual({ unshared: 0, copies: { values: VALUES, holders: 2, wanted: 2 }, tookMs: 0 });
    expect(held()).toEqual([VALUES, VALUES]);
    expect(bench.store.get('only there')).toBeUndefined();
  });

  it('does not send values that a member already has', async () => {
    await members(['a', 'b']);
    await stop();
    for (const { asked } of replicas.values()) asked.length = 0;
    expect((await stop()).copies.holders).toBe(2);
    const given = [...replicas.values()].flatMap(({ asked }) =>
      asked.flatMap((q) => (q.op === 'give' ? q.entries : [])),
    );
    expect(given).toEqual([]);
  });

  it('waits for a quorum of the remaining nodes, but not for unresponsive members', async () => {
    await members(['a', 'b', 'c', 'd']);
    deaf.set('a', SILENT).set('c', SILENT);
    const { copies, tookMs } = await stop();
    expect(copies).toEqual({ values: VALUES, holders: 2, wanted: 2 });
    expect(tookMs).toBeLessThan(500);
    expect(held()).toEqual([0, VALUES, 0, VALUES]);
  });

  it('waits for a slow member that the quorum needs', async () => {
    await members(['a', 'b']);
    deaf.set('a', SILENT);
    const { copies, tookMs } = await stop(undefined, (ms) => ms >= 3000 && deaf.clear());
    expect(copies.holders).toBe(2);
    expect(tookMs).toBeGreaterThanOrEqual(3000);
    expect(tookMs).toBeLessThan(4000);
  });

  it('stops waiting for a member that has left or is full', async () => {
    await members(['a', 'b']);
    await members(['full'], { maxBytes: 1 });
    deaf.set('a', SILENT);
    const { unshared, copies, tookMs } = await stop(undefined, (ms) => ms >= 1000 && bench.cluster.members.leave('a'));
    expect({ unshared, copies }).toEqual({ unshared: 0, copies: { values: VALUES, holders: 1, wanted: 2 } });
    expect(tookMs).toBeLessThan(1500);
  });

  it('does not count a member that starts stopping during the handover', async () => {
    await members(['a', 'b']);
    let settle = (): void => undefined;
    const settled = new Promise<void>((resolve) => (settle = resolve));
    const { unshared, copies } = await stop(settled, (ms) => {
      if (ms < 1000) return;
      deaf.set('a', STOPPING);
      settle();
    });
    expect({ unshared, copies }).toEqual({ unshared: 0, copies: { values: VALUES, holders: 1, wanted: 1 } });
  });

  it('finishes immediately and reports its values as unshared if all members are stopping too', async () => {
    await members(['a', 'b']);
    deaf.set('a', STOPPING).set('b', STOPPING);
    const { unshared, tookMs } = await stop();
    expect(unshared).toBe(VALUES);
    expect(tookMs).toBeLessThan(500);
  });

  it('reports the values that may be missing elsewhere when it times out', async () => {
    await members(['a', 'b']);
    deaf.set('a', SILENT).set('b', SILENT);
    expect(await stop()).toMatchObject({ unshared: VALUES, tookMs: 5000 });
  });

  it('hands over deletions too, but counts only values', async () => {
    const nowMs = bench.clock.nowMs();
    bench.store.put(entry(nowMs, { key: 'gone', text: '', version: { ms: nowMs, logical: 0, origin: DELETED } }));
    await members(['a']);
    deaf.set('a', SILENT);
    expect(await stop()).toMatchObject({ unshared: VALUES, copies: { values: VALUES } });
    deaf.clear();
    expect(await stop()).toMatchObject({ unshared: 0, copies: { values: VALUES, holders: 1 } });
    expect(replica('a').store.entry('gone')).toBeDefined();
  });

  it('finishes immediately if its store is empty', async () => {
    bench = new ClusterBench();
    await bench.verify(infoOf('a', { incarnation: 1 }));
    expect(await stop()).toMatchObject({ unshared: 0, copies: { values: 0 }, tookMs: 0 });
  });
});
