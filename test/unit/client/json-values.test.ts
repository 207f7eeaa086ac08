import { expect, test } from 'vitest';
import { bodyOf } from '../../../src/client/arguments.js';
import { BadUsage } from '../../../src/client/errors.js';

test.each([
  [{ tags: new Set(['a']) }, "'tags' is a Set"],
  [{ a: [{ byId: new Map([['a', 1]]) }] }, "'byId' is a Map"],
  [[new Set()], "'0' is a Set"],
  [Number.NaN, 'got NaN'],
  [{ ratio: -1 / 0 }, "'ratio' is -Infinity"],
  [{ user: Promise.resolve(1) }, "'user' is a Promise (did you forget to await it?)"],
  [{ file: new Blob(['x']) }, "'file' is a Blob"],
  [{ bytes: new Uint8Array(1) }, "'bytes' is a Uint8Array"],
  [{ bytes: new ArrayBuffer(1) }, "'bytes' is a ArrayBuffer"],
  [{ error: Object.assign(new Error('lost'), { code: 1 }) }, 'store its message'],
  [{ pattern: /a/ }, "'pattern' is a RegExp"],
  [{ at: new Date(Number.NaN) }, "'at' is 'Invalid Date'"],
  [{ price: { toJSON: () => Number.NaN } }, "'price' is NaN"],
  [[1, undefined], "'1' is undefined"],
  [[() => 1], "'0' is"],
])('a value that JSON would silently change is rejected: %#', async (value, words) => {
  const error = await bodyOf(value).catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(BadUsage);
  expect((error as Error).message).toContain(words);
});

test('empty objects, and a Set with toJSON, are stored', async () => {
  const tags = Object.assign(new Set(['a']), { toJSON: () => ['a'] });
  expect(await bodyOf({ none: {}, text: '{}', tags })).toBe('{"none":{},"text":"{}","tags":["a"]}');
});

test('values that JSON keeps are stored, without their methods and undefined properties', async () => {
  class Point {
    x = 1;
  }
  const value = {
    none: null,
    at: new Date(0),
    url: new URL('http://a/'),
    point: new Point(),
    gone: undefined,
    run() {},
  };
  expect(await bodyOf(value)).toBe('{"none":null,"at":"1970-01-01T00:00:00.000Z","url":"http://a/","point":{"x":1}}');
});
