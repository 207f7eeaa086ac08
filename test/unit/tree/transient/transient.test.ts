import { beforeEach, describe, expect, it } from 'vitest';
import { ClusterClock } from '../../../../src/ports/cluster-clock.js';
import type { UplinkRead } from '../../../../src/ports/uplink.js';
import { type AnswerStatus, MAX_QUESTIONS } from '../../../../src/tree/frame.js';
import { CLOSE } from '../../../../src/tree/ports.js';
import { MAX_UNSENT_QUESTIONS } from '../../../../src/tree/transient/parent-requests.js';
import { decodeReplicaRequest, encodeReplicaAnswer } from '../../../../src/wire/replica-codec.js';
import type { ReplicaReply } from '../../../../src/wire/requests.js';
import { entry } from '../../../support/entries.js';
import { candidate, type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';
import { settle } from '../../../support/virtual-clock.js';

const UNREACHED = { kind: 'unreached', answered: 0, needed: 1 };

describe('Transient quorum reads', () => {
  let bench: TransientBench;
  let a: FakeSubstrate;

  beforeEach(async () => {
    bench = new TransientBench(['a']);
    a = bench.at('a');
    await bench.start();
  });

  const asked = () => a.got('ask').filter(({ kind }) => kind === 'read');

  /** Reads `k` and makes the parent send this answer. */
  async function read(status: AnswerStatus, reply: ReplicaReply<'read'> = { op: 'read' }): Promise<UplinkRead> {
    const reading = bench.transient.read('k');
    const id = asked().at(-1)?.id ?? -1;
    const body = encodeReplicaAnswer({
      ...reply,
      from: 'a',
      instance: 'x',
      sentMs: bench.clock.nowMs(),
      clusterMs: bench.clock.nowMs(),
    });
    a.say({ type: 'answer', id, status, body: status === 'ok' ? body : new Uint8Array(0) });
    return reading;
  }

  it('send a read request to the parent', async () => {
    void bench.transient.read('k');
    const [question] = asked();
    const request = question && decodeReplicaRequest(question.body, new ClusterClock(bench.clock));
    expect(request).toEqual({
      ok: true,
      request: {
        op: 'read',
        key: 'k',
        from: 'child',
        enclave: 'default',
        sentMs: bench.clock.nowMs(),
        clusterMs: bench.clock.nowMs(),
      },
    });
  });

  const VERSION = { ms: 1, logical: 2, origin: 'n' };
  const GONE = { kind: 'absent', version: VERSION };
  it.each<[string, AnswerStatus, () => ReplicaReply<'read'>, object]>([
    ['nothing', 'ok', () => ({ op: 'read' }), { kind: 'absent' }],
    ['a deletion', 'ok', () => ({ op: 'read', version: VERSION }), GONE],
    ['an expired value', 'ok', () => ({ op: 'read', entry: entry(0, { version: VERSION }) }), GONE],
    ['another key', 'ok', () => ({ op: 'read', entry: entry(bench.clock.nowMs(), { key: 'other' }) }), UNREACHED],
    ['too few replicas', 'unreached', () => ({ op: 'read' }), UNREACHED],
    ['an overload', 'overloaded', () => ({ op: 'read' }), { kind: 'overloaded' }],
    ['a refusal', 'refused', () => ({ op: 'read' }), UNREACHED],
  ])('handle an answer that reports %s', async (_name, status, reply, outcome) => {
    expect(await read(status, reply())).toEqual(outcome);
  });

  it('treat a malformed answer as no answer', async () => {
    const reading = bench.transient.read('k');
    a.say({ type: 'answer', id: asked()[0]?.id ?? -1, status: 'ok', body: Uint8Array.of(1, 2, 3) });
    expect(await reading).toEqual(UNREACHED);
  });

  it('time out after the write timeout', async () => {
    const outcomes: UplinkRead[] = [];
    void bench.transient.read('k').then((outcome) => outcomes.push(outcome));
    await bench.clock.run(4999);
    expect(outcomes).toEqual([]);
    await bench.clock.run(1);
    expect(outcomes).toEqual([UNREACHED]);
  });

  it('fail when the parent is lost and no other is found', async () => {
    a.reach = 'refused';
    const reading = bench.transient.read('k');
    a.link.end();
    expect(await reading).toEqual(UNREACHED);
  });

  it('still get their answer from the previous parent after a move', async () => {
    a.alternatives = [{ id: 'b', address: 'b.test', httpPort: 8080, enclave: 'default' }];
    bench.at('b');
    const reading = bench.transient.read('k');
    const id = asked()[0]?.id ?? -1;
    a.link.lingers = true;
    a.goodbye();
    await settle();
    expect(bench.parentId).toBe('b');
    const body = encodeReplicaAnswer({
      op: 'read',
      from: 'a',
      instance: 'x',
      sentMs: bench.clock.nowMs(),
      clusterMs: 1,
    });
    a.say({ type: 'answer', id, status: 'ok', body });
    expect(await reading).toEqual({ kind: 'absent' });
  });

  it('fail immediately while detached', async () => {
    a.reach = 'refused';
    a.link.end();
    expect(await bench.transient.read('k')).toEqual(UNREACHED);
  });

  it.each<[string, Partial<FakeSubstrate>]>([
    ['is an upstream node', { isOurs: false }],
    ['is in another enclave', { enclave: 'other' }],
  ])('are not sent to a parent that %s', async (_name, parts) => {
    bench = new TransientBench(['a']);
    a = bench.at('a', parts);
    await bench.start();
    expect(await bench.transient.read('k')).toEqual(UNREACHED);
    expect(a.got('ask')).toEqual([]);
  });

  it("stay within the parent's limit on concurrent requests", async () => {
    const outcomes: UplinkRead[] = [];
    for (let i = 0; i <= MAX_QUESTIONS + MAX_UNSENT_QUESTIONS; i++)
      void bench.transient.read(`k${i}`).then((read) => outcomes.push(read));
    await settle();
    expect(outcomes.filter(({ kind }) => kind === 'overloaded').length).toBeGreaterThan(0);
    expect(a.got('ask')).toHaveLength(MAX_QUESTIONS);
    expect(bench.metrics.value('repram_tree_questions_refused_total')).toBe(outcomes.length);
  });
});

describe('Transient.stop', () => {
  const attached = async (): Promise<{ bench: TransientBench; a: FakeSubstrate }> => {
    const bench = new TransientBench(['a']);
    const a = bench.at('a', { replicas: 3, alternatives: [candidate('b')] });
    bench.at('b', { reach: 'refused' });
    await bench.start();
    return { bench, a };
  };

  it('says goodbye to the parent and resolves when the socket has closed', async () => {
    const { bench, a } = await attached();
    a.link.lingers = true;
    let hasStopped = false;
    void bench.transient.stop().then(() => {
      hasStopped = true;
    });
    await settle();
    expect([bench.state, hasStopped, a.link.closing]).toEqual(['stopped', false, CLOSE.normal]);
    expect(a.got('goodbye')).toHaveLength(1);
    a.link.deliver('?');
    await settle();
    expect(hasStopped).toBe(false);
    a.link.end(1000);
    await settle();
    expect(hasStopped).toBe(true);
    expect(bench.changes.at(-1)).toMatchObject({ kind: 'detached', cause: 'stopped' });
  });

  it('flushes unsent writes before the goodbye, and resolves waiting writes', async () => {
    const { bench, a } = await attached();
    a.link.bytesQueued = 100 * 1024 * 1024;
    const written = bench.write();
    expect(a.got('put')).toEqual([]);
    await bench.transient.stop();
    expect(written.outcome).toBe('pending');
    expect(a.got('put')).toHaveLength(1);
  });

  it('reports how many writes are lost if there is no parent', async () => {
    const bench = new TransientBench(['a']);
    const a = bench.at('a', { isOurs: false, members: [candidate('elsewhere')] });
    await bench.start();
    bench.write('held');
    a.ack('w1', 'elsewhere');
    a.reach = 'refused';
    a.link.end();
    bench.write('expired', { ttlSeconds: 1 });
    await bench.clock.run(1000);
    bench.write();
    bench.write();
    await bench.transient.stop();
    expect(bench.transient.leftBehind).toBe(2);
  });

  it.each<[string, (bench: TransientBench) => void | Promise<void>]>([
    ['detached', (bench) => bench.clock.run(30_000)],
    ['dialling', (bench) => void bench.at('a', { reach: 'silent' })],
    ['greeting', (bench) => void bench.at('a', { onHello: 'silent' })],
    ['attached', (bench) => void bench.at('a', { replicas: 3 })],
  ])('leaves no timer or socket behind in state %s', async (state, prepare) => {
    const bench = new TransientBench(['a']);
    if (state !== 'detached') await prepare(bench);
    await bench.start();
    if (state === 'detached') await prepare(bench);
    expect(bench.state).toBe(state);
    bench.write();
    await stopsClean(bench);
  });

  it.each<[string, Partial<FakeSubstrate>, number]>([
    ['pausing', { reach: 'refused' }, 30_000],
    ['dialling', { reach: 'silent' }, 100],
    ['greeting', { onHello: 'silent' }, 100],
  ])('leaves no timer or socket behind while moving and %s', async (_name, parts, ms) => {
    const { bench, a } = await attached();
    bench.at('b', { reach: 'open', ...parts });
    a.goodbye();
    await bench.clock.run(ms);
    expect(bench.state).toBe('moving');
    bench.write();
    await stopsClean(bench);
    expect(a.got('goodbye')).toHaveLength(1);
  });

  it('can be called twice, and before start', async () => {
    const { bench } = await attached();
    await Promise.all([bench.transient.stop(), bench.transient.stop()]);
    await bench.transient.stop();
    const unused = new TransientBench(['a']);
    await unused.transient.stop();
    expect([bench.clock.pendingTimers, unused.clock.pendingTimers]).toEqual([0, 0]);
  });

  async function stopsClean(bench: TransientBench): Promise<void> {
    const { length } = bench.dialer.dials;
    await bench.transient.stop();
    await settle();
    expect([bench.state, bench.clock.pendingTimers, bench.openLinks.length]).toEqual(['stopped', 0, 0]);
    await bench.clock.run(120_000);
    expect(bench.dialer.dials).toHaveLength(length);
  }
});
