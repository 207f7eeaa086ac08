import { afterEach, expect, test } from 'vitest';
import { ApiClient } from '../../../src/api/client/api-client.js';
import type { NodeEvent } from '../../../src/api/events/node-event.js';
import { createHttpRequest } from '../../../src/network/requests/http.js';
import type { RunningNode } from '../../../src/node/node.js';
import { startTestNode } from '../support/test-node.js';

const nodes: RunningNode[] = [];
afterEach(() => Promise.all(nodes.splice(0).map((node) => node.stop())));

async function start(...args: Parameters<typeof startTestNode>): Promise<RunningNode> {
  const node = await startTestNode(...args);
  nodes.push(node);
  return node;
}

function clientOf({ port }: RunningNode): ApiClient {
  return new ApiClient({ request: createHttpRequest() }, { url: `127.0.0.1:${port}`, timeoutMs: 60_000 });
}

function nextHealing(node: RunningNode): Promise<NodeEvent> {
  return new Promise((resolve) => {
    node.events.subscribe((event) => event.kind === 'healing-failed' && resolve(event));
  });
}

test("any node can report a group's state and why healing fails, and can pause the group", async () => {
  const group = { group: 'managers', groupSize: 2, logicalId: 1, healAfterMs: 200 };
  const manager = await start({ nodeId: 'a', ...group });
  const other = await start({ nodeId: 'b', peers: [{ host: '127.0.0.1', port: manager.port }] });
  const client = clientOf(other);
  await expect.poll(() => client.groups()).toMatchObject([{ waiting: true }]);
  const failed = Promise.all([manager, other].map(nextHealing));
  await client.resumeGroup('managers');
  const events = await failed;
  const failure = {
    ...{ kind: 'healing-failed', manager: { group: 'managers', logical_id: 'L2' }, by: 'a' },
    cause: expect.stringContaining('no provisioner'),
  };
  expect(events).toMatchObject([failure, failure]);

  // Poll, because the start is retried and another attempt may be in progress on a busy machine.
  await expect
    .poll(() => client.groups())
    .toEqual([
      {
        ...{ name: 'managers', size: 2, quorum: 2, leader: null, paused: false },
        members: [
          { logical_id: 'L1', node_id: 'a', state: 'alive' },
          { logical_id: 'L2', node_id: null, state: 'missing' },
        ],
      },
    ]);
  await expect
    .poll(() => client.groupPlan('managers'))
    .toMatchObject({
      detail: expect.stringContaining(
        '1 of 2 managers alive; the last attempt to start L2 failed: this node has no provisioner',
      ),
      starts: [{ logical_id: 'L2', by: 'a', by_logical_id: 'L1', needs_consent: false }],
    });

  expect(await client.pauseGroup('managers')).toMatchObject({ paused: true });
  await expect.poll(async () => (await clientOf(manager).group('managers'))?.paused).toBe(true);
  expect(await clientOf(manager).groupPlan('managers')).toMatchObject({ starts: [] });
});
