import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { Followed } from '../../../src/cli/mcp/followed.js';
import type { Client } from '../../../src/client/client.js';
import { Copy } from '../../../src/client/mirror/copy.js';
import { connect } from '../../../src/client/node.js';
import { startTestNode } from '../support/test-node.js';

const node = await startTestNode();
afterAll(() => node.stop());

test('followed waits read the copy only when it changes', async () => {
  const client = connect(node.url) as Client;
  onTestFinished(() => client.close());
  const { version } = await node.client.put('team/key', 'old');
  const followed = new Followed(client, ['team/']);
  await followed.mirrors[0]?.ready();
  expect((await followed.wait('team/key', { for: 0 }))?.text()).toBe('old');

  const written = followed.wait('team/key', { for: 10, after: version });
  const change = followed.watch('team/inbox/', { existing: true })[Symbol.asyncIterator]().next();
  const spies = [vi.spyOn(Copy.prototype, 'all'), vi.spyOn(Copy.prototype, 'keys')];
  onTestFinished(() => void vi.restoreAllMocks());
  expect(await followed.wait('team/none', { for: 0.25 })).toBeUndefined();
  // At most one scan for the start of each call.
  expect(spies.flatMap(({ mock }) => mock.calls).length).toBeLessThanOrEqual(3);

  await node.client.put('team/key2', 'other');
  await Promise.all([node.client.put('team/key', 'new'), node.client.put('team/inbox/1', 'hello')]);
  expect([(await written)?.text(), (await change).value.key]).toEqual(['new', 'team/inbox/1']);
  await expect(followed.wait('team/none', { for: 10, signal: AbortSignal.timeout(1) })).rejects.toThrow();
});
