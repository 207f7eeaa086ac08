import { createHash } from 'node:crypto';
import { afterAll, expect, test } from 'vitest';
import type { RunningNode } from '../../src/node/node.js';
import type { Overview } from '../../src/node/status/overview-json.js';
import { ask, json } from './support/ask.js';
import { TreeNodes } from './support/tree-nodes.js';

const MAX_PAGE_BYTES = 60_000;
const BROWSER = { headers: ['Accept: text/html,application/xhtml+xml,*/*;q=0.8'] };

const nodes = new TreeNodes();
afterAll(() => nodes.stop());

async function overviewOf({ port }: RunningNode): Promise<Overview> {
  return json(await ask(port, 'GET', '/v1/overview')) as unknown as Overview;
}

test('any node reports which nodes are attached to which, and the quorum', async () => {
  const [first, second] = (await nodes.substrates('first', 'second')) as [RunningNode, RunningNode];
  const laptop = await nodes.child('laptop', [second]);
  const carried = async (node: RunningNode) => {
    return (await overviewOf(node)).nodes.map(({ id, state, children }) => ({ id, state, children }));
  };
  const alive = { state: 'alive', children: [] };
  await expect
    .poll(() => carried(first))
    .toEqual([
      { ...alive, id: 'first' },
      { ...alive, id: 'second', children: ['laptop'] },
    ]);
  expect((await overviewOf(first)).enclaves).toEqual([{ name: 'default', live: 2, replicas: 2, quorum: 2 }]);
  await expect.poll(() => carried(laptop)).toContainEqual({ ...alive, id: 'second', children: ['laptop'] });
  expect(await overviewOf(laptop)).toMatchObject({ role: 'transient', parent: 'second', enclaves: [] });
});

test('browsers get the page, with a CSP that allows only its own script and style', async () => {
  const { port } = await nodes.start({});
  const { status, headers, body } = await ask(port, 'GET', '/', BROWSER);
  expect([status, headers['content-type'], headers['x-frame-options']]).toEqual([
    200,
    'text/html; charset=utf-8',
    'DENY',
  ]);
  expect(body.byteLength).toBeLessThan(MAX_PAGE_BYTES);
  const policy = String(headers['content-security-policy']);
  expect(policy).not.toContain('unsafe');
  for (const element of ['script', 'style']) {
    const [, content = ''] = new RegExp(`<${element}>(.+?)</${element}>`, 's').exec(body.toString()) ?? [];
    expect(policy).toContain(`${element}-src 'sha256-${createHash('sha256').update(content).digest('base64')}'`);
  }
});

test('the page and the overview return 404 if the page is disabled', async () => {
  const { port } = await nodes.start({ noPage: true });
  for (const path of ['/', '/v1/overview']) {
    expect(await ask(port, 'GET', path, BROWSER)).toMatchObject({ status: 404 });
  }
});
