import { expect, test } from 'vitest';
import type { MemberState } from '../../../src/gossip/peers/member.js';
import { assess, stopWarning } from '../../../src/operations/assessment.js';
import { type NodeFacts, withVoters } from '../../../src/operations/node-facts.js';

type Other = MemberState | Partial<NodeFacts>;

/** Builds the assessing node `n1`, and the others as `n2`, `n3` and so on. */
function cluster(...others: readonly Other[]): readonly NodeFacts[] {
  return (['alive', ...others] satisfies Other[]).map((other, at) => ({
    ...{ id: `n${at + 1}`, isSelf: at === 0, enclave: 'default', state: 'alive' },
    ...(typeof other === 'string' ? { state: other } : other),
  }));
}

test.each<[readonly Other[], string]>([
  [[], 'healthy: the only node is up'],
  [['alive', 'alive'], 'healthy: all 3 nodes are up'],
  [['alive', 'left', 'removed'], 'healthy: both nodes are up'],
  [['dead', 'alive'], 'degraded: n2 is down; writes still work'],
  [
    ['dead', 'suspect'],
    "no quorum: n2 is down; n3 is not answering; writes return 202, and quorum reads fail; the clients' default reads and writes fail",
  ],
  [
    ['dead', { uncounted: 'learner' }],
    "no quorum: n2 is down; writes return 202, and quorum reads fail; the clients' default reads and writes fail",
  ],
  [[{ state: 'dead', uncounted: 'unverified' }], 'degraded: n2 is down; writes still work'],
  [['alive', { answer: { waiting: 'copying' } }], 'degraded: n3 is not ready (copying); writes still work'],
  [['alive', 'alive', 'dead', 'dead'], 'degraded: n4 and n5 are down; plain writes still work, but quorum reads fail'],
  [['alive', { state: 'dead', enclave: 'lab' }], 'degraded: n3 is down; writes still work outside enclave lab'],
  [
    ['dead', 'dead', 'dead', 'dead', 'dead'],
    "no quorum: n2, n3, n4 and 2 more are down; writes return 202, and quorum reads fail; the clients' default reads and writes fail",
  ],
  [['alive', { answer: { full: true } }], 'degraded: n3 is out of storage; writes may return 507'],
  [
    ['alive', { answer: { unwritable: true } }],
    'degraded: n3 is unable to save votes to disk; plain writes still work, but locks may fail',
  ],
])('assesses a node whose peers are %j as "%s"', (others, text) => {
  const { state, detail } = assess(cluster(...others), 3);
  expect(`${state}: ${detail}`).toBe(text);
});

test('advises removing dead nodes only if this node is on the side of the majority', () => {
  expect(assess(cluster('alive', 'dead'), 3).advice).toContain('nodes rm --dead');
  // Two of five nodes still make a write quorum.
  for (const nodes of [cluster('dead', 'dead'), cluster('alive', 'dead', 'dead', 'dead')]) {
    expect(assess(nodes, 3).advice).toContain('n1 may be cut off');
  }
});

test("puts the node's own problem before those of the others", () => {
  const [self, ...others] = cluster('dead', 'dead') as [NodeFacts, ...NodeFacts[]];
  const stateWith = (parts: Partial<NodeFacts>) => assess([{ ...self, ...parts }, ...others], 3).state;
  expect(stateWith({ answer: { waiting: 'copying' } })).toBe('not ready');
  expect(stateWith({ answer: { waiting: 'copying', stalled: 'check the MTU' } })).toBe('stalled');
  expect(stateWith({ state: 'removed', answer: { waiting: 'removed by n2' } })).toBe('removed');
});

test.each<[readonly Other[], string | undefined]>([
  [['alive', 'alive'], undefined],
  [['alive'], undefined],
  [['alive', 'dead'], 'n3 is down; no quorum will be left, so writes will return 202'],
  [['dead', 'dead'], 'n2 and n3 are down; no other node in its enclave is up, so its values may be lost'],
  [['alive', 'alive', 'dead', 'dead'], 'n4 and n5 are down; too few nodes will be left for quorum reads'],
  [['left', { enclave: 'lab' }], 'it is the only node in its enclave, so its values will be lost'],
])('warns before stopping a node whose peers are %j: %s', (others, warning) => {
  expect(stopWarning(cluster(...others), 3)).toBe(warning);
});

