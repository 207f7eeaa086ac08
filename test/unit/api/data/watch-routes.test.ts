import { expect, test } from 'vitest';
import { WatchRoutes } from '../../../../src/api/data/watch-routes.js';
import type { Core } from '../../../../src/api/parts/core.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import { MissedWrites } from '../../../../src/replication/receiving/missed-writes.js';
import { LEAST_BUDGETS } from '../../../../src/runtime/memory-plan.js';
import { MemoryStore } from '../../../../src/store/memory-store.js';
import { entry } from '../../../support/entries.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { MIB, retainedBytes } from '../../../support/retained.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

function watching(budgets?) {
  const virtual = new VirtualClock();
  const ports = { clock: new ClusterClock(virtual), log: new RecordingLog(), metrics: new ReadableMetrics(), budgets };
  const store = new MemoryStore(ports, { maxBytes: 0 });
  const parent = { watchers: 0 };
  const watchParent = () => {
    parent.watchers++;
    return () => parent.watchers--;
  };
  const tree = { transient: { watchParent } };
  const cluster = { repair: { missedWrites: new MissedWrites(ports) }, lag: {}, calls: { lookups: {} } };
  const core = {
    clock: ports.clock,
    store,
    state: { now: {}, removals: { subscribe: () => undefined } },
    tree,
    cluster,
  };
  const routes = new WatchRoutes(ports, 'self', core as unknown as Core, { trustProxy: false });
  const poll = (since?: number) => routes.poll({ prefixes: [''], wantsCutOff: false }, since, 1000, () => undefined);
  return { virtual, store, poll, parent };
}

test("keeps an attached node's parent under watch only while a poll is open", async () => {
  const { virtual, poll, parent } = watching();
  const since = Number(/id: (\d+)/.exec(String(await poll()))?.[1]);
  expect(parent.watchers).toBe(0);
  void poll(since);
  expect(parent.watchers).toBe(1);
  await virtual.run(1000);
  expect(parent.watchers).toBe(0);
});

test('limits the bytes that a sent change keeps of the buffer pool', async () => {
  const { virtual, store, poll } = watching();
  const first = Number(/^id: (\d+)/.exec(String(await poll()))?.[1]);
  const changes = 1000;
  const bytes = retainedBytes(() => {
    for (let i = 0; i < changes; i++) {
      store.put(entry(virtual.nowMs()));
      void poll(first + i);
      // Other requests use up the pool between two changes.
      for (let other = 0; other < 8; other++) Buffer.allocUnsafe(1024);
    }
  });
  expect(bytes).toBeLessThan(3 * MIB);
  await virtual.run(10);
  expect(String(await poll(first)).match(/event: written/g)).toHaveLength(changes);
});

test('answers 1,000 polls of the same keys within the budget for sessions, and each still gets every change', async () => {
  const { virtual, store, poll } = watching(LEAST_BUDGETS);
  const idsIn = (answer) => Array.from(String(answer).matchAll(/^id: (\d+)/gm), ([, id]) => Number(id));
  const [first] = idsIn(await poll());
  const polls = Array.from({ length: 1000 }, () => poll(first));
  for (let at = 0; at < 100; at++) store.put(entry(virtual.nowMs(), { key: `k${at}` }));
  await virtual.run(10);
  const answers = await Promise.all(polls);
  expect(answers.reduce((sum, answer) => sum + answer.byteLength, 0)).toBeLessThan(LEAST_BUDGETS.sessions);
  const seen = idsIn(answers.at(-1)).slice(1);
  expect(seen.length).toBeLessThan(100);
  await virtual.run(10);
  seen.push(...idsIn(await poll(seen.at(-1))).slice(1));
  expect(seen).toEqual(Array.from({ length: 100 }, (_, at) => first + 1 + at));
});

/** Opens polls, stores a value, and returns how long the polls took to report it. */
async function msUntilHeard({ virtual, store, poll }: ReturnType<typeof watching>, watchers: number): Promise<number> {
  const since = Number(/id: (\d+)/.exec(String(await poll()))?.[1]);
  const startMs = virtual.nowMs();
  let answers: unknown[] | undefined;
  void Promise.all(Array.from({ length: watchers }, () => poll(since))).then((all) => (answers = all));
  store.put(entry(startMs, { key: `k${since}` }));
  await virtual.run(0);
  while (answers === undefined) await virtual.run(1);
  for (const answer of answers) expect(String(answer)).toContain('event: written');
  return virtual.nowMs() - startMs;
}

test.each([
  { watchers: 1, delays: [0, 1, 1] },
  { watchers: 12, delays: [0, 10, 10] },
  { watchers: 1000, delays: [10, 10, 10] },
])('reports a run of writes to $watchers watchers after $delays ms', async ({ watchers, delays }) => {
  const node = watching();
  for (const ms of delays) expect(await msUntilHeard(node, watchers)).toBe(ms);
  await node.virtual.run(10);
  expect(await msUntilHeard(node, watchers)).toBe(delays[0]);
});
