import { orElse } from '../../basics/error.js';
import type { JsonObject } from '../../wire/fields.js';

const UTF8 = new TextDecoder('utf-8', { fatal: true });

/** Parses a body such as `{"keys":[…]}`. Returns `undefined` unless the list is its only field. */
export function listIn(body: Uint8Array, name: string): readonly unknown[] | undefined {
  const json: JsonObject | undefined = orElse(() => JSON.parse(UTF8.decode(body)), undefined);
  const { [name]: items, ...others } = json ?? {};
  return Array.isArray(items) && Object.keys(others).length === 0 ? items : undefined;
}
