import { afterAll, beforeAll, expect, test } from 'vitest';
import { WebSocket } from 'ws';
import { connect, type Entry } from '../../src/client/index.js';
import { ProcessCluster } from '../support/process-cluster.js';

const cluster = new ProcessCluster();
beforeAll(() => cluster.start(3));
afterAll(() => cluster.stop());

const increment = (entry?: Entry) => (entry?.json<number>() ?? 0) + 1;

/** In Unix milliseconds. */
const expiryOf = (entry?: Entry) => (entry ? entry.createdAt.getTime() + 1000 * entry.ttl : Number.NaN);

test('24 clients that update one counter 20 times each reach 480, and its expiry stays', async () => {
  // On a busy machine, an unlucky call can keep losing for longer than the default timeout.
  const clients = Array.from({ length: 24 }, (_, i) =>
    connect(cluster.node(i % 3).url, { timeout: '5m', WebSocket: i % 2 === 0 && WebSocket }),
  );
  /** The expiry of the first value, as each client that read it saw it. */
  const firstExpiries: number[] = [];
  const count = (entry?: Entry) => {
    if (entry?.json() === 1) firstExpiries.push(expiryOf(entry));
    return increment(entry);
  };
  const results: unknown[] = [];
  const errors: string[] = [];
  await Promise.all(
    clients.map(async (repram) => {
      for (let i = 0; i < 20; i++) {
        await repram.update('counter', count, { initialTtl: '10m' }).then(
          (updated) => results.push(updated?.value),
          (error: unknown) => errors.push(String(error)),
        );
      }
    }),
  );
  expect.soft(errors).toEqual([]);
  expect.soft(new Set(results).size).toBe(480);
  for (const { url } of cluster.nodes) {
    const entry = await connect(url).getEntry('counter', { quorum: true });
    expect.soft(entry?.json()).toBe(480);
    expect(Math.abs(expiryOf(entry) - Math.min(...firstExpiries))).toBeLessThan(500);
  }
}, 300_000);
