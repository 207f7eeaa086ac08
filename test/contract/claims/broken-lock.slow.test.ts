import { once } from 'node:events';
import { expect, onTestFinished, test } from 'vitest';
import { startTestNode } from '../support/test-node.js';

test('a holder with a long TTL soon notices that its lock was broken, and others keep theirs', async () => {
  const node = await startTestNode();
  onTestFinished(() => node.stop());
  const kept = await node.client.claim('kept', { ttl: '1h' });
  const broken = await node.client.claim('broken', { ttl: '1h' });
  await node.client.delete('broken', { force: true });
  await once(broken.signal, 'abort');
  expect(broken.signal.reason).toMatchObject({ code: 'lease_lost', message: expect.stringContaining('deleted') });
  expect(kept.signal.aborted).toBe(false);
  await kept.release();
  expect(await node.client.locks()).toEqual([]);
}, 30_000);
