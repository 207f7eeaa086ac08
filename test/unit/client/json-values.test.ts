import { expect, test } from 'vitest';
import { bodyOf } from '../../../src/client/arguments.js';
import { BadUsage } from '../../../src/client/errors.js';

test.each([
  [{ tags: new Set(['a']) }, "'tags' is a Set"],
  [{ a: [{ byId: new Map([['a', 1]]) }] }, "'byId' is a Map"],
  [[new Set()], "'0' is a Set"],
])('a nested Map or Set is rejected, because JSON would empty it: %#', async (value, words) => {
  const error = await bodyOf(value).catch((thrown: unknown) => thrown);
  expect(error).toBeInstanceOf(BadUsage);
  expect((error as Error).message).toContain(words);
});

test('empty objects, and a Set with toJSON, are stored', async () => {
  const tags = Object.assign(new Set(['a']), { toJSON: () => ['a'] });
  expect(await bodyOf({ none: {}, text: '{}', tags })).toBe('{"none":{},"text":"{}","tags":["a"]}');
});
