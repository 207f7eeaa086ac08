import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { DUPLICATE_ID_WARNING } from '../../../../src/gossip/peers/self.js';
import type { PongMessage } from '../../../../src/wire/message.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { answerOf, ClusterBench, infoOf, SELF } from '../../../support/cluster-bench.js';

let bench: ClusterBench;
const incarnation = SELF.incarnation;

beforeEach(async () => {
  bench = new ClusterBench();
  await bench.verify(infoOf('a', { incarnation: 1 }));
});

afterEach(() => {
  bench.cluster.life.stop();
  SELF.incarnation = incarnation;
  delete SELF.leaving;
  SELF.conflicts.clear();
});

const pong = (incarnation: number, instance = 'former'): PongMessage => ({
  type: 'PONG',
  from: 'a',
  timestampS: 1,
  messageId: '',
  to: SELF.id,
  known: { incarnation, instance },
});

describe('Membership', () => {
  it('raises its incarnation above a previous process reported in a PONG, and probes the member again', async () => {
    const answers = [pong(5000), pong(5000)];
    bench.transport.onSend = () => ({ kind: 'ok', reply: answers.shift() ?? pong(1) });
    bench.cluster.members.learn(infoOf('a', { incarnation: 2 }), 'direct');
    await bench.clock.run(100);
    const told = bench.transport.of('PING').map(({ message }) => message.nodeInfo?.extension?.incarnation);
    expect([SELF.incarnation, told]).toEqual([5001, [incarnation, 5001]]);
  });

  it.each([
    ['earlier', 6, { incarnation: 7, instance: 'a7' }],
    ['the same', 7, undefined],
    ['later', 8, undefined],
  ])(
    "reports a conflict to a new process only if it is behind its predecessor's goodbye (incarnation: %s)",
    (_age, own, known) => {
      bench.cluster.members.learn(infoOf('a', { incarnation: 7 }), 'direct');
      bench.cluster.members.leave('a');
      const nodeInfo = infoOf('a', { extension: { incarnation: own, instance: 'next' } });
      const ping = {
        type: 'PING',
        from: 'a',
        timestampS: 1,
        messageId: '',
        to: SELF.id,
        nodeInfo,
        wantsReply: true,
      } as const;
      const receipt = bench.cluster.inbox.receive(ping);
      const reply = receipt.kind === 'ok' ? receipt.reply : undefined;
      expect(reply?.type === 'PONG' ? reply.known : 'no PONG').toEqual(known && { ...known, protocol: PROTOCOL });
      expect(bench.member('a').state).toBe(known === undefined ? 'alive' : 'left');
    },
  );

  it("reports a conflict to a process that was blamed for its predecessor's late goodbye", () => {
    bench.cluster.members.learn(infoOf('a', { incarnation: 7 }), 'direct');
    bench.cluster.members.leave('a', 5000);
    const nodeInfo = infoOf('a', { extension: { incarnation: 7, instance: 'a7' } });
    const ping = { type: 'PING', from: 'a', timestampS: 1, messageId: '', to: SELF.id, wantsReply: true } as const;
    const receipt = bench.cluster.inbox.receive({ ...ping, nodeInfo });
    const reply = receipt.kind === 'ok' ? receipt.reply : undefined;
    expect(reply?.type === 'PONG' ? reply.known : 'no PONG').toEqual({
      incarnation: 5000,
      instance: 'a7',
      protocol: PROTOCOL,
    });
  });

  it.each([
    ["later than its own, from a predecessor's goodbye", 5000, 5001],
    ['equal to its own', incarnation, incarnation],
    ['earlier, from before a refutation', incarnation - 1, incarnation],
  ])(
    'raises its incarnation only if a PONG reports a later one for this instance: %s',
    async (_name, known, expected) => {
      bench.transport.onSend = () => ({ kind: 'ok', reply: pong(known, SELF.instance) });
      bench.cluster.members.learn(infoOf('a', { incarnation: 2 }), 'direct');
      await bench.clock.run(100);
      expect(SELF.incarnation).toBe(expected);
    },
  );

  it('does not raise its incarnation while leaving', async () => {
    SELF.leaving = true;
    bench.transport.onSend = () => ({ kind: 'ok', reply: pong(5000) });
    bench.cluster.members.learn(infoOf('a', { incarnation: 2 }), 'direct');
    await bench.clock.run(100);
    expect(SELF.incarnation).toBe(incarnation);
  });

  it('does not mistake several incarnations of a previous process for a duplicate id', async () => {
    for (const known of [5000, 5001, 5200]) {
      bench.transport.onSend = () => ({ kind: 'ok', reply: pong(known) });
      bench.cluster.members.learn(infoOf('a', { incarnation: known }), 'direct');
      await bench.clock.run(2000);
      expect(SELF.incarnation).toBeGreaterThan(known);
    }
    expect(bench.log.messages('warn')).toEqual([]);
  });

  it('warns of a duplicate id and stops raising its incarnation if another instance stays ahead', async () => {
    for (const known of [5000, 6000, 7000, 8000, 20_000, 30_000, 40_000]) {
      bench.transport.onSend = () => ({ kind: 'ok', reply: pong(known) });
      bench.cluster.members.learn(infoOf('a', { incarnation: known }), 'direct');
      await bench.clock.run(2000);
    }
    expect(SELF.incarnation).toBe(8000 + 4096);
    expect(bench.log.messages('warn')).toEqual([DUPLICATE_ID_WARNING]);
    expect(bench.transport.of('PING').length).toBeLessThanOrEqual(24);
  });

  it('locks no process out at the largest incarnation', async () => {
    const largest = Number.MAX_SAFE_INTEGER;
    bench.transport.onSend = () => ({ kind: 'ok', reply: pong(largest) });
    bench.cluster.members.learn(infoOf('a', { incarnation: 2 }), 'direct');
    await bench.clock.run(100);
    expect(SELF.incarnation).toBe(largest);
    bench.cluster.members.learn(infoOf('b', { incarnation: largest }), 'direct');
    bench.cluster.members.leave('b');
    bench.cluster.members.learn(infoOf('b', { extension: { incarnation: largest, instance: 'next' } }), 'direct');
    expect(bench.member('b').state).toBe('alive');
  });

  it('does not raise its incarnation for an unsolicited PONG', async () => {
    for (let i = 0; i < 100; i++) bench.cluster.inbox.receive(pong(5000 + i));
    await bench.clock.run(100);
    expect([SELF.incarnation, bench.transport.of('PING')]).toEqual([incarnation, []]);
  });

  it.each([
    ['the current incarnation', 0, incarnation + 1],
    ['an earlier incarnation that was already refuted', -1, incarnation],
  ])('refutes an accusation in a PING only if it is current: %s', (_name, age, expected) => {
    const ping = { type: 'PING', from: 'a', timestampS: 1, messageId: '', to: SELF.id, wantsReply: true } as const;
    const receipt = bench.cluster.inbox.receive({ ...ping, accused: incarnation + age });
    expect(SELF.incarnation).toBe(expected);
    const told = receipt.kind === 'ok' && receipt.reply?.type === 'PONG' ? receipt.reply.nodeInfo : undefined;
    expect(told?.extension?.incarnation).toBe(expected);
  });

  it('ignores an accusation in a PING from an unknown node', () => {
    const ping = { type: 'PING', from: 'stranger', timestampS: 1, messageId: '', to: SELF.id } as const;
    bench.cluster.inbox.receive({ ...ping, accused: incarnation });
    expect(SELF.incarnation).toBe(incarnation);
  });

  it('sends only wire v1 messages to an upstream node that replaced a repram-node process, until such a process returns', async () => {
    bench.transport.onSend = answerOf;
    await bench.verify(infoOf('taken', { incarnation: 5 }), infoOf('b', { incarnation: 1 }));
    const introduce = (incarnation?: number) => {
      const nodeInfo = infoOf('taken', incarnation === undefined ? {} : { incarnation });
      bench.cluster.inbox.receive({ type: 'SYNC', from: 'taken', timestampS: 1, messageId: '', nodeInfo });
      bench.transport.sent.length = 0;
      bench.transport.questions.length = 0;
    };
    bench.cluster.life.start();
    const tellSomething = async () => {
      for (const id of ['x', 'y']) {
        bench.cluster.members.learn(infoOf(id, { incarnation: 1 }), 'direct');
        bench.cluster.roster.remove(id);
      }
      await bench.clock.run(40_000);
    };
    const told = () => bench.transport.sent.filter(({ to }) => to.host === 'taken.test').map(({ message }) => message);

    introduce();
    await tellSomething();
    void bench.cluster.calls.read('k');
    bench.cluster.members.probeFailed('taken', false);
    await bench.clock.run(5000);
    expect(new Set(told().map(({ type }) => type))).toEqual(new Set(['PING', 'SYNC']));
    for (const field of ['updates', 'accused', 'digest']) {
      for (const message of told()) expect(message).not.toHaveProperty(field);
    }
    expect(bench.transport.questions.filter(({ to }) => to.host === 'taken.test')).toEqual([]);
    expect(bench.transport.of('NEWS', 'b.test').length).toBeGreaterThan(0);

    introduce(6);
    await tellSomething();
    expect(told().some((message) => 'updates' in message)).toBe(true);
    expect(bench.transport.questions.some(({ to }) => to.host === 'taken.test')).toBe(true);
  });
});
