import { cutToBytes } from '../fitted-name.js';

/** The most errors that one text names, and the most members of one aggregate error. */
const MAX_ERRORS = 16;
const MAX_MEMBERS = 3;

const CAUSED_BY = '; caused by: ';

interface Part {
  /** Joins the message to the one before it. */
  readonly link: string;
  readonly message: string;
}

/**
 * Describes anything that a function can throw. It never throws itself. An object shows only its message, or else its
 * name and code. Its other fields and its `toString` may contain secrets, such as a request's headers.
 */
export function messageOf(error: unknown): string {
  try {
    if (Object(error) !== error) return String(error);
    const { name, code, message } = error as Readonly<Record<string, unknown>>;
    if (typeof message === 'string' && message !== '') return message;
    const label = typeof name === 'string' && name !== '' ? name : 'an object without a message';
    return typeof code === 'string' || typeof code === 'number' ? `${label} (code ${code})` : label;
  } catch {
    return "an error that can't be shown as text";
  }
}

/**
 * Describes an error and its causes in at most `maxBytes` of UTF-8. The longest messages are cut first, so that a long
 * wrapper doesn't push out its cause.
 */
export function withCauses(error: unknown, maxBytes: number): string {
  const parts = partsOf(error);
  const room = maxBytes - parts.reduce((sum, { link }) => sum + link.length, 0);
  const sizes = parts.map(({ message }) => new TextEncoder().encode(cutToBytes(message, room)).length);
  const share = fairShare(sizes, room);
  return parts.map(({ link, message }) => link + cutToBytes(message, share)).join('');
}

function partsOf(root: unknown): readonly Part[] {
  const parts: Part[] = [];
  const seen = new Set<unknown>();
  const visit = (link: string, error: unknown): void => {
    if (seen.has(error) || seen.size === MAX_ERRORS) return;
    seen.add(error);
    const message = messageOf(error);
    const isRepeat = link === CAUSED_BY && parts.at(-1)?.message === message;
    if (!isRepeat) parts.push({ link, message });
    for (const [nextLink, next] of innerErrors(error)) visit(nextLink, next);
  };
  visit('', root);
  return parts;
}

/** The cause comes first. After the members, it would read as the cause of the last member. */
function innerErrors(error: unknown): readonly (readonly [link: string, error: unknown])[] {
  try {
    const { cause, errors } = Object(error) as { readonly cause?: unknown; readonly errors?: unknown };
    const members: readonly unknown[] = Array.isArray(errors) ? errors : [];
    return [
      ...(cause === undefined || cause === null ? [] : [[CAUSED_BY, cause] as const]),
      ...Array.from(members.slice(0, MAX_MEMBERS), (each, at) => [`; ${at + 1} of ${members.length}: `, each] as const),
    ];
  } catch {
    return [];
  }
}

/** Returns the largest size limit at which all messages fit into `room`. */
function fairShare(sizes: readonly number[], room: number): number {
  let left = room;
  for (const [at, size] of [...sizes].sort((a, b) => a - b).entries()) {
    const share = Math.floor(left / (sizes.length - at));
    if (size > share) return share;
    left -= size;
  }
  return room;
}
