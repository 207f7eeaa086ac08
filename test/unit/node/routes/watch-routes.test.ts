import { expect, test } from 'vitest';
import { ClusterClock } from '../../../../src/gossip/ports/cluster-clock.js';
import type { Core } from '../../../../src/node/core.js';
import { WatchRoutes } from '../../../../src/node/routes/watch-routes.js';
import { MemoryStore } from '../../../../src/node/store/memory-store.js';
import { entry } from '../../../support/entries.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { MIB, retainedBytes } from '../../../support/retained.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test('limits the bytes that a sent change keeps of the buffer pool', async () => {
  const virtual = new VirtualClock();
  const ports = { clock: new ClusterClock(virtual), log: new RecordingLog(), metrics: new ReadableMetrics() };
  const store = new MemoryStore(ports, { maxBytes: 0 });
  const core = { clock: ports.clock, store, serving: { removals: { subscribe: () => undefined } }, tree: {} };
  const routes = new WatchRoutes(ports, 'self', core as unknown as Core, { trustProxy: false });
  const poll = (since?: number) => routes.poll({ prefix: '', canFailOver: false }, since, 1000, () => undefined);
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
  expect(String(await poll(first)).match(/event: written/g)).toHaveLength(changes);
});
