import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { LISTEN_MS } from '../../../../src/gossip/formation/evidence.js';
import type { ClusterRecord } from '../../../../src/gossip/formation/memory.js';
import type { SeedFinding } from '../../../../src/gossip/formation/seed-book.js';
import { awaitsText } from '../../../../src/gossip/formation/start-rule.js';
import { passesReadyProbe } from '../../../../src/gossip/state/node-state.js';
import type { NodeInfo } from '../../../../src/wire/message.js';
import { ClusterBench, IDENTITY, infoOf, SELF } from '../../../support/cluster-bench.js';
import {
  entryOf,
  FakeClusterFile,
  FakeSeeds,
  foundClosed,
  foundOther,
  meet,
  otherCluster,
  seedOf,
} from '../../../support/formation.js';

/** What is known about each seed. `undefined` means that the seed hasn't answered yet. */
type SeedFindings = Readonly<Record<string, SeedFinding | 'itself' | 'vacant' | 'silent' | 'met' | undefined>>;

const WRONG_SECRET = foundClosed('secret', 'it has a different cluster secret');

const member = (id: string, enclave = 'default'): NodeInfo =>
  infoOf(id, { enclave, extension: { incarnation: 2, instance: id } });
/** The same process as `member`, while it is still looking for its cluster. */
const newcomer = (id: string, enclave = 'default', returning?: true): NodeInfo =>
  infoOf(id, { enclave, extension: { incarnation: 1, instance: id, seeking: true, ...(returning && { returning }) } });

let bench: ClusterBench;
let seeds: FakeSeeds;

function open(former?: Omit<ClusterRecord, 'network' | 'seeds'>): void {
  seeds = new FakeSeeds();
  const file = new FakeClusterFile(former && { ...former, network: 'private', seeds: '' });
  bench = new ClusterBench({ start: { seeds, network: 'private', file } });
}

beforeEach(() => open());
afterEach(() => bench.cluster.life.stop());

function seedsAre(known: SeedFindings): void {
  seeds.list = Object.keys(known).map(seedOf);
  for (const [id, found] of Object.entries(known)) {
    if (found !== undefined)
      bench.cluster.formation.book.note(seedOf(id), typeof found === 'string' ? { state: found } : found);
  }
}

function meets(...infos: readonly NodeInfo[]): Promise<void> {
  bench.cluster.formation.reachability.reached(undefined);
  return meet(bench.cluster.members, ...infos);
}
const doubt = (): string | undefined => bench.cluster.formation.doubt;
const started = (): string[] => bench.log.messages('info').filter((line) => line.startsWith('starting a'));

function settles(): boolean {
  bench.cluster.formation.look();
  return bench.cluster.formation.isSettled;
}

async function everSettles(): Promise<boolean> {
  await bench.clock.run(100 * LISTEN_MS);
  return settles();
}

describe('a node that a cluster has admitted', () => {
  test('starts no cluster if no member answers, unless the operator says so', async () => {
    seedsAre({ a: 'met', b: 'vacant' });
    bench.cluster.formation.metCluster();
    expect(await everSettles()).toBe(false);
    expect(doubt()).toMatch(/^a cluster has admitted this node.*"repram-node begin"/);
    expect([bench.cluster.formation.begin(), started()]).toEqual([true, ['starting a cluster']]);
  });
});

