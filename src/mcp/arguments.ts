// Models and their frameworks often send an argument in another form than the schema asks for.
import { BadUsage } from '../client/errors.js';
import { isPlaceholder } from './placeholders.js';

const BOOLEANS: ReadonlyMap<string, boolean> = new Map([
  ['true', true],
  ['1', true],
  ['false', false],
  ['0', false],
]);

/** The only arguments that may be any JSON value, which is then stored as text. */
const ANY_JSON: readonly string[] = ['data', 'result', 'error'];

/** In these arguments, 0, false, [] and {} are content like any other JSON value. */
const CONTENT: readonly string[] = ['data', 'result'];

/** Whether a value means that the caller has nothing to say in this argument. */
export function isLeftEmpty(name: string, value: unknown): boolean {
  return CONTENT.includes(name) ? (value ?? '') === '' : isPlaceholder(value);
}

/**
 * Converts an argument to the JSON type of its schema, if it can mean only one thing. Returns anything else unchanged,
 * for the schema to reject.
 */
export function converted(name: string, value: unknown, type: unknown): unknown {
  const isScalar = typeof value === 'string' || typeof value === 'number';
  if (type === 'boolean' && isScalar) return BOOLEANS.get(String(value).trim().toLowerCase()) ?? value;
  if (type !== 'string' || typeof value === 'string' || isLeftEmpty(name, value)) return value;
  // `parseMessage` has turned long numbers into text already.
  if (Number.isSafeInteger(value)) return String(value);
  return ANY_JSON.includes(name) ? JSON.stringify(value) : value;
}

/** A version between any quotes, which may be escaped or missing. */
const TAG = /^[\\"']*([\da-z]+-[\da-z]+)[\\"']*$/;

/** What else can reach a node as a version: any ETag, `*`, or the write time that upstream nodes send instead. */
const OTHER = /^("[!#-~]+"|\*|\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d))$/;

/** Returns a version as the node sent it. One that can't match would make an old note look new. */
export function versionOf(name: string, given: string | undefined): string | undefined {
  if (given === undefined) return undefined;
  const text = given.trim();
  const [, tag] = TAG.exec(text) ?? [];
  if (tag !== undefined) return `"${tag}"`;
  if (OTHER.test(text)) return text;
  throw new BadUsage(`${name} must be the version from an earlier result, or empty; got ${JSON.stringify(given)}`);
}
