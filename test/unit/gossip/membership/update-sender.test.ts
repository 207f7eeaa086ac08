import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { MAX_UPDATE_BYTES } from '../../../../src/basics/limits.js';
import { RoomTable } from '../../../../src/gossip/membership/room.js';
import { PROFILES } from '../../../../src/gossip/membership/timing.js';
import {
  DEATH_FACTOR,
  FRESHER_BY_MS,
  MAX_CLAIMS,
  MAX_QUEUED_UPDATES,
  retransmitLimit,
  UpdateQueue,
  UpdateSender,
} from '../../../../src/gossip/membership/update-sender.js';
import type { MemberTable } from '../../../../src/gossip/peers/member-table.js';
import { Peers } from '../../../../src/gossip/peers/peers.js';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import type { MembershipUpdate } from '../../../../src/wire/message.js';
import { updateBytes } from '../../../../src/wire/update-codec.js';
import { infoOf, SELF } from '../../../support/cluster-bench.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../../support/ports.js';
import { ScriptedTransport } from '../../../support/scripted-transport.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

describe('update-queue', () => {
  let clock: VirtualClock;
  let metrics: ReadableMetrics;
  let live: number;
  let queue: UpdateQueue;

  beforeEach(() => {
    clock = new VirtualClock();
    metrics = new ReadableMetrics();
    live = 10;
    queue = new UpdateQueue({ clock, metrics }, { liveCount: () => live });
  });

  const alive = (incarnation = 5, id = 'n'): MembershipUpdate => ({ kind: 'alive', info: infoOf(id, { incarnation }) });
  const suspect = (by = 'a', incarnation = 5, silentMs = 0): MembershipUpdate => ({
    kind: 'suspect',
    id: 'n',
    incarnation,
    by,
    silentMs,
  });
  const dead = (by = 'a', incarnation = 5): MembershipUpdate => ({
    kind: 'dead',
    id: 'n',
    incarnation,
    by,
    silentMs: 0,
  });
  const heard = (silentMs = 0, incarnation = 5): MembershipUpdate => ({
    kind: 'heard',
    id: 'n',
    incarnation,
    silentMs,
  });
  const left = (incarnation = 5, id = 'n'): MembershipUpdate => ({ kind: 'left', id, incarnation });
  const removed = (
    incarnation = 5,
    expiresAtMs = 2000,
    process: { readonly instance?: string } = {},
  ): MembershipUpdate => ({
    kind: 'removed',
    tombstone: { id: 'n', incarnation, ...process, removedAtMs: 1000, expiresAtMs, leftMs: 0, by: 'a' },
  });

  const ROOM = 1_000_000;
  const everything = (): readonly MembershipUpdate[] => queue.take(MAX_QUEUED_UPDATES, ROOM);
  const one = (): MembershipUpdate | undefined => queue.take(1, ROOM)[0];

  describe('retransmitLimit', () => {
    it.each([
      [0, 0],
      [1, 2],
      [2, 2],
      [9, 4],
      [10, 5],
      [99, 8],
      [100, 9],
      [1000, 13],
      [9999, 16],
    ])('for %i nodes is %i, as in memberlist', (nodes, limit) => {
      expect(retransmitLimit(nodes)).toBe(limit);
    });
  });

  describe('UpdateQueue', () => {
    it('retransmits a death more often, because a node that misses it waits for the full timeout', () => {
      live = 100;
      queue.add(dead());
      queue.add(left(5, 'other'));
      const both = Array.from({ length: retransmitLimit(live) }, everything);
      expect(both.every((updates) => updates.length === 2)).toBe(true);
      const more = retransmitLimit(live, 4 * DEATH_FACTOR) - retransmitLimit(live);
      expect(more).toBe(4);
      for (let told = 0; told < more; told++) expect(everything()).toEqual([dead()]);
      expect(everything()).toEqual([]);
    });

    it('takes the least-sent update first, and the newest on a tie', () => {
      const old = left(5, 'old');
      const young = left(5, 'young');
      const late = left(5, 'late');
      queue.add(old);
      queue.add(young);
      expect([one(), one()]).toEqual([young, old]);
      queue.add(late);
      expect([one(), one(), one(), one(), one()]).toEqual([late, late, young, old, late]);
    });

    it('adds the time in the queue to silentMs, so that a dead node does not look recently alive', () => {
      queue.add(suspect('a', 5, 1200));
      queue.add(heard(30));
      clock.advance(400);
      expect(everything()).toEqual([heard(430), suspect('a', 5, 1600)]);
      clock.advance(100);
      expect(everything()).toEqual([heard(530), suspect('a', 5, 1700)]);
    });

    it('counts the time in the queue towards the age of an operation and the expiry of a tombstone', () => {
      const operation = {
        id: 't',
        kind: 'k',
        target: 'n',
        by: 'a',
        state: 'done',
        steps: [],
        revision: 1,
        beganMs: 1,
        changedMs: 1,
      };
      const tombstone = { id: 'n', incarnation: 5, removedAtMs: 1, expiresAtMs: 2, by: 'a' };
      queue.add({ kind: 'task', operation, ageMs: 30 });
      queue.add({ kind: 'removed', tombstone: { ...tombstone, leftMs: 1000 } });
      clock.advance(400);
      expect(everything()).toMatchObject([{ tombstone: { leftMs: 600 } }, { ageMs: 430 }]);
      clock.advance(700);
      expect(everything()).toMatchObject([{ tombstone: { leftMs: 0 } }, { ageMs: 1130 }]);
    });

    it('does not change silentMs if the wall clock jumps', () => {
      queue.add(heard(30));
      clock.jump(-3_600_000);
      clock.advance(10);
      expect(everything()).toEqual([heard(40)]);
    });

    describe('for the same node', () => {
      it.each<[string, MembershipUpdate, MembershipUpdate]>([
        ['a suspicion with a refutation', suspect(), alive(6)],
        ['an alive update with a suspicion of the same incarnation', alive(5), suspect()],
        ['a death with a suspicion of the next incarnation', dead(), suspect('a', 6)],
        ['a suspicion with a death', suspect(), dead()],
        ["another member's suspicion with a death", suspect('b'), dead('a')],
        ['a suspicion with a goodbye', suspect(), left()],
        ['a sign of life with a goodbye', heard(), left()],
        ['a goodbye with a removal', left(), removed()],
        ['a sign of life with a removal', heard(), removed()],
        ['a removal with a later incarnation', removed(), alive(6)],
        ['a sign of life with a later incarnation', heard(), alive(6)],
        ['a removal with a longer removal', removed(5, 2000), removed(5, 3000)],
        ['a removal with a removal that names the instance', removed(), removed(5, 2000, { instance: 'i' })],
        ['a sign of life with a sign of life from the next incarnation', heard(), heard(5000, 6)],
      ])('replaces %s', (_, before, after) => {
        queue.add(before);
        expect(queue.add(after)).toBe(true);
        expect(everything()).toEqual([after]);
      });

      it.each<[string, MembershipUpdate, MembershipUpdate]>([
        ['an alive update after a suspicion of the same incarnation', suspect(), alive(5)],
        ['an alive update after a death of the same incarnation', dead(), alive(5)],
        ['a suspicion after a death', dead(), suspect('b')],
        ['a suspicion of an earlier incarnation', alive(6), suspect('b', 5)],
        ['a goodbye from an earlier incarnation', alive(6), left(5)],
        ['a removal of an earlier incarnation', alive(6), removed(5)],
        ['a removal that expires sooner', removed(5, 3000), removed(5, 2000)],
        ['a duplicate', left(), left()],
        ['a repeated suspicion from the same member', suspect('a', 5, 10), suspect('a', 5, 0)],
        ['a sign of life after a goodbye', left(), heard()],
        ['a sign of life from an earlier incarnation', alive(6), heard(0, 5)],
        ['a sign of life after one from a later incarnation', heard(0, 6), heard(0, 5)],
      ])('ignores %s', (_, before, after) => {
        queue.add(before);
        expect(queue.add(after)).toBe(false);
        expect(everything()).toEqual([before]);
      });

      it('keeps reports from up to three different members', () => {
        for (const by of ['a', 'b', 'c']) expect(queue.add(suspect(by))).toBe(true);
        expect(queue.add(heard())).toBe(true);
        expect(queue.add(suspect('d'))).toBe(false);
        expect(queue.size).toBe(MAX_CLAIMS + 1);
        for (const by of ['x', 'y', 'z']) expect(queue.add(dead(by))).toBe(true);
        expect(everything()).toEqual([dead('z'), dead('y'), dead('x'), heard()]);
      });

      it('restarts the retransmit count for a newer sign of life', () => {
        queue.add(heard(1000));
        for (let told = 1; told < retransmitLimit(live); told++) everything();
        expect(queue.add(heard(1000 - FRESHER_BY_MS))).toBe(true);
        for (let told = 0; told < retransmitLimit(live); told++) expect(everything()).toEqual([heard(750)]);
        expect(queue.size).toBe(0);
      });

      it('records a slightly newer sign of life, but restarts the count only once the difference is large enough', () => {
        queue.add(heard(1000));
        everything();
        expect(queue.add(heard(1000 - FRESHER_BY_MS + 1))).toBe(false);
        expect(everything()).toEqual([heard(751)]);
        expect(queue.add(heard(1000))).toBe(false);
        expect(everything()).toEqual([heard(751)]);
        expect(queue.add(heard(1000 - FRESHER_BY_MS))).toBe(true);
      });
    });

    it('lowers the retransmit limit when the cluster shrinks', () => {
      live = 1000;
      queue.add(left());
      for (let told = 0; told < 6; told++) everything();
      live = 9;
      expect(everything()).toEqual([]);
      expect(queue.size).toBe(0);
    });

    it('sends an update once even if the node is alone', () => {
      live = 0;
      queue.add(left());
      expect(everything()).toEqual([left()]);
      expect(everything()).toEqual([]);
    });

    it('drops the most-sent update when full, and counts it', () => {
      const nth = (n: number): MembershipUpdate => left(5, `n${n}`);
      for (let n = 0; n < MAX_QUEUED_UPDATES; n++) queue.add(nth(n));
      expect(queue.take(1, ROOM)).toEqual([nth(MAX_QUEUED_UPDATES - 1)]);
      expect(metrics.value('repram_news_dropped_total')).toBe(0);
      queue.add(nth(MAX_QUEUED_UPDATES));
      expect(queue.size).toBe(MAX_QUEUED_UPDATES);
      expect(metrics.value('repram_news_queued')).toBe(MAX_QUEUED_UPDATES);
      expect(metrics.value('repram_news_dropped_total')).toBe(1);
      expect(everything()).not.toContainEqual(nth(MAX_QUEUED_UPDATES - 1));
      expect(queue.add(nth(MAX_QUEUED_UPDATES - 1))).toBe(true);
    });
  });
});

