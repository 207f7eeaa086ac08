import { z } from 'zod';
import { FAILURES } from '../../jobs/calls.js';
import { type Infer, object, whole } from '../../runtime/schema-parts.js';

const value = {
  value: z.string().optional().describe('The task, if it is plain text.'),
  value_base64: z.string().optional().describe('The task otherwise.'),
};
const id = z.string();
const attempts = whole.describe('How often the task has been taken.');
const lease = whole.describe('Seconds for which the task belongs to the caller, counted from sending the request.');

const state = z.enum(['waiting', 'delayed', 'running', 'done', 'set_aside', 'cancelled', 'expired']);
const options = {
  result_ttl: whole.optional().describe('Seconds for which the outcome and the result are kept.'),
  time_limit: whole.optional().describe('Seconds after which an attempt fails.'),
};
const error = {
  failure: z
    .enum(FAILURES)
    .optional()
    .describe("Why the last attempt failed. Only for `error` is the message the worker's."),
  error: z.string().optional().describe('The message, if it is plain text.'),
  error_base64: z.string().optional().describe('The message otherwise.'),
};

const age = whole.describe('Seconds since the task was added.');
const progress = {
  worker: z.string().optional().describe('The name of the worker that has the task, or whose attempt failed last.'),
  attempt_id: z.string().optional().describe("Names a running task's attempt. Pass it to requeue."),
  lease_ends_in: whole.optional().describe("Seconds until a running task's lease ends, rounded up."),
  due_in: whole.optional().describe('Seconds until a delayed task can be taken, rounded up.'),
};

const taskStatus = object({
  id,
  state,
  attempts,
  ...error,
  age: age.optional(),
  ...progress,
  ...value,
  result: z.string().optional().describe('The result, if there is one and it is plain text.'),
  result_base64: z.string().optional().describe('The result otherwise.'),
});
export type TaskStatusJson = Infer<typeof taskStatus>;

const more = z.boolean().optional().describe('With a task, whether further tasks seem to be waiting.');

const takenTask = object({
  id,
  attempts,
  max_attempts: whole,
  lease_id: z.string().describe('Pass it to renew, done and retry.'),
  lease,
  waited_ms: whole.describe(
    'The lease started at least this long after the request was sent, and ends that much later.',
  ),
  fence: whole.describe('Increases with each take of the task.'),
  ...options,
  ...value,
});
export type TakenTaskJson = Infer<typeof takenTask>;

const setAsideTask = object({
  id,
  attempts,
  age,
  expires_in: whole.describe('Seconds until the task expires.'),
  ...error,
  ...value,
});
export type SetAsideTaskJson = Infer<typeof setAsideTask>;

const listedTask = setAsideTask.extend({ state: state.exclude(['done', 'cancelled', 'expired']), ...progress });
export type ListedTaskJson = Infer<typeof listedTask>;

export const queueStats = object({
  name: z.string(),
  waiting: whole,
  running: whole,
  delayed: whole,
  set_aside: whole,
  expired: whole.describe('Tasks that expired in the last day before a worker finished them.'),
  oldest_age: whole.nullable().describe('Seconds since the oldest waiting task was added. `null` if none is waiting.'),
});
export type QueueStatsJson = Infer<typeof queueStats>;

const listedQueue = queueStats.extend({
  data_bytes: whole.describe("Total size of the tasks' data."),
  bytes: whole.optional().describe('What the queue counts towards the storage cap. Voters of 0.10.0 leave it out.'),
});

const added = object({
  id,
  added: z.boolean().describe('False if the queue still has a task with this id.'),
  ttl: whole.describe('The TTL of a new task in seconds, after the node has applied its maximum.'),
  ...options,
});

const done = object({
  done: z.literal(true),
  task: takenTask.nullable().optional().describe('For `next`. If it is absent, repeat a take with that lease id.'),
  more,
});

const outcome = {
  status: whole.describe('The status that the task would have got in a request of its own.'),
  code: z.string().optional().describe('The error code, if the call failed for this task.'),
  error: z.string().optional(),
};

/** One result for each task of a list, in the same order. */
function resultsOf(answer: z.ZodObject): z.ZodObject {
  return object({ results: z.array(answer.partial().extend(outcome)) });
}

/** The answers to the calls on counters and queues, by their names in the OpenAPI description. */
export const JOB_SCHEMAS = {
  Count: object({
    value: z.int().describe('The counter after this call.'),
    counted: z.boolean().describe('False if the call would have passed the limit.'),
    expires_in: whole.describe('Seconds until the counter expires, rounded up, and at least 1.'),
    ttl: whole.describe('The TTL of a new counter in seconds, after the node has applied its maximum.'),
  }),
  QueueAdded: added,
  QueueAddedMany: resultsOf(added),
  QueueTaken: object({ task: takenTask.nullable().describe('`null` if no task came in time.'), more }),
  QueueRenewed: object({ lease }),
  QueueDone: done,
  QueueDoneMany: resultsOf(done),
  Turn: object({ turn: z.boolean().describe('True if the caller should create the key now.') }),
  QueueRetried: object({
    set_aside: z.boolean().describe('True if this was the last attempt, or the delay outlasts the task.'),
    state: state.optional(),
  }),
  QueueReleased: object({ released: z.boolean().describe('False if the take had no task.') }),
  QueueRestored: object({
    restored: z.literal(true),
    ttl: whole.describe('The task has at least this many seconds left.'),
  }),
  QueueRequeued: object({
    requeued: z.boolean().describe('False if that attempt is no longer running.'),
    was_requeued: z
      .boolean()
      .optional()
      .describe('True if this requeue or an earlier one has ended that attempt. Nodes of 0.10.0 omit it.'),
  }),
  QueueTasks: object({ tasks: z.array(listedTask), next_cursor: z.string().optional() }),
  QueueTask: object({ task: taskStatus.nullable().describe("`null` if there is none, or its outcome isn't kept.") }),
  QueueCancelled: object({ cancelled: z.boolean().describe('False if the queue has no task with this id.') }),
  QueueCleared: object({ cleared: whole, next_cursor: z.string().optional().describe('Set if tasks are left.') }),
  Queues: object({ queues: z.array(listedQueue), next_cursor: z.string().optional() }),
  QueueStats: queueStats,
  QueueSetAside: object({ tasks: z.array(setAsideTask), next_cursor: z.string().optional() }),
};
