import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { MAX_PROBES_IN_FLIGHT, SUCCESSION_SILENCE_MS } from '../../../../src/gossip/membership/failure-detector.js';
import type { SendOutcome } from '../../../../src/ports/transport.js';
import { answerOf, ClusterBench, infoOf } from '../../../support/cluster-bench.js';
import { StallingClock } from '../../../support/stalling-clock.js';

let bench: ClusterBench;

beforeEach(() => {
  bench = new ClusterBench();
});

afterEach(() => bench.cluster.life.stop());

const silence = (timeoutMs: number): Promise<SendOutcome> =>
  bench.clock.sleep(timeoutMs).then(() => ({ kind: 'timeout' as const }));

/** Gives the probes of `a` these outcomes in order, repeating the last. All other nodes answer. */
function probesOfAEnd(...outcomes: SendOutcome[]): void {
  let turn = 0;
  bench.transport.onSend = (to, message) => {
    if (to.host !== 'a.test') return answerOf(to, message);
    if (message.type !== 'PING') return { kind: 'ok' };
    return outcomes[Math.min(turn++, outcomes.length - 1)] ?? { kind: 'ok' };
  };
}

const pingsOf = (host: string): number[] => bench.transport.of('PING', host).map((sent) => sent.atMs);
const failedProbes = () => bench.metrics.value('repram_ping_failures_total');

