import { createHash } from 'node:crypto';
import { afterAll, expect, test } from 'vitest';
import type { Overview } from '../../../src/api/status/overview-json.js';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, json } from '../support/ask.js';
import { TreeNodes } from '../support/tree-nodes.js';

/** About 180 kB of the page are the client, which makes its changes. */
const MAX_PAGE_BYTES = 280_000;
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

test('both lists of nodes have the storage, round trip and lag of each running node', async () => {
  const [near, far] = (await nodes.substrates('near', 'far')) as [RunningNode, RunningNode];
  const paths = ['/v1/overview', '/v1/cluster/nodes'];
  const vitals = async (path: string) => {
    const listed = (await (await fetch(near.url + path)).json()) as Pick<Overview, 'nodes'>;
    return listed.nodes.map(({ storage, round_trip_ms, lag_ms }) => ({ keys: storage?.keys, round_trip_ms, lag_ms }));
  };
  const own = { keys: 0, lag_ms: expect.any(Number) };
  for (const path of paths)
    await expect.poll(() => vitals(path)).toEqual([own, { ...own, round_trip_ms: expect.any(Number) }]);
  await far.stop();
  for (const path of paths) await expect.poll(() => vitals(path)).toEqual([own, {}]);
});

test('the overview counts all queues, and lists the first 100 by name', async () => {
  const node = await nodes.start({});
  const post = async (path: string) => (await ask(node.port, 'POST', `/v1/queues/${path}`)).status;
  expect(await overviewOf(node)).toMatchObject({ queues: [], queues_total: 0 });
  await expect.poll(() => post('mail/add')).toBe(201);
  for (const path of ['mail/add', 'mail/add', 'mail/take?lease=10m', 'later/add?delay=10m']) await post(path);
  for (let number = 0; number < 99; number++) await post(`other-${number}/add`);
  await post('a-newcomer/add');
  const { queues, queues_total: total } = await overviewOf(node);
  expect([queues.length, total]).toEqual([100, 102]);
  expect(queues.slice(0, 2)).toEqual([
    { name: 'later', waiting: 0, running: 0, delayed: 1, set_aside: 0, expired: 0, oldest_age: null },
    { name: 'mail', waiting: 2, running: 1, delayed: 0, set_aside: 0, expired: 0, oldest_age: expect.any(Number) },
  ]);
});

test('the overview shows the start of the oldest tasks of a queue, with their errors', async () => {
  const { port } = await nodes.start({});
  const post = async (path: string, body = '') =>
    (await ask(port, 'POST', `/v1/queues/mail/${path}`, { body: Buffer.from(body) })).status;
  const queue = async (name: string) => json(await ask(port, 'GET', `/v1/overview?queue=${name}`))['queue'];
  const lease = `lease_id=${'x'.repeat(16)}`;
  await expect.poll(() => post('add?id=bad', '€'.repeat(1000))).toBe(201);
  await post(`take?${lease}`);
  await post(`retry?id=bad&set_aside=true&${lease}`, 'no such user');
  for (let id = 0; id < 21; id++) for (const path of [`add?id=${id}`, `take?lease=10m&${lease}${id}`]) await post(path);
  await post(`renew?id=0&lease=10m&${lease}0`);
  expect(await queue('mail')).toMatchObject({
    running: Array.from({ length: 20 }, (_, id) => ({ id: String(id) })),
    set_aside: [{ id: 'bad', value: '€'.repeat(85), size: 3000, error: 'no such user' }],
  });
  expect(await queue('unused')).toMatchObject({ backlog: [0], running: [], set_aside: [] });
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
