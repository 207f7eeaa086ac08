import { describe, expect, test } from 'vitest';
import { RETURN_MS } from '../../../src/gossip/formation/places.js';
import { overdue } from '../../../src/operations/expiries.js';
import * as rollout from '../../../src/operations/rollout.js';

const nextNode = (nodes, operations) => rollout.nextNode(nodes, operations, 3);

const IDS = ['a', 'b', 'c'];

const node = (id, parts = {}) => ({
  id,
  isSelf: id === 'a',
  address: { host: `${id}.test`, port: 8080 },
  enclave: 'default',
  state: 'alive',
  strikes: 0,
  silentMs: 0,
  answer: { role: 'substrate', children: [], peers: IDS.filter((other) => other !== id) },
  ...parts,
});
const three = (parts = {}) => [node('a'), node('b'), node('c', parts)];
const answering = (parts) => ({ answer: { ...node('c').answer, ...parts } });

test('yes if all nodes are up, ready and know each other', () => {
  expect(nextNode(three(), [])).toEqual({ ok: true, detail: 'all 3 nodes are ready' });
});

test.each(['root_list', 'certificate', 'ca'] as const)('no if the %s would not outlast a restart', (what) => {
  const next = (leftMs) => nextNode(three(answering(overdue(what, leftMs))), []);
  expect([next(3_600_000).ok, next(60_000).ok]).toEqual([true, false]);
  expect(next(-1).detail).toMatch(/^c could not rejoin after a restart: its .* has expired; /);
});

test('yes if storage is full, because raising the limit takes a restart', () => {
  expect(nextNode(three(answering({ full: true })), []).ok).toBe(true);
});

test.each([
  [
    'cannot save votes',
    answering({ unwritable: true }),
    'degraded: c is unable to save votes to disk; plain writes still work, but locks may fail; check the disk of c; its log says whether the disk is full, broken or hung',
  ],
  [
    'keeps stalling',
    answering({ lagging: true }),
    'degraded: c is stalling repeatedly; writes still work; c is short of CPU time: check its CPU limit, its load and whether it swaps',
  ],
  [
    'is dead',
    { state: 'dead' },
    'degraded: c is down; writes still work; restart the dead node, or remove it with "repram-node nodes rm --dead"',
  ],
  ['does not answer', { answer: undefined }, 'c is not answering'],
  ['is suspected', { state: 'suspect' }, 'degraded: c is not answering; writes still work'],
  ['is not ready', answering({ waiting: 'draining' }), 'degraded: c is not ready (draining); writes still work'],
  [
    'has stalled transfers',
    answering({ stalled: 'check the MTU' }),
    'degraded: c is unable to replicate (check the MTU); writes still work',
  ],
  ['does not know all others', answering({ peers: ['a'] }), 'c does not know b yet'],
  [
    'has just stopped',
    { state: 'left', silentMs: 1000 },
    'c at c.test:8080 has just stopped and is not back yet; if it is gone for good, remove it with "repram-node nodes rm c"',
  ],
])('no if a node %s', (_, parts, detail) => {
  const command = { dead: 'repram-node nodes rm --dead', left: 'repram-node nodes rm c' }[parts.state];
  expect(nextNode(three(parts), [])).toEqual({ ok: false, detail, command });
});

test('an attached node with stalled transfers gives that as the reason', () => {
  const attached = node('a', answering({ role: 'transient', stalled: 'check the MTU' }));
  expect(nextNode([attached], [])).toEqual({ ok: false, detail: 'stalled: a cannot replicate: check the MTU' });
});

test("no if a node's storage cap is below what another node in its enclave stores", () => {
  const held = { values: 300, bytes: 3 * 2 ** 20, maxBytes: Number.POSITIVE_INFINITY };
  const small = answering({ storage: { values: 99, bytes: 2 ** 20, maxBytes: 2 ** 20 } });
  const nodesWith = (parts) => [
    node('a'),
    node('b', { answer: { ...node('b').answer, storage: held } }),
    node('c', parts),
  ];
  const detail = 'c is limited to 1.0 MiB, but b stores 3.0 MiB; raise --max-storage-mb';
  expect(nextNode(nodesWith(small), [])).toEqual({ ok: false, detail });
  expect(nextNode(nodesWith({ ...small, enclave: 'lab' }), []).ok).toBe(true);
  expect(nextNode(nodesWith(answering({ storage: { ...held, maxBytes: held.bytes } })), []).ok).toBe(true);
});

test.each([
  ['a while ago', { state: 'left', silentMs: RETURN_MS + 1 }, []],
  ['and whose address was reused', { state: 'left' }, [node('d', { address: { host: 'c.test', port: 8080 } })]],
  ['before this node started', { state: 'left', silentMs: undefined }, []],
])('does not wait for a node that stopped %s', (_, parts, more) => {
  const all = [...three(parts), ...more];
  const peers = all.filter(({ state }) => state === 'alive').map(({ id }) => id);
  const nodes = all.map((one) => ({ ...one, answer: { ...one.answer, peers } }));
  expect(nextNode(nodes, []).ok).toBe(true);
});

