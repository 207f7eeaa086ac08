import { expect, test } from 'vitest';
import { type DiskFacts, noDataDirOf } from '../../../../src/api/status/no-data-dir.js';
import type { NodeFacts } from '../../../../src/operations/node-facts.js';

type Facts = NodeFacts & DiskFacts;

function named(...changes: Partial<Facts>[]): readonly string[] | undefined {
  const nodes = changes.map(
    (change, i): Facts => ({
      id: `n${i}`,
      host: `10.0.0.${i}`,
      isSelf: i === 0,
      enclave: 'default',
      state: 'alive',
      hasDataDir: false,
      ...change,
    }),
  );
  return noDataDirOf(nodes, nodes)?.voters;
}
const voter = { isVoter: true } as const;

test('names only running voters that are known to have no data directory', () => {
  const others: Partial<Facts>[] = [
    {},
    { ...voter, hasDataDir: true },
    { ...voter, hasDataDir: undefined },
    { ...voter, state: 'dead' },
  ];
  expect(named(voter, voter, ...others)).toEqual(['n0', 'n1']);
  expect(named(...others)).toBeUndefined();
});

test('a cluster on one machine gets no warning', () => {
  expect(named(voter, { ...voter, host: '10.0.0.0' }, { ...voter, host: '127.0.0.2' })).toBeUndefined();
});
