import { expect, test } from 'vitest';
import { ConditionalWriter } from '../../../src/consensus/conditional-writer.js';
import { IF_ABSENT } from '../../../src/wire/conditional-change.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const TAKEN = { kind: 'kept', present: { tag: '"rival"' }, lineage: [] };

/** Creates a writer whose decider waits until the test calls `finish` with the verdict of the running proposal. */
function writing() {
  const clock = new VirtualClock();
  const started = [];
  const decider = {
    decide: (_key, _proposal, isLikelyKept) => new Promise((end) => started.push({ isLikelyKept, end })),
  };
  const writer = new ConditionalWriter(
    { clock, store: { get: () => undefined } },
    { tagOf: ({ tag }) => tag },
    {
      adopter: { list: { longestSeconds: 60 } },
      changer: { search: async () => 'found', areThere: true },
      decider,
      unshared: { keys: () => ['k'] },
    },
  );
  const outcomes = [];
  const write = (condition) =>
    void writer
      .decide({ key: 'k', value: { bytes: new Uint8Array(1), ttlSeconds: 60 }, condition })
      .then(({ kind }) => outcomes.push(kind));
  const finish = (verdict) => {
    started.at(-1).end(verdict);
    return clock.run(1);
  };
  return { clock, writer, started, outcomes, write, finish };
}

test('queued losers share the first verdict that started after they arrived', async () => {
  const { started, outcomes, write, finish } = writing();
  for (let i = 0; i < 4; i++) write(IF_ABSENT);
  await finish(TAKEN);
  expect(outcomes).toHaveLength(1);
  write(IF_ABSENT);
  await finish(TAKEN);
  expect(outcomes).toEqual(Array(4).fill('unmet'));
  expect(started.map(({ isLikelyKept }) => isLikelyKept)).toEqual([false, true, true]);
});

test.each([
  ['its condition holds for the shared value', { ifMatch: '"rival"' }, TAKEN],
  ['the earlier proposal was undecided', IF_ABSENT, { kind: 'undecided' }],
])('a queued write gets its own vote if %s', async (_, condition, verdict) => {
  const { started, write, finish } = writing();
  for (const each of [IF_ABSENT, IF_ABSENT, condition]) write(each);
  await finish(TAKEN);
  await finish(verdict);
  expect(started.map(({ isLikelyKept }) => isLikelyKept)).toEqual([false, true, false]);
});

test.each([
  ['kept', true],
  ['undecided', false],
  ['lacking', false],
  ['busy', false],
  ['unsaved', false],
])('if the recall of an open vote ends as %s, finishVotes returns %s', async (kind, isFinished) => {
  const { writer, finish } = writing();
  const finishing = writer.finishVotes(() => true);
  await finish({ kind });
  expect(await finishing).toBe(isFinished);
});
