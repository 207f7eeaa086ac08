// How a task appears in a list, and what the user can do with it.
import type { ListedTaskJson, TaskStatusJson } from '../api/calls/job-schemas.js';
import type { Queue } from '../client/index.js';
import type { Action } from './actions.js';
import { client } from './changes.js';
import { duration } from './format.js';
import type { Row } from './list.js';
import { bytesIn, messageText, payloadText, shownValue } from './value.js';

/** The states of a task that hasn't ended. */
export const STATES = { running: 'running', waiting: 'waiting', delayed: 'delayed', set_aside: 'set aside' } as const;

/** A task from a listing, or one that was found by its id. */
type TaskJson = TaskStatusJson & Partial<Pick<ListedTaskJson, 'expires_in'>>;

/** More characters than fit into a row that isn't expanded. */
const START = 400;

export function taskRow(queue: string, task: TaskJson): Row {
  const { id, state, worker, attempts, failure } = task;
  const hasEnded = !(state in STATES);
  const data = hasEnded ? bytesIn(task.result, task.result_base64) : bytesIn(task.value, task.value_base64);
  const { kind, text: details } = shownValue(data);
  const time = (before: string, seconds: number | undefined, after = '') =>
    seconds === undefined ? [] : [`${before} ${duration(1000 * seconds)}${after}`];
  const facts = [
    state.replace('_', ' '),
    ...(worker === undefined ? [] : [`${state === 'running' ? 'worker' : 'last worker'} ${worker}`]),
    ...time('lease ends in', task.lease_ends_in),
    ...time('due in', task.due_in),
    `${attempts} ${attempts === 1 ? 'attempt' : 'attempts'}`,
    ...time('added', task.age, ' ago'),
    // A running task outlives its TTL.
    ...time('expires in', state === 'running' ? undefined : task.expires_in),
    ...(hasEnded && data.length === 0 ? [] : [hasEnded ? `result: ${kind}` : kind]),
  ];
  const message = messageText(bytesIn(task.error, task.error_base64)) || failure?.replaceAll('_', ' ');
  const error = failure ? `Last error: ${message}` : '';
  const text = payloadText(data, hasEnded ? 'result' : 'task').slice(0, START);
  return { name: id, facts, text, details, error, actions: hasEnded ? [] : actionsOn(client.queue(queue), task) };
}

function actionsOn(queue: Queue, { id, state, attempt_id: attemptId }: TaskJson): readonly Action[] {
  const subject = `task "${id}" of ${queue.name}`;
  const cancel: Action = {
    verb: 'Cancel',
    subject,
    warning: 'This cannot be undone.',
    run: async () => ((await queue.cancel(id)) ? 'Cancelled.' : 'Nothing changed: the task has already ended.'),
  };
  const restore: Action = {
    verb: 'Restore',
    subject,
    warning: 'It gets fresh attempts.',
    run: async () => ((await queue.restore(id)) ? 'Restored.' : 'Nothing changed: the task is no longer set aside.'),
  };
  const requeue: Action = {
    verb: 'Requeue',
    subject,
    warning: "Its worker loses the lease and can't finish it, but may still be working on it.",
    run: async () =>
      (await queue.requeue(id, { attemptId })) ? 'Requeued.' : 'Nothing changed: that attempt has already ended.',
  };
  if (state === 'set_aside') return [restore, cancel];
  return attemptId === undefined ? [cancel] : [requeue, cancel];
}
