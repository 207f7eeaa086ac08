import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { formatMessageId } from '../../../../src/basics/version.js';
import { MAX_DIAL_BACKS } from '../../../../src/gossip/topology/dial-backs.js';
import type { SendOutcome } from '../../../../src/ports/transport.js';
import type { BootstrapRequest } from '../../../../src/wire/message.js';
import { PROTOCOL } from '../../../../src/wire/protocol.js';
import { ClusterBench, infoOf, putOf, SELF } from '../../../support/cluster-bench.js';
import { now } from '../../../support/now.js';
import { plainWrite } from '../../../support/plain-write.js';

let bench: ClusterBench;

beforeEach(() => {
  bench = new ClusterBench();
});

afterEach(() => bench.cluster.life.stop());

function request(nodeId: string, parts: Partial<BootstrapRequest> = {}): BootstrapRequest {
  return { nodeId, address: `${nodeId}.test`, gossipPort: 9090, httpPort: 8080, enclave: 'default', ...parts };
}

const tellings = () =>
  bench.transport
    .of('SYNC')
    .filter(({ message }) => message.nodeInfo.id === 'joiner')
    .map(({ to, atMs }) => `${to.host} ${atMs}`);

describe('JoinAdmission', () => {
  it('lists all live nodes for a joiner, including the joiner and the seed', async () => {
    await bench.verify(infoOf('a'), infoOf('dead'));
    for (let i = 0; i < 3; i++) bench.cluster.members.probeFailed('dead', true);
    const admission = now(bench.cluster.joinAdmission.receive(request('joiner')));
    const ids = admission.kind === 'welcome' && admission.answer.peers.map((info) => info.id);
    expect(ids).toEqual(['a', 'joiner', 'self']);
    expect(bench.member('joiner').introduced).toBe(true);
  });

  it('sends a joiner a time later than every write, unless it is an upstream node', async () => {
    const ms = bench.clock.nowMs() + 30_000;
    bench.cluster.inbox.receive(
      putOf('a', formatMessageId({ ms, logical: 7, origin: 'a' }, 'ab'), { timestampS: Math.floor(ms / 1000) }),
    );
    const toldAt = (parts: Partial<BootstrapRequest>) => {
      const admission = now(bench.cluster.joinAdmission.receive(request('joiner', parts)));
      return admission.kind === 'welcome' ? admission.answer.atMs : 'nothing';
    };
    expect(toldAt({})).toBeUndefined();
    expect(toldAt({ extension: { incarnation: 1, instance: 'i', protocol: PROTOCOL } })).toBe(ms + 1);
  });

  it('announces an upstream joiner to all members, but not a joiner that introduces itself', async () => {
    await bench.verify(infoOf('a'), infoOf('b'));
    bench.cluster.joinAdmission.receive(
      request('joiner', { extension: { incarnation: 1, instance: 'i', protocol: PROTOCOL } }),
    );
    await bench.clock.run(0);
    expect(tellings()).toEqual([]);
    bench.cluster.joinAdmission.receive(request('joiner'));
    await bench.clock.run(0);
    expect(tellings()).toEqual(['a.test 0', 'b.test 0']);
    expect(bench.transport.of('SYNC').every(({ message }) => message.from === 'self')).toBe(true);
  });

  it("returns id-taken to a joiner with this node's id", () => {
    expect(bench.cluster.joinAdmission.receive(request('self'))).toEqual({ kind: 'id-taken' });
    const extension = { incarnation: SELF.incarnation, instance: 'other', protocol: PROTOCOL };
    expect(bench.cluster.joinAdmission.receive(request('self', { extension }))).toEqual({ kind: 'id-taken' });
  });

  it('recognises a join request from this node itself', () => {
    const extension = { incarnation: SELF.incarnation, instance: SELF.instance, protocol: PROTOCOL };
    expect(bench.cluster.joinAdmission.receive(request('self', { extension }))).toEqual({ kind: 'self' });
  });

  it("rejects a joiner that claims this node's address", async () => {
    const extension = { incarnation: 1, instance: 'i', protocol: PROTOCOL };
    const claim = request('joiner', { address: 'self.test', extension });
    expect(await bench.cluster.joinAdmission.receive(claim)).toEqual({ kind: 'refused' });
    expect(bench.cluster.members.get('joiner')).toBeUndefined();
  });

  it.each([
    ['port 0', { httpPort: 0 }],
    ['no address', { address: '' }],
    ["this node's address", { address: 'self.test' }],
  ])('answers an upstream joiner with %s, but does not admit or announce it', async (_what, parts) => {
    await bench.verify(infoOf('a'));
    const admission = now(bench.cluster.joinAdmission.receive(request('joiner', parts)));
    const ids = admission.kind === 'welcome' && admission.answer.peers.map((info) => info.id);
    expect(ids).toEqual(['a', 'joiner', 'self']);
    expect(bench.cluster.members.get('joiner')).toBeUndefined();
    await bench.clock.run(2000);
    expect(tellings()).toEqual([]);
  });

  it('evicts a joiner that never answers, and never counts it toward a quorum', async () => {
    bench.transport.onSend = () => ({ kind: 'refused' });
    bench.cluster.life.start();
    bench.cluster.joinAdmission.receive(request('joiner'));
    expect(await plainWrite(bench.cluster.calls, 'k', new Uint8Array(1), 600)).toBe('quorum');
    await bench.clock.run(3000);
    expect(bench.events).toContainEqual(['evicted', 'joiner']);
    expect(await plainWrite(bench.cluster.calls, 'k', new Uint8Array(1), 600)).toBe('quorum');
  });

  describe('with a dial-back request', () => {
    const reach = (nodeId: string, parts: Partial<BootstrapRequest> = {}) =>
      bench.cluster.joinAdmission.receive(request(nodeId, { wantsReach: true, ...parts }));

    it('probes the joiner at its address, and admits it if it answers', async () => {
      await bench.verify(infoOf('a'));
      const admission = await reach('joiner');
      expect(admission).toMatchObject({ kind: 'welcome', answer: { reachable: true } });
      expect(bench.transport.sent[0]).toMatchObject({
        to: { host: 'joiner.test', port: 8080 },
        message: { type: 'PING', to: 'joiner' },
        timeoutMs: 1500,
      });
      expect(bench.member('joiner').state).toBe('alive');
      await bench.clock.run(0);
      expect(tellings()).toEqual(['a.test 0']);
    });

    it('skips the dial-back only if the same process has already answered at that address', async () => {
      const extension = { incarnation: 5, instance: 'i', protocol: PROTOCOL };
      await bench.verify(infoOf('joiner', { extension }));
      bench.transport.onSend = () => ({ kind: 'timeout' });
      const welcome = { kind: 'welcome', answer: { reachable: true } };
      expect(now(reach('joiner', { extension }))).toMatchObject(welcome);
      const others = [
        { extension: { incarnation: 6, instance: 'j', protocol: PROTOCOL } },
        { extension, httpPort: 8081 },
      ];
      for (const other of others) expect(await reach('joiner', other)).toMatchObject({ answer: { reachable: false } });
    });

    it.each(['refused', 'timeout', 'misdirected', 'reset'] as const)(
      'reports the joiner as unreachable and does not admit it if the dial-back result is %s',
      async (kind) => {
        await bench.verify(infoOf('a'));
        bench.transport.onSend = () => ({ kind });
        const admission = await reach('joiner');
        const ids = admission.kind === 'welcome' && admission.answer.peers.map(({ id }) => id);
        expect([admission, ids]).toMatchObject([{ answer: { reachable: false } }, ['a', 'self']]);
        expect(bench.cluster.members.get('joiner')).toBeUndefined();
        await bench.clock.run(20_000);
        expect(tellings()).toEqual([]);
      },
    );

    it("does not dial back a joiner with this node's id", () => {
      expect(now(reach('self'))).toEqual({ kind: 'id-taken' });
      expect(bench.transport.sent).toEqual([]);
    });

    it("still rejects a joiner that claims this node's address", async () => {
      const instance = 'a'.repeat(16);
      const reply = { type: 'PONG', from: 'joiner', to: SELF.id, timestampS: 0, messageId: `${instance}-1-1` } as const;
      bench.transport.onSend = () => ({ kind: 'ok', reply });
      const extension = { incarnation: 1, instance, protocol: PROTOCOL };
      expect(await reach('joiner', { address: 'self.test', extension })).toEqual({ kind: 'refused' });
    });

    it('returns busy if too many dial-backs are running, and accepts a later retry', async () => {
      bench.transport.onSend = (_to, _message, timeoutMs) =>
        bench.clock.sleep(timeoutMs).then((): SendOutcome => ({ kind: 'timeout' }));
      const looking = Array.from({ length: MAX_DIAL_BACKS }, (_, i) => reach(`joiner-${i}`));
      expect(now(reach('late'))).toEqual({ kind: 'busy' });
      expect(bench.metrics.value('repram_joiners_put_off_total')).toBe(1);
      expect(bench.cluster.members.get('late')).toBeUndefined();
      await bench.clock.run(1500);
      await Promise.all(looking);
      bench.transport.onSend = () => ({ kind: 'ok' });
      expect(await reach('late')).toMatchObject({ answer: { reachable: true } });
    });
  });
});
