import { expect, test } from 'vitest';
import type { Peers } from '../../../src/gossip/peers/peers.js';
import { TtlLimits } from '../../../src/replication/ttl-limits.js';

type Role = 'private' | 'root' | 'volunteer' | 'attached';

const DAY = 86_400;
const root = (maxTtlSeconds?: number) => ({ isRoot: true, extension: { maxTtlSeconds } });
const volunteer = (maxTtlSeconds: number) => ({ isRoot: false, extension: { maxTtlSeconds } });

/** Builds the limits of a node with `--max-ttl 600`. */
function limitsOf(role: Role, others: readonly object[]) {
  const roots = { isOpen: role !== 'private', includesSelf: role === 'root' };
  const members = { roots, revision: 0, all: () => others };
  const limits = new TtlLimits({ members, state: { now: { role } } } as unknown as Peers, {
    minSeconds: 1,
    maxSeconds: 600,
  });
  return { limits, members };
}

test.each<[Role, string, object[], number, number]>([
  // role, case, members, the longest TTL that it grants, and that it copies
  ['private', 'cuts no copy', [volunteer(60)], 600, Infinity],
  ['attached', 'leaves the limit to its parent', [root(60)], 600, Infinity],
  ['root', 'that is alone uses its own limit', [], 600, 600],
  ['root', 'ignores lower limits', [root(60)], 600, 600],
  ['root', 'copies up to the highest limit', [root(60), root(3600)], 600, 3600],
  ['root', 'ignores volunteers', [volunteer(DAY)], 600, 600],
  ['root', 'assumes a day for a root that announces no limit', [root()], 600, DAY],
  ['volunteer', 'that knows no root uses its own limit', [volunteer(60)], 600, 600],
  ['volunteer', 'grants no more than the highest root', [root(60), root(120)], 120, 600],
  ['volunteer', 'grants no more than its own limit', [root(3600)], 600, 3600],
  ['volunteer', 'is not limited by a root that announces no limit', [root(60), root()], 600, DAY],
  ['volunteer', 'assumes a day for an upstream node', [{ isRoot: true }], 600, DAY],
  ['volunteer', 'copies for over a day if a root allows it', [root(), root(7 * DAY)], 600, 7 * DAY],
])('%s node %s', (role, _, others, maxSeconds, copySeconds) => {
  const { limits } = limitsOf(role, others);
  expect([limits.maxSeconds, limits.copySeconds]).toEqual([maxSeconds, copySeconds]);
});

const ours = { protocol: 19, state: 'alive' };

function defaultLimits(others: readonly object[], roots = {}, role = 'member', maxSeconds?: number) {
  const members = { roots, revision: 0, all: () => others };
  return new TtlLimits({ members, state: { now: { role } } } as unknown as Peers, { minSeconds: 1, maxSeconds });
}

test.each<[string, number, object[], object?]>([
  ['alone', 400, []],
  ['among current nodes', 400, [ours]],
  ['with a root list', 1, [ours], { isOpen: true }],
  ['while it expects a root list', 1, [ours], { isAwaited: true }],
  ['beside an upstream node', 1, [ours, { protocol: 0, state: 'alive' }]],
  ['beside 0.10.0', 400, [ours, { protocol: 19, state: 'alive' }]],
  ['beside a dead upstream node', 1, [{ protocol: 0, state: 'dead' }]],
  ['after an upstream node has left', 400, [{ protocol: 0, state: 'left' }]],
  ['after an upstream node was removed', 400, [{ protocol: 0, state: 'removed' }]],
])('without --max-ttl, the limit %s is %i days', (_, days, others, roots) => {
  const limits = defaultLimits(others, roots);
  expect([limits.maxSeconds, limits.ownSeconds]).toEqual([days * DAY, DAY]);
});

test('--max-ttl applies beside upstream nodes too', () => {
  expect(defaultLimits([{ protocol: 0, state: 'alive' }], {}, 'member', 7 * DAY).maxSeconds).toBe(7 * DAY);
});

test.each([
  // --max-ttl, the parent's limit, the result
  [undefined, undefined, DAY],
  [undefined, 400 * DAY, 400 * DAY],
  [undefined, 60, 60],
  [600, 400 * DAY, 600],
  [600, 60, 60],
])('an attached node with --max-ttl %s and a parent that grants %s grants %s', (own, parent, seconds) => {
  const limits = defaultLimits([], {}, 'attached', own);
  limits.parentSeconds = parent;
  expect(limits.maxSeconds).toBe(seconds);
});

test('the limits follow the member table', () => {
  const others = [root(60)];
  const { limits, members } = limitsOf('volunteer', others);
  expect([limits.maxSeconds, limits.copySeconds]).toEqual([60, 600]);
  others.push(root(3600));
  members.revision++;
  expect([limits.maxSeconds, limits.copySeconds]).toEqual([600, 3600]);
});
