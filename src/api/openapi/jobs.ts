import { TTL_HEADER } from '../../contract/http-api.js';
import { MAX_ERROR_BYTES, MAX_TASK_BYTES } from '../../jobs/calls.js';
import { JOB_CALLS, type JobRoute } from '../calls/job-calls.js';
import { PARAMETERS, type ParameterName } from '../calls/job-parameters.js';
import { LIST_LIMITS, signatureOfTask } from '../calls/many-tasks.js';
import { REPEATS } from '../calls/repeats.js';
import {
  type ApiOperation,
  DEADLINE,
  header,
  json,
  jsonBody,
  type Paths,
  REQUEST_IDS,
  REUSED_ID,
  text,
  withHeaders,
} from './elements.js';
import type { Json } from './json.js';

const LOST = text(
  'The task was requeued (`task_requeued`) or cancelled (`task_cancelled`), its time limit has passed ' +
    '(`time_limit_passed`), or the lease has ended otherwise (`lease_lost`). Nothing was changed.',
);
const BYTES = { content: { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } } };
const LONG_LIST = text(`The body has more than ${LIST_LIMITS}. Nothing was changed.`);

/** The body of a call on many tasks. */
function listBody(each: JobRoute, example: Json): Json {
  const { needs, takes } = signatureOfTask(each);
  const parameters = [...needs.slice(1), ...takes].map((name) => {
    const { about, form, isInteger } = PARAMETERS[name];
    return [name, { type: isInteger ? 'integer' : 'string', description: `${about} Must be ${form}.` }];
  });
  const properties = {
    value: { type: 'string', description: 'The body of the single call, as text.' },
    value_base64: { type: 'string', description: 'The same in base64, instead of `value`.' },
    ...Object.fromEntries(parameters),
  };
  const items = { type: 'object', properties, required: needs.slice(1) };
  const schema = { type: 'object', properties: { tasks: { type: 'array', items } }, required: ['tasks'] };
  return jsonBody(schema, { tasks: [example] });
}

