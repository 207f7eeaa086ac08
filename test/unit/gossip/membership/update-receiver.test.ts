import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { MembershipUpdate, Message, Tombstone } from '../../../../src/gossip/wire/message.js';
import { answerOf, GossipBench, infoOf, SELF } from '../../../support/gossip-bench.js';

let bench: GossipBench;
const incarnation = SELF.incarnation;

const ours = (id: string, incarnation = 5) => infoOf(id, { incarnation });

beforeEach(async () => {
  bench = new GossipBench();
  bench.transport.onSend = answerOf;
  await bench.verify(...['a', 'b', 'c', 'd'].map((id) => ours(id)));
});

afterEach(() => {
  bench.gossip.stop();
  SELF.incarnation = incarnation;
  delete SELF.leaving;
  SELF.conflicts.clear();
});

/** `from` tells this node something. */
function tell(from: string, ...updates: readonly MembershipUpdate[]): void {
  bench.gossip.receive({ type: 'NEWS', from, timestampS: 1, messageId: '', updates });
}

const claim = (kind: 'suspect' | 'dead', by: string, incarnation = 5, id = 'a'): MembershipUpdate => {
  return { kind, id, incarnation, by, silentMs: 3000 };
};

const newsIn = (message: Message): readonly MembershipUpdate[] => ('updates' in message ? (message.updates ?? []) : []);

/** What this node has told others since, each item once. */
async function told(): Promise<readonly MembershipUpdate[]> {
  await bench.clock.run(300);
  const all = bench.transport.sent.flatMap(({ message }) => newsIn(message));
  return [...new Map(all.map((item) => [JSON.stringify({ ...item, silentMs: 0 }), item])).values()];
}

const stateOf = (id: string) => bench.member(id).state;

function tombstoneOf(id: string, incarnation: number): Tombstone {
  const nowMs = bench.clock.nowMs();
  return { id, incarnation, removedAtMs: nowMs, expiresAtMs: nowMs + 3_600_000, by: 'b' };
}

