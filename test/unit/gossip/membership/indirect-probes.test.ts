import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { HostPort } from '../../../../src/basics/address.js';
import { MAX_INDIRECT_PROBES } from '../../../../src/gossip/membership/indirect-probes.js';
import type { SendOutcome } from '../../../../src/ports/transport.js';
import type { Message, PingReqMessage } from '../../../../src/wire/message.js';
import { answerOf, ClusterBench, infoOf, SELF } from '../../../support/cluster-bench.js';

describe('IndirectProbes', () => {
  let bench: ClusterBench;
  const TARGET = { host: 'a.test', port: 8080 };

  beforeEach(() => {
    bench = new ClusterBench();
  });

  afterEach(() => bench.cluster.life.stop());

  const silence = (timeoutMs: number): Promise<SendOutcome> =>
    bench.clock.sleep(timeoutMs).then(() => ({ kind: 'timeout' as const }));

  /** Makes `a` time out. Each helper reports `acked`, or never reports if that is `undefined`. */
  function helpersFind(acked: boolean | undefined): void {
    bench.transport.onSend = (to: HostPort, message: Message, timeoutMs: number) => {
      if (to.host === TARGET.host) return silence(timeoutMs);
      if (message.type === 'PINGREQ' && acked !== undefined) {
        bench.clock.setTimer(
          100,
          () => void bench.cluster.inbox.receive(pingAck(message, to.host.replace('.test', ''), acked)),
        );
      }
      return answerOf(to, message);
    };
  }

  const pingAck = (request: PingReqMessage, from: string, acked: boolean): Message => {
    return { type: 'PINGACK', from, timestampS: 1, messageId: request.messageId, to: SELF.id, acked };
  };

  /** Runs the first probe of `a` to completion. */
  async function probeA(): Promise<void> {
    bench.transport.onConnectionLost?.(TARGET);
    await bench.clock.run(1000);
  }

  const ours = (...ids: string[]) => ids.map((id) => infoOf(id, { incarnation: 5 }));
  const asked = () => bench.transport.of('PINGREQ').map(({ to }) => to.host);
  const score = () => bench.metrics.value('repram_local_health_score');

  describe('as the requester', () => {
    it('counts nacks as a failed probe without degrading local health', async () => {
      await bench.verify(...ours('a', 'b', 'c', 'd'));
      helpersFind(false);
      await probeA();
      expect([bench.member('a').strikes, score()]).toEqual([1, 0]);
    });

    it('degrades local health for each missing nack', async () => {
      await bench.verify(...ours('a', 'b', 'c', 'd'));
      helpersFind(undefined);
      await probeA();
      expect([bench.member('a').strikes, score()]).toEqual([1, 3]);
    });

    it('accepts a late answer from the member itself', async () => {
      await bench.verify(...ours('a', 'b'));
      bench.transport.onSend = (to, message) =>
        to.host === TARGET.host ? bench.clock.sleep(900).then(() => answerOf(to, message)) : answerOf(to, message);
      await probeA();
      expect([asked(), bench.member('a').strikes]).toEqual([['b.test'], 0]);
    });

    it('does not use upstream nodes, suspects, unverified nodes or the target as helpers', async () => {
      await bench.verify(...ours('a', 'b', 'suspect'), infoOf('old'));
      bench.cluster.members.learn(infoOf('rumour', { incarnation: 5 }), 'hearsay');
      bench.cluster.members.probeFailed('suspect', false);
      helpersFind(false);
      await probeA();
      expect(asked()).toEqual(['b.test']);
    });

    it('does not indirectly probe a node known only by hearsay', async () => {
      await bench.verify(...ours('b', 'c'));
      helpersFind(false);
      bench.cluster.members.learn(infoOf('a', { incarnation: 5 }), 'hearsay');
      await bench.clock.run(5000);
      expect([asked(), bench.member('a').strikes]).toEqual([[], 1]);
    });

    it('ignores an ACK that is late or comes from a node that was not asked', async () => {
      await bench.verify(...ours('a', 'b'));
      let request: PingReqMessage | undefined;
      bench.transport.onSend = (to, message, timeoutMs) => {
        if (to.host === TARGET.host) return silence(timeoutMs);
        if (message.type === 'PINGREQ') {
          request = message;
          bench.cluster.inbox.receive(pingAck(message, 'stranger', true));
        }
        return answerOf(to, message);
      };
      await probeA();
      expect(bench.member('a').strikes).toBe(1);
      if (request !== undefined) bench.cluster.inbox.receive(pingAck(request, 'b', true));
      expect([request?.to, bench.member('a').strikes]).toEqual(['a', 1]);
    });
  });

  describe('as a helper', () => {
    const requestOf = (from: string, to = 'a'): Message => {
      return { type: 'PINGREQ', from, timestampS: 1, messageId: `m-${to}`, to, timeoutMs: 400 };
    };
    const answers = () =>
      bench.transport.of('PINGACK').map(({ to, message }) => [to.host, message.messageId, message.acked]);

    it.each<[string, SendOutcome, boolean]>([
      ['answers', { kind: 'ok' }, true],
      ['reports clock skew', { kind: 'stale' }, true],
      ['refuses', { kind: 'refused' }, false],
      ['has been replaced by another node', { kind: 'misdirected' }, false],
      ['is busy', { kind: 'busy', retryAfterMs: undefined }, false],
    ])('reports the result for a target that %s', async (_what, outcome, acked) => {
      await bench.verify(...ours('a', 'b'));
      bench.transport.onSend = (to, message) => (to.host === TARGET.host ? outcome : answerOf(to, message));
      bench.cluster.inbox.receive(requestOf('b'));
      await bench.clock.run(0);
      expect(answers()).toEqual([['b.test', 'm-a', acked]]);
      expect(bench.transport.of('PING', 'a.test')[0]).toMatchObject({ timeoutMs: 400, message: { to: 'a' } });
      expect(bench.member('a').strikes).toBe(0);
    });

    it('nacks a PINGREQ for an unknown target', async () => {
      await bench.verify(...ours('b'));
      bench.cluster.inbox.receive(requestOf('b', 'nowhere'));
      await bench.clock.run(0);
      expect([answers(), bench.transport.of('PING')]).toEqual([[['b.test', 'm-nowhere', false]], []]);
    });

    it('ignores a PINGREQ from an unknown node or a member that left', async () => {
      await bench.verify(...ours('a', 'b'));
      bench.cluster.members.leave('b');
      bench.cluster.inbox.receive(requestOf('b'));
      bench.cluster.inbox.receive(requestOf('stranger'));
      await bench.clock.run(1000);
      expect([answers(), bench.transport.of('PING')]).toEqual([[], []]);
    });

    it('limits concurrent probes and nacks further requests immediately', async () => {
      await bench.verify(...ours('a', 'b'));
      bench.transport.onSend = (to, message, timeoutMs) =>
        to.host === TARGET.host ? silence(timeoutMs) : answerOf(to, message);
      for (let favour = 0; favour <= MAX_INDIRECT_PROBES; favour++) bench.cluster.inbox.receive(requestOf('b'));
      await bench.clock.run(0);
      expect([answers().length, bench.transport.of('PING', 'a.test').length]).toEqual([1, MAX_INDIRECT_PROBES]);
      await bench.clock.run(1000);
      expect(answers()).toHaveLength(MAX_INDIRECT_PROBES + 1);
      bench.cluster.inbox.receive(requestOf('b'));
      await bench.clock.run(0);
      expect(bench.transport.of('PING', 'a.test')).toHaveLength(MAX_INDIRECT_PROBES + 1);
    });
  });
});
