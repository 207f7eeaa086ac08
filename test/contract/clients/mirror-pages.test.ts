import { expect, onTestFinished, test, vi } from 'vitest';
import { Copy } from '../../../src/client/mirror/copy.js';
import { startTestNode } from '../support/test-node.js';

test('a mirror lists a page at a time, and the cluster continues a listing if the copy is gone', async () => {
  const node = await startTestNode();
  onTestFinished(() => node.stop());
  const keys = Array.from({ length: 2100 }, (_, at) => `k/${10_000 + at}`);
  await Promise.all(keys.map((key) => node.client.put(key, 'x')));
  const mirror = node.client.mirror('k/');
  await mirror.ready();
  expect(await mirror.keys()).toEqual(keys);
  expect((await mirror.list('k/', { after: keys[99], values: true })).map(({ key }) => key)).toEqual(keys.slice(100));

  const pages = vi.spyOn(Copy.prototype, 'keys');
  onTestFinished(() => pages.mockRestore());
  const listed: string[] = [];
  for await (const key of mirror.keys()) if (listed.push(key) === 1) mirror.close();
  expect(listed).toEqual(keys);
  expect(Math.max(...pages.mock.results.map(({ value }) => value.length))).toBe(1000);
});