test('no while an operation is running, unless it only pauses healing', () => {
  const operation = { id: 'remove-x', kind: 'remove', state: 'running' };
  expect(nextNode(three(), [operation])).toEqual({ ok: false, detail: 'operation remove-x is still running' });
  expect(
    nextNode(three(), [
      { ...operation, kind: 'pause-healing' },
      { ...operation, state: 'done' },
    ]).ok,
  ).toBe(true);
});

test('no if there is only one node', () => {
  const alone = node('a', { answer: { ...node('a').answer, peers: [] } });
  expect(nextNode([alone], [])).toEqual({ ok: false, detail: 'a is the only node; stopping it would lose all values' });
});

test('no on an attached node, which cannot see the cluster', () => {
  const attached = node('a', { answer: { role: 'transient', children: [], peers: ['b'] } });
  const detail = 'a is an attached node and knows only itself; ask another node';
  expect(nextNode([attached], [])).toEqual({ ok: false, detail });
});

test('no on a removed node, with advice on what to do', () => {
  const removed = node('a', { state: 'removed', answer: { ...node('a').answer, waiting: 'removed by b; restart it' } });
  const answer = nextNode([removed, node('b'), node('c')], [{ id: 'remove-a', kind: 'remove', state: 'running' }]);
  expect(answer).toEqual({ ok: false, detail: 'removed: a serves no clients: removed by b; restart it' });
});

test('names a node that is alone in its enclave', () => {
  const { ok, detail } = nextNode(three({ enclave: 'lab' }), []);
  expect([ok, detail]).toEqual([true, 'all 3 nodes are ready, but do not stop c: it is the only node in enclave lab']);
});

describe('voters', () => {
  const view = (running, parts = {}) => ({ list: 'x-0-4', seats: 3, running, canVote: true, ...parts });
  const none = view([], { list: '', seats: 0, canVote: false });
  const nextWith = (...views) =>
    nextNode(
      three().map((each, at) => ({ ...each, answer: { ...each.answer, ...(views[at] && { voters: views[at] }) } })),
      [],
    );
  const all = view(IDS);
  const two = view(['a', 'b']);
  const one = view(['a'], { seats: 1 });

  test.each([
    ['the voter list still has its previous process', [two, two, { ...two, canVote: false }]],
    ['it has not received the list that includes it', [all, all, none]],
    ['it is still learning', [all, all, { ...all, canVote: false }]],
  ])('no if a restarted node cannot vote because %s', (_, views) => {
    expect(nextWith(...views)).toEqual({ ok: false, detail: 'c cannot vote on conditional writes yet' });
  });

  test('no while the voter list still needs to grow', () => {
    expect(nextWith(one, none, none).ok).toBe(false);
  });

  test('two nodes may have one voter only beside both an upstream node and 0.10.0', () => {
    const withVoters = (id, voters) => node(id, { answer: { ...node(id).answer, voters } });
    const next = (isMixed) => {
      const self = { ...withVoters('a', one), isVoter: true, rules: { seats: 1, writesNeedVoters: !isMixed, isMixed } };
      return nextNode([self, withVoters('b', none), node('c', { isUpstream: true })], []);
    };
    expect(next(true).ok).toBe(true);
    expect(next(false)).toEqual({ ok: false, detail: 'b cannot vote on conditional writes yet' });
  });

  test('our only node must not stop, even beside upstream nodes', () => {
    const nodes = [node('a'), node('b', { isUpstream: true }), node('c', { isUpstream: true })];
    expect(nextNode(nodes, []).detail).toContain('do not stop a: it is the only repram-node');
  });

  test.each([
    ['all can vote', [all, all, all]],
    ['there are no voters to lose', [none, none, none]],
    ['a voter reports no voters', [all, all, undefined]],
    ['no node could take the vacancy', [two, two, undefined]],
  ])('yes if %s', (_, views) => {
    expect(nextWith(...views).ok).toBe(true);
  });
});

test.each([
  ['client_tokens', false],
  ['tls', false],
  ['join_token', false],
  ['root_list', true],
])('a rejected %s file blocks the update only if the node needs it to start', (file, ok) => {
  expect(nextNode(three(answering({ rejected: [{ file, reason: 'empty' }] })), []).ok).toBe(ok);
});

test('the advice is to start a dead node, not to remove it, if the locks wait for its data directory', () => {
  const blocked = answering({ blocked: { seconds: 3600, missing: ['c'] } });
  const { detail } = nextNode([node('a'), node('b', blocked), node('c', { state: 'dead' })], []);
  expect(detail).toContain('start c with its data directory');
  expect(detail).not.toContain('nodes rm');
});
