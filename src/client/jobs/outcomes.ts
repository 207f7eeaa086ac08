import { AGAIN_MS } from '../calls/conditional.js';
import { BLOCK_POLL_MS, canWaitOut, Refused } from '../errors.js';
import { jsonIn } from '../json-answers.js';
import { pause } from '../time.js';
import type { EndedTask, TaskStatus } from '../types.js';
import { type ErrorJson, errorOf, resultOf } from './content.js';
import { POLL_MS, type QueueContext, queryOf, queueRequest } from './requests.js';

interface StatusJson extends ErrorJson {
  readonly state: Exclude<TaskStatus['state'], 'setAside'> | 'set_aside';
  readonly attempts: number;
  readonly result?: string;
  readonly result_base64?: string;
}

interface Question {
  readonly queue: string;
  readonly id: string;
  readonly signal: AbortSignal | undefined;
}

/** @param endMs the node may wait for the task's end until this time, but only for one long poll */
export async function statusOf(
  { nodes, cipher }: QueueContext,
  { queue, id, signal }: Question,
  endMs?: number,
): Promise<TaskStatus | undefined> {
  const pollMs = (): number => Math.max(1, Math.min(Math.ceil((endMs ?? 0) - performance.now()), POLL_MS));
  const query = (): string => queryOf({ id, wait: endMs === undefined ? undefined : `${pollMs()}ms` });
  const request = queueRequest('TASK', queue, query, signal);
  const answer = await nodes.ask(endMs === undefined ? request : { ...request, waitsMs: pollMs() });
  const { task } = jsonIn<{ readonly task: StatusJson | null }>(answer, 'task');
  if (task === null) return undefined;
  const [{ state, attempts }, error] = [task, await errorOf(cipher, queue, task)];
  if (state !== 'done') return { id, state: state === 'set_aside' ? 'setAside' : state, attempts, error };
  const result = await resultOf(cipher, queue, id, { value: task.result, value_base64: task.result_base64 });
  return { id, state, attempts, error, result };
}

/** @param waitMs may be `Infinity` */
export async function waitForEnd(
  context: QueueContext,
  question: Question,
  waitMs: number,
): Promise<EndedTask | undefined> {
  const endMs = performance.now() + waitMs;
  for (;;) {
    const askedMs = performance.now();
    try {
      const task = await statusOf(context, question, endMs);
      if (task === undefined) throw unknownTask(question);
      if (hasEnded(task)) return task;
      if (performance.now() >= endMs) return undefined;
      await pause(Math.min(endMs, askedMs + AGAIN_MS) - performance.now(), question.signal);
    } catch (error) {
      if (!canWaitOut(error, endMs)) throw error;
      await pause(BLOCK_POLL_MS, question.signal);
    }
  }
}

function hasEnded(task: TaskStatus): task is EndedTask {
  return !['waiting', 'delayed', 'running'].includes(task.state);
}

function unknownTask({ queue, id }: Question): Refused {
  const advice = 'an outcome is kept only for the resultTtl that the task was added with';
  return new Refused(
    `the queue '${queue}' has no task '${id}' and no outcome for it; ${advice}`,
    404,
    'task_not_found',
  );
}
