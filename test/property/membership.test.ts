import fc from 'fast-check';
import { describe, expect } from 'vitest';
import { isGone, isLive, type Member, memberInfo } from '../../src/gossip/peers/member.js';
import { MAX_MEMBERS, MemberTable } from '../../src/gossip/peers/member-table.js';
import { REFUSALS_TO_EVICT } from '../../src/gossip/peers/transitions.js';
import { PROTOCOL } from '../../src/wire/protocol.js';
import { infoOf, SELF } from '../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog } from '../support/ports.js';
import { forAll } from '../support/property.js';
import { VirtualClock } from '../support/virtual-clock.js';

const IDS = ['a', 'b', 'c', 'self'] as const;

type MembershipInput =
  | {
      readonly do: 'learn';
      readonly id: string;
      readonly evidence: 'direct' | 'hearsay';
      readonly incarnation: number | undefined;
      readonly instance: string;
      readonly host: string;
    }
  | {
      readonly do: 'heard' | 'answered' | 'vouched' | 'leave' | 'replaced' | 'accuse' | 'markDead';
      readonly id: string;
    }
  | { readonly do: 'probeFailed'; readonly id: string; readonly certain: boolean }
  | { readonly do: 'remove'; readonly id: string; readonly incarnation: number }
  | { readonly do: 'wait'; readonly ms: number };

const ids = fc.constantFrom(...IDS);

/** Two instances and several incarnations per id, to cover both restarts and refutations. */
const learning = fc.record({
  do: fc.constant('learn' as const),
  id: ids,
  evidence: fc.constantFrom('direct' as const, 'hearsay' as const),
  incarnation: fc.option(fc.nat(4), { nil: undefined }),
  instance: fc.constantFrom('first', 'second'),
  host: fc.constantFrom('one.test', 'two.test', 'self.test'),
});

const events: fc.Arbitrary<MembershipInput> = fc.oneof(
  { weight: 3, arbitrary: learning },
  {
    weight: 3,
    arbitrary: fc.record({ do: fc.constantFrom('heard' as const, 'answered' as const, 'vouched' as const), id: ids }),
  },
  { weight: 4, arbitrary: fc.record({ do: fc.constant('probeFailed' as const), id: ids, certain: fc.boolean() }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constantFrom('accuse' as const, 'markDead' as const), id: ids }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constantFrom('leave' as const, 'replaced' as const), id: ids }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('remove' as const), id: ids, incarnation: fc.nat(4) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('wait' as const), ms: fc.constantFrom(1, 1000, 3_600_000) }) },
);

interface Snapshot {
  readonly members: ReadonlyMap<string, Member>;
  readonly replicas: number;
}

function snapshot(table: MemberTable): Snapshot {
  const members = new Map([...table.all()].map((member) => [member.id, { ...member }]));
  return { members, replicas: table.replicaCount() };
}

function apply(table: MemberTable, clock: VirtualClock, event: MembershipInput): void {
  switch (event.do) {
    case 'wait':
      return clock.advance(event.ms);
    case 'learn': {
      const { id, incarnation, instance, host, evidence } = event;
      const extension = incarnation === undefined ? {} : { extension: { incarnation, instance, protocol: PROTOCOL } };
      return void table.learn(infoOf(id, { address: host, ...extension }), evidence);
    }
    case 'probeFailed':
      return void table.probeFailed(event.id, event.certain);
    case 'remove': {
      const removedAtMs = clock.nowMs();
      const times = { removedAtMs, expiresAtMs: removedAtMs + 7_200_000, leftMs: 7_200_000 };
      return void table.remove({ id: event.id, incarnation: event.incarnation, by: 'operator', ...times });
    }
    default:
      return void table[event.do](event.id);
  }
}

function checkMember(before: Member | undefined, after: Member, event: MembershipInput): void {
  const was = before?.extension?.incarnation ?? -1;
  const is = after.extension?.incarnation ?? -1;
  expect(is, 'an incarnation never decreases').toBeGreaterThanOrEqual(was);
  expect(after.refusals, 'every refusal counts as a failed probe').toBeLessThanOrEqual(after.strikes);
  if (isLive(after)) expect(after.refusals).toBeLessThan(REFUSALS_TO_EVICT);
  if (isGone(after)) expect(after.verified, 'a departed member does not count toward a quorum').toBe(false);
  if (before !== undefined) checkChange(before, after, event, is > was);
  if (after.verified && before?.verified !== true) expect([after.introduced, after.reachable]).toEqual([true, true]);
}

