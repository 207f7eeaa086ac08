import { expect, onTestFinished, test } from 'vitest';
import { startTestNode } from '../support/test-node.js';

test('only the tools that can overwrite or delete a value or task count as destructive', async () => {
  const node = await startTestNode();
  onTestFinished(() => node.stop());
  const response = await fetch(`${node.url}/mcp`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/list' }),
  });
  const { tools } = JSON.parse(/\{.*\}/.exec(await response.text())[0]).result;
  const namesOf = (holds) => tools.filter(({ annotations }) => holds(annotations)).map(({ name }) => name);
  expect(namesOf(({ readOnlyHint, destructiveHint = true }) => !readOnlyHint && destructiveHint)).toEqual([
    'repram_store',
    'repram_delete',
    'repram_requeue_task',
    'repram_cancel_task',
    'repram_clear_queue',
  ]);
  expect(namesOf(({ openWorldHint = true }) => openWorldHint)).toEqual([]);
});