describe('FailureDetector', () => {
  it('evicts a member after three consecutive refusals, half a period apart', async () => {
    await bench.verify(infoOf('a'));
    probesOfAEnd({ kind: 'refused' });
    bench.cluster.life.start();
    await bench.clock.run(1900);
    expect(bench.member('a').state).toBe('suspect');
    await bench.clock.run(100);
    expect(bench.member('a').state).toBe('dead');
    expect(pingsOf('a.test')).toEqual([1000, 1500, 2000]);
    expect(failedProbes()).toBe(3);
  });

  it('probes a suspect every period, regardless of the rotation', async () => {
    const others = ['b', 'c', 'd', 'e', 'f', 'g', 'h'].map((id) => infoOf(id));
    await bench.verify(infoOf('a'), ...others);
    bench.transport.onSend = (to, message, timeoutMs) =>
      to.host === 'a.test' ? silence(timeoutMs) : answerOf(to, message);
    bench.cluster.life.start();
    await bench.clock.run(13_000);
    const [first = 0, ...later] = pingsOf('a.test');
    expect(later.slice(0, 2)).toEqual([first + 1000, first + 2000]);
  });

  it('probes one member every other period, in rotation, while all are healthy', async () => {
    await bench.verify(infoOf('a'), infoOf('b'), infoOf('c'));
    bench.transport.onSend = answerOf;
    bench.cluster.life.start();
    await bench.clock.run(11_999);
    for (const id of ['a', 'b', 'c']) expect(pingsOf(`${id}.test`)).toHaveLength(2);
  });

  it('does not reset the failed probes on a busy answer', async () => {
    await bench.verify(infoOf('a'));
    const busy: SendOutcome = { kind: 'busy', retryAfterMs: undefined };
    probesOfAEnd({ kind: 'refused' }, busy, { kind: 'refused' }, busy, { kind: 'refused' });
    bench.cluster.life.start();
    await bench.clock.run(5000);
    expect(bench.member('a').state).toBe('dead');
  });

  it('probes a member immediately if its connection drops', async () => {
    await bench.verify(infoOf('a'), infoOf('b'));
    bench.transport.onSend = answerOf;
    bench.transport.onConnectionLost?.({ host: 'a.test', port: 8080 });
    await bench.clock.run(0);
    expect([pingsOf('a.test'), pingsOf('b.test')]).toEqual([[0], []]);
  });

  it('does not probe in a tight loop if a peer closes every connection', async () => {
    await bench.verify(infoOf('a'));
    bench.transport.onSend = (to, message) => {
      bench.clock.setTimer(1, () => bench.transport.onConnectionLost?.(to));
      return answerOf(to, message);
    };
    bench.cluster.life.start();
    await bench.clock.run(10_500);
    expect(pingsOf('a.test').length).toBeLessThanOrEqual(2 * 10);
    expect(pingsOf('a.test').length).toBeGreaterThanOrEqual(10);
  });

  it('probes on the next tick if a connection drops twice in one period', async () => {
    await bench.verify(...Array.from({ length: 20 }, (_, i) => infoOf(`n${i}`)), infoOf('a'));
    probesOfAEnd(answerOf({ host: 'a.test', port: 8080 }, { ...PING }), { kind: 'refused' });
    bench.cluster.life.start();
    await bench.clock.run(1100);
    for (const atMs of [1100, 1500]) {
      await bench.clock.run(atMs - bench.clock.monotonicMs());
      bench.transport.onConnectionLost?.({ host: 'a.test', port: 8080 });
    }
    await bench.clock.run(2500);
    expect(bench.member('a').state).toBe('dead');
  });

  it('keeps a member that sends no PONG, and sends it one introduction per SYNC interval', async () => {
    await bench.verify(infoOf('a'));
    await bench.clock.run(10);
    bench.transport.onSend = () => ({ kind: 'ok' });
    for (let seconds = 0; seconds < 59; seconds++) {
      bench.transport.onConnectionLost?.({ host: 'a.test', port: 8080 });
      await bench.clock.run(1000);
    }
    expect(bench.member('a').state).toBe('alive');
    const sent = bench.transport.of('SYNC', 'a.test').map(({ atMs, message }) => [atMs, message.isRequest]);
    expect(sent).toEqual([510, 30_510].flatMap((atMs) => [undefined, true].map((isRequest) => [atMs, isRequest])));
  });

  it('waits for a PONG that arrives later in a separate request', async () => {
    await bench.verify(infoOf('a'));
    bench.transport.onSend = () => {
      bench.clock.setTimer(
        400,
        () => void bench.cluster.inbox.receive({ ...PING, type: 'PONG', from: 'a', to: 'self' }),
      );
      return { kind: 'ok' };
    };
    bench.transport.onConnectionLost?.({ host: 'a.test', port: 8080 });
    await bench.clock.run(2000);
    expect(bench.transport.of('SYNC')).toEqual([]);
  });

  it('replaces a member and shrinks the quorum after another node answers at its address three times', async () => {
    await bench.verify(infoOf('a', { incarnation: 5 }));
    probesOfAEnd({ kind: 'misdirected' });
    bench.cluster.life.start();
    await bench.clock.run(1900);
    expect(bench.member('a').state).toBe('suspect');
    await bench.clock.run(100);
    expect([bench.member('a').state, bench.cluster.members.replicaCount()]).toEqual(['left', 1]);
  });

  it('replaces a dead member and shrinks the quorum when another node takes over its address', async () => {
    await bench.verify(infoOf('a', { incarnation: 5 }));
    const refused: SendOutcome = { kind: 'refused' };
    probesOfAEnd(refused, refused, refused, refused, { kind: 'misdirected' });
    bench.cluster.life.start();
    await bench.clock.run(3000);
    expect([bench.member('a').state, bench.cluster.members.replicaCount()]).toEqual(['dead', 2]);
    await bench.clock.run(1000);
    expect([bench.member('a').state, bench.cluster.members.replicaCount()]).toEqual(['left', 1]);
  });

  describe('a member whose address an upstream node has taken over', () => {
    const successor = infoOf('successor', { address: 'a.test' });

    /** The node at that address accepts every message, but only sends a PONG for its own id. */
    const answers: typeof bench.transport.onSend = (_to, message) =>
      message.type === 'PING' && message.to === 'successor'
        ? answerOf({ host: 'successor', port: 1 }, message)
        : { kind: 'ok' };

    async function expectItToLeaveAfterAMinute(): Promise<void> {
      await bench.clock.run(SUCCESSION_SILENCE_MS - 2000);
      expect(bench.member('a').state).toBe('alive');
      await bench.clock.run(6000);
      expect([bench.member('a').state, bench.member('successor').state]).toEqual(['left', 'alive']);
    }

    it('is marked as left after a minute without messages', async () => {
      await bench.verify(infoOf('a'));
      await bench.clock.run(10);
      bench.transport.onSend = answers;
      bench.cluster.members.learn(successor, 'direct');
      bench.cluster.life.start();
      await expectItToLeaveAfterAMinute();
    });

    it("is marked as left even if the successor's replies clear a suspicion", async () => {
      await bench.verify(infoOf('a'));
      probesOfAEnd({ kind: 'refused' });
      bench.cluster.life.start();
      await bench.clock.run(1100);
      expect(bench.member('a').state).toBe('suspect');
      bench.transport.onSend = answers;
      bench.cluster.members.learn(successor, 'direct');
      await expectItToLeaveAfterAMinute();
    });

    it('is marked as left even if it is known only by hearsay and the successor was known first', async () => {
      bench.transport.onSend = answers;
      bench.cluster.members.learn(successor, 'direct');
      await bench.clock.run(10);
      bench.cluster.members.learn(infoOf('a'), 'hearsay');
      bench.cluster.life.start();
      await expectItToLeaveAfterAMinute();
    });
  });

  it('rejects a PING addressed to another node, and learns nothing from it', () => {
    const nodeInfo = infoOf('a', { incarnation: 1 });
    expect(bench.cluster.inbox.receive({ ...PING, from: 'a', to: 'somebody-else', nodeInfo })).toEqual({
      kind: 'misdirected',
    });
    expect(bench.cluster.members.get('a')).toBeUndefined();
  });

  it('sends no PONG to an unknown node that includes no node info', () => {
    expect(bench.cluster.inbox.receive({ ...PING, from: 'a' })).toEqual({ kind: 'ok' });
    expect(bench.transport.sent).toEqual([]);
  });

  it('probes the new address immediately if a member moves during a probe, and counts no failure', async () => {
    await bench.verify(infoOf('a'));
    bench.transport.onSend = (to, message, timeoutMs) =>
      to.host === 'b.test' ? answerOf({ ...to, host: 'a' }, message) : silence(timeoutMs);
    bench.transport.onConnectionLost?.({ host: 'a.test', port: 8080 });
    await bench.clock.run(100);
    bench.cluster.members.learn(infoOf('a', { address: 'b.test' }), 'direct');
    await bench.clock.run(400);
    expect([pingsOf('b.test'), bench.member('a').strikes, failedProbes()]).toEqual([[500], 0, 0]);
    expect(bench.member('a').reachable).toBe(true);
  });

  it('limits concurrent probes when many nodes join', async () => {
    bench.transport.onSend = (_to, _message, timeoutMs) => silence(timeoutMs);
    for (let i = 0; i < 200; i++) bench.cluster.members.learn(infoOf(`n${i}`), 'hearsay');
    await bench.clock.run(0);
    expect(bench.transport.of('PING')).toHaveLength(MAX_PROBES_IN_FLIGHT);
    expect(bench.metrics.value('repram_probes_queued_total')).toBeGreaterThan(0);
    await bench.clock.run(15_000);
    expect(bench.transport.of('PING')).toHaveLength(200);
  });

  describe('on an overloaded machine', () => {
    const pings = () => bench.transport.of('PING').length;
    let clock: StallingClock;

    beforeEach(async () => {
      clock = new StallingClock();
      bench = new ClusterBench({ clock });
      bench.cluster.life.start();
      clock.standStill(100);
      await clock.run(1000);
    });

    function meet(prefix: string, count: number): Promise<void> {
      for (let i = 0; i < count; i++) bench.cluster.members.learn(infoOf(`${prefix}${i}`), 'hearsay');
      return clock.run(0);
    }

    it('probes new members one at a time until the machine has caught up', async () => {
      bench.transport.onSend = answerOf;
      await meet('quick', 20);
      expect(pings()).toBe(20);
      bench.transport.onSend = (to, message) => clock.sleep(100).then(() => answerOf(to, message));
      await meet('slow', 100);
      expect(pings()).toBe(21);
      await clock.run(500);
      expect(pings()).toBeLessThanOrEqual(30);
      await clock.run(700);
      expect(pings()).toBeGreaterThanOrEqual(21 + MAX_PROBES_IN_FLIGHT);
    });

    it('probes the next new member immediately after a refusal', async () => {
      bench.transport.onSend = (_to, _message, timeoutMs) => silence(timeoutMs);
      await meet('silent', MAX_PROBES_IN_FLIGHT - 1);
      bench.transport.onSend = () => ({ kind: 'refused' });
      await meet('refusing', 100);
      expect(pings()).toBe(MAX_PROBES_IN_FLIGHT + 99);
    });
  });

  it('probes a long-dead member about every ten seconds', async () => {
    await bench.verify(infoOf('a'));
    probesOfAEnd({ kind: 'refused' });
    bench.cluster.life.start();
    await bench.clock.run(3_600_000);
    bench.transport.sent.length = 0;
    await bench.clock.run(1_000_000);
    const times = pingsOf('a.test');
    const pauses = times.slice(1).map((atMs, i) => atMs - (times[i] ?? 0));
    expect(Math.min(...pauses)).toBeGreaterThanOrEqual(7500);
    expect(Math.max(...pauses)).toBeLessThanOrEqual(13_500);
  });

  describe('with ten long-dead members', () => {
    const ids = [...'abcdefghij'];

    beforeEach(async () => {
      for (const id of ids) await bench.verify(infoOf(id, { incarnation: 5 }));
      bench.transport.onSend = () => ({ kind: 'refused' });
      bench.cluster.life.start();
      await bench.clock.run(200_000);
      bench.transport.sent.length = 0;
    });

    it('probes them in turn', async () => {
      await bench.clock.run(135_000);
      expect(ids.filter((id) => pingsOf(`${id}.test`).length === 0)).toEqual([]);
    });

    it('replaces a member as soon as a new node answers at its address', async () => {
      bench.transport.onSend = (_to, message) =>
        message.type === 'PING' && message.to === 'successor'
          ? answerOf({ host: 'successor', port: 1 }, message)
          : { kind: 'misdirected' };
      bench.cluster.members.learn(infoOf('successor', { address: 'a.test' }), 'direct');
      await bench.clock.run(10);
      expect(bench.member('a').state).toBe('left');
    });
  });

  it('sends no probes after it is stopped, even if the probe in flight fails', async () => {
    await bench.verify(infoOf('a'));
    probesOfAEnd({ kind: 'refused' });
    bench.transport.onConnectionLost?.({ host: 'a.test', port: 8080 });
    bench.cluster.life.stop();
    bench.cluster.members.learn(infoOf('b', { incarnation: 1 }), 'direct');
    await bench.clock.run(10_000);
    expect([pingsOf('a.test'), pingsOf('b.test'), bench.clock.pendingTimers]).toEqual([[0], [], 0]);
  });
});

const PING = { type: 'PING', from: 'self', timestampS: 1, messageId: 'x', to: 'self' } as const;
