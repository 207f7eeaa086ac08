import { beforeEach, describe, expect, it } from 'vitest';
import { RAISED } from '../../../../src/basics/version.js';
import { FRAMES_PER_SECOND, framesIn, MAX_QUESTIONS, type ReadResult } from '../../../../src/tree/frame.js';
import { RATE_SHARE } from '../../../../src/tree/transient/parent.js';
import { PREVIOUS_PROTOCOL } from '../../../../src/wire/protocol.js';
import { NO_PURGES } from '../../../../src/wire/purge-stamp.js';
import { entry } from '../../../support/entries.js';
import { candidate, type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';
import { settle } from '../../../support/virtual-clock.js';

const UNREACHED = { kind: 'unreached', answered: 0, needed: 1 };
const VERSION = { ms: 1, logical: 2, origin: 'n' };

describe('reads through a parent that takes batches', () => {
  let bench: TransientBench;
  let a: FakeSubstrate;

  beforeEach(async () => {
    bench = new TransientBench(['a']);
    a = bench.at('a', { codec: 'cbor' });
    await bench.start();
  });

  const sent = (parent = a) => parent.got('reads').flatMap(({ reads }) => reads);
  const endTurn = () => bench.clock.run(0);
  const readAll = (count: number) =>
    Promise.all(Array.from({ length: count }, async (_, i) => (await bench.transient.read(`k${i}`)).kind));
  const times = () => ({ ttlSeconds: 60, expiresAtMs: bench.clock.nowMs() + 60_000 });

  function respond(results: readonly ReadResult[], parent = a, aheadMs = 0): void {
    const nowMs = bench.clock.nowMs();
    parent.say({ type: 'results', sentMs: nowMs + aheadMs, clusterMs: nowMs, purges: NO_PURGES, results });
  }

  async function read(result: Omit<ReadResult, 'id'>, aheadMs = 0) {
    const reading = bench.transient.read('k');
    await endTurn();
    respond([{ id: sent()[0].id, ...result }], a, aheadMs);
    return reading;
  }

  it('share one frame for each turn, and end separately', async () => {
    const [slow, quick] = ['slow', 'quick'].map((key) => bench.transient.read(key));
    await endTurn();
    void bench.transient.read('later');
    await endTurn();
    expect(a.got('reads').map(({ reads }) => reads.map(({ key }) => key))).toEqual([['slow', 'quick'], ['later']]);
    respond([{ id: sent()[1].id, status: 'ok' }]);
    expect(await quick).toEqual({ kind: 'absent' });
    await bench.clock.run(5000);
    expect(await slow).toEqual(UNREACHED);
  });

  it.each<[string, () => Omit<ReadResult, 'id'>, object]>([
    ['a deletion', () => ({ status: 'ok', version: VERSION }), { kind: 'absent', version: VERSION }],
    [
      'an expired value',
      () => ({ status: 'ok', version: VERSION, value: { ttlSeconds: 1, expiresAtMs: 1000, bytes: Uint8Array.of(1) } }),
      { kind: 'absent', version: VERSION },
    ],
    ['no bytes for a missing copy', () => ({ status: 'ok', version: VERSION, value: times() }), UNREACHED],
    ['too few replicas', () => ({ status: 'unreached' }), UNREACHED],
    ['an overload', () => ({ status: 'overloaded' }), { kind: 'overloaded' }],
    ['a refusal', () => ({ status: 'refused' }), UNREACHED],
  ])('handle a result with %s', async (_name, result, outcome) => {
    expect(await read(result())).toEqual(outcome);
  });

  it('convert the times of a value', async () => {
    const bytes = Uint8Array.of(7);
    const createdMs = bench.clock.nowMs();
    const value = { ttlSeconds: 60, expiresAtMs: createdMs + 65_000, keptUntilMs: createdMs + 95_000, bytes };
    expect(await read({ status: 'ok', version: VERSION, value }, 5000)).toEqual({
      kind: 'found',
      entry: { key: 'k', bytes, version: VERSION, createdMs, ...times(), keptUntilMs: createdMs + 90_000 },
    });
  });

  it("use the bytes of a confirmed copy, even if it is gone by then, and the parent's times", async () => {
    const own = entry(bench.clock.nowMs(), { key: 'k', bytes: Uint8Array.of(1, 2), ttlSeconds: 10 });
    bench.replica.store.put(own);
    const reading = read({ status: 'ok', version: own.version, value: times() });
    bench.replica.store.evict('k');
    expect(await reading).toEqual({ kind: 'found', entry: { ...own, ...times() } });
    expect(sent()[0].held).toEqual(own.version);
  });

  it('never take the bytes of a copy for another version', async () => {
    bench.replica.store.put(entry(bench.clock.nowMs(), { key: 'k' }));
    expect(await read({ status: 'ok', version: VERSION, value: times() })).toEqual(UNREACHED);
  });

  it('name no version that two writes could share', async () => {
    bench.replica.store.put(entry(bench.clock.nowMs(), { key: 'k', version: { ...VERSION, logical: RAISED } }));
    await read({ status: 'ok' });
    expect(sent()[0].held).toBeUndefined();
  });

  it("count one by one towards the parent's limit, and wait for at most a second", async () => {
    const outcomes = readAll(100);
    await endTurn();
    const first = sent();
    expect(first.length + a.got('ask').length).toBe(MAX_QUESTIONS);
    await bench.clock.run(1000);
    respond(first.map(({ id }) => ({ id, status: 'ok' })));
    expect(await outcomes).toEqual([...first.map(() => 'absent'), ...Array(100 - first.length).fill('overloaded')]);
  });

  it("stay below the parent's frame rate", async () => {
    let frames = 0;
    // Repair has a request open.
    const count = MAX_QUESTIONS - 1;
    for (let round = 0; round < 550; round++) {
      a.link.sent.length = 0;
      void readAll(count);
      await endTurn();
      for (const frame of a.got('reads')) frames += framesIn(frame);
      respond(sent().map(({ id }) => ({ id, status: 'ok' })));
    }
    // No time has passed, so the child has used only its burst of a quarter second.
    expect(frames).toBeCloseTo((RATE_SHARE * FRAMES_PER_SECOND) / 4, -1);
  });

  it.each([
    ['sent', true],
    ['not sent yet', false],
  ])('are repeated on the next parent if they were %s', async (_name, isSent) => {
    const b = bench.at('b', { codec: 'cbor' });
    a.view(3, [candidate('b')]);
    const outcomes = readAll(3);
    if (isSent) await endTurn();
    a.reach = 'refused';
    a.link.end();
    await settle();
    await bench.clock.run(500);
    respond(
      sent(b).map(({ id }) => ({ id, status: 'ok' })),
      b,
    );
    expect([await outcomes, sent().length]).toEqual([Array(3).fill('absent'), isSent ? 3 : 0]);
  });

  it('go together to a parent of the previous release too', async () => {
    bench = new TransientBench(['a']);
    a = bench.at('a', { codec: 'cbor', protocol: PREVIOUS_PROTOCOL });
    await bench.start();
    void readAll(2);
    await endTurn();
    expect([sent().length, a.got('ask').filter(({ kind }) => kind === 'read')]).toEqual([2, []]);
  });
});
