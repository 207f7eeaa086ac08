import { expect, onTestFinished, test, vi } from 'vitest';
import { TreeManager } from '../../../src/tree/tree-manager.js';
import { startTestNode } from '../support/test-node.js';

test('a session shows the cut-off mark to a client with one URL', async () => {
  const node = await startTestNode();
  onTestFinished(() => node.stop());
  const onCutOff = vi.fn();
  const client = Object.assign(node.client, { onCutOff });
  await client.put('k', 'v');
  const marks = vi.spyOn(TreeManager.prototype, 'sendsClientsAway', 'get').mockReturnValue(true);
  onTestFinished(() => marks.mockRestore());
  await client.get('k');
  expect(onCutOff).toHaveBeenCalledOnce();
});