function checkChange(before: Member, after: Member, event: MembershipInput, renewed: boolean): void {
  const isAnother = renewed && after.extension?.instance !== before.extension?.instance;
  if (isLive(before) && after.state === 'dead') {
    expect(['probeFailed', 'markDead'], 'hearsay never evicts a member').toContain(event.do);
    expect(after.strikes, 'eviction requires a failed probe by this node').toBeGreaterThan(0);
  }
  if (after.strikes < before.strikes) {
    const ends = ['answered', 'vouched', 'learn', 'heard'];
    expect(ends, 'only a sign of life resets the failed probes').toContain(event.do);
    if (event.do === 'learn' && isLive(before) && before.extension !== undefined && renewed && !isAnother) {
      expect(after.address, 'a refutation does not reset the failed probes').not.toEqual(before.address);
    }
  }
  if (before.state === 'dead' && isLive(after) && !isAnother) {
    expect(
      ['learn', 'heard', 'answered'],
      'a dead member revives only by sending a message and answering one',
    ).toContain(event.do);
    expect(after.heardMs).toBeGreaterThanOrEqual(before.sinceMs);
    expect([after.introduced, after.reachable]).toEqual([true, true]);
  }
  if (isGone(before) && !isGone(after) && !renewed) {
    expect(event, 'a departed member returns only by introducing itself').toMatchObject({
      do: 'learn',
      evidence: 'direct',
    });
  }
}

function checkTable(table: MemberTable): void {
  const all = [...table.all()];
  const gone = all.filter(isGone);
  expect(table.live().length + table.dead().length + gone.length, 'every member is live, dead or gone').toBe(
    all.length,
  );
  expect(table.live().every(isLive)).toBe(true);
  expect(table.enclavePeers()).toEqual(table.live().filter((member) => member.enclave === SELF.enclave));
  expect(table.replicaCount()).toBe(1 + all.filter((member) => member.verified && !isGone(member)).length);
  expect(all.some((member) => member.id === SELF.id || member.address.host === SELF.address.host)).toBe(false);
  for (const member of all) {
    if (!isGone(member)) expect(table.tombstones.bars(memberInfo(member)), 'a barred node is not a member').toBe(false);
  }
}

describe('MemberTable', () => {
  forAll([fc.array(events, { maxLength: 120 })], { numRuns: 125 })(
    'keeps its invariants under any sequence of events',
    (all) => {
      const clock = new VirtualClock();
      const table = new MemberTable({ clock, log: new RecordingLog(), metrics: new ReadableMetrics() }, SELF);
      for (const event of all) {
        const before = snapshot(table);
        apply(table, clock, event);
        const after = snapshot(table);
        for (const [id, member] of after.members) checkMember(before.members.get(id), member, event);
        checkTable(table);
        const leaves = event.do === 'leave' || event.do === 'replaced' || event.do === 'remove';
        if (leaves) continue;
        expect(after.replicas, 'only leaving and removal lower the replica count').toBeGreaterThanOrEqual(
          before.replicas,
        );
      }
    },
  );

  forAll([fc.array(fc.tuple(fc.nat(2 * MAX_MEMBERS), fc.boolean()), { minLength: 1, maxLength: 200 })], {
    numRuns: 5,
  })('never exceeds MAX_MEMBERS or displaces a live member it has heard from directly', (newcomers) => {
    const table = new MemberTable(
      { clock: new VirtualClock(), log: new RecordingLog(), metrics: new ReadableMetrics() },
      SELF,
    );
    for (let i = 0; i < MAX_MEMBERS; i++) table.learn(infoOf(`m${i}`), 'hearsay');
    const living = new Set<string>();
    for (const [index, dies] of newcomers) {
      const id = `m${index}`;
      table.learn(infoOf(id), 'direct');
      const member = table.get(id);
      if (member !== undefined && isLive(member)) living.add(id);
      for (let i = 0; dies && i < REFUSALS_TO_EVICT; i++) table.probeFailed(id, true);
      if (dies) living.delete(id);
    }
    expect([...table.all()].length).toBeLessThanOrEqual(MAX_MEMBERS);
    expect([...living].every((id) => table.get(id) !== undefined)).toBe(true);
  });
});
