import { expect, test } from 'vitest';
import { Blocks } from '../../../../src/consensus/memory/blocks.js';
import {
  firstKnowledge,
  formerBlocksOf,
  formerVotersOf,
  nextKnowledge,
  unknownOf,
} from '../../../../src/consensus/memory/knowledge.js';
import { ERA, listOf } from '../../../support/voter-bench.js';

const LIST = listOf('self a');
const VOTERS = [{ id: 'a', address: 'a:1' }];
const BLOCKS = Blocks.of(5000);
const listed = (parts) => ({ kind: 'listed', list: LIST, unlearned: [], scopes: {}, isWhole: false, ...parts });

const EVENTS = {
  'restored, without a list': { kind: 'restored', record: {} },
  restored: { kind: 'restored', record: { list: LIST } },
  listed: listed(),
  'listed, whole': listed({ isWhole: true }),
  'declared free': { kind: 'declared-free' },
  promised: { kind: 'promised', promised: { after: LIST, ballot: {} } },
  stopping: { kind: 'stopping', gone: [] },
};

const after = (...events) => events.reduce(nextKnowledge, firstKnowledge('aaaa', VOTERS, BLOCKS));

// Events that a row doesn't name leave the state as it is.
test.each([
  ['found', [], BLOCKS, VOTERS, { restored: 'resumed' }],
  ['resumed', ['restored'], BLOCKS, VOTERS, { 'listed, whole': 'learned' }],
  ['learned', ['restored', 'listed, whole'], Blocks.NONE, VOTERS, {}],
  ['forgotten', ['declared free'], Blocks.NONE, [], {}],
])('the past in the state %s', (state, path, blocks, voters, exits) => {
  const known = after(...path.map((name) => EVENTS[name]));
  expect([known.past.state, formerBlocksOf(known), formerVotersOf(known)]).toEqual([state, blocks, voters]);
  for (const [name, event] of Object.entries(EVENTS))
    expect(nextKnowledge(known, event).past.state, name).toBe(
      { ...exits, 'declared free': 'forgotten' }[name] ?? state,
    );
});

test('unlearned keys stay unknown until the next list, or until they are declared free', () => {
  const unlearned = [Blocks.of(9000)];
  expect(unknownOf(after(listed({ unlearned })))).toEqual([BLOCKS, ...unlearned]);
  expect(unknownOf(after(listed({ unlearned }), listed()))).toEqual([BLOCKS]);
  expect(unknownOf(after(listed({ unlearned }), EVENTS['declared free']))).toEqual([Blocks.NONE]);
});

const NEXT = listOf('a', { number: 2 });
const NEW_ERA = listOf('a', { era: { ...ERA, losses: 1 } });

test.each([
  ['the same era', LIST, NEXT, undefined],
  ['a new era', LIST, NEW_ERA, { last: LIST, accepted: NEXT, instances: ['aaaa'] }],
  ['a new era, after a promise under another list', NEXT, NEW_ERA, { last: LIST, instances: ['aaaa'] }],
])('the testimony for a list of %s', (_, promisedAfter, list, testimony) => {
  const promised = { after: promisedAfter, accepted: { next: NEXT } };
  expect(after(listed(), { kind: 'promised', promised }, listed({ list })).testimony).toEqual(testimony);
});
