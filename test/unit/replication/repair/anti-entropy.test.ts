import { beforeEach, describe, expect, it } from 'vitest';
import type { ReplicaOutcome } from '../../../../src/ports/transport.js';
import { HURRY_MS, LEFT_ALONE_MS, QUIET_PERIOD_MS } from '../../../../src/replication/repair/anti-entropy.js';
import { GIVE_UP_MS } from '../../../../src/replication/repair/catch-up.js';
import { MET_MS } from '../../../../src/replication/repair/repair.js';
import { answerOf, ClusterBench, infoOf } from '../../../support/cluster-bench.js';
import { entry } from '../../../support/entries.js';
import { FakeSeeds } from '../../../support/formation.js';
import { Replica } from '../../../support/replica.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

let bench: ClusterBench;
/** The other members' stores, by host. */
let replicas: Map<string, Replica>;
/** Hosts whose replica requests time out. */
let deaf: Set<string>;

function open(options: ConstructorParameters<typeof ClusterBench>[0] = {}): void {
  bench = new ClusterBench(options);
  replicas = new Map();
  deaf = new Set();
  const { transport, clock } = bench;
  transport.onSend = answerOf;
  transport.onAsk = (to, request): ReplicaOutcome => {
    const asked = replicas.get(to.host);
    if (asked === undefined || deaf.has(to.host)) return { kind: 'timeout' };
    const origin = {
      from: to.host.replace('.test', ''),
      instance: 'i',
      sentMs: clock.nowMs(),
      clusterMs: clock.nowMs(),
    };
    return { kind: 'ok', answer: { ...asked.answer(request), ...origin } };
  };
}

beforeEach(() => open());

/** Adds members that have been running for a long time. */
async function join(...ids: readonly string[]): Promise<void> {
  for (const id of ids) await joinStarted(id, 1);
}

async function joinStarted(id: string, incarnation: number): Promise<void> {
  replicas.set(`${id}.test`, new Replica(bench.clock));
  await bench.verify(infoOf(id, { incarnation }));
}

const replica = (id: string): Replica => replicas.get(`${id}.test`) ?? new Replica(bench.clock);
/** The partner ids of the sessions started so far. */
const begun = (): readonly string[] =>
  bench.transport.questions.flatMap(({ to, request }) => (request.op === 'digest' ? to.host.replace('.test', '') : []));
const status = () => bench.cluster.repair.status;
function catchUp() {
  const {
    state,
    repair: { catchUpWait },
  } = bench.cluster;
  if (catchUpWait) return { kind: 'comparing', ...catchUpWait };
  return { kind: state.now.hasCaughtUp ? 'over' : 'looking' };
}

/** Starts repair and waits until sessions are back to the quiet interval. */
async function settle(): Promise<void> {
  bench.cluster.repair.start();
  await bench.clock.run(HURRY_MS + LEFT_ALONE_MS + QUIET_PERIOD_MS);
  bench.transport.questions.length = 0;
}

