import type { ClientAnswer } from '../entry.js';
import { Refused } from '../errors.js';
import { jsonIn } from '../json-answers.js';
import { whileMajority } from '../overrun.js';
import { queryOf } from '../query.js';
import type { EndedTask, TaskStatus } from '../types.js';
import { Wait } from '../waiting.js';
import {
  contentOf,
  type ErrorJson,
  errorOf,
  type ProgressJson,
  progressOf,
  resultOf,
  type TaskJson,
} from './content.js';
import { type QueueContext, queueProbe, queueRequest } from './requests.js';

interface StatusJson extends TaskJson, ErrorJson, ProgressJson {
  readonly state: Exclude<TaskStatus['state'], 'setAside'> | 'set_aside';
  /** Comes with the value. */
  readonly age?: number;
  readonly result?: string;
  readonly result_base64?: string;
}

interface Question {
  readonly queue: string;
  readonly id: string;
  readonly signal: AbortSignal | undefined;
}

export async function statusOf(context: QueueContext, question: Question): Promise<TaskStatus | undefined> {
  const { queue, id, signal } = question;
  return statusIn(context, question, await context.nodes.ask(queueRequest('TASK', queue, queryOf({ id }), signal)));
}

async function statusIn(
  { cipher }: QueueContext,
  { queue, id }: Question,
  answer: ClientAnswer,
): Promise<TaskStatus | undefined> {
  const { task } = jsonIn<{ readonly task: StatusJson | null }>(answer, 'task');
  if (task === null) return undefined;
  const { state, attempts } = task;
  const error = await errorOf(cipher, queue, task);
  if (state !== 'done') {
    const status = { id, state: state === 'set_aside' ? 'setAside' : state, attempts, error } as const;
    if (task.age === undefined) return status;
    const { bytes, text, json } = await contentOf(cipher, queue, task);
    return { ...status, age: task.age, ...progressOf(task), value: { bytes, text, json } };
  }
  const result = await resultOf({ cipher, queue, id }, { value: task.result, value_base64: task.result_base64 });
  return { id, state, attempts, error, result };
}

/** @param waitMs may be `Infinity` */
export function waitForEnd(context: QueueContext, question: Question, waitMs: number): Promise<EndedTask | undefined> {
  const { nodes } = context;
  const { queue, id } = question;
  // Always send a wait. Otherwise the node doesn't report a task that has just ended without an outcome.
  const request = queueRequest('TASK', queue, (_, ms) => queryOf({ id, wait: `${Math.max(1, ms)}ms` }), undefined);
  return whileMajority(nodes, { waitMs, signal: question.signal, probe: queueProbe(queue) }, (signal) =>
    new Wait(nodes, { endMs: performance.now() + waitMs, signal }).run<EndedTask>(async (untilMs) => {
      const answer = await nodes.ask({ ...request, signal, untilMs, isOptional: waitMs > 0 });
      const task = await statusIn(context, question, answer);
      if (task === undefined) throw unknownTask(question);
      return hasEnded(task) ? task : undefined;
    }),
  );
}

function hasEnded(task: TaskStatus): task is EndedTask {
  return !['waiting', 'delayed', 'running'].includes(task.state);
}

function unknownTask({ queue, id }: Question): Refused {
  const advice = 'an outcome is kept only for the resultTtl that the task was added with, or else for a minute';
  return new Refused(
    `the queue '${queue}' has no task '${id}' and no outcome for it; ${advice}`,
    404,
    'task_not_found',
  );
}