describe('a node that remembers no cluster', () => {
  test('starts one with other newcomers only after one of them has reached it', async () => {
    seedsAre({ a: 'met', b: 'met' });
    await meet(bench.cluster.members, newcomer('a'), newcomer('b'));
    expect(settles()).toBe(false);
    bench.cluster.formation.reachability.reached('a.test');
    expect([settles(), started()]).toEqual([true, ['starting a cluster']]);
  });
  test('becomes a member when it meets a settled node of its enclave, even if another seed is unresponsive', async () => {
    seedsAre({ a: 'met', b: 'silent' });
    await meets(member('a'));
    expect(doubt()).toBeUndefined();
    expect([settles(), bench.cluster.state.now.cluster]).toEqual([true, 'member']);
    expect([started(), bench.log.messages('warn')]).toEqual([[], []]);
  });

  test('does not become a member while a running seed has the same id', async () => {
    seedsAre({ a: 'met', b: foundClosed('id-taken', 'it has the same node id') });
    await meets(member('a'));
    expect([settles(), doubt()]).toEqual([false, 'rejected by b.test:8080: it has the same node id']);
    // The seed restarts with a unique id.
    await meets(member('b'));
    expect(settles()).toBe(true);
  });

  test('does not become a member on hearsay alone', async () => {
    seedsAre({ a: 'met' });
    bench.cluster.members.learn(member('a'), 'hearsay');
    expect(await everSettles()).toBe(false);
  });

  test.each<[string, SeedFindings]>([
    ['it has no seeds', {}],
    ['its only seed is itself', { self: 'itself' }],
  ])('starts a new cluster after waiting to be contacted if %s', async (_, known) => {
    seedsAre(known);
    await bench.clock.run(LISTEN_MS - 1);
    expect(settles()).toBe(false);
    await bench.clock.run(1);
    expect([settles(), bench.cluster.state.now.cluster]).toEqual([true, 'provisional']);
    expect(bench.log.messages('info')).toEqual(['starting a cluster']);
  });

  test('waits if no process listens at most seeds, but passes the probe until one falls silent', async () => {
    seedsAre({ self: 'itself', a: 'vacant', b: 'vacant' });
    const passes = (): boolean => passesReadyProbe(bench.cluster.state.now);
    expect([settles(), passes()]).toEqual([false, false]);
    expect([await everSettles(), passes()]).toEqual([false, true]);
    expect(doubt()).toMatch(/^a new cluster needs most of its seeds, but a.test:8080 and b.test:8080 are missing/);
    seedsAre({ self: 'itself', a: 'vacant', b: 'silent' });
    expect([settles(), passes()]).toEqual([false, false]);
  });

  test.each([
    ['lacks its own seeds', 'a', false],
    ['waits for a node that this one has not met', 'unknown', false],
    ['waits for a node that has its seeds by now', 'b', true],
  ])('has met all its seeds, and one of them %s', async (_, id, starts) => {
    const awaits = awaitsText([id]);
    seedsAre({ a: 'met', b: 'met' });
    await meets(infoOf('a', { extension: { incarnation: 1, instance: 'a', seeking: true, awaits } }), newcomer('b'));
    expect(await everSettles()).toBe(starts);
    expect(SELF.awaits).toBe(awaitsText(starts ? [] : ['a']));
  });

  test('starts a new cluster immediately if all its seeds are also looking for one', async () => {
    seedsAre({ self: 'itself', a: 'met', b: 'vacant' });
    await meets(newcomer('a'));
    expect(settles()).toBe(false);
    await meets(newcomer('b'));
    expect(settles()).toBe(true);
  });

  test('starts a new cluster with most of its seeds if one seed stays unresponsive', async () => {
    seedsAre({ self: 'itself', a: 'met', b: 'silent' });
    await meets(newcomer('a'));
    expect(settles()).toBe(false);
    await bench.clock.run(LISTEN_MS);
    expect(settles()).toBe(true);
  });

  test.each([
    ['rejects it', WRONG_SECRET],
    ['has not answered yet', undefined],
  ])('does not start a cluster with most of its seeds if the remaining seed %s', async (_, found) => {
    seedsAre({ self: 'itself', a: 'met', b: found });
    await meets(newcomer('a'));
    expect(await everSettles()).toBe(false);
  });

  test.each([
    ['is unresponsive', 'silent', 'there may be a cluster at b.test:8080, but that seed does not answer'],
    ['has not been contacted yet', undefined, undefined],
  ] as const)('keeps waiting if a seed %s', async (_, found, why) => {
    seedsAre({ a: 'vacant', b: found });
    expect(await everSettles()).toBe(false);
    expect(doubt()).toBe(why && `${why}. To start a cluster here, run "repram-node begin" on this node`);
  });

  test('does not suggest "begin" if a seed rejects it', async () => {
    seedsAre({ a: 'vacant', b: WRONG_SECRET });
    expect(await everSettles()).toBe(false);
    expect(doubt()).toBe('rejected by b.test:8080: it has a different cluster secret');
  });

  test('keeps waiting if a seed source lists no nodes', async () => {
    seeds.unnamed = 'DNS (--seed-domain nodes.test)';
    expect(await everSettles()).toBe(false);
    expect(doubt()).toContain('DNS (--seed-domain nodes.test) lists no other node');
  });

  test('does not start a cluster until every DNS lookup has finished', async () => {
    seedsAre({ me: 'itself' });
    seeds.areComplete = false;
    expect(await everSettles()).toBe(false);
    seeds.areComplete = true;
    expect(settles()).toBe(true);
  });

  test('does not start a cluster if a seed already belongs to one', async () => {
    seedsAre({ a: foundOther(otherCluster('c2')), b: 'vacant' });
    expect(await everSettles()).toBe(false);
  });

  test('lists the clusters if its seeds belong to different clusters', async () => {
    seedsAre({ a: foundOther(otherCluster('c2')), b: foundOther(otherCluster('c3')) });
    expect(await everSettles()).toBe(false);
    expect(doubt()).toContain('its seeds belong to different clusters: c2 at a.test:8080, c3 at b.test:8080');
  });

  test('does not start a cluster with a node that is waiting for its former members', async () => {
    seedsAre({ a: 'met' });
    await meets(newcomer('a', 'default', true));
    expect(await everSettles()).toBe(false);
    expect(doubt()).toContain('a is waiting for its former members');
  });

  test('does not start an enclave in an existing cluster', async () => {
    seedsAre({ a: 'met' });
    await meets(member('a', 'orders'));
    expect(await everSettles()).toBe(false);
    expect(doubt()).toBe(
      'no other node is in enclave default; the known nodes are in orders. ' +
        'To start an enclave here, run "repram-node begin" on this node',
    );
  });

  test('starts an enclave if its cluster starts at the same time', async () => {
    seedsAre({ a: 'met', b: 'vacant' });
    await meets(newcomer('a', 'orders'));
    expect(settles()).toBe(false);
    await meets(member('a', 'orders'));
    expect([settles(), started()]).toEqual([true, ['starting an enclave']]);
  });

  test('starts an enclave after a wait if another node is looking for the same enclave', async () => {
    seedsAre({ a: 'met', b: 'met' });
    await meets(member('a', 'orders'), newcomer('b'));
    expect(settles()).toBe(false);
    await bench.clock.run(LISTEN_MS);
    expect(settles()).toBe(true);
  });

  test("starts a cluster at an operator's request, and only once", () => {
    seedsAre({ a: 'silent' });
    const { formation } = bench.cluster;
    const results = [formation.begin(), formation.isSettled, formation.doubt, formation.begin()];
    expect(results).toEqual([true, true, undefined, false]);
  });
});

