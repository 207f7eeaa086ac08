import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { MembershipUpdate, Message, Tombstone } from '../../../../src/wire/message.js';
import { answerOf, ClusterBench, FIRST_INCARNATION, infoOf, SELF } from '../../../support/cluster-bench.js';

let bench: ClusterBench;
const incarnation = FIRST_INCARNATION;

const ours = (id: string, incarnation = 5) => infoOf(id, { incarnation });

beforeEach(async () => {
  bench = new ClusterBench();
  bench.transport.onSend = answerOf;
  await bench.verify(...['a', 'b', 'c', 'd'].map((id) => ours(id)));
});

afterEach(() => {
  bench.cluster.life.stop();
  SELF.incarnation = incarnation;
  delete SELF.leaving;
  SELF.conflicts.clear();
});

/** Delivers membership updates to this node, with `from` as the sender. */
function tell(from: string, ...updates: readonly MembershipUpdate[]): void {
  bench.cluster.inbox.receive({ type: 'NEWS', from, timestampS: 1, messageId: '', updates });
}

const claim = (kind: 'suspect' | 'dead', by: string, incarnation = 5, id = 'a'): MembershipUpdate => {
  return { kind, id, incarnation, by, silentMs: 3000 };
};

const newsIn = (message: Message): readonly MembershipUpdate[] => ('updates' in message ? (message.updates ?? []) : []);

/** Returns the distinct updates that this node has sent. */
async function told(): Promise<readonly MembershipUpdate[]> {
  await bench.clock.run(300);
  const all = bench.transport.sent.flatMap(({ message }) => newsIn(message));
  return [...new Map(all.map((item) => [JSON.stringify({ ...item, silentMs: 0 }), item])).values()];
}

const stateOf = (id: string) => bench.member(id).state;

function tombstoneOf(id: string, incarnation: number): Tombstone {
  const nowMs = bench.clock.nowMs();
  return { id, incarnation, removedAtMs: nowMs, expiresAtMs: nowMs + 3_600_000, leftMs: 3_600_000, by: 'b' };
}

