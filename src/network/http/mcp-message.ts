import { randomUUID } from 'node:crypto';
import { MAX_VALUE_BYTES } from '../../basics/limits.js';
import { isJsonWithin, MAX_JSON_DEPTH } from '../../wire/json-scan.js';

/**
 * Maximum size of an MCP message. It has room for the largest value, even if JSON escapes every character as six bytes.
 */
export const MAX_MESSAGE_BYTES: number = 6 * MAX_VALUE_BYTES + 1024 * 1024;

/** Maximum number of JSON values in a message. `JSON.parse` needs half a minute and 2 GB for 60 MB of brackets. */
const MAX_MESSAGE_VALUES = 250_000;

export const TOO_MANY_VALUES: string = `message too large: the limit is ${MAX_MESSAGE_VALUES} JSON values in ${MAX_JSON_DEPTH} levels; send data as a string`;

/** A double is sure to keep only 15 digits, and exponents below 308. */
const LONG_NUMBER = /.{16}|e[+-]?\d{3}/i;

/** Also drops the byte order mark that PowerShell prepends. */
const UTF8 = new TextDecoder('utf-8', { fatal: true });

/** Parses a message or a batch. A tool's argument with a long number becomes JSON text, so that it keeps its digits. */
export function parseMessage(bytes: Uint8Array): { readonly json: unknown } | 'too large' | 'invalid' {
  const numbers: [start: number, end: number][] = [];
  if (!isJsonWithin(bytes, MAX_MESSAGE_VALUES, (...span) => numbers.push(span))) return 'too large';
  try {
    const json: unknown = JSON.parse(UTF8.decode(bytes));
    const long = numbers.filter((span) => LONG_NUMBER.test(UTF8.decode(bytes.subarray(...span))));
    if (long.length > 0) keepDigits(json, bytes, long);
    return { json };
  } catch {
    return 'invalid';
  }
}

/** Node.js 20 gives a reviver no source text, so this parses the message again with the numbers as marked strings. */
function keepDigits(json: unknown, bytes: Uint8Array, numbers: readonly (readonly number[])[]): void {
  const mark = randomUUID();
  const cuts = [0, ...numbers.flat()];
  const parts = cuts.map((cut, at) => UTF8.decode(bytes.subarray(cut, cuts[at + 1])));
  const marked = argumentsIn(JSON.parse(parts.map((part, at) => (at % 2 ? `"${mark}${part}"` : part)).join('')));
  const markedNumber = new RegExp(`"${mark}([^"]+)"`, 'g');
  for (const [at, args] of argumentsIn(json).entries()) {
    for (const name of Object.keys(args)) {
      const text = JSON.stringify(marked[at]?.[name]);
      if (text.includes(mark)) args[name] = text.replace(markedNumber, '$1');
    }
  }
}

function argumentsIn(json: unknown): Record<string, unknown>[] {
  return [json]
    .flat()
    .map((message) => Object(message).params?.arguments)
    .map((args) => (args instanceof Object ? args : {}));
}
