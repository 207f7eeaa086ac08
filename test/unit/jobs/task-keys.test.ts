import { expect, test } from 'vitest';
import { receiptOf } from '../../../src/jobs/queues/receipts.js';
import { decodeTask, keyOfTask } from '../../../src/jobs/queues/task.js';
import { keyOfMessage, TaskKeys } from '../../../src/jobs/queues/task-keys.js';

const name = { queue: 'jobs', id: 'a' };
/** A running task whose last attempt has failed with an error. */
const present = { bytes: Buffer.from('task1 1 0 2 5 0 60000 30000 request lease  0\nx'), createdMs: 0 };
const task = decodeTask(present);
const receipt = receiptOf(task, 0, { state: 'done', mayBeAsked: false });

/** Changes the task in a vote that plans twice, and whose first attempt wins. Returns the deleted keys. */
async function deletedBy(first, second): Promise<string[]> {
  const deleted: string[] = [];
  const update = async (key, { plan }) => {
    const won = plan(present);
    if (key === keyOfTask(name)) plan(present);
    if (won === 'nothing') deleted.push(key);
    return { kind: 'changed', entry: { ...won, createdMs: 0 } };
  };
  const cluster = { conditional: { update }, ttl: { maxSeconds: 3600 } };
  const keys = new TaskKeys({ clock: { nowMs: () => 0 }, store: new Map(), cluster });
  const steps = [first, second];
  await keys.change(name, () => steps.shift());
  return deleted;
}

test("a task's error follows the attempt that won the vote, not the last one that was planned", async () => {
  expect(await deletedBy(task, 'keep')).toEqual([]);
  expect(await deletedBy(receipt, 'keep')).toEqual([keyOfMessage(name, task)]);
});