describe('UpdateReceiver', () => {
  describe('a report of a death', () => {
    it.each([
      ['current', 5],
      // The member may have refuted the report and then died.
      ['previous', 4],
    ])('about the %s incarnation triggers a probe immediately', async (_name, incarnation) => {
      tell('b', claim('dead', 'b', incarnation));
      await bench.clock.run(0);
      expect(bench.transport.of('PING', 'a.test')).toHaveLength(1);
      expect(stateOf('a')).toBe('alive');
    });

    it('evicts the member when combined with one local refusal', async () => {
      bench.transport.onSend = (to, message) => (to.host === 'a.test' ? { kind: 'refused' } : answerOf(to, message));
      tell('b', claim('dead', 'b'));
      await bench.clock.run(0);
      expect([stateOf('a'), bench.member('a').strikes]).toEqual(['dead', 1]);
    });
  });

  describe('a suspicion', () => {
    beforeEach(() => {
      bench.transport.onSend = (to, message) =>
        to.host === 'a.test' ? { kind: 'busy', retryAfterMs: undefined } : answerOf(to, message);
    });

    it('is forwarded once for each member that confirms it', async () => {
      for (const by of ['b', 'c']) tell('b', claim('suspect', by), claim('suspect', by));
      const passed = (await told()).filter((update) => update.kind === 'suspect');
      expect(passed.map((update) => update.kind === 'suspect' && update.by).toSorted()).toEqual(['b', 'c']);
    });

    it.each([
      ['is ignored for an earlier incarnation', claim('suspect', 'b', 4), 'alive'],
      ['counts for the known incarnation', claim('suspect', 'b', 5), 'suspect'],
      ['counts for a later incarnation', claim('suspect', 'b', 6), 'suspect'],
      ["is ignored if it is this node's own report, gossiped back", claim('suspect', SELF.id), 'alive'],
    ] as const)('%s', (_name, updates, state) => {
      tell('b', updates);
      expect(stateOf('a')).toBe(state);
    });

    it.each([
      ['is contradicted if the member has already refuted it', 4, [{ kind: 'alive', info: ours('a') }]],
      ['is not contradicted if it concerns the current incarnation', 5, []],
    ] as const)('%s', async (_name, incarnation, expected) => {
      tell('b', claim('suspect', 'b', incarnation));
      expect((await told()).filter(({ kind }) => kind === 'alive')).toEqual(expected);
    });

    it.each([
      ['by the suspect itself', claim('suspect', 'a')],
      ['by an unknown node', claim('suspect', 'stranger')],
    ])('raised %s does not count as a confirmation', async (_name, updates) => {
      tell('b', updates);
      expect((await told()).filter(({ kind }) => kind === 'suspect')).toEqual([]);
    });

    it('about a later incarnation is forwarded with the known one, so that it can still be refuted', async () => {
      tell('b', claim('suspect', 'b', 900));
      expect(await told()).toContainEqual(expect.objectContaining({ kind: 'suspect', incarnation: 5 }));
      tell('a', { kind: 'alive', info: infoOf('a', { extension: { incarnation: 6, instance: 'a5' } }) });
      expect(stateOf('a')).toBe('alive');
    });

    it('is cleared by a message from the suspect if no local probe has failed', () => {
      tell('b', claim('suspect', 'b'));
      tell('a');
      expect(stateOf('a')).toBe('alive');
    });

    it('is answered with a more recent sign of life if this node has seen one', async () => {
      await bench.clock.run(10_000);
      tell('a');
      await bench.clock.run(100);
      tell('b', { kind: 'suspect', id: 'a', incarnation: 5, by: 'b', silentMs: 9000 });
      const heard = (await told()).find(({ kind }) => kind === 'heard');
      expect(heard).toMatchObject({ id: 'a', incarnation: 5 });
      expect(heard?.kind === 'heard' && heard.silentMs).toBeLessThan(500);
    });

    it('causes a newer sign of life to be forwarded, but not an older one', async () => {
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

  it('accepts updates only from members', async () => {
    tell('stranger', claim('dead', 'b'), { kind: 'left', id: 'b', incarnation: 5 }, { kind: 'alive', info: ours('x') });
    bench.cluster.members.leave('d');
    tell('d', claim('dead', 'b'), { kind: 'left', id: 'b', incarnation: 5 }, { kind: 'alive', info: ours('x') });
    expect([stateOf('a'), stateOf('b'), bench.cluster.members.get('x')]).toEqual(['alive', 'alive', undefined]);
  });

  describe('a report about this node', () => {
    const accuse = (incarnation: number): void => tell('b', claim('suspect', 'b', incarnation, SELF.id));

    it('raises the incarnation only if it concerns the current one', async () => {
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

    it('is refuted if it says that the node has left, unless the node is leaving', () => {
      tell('b', { kind: 'left', id: SELF.id, incarnation });
      expect(SELF.incarnation).toBe(incarnation + 1);
      SELF.leaving = true;
      tell('b', { kind: 'left', id: SELF.id, incarnation: incarnation + 1 });
      accuse(incarnation + 1);
      expect(SELF.incarnation).toBe(incarnation + 1);
    });

    it('is refuted again at most once per second', async () => {
      accuse(incarnation);
      await bench.clock.run(60_000);
      bench.transport.sent.length = 0;
      for (let times = 0; times < 20; times++) accuse(incarnation);
      const alive = (await told()).filter(({ kind }) => kind === 'alive');
      expect([alive.length, SELF.incarnation]).toEqual([1, incarnation + 1]);
      expect(bench.metrics.value('repram_local_health_score')).toBeLessThanOrEqual(1);
    });
  });

  describe('an alive update', () => {
    it('is forwarded only if it is new', async () => {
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
  ])('after a left update for incarnation %i, a member at incarnation 5 is %s', async (incarnation, state) => {
    tell('b', { kind: 'left', id: 'a', incarnation });
    expect(stateOf('a')).toBe(state);
    expect((await told()).some(({ kind }) => kind === 'left')).toBe(state === 'left');
  });

  describe('a removal', () => {
    it('with a future incarnation bars the current process, but not later ones', () => {
      tell('b', { kind: 'removed', tombstone: tombstoneOf('a', Number.MAX_SAFE_INTEGER) });
      expect(stateOf('a')).toBe('removed');
      const later = bench.clock.nowMs() + 61_000;
      bench.cluster.members.learn(infoOf('a', { incarnation: later }), 'direct');
      expect(stateOf('a')).toBe('alive');
    });

    it('that names an instance is forwarded unchanged, however far ahead its incarnation is', async () => {
      const tombstone = { ...tombstoneOf('a', bench.clock.nowMs() + 86_400_000), instance: 'a5' };
      tell('b', { kind: 'removed', tombstone });
      const aged = { ...tombstone, leftMs: expect.any(Number) };
      expect([stateOf('a'), await told()]).toMatchObject(['removed', [{ kind: 'removed', tombstone: aged }]]);
    });

    it('is forwarded with the latest incarnation if the process has refuted a suspicion since', async () => {
      tell('b', { kind: 'alive', info: infoOf('a', { extension: { incarnation: 7, instance: 'a5' } }) });
      const tombstone = { ...tombstoneOf('a', 6), instance: 'a5' };
      tell('b', { kind: 'removed', tombstone });
      const last = { ...tombstone, incarnation: 7, leftMs: expect.any(Number) };
      expect([stateOf('a'), await told()]).toMatchObject(['removed', [{ kind: 'removed', tombstone: last }]]);
    });

    it.each([
      ['applies at the current incarnation', incarnation, {}, 1],
      ['applies at a later incarnation', incarnation + 1, {}, 1],
      ['is ignored at an earlier incarnation', incarnation - 1, {}, 0],
      ['is ignored at a later incarnation if it names a previous process', incarnation + 1, { instance: 'former' }, 0],
      ['applies at an earlier incarnation if it names this process', incarnation - 1, { instance: SELF.instance }, 1],
    ])('of this node %s', async (_name, barred, process, times) => {
      let removals = 0;
      bench.cluster.state.removals.subscribe(() => void removals++);
      const tombstone = { ...tombstoneOf(SELF.id, barred), ...process };
      for (const teller of ['b', 'c']) tell(teller, { kind: 'removed', tombstone });
      await bench.clock.run(0);
      expect(removals).toBe(times);
    });
  });
});
