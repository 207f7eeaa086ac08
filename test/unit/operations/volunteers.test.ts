import { describe, expect, test } from 'vitest';
import { tokenGaps } from '../../../src/api/status/token-gaps.js';
import { assess, stopWarning } from '../../../src/operations/assessment.js';
import { enclavesOf } from '../../../src/operations/node-facts.js';
import type { NodeReport } from '../../../src/operations/operations.js';
import { nextNode } from '../../../src/operations/rollout.js';
import { zoneReport } from '../../../src/operations/zones.js';
import { report } from '../../support/scripted-operations.js';

const ANSWER = { role: 'substrate', children: [], peers: ['r1', 'r2', 'r3', 'v1'] } as const;
const SELF = { isSelf: true, rules: { seats: 3, writesNeedVoters: true, isMixed: false, copies: 2 } };
const DEAD = { state: 'dead' } as const;

const root = (id: string, parts = {}) => report(id, { isRoot: true, isVoter: true, answer: ANSWER, ...parts });
const volunteer = (id: string, parts = {}) => report(id, { uncounted: 'non-voting', answer: ANSWER, ...parts });
const onRoot = (...others: NodeReport[]) => [root('r1', SELF), root('r2'), root('r3'), ...others];
const onVolunteer = (...roots: object[]) => [
  volunteer('v1', SELF),
  ...roots.map((parts, at) => root(`r${at + 1}`, parts)),
];

describe('on a root', () => {
  test.each([
    { waiting: 'copying' },
    { stalled: 'check the MTU' },
    { full: true },
    { unwritable: true },
    { blocked: { seconds: 60 } },
    { peers: [] },
    { unstartable: 'expired' },
    { storage: { values: 1, bytes: 1e12, maxBytes: 1 } },
    { rejected: [{ file: 'tls', reason: 'expired' }] },
    { voters: { list: 'false', seats: 7, running: ['v1', 'v2'], canVote: false } },
  ])('volunteers that report %j change nothing', (claim) => {
    const answer = { ...ANSWER, ...claim };
    const nodes = onRoot(volunteer('v1', { answer }), report('v2', { enclave: 'theirs', answer }));
    expect(assess(nodes, 3)).toEqual({ state: 'healthy', detail: 'all 5 nodes are up' });
    expect(nextNode(nodes, [], 3)).toEqual({ ok: true, detail: 'all 3 roots are ready' });
  });

  test("a volunteers' enclave without a quorum changes nothing", () => {
    const theirs = [{}, DEAD, DEAD].map((parts, at) => report(`v${at}`, { enclave: 'theirs', ...parts }));
    expect(assess(onRoot(...theirs), 3).state).toBe('healthy');
    expect(nextNode(onRoot(...theirs), [], 3).ok).toBe(true);
  });

  test('does not say that all nodes are up if volunteers are down', () => {
    const { detail } = assess(onRoot(volunteer('v1', DEAD), volunteer('v2', DEAD)), 3);
    expect(detail).toBe('3 nodes are up; 2 missing volunteers are not needed');
  });

  test('a volunteer that votes still counts', () => {
    const voter = report('v1', { isVoter: true, answer: { ...ANSWER, waiting: 'copying' } });
    expect(assess([root('r1', SELF), root('r2'), voter], 3).state).toBe('degraded');
  });

  test('non-voting volunteers are no replicas', () => {
    const zones = ['a', 'b', 'c'].map((zone, at) => root(`r${at + 1}`, { zone, ...(at === 0 && SELF) }));
    const nodes = [...zones, volunteer('v1')];
    expect(enclavesOf(nodes, 3)).toEqual([{ name: 'default', replicas: 3, live: 3, quorum: 2 }]);
    expect(zoneReport(nodes)?.survives).toBe(true);
    const last = [root('r1', SELF), root('r2', DEAD), root('r3', DEAD), volunteer('v1')];
    expect(stopWarning(last, 3)).toContain('only volunteers will have its values');
  });
});

describe('on a volunteer', () => {
  test.each([
    [[DEAD, DEAD, DEAD], 'no quorum', "can't reach the roots"],
    [[{}, DEAD, DEAD], 'no quorum', "the network's owner looks after the roots"],
    [[{}, {}, DEAD], 'degraded', "the network's owner looks after the roots"],
    [[], 'no quorum', "can't reach the roots"],
  ])('the roots %j need no command', (roots, state, advice) => {
    const assessment = assess(onVolunteer(...roots), 3);
    expect(assessment).toMatchObject({ state, advice: expect.stringContaining(advice) });
    expect(assessment.advice).toContain('needs no action');
    expect(assessment.advice).not.toContain('repram-node');
  });

  test('blocked claims come without the advice to run `begin`', () => {
    const { state, advice } = assess(onVolunteer({}, {}, { answer: { ...ANSWER, blocked: { seconds: 60 } } }), 3);
    expect([state, advice]).toEqual(['degraded', undefined]);
  });

  test('dead nodes of its own enclave may be removed', () => {
    const theirs = [SELF, {}, DEAD].map((parts, at) =>
      report(`v${at}`, { enclave: 'theirs', isVoter: true, ...parts }),
    );
    expect(assess([...theirs, root('r1')], 3).advice).toContain('nodes rm --dead');
    expect(assess([...theirs, root('r1'), root('r2', DEAD)], 3).advice).toContain('only restart or remove v2');
  });
});

test('finds the running nodes that lack a token that others ask for', () => {
  const asking = (id: string, client: boolean, admin: boolean, parts = {}) =>
    report(id, { answer: { ...ANSWER, tokens: { client, admin } }, ...parts });
  const earlier = report('old', { answer: ANSWER });
  expect(tokenGaps([asking('a', true, false), earlier, asking('b', false, true, DEAD)])).toBeUndefined();
  expect(tokenGaps([asking('a', true, true), asking('b', true, true), asking('c', false, true), earlier])).toEqual({
    detail: "a and b ask for the client token, but c doesn't, so clients can read and write there without one",
    client: ['c'],
    admin: [],
  });
});
