import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { LISTEN_MS } from '../../../../src/gossip/belonging/belonging.js';
import type { ClusterRecord } from '../../../../src/gossip/belonging/memory.js';
import type { Finding } from '../../../../src/gossip/belonging/seed-book.js';
import type { NodeInfo } from '../../../../src/gossip/wire/message.js';
import {
  entryOf,
  FakeClusterFile,
  FakeSeeds,
  foundClosed,
  foundOther,
  meet,
  otherCluster,
  seedOf,
} from '../../../support/belonging.js';
import { GossipBench, IDENTITY, infoOf } from '../../../support/gossip-bench.js';

/** `undefined`: the seed hasn't answered yet. */
type Known = Readonly<Record<string, Finding | 'itself' | 'vacant' | 'silent' | 'met' | undefined>>;

const WRONG_SECRET = foundClosed('secret', 'it has another cluster secret');

const member = (id: string, enclave = 'default'): NodeInfo =>
  infoOf(id, { enclave, extension: { incarnation: 2, instance: id } });
/** The same process as `member`, while it is still looking for its cluster. */
const newcomer = (id: string, enclave = 'default', returning?: true): NodeInfo =>
  infoOf(id, { enclave, extension: { incarnation: 1, instance: id, seeking: true, ...(returning && { returning }) } });

let bench: GossipBench;
let seeds: FakeSeeds;

function open(former?: Omit<ClusterRecord, 'network' | 'seeds'>): void {
  seeds = new FakeSeeds();
  const file = new FakeClusterFile(former && { ...former, network: 'private', seeds: '' });
  bench = new GossipBench({ start: { seeds, network: 'private', file } });
}

beforeEach(() => open());
afterEach(() => bench.gossip.stop());

function seedsAre(known: Known): void {
  seeds.list = Object.keys(known).map(seedOf);
  for (const [id, found] of Object.entries(known)) {
    if (found !== undefined)
      bench.gossip.belonging.book.note(seedOf(id), typeof found === 'string' ? { state: found } : found);
  }
}

const meets = (...infos: readonly NodeInfo[]): Promise<void> => meet(bench.gossip.members, ...infos);
const doubt = (): string | undefined => bench.gossip.belonging.doubt;
const started = (): string[] => bench.log.messages('info').filter((line) => line.startsWith('this node begins'));

function settles(): boolean {
  bench.gossip.belonging.look();
  return bench.gossip.belonging.isSettled;
}

async function everSettles(): Promise<boolean> {
  await bench.clock.run(100 * LISTEN_MS);
  return settles();
}

