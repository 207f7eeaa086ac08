import { expect, test } from 'vitest';
import type { Member } from '../../../src/gossip/peers/member.js';
import type { JoinOptions } from '../../../src/gossip/topology/joiner.js';
import { IsolationRecovery } from '../../../src/omega/isolation-recovery.js';
import { Seeds } from '../../../src/omega/seeds.js';
import { ReadableMetrics, RecordingLog, SeededRng } from '../../support/ports.js';
import { VirtualClock } from '../../support/virtual-clock.js';

/** A started node without peers, whose only seed doesn't answer. */
function isolatedNode() {
  const clock = new VirtualClock();
  const log = new RecordingLog();
  const places = [{ host: 'a.test', port: 8080 }];
  const peers: Member[] = [];
  const ticksMs: number[] = [];
  const events: string[] = [];
  const join = (_seeds: unknown, { signal }: JoinOptions = {}) => clock.sleep(5000, signal).then(() => false);
  const recovery = new IsolationRecovery(
    { clock, rng: new SeededRng(1), log, metrics: new ReadableMetrics() },
    30_000,
    { members: { live: () => peers }, joiner: { join }, formation: { hasSeeds: true, places, look: () => undefined } },
    new Seeds(places, []),
    () => void ticksMs.push(clock.monotonicMs()),
  );
  recovery.subscribe((event) => void events.push(event.kind === 'ended' ? event.outcome : event.kind));
  recovery.start();
  return { clock, log, peers, ticksMs, events, recovery };
}

test('recovery is single-flight: all callers share one cycle until the node has a peer', async () => {
  const { clock, peers, events, recovery } = isolatedNode();
  const cycle = recovery.check();
  await clock.run(90_000);
  expect(recovery.check()).toBe(cycle);
  peers.push({} as Member);
  await Promise.all([recovery.check(), cycle]);
  peers.pop();
  expect(recovery.check()).not.toBe(cycle);
  expect(events).toEqual(['started', 'recovered', 'started']);
});

test('the log tells lost peers from a first join', async () => {
  const { clock, log, peers, recovery } = isolatedNode();
  for (let cycles = 0; cycles < 2; cycles++) {
    void recovery.check();
    await Promise.all([recovery.runRound(), clock.run(6000)]);
    peers.push({} as Member);
    await recovery.check();
    peers.pop();
  }
  expect(log.lines.map(({ message }) => message).join()).toMatch(/^not admitted.*all peers have stopped/);
});

test('the ticker fires every 30 s, with or without peers', async () => {
  const { clock, peers, ticksMs } = isolatedNode();
  await clock.run(45_000);
  peers.push({} as Member);
  await clock.run(30_000);
  expect(ticksMs).toEqual([30_000, 60_000]);
});

test('stop ends the cycle, its requests and the ticker', async () => {
  const { clock, events, recovery } = isolatedNode();
  const pending = [recovery.check(), recovery.runRound()];
  recovery.stop();
  await Promise.all([...pending, recovery.check()]);
  expect([events, clock.pendingTimers]).toEqual([['started', 'stopped'], 0]);
});
