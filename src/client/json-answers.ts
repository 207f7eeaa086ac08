import type { ClientAnswer } from './entry.js';
import { Refused } from './errors.js';
import type { Bytes } from './types.js';

/** A value or a task inside a JSON response. */
export interface InlineValue {
  readonly value?: string | undefined;
  readonly value_base64?: string | undefined;
}

/** Created lazily because some test runners define `TextDecoder` only after this module has loaded. */
let decoder: InstanceType<typeof TextDecoder> | undefined;
let encoder: InstanceType<typeof TextEncoder> | undefined;

/** @param field a field that every such response has */
export function jsonIn<T extends object>({ status, bytes, json: parsed }: ClientAnswer, field: keyof T & string): T {
  decoder ??= new TextDecoder();
  try {
    const json = (parsed ?? JSON.parse(decoder.decode(bytes))) as T;
    if (field in json) return json;
  } catch {}
  throw new Refused(
    `the server is not a REPRAM node: its response is not JSON with the field '${field}'`,
    status,
    'bad_response',
  );
}

/** Returns `undefined` if the node left the value out. */
export function inlineBytes({ value, value_base64: base64 }: InlineValue): Bytes | undefined {
  encoder ??= new TextEncoder();
  if (value !== undefined) return encoder.encode(value);
  if (base64 === undefined) return undefined;
  const binary = atob(base64);
  const bytes = new Uint8Array(binary.length);
  for (let at = 0; at < bytes.length; at++) bytes[at] = binary.charCodeAt(at);
  return bytes;
}

/** Returns a value as a field of a JSON object. */
export function inlineJson(value: string | Uint8Array): string {
  if (typeof value === 'string') return `"value":${JSON.stringify(value)}`;
  let binary = '';
  for (const byte of value) binary += String.fromCharCode(byte);
  return `"value_base64":"${btoa(binary)}"`;
}
