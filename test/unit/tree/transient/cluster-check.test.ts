import { describe, expect, it } from 'vitest';
import { candidateOf, type WelcomeFrame } from '../../../../src/tree/frame.js';
import { ClusterCheck } from '../../../../src/tree/transient/cluster-check.js';
import type { ParentTarget } from '../../../../src/tree/transient/parent-link.js';
import { infoOf, SELF } from '../../../support/cluster-bench.js';
import { seedOf } from '../../../support/formation.js';

/** Creates the check for a transient that was in cluster `ours`. */
function checkOf(ours: string, members: readonly string[] = ['a', 'b', 'c']): ClusterCheck {
  const candidates = { members: members.map((id) => candidateOf(infoOf(id))), seeds: [seedOf('seed')] };
  return new ClusterCheck({ ...SELF, identity: { id: ours, epoch: 0 } }, candidates);
}

/** Builds a welcome from the node at `host`. `others` lists the other members of its cluster. */
function welcome(
  cluster: string | undefined,
  host: string,
  others: readonly string[] = [],
  parentId = 'new',
): WelcomeFrame {
  const extension = {
    incarnation: 1,
    instance: 'i',
    ...(cluster !== undefined && { identity: { id: cluster, epoch: 0 } }),
  };
  const parent = infoOf(parentId, { address: `${host}.test`, extension });
  return { type: 'welcome', parentId, topology: [...others.map((id) => infoOf(id)), parent], depth: 1 };
}

const MEMBER: ParentTarget = { id: 'a', address: seedOf('a') };
const SEED: ParentTarget = { address: seedOf('seed') };

describe('in the first round', () => {
  it.each([
    ['accepts a parent in its own cluster', checkOf('c1'), welcome('c1', 'a'), true],
    ['accepts an upstream parent, which has no identity', checkOf('c1'), welcome(undefined, 'a'), true],
    ['accepts any cluster if it has never been in one', checkOf('', []), welcome('c2', 'a'), true],
    [
      'accepts another cluster that runs at a majority of the known addresses',
      checkOf('c1'),
      welcome('c2', 'a', ['b', 'c']),
      true,
    ],
    [
      'rejects another cluster that runs at only half of the known addresses',
      checkOf('c1'),
      welcome('c2', 'a', ['b']),
      false,
    ],
    ['rejects a parent that has no cluster yet', checkOf('c1'), welcome('', 'a'), false],
    ['rejects a stranger if its own cluster had no identity', checkOf(''), welcome('c2', 'a'), false],
  ])('a transient %s', (_, check, frame, isAccepted) => {
    expect(check.accepts(MEMBER, frame)).toBe(isAccepted);
  });
});

describe('after a round that found no other parent', () => {
  it.each([
    ['accepts another cluster at a seed', SEED, welcome('c2', 'seed'), true],
    ['accepts a former member that kept its id and address', MEMBER, welcome('c2', 'a', [], 'a'), true],
    ["still rejects a stranger at a former member's address", MEMBER, welcome('c2', 'a'), false],
  ])('a transient %s', (_, target, frame, isAccepted) => {
    const check = checkOf('c1');
    expect([check.accepts(target, frame), check.accepts(target, frame)]).toEqual([false, false]);
    check.roundFailed();
    expect(check.accepts(target, frame)).toBe(isAccepted);
  });

  it('a transient searches again at once, but only the first time that it meets a cluster', () => {
    const check = checkOf('c1');
    const search = (cluster: string): boolean => {
      check.accepts(MEMBER, welcome(cluster, 'a'));
      return check.roundFailed();
    };
    expect([check.roundFailed(), search('c2'), search('c2'), search('c3')]).toEqual([false, true, false, true]);
  });

  it('a transient that can keep its parent still rejects another cluster', () => {
    const check = checkOf('c1');
    check.accepts(SEED, welcome('c2', 'seed'));
    check.roundFailed();
    expect(check.accepts(SEED, welcome('c2', 'seed'), false)).toBe(false);
  });

  it.each<[string, (check: ClusterCheck) => unknown, string]>([
    ['the seed has changed clusters again', () => undefined, 'c3'],
    ['that cluster was absent in the previous round', (check) => check.roundFailed(), 'c2'],
    ['it has found its own cluster in the meantime', (check) => check.accepts(MEMBER, welcome('c1', 'a')), 'c2'],
  ])('a transient waits another round if %s', (_, meanwhile, cluster) => {
    const check = checkOf('c1');
    check.accepts(SEED, welcome('c2', 'seed'));
    check.roundFailed();
    meanwhile(check);
    expect(check.accepts(SEED, welcome(cluster, 'seed'))).toBe(false);
  });
});
