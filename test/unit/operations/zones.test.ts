import { expect, test } from 'vitest';
import { assess } from '../../../src/operations/assessment.js';
import type { ListRules, NodeFacts } from '../../../src/operations/node-facts.js';
import { zoneReport } from '../../../src/operations/zones.js';

/** One letter per node names its zone, with `x` for none. Capitals vote, and `!` follows a dead node. */
function cluster(layout: string, rules: Partial<ListRules> = {}): readonly NodeFacts[] {
  const seats = layout.replace(/[^A-Z]/g, '').length;
  return [...layout.matchAll(/(\w)(!?)/g)].map(([, letter = '', dead], at) => ({
    ...{ id: `n${at + 1}`, isSelf: at === 0, enclave: 'default', state: dead ? 'dead' : 'alive' },
    zone: /x/i.test(letter) ? undefined : letter.toLowerCase(),
    ...(/[A-Z]/.test(letter) && { isVoter: true }),
    rules: { seats, writesNeedVoters: true, isMixed: false, copies: 2, ...rules },
  }));
}

test.each(['ABC', 'AABBCC', 'AAAaaaaaBBCC', 'AAABBBC', 'AAA!BBCC', 'ABCDEFGhi'])('%s survives', (layout) => {
  expect(zoneReport(cluster(layout))?.survives).toBe(true);
  expect(zoneReport(cluster(layout))?.advice).toBeUndefined();
});

test.each([
  ['AAA', 'zone a', 'add 2 nodes in a second zone and 2 nodes in a third zone'],
  ['AAABBB', 'zone a or zone b', 'add 1 node in a third zone'],
  ['AAB', 'zone a', 'add 1 node in zone b and 1 node in a third zone'],
  ['AABC', 'zone a', 'add 1 node in zone b'],
  ['AAAABC', 'zone a', 'add 1 node in zone b and 1 node in zone c'],
  ['AAAABBBbcccc', 'zone a', 'wait: the voters are still spreading over the zones'],
  ['AAAABBBbc!c!', 'zone a', 'bring back n9 and n10'],
  ['ABCD!E!', 'zone a or zone b or zone c', 'bring back n4 and n5'],
  ['ABX!', 'zone a or zone b', 'bring back n3'],
  ['AAABBB!', 'zone a or zone b', 'bring back n6, and add 1 node in a third zone'],
  ['AXX', 'the nodes without a zone', 'set --zone on n2 and n3'],
])('%s depends on %s', (layout, zones, advice) => {
  const detail = `losing ${zones} would stop locks, quorum reads and confirmed writes`;
  expect(zoneReport(cluster(layout))).toMatchObject({ survives: false, detail, advice });
  if (!layout.includes('!')) expect(assess(cluster(layout), 3).state).toBe('healthy');
});

test('promises nothing while a node has no zone', () => {
  expect(zoneReport(cluster('ABX'))).toMatchObject({ survives: false, advice: 'set --zone on n3' });
});

test('mentions --zone only above seven nodes', () => {
  expect(zoneReport(cluster('XXXXXXX'))).toBeUndefined();
  expect(zoneReport(cluster('XXXXXXXx'))?.advice).toContain('--zone');
});

test('does not advise waiting without a majority', () => {
  expect(zoneReport(cluster('BBBA!A!A!A!cccddd'))).not.toHaveProperty('advice');
});

test('names only locks if writes do not need the voters', () => {
  expect(zoneReport(cluster('AAB', { writesNeedVoters: false }))?.detail).toBe('losing zone a would stop locks');
});

test('lists the nodes of its own enclave only', () => {
  const other: NodeFacts = { id: 'o', isSelf: false, enclave: 'lab', state: 'alive', zone: 'b' };
  const list = [{ name: 'a', voting: ['n1'], standby: ['n2'], down: ['n3'] }];
  expect(zoneReport([...cluster('Aaa!'), other])?.list).toEqual(list);
});
