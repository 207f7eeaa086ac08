import { afterEach, expect, test } from 'vitest';
import { oldPeersGroup } from '../../../scripts/live-wire-compat/single/membership.js';
import { Subject } from '../../../scripts/live-wire-compat/single/subject.js';
import type { RunningNode } from '../../../src/node/node.js';
import { metric } from '../support/ask.js';
import { startTestNode } from '../support/test-node.js';

const TIMING = { answerMs: 4000, quietMs: 300, writeMs: 5000, silenceMs: 17_000 };

const running: { close(): Promise<unknown> }[] = [];

afterEach(async () => {
  for (const each of running.splice(0)) await each.close();
});

async function start(peers: readonly RunningNode[] = []): Promise<RunningNode> {
  const seeds = peers.map(({ port }) => ({ host: '127.0.0.1', port }));
  const node = await startTestNode({ profile: 'local', peers: seeds });
  running.push({ close: () => node.stop() });
  return node;
}

/** Returns how many messages of this type the nodes have sent in total. */
async function sent(nodes: readonly RunningNode[], type: string): Promise<number> {
  const counts = nodes.map(({ port }) => metric(port, `repram_messages_sent_total{type="${type}"}`));
  return (await Promise.all(counts)).reduce((sum, count) => sum + count, 0);
}

test('upstream nodes receive no new message types while current nodes gossip about a death', async () => {
  const node = await start();
  const nodes = [node, await start([node]), await start([node])];
  const subject = await Subject.meet({ url: new URL(`http://127.0.0.1:${node.port}`), strict: true, timing: TIMING });
  running.unshift(subject);
  // Repeat until there has been an indirect probe. On a busy machine, a peer may stop answering before the nodes know
  // it well enough to send one.
  do {
    for (const check of oldPeersGroup.checks) expect(await check.run(subject)).toMatchObject({ kind: 'passed' });
  } while ((await sent(nodes, 'PINGREQ')) === 0);
  expect(await sent(nodes, 'NEWS')).toBeGreaterThan(0);
});