describe('a node that remembers no cluster', () => {
  test('arrives when it meets a settled node of its enclave, even if another seed is silent', async () => {
    seedsAre({ a: 'met', b: 'silent' });
    await meets(member('a'));
    expect(doubt()).toBeUndefined();
    expect([settles(), bench.gossip.belonging.state]).toEqual([true, 'member']);
    expect([started(), bench.log.messages('warn')]).toEqual([[], []]);
  });

  test('does not arrive while a running seed has its id', async () => {
    seedsAre({ a: 'met', b: foundClosed('id-taken', 'it bears the same node id') });
    await meets(member('a'));
    expect([settles(), doubt()]).toEqual([false, 'b.test:8080 turns it away: it bears the same node id']);
    // That seed was restarted with its own id.
    await meets(member('b'));
    expect(settles()).toBe(true);
  });

  test('does not arrive if it has only heard of a member', async () => {
    seedsAre({ a: 'met' });
    bench.gossip.members.learn(member('a'), 'hearsay');
    expect(await everSettles()).toBe(false);
  });

  test.each<[string, Known]>([
    ['it has no seeds', {}],
    ['it is its only seed', { self: 'itself' }],
    ['no process listens at any seed', { self: 'itself', a: 'vacant', b: 'vacant' }],
  ])('starts a cluster after listening for calls if %s', async (_, known) => {
    seedsAre(known);
    await bench.clock.run(LISTEN_MS - 1);
    expect(settles()).toBe(false);
    await bench.clock.run(1);
    expect([settles(), bench.gossip.belonging.state]).toEqual([true, 'provisional']);
    expect(bench.log.messages('info')).toEqual(['this node begins a cluster']);
  });

  test('starts a cluster at once if all its seeds are looking for one too', async () => {
    seedsAre({ self: 'itself', a: 'met', b: 'vacant' });
    await meets(newcomer('a'));
    expect(settles()).toBe(false);
    await meets(newcomer('b'));
    expect(settles()).toBe(true);
  });

  test('starts a cluster with most of its seeds if one machine stays silent', async () => {
    seedsAre({ self: 'itself', a: 'met', b: 'silent' });
    await meets(newcomer('a'));
    expect(settles()).toBe(false);
    await bench.clock.run(LISTEN_MS);
    expect(settles()).toBe(true);
  });

  test.each([
    ['rejects it', WRONG_SECRET],
    ['has not answered yet', undefined],
  ])('does not start a cluster with most of its seeds if another one %s', async (_, found) => {
    seedsAre({ self: 'itself', a: 'met', b: found });
    await meets(newcomer('a'));
    expect(await everSettles()).toBe(false);
  });

  test.each([
    ['is silent', 'silent', 'there may be a cluster at b.test:8080, which does not answer'],
    ['was not asked yet', undefined, undefined],
  ] as const)('keeps waiting if a seed %s', async (_, found, why) => {
    seedsAre({ a: 'vacant', b: found });
    expect(await everSettles()).toBe(false);
    expect(doubt()).toBe(why && `${why}. To start a cluster here, run "repram-node begin" on this node`);
  });

  test('does not suggest "begin" if a seed rejects it', async () => {
    seedsAre({ a: 'vacant', b: WRONG_SECRET });
    expect(await everSettles()).toBe(false);
    expect(doubt()).toBe('b.test:8080 turns it away: it has another cluster secret');
  });

  test('keeps waiting if a source has named no seeds', async () => {
    seeds.unnamed = 'DNS (--seed-domain nodes.test)';
    expect(await everSettles()).toBe(false);
    expect(doubt()).toContain('DNS (--seed-domain nodes.test) names no other node');
  });

  test('does not start a cluster before every name has been looked up', async () => {
    seedsAre({ me: 'itself' });
    seeds.areComplete = false;
    expect(await everSettles()).toBe(false);
    seeds.areComplete = true;
    expect(settles()).toBe(true);
  });

  test('does not start a cluster next to a seed that is in one', async () => {
    seedsAre({ a: foundOther(otherCluster('c2')), b: 'vacant' });
    expect(await everSettles()).toBe(false);
  });

  test('names the clusters if its seeds belong to different ones', async () => {
    seedsAre({ a: foundOther(otherCluster('c2')), b: foundOther(otherCluster('c3')) });
    expect(await everSettles()).toBe(false);
    expect(doubt()).toContain('its seeds belong to different clusters: c2 at a.test:8080, c3 at b.test:8080');
  });

  test('does not start a cluster with a node that waits for its former members', async () => {
    seedsAre({ a: 'met' });
    await meets(newcomer('a', 'default', true));
    expect(await everSettles()).toBe(false);
    expect(doubt()).toContain('a is waiting for its former members');
  });

  test('does not start an enclave in a cluster that was there before', async () => {
    seedsAre({ a: 'met' });
    await meets(member('a', 'orders'));
    expect(await everSettles()).toBe(false);
    expect(doubt()).toBe(
      'no other node is in its enclave, default; the nodes it knows are in orders. ' +
        'To start an enclave here, run "repram-node begin" on this node',
    );
  });

  test('starts an enclave if its cluster starts at the same time', async () => {
    seedsAre({ a: 'met', b: 'vacant' });
    await meets(newcomer('a', 'orders'));
    expect(settles()).toBe(false);
    await meets(member('a', 'orders'));
    expect([settles(), started()]).toEqual([true, ['this node begins an enclave']]);
  });

  test('starts an enclave after listening if another node is looking for the same enclave', async () => {
    seedsAre({ a: 'met', b: 'met' });
    await meets(member('a', 'orders'), newcomer('b'));
    expect(settles()).toBe(false);
    await bench.clock.run(LISTEN_MS);
    expect(settles()).toBe(true);
  });

  test('starts a cluster when an operator says so, and only once', () => {
    seedsAre({ a: 'silent' });
    const { belonging } = bench.gossip;
    const results = [belonging.begin(), belonging.isSettled, belonging.doubt, belonging.begin()];
    expect(results).toEqual([true, true, undefined, false]);
  });
});

describe('a node that remembers its cluster', () => {
  const remembers = (...ids: readonly string[]): void =>
    open({ identity: IDENTITY, enclave: 'default', members: ids.map((id) => entryOf(id)) });

  test('asks its former members, and waits for them even if no process listens there', async () => {
    remembers('a', 'b', 'c', 'd');
    for (const id of 'abcd') bench.gossip.belonging.book.note(seedOf(id), { state: 'vacant' });
    expect(bench.gossip.belonging.places).toEqual([...'abcd'].map(seedOf));
    expect([await everSettles(), bench.gossip.belonging.state]).toEqual([false, 'returning']);
    expect(doubt()).toBe(
      'waiting for the members of cluster c1 that --data-dir remembers: a at a.test:8080, b at b.test:8080, ' +
        'c at c.test:8080 and 1 more. If they are gone for good, run "repram-node begin" on this node',
    );
  });

  test('restarts the cluster at once when all former members are back', async () => {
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
  ])('restarts its enclave of one node only if the name is unchanged: it was %s', async (enclave, isStarted) => {
    open({ identity: IDENTITY, enclave, members: [entryOf('a', 'orders')] });
    await meets(member('a', 'orders'));
    expect(settles()).toBe(isStarted);
  });
});
