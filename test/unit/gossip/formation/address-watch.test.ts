import { afterEach, describe, expect, test, vi } from 'vitest';
import { LOOK_PERIODS } from '../../../../src/gossip/formation/address-watch.js';
import {
  SILENT_PERIODS,
  UNREACHABLE_PERIODS,
  UNREACHED_WARNING,
} from '../../../../src/gossip/formation/member-address.js';
import { answerOf, ClusterBench, infoOf, SELF } from '../../../support/cluster-bench.js';
import { evict, FakeSeeds } from '../../../support/formation.js';

let bench: ClusterBench;
let interfaces: string[];
/** The hosts at which each peer reaches this node. A peer that isn't listed doesn't answer. */
let reach: Record<string, string[]>;
let requests = [];

interface Setting {
  readonly isFixed?: boolean;
  readonly seen?: string;
}

/** Starts a member with the peers a, b and c, which have all reached it at `self.test`. */
async function open({ isFixed = false, seen }: Setting = {}): Promise<void> {
  interfaces = ['self.test'];
  reach = { a: ['self.test'], b: ['self.test'], c: ['self.test'] };
  requests = [];
  const addresses = {
    read: () => interfaces,
    isElsewhere: (host: string) => !interfaces.includes(host),
    allows: (host: string) => host !== 'localhost',
    sourceFor: async () => undefined,
    guess: async () => interfaces[0],
  };
  bench = new ClusterBench({
    start: { seeds: new FakeSeeds(), checksReachability: true, ...(!isFixed && { addresses }) },
  });
  bench.transport.onSend = answerOf;
  bench.transport.onBootstrap = (peer, request) => {
    requests.push(request);
    const id = peer.host.replace('.test', '');
    if (reach[id] === undefined) return { kind: 'failed', reason: 'timeout' };
    const dialled = [...request.check, seen];
    const reachedAt = dialled.filter((host) => reach[id].includes(host));
    const answer = { peers: [infoOf(id)], reachable: reachedAt.length > 0, reachedAt };
    return { kind: 'joined', answer };
  };
  await bench.verify(...Object.keys(reach).map((id) => infoOf(id, { incarnation: 5 })));
  bench.cluster.formation.look();
  bench.cluster.life.start();
  await run(1);
}

/** Lets time pass. Every second, a peer's PING arrives if the advertised address works. */
async function run(seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    const from = Object.keys(reach).find((id) => reach[id].includes(SELF.address.host));
    const envelope = { from, timestampS: 0, messageId: 'm', to: SELF.id };
    const nodeInfo = infoOf(from, { incarnation: 5 });
    if (from) bench.cluster.inbox.receive({ type: 'PING', ...envelope, dialed: SELF.address, nodeInfo });
    await bench.clock.run(1000);
  }
}

function allReach(...hosts: string[]): void {
  reach = { a: hosts, b: hosts, c: hosts };
}

const problem = () => bench.cluster.addressWatch.problem;
const NOTICED_S = SILENT_PERIODS + LOOK_PERIODS;

afterEach(() => bench.cluster.life.stop());

