import fc from 'fast-check';
import { expect, test } from 'vitest';
import { Receipts } from '../../../../src/consensus/deciding/receipts.js';
import { REMEMBERED_MS } from '../../../../src/consensus/memory/retention.js';
import { isRepeat as isRepeatId, readRequestId, requestIdText } from '../../../../src/wire/request-id.js';
import { MAX_RECEIPTS_CHARS } from '../../../../src/wire/votes.js';
import { forAll } from '../../../support/property.js';

const NOW = 1_800_000_000_000;
const idOf = (client: string | number, serial = 0, oldest = 0, sinceMs: number | undefined = undefined) => ({
  client: String(client).padEnd(16, '_'),
  ...{ serial, oldest, sinceMs },
});
const found = (receipts: string | undefined, ms = NOW, nowMs = ms, lossMs = 0) =>
  new Receipts({ version: { ms, logical: 0, origin: 'n' }, receipts } as never, nowMs, lossMs);

/** Returns the receipts after one more decision. */
function after(text: string, ms: number, add: (receipts: Receipts) => void): string {
  const receipts = found(text, ms);
  add(receipts);
  return receipts.textAt(ms);
}

forAll([fc.array(fc.tuple(fc.nat(2), fc.constantFrom(1, 1, 1, -2, 2 ** 45), fc.boolean()))])(
  'every increment finds its own count, whichever clients and decisions come between',
  (calls) => {
    let receipts = found('');
    let value = 0;
    const serials = [0, 0, 0];
    const counts = calls.map(([client, by, endsDecision]) => {
      const id = idOf(client, serials[client]++);
      expect(receipts.countOf(id, by)).toBeUndefined();
      value += by;
      receipts.addCount(id, value, by);
      if (endsDecision) receipts = found(receipts.textAt(NOW));
      return [id, value, by] as const;
    });
    const last = found(receipts.textAt(NOW));
    for (const [id, count, by] of counts) expect(last.countOf(id, by)).toBe(count);
  },
);

test("a batch takes one row, and a client's next batch replaces it", () => {
  const batch = (first: number) => (receipts: Receipts) => {
    for (let serial = first; serial < first + 500; serial++) receipts.addCount(idOf('a', serial, first), serial + 1, 1);
  };
  const text = after(after('', NOW, batch(0)), NOW, batch(500));
  expect(text.length).toBeLessThan(60);
  expect([499, 500, 999, 1000].map((serial) => found(text).countOf(idOf('a', serial), 1))).toEqual([
    ...['unsure', 501, 1000, undefined],
  ]);
});

test('a write keeps its version, and an increment with its id gets no result', () => {
  const receipt = { version: { ms: NOW, logical: 3, origin: 'a "node"\n [1]' }, ttlSeconds: 60, isNew: true };
  const receipts = found(after('', NOW, (each) => each.addChange(idOf('a'), 7, receipt)));
  expect([receipts.changeOf(idOf('a'), 7), receipts.countOf(idOf('a'), 1)]).toEqual([receipt, 'reused']);
  expect(receipts.changeOf(idOf('a'), 8)).toBe('reused');
});

test('a repeat without a receipt runs only if none can be missing', () => {
  const repeat = idOf('a', 0, 0, NOW - 1000);
  expect(found('').countOf(repeat, 1)).toBeUndefined();
  expect(found('', NOW, NOW + REMEMBERED_MS).countOf(repeat, 1)).toBe('unsure');
  expect(found('', NOW, NOW, NOW - 500).countOf(repeat, 1)).toBe('unsure');
  // The last decision is known only from the store, which has no receipts. Later decisions remember that.
  expect(found(undefined).countOf(repeat, 1)).toBe('unsure');
  expect(found(found(undefined).textAt(NOW + 1)).countOf(repeat, 1)).toBe('unsure');
  expect(found(undefined, NOW - 2000, NOW).countOf(repeat, 1)).toBeUndefined();
  expect(found(undefined).countOf(idOf('a'), 1)).toBeUndefined();
});

test('receipts end with time', () => {
  const text = after('', NOW, (receipts) => receipts.addCount(idOf('a'), 1, 1));
  expect([REMEMBERED_MS - 1, REMEMBERED_MS].map((ms) => found(text).textAt(NOW + ms))).toEqual([text, '']);
});

test('if too many clients change a key, the oldest receipts go, and their repeats get no result', () => {
  let text = '';
  for (let at = 0; at < 2000; at++) text = after(text, NOW + at, (receipts) => receipts.addCount(idOf(at), at, 1));
  expect(text.length).toBeLessThanOrEqual(MAX_RECEIPTS_CHARS);
  const countOf = (client: number, sinceMs: number) => found(text, NOW + 2000).countOf(idOf(client, 0, 0, sinceMs), 1);
  expect([countOf(5, NOW), countOf(1500, NOW), countOf(2000, NOW + 1900)]).toEqual(['unsure', 1500, undefined]);
});

test("a client with too many receipts loses its own, and not the others'", () => {
  const first = after('', NOW, (receipts) => receipts.addCount(idOf('a'), 1, 1));
  const text = after(first, NOW, (receipts) => {
    for (let serial = 0; serial < 5000; serial++) receipts.addCount(idOf('b', serial), serial, serial);
  });
  expect([found(text).countOf(idOf('a'), 1), found(text).countOf(idOf('b', 7, 0, NOW), 1)]).toEqual([1, 'unsure']);
});

forAll([fc.string(), fc.json()])('malformed receipts never throw', (start, json) => {
  const receipts = found(`${start}\n${idOf('a').client} 1 ${json}`);
  receipts.changeOf(idOf('a'), 7);
  receipts.addCount(idOf('a'), 1, 1);
  expect(receipts.textAt(NOW).length).toBeLessThanOrEqual(MAX_RECEIPTS_CHARS);
});

test.each([
  ['0123456789abcdef', false],
  ['0123456789abcdef.5.3', false],
  ['0123456789abcdef.5.5.99', true],
])('%s is an id', (text, isRepeat) => {
  const id = readRequestId(text);
  expect(id && readRequestId(requestIdText(id))).toEqual({ ...id, client: '0123456789abcdef' });
  expect(isRepeatId(readRequestId(text))).toBe(isRepeat);
});

test.each(['short', '0123456789abcdef.5', '0123456789abcdef.3.5', '0123456789abcdef.1.1.-1', 'a b'.repeat(9), 7])(
  '%s is no id',
  (text) => expect(readRequestId(text)).toBeUndefined(),
);

test('an increment with another amount or limit is a different request, also within a run', () => {
  const limits = [undefined, 0, 9, 9];
  const receipts = found(
    after('', NOW, (each) => {
      for (const [at, limit] of limits.entries()) each.addCount(idOf('a', at), at + 1, 1, limit);
    }),
  );
  expect(limits.map((limit, at) => receipts.countOf(idOf('a', at), 1, limit))).toEqual([1, 2, 3, 4]);
  expect([receipts.countOf(idOf('a'), 5), receipts.countOf(idOf('a'), 1, 0)]).toEqual(['reused', 'reused']);
});