describe('UpdateReceiver', () => {
  describe('of a death', () => {
    it.each([
      ['present', 5],
      // The member may have refuted, and died then.
      ['former', 4],
    ])('of the %s incarnation is looked into at once', async (_name, incarnation) => {
      tell('b', claim('dead', 'b', incarnation));
      await bench.clock.run(0);
      expect(bench.transport.of('PING', 'a.test')).toHaveLength(1);
      expect(stateOf('a')).toBe('alive');
    });

    it('is enough together with one refusal of our own', async () => {
      bench.transport.onSend = (to, message) => (to.host === 'a.test' ? { kind: 'refused' } : answerOf(to, message));
      tell('b', claim('dead', 'b'));
      await bench.clock.run(0);
      expect([stateOf('a'), bench.member('a').failedProbes]).toEqual(['dead', 1]);
    });
  });

  describe('of a suspicion', () => {
    beforeEach(() => {
      bench.transport.onSend = (to, message) =>
        to.host === 'a.test' ? { kind: 'busy', retryAfterMs: undefined } : answerOf(to, message);
    });

    it('is passed on for each member that confirms it once', async () => {
      for (const by of ['b', 'c']) tell('b', claim('suspect', by), claim('suspect', by));
      const passed = (await told()).filter((update) => update.kind === 'suspect');
      expect(passed.map((update) => update.kind === 'suspect' && update.by).toSorted()).toEqual(['b', 'c']);
    });

    it.each([
      ['claim of an earlier incarnation is ignored', claim('suspect', 'b', 4), 'alive'],
      ['claim of the known incarnation counts', claim('suspect', 'b', 5), 'suspect'],
      ['claim of a later incarnation counts', claim('suspect', 'b', 6), 'suspect'],
      ['own claim that comes back accuses nobody', claim('suspect', SELF.id), 'alive'],
    ] as const)('%s', (_name, updates, state) => {
      tell('b', updates);
      expect(stateOf('a')).toBe(state);
    });

    it.each([
      ['claim of an incarnation that has refuted is contradicted', 4, [{ kind: 'alive', info: ours('a') }]],
      ['claim of the present incarnation is not', 5, []],
    ] as const)('%s', async (_name, incarnation, expected) => {
      tell('b', claim('suspect', 'b', incarnation));
      expect((await told()).filter(({ kind }) => kind === 'alive')).toEqual(expected);
    });

    it.each([
      ['of the accused itself', claim('suspect', 'a')],
      ['of a stranger', claim('suspect', 'stranger')],
    ])('claim %s is no confirmation', async (_name, updates) => {
      tell('b', updates);
      expect((await told()).filter(({ kind }) => kind === 'suspect')).toEqual([]);
    });

    it('is passed on as of the known incarnation where it names a later one, and bars no refutation', async () => {
      tell('b', claim('suspect', 'b', 900));
      expect(await told()).toContainEqual(expect.objectContaining({ kind: 'suspect', incarnation: 5 }));
      tell('a', { kind: 'alive', info: { ...ours('a'), extension: { incarnation: 6, instance: 'a5' } } });
      expect(stateOf('a')).toBe('alive');
    });

    it('is cleared by a suspect that speaks here, where no probe of our own has failed', () => {
      tell('b', claim('suspect', 'b'));
      tell('a');
      expect(stateOf('a')).toBe('alive');
    });

    it('is answered with a later sign of life of our own', async () => {
      await bench.clock.run(10_000);
      tell('a');
      await bench.clock.run(100);
      tell('b', { kind: 'suspect', id: 'a', incarnation: 5, by: 'b', silentMs: 9000 });
      const heard = (await told()).find(({ kind }) => kind === 'heard');
      expect(heard).toMatchObject({ id: 'a', incarnation: 5 });
      expect(heard?.kind === 'heard' && heard.silentMs).toBeLessThan(500);
    });

    it('is postponed by a later sign of life of another, which is passed on, and not by an earlier one', async () => {
      await bench.clock.run(10_000);
      tell('b', claim('suspect', 'b'));
      await told();
      bench.transport.sent.length = 0;
      tell('b', { kind: 'heard', id: 'a', incarnation: 5, silentMs: 8000 });
      expect((await told()).filter(({ kind }) => kind === 'heard')).toEqual([]);
      tell('b', { kind: 'heard', id: 'a', incarnation: 5, silentMs: 100 });
      expect((await told()).filter(({ kind }) => kind === 'heard')).toHaveLength(1);
    });
  });

  it('believes news of members only', async () => {
    tell('stranger', claim('dead', 'b'), { kind: 'left', id: 'b', incarnation: 5 }, { kind: 'alive', info: ours('x') });
    bench.gossip.members.leave('d');
    tell('d', claim('dead', 'b'), { kind: 'left', id: 'b', incarnation: 5 }, { kind: 'alive', info: ours('x') });
    expect([stateOf('a'), stateOf('b'), bench.gossip.members.get('x')]).toEqual(['alive', 'alive', undefined]);
  });

  describe('of this node', () => {
    const accuse = (incarnation: number): void => tell('b', claim('suspect', 'b', incarnation, SELF.id));

    it('refutation raises the incarnation only against the present one', async () => {
      accuse(SELF.incarnation - 1);
      accuse(SELF.incarnation + 1);
      expect(SELF.incarnation).toBe(incarnation);
      accuse(SELF.incarnation);
      accuse(incarnation);
      expect(SELF.incarnation).toBe(incarnation + 1);
      const alive = (await told()).filter(({ kind }) => kind === 'alive');
      expect(alive.at(0)).toMatchObject({ info: { id: SELF.id, extension: { incarnation: incarnation + 1 } } });
      expect(bench.metrics.value('repram_local_health_score')).toBe(1);
    });

    it('contradicts that it has left, unless it leaves', () => {
      tell('b', { kind: 'left', id: SELF.id, incarnation });
      expect(SELF.incarnation).toBe(incarnation + 1);
      SELF.leaving = true;
      tell('b', { kind: 'left', id: SELF.id, incarnation: incarnation + 1 });
      accuse(incarnation + 1);
      expect(SELF.incarnation).toBe(incarnation + 1);
    });

    it('is refuted again at most once a second', async () => {
      accuse(incarnation);
      await bench.clock.run(60_000);
      bench.transport.sent.length = 0;
      for (let times = 0; times < 20; times++) accuse(incarnation);
      const alive = (await told()).filter(({ kind }) => kind === 'alive');
      expect([alive.length, SELF.incarnation]).toEqual([1, incarnation + 1]);
      expect(bench.metrics.value('repram_local_health_score')).toBeLessThanOrEqual(1);
    });
  });

  describe('of life', () => {
    it('is passed on where it is news, and ends with who knows it', async () => {
      tell('b', { kind: 'alive', info: ours('a') });
      expect(await told()).toEqual([]);
      tell('b', { kind: 'alive', info: ours('a', 6) }, { kind: 'alive', info: ours('x') });
      expect((await told()).map((update) => update.kind === 'alive' && update.info.id).toSorted()).toEqual(['a', 'x']);
    });
  });

  it.each([
    [4, 'alive'],
    [5, 'left'],
    [6, 'left'],
  ])('left of incarnation %i of a member known by 5: it is %s', async (incarnation, state) => {
    tell('b', { kind: 'left', id: 'a', incarnation });
    expect(stateOf('a')).toBe(state);
    expect((await told()).some(({ kind }) => kind === 'left')).toBe(state === 'left');
  });

  describe('of a removal', () => {
    it('of an incarnation that is still to come bars what there is, and no later process', () => {
      tell('b', { kind: 'removed', tombstone: tombstoneOf('a', Number.MAX_SAFE_INTEGER) });
      expect(stateOf('a')).toBe('removed');
      const later = bench.clock.nowMs() + 61_000;
      bench.gossip.members.learn(infoOf('a', { incarnation: later }), 'direct');
      expect(stateOf('a')).toBe('alive');
    });

    it('of a process that is named is the same for all, however far ahead its clock was', async () => {
      const tombstone = { ...tombstoneOf('a', bench.clock.nowMs() + 86_400_000), instance: 'a5' };
      tell('b', { kind: 'removed', tombstone });
      expect([stateOf('a'), await told()]).toEqual(['removed', [{ kind: 'removed', tombstone }]]);
    });

    it('of a process that has refuted since is told in its last incarnation', async () => {
      tell('b', { kind: 'alive', info: { ...ours('a'), extension: { incarnation: 7, instance: 'a5' } } });
      const tombstone = { ...tombstoneOf('a', 6), instance: 'a5' };
      tell('b', { kind: 'removed', tombstone });
      const last = { ...tombstone, incarnation: 7 };
      expect([stateOf('a'), await told()]).toEqual(['removed', [{ kind: 'removed', tombstone: last }]]);
    });

    it.each([
      ['the present incarnation', incarnation, {}, 1],
      ['a later one', incarnation + 1, {}, 1],
      ['an earlier one, of a former process', incarnation - 1, {}, 0],
      ['a later one, of a former process whose clock was ahead', incarnation + 1, { instance: 'former' }, 0],
      ['an earlier one, which this process has refuted since', incarnation - 1, { instance: SELF.instance }, 1],
    ])('of this node in %s', async (_name, barred, process, times) => {
      let removals = 0;
      bench.gossip.serving.removals.subscribe(() => void removals++);
      const tombstone = { ...tombstoneOf(SELF.id, barred), ...process };
      for (const teller of ['b', 'c']) tell(teller, { kind: 'removed', tombstone });
      await bench.clock.run(0);
      expect(removals).toBe(times);
    });
  });
});
