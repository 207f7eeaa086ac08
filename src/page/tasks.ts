// How a task appears in a list, and what the user can do with it.
import type { ListedTaskJson } from '../api/calls/job-schemas.js';
import { isEncrypted } from '../client/http-api.js';
import type { Action } from './actions.js';
import { ask, pathOf } from './call.js';
import { duration } from './format.js';
import type { Row } from './list.js';
import { bytesIn, shownValue } from './value.js';

export const STATES = { running: 'running', waiting: 'waiting', delayed: 'delayed', set_aside: 'set aside' } as const;

/** More characters than fit into a row that isn't expanded. */
const START = 400;

export function taskRow(queue: string, task: ListedTaskJson): Row {
  const { id, state, worker, attempts, failure } = task;
  const value = bytesIn(task.value, task.value_base64);
  const [{ kind, text }, readable] = [shownValue(value), readableIn(value, 'task')];
  const time = (before: string, seconds: number | undefined, after = '') =>
    seconds === undefined ? [] : [`${before} ${duration(1000 * seconds)}${after}`];
  const facts = [
    STATES[state],
    ...(worker === undefined ? [] : [`${state === 'running' ? 'worker' : 'last worker'} ${worker}`]),
    ...time('lease ends in', task.lease_ends_in),
    ...time('due in', task.due_in),
    `${attempts} ${attempts === 1 ? 'attempt' : 'attempts'}`,
    ...time('added', task.age, ' ago'),
    // A running task outlives its TTL.
    ...time('expires in', state === 'running' ? undefined : task.expires_in),
    kind,
  ];
  const message = readableIn(bytesIn(task.error, task.error_base64), 'message') || failure?.replaceAll('_', ' ');
  const error = failure ? `Last error: ${message}` : '';
  return { name: id, facts, text: readable.slice(0, START), details: text, error, actions: actionsOn(queue, task) };
}

/** Drops the color codes of a command's output. */
function readableIn(data: Uint8Array, what: string): string {
  if (isEncrypted(data)) return `(encrypted ${what})`;
  const text = new TextDecoder().decode(data);
  return /[\0\ufffd]/.test(text) ? `(binary ${what})` : text.replace(/\p{Cc}\[[\d;]*m/gu, '');
}

function actionsOn(queue: string, { id, state, attempt_id: attempt }: ListedTaskJson): readonly Action[] {
  const action = (verb: string, warning: string, done: string, missed: string, query = {}): Action => ({
    verb,
    subject: `task "${id}" of ${queue}`,
    warning,
    async run(signal) {
      const path = pathOf(`v1/queues/${queue}/${verb.toLowerCase()}`, { id, ...query });
      const response = await ask(path, { method: 'POST', signal }, 409);
      // The answer has a flag such as `requeued`.
      return response.ok && (await response.json())[done.toLowerCase()] ? `${done}.` : `Nothing changed: ${missed}.`;
    },
  });
  const cancel = action('Cancel', 'This cannot be undone.', 'Cancelled', 'the task has already ended');
  if (state === 'set_aside')
    return [action('Restore', 'It gets fresh attempts.', 'Restored', 'the task is no longer set aside'), cancel];
  if (attempt === undefined) return [cancel];
  const warning = "Its worker loses the lease and can't finish it, but may still be working on it.";
  return [action('Requeue', warning, 'Requeued', 'that attempt has already ended', { attempt_id: attempt }), cancel];
}
