import { RESERVED_PREFIX } from '../../basics/reserved-keys.js';
import { isEncrypted } from '../../contract/http-api.js';
import { bodyOf, type RequestBody, sizeOf } from '../arguments.js';
import { type Cipher, OVERHEAD_BYTES } from '../cipher.js';
import { Content } from '../entry.js';
import { TooLarge } from '../errors.js';
import { type InlineValue, inlineBytes } from '../json-answers.js';
import type { TaskContent, TaskProgress, TaskResult } from '../types.js';
import { messageOf, withCauses } from './error-text.js';

/** The nodes' limits. The first also applies to results. */
export const MAX_TASK_BYTES: number = 60 * 1024;
export const MAX_ERROR_BYTES = 1024;

export interface ErrorJson {
  readonly id: string;
  /** `error` if the message is the worker's. Otherwise it is the node's, and never encrypted. */
  readonly failure?: string;
  readonly error?: string;
  readonly error_base64?: string;
}

export interface TaskJson extends InlineValue {
  readonly id: string;
  readonly attempts: number;
}

export interface ProgressJson {
  readonly worker?: string;
  readonly attempt_id?: string;
  readonly lease_ends_in?: number;
  readonly due_in?: number;
}

export function progressOf(task: ProgressJson): TaskProgress {
  return { worker: task.worker, attemptId: task.attempt_id, leaseEndsIn: task.lease_ends_in, dueIn: task.due_in };
}

type Part = 'task' | 'result' | 'error';

/** The task that a part belongs to, and the client's cipher. */
interface Owner {
  readonly cipher: Cipher | undefined;
  readonly queue: string;
  readonly id: string;
}

/** The key that an encrypted part is bound to. It belongs to the stored format, and is the same in every client. */
function cipherKey(queue: string, id: string, part: Part): string {
  return `${RESERVED_PREFIX}${queue}/${id}${part === 'task' ? '' : `\n${part}`}`;
}

export async function encode({ cipher, queue, id }: Owner, part: Part, value: unknown): Promise<RequestBody> {
  const plain = await bodyOf(value);
  return cipher === undefined ? plain : cipher.encrypt(cipherKey(queue, id, part), plain);
}

export function checkSize(part: 'task' | 'result', body: RequestBody): RequestBody {
  const size = sizeOf(body, MAX_TASK_BYTES);
  if (size <= MAX_TASK_BYTES) return body;
  const advice = `Store the data under a key, and ${part === 'task' ? 'queue' : 'return'} that key`;
  throw new TooLarge(`a ${part} must be at most ${MAX_TASK_BYTES} bytes; got ${size}. ${advice}`, 413);
}

/** Cuts the message before it is encrypted, because the node would cut the ciphertext. */
export async function errorBody(owner: Owner, error: unknown): Promise<RequestBody | undefined> {
  if (error === undefined || error === '') return undefined;
  const room = MAX_ERROR_BYTES - (owner.cipher === undefined ? 0 : OVERHEAD_BYTES);
  return encode(owner, 'error', new TextEncoder().encode(withCauses(error, room)));
}

async function decode({ cipher, queue, id }: Owner, part: Part, json: InlineValue): Promise<Content> {
  const name = `${queue}/${id}`;
  const stored = inlineBytes(json) ?? new Uint8Array(0);
  const isPlain = cipher === undefined || (part === 'result' && stored.length === 0);
  const plain = isPlain ? stored : await cipher.tryDecrypt(cipherKey(queue, id, part), stored, name);
  return new Content(name, plain, isEncrypted(stored));
}

export async function contentOf(cipher: Cipher | undefined, queue: string, task: TaskJson): Promise<TaskContent> {
  const { id, attempts } = task;
  const content = await decode({ cipher, queue, id }, 'task', task);
  return { id, attempts, bytes: () => content.bytes(), text: () => content.text(), json: () => content.json() };
}

export async function resultOf(owner: Owner, inline: InlineValue): Promise<TaskResult> {
  const content = await decode(owner, 'result', inline);
  const json = <T>(): T => (content.bytes().length === 0 ? (undefined as T) : content.json<T>());
  return { bytes: () => content.bytes(), text: () => content.text(), json };
}

/** If the message can't be decrypted, this returns the reason instead. */
export async function errorOf(cipher: Cipher | undefined, queue: string, task: ErrorJson): Promise<string | undefined> {
  if (task.failure !== 'error') return task.error;
  const { id, error: value, error_base64: value_base64 } = task;
  const content = await decode({ cipher, queue, id }, 'error', { value, value_base64 });
  try {
    return content.encrypted ? content.text() : new TextDecoder().decode(content.bytes());
  } catch (error) {
    return `the error message can't be read: ${messageOf(error)}`;
  }
}
