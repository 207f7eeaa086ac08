import { TTL_HEADER } from '../../client/http-api.js';
import { MAX_TASK_BYTES } from '../../jobs/calls.js';
import { JOB_CALLS, type JobRoute } from '../routes/job-calls.js';
import { PARAMETERS, type ParameterName } from '../routes/job-parameters.js';
import { type ApiOperation, json, optional, type Paths, text, withHeaders } from './elements.js';
import type { Json } from './json.js';

const LOST = text('The lease has ended. Nothing was changed.');

const OPERATIONS: Readonly<Record<keyof typeof JOB_CALLS, ApiOperation>> = {
  increment: {
    operationId: 'increment',
    summary: 'Add to a counter',
    description: 'A missing key counts as 0. The value is decimal text, so it can be read like any other.',
    responses: {
      200: json('The call counted.', 'Count', { value: 1, counted: true, expires_in: 60, ttl: 60 }),
      409: {
        ...json('The call would have passed the limit. Nothing was changed.', 'Count'),
        ...withHeaders(['Retry-After']),
      },
      422: text('The value is not a whole number, or the result would be beyond 2^53.'),
      504: text('The call may have counted.'),
    },
  },
  add: {
    operationId: 'addTask',
    summary: 'Add a task to a queue',
    requestBody: { content: { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } } },
    responses: {
      200: json('The queue still has a task with this id. Nothing was added.', 'QueueAdded'),
      201: json('A majority of the voters has the task.', 'QueueAdded'),
      408: text('The body arrived too slowly.'),
      413: text(`The task is larger than ${MAX_TASK_BYTES} bytes.`),
    },
  },
  take: {
    operationId: 'takeTask',
    summary: 'Take the next task',
    description: 'The task returns to the queue unless it is done or renewed before its lease ends.',
    responses: { 200: json('A task, or none.', 'QueueTaken') },
  },
  renew: {
    operationId: 'renewTask',
    summary: 'Extend a lease',
    responses: { 200: json('The lease was extended.', 'QueueRenewed'), 409: LOST },
  },
  done: {
    operationId: 'finishTask',
    summary: 'Remove a finished task',
    responses: { 200: json('The task was removed.', 'QueueDone'), 409: LOST },
  },
  retry: {
    operationId: 'retryTask',
    summary: 'Return a failed task to its queue',
    responses: { 200: json('The task was returned or set aside.', 'QueueRetried'), 409: LOST },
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
    responses: { 200: json('The task waits again.', 'QueueRestored'), 409: text('No task with this id is set aside.') },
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

function described({ needs, takes, permission, ttl }: JobRoute, operation: ApiOperation): ApiOperation {
  return {
    ...operation,
    parameters: [
      ...needs.map((name) => parameterOf(name, true)),
      ...takes.map((name) => parameterOf(name, false)),
      ...(ttl ? [optional('header', TTL_HEADER, `Alternative to the \`${ttl.name}\` parameter.`)] : []),
    ],
    responses: {
      400: text('A parameter is missing, unknown or invalid.'),
      504: text('The outcome is unknown. Repeat the call with the same ids.'),
      ...(permission === 'write' && { 507: text('The voters have no room.') }),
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
