import { expect, test } from 'vitest';
import { Busy, ClientError, Full, Refused } from '../../../src/client/index.js';

test('instanceof follows the class tree, also for subclasses and for values that are no errors', () => {
  class Own extends Refused {}
  const classesOf = (value) => [ClientError, Refused, Busy, Full, Own].filter((each) => value instanceof each);
  expect(classesOf(new Busy('', 503, 0))).toEqual([ClientError, Refused, Busy]);
  expect(classesOf(new Own('', 400))).toEqual([ClientError, Refused, Own]);
  expect([undefined, null, 'Busy', new Error('')].flatMap(classesOf)).toEqual([]);
});
