// Runs a call for each task of a list. Each task gets the answer that it would have got in a request of its own.
import { MAX_TASKS_PER_REQUEST } from '../../contract/http-api.js';
import { MAX_TASK_BYTES } from '../../jobs/calls.js';
import { accept, type Parsed, refuse } from '../../runtime/text.js';
import { isJsonObject, type JsonObject } from '../../wire/fields.js';
import { type JobAnswer, refusal } from './job-answers.js';
import { type Arguments, parseFields, type Signature } from './job-parameters.js';
import { listIn } from './json-lists.js';

export const LIST_LIMITS: string = `${MAX_TASKS_PER_REQUEST} tasks and ${MAX_TASK_BYTES} bytes`;
const TOO_LARGE = `Too many tasks: the limit is ${LIST_LIMITS} per request. Nothing was changed`;
const BODY_FORM = 'Invalid body: expected JSON such as {"tasks":[{"value":"text"},{"value_base64":"AAE="}]}';
const BASE64 = /^[A-Za-z\d+/]*={0,2}$/;

/** Runs the call for the task at a position in the list. */
type RunTask = (task: Parsed<ListedCall>, at: number) => Promise<JobAnswer>;

interface ListedCall {
  readonly args: Partial<Arguments>;
  readonly data: Uint8Array;
}

/** The parameters that a task in a list may have. The others belong to the whole request. */
export function signatureOfTask({ needs, takes }: Signature): Signature {
  return { needs, takes: takes.filter((name) => name !== 'request' && name !== 'first') };
}

/**
 * @param shared the request's parameters, which apply to every task that doesn't have its own
 * @param body `undefined` if it was too large to read
 */
export async function runMany(
  call: Signature,
  shared: Partial<Arguments>,
  body: Uint8Array | undefined,
  run: RunTask,
): Promise<JobAnswer> {
  const tasks = body && listIn(body, 'tasks');
  if (body === undefined || (tasks?.length ?? 0) > MAX_TASKS_PER_REQUEST) return refusal('too_large', TOO_LARGE);
  if (tasks === undefined) return refusal('invalid_request', BODY_FORM);
  const signature = signatureOfTask(call);
  const answers = await Promise.all(tasks.map((task, at) => run(callOf(task, signature, shared), at)));
  return { status: 200, body: `{"results":[${answers.map(resultOf).join()}]}`, isJson: true };
}

function callOf(task: unknown, signature: Signature, shared: Partial<Arguments>): Parsed<ListedCall> {
  if (!isJsonObject(task)) return refuse('Invalid task: expected an object such as {"value":"text"}');
  const fields: [name: string, text: string][] = [['queue', shared.queue ?? '']];
  for (const name in task) {
    const value = task[name];
    if (name === 'value' || name === 'value_base64' || value === null) continue;
    if (typeof value !== 'string' && typeof value !== 'number')
      return refuse('Invalid task: a parameter must be a string or a number');
    fields.push([name, String(value)]);
  }
  const args = parseFields(signature, fields);
  const data = dataOf(task);
  if (!args.ok) return args;
  // Two spreads in one object take several times as long.
  return data.ok ? accept({ args: Object.assign({}, shared, args.value), data: data.value }) : data;
}

function dataOf({ value, value_base64: base64 }: JsonObject): Parsed<Uint8Array> {
  if (base64 === undefined || base64 === null)
    return typeof (value ?? '') === 'string'
      ? accept(Buffer.from(String(value ?? '')))
      : refuse('Invalid value: expected a string, so encode other JSON first');
  if (value !== undefined && value !== null) return refuse('Invalid task: give either value or value_base64');
  const isValid = typeof base64 === 'string' && base64.length % 4 === 0 && BASE64.test(base64);
  return isValid ? accept(Buffer.from(base64, 'base64')) : refuse('Invalid value_base64: expected padded base64');
}

function resultOf({ status, code, body, isJson }: JobAnswer): string {
  return isJson ? `{"status":${status},${body.slice(1)}` : JSON.stringify({ status, code, error: body });
}
