import { expect, it } from 'vitest';
import { MemberTable } from '../../../../src/gossip/membership/member-table.js';
import { infoOf, SELF } from '../../../support/gossip-bench.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** @param others one entry per member, such as `alive` or `dead learner` */
function tableOf(others: readonly string[], isLearner = false, enclave = SELF.enclave): MemberTable {
  const ports = { clock: new VirtualClock(), log: new RecordingLog(), metrics: new ReadableMetrics() };
  const table = new MemberTable(ports, { ...SELF, ...(isLearner && { learner: true }) });
  for (const [at, words] of others.entries()) {
    const id = `n${at}`;
    const extension = { incarnation: 1, instance: id, ...(words.includes('learner') && { learner: true as const }) };
    table.learn(infoOf(id, { extension, enclave }), 'direct');
    table.answered(id);
    if (/suspect|overdue|dead/.test(words)) table.probeFailed(id, false);
    if (words.includes('overdue')) table.markOverdue(id);
    if (words.includes('dead')) table.markDead(id);
    if (words.includes('left')) table.leave(id);
  }
  return table;
}

it.each([
  [[], 'held'],
  [['alive'], 'held'],
  [['left'], 'held'],
  [['suspect'], 'doubtful'],
  [['overdue'], 'lost'],
  [['dead'], 'lost'],
  [['alive', 'dead'], 'held'],
  [['suspect', 'dead'], 'doubtful'],
  [['alive', 'dead', 'dead'], 'lost'],
  [['alive', 'overdue', 'overdue', 'dead'], 'lost'],
  [['alive learner'], 'held'],
  [['dead learner'], 'held'],
  [['alive', 'dead', 'dead learner'], 'held'],
  [['alive learner', 'dead', 'dead'], 'lost'],
])('a replica whose peers are %j reports its majority as %s', (others, majority) => {
  const table = tableOf(others);
  expect([table.majorityIn(SELF.enclave), table.isMinority]).toEqual([majority, majority === 'lost']);
});

it.each([
  [[], 'held'],
  [['alive'], 'held'],
  [['dead'], 'lost'],
  [['alive', 'alive', 'dead'], 'held'],
  [['alive', 'dead'], 'lost'],
])('a learner, or a node in another enclave, that sees %j reports the majority as %s', (others, majority) => {
  expect(tableOf(others, true).majorityIn(SELF.enclave)).toBe(majority);
  expect(tableOf(others, false, 'other').majorityIn('other')).toBe(majority);
});

it('counts an overdue member again once it answers, and gives it time if it is suspected again', () => {
  const table = tableOf(['overdue']);
  expect(table.isMinority).toBe(true);
  table.answered('n0');
  expect(table.majorityIn(SELF.enclave)).toBe('held');
  table.probeFailed('n0', false);
  expect(table.majorityIn(SELF.enclave)).toBe('doubtful');
});