describe('a member that chooses its address', () => {
  test('asks nobody while PINGs arrive, even if other interfaces come and go', async () => {
    await open();
    await run(30);
    interfaces = ['vpn.test', 'self.test'];
    await run(30);
    expect([requests, SELF.address.host, problem()]).toEqual([[], 'self.test', undefined]);
  });

  test('announces the interface that its peers confirm, with a higher incarnation', async () => {
    await open();
    const { incarnation } = SELF;
    interfaces = ['bridge.test', 'new.test'];
    allReach('new.test');
    await run(LOOK_PERIODS + 1);
    expect([SELF.address, problem()]).toEqual([{ host: 'new.test', port: 8080 }, undefined]);
    const news = bench.transport.of('NEWS').flatMap(({ message }) => message.updates);
    const own = news.findLast((update) => update.kind === 'alive' && update.info.id === SELF.id);
    expect(own.info).toMatchObject({ address: 'new.test', extension: { incarnation: incarnation + 1 } });
    expect(bench.metrics.value('repram_address_changes_total')).toBe(1);
  });

  test('takes the address that most peers confirm', async () => {
    await open();
    interfaces = ['vpn.test', 'new.test'];
    reach = { a: ['vpn.test', 'new.test'], b: ['new.test'], c: ['new.test'] };
    await run(LOOK_PERIODS);
    expect(SELF.address.host).toBe('new.test');
  });

  test('takes the address that a peer sees once no PING arrives, but never loopback', async () => {
    await open({ seen: 'public.test' });
    allReach('public.test');
    await run(NOTICED_S);
    expect(SELF.address.host).toBe('public.test');
    bench.cluster.life.stop();

    await open({ seen: 'localhost' });
    allReach('localhost');
    await run(NOTICED_S);
    expect(SELF.address.host).toBe('self.test');
  });

  test('tries an address at which a joiner has dialled it, if the port is its own', async () => {
    await open();
    bench.cluster.formation.addressCheck.dialledAt({ host: 'mapped.test', port: 9000 });
    bench.cluster.formation.addressCheck.dialledAt({ host: 'published.test', port: 8080 });
    allReach('mapped.test', 'published.test');
    await run(NOTICED_S);
    expect(SELF.address.host).toBe('published.test');
  });

  test('says that its address is gone, and guesses a new one if no peer answers', async () => {
    await open();
    interfaces = [];
    reach = {};
    await run(LOOK_PERIODS);
    expect(problem()).toMatch(/no longer has the address self\.test:8080/);
    interfaces = ['new.test'];
    await run(LOOK_PERIODS);
    expect([SELF.address.host, problem()]).toEqual(['new.test', expect.stringMatching(/no peer has reached/)]);
  });

  test('warns once if no address works, and attaches after a while', async () => {
    await open();
    allReach();
    await run(NOTICED_S);
    expect(problem()).toMatch(/cannot reach this node at self\.test:8080 or any other/);
    await run(UNREACHABLE_PERIODS - NOTICED_S);
    expect(bench.cluster.state.now.cluster).toBe('member');
    await run(3 * NOTICED_S);
    expect(bench.cluster.state.now.cluster).toBe('transient');
    expect(bench.log.messages('warn').filter((line) => line === UNREACHED_WARNING)).toHaveLength(1);
  });

  test('stays a member if its address works again while it gives up its seat', async () => {
    await open();
    vi.spyOn(bench.cluster.listChanger, 'leave').mockImplementation(async () => {
      allReach('self.test');
      await bench.clock.sleep(3000);
    });
    allReach();
    await run(UNREACHABLE_PERIODS + 3 * NOTICED_S);
    expect(bench.cluster.listChanger.leave).toHaveBeenCalledOnce();
    expect([bench.cluster.state.now.cluster, problem()]).toEqual(['member', undefined]);
  });

  test('stays a member if it is only cut off', async () => {
    await open();
    reach = {};
    await run(3 * UNREACHABLE_PERIODS);
    expect([bench.cluster.state.now.cluster, problem()]).toEqual(['member', undefined]);
  });
});

describe('a member with a fixed address', () => {
  test('keeps it and its role, names an address that works, and recovers with the next PING', async () => {
    await open({ isFixed: true, seen: 'public.test' });
    allReach('public.test');
    await run(3 * UNREACHABLE_PERIODS);
    expect([SELF.address.host, bench.cluster.state.now.cluster]).toEqual(['self.test', 'member']);
    expect(problem()).toMatch(/self\.test:8080.*--address \(public\.test works\)/);
    allReach('self.test');
    await run(1);
    expect(problem()).toBeUndefined();
  });
});

test('members that stay dead keep a newcomer on probation for only 60 periods', async () => {
  reach = { a: ['self.test'] };
  bench = new ClusterBench({ start: { seeds: new FakeSeeds(), checksReachability: true } });
  const { members, formation, life, addressWatch } = bench.cluster;
  await bench.verify(infoOf('a', { incarnation: 5 }));
  bench.transport.onSend = (to, message) => (to.host === 'a.test' ? answerOf(to, message) : { kind: 'refused' });
  for (const id of ['b', 'c']) members.learn(infoOf(id, { incarnation: 5 }), 'hearsay');
  await evict(members, 'b', 'c');
  formation.look();
  life.start();
  await run(59);
  expect(addressWatch.isOnProbation).toBe(true);
  await run(2);
  expect([addressWatch.isOnProbation, bench.cluster.state.now.role]).toEqual([false, 'member']);
});

test('upstream nodes rarely probe and run no checks, so they cause none', async () => {
  bench = new ClusterBench();
  bench.transport.onSend = answerOf;
  const checks = [];
  bench.transport.onBootstrap = (_, request) => {
    checks.push(request.check);
    return { kind: 'joined', answer: { peers: [infoOf('old')] } };
  };
  await bench.verify(infoOf('old'));
  bench.cluster.life.start();
  await bench.clock.run(300_000);
  // The one request asks for its members, before the first voter list.
  expect([checks, problem()]).toEqual([[undefined], undefined]);
});

test('a member may lack values after an outage, even if it ran a repair during it', async () => {
  await open({ isFixed: true });
  allReach();
  await run(NOTICED_S);
  const { missedWrites } = bench.cluster.repair;
  missedWrites.hasAllUpTo(bench.clock.monotonicMs());
  allReach('self.test');
  await run(1);
  expect([problem(), bench.cluster.state.now.hasMissedWrites]).toEqual([undefined, true]);
});
