import { expect, test, vi } from 'vitest';
import { connect, type Task } from '../../../src/client/index.js';
import type { ToolContext } from '../../../src/mcp/tool.js';
import { callTool } from '../../support/call-tool.js';
import { answerCallsWith, asked, hang, type Script, useScriptedFetch } from './scripted-fetch.js';

useScriptedFetch();

const TASK = { id: 't', value: '', attempts: 1, max_attempts: 3, fence: 1, lease: 3600, waited_ms: 0, result_ttl: 60 };
const ENDINGS = ['done', 'retry', 'postpone', 'setAside'] as const;

const unknown: Script = () => new Response('unknown', { status: 504 });
const refusal =
  (code: string, status = 409): Script =>
  () =>
    new Response('no', { status, headers: { 'x-repram-error': code } });
const newClient = () => connect('http://a', { timeout: 3, onWarning() {} });

/** Takes get a task. Other calls get these answers in turn, and the last one repeats. */
function answerInTurn(...scripts: Script[]): void {
  let turn = 0;
  answerCallsWith((call) =>
    call.path.includes('/take') ? Response.json({ task: TASK }) : scripts[Math.min(turn++, scripts.length - 1)](call),
  );
}

/** Returns the call's result, or the name of its error. */
async function outcomeOf(call: Promise<unknown>): Promise<unknown> {
  const outcome = call.catch((error: Error) => error.name);
  await vi.advanceTimersByTimeAsync(20_000);
  return outcome;
}

async function take(): Promise<Task> {
  answerInTurn(unknown);
  return (await newClient().queue('q').take()) as Task;
}

test.each([
  ['lease_lost', true],
  ['task_requeued', false],
  ['task_cancelled', false],
  ['from_a_later_release', 'OutcomeUnknown'],
])('an ending whose repeat gets %s gives %s', async (code, expected) => {
  for (const ending of ENDINGS) {
    const task = await take();
    answerInTurn(unknown, refusal(code));
    expect(await outcomeOf(task[ending]()), ending).toBe(expected);
  }
});

test('a list of dones tells a requeued task from a finished one', async () => {
  const results = [{ status: 409, code: 'task_requeued' }, { status: 504 }, { status: 504 }];
  answerInTurn(() => Response.json({ results }), refusal('task_requeued'), refusal('lease_lost'));
  const queue = newClient().queue('q');
  const tasks = [await queue.take(), await queue.take(), await queue.take()];
  expect(await outcomeOf(Promise.all(tasks.map((task) => task?.done())))).toEqual([false, false, true]);
  expect(asked.filter(({ path }) => path.includes('/done-many'))).toHaveLength(1);
});

test.each([
  ['retry', (task: Task) => task.retry(), unknown, 'OutcomeUnknown'],
  ['postpone that was aborted', (task: Task) => task.postpone({ signal: abortedSoon() }), hang, 'OutcomeUnknown'],
  ['done with another result', (task: Task) => task.done('other'), unknown, 'OutcomeUnknown'],
  ['done with the same result', (task: Task) => task.done('paid'), unknown, true],
  ['retry that was refused', (task: Task) => task.retry(), refusal('forbidden', 403), true],
])('after a failed %s, a done in doubt succeeds only if nothing else fits', async (_, first, failure, expected) => {
  const task = await take();
  answerInTurn(failure);
  expect(await outcomeOf(first(task))).toEqual(expect.any(String));
  answerInTurn(unknown, refusal('lease_lost'));
  expect(await outcomeOf(task.done('paid'))).toBe(expected);
});

function abortedSoon(): AbortSignal {
  const stop = new AbortController();
  setTimeout(() => stop.abort(), 100);
  return stop.signal;
}

test.each([
  ['finish_task', 'task_requeued', { finished: false, reason: expect.stringContaining('requeued') }],
  ['finish_task', 'lease_lost', { finished: 'unknown' }],
  ['renew_task', 'task_requeued', { renewed: false, reason: expect.stringContaining('requeued') }],
])("an agent's %s whose repeat gets %s", async (name, code, expected) => {
  answerInTurn(unknown, refusal(code));
  const context = { notes: newClient(), signal: new AbortController().signal } as ToolContext;
  const call = callTool(`repram_${name}`, { queue: 'q', id: 't', lease_id: 'a'.repeat(20) }, context);
  expect(await outcomeOf(call)).toMatchObject(expected);
});

test.each([
  [{ requeued: true, was_requeued: true }, true, true],
  [{ requeued: false, was_requeued: true }, false, true],
  [{ requeued: false, was_requeued: false }, false, false],
  [{ requeued: true }, true, true],
  [{ requeued: false }, false, 'OutcomeUnknown'],
])('a requeue that gets %j gives %s, or %s if it is a repeat', async (json, first, repeated) => {
  const requeue = () => outcomeOf(newClient().queue('q').requeue('t', { attemptId: 'a' }));
  answerInTurn(() => Response.json(json));
  expect(await requeue()).toBe(first);
  answerInTurn(unknown, () => Response.json(json));
  expect(await requeue()).toBe(repeated);
});
