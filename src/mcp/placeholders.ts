import { isJsonObject } from '../wire/fields.js';

/**
 * Whether a value is what a caller sends to leave something out. Many agent frameworks make every parameter required,
 * so the model has to fill in an empty value.
 */
export function isPlaceholder(value: unknown): boolean {
  return !value || (typeof value === 'object' && Object.keys(value).length === 0);
}

/**
 * Removes the empty fields of a JSON-RPC message that the SDK would reject. Go encodes a missing map as `null`, and PHP
 * encodes an empty map as `[]`. Leaves everything else for the SDK to validate.
 */
export function withoutEmptyFields(message: unknown): unknown {
  return Array.isArray(message) ? message.map(withoutEmptyParams) : withoutEmptyParams(message);
}

function withoutEmptyParams(message: unknown): unknown {
  if (!isJsonObject(message)) return message;
  const { params, ...rest } = message;
  if (isPlaceholder(params)) return rest;
  if (!isJsonObject(params)) return message;
  // In the other fields only `null` is empty: 0 is a valid request id, for example.
  const given = Object.entries(params).filter(([name, value]) =>
    name === 'arguments' ? !isPlaceholder(value) : value !== null,
  );
  return { ...rest, params: Object.fromEntries(given) };
}