describe('a joining node', () => {
  it("starts a session immediately and copies the other nodes' data", async () => {
    await join('a');
    for (let i = 0; i < 1000; i++) replica('a').put(`k/${i}`);
    bench.cluster.repair.start();
    expect(status()).toEqual({ kind: 'catching-up', branchesLeft: 256 });
    await bench.clock.run(2000);
    expect(bench.store.keys({}).keys).toHaveLength(1000);
    expect(status()).toMatchObject({ kind: 'equal', memberId: 'a' });
  });

  it('tries another member if the first does not answer', async () => {
    await join('a', 'b', 'c');
    for (const id of ['a', 'b', 'c']) replica(id).put('k');
    deaf.add('a.test').add('b.test');
    bench.cluster.repair.start();
    await bench.clock.run(5000);
    expect(bench.store.get('k')).toBeDefined();
  });

  it('reports how many branches are left', async () => {
    open({ repairBandwidth: 100_000, isRepairBandwidthSet: true });
    await join('a');
    for (let i = 0; i < 1000; i++) replica('a').put(`k/${i}`, { text: 'x'.repeat(1000) });
    bench.cluster.repair.start();
    await bench.clock.run(6000);
    const now = status();
    expect(now.kind).toBe('catching-up');
    if (now.kind === 'catching-up') expect(now.branchesLeft).toBeLessThan(256);
  });

  it('finishes catch-up without peers once it stops looking for its cluster', async () => {
    open({ start: { seeds: new FakeSeeds('a') } });
    bench.cluster.repair.start();
    await bench.clock.run(LEFT_ALONE_MS);
    expect(catchUp().kind).toBe('looking');
    bench.cluster.formation.begin();
    await bench.clock.run(0);
    expect(catchUp().kind).toBe('over');
  });

  it('has not caught up until it has synced with every member', async () => {
    await join('a', 'b', 'c');
    for (const id of ['a', 'b', 'c']) replica(id).put(`only/${id}`, { agoMs: 0 });
    deaf.add('c.test');
    bench.cluster.repair.start();
    await bench.clock.run(2000);
    expect(catchUp()).toMatchObject({ kind: 'comparing', members: 1 });
    deaf.clear();
    await bench.clock.run(2000);
    expect([catchUp().kind, bench.store.keys({}).keys]).toEqual(['over', ['only/a', 'only/b', 'only/c']]);
  });

  it('syncs with the same members again after it was attached', async () => {
    await join('a');
    await settle();
    replica('a').put('missed');
    for (const event of ['undialable', 'dialable', 'arrived']) bench.cluster.state.apply({ kind: 'formation', event });
    bench.cluster.repair.rejoined();
    expect(catchUp().kind).toBe('comparing');
    await bench.clock.run(1000);
    expect([catchUp().kind, bench.store.keys({}).keys]).toEqual(['over', ['missed']]);
  });

  it('stops waiting for an unresponsive member if it has synced with another', async () => {
    await join('a', 'b');
    deaf.add('a.test');
    bench.cluster.repair.start();
    await bench.clock.run(GIVE_UP_MS - 1000);
    expect(catchUp().kind).toBe('comparing');
    await bench.clock.run(2000);
    expect(catchUp().kind).toBe('over');
  });

  it('keeps waiting if no member answers', async () => {
    await join('a');
    deaf.add('a.test');
    bench.cluster.repair.start();
    await bench.clock.run(10 * GIVE_UP_MS);
    expect(catchUp()).toEqual({ kind: 'comparing', members: 1 });
  });

  it('that started alone catches up with the first node it meets, if that node was already in a cluster', async () => {
    bench.cluster.repair.start();
    expect(catchUp().kind).toBe('over');
    deaf.add('a.test');
    await join('a');
    expect(catchUp().kind).toBe('comparing');
    deaf.clear();
    await bench.clock.run(2000);
    expect(catchUp().kind).toBe('over');
    deaf.add('b.test');
    await join('b');
    expect(catchUp().kind).toBe('over');
  });

  it('stays ready when other nodes join it', async () => {
    bench.cluster.repair.start();
    expect(catchUp().kind).toBe('over');
    deaf.add('a.test').add('b.test');
    await bench.verify(infoOf('a', { extension: { incarnation: 1, instance: 'a1', seeking: true } }));
    await join('b');
    expect(catchUp().kind).toBe('over');
  });

  it('does not wait for upstream nodes, which have no anti-entropy', async () => {
    await bench.verify(infoOf('old'));
    bench.cluster.repair.start();
    expect(catchUp().kind).toBe('over');
  });
});

