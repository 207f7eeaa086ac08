import { beforeEach, describe, expect, it } from 'vitest';
import { Roster } from '../../../../src/gossip/formation/roster.js';
import { DEAD_MEMORY_MS, MemberTable } from '../../../../src/gossip/peers/member-table.js';
import { tombstoneFor } from '../../../../src/gossip/peers/tombstones.js';
import { newMember } from '../../../../src/gossip/peers/transitions.js';
import { VoterTable } from '../../../../src/gossip/peers/voter-table.js';
import { infoOf, SELF } from '../../../support/cluster-bench.js';
import { entryOf, evict, meet, seedOf } from '../../../support/formation.js';
import { ReadableMetrics, RecordingLog } from '../../../support/ports.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { currentInfoOf, listOf } from '../../../support/voter-bench.js';

let clock: VirtualClock;
let members: MemberTable;
let voterTable: VoterTable;
let roster: Roster;

beforeEach(() => {
  clock = new VirtualClock();
  const self = { ...SELF };
  const log = new RecordingLog();
  members = new MemberTable({ clock, log, metrics: new ReadableMetrics() }, self);
  voterTable = new VoterTable(log, self, members);
  roster = new Roster({ self, members, voterTable });
  members.subscribe(({ member }) => roster.update(member.id));
});

const join = (...ids: readonly string[]): Promise<void> => meet(members, ...ids.map((id) => infoOf(id)));
const listed = (): string[] => roster.entries.map(({ id }) => id);

it('lists the verified members of all enclaves and ignores hearsay', async () => {
  await meet(members, infoOf('a'), infoOf('b', { enclave: 'far' }));
  members.learn(infoOf('rumour'), 'hearsay');
  expect(roster.entries).toEqual([entryOf('a'), entryOf('b', 'far')]);
});

it.each([
  [1, 1, true],
  [1, 2, false],
  [2, 3, true],
  [2, 4, false],
  [3, 5, true],
  [2, 5, false],
])('%i of %i nodes, including this one, are a majority: %s', async (live, all, expected) => {
  const others = [...'abcd'].slice(0, all - 1);
  const dead = others.slice(live - 1);
  await join(...others);
  await evict(members, ...dead);
  expect([roster.hasMajority, roster.absent.map(({ id }) => id)]).toEqual([expected, dead]);
});

it('asks the voter list for a majority, unless the cluster has several enclaves', async () => {
  await meet(members, currentInfoOf('a'));
  voterTable.set(listOf('self a b c d'));
  expect(roster.hasMajority).toBe(false);
  await meet(members, infoOf('x', { enclave: 'far' }));
  expect(roster.hasMajority).toBe(true);
});

it('hasMajoritySince counts only the members that answered after that time', async () => {
  await join('a', 'b');
  const sinceMs = clock.monotonicMs();
  clock.advance(1);
  expect([roster.hasMajority, roster.hasMajoritySince(sinceMs)]).toEqual([true, false]);
  members.answered('a');
  expect(roster.hasMajoritySince(sinceMs)).toBe(true);
});

it('drops a member immediately if it leaves or is removed', async () => {
  await join('a', 'b');
  members.leave('a');
  members.remove(tombstoneFor(newMember(infoOf('b'), 'direct', 0), clock.nowMs(), 'self'));
  await clock.run(0);
  expect([listed(), roster.hasMajority]).toEqual([[], true]);
});

it('follows a member to a new address', async () => {
  await join('a');
  await meet(members, infoOf('a', { httpPort: 8081 }));
  expect(roster.entries).toEqual([{ ...entryOf('a'), address: { host: 'a.test', port: 8081 } }]);
});

it('counts a node once if it restarts with a new id at the same address', async () => {
  await join('a');
  await evict(members, 'a');
  await meet(members, infoOf('a2', { address: 'a.test' }));
  expect(roster.entries).toEqual([{ ...entryOf('a2'), address: seedOf('a') }]);
});

it('dropAbsent keeps only the live members', async () => {
  await join('a', 'b', 'c');
  await evict(members, 'b', 'c');
  roster.dropAbsent();
  expect([listed(), roster.hasMajority]).toEqual([['a'], true]);
});

describe('prune', () => {
  it('keeps a dead member that the table still knows', async () => {
    await join('a', 'b');
    await evict(members, 'b');
    roster.prune();
    expect(listed()).toEqual(['a', 'b']);
  });

  it('drops a member whose address another node took over, if a majority remains', async () => {
    await join('a', 'b');
    members.replaced('b');
    await clock.run(0);
    roster.prune();
    expect(listed()).toEqual(['a']);
  });

  it('keeps members whose addresses were taken over, if no majority remains', async () => {
    await join('a', 'b');
    for (const id of ['a', 'b']) members.replaced(id);
    await clock.run(0);
    roster.prune();
    expect([listed(), roster.hasMajority]).toEqual([['a', 'b'], false]);
  });

  it.each([
    ['drops a member that the table has forgotten', ['b'], ['a']],
    ['keeps forgotten members if this node is alone', ['a', 'b'], ['a', 'b']],
  ])('%s', async (_, dead, expected) => {
    await join('a', 'b');
    await evict(members, ...dead);
    clock.advance(DEAD_MEMORY_MS);
    members.forgetDead();
    roster.prune();
    expect(listed()).toEqual(expected);
  });
});