const OPERATIONS: Readonly<Record<keyof typeof JOB_CALLS, ApiOperation>> = {
  increment: {
    operationId: 'increment',
    summary: 'Add to a counter',
    description:
      'A missing key counts as 0. The value is decimal text, so it can be read like any other. ' +
      'A repeat gets the first `value`, and the current `expires_in`.',
    responses: {
      200: json('The call counted.', 'Count', { value: 1, counted: true, expires_in: 60, ttl: 60 }),
      409: {
        ...json('The call would have passed the limit. Nothing was changed.', 'Count'),
        ...withHeaders(['Retry-After']),
      },
      422: text(
        'The value is not a whole number, the result would be beyond 2^53, or a different request has used the id.',
      ),
      504: text('The call may have counted.'),
    },
  },
  turn: {
    operationId: 'waitForTurn',
    summary: 'Wait in line for a lock',
    description: 'Answers when the key is free and the caller is first. Without `wait`, the caller leaves the line.',
    responses: { 200: json('The turn has come, or the wait is over.', 'Turn') },
  },
  add: {
    operationId: 'addTask',
    summary: 'Add a task to a queue',
    description:
      'The body is the task. `request_id` takes precedence over the request id, and a repeat with it or with `id` never gets 422.',
    requestBody: BYTES,
    responses: {
      200: json('The queue still has a task with this id. Nothing was added.', 'QueueAdded'),
      201: json('A majority of the voters has the task.', 'QueueAdded'),
      413: text(`The task is larger than ${MAX_TASK_BYTES} bytes.`),
      422: REUSED_ID,
    },
  },
  add_many: {
    operationId: 'addTasks',
    summary: 'Add many tasks to a queue',
    description: `Adds up to ${LIST_LIMITS}. It is not atomic. The query's parameters are defaults for all tasks.`,
    requestBody: listBody(JOB_CALLS.add, { value: 'resize cat.png' }),
    responses: { 200: json('The result of each task.', 'QueueAddedMany'), 413: LONG_LIST },
  },
  done_many: {
    operationId: 'finishTasks',
    summary: 'Finish many tasks',
    description: `Finishes up to ${LIST_LIMITS}. It is not atomic.`,
    requestBody: listBody(JOB_CALLS.done, { id: 'cat', lease_id: '0123456789abcdef' }),
    responses: { 200: json('The result of each task.', 'QueueDoneMany'), 413: LONG_LIST },
  },
  take: {
    operationId: 'takeTask',
    summary: 'Take the next task',
    description:
      'The task returns to the queue unless it is done or renewed before its lease ends. ' +
      '`lease_id` takes precedence over the request id.',
    responses: { 200: json('A task, or none.', 'QueueTaken') },
  },
  renew: {
    operationId: 'renewTask',
    summary: 'Extend a lease',
    responses: { 200: json('The lease was extended.', 'QueueRenewed'), 409: LOST },
  },
  done: {
    operationId: 'finishTask',
    summary: 'Finish a task',
    description:
      'The body is the result. It is ignored unless the task has a `result_ttl`. ' +
      'If a call with `next` fails or its answer lacks `task`, repeat the take with that lease id, or release it.',
    responses: {
      200: json('The task is done.', 'QueueDone'),
      409: LOST,
      413: text(`The result is larger than ${MAX_TASK_BYTES} bytes. The task was set aside.`),
      507: text('The voters have no room for the result yet. The lease was renewed, so repeat the call.'),
    },
    requestBody: BYTES,
  },
  retry: {
    operationId: 'retryTask',
    summary: 'Return a failed task to its queue',
    description: `The body is the error message. It is cut to ${MAX_ERROR_BYTES} bytes.`,
    requestBody: BYTES,
    responses: { 200: json('The attempt has ended.', 'QueueRetried'), 409: LOST },
  },
  postpone: {
    operationId: 'postponeTask',
    summary: 'Return a task without using an attempt',
    responses: { 200: json('The lease has ended.', 'QueueRetried'), 409: LOST },
  },
  task: {
    operationId: 'getQueueTask',
    summary: "Read a task's state, or wait for its end",
    description:
      'With any `wait`, a recent outcome is reported even without a `result_ttl`. `wait=1ms` checks once. ' +
      "Without `wait`, the answer has the task's value, age and worker, unless the task is done or cancelled.",
    responses: { 200: json('The state at the end of the task or the wait.', 'QueueTask') },
  },
  cancel: {
    operationId: 'cancelQueueTask',
    summary: 'Cancel a task in any state',
    responses: { 200: json('The id is free.', 'QueueCancelled') },
  },
  clear: {
    operationId: 'clearQueue',
    summary: 'Cancel all tasks of a queue',
    responses: { 200: json('Repeat the call with `cursor` while tasks are left.', 'QueueCleared') },
  },
  queues: {
    operationId: 'listQueues',
    summary: 'List the queues that have tasks',
    responses: { 200: json('One page, sorted by name.', 'Queues') },
  },
  release: {
    operationId: 'releaseTask',
    summary: 'Cancel a take',
    description: 'Ends the take if it waits on this node. If it got a task, that returns without counting an attempt.',
    responses: { 200: json('The take was cancelled.', 'QueueReleased') },
  },
  restore: {
    operationId: 'restoreTask',
    summary: 'Put back a task that was set aside',
    description: 'The task gets fresh attempts, and at least `ttl` from now.',
    responses: { 200: json('The task waits again.', 'QueueRestored'), 409: text('No task with this id is set aside.') },
  },
  requeue: {
    operationId: 'requeueTask',
    summary: 'Put back a running task',
    description: 'Its worker loses the lease. The task gets the attempt back, and at least a minute to be taken.',
    responses: { 200: json('That attempt is not running anymore.', 'QueueRequeued') },
  },
  tasks: {
    operationId: 'listTasks',
    summary: 'List the tasks of a queue',
    description:
      'Lists running, waiting, delayed and then set-aside tasks. Delayed tasks are sorted by the end of their delay, and the others oldest first. ' +
      `A page has whole values, and ends early at ${MAX_TASK_BYTES} bytes. A task that changes its state between pages may be missed or listed twice.`,
    responses: { 200: json('One page.', 'QueueTasks') },
  },
  stats: {
    operationId: 'getQueue',
    summary: 'Count the tasks of a queue',
    responses: { 200: json('The counts. They are 0 for a queue that was never used.', 'QueueStats') },
  },
  aside: {
    operationId: 'listSetAsideTasks',
    summary: 'List the tasks that were set aside',
    responses: { 200: json('One page, oldest task first.', 'QueueSetAside') },
  },
};

function parameterOf(name: ParameterName, required: boolean): Json {
  const { about, form, isInteger } = PARAMETERS[name];
  const place = name === 'queue' ? { in: 'path', example: 'jobs' } : { in: 'query' };
  const schema = { type: isInteger ? 'integer' : 'string' };
  return { name, ...place, required, description: `${about} Must be ${form}.`, schema };
}

function described(
  { path, needs, takes, isChange, permission, repeat, ttl, each }: JobRoute,
  operation: ApiOperation,
): ApiOperation {
  return {
    ...operation,
    ...(isChange && { description: `${operation.description ?? ''} ${REPEATS[repeat]}`.trim() }),
    parameters: [
      ...needs.map((name) => parameterOf(name, true)),
      ...takes.map((name) => parameterOf(name, false)),
      ...(ttl ? [header(TTL_HEADER, `Alternative to the \`${ttl.name}\` parameter.`)] : []),
      ...(isChange ? [DEADLINE] : []),
      ...(repeat === 'first result' ? REQUEST_IDS : []),
    ],
    responses: {
      400: text('A parameter is missing, unknown or invalid.'),
      ...(isChange && { 408: text('The call missed its deadline, or its body arrived too slowly.') }),
      // A turn involves no voters, and a list has these in its results.
      ...(path !== JOB_CALLS.turn.path &&
        each === undefined && {
          504: text('The outcome is unknown. Repeat the call with the same ids.'),
          ...(permission === 'write' && { 507: text('The voters have no room.') }),
        }),
      ...operation.responses,
    },
  };
}

export const JOB_PATHS: Paths = Object.fromEntries(
  Object.entries(JOB_CALLS).map(([name, call]) => [
    call.path,
    { [call.method.toLowerCase()]: described(call, OPERATIONS[name as keyof typeof JOB_CALLS]) },
  ]),
);