describe('a running node', () => {
  it('sends one digest request about every ten seconds while all replicas are equal', async () => {
    await join('a', 'b', 'c');
    await settle();
    await bench.clock.run(100_000);
    expect(begun().length).toBeGreaterThanOrEqual(8);
    expect(begun().length).toBeLessThanOrEqual(13);
    expect(bench.transport.questions).toHaveLength(begun().length);
    expect(new Set(begun()).size).toBe(3);
  });

  it('runs a session every second for a while after a sign of missed writes', async () => {
    await join('a', 'b', 'c');
    await settle();
    bench.cluster.members.probeFailed('a', true);
    await bench.clock.run(HURRY_MS);
    expect(begun().length).toBeGreaterThan(10);
    expect(begun().length).toBeLessThan(20);
  });

  it('returns to the quiet interval if sessions cannot repair a difference', async () => {
    await join('a');
    const ahead = new Replica(new VirtualClock(bench.clock.nowMs() + 3_600_000));
    ahead.put('k');
    replicas.set('a.test', ahead);
    bench.store.put(entry(bench.clock.nowMs() - 5000, { key: 'k' }));
    await settle();
    await bench.clock.run(60_000);
    bench.transport.questions.length = 0;
    await bench.clock.run(60_000);
    expect(begun().length).toBeGreaterThan(3);
    expect(begun().length).toBeLessThan(9);
  });

  it('repeats a session with the same member immediately until both are equal', async () => {
    await join('a', 'b', 'c');
    await settle();
    for (const id of ['a', 'b', 'c']) replica(id).put('k');
    for (let ms = 0; ms < 13_000 && bench.store.get('k') === undefined; ms += 10) await bench.clock.run(10);
    const first = begun();
    expect([bench.store.get('k')?.key, first.length]).toEqual(['k', 1]);
    await bench.clock.run(100);
    expect(begun()).toEqual([...first, ...first]);
  });

  it('switches to another member if the first is removed during a session', async () => {
    await join('a', 'b');
    await settle();
    replica('a').put('only/a');
    replica('b').put('only/b');
    const { onAsk } = bench.transport;
    bench.transport.onAsk = (to, request, timeoutMs) => {
      if (request.op === 'pull' || request.op === 'fetch') bench.cluster.roster.remove(to.host.replace('.test', ''));
      return onAsk(to, request, timeoutMs);
    };
    await bench.clock.run(QUIET_PERIOD_MS + 1000);
    expect(begun()[1]).not.toBe(begun()[0]);
  });

  it('still syncs with other members while one member keeps missing writes', async () => {
    await join('a', 'b', 'c');
    await settle();
    for (let i = 0; i < 20_000; i++) {
      bench.cluster.repair.missed(bench.member('a'), 'k');
      await bench.clock.run(1);
    }
    const others = begun().filter((id) => id !== 'a').length;
    expect(others).toBeGreaterThan(5);
    expect(begun().length - others).toBeGreaterThan(5);
  });

  it('lets a new node catch up by itself, and syncs with it later', async () => {
    await join('a');
    await settle();
    await joinStarted('new', bench.clock.nowMs());
    await bench.clock.run(LEFT_ALONE_MS - 1000);
    expect(begun()).not.toContain('new');
    await bench.clock.run(60_000);
    expect(begun()).toContain('new');
  });

  it('syncs soon with a newly met node that has been running for a long time', async () => {
    await join('a');
    await settle();
    await join('met');
    await bench.clock.run(MET_MS - 1000);
    expect(begun()).not.toContain('met');
    await bench.clock.run(1000 + 4 * QUIET_PERIOD_MS);
    expect(begun()).toContain('met');
  });

  it('syncs promptly with a member that has returned, before any other', async () => {
    await join('a', 'b', 'c', 'd', 'e');
    await settle();
    for (let failed = 0; failed < 10 && bench.member('e').state !== 'dead'; failed++) {
      bench.cluster.members.probeFailed('e', true);
      await bench.clock.run(1000);
    }
    expect(bench.member('e').state).toBe('dead');
    await bench.clock.run(30_000);
    bench.transport.questions.length = 0;
    bench.cluster.members.heard('e');
    bench.cluster.members.answered('e');
    await bench.clock.run(1000);
    expect(bench.member('e').state).toBe('alive');
    expect(begun()[0]).toBe('e');
  });

  it('limits the session rate when many members flap', async () => {
    await join('a', 'b', 'c', 'd', 'e', 'f', 'g', 'h');
    await settle();
    for (let round = 0; round < 20; round++) {
      for (const id of ['a', 'b', 'c', 'd']) {
        bench.cluster.members.probeFailed(id, true);
        bench.cluster.members.answered(id);
      }
      await bench.clock.run(500);
    }
    expect(begun().length).toBeLessThan(20);
  });

  it('does not sync with upstream nodes or other enclaves', async () => {
    await bench.verify(infoOf('old'), infoOf('other', { incarnation: 1, enclave: 'other' }));
    bench.cluster.repair.start();
    await bench.clock.run(60_000);
    expect(bench.transport.questions).toEqual([]);
    expect(status()).toEqual({ kind: 'alone' });
  });

  it('does nothing after it is stopped', async () => {
    await join('a');
    await settle();
    bench.cluster.repair.stop();
    await bench.clock.run(60_000);
    expect(bench.transport.questions).toEqual([]);
    expect(bench.clock.pendingTimers).toBe(0);
  });
});

it('logs why a session failed', async () => {
  await join('a');
  deaf.add('a.test');
  bench.cluster.repair.start();
  await bench.clock.run(10_000);
  expect(bench.log.lines).toContainEqual({
    level: 'info',
    message: 'repair: session failed; will retry',
    fields: { peer: 'a', keys: 0, reason: 'request timed out' },
  });
});
