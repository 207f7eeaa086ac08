import { afterAll, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { freePort, NodeProcess } from '../../../scripts/lib/node-process.js';
import { connect, type Repram } from '../../../src/client/index.js';
import { earlierRelease } from '../../support/earlier-release.js';
import { startTestNode } from '../support/test-node.js';

const old = new NodeProcess('old', await freePort(), {});
let started: Promise<unknown> | undefined;

beforeEach(({ skip }) => {
  started ??= old.start({ command: earlierRelease(skip, '0.9.0') });
  return started.then(() => {});
});
afterAll(() => old.kill());

function client(urls: readonly string[], onWarning = vi.fn()): Repram {
  const repram = connect(urls, { onWarning });
  onTestFinished(() => repram.close());
  return repram;
}

test.for<[string, (repram: Repram) => PromiseLike<unknown>]>([
  ['get', (repram) => repram.get('a')],
  ['put', (repram) => repram.put('a', 'x')],
  ['increment', (repram) => repram.increment('n')],
  ['claim', (repram) => repram.claim('a')],
  ['wait', (repram) => repram.wait('a')],
  ['keep', (repram) => repram.keep('a', 'x')],
  ['watch', (repram) => repram.watch('a').next()],
  ['mirror', (repram) => repram.mirror('a').get('a')],
  ['add', (repram) => repram.queue('q').add('x')],
  ['work', (repram) => repram.queue('q').work(() => {})],
])('%s names the node that is too old, and its release', async ([, call]) => {
  await expect(call(client([old.url]))).rejects.toMatchObject({
    code: 'node_too_old',
    message: expect.stringMatching(`^${old.url} runs repram-node 0.9.0, .*to 0.10.0`),
  });
});

test('a node that is too old gets no take and no increment', async () => {
  const add = () => fetch(`${old.url}/v1/queues/kept/add`, { method: 'POST', body: 'x' });
  await expect.poll(async () => (await add()).status, { timeout: 10_000 }).toBe(201);
  await expect(client([old.url]).queue('kept').take()).rejects.toThrow('too old');
  await expect(client([old.url]).increment('kept')).rejects.toThrow('too old');
  expect(await (await fetch(`${old.url}/v1/queues/kept`)).json()).toMatchObject({ waiting: 1, running: 0 });
  expect((await fetch(`${old.url}/v1/data/kept`)).status).toBe(404);
});

test('with several URLs, the client uses another node and warns once', async () => {
  const node = await startTestNode();
  const onWarning = vi.fn();
  onTestFinished(() => node.stop());
  await node.client.put('k', 'new');
  await fetch(`${old.url}/v1/data/k`, { method: 'PUT', body: 'old' });
  const repram = client([old.url, node.url], onWarning);
  expect(new Set(await Promise.all(Array.from({ length: 200 }, () => repram.get('k'))))).toEqual(new Set(['new']));
  expect(await repram.increment('n')).toMatchObject({ value: 1 });
  expect(onWarning).toHaveBeenCalledExactlyOnceWith(expect.stringContaining(`${old.url} runs repram-node 0.9.0`));
});