describe('a node that remembers its cluster', () => {
  const remembers = (...ids: readonly string[]): void =>
    open({ identity: IDENTITY, enclave: 'default', members: ids.map((id) => entryOf(id)) });

  test('contacts its former members, and waits for them even if their ports are closed', async () => {
    remembers('a', 'b', 'c', 'd');
    for (const id of 'abcd') bench.cluster.formation.book.note(seedOf(id), { state: 'vacant' });
    expect(bench.cluster.formation.places).toEqual([...'abcd'].map(seedOf));
    expect([await everSettles(), bench.cluster.state.now.cluster]).toEqual([false, 'returning']);
    expect(doubt()).toBe(
      'waiting for members of cluster c1 saved in the data directory: a at a.test:8080, b at b.test:8080, ' +
        'c at c.test:8080 and 1 more. If they are gone for good, run "repram-node begin" on this node',
    );
  });

  test('restarts the cluster as soon as all former members are back', async () => {
    remembers('a', 'b');
    await meets(newcomer('a'));
    expect(settles()).toBe(false);
    await meets(newcomer('b'));
    expect(settles()).toBe(true);
  });

  test.each([
    ['two of three', ['a', 'b'], true],
    ['two of four', ['a', 'b', 'c'], false],
  ])('needs a majority to restart the cluster without the others: %s', async (_, ids, isEnough) => {
    remembers(...ids);
    await meets(newcomer('a'));
    expect(await everSettles()).toBe(isEnough);
  });

  test.each([
    ['default', true],
    ['defualt', false],
  ])('restarts its single-node enclave only if the name is unchanged (saved name: %s)', async (enclave, isStarted) => {
    open({ identity: IDENTITY, enclave, members: [entryOf('a', 'orders')] });
    await meets(member('a', 'orders'));
    expect(settles()).toBe(isStarted);
  });
});
