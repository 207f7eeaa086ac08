import { afterEach, beforeEach, expect, test } from 'vitest';
import type { RunningNode } from '../../../src/node/node.js';
import { ask, json } from '../support/ask.js';
import { TreeNodes } from '../support/tree-nodes.js';

const nodes = new TreeNodes({ maxChildren: 1, drainTimeoutMs: 0 });
let members: RunningNode[];

beforeEach(async () => {
  members = await nodes.substrates('n1', 'n2', 'n3');
  await Promise.all(members.map(({ ready }) => ready));
  await nodes.child('ada', members.slice(0, 1));
});
afterEach(() => nodes.stop());

function call({ port }: RunningNode, method: string, path: string) {
  return ask(port, method, path, { headers: ['Host: localhost'] });
}

test('every member explains why an attached node cannot be removed', async () => {
  for (const member of members) {
    const { status, body } = await call(member, 'DELETE', '/v1/cluster/nodes/ada?force=true');
    expect([status, String(body)]).toEqual([400, expect.stringMatching(/attached to "n1".*administrator/)]);
    expect((await call(member, 'DELETE', '/v1/cluster/nodes/nobody')).status).toBe(404);
  }
});

test('if all slots are taken, both sides say so, and next says no', async () => {
  const member = members[1] as RunningNode;
  const next = async () => json(await call(member, 'GET', '/v1/cluster/next'));
  const status = async (node: RunningNode) => json(await call(node, 'GET', '/v1/status?verbose'));
  await nodes.child('bob', members);
  await expect.poll(next).toMatchObject({ ok: true });
  await nodes.child('cy', members);
  expect(await next()).toMatchObject({ ok: false, detail: expect.stringContaining('room for none') });
  expect(await status(member)).toMatchObject({
    assessment: { state: 'healthy' },
    no_slots: { nodes: ['n2', 'n1', 'n3'] },
  });
  const late = await nodes.transient('dee', members);
  await expect.poll(() => status(late)).toMatchObject({ alone: { detail: expect.stringContaining('--max-children') } });
});
