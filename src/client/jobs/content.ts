import { RESERVED_PREFIX } from '../../gossip/basics/reserved-keys.js';
import type { Cipher } from '../cipher.js';
import { Content } from '../entry.js';
import { isEncrypted } from '../http-api.js';
import { type InlineValue, inlineBytes } from '../json-answers.js';
import type { TaskContent } from '../types.js';

export interface TaskJson extends InlineValue {
  readonly id: string;
  readonly attempts: number;
}

/** The key that an encrypted task is bound to. It is part of the stored format, and the same in every client. */
export function cipherKey(queue: string, id: string): string {
  return `${RESERVED_PREFIX}${queue}/${id}`;
}

export async function contentOf(cipher: Cipher | undefined, queue: string, task: TaskJson): Promise<TaskContent> {
  const { id, attempts } = task;
  const [name, stored] = [`${queue}/${id}`, inlineBytes(task) ?? new Uint8Array(0)];
  const plain = cipher === undefined ? stored : await cipher.tryDecrypt(cipherKey(queue, id), stored, name);
  const content = new Content(name, plain, isEncrypted(stored));
  return { id, attempts, bytes: () => content.bytes(), text: () => content.text(), json: () => content.json() };
}
