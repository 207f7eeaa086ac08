/** A value that `JSON.stringify` would silently turn into `null`, `{}` or something else. */
export interface Loss {
  readonly value: unknown;
  /** Its property name or index. */
  readonly name?: string;
}

/**
 * Finds the first loss in a value without cycles. Methods and `undefined` properties may be left out. A replacer could do
 * this too, but makes `JSON.stringify` several times slower.
 */
export function lossIn(value: unknown, name: string | number): Loss | undefined {
  if (typeof value === 'object' && value !== null) return lossInObject(value, name);
  const isLost = typeof value === 'number' ? !Number.isFinite(value) : typeof name === 'number' && isLeftOut(value);
  return isLost ? { value, name: String(name) } : undefined;
}

/** In an array, these become `null`. */
function isLeftOut(value: unknown): boolean {
  return value === undefined || typeof value === 'function' || typeof value === 'symbol';
}

function lossInObject(value: { readonly toJSON?: unknown }, name: string | number): Loss | undefined {
  if (typeof value.toJSON !== 'function') return lossInFields(value, name);
  if (typeTagOf(value) === 'Date')
    return Number.isNaN(Number(value)) ? { value: 'Invalid Date', name: String(name) } : undefined;
  // `JSON.stringify` ignores a `toJSON` of the result.
  const plain: unknown = value.toJSON(String(name));
  return typeof plain === 'object' && plain !== null ? lossInFields(plain, name) : lossIn(plain, name);
}

function lossInFields(value: object, name: string | number): Loss | undefined {
  let loss: Loss | undefined;
  if (Array.isArray(value)) {
    for (let at = 0; at < value.length && loss === undefined; at++) loss = lossIn(value[at], at);
    return loss;
  }
  if (value.constructor !== Object && hidesContent(value)) return { value, name: String(name) };
  for (const key in value) {
    loss = lossIn((value as Record<string, unknown>)[key], key);
    if (loss !== undefined && Object.hasOwn(value, key)) return loss;
  }
  return undefined;
}

/** Built-in classes keep their content outside their enumerable properties. */
function hidesContent(value: object): boolean {
  if (ArrayBuffer.isView(value) || typeof (value as { then?: unknown }).then === 'function') return true;
  const tag = typeTagOf(value);
  if (tag === 'Object' || tag === 'String' || tag === 'Boolean') return false;
  if (tag === 'Number') return !Number.isFinite(Number(value));
  if (tag === 'Error') return !Object.keys(value).includes('message');
  return ['Map', 'Set', 'Blob', 'File'].includes(tag) || Object.keys(value).length === 0;
}

/** `instanceof` fails under test runners that have their own copies of the built-in classes. */
export function typeTagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1);
}
