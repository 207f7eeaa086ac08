import { beforeEach, describe, expect, it } from 'vitest';
import { FRAMES_PER_SECOND, MAX_QUESTIONS } from '../../../../src/tree/frame.js';
import { encodeReplicaAnswer } from '../../../../src/wire/replica-codec.js';
import { candidate, type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';
import { settle } from '../../../support/virtual-clock.js';

describe("requests beyond the parent's limits", () => {
  let bench: TransientBench;
  let a: FakeSubstrate;
  let answered: number;

  beforeEach(async () => {
    bench = new TransientBench(['a']);
    a = bench.at('a');
    answered = 0;
    await bench.start();
  });

  const asked = () => a.got('ask').filter(({ kind }) => kind === 'read');
  const read = (count: number) =>
    Promise.all(Array.from({ length: count }, async (_, i) => (await bench.transient.read(`k${i}`)).kind));

  /** Answers until the transient sends no more requests. No time passes. */
  async function answerAll() {
    const nowMs = bench.clock.nowMs();
    const body = encodeReplicaAnswer({ op: 'read', from: 'a', instance: 'x', sentMs: nowMs, clusterMs: nowMs });
    for (let open = asked().slice(answered); open.length > 0; open = asked().slice(answered)) {
      expect(open.length).toBeLessThanOrEqual(MAX_QUESTIONS);
      answered += open.length;
      for (const { id } of open) a.say({ type: 'answer', id, status: 'ok', body });
      await settle();
    }
  }

  it('wait for earlier ones, and keep their order', async () => {
    const outcomes = read(200);
    await answerAll();
    expect(await outcomes).toEqual(Array(200).fill('absent'));
    const ids = asked().map(({ id }) => id);
    expect(ids).toEqual(ids.toSorted((x, y) => x - y));
  });

  it("stay below the parent's frame rate", async () => {
    const outcomes = [];
    for (let burst = 0; burst < 3; burst++) {
      outcomes.push(read(900));
      await answerAll();
    }
    expect(answered).toBeLessThan(FRAMES_PER_SECOND / 4);
    await bench.clock.run(100);
    await answerAll();
    expect((await Promise.all(outcomes)).flat()).toEqual(Array(2700).fill('absent'));
  });

  it('are never sent after their timeout', async () => {
    const outcomes = read(100);
    const sent = asked().length;
    await bench.clock.run(20_000);
    expect(await outcomes).toEqual([...Array(sent).fill('unreached'), ...Array(100 - sent).fill('overloaded')]);
    expect(asked()).toHaveLength(sent);
  });

  it('are known to have changed nothing if the previous parent answers after a move', async () => {
    const increment = () => bench.transient.job({ op: 'job', call: { kind: 'increment' } });
    const outcomes = Promise.all(Array.from({ length: 100 }, increment));
    const sent = asked();
    bench.at('b');
    a.alternatives = [candidate('b')];
    a.link.lingers = true;
    a.goodbye();
    await settle();
    expect(bench.parentId).toBe('b');
    for (const { id } of sent) a.say({ type: 'answer', id, status: 'refused', body: new Uint8Array() });
    a.link.end();
    expect(await outcomes).toEqual([...sent.map(() => 'unsupported'), ...Array(100 - sent.length).fill('overloaded')]);
  });

  it('are known to have changed nothing if the link ends', async () => {
    const increment = () => bench.transient.job({ op: 'job', call: { kind: 'increment' } });
    const outcomes = Promise.all(Array.from({ length: 100 }, increment));
    const sent = asked().length;
    a.reach = 'refused';
    a.link.end();
    expect(await outcomes).toEqual([...Array(sent).fill('unknown'), ...Array(100 - sent).fill('overloaded')]);
  });
});
