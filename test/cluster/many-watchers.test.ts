import { expect, onTestFinished, test, vi } from 'vitest';
import { MAX_WATCHERS } from '../../src/api/data/watch-routes.js';
import { connect } from '../../src/client/index.js';
import { ask } from '../contract/support/ask.js';
import { EventReader } from '../contract/support/event-reader.js';
import { silentLog, startTestNode } from '../contract/support/test-node.js';
import { callTool } from '../support/call-tool.js';

const PER_ADDRESS = MAX_WATCHERS / 2;

/** Starts a node with the least memory, and fills one address's share of its streams. */
async function watched() {
  const memory = { bytes: 256 * 1024 * 1024, from: 'cgroup' } as const;
  const node = await startTestNode({}, silentLog, { memory });
  const readers: EventReader[] = [];
  onTestFinished(async () => {
    for (const reader of readers) reader.close();
    await node.stop();
  });
  while (readers.length < PER_ADDRESS)
    readers.push(await EventReader.open(node.port, `?prefix=inbox/${readers.length}/`, {}, '/v1/watch'));
  return { node, readers };
}

test('over 1,000 watchers from one address each get their own change, and further ones are told why not', async () => {
  const { node, readers } = await watched();
  expect(readers.length).toBeGreaterThan(1000);
  await Promise.all(readers.map((_, at) => node.client.put(`inbox/${at}/1`, 'hello')));
  for (const [at, reader] of readers.entries())
    expect([await reader.next(), await reader.next()]).toMatchObject([{ kind: 'hello' }, { key: `inbox/${at}/1` }]);

  const refusal = `Too many subscribers to key changes from this address: the limit is ${PER_ADDRESS}`;
  expect((await ask(node.port, 'GET', '/v1/watch')).body.toString()).toBe(refusal);

  // An agent that can't watch still gets its value, from a later listing.
  const notes = connect(`127.0.0.1:${node.port}`, { WebSocket: false, timeout: 9 });
  const watching = vi.spyOn(notes, 'watch');
  const wait = callTool('repram_wait', { prefix: 'empty/' }, { notes, signal: new AbortController().signal });
  await expect.poll(() => watching.mock.calls.length).toBe(1);
  await node.client.put('empty/late', 'hello');
  expect(await wait).toMatchObject({ key: 'empty/late', data: 'hello' });
});
