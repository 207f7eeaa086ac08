import { expect, test } from 'vitest';
import { MAX_ADDRESS_BYTES, MemberList } from '../../../src/api/calls/member-list.js';
import { MemberTable } from '../../../src/gossip/peers/member-table.js';
import { STARTING_NODE } from '../../../src/gossip/state/state-events.js';
import { infoOf, SELF } from '../../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';

function bench() {
  const ports = { clock: new VirtualClock(), log: new RecordingLog(), metrics: new ReadableMetrics() };
  const members = new MemberTable(ports, SELF);
  const state = { now: { ...STARTING_NODE, cluster: 'member' } };
  const list = new MemberList({ self: SELF, state, cluster: { members, formation: { clusterId: 'id' } } } as never);
  const meet = (id: string, parts: object = { incarnation: 1 }) => {
    members.learn(infoOf(id, parts), 'direct');
    members.heard(id);
    members.answered(id);
  };
  const listed = () => list.newsFor('0')?.text.split(' ').slice(4);
  const hosts = () => listed()?.map((address) => address.split(':')[0]);
  return { members, meet, listed, hosts };
}

test('dead members come last, and upstream nodes and rumours are left out', () => {
  const { members, meet, hosts } = bench();
  meet('a');
  meet('b');
  meet('upstream', {});
  members.learn(infoOf('rumour', { incarnation: 1 }), 'hearsay');
  expect(hosts()).toEqual(['a.test', 'b.test', SELF.address.host]);
  for (let i = 0; i < 3; i++) members.probeFailed('a', true);
  expect(hosts()).toEqual(['b.test', SELF.address.host, 'a.test']);
});

test('in an open network, only roots list members, and only roots', () => {
  const { members, meet, hosts } = bench();
  meet('a');
  meet('b');
  const { address } = members.get('a');
  members.setRootList({ roots: [SELF.address, address], expiresS: 2 ** 32 });
  expect(hosts()).toEqual(['a.test', SELF.address.host]);
  members.setRootList({ roots: [address], expiresS: 2 ** 33 });
  expect(hosts()).toBeUndefined();
});

test('a long list is cut short, and says so', () => {
  const { meet, listed } = bench();
  for (let i = 0; i < 200; i++) meet(`node-${i}`);
  expect(listed().at(-1)).toBe('+');
  expect(listed().slice(0, -1).join(' ').length).toBeLessThanOrEqual(MAX_ADDRESS_BYTES);
});
