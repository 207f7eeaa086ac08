import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { FORGOTTEN_AFTER_MS } from '../../../../src/gossip/peers/stalls.js';
import type { ReplicaOutcome, SendOutcome } from '../../../../src/ports/transport.js';
import { GIVE_UP_MS } from '../../../../src/replication/repair/catch-up.js';
import { answerOf, ClusterBench, infoOf } from '../../../support/cluster-bench.js';
import { plainWrite } from '../../../support/plain-write.js';
import { Replica } from '../../../support/replica.js';
import { putsIn } from '../../../support/write-peers.js';

let bench: ClusterBench;
let theirs: Replica;
/** What happens to repair requests and to writes of more than a few bytes. `undefined` lets them pass. */
let fate: Exclude<SendOutcome, { kind: 'ok' }> | undefined;

beforeEach(() => {
  bench = new ClusterBench();
  theirs = new Replica(bench.clock);
  fate = undefined;
  const { transport, clock } = bench;
  transport.onSend = (to, message) => {
    const isLarge = putsIn(message).some(({ data }) => data.byteLength > 1300);
    return (isLarge ? fate : undefined) ?? answerOf(to, message);
  };
  transport.onAsk = (to, request): ReplicaOutcome => {
    const origin = {
      from: to.host.replace('.test', ''),
      instance: 'i',
      sentMs: clock.nowMs(),
      clusterMs: clock.nowMs(),
    };
    return fate ?? { kind: 'ok', answer: { ...theirs.answer(request), ...origin } };
  };
});

afterEach(() => bench.cluster.life.stop());

const stalled = (): readonly string[] => bench.cluster.repair.stalls.peers;
const warnings = () => bench.log.lines.filter(({ level, message }) => level === 'warn' && message.includes('MTU'));

/** Lets time pass while `a` answers a probe every second. With `bytes`, also writes a value of that size each time. */
async function run(seconds: number, bytes?: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    bench.cluster.members.answered('a');
    if (bytes !== undefined) void plainWrite(bench.cluster.calls, 'k', new Uint8Array(bytes), 600);
    await bench.clock.run(1000);
  }
}

describe('a member that answers probes', () => {
  beforeEach(() => bench.verify(infoOf('a', { incarnation: 1 })));

  it('is reported once if repair keeps timing out, until a session completes', async () => {
    fate = { kind: 'timeout' };
    bench.cluster.repair.start();
    await run(10);
    expect(stalled()).toEqual([]);
    await run(50, 1);
    expect(bench.cluster.repair.stalls.report).toMatch(/^transfers to or from a keep timing out.*MTU/);
    expect([warnings().length, bench.metrics.value('repram_peers_stalled')]).toEqual([1, 1]);
    fate = undefined;
    await run(15);
    expect([bench.cluster.repair.stalls.report, bench.metrics.value('repram_peers_stalled')]).toEqual([undefined, 0]);
  });

  it('is reported if large writes keep timing out, until an equally large write passes', async () => {
    fate = { kind: 'timeout' };
    await run(20, 4000);
    await run(5, 1200);
    expect(stalled()).toEqual(['a']);
    fate = undefined;
    await run(1, 4000);
    expect(stalled()).toEqual([]);
  });

  it('is reported if it keeps rejecting uploads whose body never arrives', async () => {
    fate = { kind: 'rejected', status: 408 };
    await run(20, 4000);
    expect(stalled()).toEqual(['a']);
  });

  it.each([
    ['the load if most probes are slow', [400, 400, 1], 'CPU', 0],
    ['the MTU if only the odd probe is slow', [400, 1, 1, 1, 1], 'MTU', 1],
  ])('is reported with advice on %s', async (_, delays, advice, mtuWarnings) => {
    const { stalls } = bench.cluster.repair;
    fate = { kind: 'timeout' };
    await run(2, 4000);
    for (const ms of delays) stalls.probed('a', ms, 500);
    await run(20, 4000);
    expect(stalls.report?.match(/CPU|MTU/g)).toEqual([advice]);
    expect(warnings()).toHaveLength(mtuWarnings);
  });

  it('is no longer reported if nothing has failed for a while', async () => {
    fate = { kind: 'timeout' };
    await run(20, 4000);
    await run(FORGOTTEN_AFTER_MS / 1000 + 5);
    expect([warnings().length, stalled()]).toEqual([1, []]);
  });

  it.each([
    ['full', { kind: 'rejected', status: 507 }],
    ['busy', { kind: 'busy', retryAfterMs: 1000 }],
  ] as const)('is not reported if it is %s', async (_, outcome) => {
    fate = outcome;
    bench.cluster.repair.start();
    await run(60, 4000);
    expect(warnings()).toEqual([]);
  });
});

it('a member that answers nothing is not reported', async () => {
  await bench.verify(infoOf('a', { incarnation: 1 }));
  fate = { kind: 'timeout' };
  bench.cluster.repair.start();
  await bench.clock.run(60_000);
  expect(warnings()).toEqual([]);
});

it('catch-up does not give up on a member while its values are arriving', async () => {
  await bench.verify(infoOf('a', { incarnation: 1 }));
  await bench.verify(infoOf('slow', { incarnation: 1 }));
  const slow = new Replica(bench.clock);
  slow.put('large');
  const { transport, clock } = bench;
  const { onAsk } = transport;
  transport.onAsk = async (to, request) => {
    if (to.host !== 'slow.test') return onAsk(to, request);
    if (request.op === 'pull') await clock.sleep(3 * GIVE_UP_MS);
    const origin = { from: 'slow', instance: 'i', sentMs: clock.nowMs(), clusterMs: clock.nowMs() };
    return { kind: 'ok', answer: { ...slow.answer(request), ...origin } };
  };
  const first = transport.onAsk;
  // Make the fast member finish first, because catch-up never gives up before one session has completed.
  transport.onAsk = (to, request) =>
    to.host === 'slow.test' && theirs.asked.length === 0 ? { kind: 'refused' } : first(to, request);
  bench.cluster.repair.start();
  await run((2 * GIVE_UP_MS) / 1000);
  expect(bench.cluster.state.now.hasCaughtUp).toBe(false);
  await run((2 * GIVE_UP_MS) / 1000);
  expect([bench.cluster.state.now.hasCaughtUp, warnings()]).toEqual([true, []]);
});
