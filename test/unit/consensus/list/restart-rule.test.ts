import { describe, expect, test } from 'vitest';
import { judgeRestart, judgeTestimonies } from '../../../../src/consensus/list/restart-rule.js';
import { claimsFileText, readClaimsFile } from '../../../../src/host/data-dir/claims-file.js';
import { readTestimony, testimonyRow } from '../../../../src/wire/voter-list-codec.js';
import { ERA, listOf } from '../../../support/voter-bench.js';

const WAYS = { R: 'remembers', w: 'wiped', p: 'replaced', '-': 'missing' };

// Every combination for up to three voters, and the borders for more.
test.each([
  [true, true, 'R RR Rw RRR RRw RRp RR- RRw- RRR-- RRRR---'],
  [true, false, 'w p Rp ww wp pp Rww Rwp Rpp Rw- Rp- www wwp wpp ppp ww- wp- pp- RRpp Rwww RRwww RRp-- RRRwwww'],
  [false, false, '- R- w- p- -- R-- w-- p-- --- RR-- RR--- Rwp----'],
])('data: %s, locks: %s for %s', (data, locks, rows) => {
  for (const row of rows.split(' '))
    expect(judgeRestart([...row].map((way) => WAYS[way])), row).toEqual({ data, locks });
});

const origin = { era: ERA, number: 2, hasReplaced: false };
const known = listOf('a b c', { number: 2 });
const longer = listOf('a b c', { number: 3, longestSeconds: 600 });
const moved = listOf('c d e', { number: 3 });
const unproven = { ...known, unproven: origin };

describe('a late proof', () => {
  const open = (...missing) => ({ kind: 'open', missing });
  const proven = (waitSeconds) => ({ kind: 'proven', waitSeconds });
  /** Each node has its last list and the successor that it accepted, or nothing if it is wiped. */
  const judge = (nodes, from = origin) => {
    const testimonyOf = (id, [last, accepted]) => ({
      last: last ?? known,
      accepted,
      instances: last ? [listOf(id).voters[0].instance] : [],
    });
    return judgeTestimonies(from, new Map(Object.entries(nodes).map(([id, lists]) => [id, testimonyOf(id, lists)])));
  };

  test.each([
    ['needs the missing voter', { a: [known], b: [] }, open('c')],
    ["can't come if most are wiped", { a: [], b: [] }, open()],
    ['needs no wait if the list was the last', { a: [known], b: [], c: [known] }, proven(0)],
    ['waits for the claims of a later list', { a: [known], c: [longer] }, proven(600)],
    ['waits for the claims of an accepted list', { a: [known, longer], c: [known] }, proven(600)],
    ['needs the voters of a later list', { a: [known], c: [moved] }, open('d', 'e')],
    ['needs the voters of an accepted list', { a: [known, moved], c: [known] }, open('d', 'e')],
    ['ignores a node from another era', { a: [known], c: [{ ...known, era: { ...ERA, losses: 9 } }] }, open('b')],
    ["can't rest on an unproven list", { a: [unproven], c: [unproven] }, open()],
  ])('%s', (_, nodes, expected) => expect(judge(nodes)).toEqual(expected));

  test('waits if a voter had only moved', () => {
    expect(judge({ a: [known], b: [known] }, { ...origin, hasReplaced: true })).toEqual(proven(known.longestSeconds));
  });
});

test('the data directory keeps everything that a late proof needs', () => {
  const clocks = { wallMs: 1, upMs: 1 };
  const ballot = { ms: 1, logical: 0, origin: 'a' };
  const testimony = { last: known, accepted: moved, instances: ['a1'] };
  const promised = { after: { era: ERA, number: 2 }, ballot, accepted: { ballot, next: unproven }, overruled: moved };
  const record = { leftMs: 0, voters: [], list: unproven, testimony, promised };
  expect(readClaimsFile(claimsFileText(record, clocks), clocks)).toMatchObject(record);
  expect(readTestimony(testimonyRow(testimony).with(2, 'damaged'))).toBeUndefined();
});
