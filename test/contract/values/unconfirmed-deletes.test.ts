import { afterAll, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { isLasting } from '../../../src/basics/version.js';
import { Calls } from '../../../src/cluster/calls/calls.js';
import { OPERATIONS } from '../../../src/contract/session-format.js';
import type { RunningNode } from '../../../src/node/node.js';
import { MemoryStore } from '../../../src/store/memory-store.js';
import { ask } from '../support/ask.js';
import { encodeCalls, openSession } from '../support/session-calls.js';
import { TreeNodes } from '../support/tree-nodes.js';

const tree = new TreeNodes();
let nodes: Record<'member' | 'child', RunningNode>;
beforeEach(async () => {
  if (nodes !== undefined) return;
  const member = await tree.substrate('member');
  nodes = { member, child: await tree.child('child', [member]) };
  await expect.poll(async () => (await ask(nodes.child.port, 'DELETE', '/v1/data/none')).status).toBe(404);
});
afterAll(() => tree.stop());

/** Runs `work`, and expects a node to store a lasting deletion of the key with about this TTL. */
async function expectDeletion(key: string, seconds: number, work: () => Promise<void>): Promise<void> {
  const put = vi.spyOn(MemoryStore.prototype, 'put');
  onTestFinished(() => put.mockRestore());
  await work();
  const stored = () => put.mock.calls.find(([entry]) => entry.key === key && isLasting(entry.version))?.[0];
  await expect.poll(() => stored()?.ttlSeconds).toBeCloseTo(seconds, -2);
}

/** Makes the next plain write return 202. */
function loseQuorum(): void {
  const { begin } = Calls.prototype;
  const spy = vi.spyOn(Calls.prototype, 'begin').mockImplementationOnce(function (this: Calls, value, onDone) {
    begin.call(this, value, (_, entry) => onDone('pending', entry));
  });
  onTestFinished(() => spy.mockRestore());
}

test.each(['member', 'child'] as const)('a %s takes the seconds over HTTP, up to its maximum TTL', async (name) => {
  for (const [text, seconds] of Object.entries({ '600': 600, '20m': 1200, '9999999d': 34_560_000 })) {
    await expectDeletion(name + text, seconds, async () => {
      const path = `/v1/data/${name}${text}?hold=false&unconfirmed=${text}`;
      expect((await ask(nodes[name].port, 'DELETE', path)).status).toBe(404);
    });
  }
});

test.each(['member', 'child'] as const)('a %s takes the seconds in a session, up to its maximum TTL', async (name) => {
  const { ws, answers } = await openSession(nodes[name].port);
  onTestFinished(() => ws.terminate());
  for (const [id, ttl] of [600, 2 ** 32 - 1].entries()) {
    const key = `${name}/${id}`;
    await expectDeletion(key, Math.min(ttl, 34_560_000), async () => {
      ws.send(encodeCalls([[id, { operation: OPERATIONS.DELETE, key, ttl }]]));
      await expect.poll(() => answers.get(id)?.status).toBe(404);
    });
  }
});

test.each(['', '0', '-1', 'soon', '1&unconfirmed=2'])('unconfirmed=%s is rejected', async (text) => {
  const { status, body } = await ask(nodes.member.port, 'DELETE', `/v1/data/k?unconfirmed=${text}`);
  expect([status, String(body)]).toEqual([400, expect.stringMatching(/^Invalid unconfirmed .*positive duration/)]);
});

test("a node's own client remembers its write, even if a repeat is confirmed", async () => {
  loseQuorum();
  await expectDeletion('own', 600, async () => {
    expect(await nodes.member.client.put('own', 'v', { ttl: 600 })).toMatchObject({ quorum: true });
    expect(await nodes.member.client.delete('own')).toBe(true);
  });
});

test('the MCP tools remember a write from one request to the next', async () => {
  loseQuorum();
  await expectDeletion('note', 600, async () => {
    for (const params of [
      { name: 'repram_store', arguments: { key: 'note', data: 'v', ttl_seconds: 600 } },
      { name: 'repram_delete', arguments: { key: 'note' } },
    ]) {
      const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params });
      const headers = { 'Content-Type': 'application/json' };
      await (await fetch(`${nodes.member.url}/mcp`, { method: 'POST', headers, body })).text();
    }
  });
});
