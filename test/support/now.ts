/** Asserts that a result was returned synchronously. */
export function now<T>(value: T | Promise<T>): T {
  if (value instanceof Promise) throw new Error('expected a value, got a promise');
  return value;
}