describe('UpdateSender', () => {
  let clock: VirtualClock;
  let transport: ScriptedTransport;
  let members: MemberTable;
  let updates: UpdateSender;

  beforeEach(() => {
    clock = new VirtualClock();
    transport = new ScriptedTransport(clock);
    const ports = {
      ...{ clock: new ClusterClock(clock), transport },
      ...{ log: new RecordingLog(), metrics: new ReadableMetrics(), rng: new SeededRng(1) },
    };
    const peers = new Peers(ports, SELF);
    members = peers.members;
    updates = new UpdateSender(ports, PROFILES.lan, peers, new RoomTable(members));
  });

  afterEach(() => updates.stop());

  const leftNews = (id: string): MembershipUpdate => ({ kind: 'left', id, incarnation: 1 });
  const toldAtMs = () => transport.of('NEWS').map(({ atMs }) => atMs);

  function know(count: number): void {
    for (let n = 0; n < count; n++) members.learn(infoOf(`n${n}`, { incarnation: 1 }), 'direct');
  }

  it('sends an update to a few members right away, then each round until the retransmit limit', async () => {
    know(20);
    updates.tell(leftNews('gone'));
    await clock.run(60_000);
    expect(toldAtMs()).toEqual([20, 20, 20, 220, 220, 220]);
    expect(clock.pendingTimers).toBe(0);
  });

  it('gossips less often on an overloaded machine', async () => {
    const LATE_MS = 50;
    const { setTimer } = clock;
    clock.setTimer = (ms, fn) => setTimer.call(clock, ms + LATE_MS, fn);
    know(20);
    updates.tell(leftNews('gone'));
    await clock.run(60_000);
    expect([...new Set(toldAtMs())]).toEqual([20 + LATE_MS, 20 + LATE_MS + 200 + 40 * LATE_MS + LATE_MS]);
  });

  it('batches updates that arrive together', async () => {
    know(20);
    for (const id of ['x', 'y', 'z']) updates.tell(leftNews(id));
    await clock.run(20);
    for (const { message } of transport.of('NEWS')) expect(message.updates).toHaveLength(3);
  });

  it('piggybacks only as many updates as fit', () => {
    know(1);
    for (let n = 0; n < 40; n++) updates.tell(leftNews(`gone${n}`));
    const { updates: along = [] } = updates.along(infoMember('n0'));
    expect(along).toHaveLength(8);
    expect(along.reduce((bytes, update) => bytes + updateBytes(update), 0)).toBeLessThanOrEqual(1024);
  });

  it('limits the number and size of updates per message', async () => {
    know(20);
    for (let n = 0; n < 200; n++) updates.tell(leftNews(`gone${n}`));
    await clock.run(60_000);
    for (const { message } of transport.of('NEWS')) {
      expect(message.updates.length).toBeLessThanOrEqual(32);
      expect(message.updates.reduce((bytes, update) => bytes + updateBytes(update), 0)).toBeLessThanOrEqual(4096);
    }
  });

  it('sends an update with the longest allowed id', async () => {
    know(3);
    const largest = leftNews('i'.repeat(256));
    updates.tell(largest);
    await clock.run(20);
    expect(updateBytes(largest)).toBeLessThanOrEqual(MAX_UPDATE_BYTES);
    expect(transport.of('NEWS')[0]?.message.updates).toEqual([largest]);
  });

  it('keeps updates while the node is alone, and sends them with the next update', async () => {
    updates.tell(leftNews('gone'));
    await clock.run(60_000);
    expect(clock.pendingTimers).toBe(0);
    know(3);
    updates.tell(leftNews('later'));
    await clock.run(1000);
    const ids = transport
      .of('NEWS')
      .flatMap(({ message }) => message.updates.map((update) => 'id' in update && update.id));
    expect(new Set(ids)).toEqual(new Set(['gone', 'later']));
  });

  it('sends nothing after it is stopped', async () => {
    know(3);
    updates.tell(leftNews('gone'));
    updates.stop();
    updates.tell(leftNews('later'));
    await clock.run(60_000);
    expect([transport.sent, clock.pendingTimers]).toEqual([[], 0]);
  });

  function infoMember(id: string) {
    const member = members.get(id);
    if (member === undefined) throw new Error(`no member ${id}`);
    return member;
  }
});