test.each<[readonly MemberState[], string]>([
  [['alive', 'alive', 'dead', 'dead'], 'degraded: n4 and n5 are down; writes still work'],
  [
    ['alive', 'dead', 'dead', 'dead'],
    "no quorum: n3, n4 and n5 are down; writes return 202, and locks, counters, queues, deletes, conditional writes and quorum reads fail; the clients' default reads and writes fail",
  ],
  [
    ['left', 'left'],
    "no quorum: n2 and n3 are stopped, but still on the voter list; writes return 202, and locks, counters, queues, deletes, conditional writes and quorum reads fail; the clients' default reads and writes fail",
  ],
])('assesses a voter whose fellow voters are %j as "%s"', (others, text) => {
  const voters = cluster(...others).map((node): NodeFacts => ({ ...node, isVoter: true }));
  const { state, detail } = assess(voters, 3);
  expect(`${state}: ${detail}`).toBe(text);
});

test.each([
  [['n2'], 'n2 is on the voter list, but unable to vote; writes still work'],
  [
    ['n1', 'n2'],
    'n1 and n2 are on the voter list, but unable to vote; plain writes still work, but locks, counters, queues, deletes, conditional writes and quorum reads fail',
  ],
])('reports that %j cannot vote, also on an attached node', (unable, detail) => {
  const nodes = cluster('alive', 'alive').map((node): NodeFacts => {
    const voters = { seats: 3, running: ['n1', 'n2', 'n3'], canVote: !unable.includes(node.id) };
    return { ...node, isVoter: true, answer: { voters } };
  });
  expect(assess(nodes, 3)).toMatchObject({ state: 'degraded', detail });
  expect(assess(cluster(), 3, { parent: 'n3', isCutOff: false, members: nodes }).state).toBe('degraded');
});

test('is not healthy if upstream nodes leave too few replicas for a quorum read', () => {
  expect(assess(cluster('alive', { isUpstream: true }), 3).state).toBe('healthy');
  expect(assess(cluster({ isUpstream: true }), 3)).toEqual({
    state: 'degraded',
    detail: 'plain writes still work, but quorum reads fail',
    advice: 'if you need quorum reads, replace the upstream nodes: n2',
    tips: [expect.objectContaining({ code: 'older_nodes' })],
  });
});

test.each([
  ['has no parent', { parent: undefined, isCutOff: false }],
  ['has a parent that is cut off', { parent: 'n2', isCutOff: true }],
])('names the failing calls of an attached node that %s', (_, attachment) => {
  expect(assess(cluster(), 3, attachment).detail).toContain(
    'locks, counters, queues, deletes, conditional writes and quorum reads fail',
  );
});

test('names the node that a quoted advice is meant for', () => {
  const waiting = 'To start a cluster here, run "repram-node begin" on this node';
  expect(assess(cluster('alive', { answer: { waiting } }), 3).detail).toContain('run "repram-node begin" on n3)');
  const [self] = cluster() as [NodeFacts];
  expect(assess([{ ...self, answer: { waiting } }], 3).detail).toMatch(/run "repram-node begin" on n1$/);
  const attachment = { parent: undefined, isCutOff: false, objection: 'a candidate parent has no room for this node' };
  expect(assess([self], 3, attachment).advice).toBe('a candidate parent has no room for n1');
});

test.each([false, true])('the work grows with the nodes, not with nodes times enclaves (public: %s)', (isRoot) => {
  const readsWith = (count: number): number => {
    let reads = 0;
    const counted = <Node extends object>(node: Node): Node =>
      new Proxy(node, {
        get(target, name) {
          reads += 1;
          return Reflect.get(target, name);
        },
      });
    const others = Array.from({ length: count }, (_, at): Other => {
      return { enclave: `e${at >> 2}`, isRoot, state: at % 4 === 0 ? 'dead' : 'alive' };
    });
    const nodes = cluster(...others).map(counted);
    const voterTable = { replicasByEnclave: () => new Map(), rootsByList: [] };
    withVoters(nodes, { voterTable, quorums: { needsMostOf: () => true } } as never);
    assess(nodes, 3);
    return reads;
  };
  expect(readsWith(800) / readsWith(200)).toBeLessThan(4.5);
});
