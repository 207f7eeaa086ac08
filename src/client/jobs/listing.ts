import { BadUsage } from '../errors.js';
import { jsonIn } from '../json-answers.js';
import type { Page } from '../pages.js';
import { queryOf } from '../query.js';
import type { ListedTask, ListTasksOptions } from '../types.js';
import { contentOf, type ErrorJson, errorOf, type ProgressJson, progressOf, type TaskJson } from './content.js';
import { type QueueContext, queueRequest } from './requests.js';

/** Each state's name in the HTTP API. */
export const STATES = { running: 'running', waiting: 'waiting', delayed: 'delayed', setAside: 'set_aside' } as const;

interface ListedJson extends TaskJson, ErrorJson, ProgressJson {
  readonly state: (typeof STATES)[keyof typeof STATES];
  readonly age: number;
  readonly expires_in: number;
}

export interface PageOptions extends ListTasksOptions {
  readonly cursor?: string | undefined;
  readonly size?: number | undefined;
}

export interface TaskPage extends Page {
  readonly tasks: readonly ListedTask[];
}

export async function pageOfTasks(
  { nodes, cipher }: QueueContext,
  queue: string,
  { state, cursor, size, signal }: PageOptions,
): Promise<TaskPage> {
  if (state !== undefined && !Object.hasOwn(STATES, state))
    throw new BadUsage(`option 'state' must be one of ${Object.keys(STATES).join(', ')}`);
  const query = queryOf({ state: state && STATES[state], cursor, page_size: size });
  const answer = await nodes.ask(queueRequest('TASKS', queue, query, signal));
  const page = jsonIn<{ readonly tasks: readonly ListedJson[]; readonly next_cursor?: string }>(answer, 'tasks');
  const tasks = page.tasks.map(
    async ({ state: given, ...task }): Promise<ListedTask> => ({
      ...(await contentOf(cipher, queue, task)),
      state: given === 'set_aside' ? 'setAside' : given,
      error: await errorOf(cipher, queue, task),
      age: task.age,
      expiresIn: task.expires_in,
      ...progressOf(task),
    }),
  );
  return { tasks: await Promise.all(tasks), next: page.next_cursor };
}
