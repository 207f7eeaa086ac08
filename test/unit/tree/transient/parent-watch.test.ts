import { beforeEach, describe, expect, it } from 'vitest';
import { PING_PERIOD_MS, SILENCE_MS } from '../../../../src/tree/ports.js';
import { HANDOVER_MS } from '../../../../src/tree/transient/attachment.js';
import { Replica } from '../../../support/replica.js';
import { candidate, type FakeSubstrate, TransientBench } from '../../../support/transient-bench.js';

let bench: TransientBench;
let a: FakeSubstrate;
let b: FakeSubstrate;

beforeEach(async () => {
  bench = new TransientBench(['a']);
  a = bench.at('a', { members: [candidate('b')] });
  b = bench.at('b', { members: [candidate('a')] });
  await bench.start();
  await bench.clock.run(60_000);
});

const job = () => bench.transient.job({ op: 'job', call: { kind: 'increment' } });
const jobsAt = ({ questions }: FakeSubstrate) => questions.filter(({ op }) => op === 'job').length;

it('an attached node sends only heartbeats once its waiters have gone', async () => {
  bench.transient.watchParent()();
  await bench.clock.run(1000);
  const { pings } = a.link;
  await bench.clock.run(10 * PING_PERIOD_MS);
  expect(a.link.pings - pings).toBe(10);
});

describe('an attached node whose parent goes quiet', () => {
  beforeEach(() => {
    a.link.answersPings = false;
  });

  it('leaves it to the heartbeat if it is idle', async () => {
    await bench.clock.run(SILENCE_MS / 2);
    expect([bench.state, b.links]).toEqual(['attached', []]);
  });

  it.each([
    ['a waiter', () => bench.transient.watchParent()],
    ['a write', () => bench.write()],
    ['a large write that came too late', () => bench.write('k', { bytes: 1_000_000 })],
    ['a call on a counter', job],
  ])('moves within a second for %s', async (_, use) => {
    void use();
    await bench.clock.run(1000);
    expect([bench.parentId, a.link.isTerminated]).toEqual(['b', true]);
    expect(bench.transient.status.reattachments.last?.cause).toBe('silent');
  });

  it('repeats an open read, but not a change', async () => {
    b.replica = new Replica(bench.clock);
    b.replica.put('k');
    const calls = Promise.all([bench.transient.read('k'), job()]);
    await bench.clock.run(1000);
    expect(await calls).toMatchObject([{ kind: 'found' }, 'unknown']);
    expect(jobsAt(b)).toBe(0);
  });

  it('holds a new call for the next parent', async () => {
    b.onHello = 'silent';
    bench.transient.watchParent();
    await bench.clock.run(1000);
    void job();
    b.say(b.welcome());
    await bench.clock.run(1);
    expect([jobsAt(a), jobsAt(b)]).toEqual([0, 1]);
  });

  it('sends a held call to the old parent if the search drags on', async () => {
    b.reach = 'silent';
    bench.transient.watchParent();
    await bench.clock.run(1000);
    void job();
    await bench.clock.run(HANDOVER_MS);
    expect(jobsAt(a)).toBe(1);
  });

  it.each([
    ['a pong', () => a.link.deliverPong()],
    ['part of a frame', () => a.link.deliverBytes(100)],
  ])('stays if %s arrives before the welcome', async (_, respond) => {
    b.onHello = 'silent';
    bench.transient.watchParent();
    await bench.clock.run(1000);
    expect([bench.state, bench.isCutOff]).toEqual(['moving', false]);
    respond();
    b.say(b.welcome());
    await bench.clock.run(250);
    expect([bench.state, bench.parentId, b.openLinks]).toEqual(['attached', 'a', []]);
  });

  it.each([
    ['is an upstream node', { isOurs: false }],
    ['is in another enclave', { enclave: 'other' }],
    ['has no majority', { cutOffFrom: [] }],
  ])('moves to a node that %s only when the link is dead', async (_, parts) => {
    bench.at('b', parts);
    a.reach = 'refused';
    bench.transient.watchParent();
    await bench.clock.run(SILENCE_MS / 2);
    expect(bench.parentId).toBe('a');
    await bench.clock.run(SILENCE_MS);
    expect(bench.parentId).toBe('b');
  });

  it('keeps looking for a majority if a cut-off parent responds again', async () => {
    b.reach = 'refused';
    a.cutOffFrom = [candidate('b')];
    a.view(3);
    const stopWaiting = bench.transient.watchParent();
    await bench.clock.run(2000);
    stopWaiting();
    a.link.deliverPong();
    b.reach = 'open';
    await bench.clock.run(1000);
    expect(bench.transient.status.reattachments.last?.cause).toBe('minority');
  });

  it('stops moving while its line delivers in bursts, and starts again after a steady minute', async () => {
    bench.transient.watchParent();
    for (let ms = 0; ms < 120_000; ms += 100) {
      if (ms % 6000 === 0) for (const link of bench.openLinks) link.deliverBytes(65_536);
      for (const link of bench.openLinks) link.answersPings = false;
      await bench.clock.run(100);
    }
    expect(bench.transient.status.reattachments.counts.silent).toBe(4);
    for (let ms = 0; ms < 60_000; ms += 100) {
      a.link.deliverBytes(1);
      await bench.clock.run(100);
    }
    await bench.clock.run(1000);
    expect(bench.transient.status.reattachments.counts.silent).toBe(5);
  });
});
