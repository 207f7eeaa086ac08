import { beforeEach, describe, expect, test } from 'vitest';
import { readinessOf } from '../../src/api/status/readiness.js';
import { mergeWith } from '../../src/operations/merge.js';
import { HELD_IF_ABSENT } from '../support/holds.js';
import { DOMAIN, PUBLIC_KEY } from './world/discovery.js';
import { SimDisk } from './world/node.js';
import { at, isReady, Site } from './world/site.js';
import { startUpstream } from './world/upstream-host.js';
import { World } from './world/world.js';

const ALL = [1, 2, 3];
const NAME = { host: 'nodes.test', port: 8080 };
const ROOT_LIST = { network: 'public', omegaDomain: DOMAIN, omegaPublicKeys: [PUBLIC_KEY] };
const LAPTOP = { inbound: 'false' };
const GENERATED_ID = { nodeId: undefined };

let site = new Site();
let disks = new Map();
beforeEach(() => {
  site = new Site();
  disks = new Map();
});

const disk = (name) => disks.get(name) ?? disks.set(name, new SimDisk()).get(name);
const checks = (node) => readinessOf(node.core).text;
const resolve = (...ips) => site.world.network.names.set(NAME.host, ips);
const ipsOf = (machines) => machines.map((machine) => at(machine).host);
const publish = (...machines) =>
  site.world.discovery.publish(
    machines.map((machine) => at(machine)),
    site.world.trueMs / 1000 + 3600,
  );
const parentOf = (node) => node.core.tree.transient.status.parent?.id;
const merge = (node, machine) => site.result(mergeWith(node.core, at(machine)));

describe('a new cluster forms without an operator', () => {
  test.each([
    ['every node is a seed', () => ALL],
    ['the first node is the only seed', (machine) => (machine === 1 ? [] : [1])],
    ['each node has the others as seeds', (machine) => ALL.filter((other) => other !== machine)],
    ['each node has the previous node as its seed', (machine) => (machine === 1 ? [] : [machine - 1])],
    ['the last node has the other two as seeds', (machine) => (machine === 3 ? [1, 2] : [])],
  ])('if %s, regardless of start order and timing', async (_, seedsOf) => {
    for (const order of [ALL, [3, 2, 1], [2, 3, 1]]) {
      for (const pause of [0, 5]) {
        site = new Site();
        for (const machine of order) {
          site.start(`n${machine}`, machine, { seeds: seedsOf(machine) });
          await site.run(pause);
        }
        await site.run(6);
        expect([order, pause, site.clusters, site.world.nodes.every(isReady)]).toEqual([
          order,
          pause,
          ['n1 n2 n3'],
          true,
        ]);
      }
    }
  });

  test('and without a warning, even if a seed starts the cluster while it is checking a joiner', async () => {
    const warnings = [];
    for (let seed = 1; seed <= 80; seed++) {
      const world = new World(seed, { onEvent: ({ kind, text }) => kind === 'warn' && warnings.push(text) });
      world.network.setBase({ delay: { kind: 'uniform', minMs: 1, maxMs: 100 } });
      const rng = world.fork('starts');
      for (const machine of ALL) {
        world.startNode({ address: at(machine), seeds: ALL.map((each) => at(each)), config: { inbound: 'auto' } });
        await world.run(rng.next() ** 2 * 1500);
      }
      await world.run(1000);
    }
    expect(warnings).toEqual([]);
  });

  test('if each node starts once the previous one is ready, and DNS lists only the started nodes', async () => {
    for (const machine of ALL) {
      resolve(...ipsOf(ALL.slice(0, machine)));
      const node = site.start(`n${machine}`, machine, { seeds: [NAME], disk: disk(machine) });
      await site.run(3);
      expect(isReady(node)).toBe(true);
    }
    expect(site.clusters).toEqual(['n1 n2 n3']);
  });
});

describe('a seed name with several addresses', () => {
  test('forms one cluster from nodes that start together', async () => {
    resolve(...ipsOf(ALL));
    await site.startAll('n', ALL, () => ({ seeds: [NAME] }));
    expect(site.clusters).toEqual(['n1 n2 n3']);
  });

  test("leads a node to the running cluster even if the node's own address comes first", async () => {
    const [second] = await site.startAll('n', [2, 3], () => ({ seeds: [2, 3] }));
    await site.put(second, 'k');
    resolve(...ipsOf(ALL));
    await site.startAll('n', [1], () => ({ seeds: [NAME] }));
    expect([site.clusters, site.holders('k')]).toEqual([['n1 n2 n3'], 'n1 n2 n3']);
  });

  test('keeps a node waiting while one of the other addresses is unresponsive', async () => {
    resolve(...ipsOf([1, 2]));
    site.cut([2]);
    const [node] = await site.startAll('n', [1], () => ({ seeds: [NAME] }));
    expect(checks(node)).toContain('[-] peers: 0 live; there may be a cluster at nodes.test:8080 (10.0.0.2)');
  });

  test('works with IPv6 addresses', async () => {
    const ips = ['fd00::1', 'fd00::2', 'fd00::3'];
    resolve(...ips);
    for (const [index, host] of ips.entries())
      site.world.startNode({ id: `n${index + 1}`, address: { host, port: 8080 }, seeds: [NAME] });
    await site.run(6);
    expect(site.clusters).toEqual(['n1 n2 n3']);
  });

  test("starts a cluster even if the machines' IPv6 addresses are unresponsive", async () => {
    resolve(...ipsOf(ALL), 'fd00::1', 'fd00::2', 'fd00::3');
    for (const machine of ALL) site.world.network.machineAt({ host: `fd00::${machine}`, port: 8080 }).hasPower = false;
    const nodes = await site.startAll('n', ALL, () => ({ seeds: [NAME] }));
    expect([site.clusters, nodes.every(isReady)]).toEqual([['n1 n2 n3'], true]);
  });

  test('merges nodes that started alone once the name lists them all', async () => {
    const nodes = [];
    for (const machine of ALL) {
      resolve(at(machine).host);
      nodes.push(site.start(`n${machine}`, machine, { seeds: [NAME] }));
      await site.run(3);
    }
    resolve(...ipsOf(ALL));
    await site.run(15);
    expect(site.clusters).toEqual(['n1 n2 n3']);
  });

  test('does not merge a working cluster into another when the name is repointed', async () => {
    resolve(...ipsOf(ALL));
    const [a1] = await site.startAll('a', ALL, () => ({ seeds: [NAME] }));
    await site.startAll('b', [4, 5], () => ({ seeds: [4, 5] }));
    resolve(...ipsOf([4, 5]));
    await site.run(30);
    expect(site.clusters).toEqual(['a1 a2 a3', 'b4 b5']);
    expect(checks(a1)).toMatch(/\[\+\] cluster: \w+; 10.0.0.\d:8080 belongs to another cluster/);
  });

  test('counts a machine with two names only once', async () => {
    resolve(at(2).host);
    site.cut([3, 4]);
    const nodes = await site.startAll('n', [1, 2], () => ({ seeds: [1, 2, NAME, 3, 4] }));
    await site.run(10);
    expect(nodes.map(isReady)).toEqual([false, false]);
  });
});

describe('an address that is reused by another cluster', () => {
  async function twoClusters(seeds, { prefix = 'b', options = () => ({}) } = {}) {
    const a = await site.startAll('a', ALL, (machine) => ({ seeds, ...options(machine) }));
    const b = site.start(`${prefix}1`, 11);
    await site.run(3);
    await site.put(a[0], 'of a');
    await site.put(b, 'of b');
    return [...a, b];
  }

  test.each([
    ['was not a seed', [1, 2], 'kill', 8],
    ['was a seed', ALL, 'kill', 8],
    ['was a seed and is reused immediately', ALL, 'kill', 0],
    ['was a seed whose machine lost power', ALL, 'cutPower', 2],
    ['was a seed whose node shut down', ALL, 'leave', 2],
  ])('causes no merge if it %s', async (_, seeds, end, pause) => {
    const [a1, , a3, b1] = await twoClusters(seeds);
    void site.world[end](a3);
    await site.run(pause);
    site.start('b2', 3, { seeds: [11] });
    await site.put(a1, 'later');
    await site.run(20);
    expect(site.clusters).toEqual(['a1 a2', 'b1 b2']);
    expect(['of a', 'later', 'of b'].map((key) => site.holders(key))).toEqual(['a1 a2', 'a1 a2', 'b1 b2']);
    expect(checks(a1)).toContain(`10.0.0.3:8080 belongs to another cluster, ${b1.self.identity.id}`);
    expect(isReady(a1)).toBe(true);
  });

  test('causes no merge if both clusters use the same node ids', async () => {
    const [a1, , a3, b1] = await twoClusters(ALL, { prefix: 'a' });
    site.world.kill(a3);
    const twin = site.start('a3', 3, { seeds: [11] });
    for (let write = 0; write < 20; write++) await site.put(a1, `k${write}`);
    await site.run(30);
    expect(site.clusters).toEqual(['a1 a2', 'a1 a3']);
    expect([b1, twin].map((node) => node.core.store.keys({}).keys)).toEqual([['of b'], ['of b']]);
    expect(a1.get('of b')).toBeUndefined();
  });

  test.each([
    ["that cluster's first node starts at the address", [1, 2], () => site.start('b3', 3), ['a1 a2', 'b1', 'b3']],
    ["that cluster's first node starts at a seed address", ALL, () => site.start('b3', 3), ['a1 a2', 'b1', 'b3']],
    [
      "all of that cluster's nodes start at once",
      ALL,
      () => [3, 4, 5].map((machine) => site.start(`b${machine}`, machine, { seeds: [3, 4, 5] })),
      ['a1 a2', 'b1', 'b3 b4 b5'],
    ],
  ])('does not pull a new cluster into the old one if %s', async (_, seeds, startOthers, clusters) => {
    const [, , a3] = await twoClusters(seeds);
    await site.stop(a3);
    startOthers();
    await site.run(20);
    expect(site.clusters).toEqual(clusters);
  });

  test.each([
    ['without a data directory', () => ({})],
    ['with a data directory', (machine) => ({ disk: disk(machine) })],
  ])('does not attract a node that restarts %s', async (_, options) => {
    const [, a2, a3] = await twoClusters(ALL, { options });
    site.world.kill(a3);
    site.start('b2', 3, { seeds: [11] });
    let node = a2;
    for (let round = 0; round < 6; round++) {
      await site.run(5);
      site.world.kill(node);
      await site.run(round);
      node = site.start('a2', 2, { seeds: ALL, ...options(2) });
    }
    await site.run(10);
    expect([site.clusters, site.holders('of a')]).toEqual([['a1 a2', 'b1 b2'], 'a1 a2']);
  });

  test.each([
    ['a seed', 1],
    ['a non-seed node', 4],
  ])('does not attract %s that is later cut off from the majority', async (_, machine) => {
    const [, , a3] = await twoClusters(ALL);
    await site.startAll('a', [4], () => ({ seeds: ALL }));
    site.world.kill(a3);
    site.start('b2', 3, { seeds: [11] });
    await site.run(10);
    site.cut([machine, 3, 11]);
    await site.run(60);
    site.heal();
    await site.run(20);
    expect([site.clusters, site.holders('of b')]).toEqual([['a1 a2 a4', 'b1 b2'], 'b1 b2']);
  });

  test('does not attract a node on the same side of a partition', async () => {
    const [, , a3] = await twoClusters(ALL);
    await site.startAll('a', [4, 5], () => ({ seeds: ALL }));
    site.cut([3, 5, 11]);
    site.world.kill(a3);
    await site.run(30);
    site.start('b2', 3, { seeds: [11] });
    await site.run(30);
    site.heal();
    await site.run(30);
    expect([site.clusters, site.holders('of b')]).toEqual([['a1 a2 a4 a5', 'b1 b2'], 'b1 b2']);
  });

  test.each([0, 5])(
    'does not attract nodes that restart %i s apart with that address as their only seed',
    async (pause) => {
      const options = (machine) => ({ seeds: [3], disk: disk(machine) });
      const [a1, a2, a3] = await twoClusters([3], { options });
      await site.stop(a3);
      site.start('b2', 3, { seeds: [11] });
      await site.run(10);
      for (const node of [a1, a2]) site.world.kill(node);
      for (const machine of [1, 2]) {
        site.start(`a${machine}`, machine, options(machine));
        await site.run(pause);
      }
      await site.run(30);
      expect([site.clusters, site.holders('of b')]).toEqual([['a1 a2', 'b1 b2'], 'b1 b2']);
    },
  );

  test("does not attract a laptop while the laptop's own cluster restarts", async () => {
    const options = (machine) => ({ seeds: ALL, disk: disk(machine) });
    const [a1, a2, a3] = await twoClusters(ALL, { options });
    site.start('laptop', 20, { seeds: ALL, config: LAPTOP });
    await site.run(3);
    site.world.kill(a3);
    site.start('b2', 3, { seeds: [11] });
    await site.run(30);
    for (const node of [a1, a2]) site.world.kill(node);
    await site.run(5);
    await site.startAll('a', [1, 2], options);
    await site.run(60);
    expect(site.holders('of a')).toBe('a1 a2 laptop');
  });

  test('makes a new node with seeds in both clusters wait until an operator picks one', async () => {
    await twoClusters(ALL);
    const [node] = await site.startAll('n', [7], () => ({ seeds: [1, 12] }));
    expect(site.clusters).toEqual(['a1 a2 a3 n7', 'b1']);
    await site.stop(node);
    await site.startAll('b', [12], () => ({ seeds: [11] }));
    const [torn] = await site.startAll('n', [8], () => ({ seeds: [1, 12] }));
    expect(checks(torn)).toContain('[-] peers: 0 live; its seeds belong to different clusters');
    expect(await merge(torn, 12)).toEqual({ kind: 'merged', hasOneList: true });
    await site.run(10);
    expect([site.clusters, isReady(torn)]).toEqual([['a1 a2 a3', 'b1 b12 n8'], true]);
  });

  test('does not attract a laptop that knew the address', async () => {
    const [a1, a2, a3] = await twoClusters(ALL);
    const laptop = site.start('laptop', 20, { seeds: ALL, config: LAPTOP });
    await site.run(3);
    site.world.kill(a3);
    site.start('b2', 3, { seeds: [11] });
    for (let round = 0; round < 8; round++) {
      site.cut([20]);
      await site.run(15);
      site.heal();
      await site.run(8);
      expect([a1.id, a2.id]).toContain(parentOf(laptop));
    }
    expect([site.holders('of a'), site.holders('of b')]).toEqual(['a1 a2 laptop', 'b1 b2']);
  });
});

describe('a manual merge', () => {
  test('needs one command and includes all members and values', async () => {
    const [a1] = await site.startAll('a', ALL, () => ({ seeds: ALL }));
    const [b4] = await site.startAll('b', [4, 5, 6], () => ({ seeds: [4] }));
    const { id } = b4.self.identity;
    await site.put(a1, 'of a');
    await site.put(b4, 'of b');
    site.cut([3]);
    expect(await merge(a1, 5)).toEqual({ kind: 'merged', hasOneList: false });
    await site.run(8);
    expect([site.holders('of a'), site.holders('of b')]).toEqual(['a1 a2 a3 b4 b5 b6', 'a1 a2 b4 b5 b6']);
    expect([a1, b4].map(({ core }) => core.cluster.repair.isMerging)).toEqual([true, true]);
    await site.run(40);
    site.heal();
    await site.run(25);
    const all = 'a1 a2 a3 b4 b5 b6';
    expect([site.clusters, site.holders('of a'), site.holders('of b'), a1.self.identity.id]).toEqual([
      [all],
      all,
      all,
      id,
    ]);
    expect(await merge(a1, 4)).toEqual({ kind: 'same-cluster', hasOneList: true });
  });

  test.each([1, 2, 3, 4, 5, 6])('answers only when no node would grant a held lock (slow machine %i)', async (slow) => {
    const a = await site.startAll('a', ALL, () => ({ seeds: ALL }));
    const b = await site.startAll('b', [4, 5, 6], () => ({ seeds: [4] }));
    const create = (node, key) =>
      site.result(node.core.cluster.calls.writeIf(key, Buffer.from(node.id), 60, HELD_IF_ABSENT));
    for (const key of ALL) {
      await create(a[0], `a${key}`);
      await create(b[0], `b${key}`);
    }
    const { network } = site.world;
    network.setMachine(network.machineAt(at(slow)), { delay: { kind: 'uniform', minMs: 50, maxMs: 150 } });
    expect(await merge(a[0], 5)).toEqual({ kind: 'merged', hasOneList: true });
    const kinds = [];
    for (const key of ALL)
      kinds.push((await create(b[key - 1], `a${key}`)).kind, (await create(a[key - 1], `b${key}`)).kind);
    expect(kinds).toEqual(Array(6).fill('unmet'));
  });

  test('is incomplete as long as most voters of one side are cut off', async () => {
    await site.startAll('b', [4, 5, 6], () => ({ seeds: [4] }));
    const [a1] = await site.startAll('a', ALL, () => ({ seeds: ALL }));
    site.cut([2, 3]);
    await site.run(20);
    expect(await merge(a1, 5)).toEqual({ kind: 'merged', hasOneList: false });
    site.heal();
    await site.run(25);
    expect(await merge(a1, 5)).toEqual({ kind: 'same-cluster', hasOneList: true });
  });

  test('says so if a member has not confirmed the merge in time', async () => {
    const [a1, a2] = await site.startAll('a', ALL, () => ({ seeds: ALL }));
    await site.startAll('b', [4, 5, 6], () => ({ seeds: [4] }));
    const { network } = site.world;
    network.setLink(network.machineAt(at(1)), network.machineAt(at(2)), { loss: 1 });
    expect(await merge(a1, 5)).toEqual({ kind: 'merged', hasOneList: false });
    network.setLink(network.machineAt(at(1)), network.machineAt(at(2)), undefined);
    expect(await merge(a1, 5)).toEqual({ kind: 'same-cluster', hasOneList: true });
    expect(a2.self.identity).toEqual(a1.self.identity);
  });

  test.each([
    ['nothing listens at the address', 9, 'no-answer', /No cluster member answered/],
    ["the address is the node's own", 1, 'cannot-merge', /is this node/],
    ['the other cluster has a different name', 4, 'refused', /another cluster; check --cluster/],
    ['the same node id exists in both clusters', 6, 'refused', /both clusters have a node with the id a2/],
  ])('changes nothing if %s', async (_, machine, kind, detail) => {
    const [a1] = await site.startAll('a', [1, 2], () => ({ seeds: [1], config: { cluster: 'a' } }));
    site.start('b4', 4, { config: { cluster: 'b' } });
    site.start('a2', 5);
    await site.startAll('c', [6], () => ({ seeds: [5] }));
    expect(await merge(a1, machine)).toEqual({ kind, detail: expect.stringMatching(detail) });
    await site.run(5);
    expect(site.clusters).toEqual(['a1 a2', 'a2 c6', 'b4']);
  });
});

describe('a node with a data directory', () => {
  const withDisks = (seeds) => (machine) => ({ seeds, disk: disk(machine) });

  test('keeps every value through a rollout to new ports', async () => {
    const nodes = await site.startAll('n', ALL, withDisks(ALL));
    await site.put(nodes[0], 'k');
    for (const machine of ALL) {
      await site.stop(nodes[machine - 1]);
      const node = site.start(`n${machine}`, machine, {
        port: 9000,
        seeds: ALL.map((seed) => at(seed, 9000)),
        disk: disk(machine),
      });
      await site.world.runUntil(() => isReady(node), 10_000);
      expect(node.get('k')).toBeDefined();
    }
    await site.run(2);
    expect(site.clusters).toEqual(['n1 n2 n3']);
  });

  test('finds its cluster after all its seeds were replaced', async () => {
    const old = await site.startAll('n', ALL, () => ({ seeds: ALL }));
    const [away, other] = await site.startAll('n', [4, 5, 6], withDisks(ALL));
    await site.put(other, 'k');
    for (const node of [...old, away]) await site.stop(node);
    await site.run(75);
    await site.startAll('n', [4], withDisks(ALL));
    expect([site.clusters, site.holders('k')]).toEqual([['n4 n5 n6'], 'n4 n5 n6']);
  });

  test('reports that it is waiting for its members after a power cut, and resumes once a majority is back', async () => {
    const before = await site.startAll('n', ALL, withDisks(ALL));
    for (const node of before) site.world.kill(node);
    const [first] = await site.startAll('n', [1], withDisks(ALL));
    await site.run(120);
    expect(checks(first)).toMatch(
      /\[-\] peers: 0 live; waiting for members of cluster \w+ .*n\d at 10.0.0.\d:8080, n\d at/,
    );
    expect([await site.put(first, 'k'), (await site.next(first)).ok]).toEqual([202, false]);
    const [second] = await site.startAll('n', [2], withDisks(ALL));
    expect([isReady(first), isReady(second), second.self.identity]).toEqual([true, true, before[0].self.identity]);
  });

  test('does not start over with new nodes until an operator runs `begin`', async () => {
    for (const node of await site.startAll('n', ALL, withDisks(ALL))) site.world.kill(node);
    const [first] = await site.startAll('n', [1], withDisks([1]));
    const fresh = await site.startAll('n', [4, 5], () => ({ seeds: [1] }));
    expect([first, ...fresh].map(isReady)).toEqual([false, false, false]);
    expect(checks(fresh[0])).toContain('n1 is waiting for its former members');
    first.core.formation.begin();
    first.core.cluster.listChanger.beginNow();
    await site.run(3);
    expect([first, ...fresh].map(isReady)).toEqual([true, true, true]);
  });

  test('waits instead of joining another cluster at one of its seed addresses', async () => {
    for (const node of await site.startAll('a', ALL, withDisks(ALL))) site.world.kill(node);
    await site.startAll('b', [11, 3], () => ({ seeds: [11] }));
    const [first] = await site.startAll('a', [1], withDisks(ALL));
    expect(isReady(first)).toBe(false);
    await site.startAll('a', [2], withDisks(ALL));
    expect([site.clusters, isReady(first)]).toEqual([['a1 a2', 'b11 b3'], true]);
  });

  test.each([
    ['alone', [], [1]],
    ['last', ALL, ALL],
  ])('restarts unattended if it was %s in its cluster', async (_, seeds, machines) => {
    const nodes = await site.startAll('n', machines, withDisks(seeds));
    for (const node of nodes.toReversed()) await site.stop(node);
    const [again] = await site.startAll('n', [1], withDisks(seeds));
    expect([isReady(again), again.self.identity]).toEqual([true, nodes[0].self.identity]);
  });

  test('restarts its single-node enclave unattended, unless the enclave name is misspelled', async () => {
    await site.startAll('n', ALL, () => ({ seeds: ALL }));
    const start = async (enclave) => (await site.startAll('solo', [4], () => ({ ...withDisks(ALL)(4), enclave })))[0];
    const first = await start('mine');
    first.core.formation.begin();
    await site.run(1);
    await site.stop(first);
    const misspelt = await start('mien');
    expect(isReady(misspelt)).toBe(false);
    await site.stop(misspelt);
    const again = await start('mine');
    expect([isReady(again), await site.put(again, 'k')]).toEqual([true, 201]);
  });

  test.each([
    [
      'the other members were replaced',
      async (nodes) => {
        await site.startAll('n', [4, 5], () => ({ seeds: [2] }));
        for (const node of nodes) await site.stop(node);
        return [[4], 'n1 n4 n5'];
      },
    ],
    [
      'the cluster merged into another and its seeds are gone',
      async (nodes) => {
        await site.startAll('n', [4], () => ({}));
        await merge(nodes[1], 4);
        await site.run(5);
        await site.stop(nodes[0]);
        return [[9], 'n1 n2 n3 n4'];
      },
    ],
    [
      'the other nodes restarted without their data directories',
      async (nodes) => {
        for (const node of nodes) site.world.kill(node);
        await site.startAll('n', [2, 3], () => ({ seeds: [2, 3] }));
        return [ALL, 'n1 n2 n3'];
      },
    ],
  ])('rejoins from an old backup after %s', async (_, change) => {
    const nodes = await site.startAll('n', ALL, withDisks(ALL));
    const backup = disk(1).clusterText;
    const [seeds, cluster] = await change(nodes);
    await site.run(90);
    disk(1).clusterText = backup;
    const [restored] = await site.startAll('n', [1], withDisks(seeds));
    expect([site.clusters, isReady(restored)]).toEqual([[cluster], true]);
  });

  test('resumes its enclave after a power cut even if a larger enclave stays down', async () => {
    const options = (machine) => ({ seeds: ALL, disk: disk(machine), enclave: machine > 3 ? 'edge' : 'default' });
    for (const node of await site.startAll('n', [1, 2, 3, 4, 5, 6, 7], options)) site.world.kill(node);
    expect((await site.startAll('n', ALL, options)).map(isReady)).toEqual([true, true, true]);
  });

  test('resumes after a power cut without new join tokens', async () => {
    site = new Site('a secret that is long enough');
    const options = (machine) => ({ disk: disk(machine), config: { joinPolicy: 'token' } });
    const [first, ...others] = await site.startAll('n', ALL, options);
    for (const node of others) {
      const { token } = first.core.invitations.create();
      expect(await site.result(node.core.invitations.accept(token))).toMatchObject({ kind: 'joined' });
    }
    await site.run(5);
    for (const node of [first, ...others]) site.world.kill(node);
    const again = await site.startAll('n', ALL, options);
    expect([site.clusters, again.every(isReady)]).toEqual([['n1 n2 n3'], true]);
  });

  test('joins a new cluster if most of its seeds have started one', async () => {
    const options = (machine) => ({ seeds: ALL, ...(machine === 1 && { disk: disk(machine) }) });
    for (const node of await site.startAll('n', [1, 2, 3, 4, 5], options)) site.world.kill(node);
    site.start('n1', 1, options(1));
    await site.startAll('new', [2, 3], options);
    await site.run(10);
    expect(site.clusters).toEqual(['n1 new2 new3']);
    // The node brings its voter list along, and four of those five voters are missing.
    const [first] = site.world.nodes;
    expect([isReady(first), await site.put(first, 'k')]).toEqual([false, 202]);
    first.core.cluster.listChanger.beginNow();
    await site.run(3);
    expect(site.world.nodes.every(isReady)).toBe(true);
  });

  test('follows new seeds to another cluster without merging the two clusters', async () => {
    const a = await site.startAll('a', [1, 2, 3, 4], (machine) => ({ seeds: ALL, disk: disk(machine) }));
    await site.put(a[0], 'of a');
    await site.stop(a[3]);
    const options = (machine) => ({ seeds: [11, 12, 4], disk: disk(machine) });
    await site.startAll('b', [11, 12], options);
    await site.startAll('a', [4], options);
    await site.run(20);
    expect([site.clusters, site.holders('of a')]).toEqual([['a1 a2 a3', 'a4 b11 b12'], 'a1 a2 a3']);
  });

  test('does not return to the public network with --network private', async () => {
    publish(1, 2);
    const [, , mine] = await site.startAll('n', ALL, (machine) => ({ config: ROOT_LIST, disk: disk(machine) }));
    await site.stop(mine);
    await site.run(70);
    await site.startAll('n', [3], (machine) => ({ disk: disk(machine) }));
    expect(site.clusters).toEqual(['n1 n2', 'n3']);
  });

  test('leaves its cluster when given a different --cluster name', async () => {
    const nodes = await site.startAll('n', [1, 2, 3, 4], (machine) => ({ seeds: [1], disk: disk(machine) }));
    for (const [index, node] of nodes.entries()) {
      const [seeds, cluster] = index < 3 ? [ALL, 'a'] : [[4], 'b'];
      await site.stop(node);
      site.start(node.id, index + 1, { seeds, disk: disk(index + 1), config: { cluster } });
      await site.run(15);
    }
    expect(site.world.nodes.map((node) => [node.peers.length, isReady(node)])).toEqual(
      [2, 2, 2, 0].map((peers) => [peers, true]),
    );
  });

  test('attaches as a laptop even if its seeds are gone', async () => {
    const [seed] = await site.startAll('n', ALL, () => ({ seeds: [1] }));
    const start = async () =>
      (await site.startAll('laptop', [20], () => ({ ...withDisks([1])(20), config: LAPTOP })))[0];
    await site.stop(await start());
    await site.stop(seed);
    expect(['n2', 'n3']).toContain(parentOf(await start()));
  });
});

describe('a node without a data directory', () => {
  test.each([
    ['no seeds', []],
    ['wrong seeds', [9]],
  ])('is found by its cluster when it restarts with %s', async (_, seeds) => {
    const [first, , third] = await site.startAll('n', ALL, () => ({ seeds: [1, 2] }));
    await site.put(first, 'k');
    await site.stop(third);
    const again = site.start('n3', 3, { seeds });
    await site.world.runUntil(() => isReady(again), 10_000);
    expect(again.get('k')).toBeDefined();
  });

  test('starts no cluster if no member knows its new address, and `next` says so', async () => {
    const [first] = await site.startAll('n', ALL, () => ({ seeds: ALL }));
    await site.stop(first);
    const [moved] = await site.startAll('n', [1], () => ({ port: 9000, seeds: ALL.map((seed) => at(seed, 9000)) }));
    expect(await site.next(moved)).toEqual({
      ok: false,
      command: 'repram-node begin',
      detail: expect.stringMatching(/^not ready: .*a new cluster needs most of its seeds/),
    });
  });
});

describe('a join refusal lasts only while the refusing node runs', () => {
  test.each(['leave', 'kill', 'cutPower'])(
    'a replacement that started first joins once the old process is gone (%s)',
    async (end) => {
      const [old] = await site.startAll('n', ALL, () => ({ seeds: ALL }));
      const fresh = site.start('n1', 4, { seeds: ALL });
      await site.run(5);
      expect(checks(fresh)).toContain('a running node has the same node id as this node');
      void site.world[end](old);
      await site.run(45);
      expect([isReady(fresh), site.clusters]).toEqual([true, ['n1 n2 n3']]);
    },
  );

  test('the old process keeps returning 201 while both run', async () => {
    const [old] = await site.startAll('n', ALL, () => ({ seeds: ALL }));
    site.start('n1', 4, { seeds: ALL });
    const statuses = new Set();
    for (let second = 0; second < 30; second++) {
      await site.run(1);
      statuses.add(await site.put(old, `k${second}`));
    }
    expect([...statuses]).toEqual([201]);
  });

  test.each([[ALL], [[3]], [[3, 2]]])(
    "a node that restarts with a member's id and seeds %j leaves the voters and their writes alone",
    async (seeds) => {
      const [first, ...rest] = await site.startAll('n', ALL, () => ({ seeds: ALL }));
      await site.stop(first);
      const { list } = rest[1].core.cluster.listChanger;
      const twin = site.start('n2', 1, { seeds });
      const statuses = new Set();
      for (let tick = 0; tick < 200; tick++) {
        await site.run(0.2);
        for (const node of rest) statuses.add(await site.put(node, `k${tick}`));
      }
      expect([...statuses]).toEqual([201]);
      expect(rest[1].core.cluster.listChanger.list).toBe(list);
      expect(checks(twin)).toContain('a running node has the same node id as this node');
    },
  );

  test.each([
    ['its seeds', ALL, 0],
    ['its seeds, and a late network', ALL, 30],
    ['no seeds', [], 0],
    ['no seeds, and a late network', [], 30],
  ])('a removed machine that boots with %s leaves its replacement alone', async (_, seeds, offlineS) => {
    const [first, , third] = await site.startAll('n', ALL, (machine) => ({ seeds: ALL, disk: disk(machine) }));
    site.world.kill(third);
    await site.run(10);
    await site.result(first.core.operations.remove(third.id, { force: false }));
    site.start('n3', 4, { seeds: [1, 2], disk: disk(4) });
    await site.run(20);
    const { list } = first.core.cluster.listChanger;
    expect(list.voters.map(({ address }) => address)).toContain(`${at(4).host}:${at(4).port}`);
    const moves = [];
    first.core.cluster.members.subscribe(({ kind }) => void (kind === 'moved' && moves.push(kind)));
    for (let boots = 0; boots < 4; boots++) {
      if (offlineS > 0) site.cut([3]);
      const old = site.start('n3', 3, { seeds, disk: disk(3) });
      await site.run(offlineS);
      site.heal();
      // The first node still has that machine as a seed, and may call before the machine has asked anybody.
      await site.result(first.core.cluster.joiner.join([at(3)]));
      await site.run(10);
      expect([moves, isReady(old)]).toEqual([[], false]);
      expect(checks(old)).toContain('a running node has the same node id as this node');
      site.world.kill(old);
    }
    expect(first.core.cluster.listChanger.list).toBe(list);
  });

  test('two nodes that fight over an id stop changing the voter list', async () => {
    const [, , third] = await site.startAll('n', ALL, () => ({ seeds: ALL }));
    const { network } = site.world;
    // The seed can't reach the first n2, so it admits the second.
    network.partition([[network.machineAt(at(2))], [1, 3, 4].map((machine) => network.machineAt(at(machine)))]);
    site.start('n2', 4, { seeds: [3] });
    await site.run(5);
    network.heal();
    await site.run(60);
    const { list } = third.core.cluster.listChanger;
    await site.run(30);
    expect(third.core.cluster.listChanger.list).toBe(list);
    expect(await site.put(third, 'k')).toBe(201);
  });

  test('a node returns 201 for writes once the seed that rejected it is gone', async () => {
    const [wrong] = await site.startAll('old', [2], () => ({ config: { cluster: 'old' } }));
    const [node] = await site.startAll('new', [1], () => ({
      seeds: [2],
      config: { cluster: 'new', startAlone: true },
    }));
    expect(await site.put(node, 'k')).toBe(202);
    await site.stop(wrong);
    await site.run(5);
    expect([isReady(node), await site.put(node, 'k')]).toEqual([true, 201]);
  });
});

describe('recovery from isolation needs no operator', () => {
  test.each([
    ['every node is a seed', () => ALL],
    ['the third is not a seed', () => [1, 2]],
    ['the third has itself and the first as seeds', (machine) => (machine === 3 ? [1, 3] : [1, 2])],
    ['only the first is a seed', (machine) => (machine === 1 ? [] : [1])],
    ['the third has no seeds', (machine) => (machine === 3 ? [] : ALL)],
    ['each node has the previous node as its seed', (machine) => (machine === 1 ? [] : [machine - 1])],
  ])('when two of three restart while the third is cut off, and %s', async (_, seedsOf) => {
    for (const prefix of ['n', 'new']) {
      site = new Site();
      const [first, second, third] = await site.startAll('n', ALL, (machine) => ({ seeds: seedsOf(machine) }));
      await site.put(third, 'before');
      site.cut([3]);
      for (const node of [first, second]) site.world.kill(node);
      const [again] = await site.startAll(prefix, [1, 2], (machine) => ({ seeds: seedsOf(machine) }));
      await site.run(30);
      expect(await site.put(again, 'meanwhile')).toBe(201);
      site.heal();
      await site.run(30);
      const all = [`${prefix}1`, `${prefix}2`, 'n3'].sort().join(' ');
      expect([site.clusters, site.holders('before'), site.holders('meanwhile')]).toEqual([[all], all, all]);
    }
  });

  test('when two of three restart while the third is paused', async () => {
    const [first, second, third] = await site.startAll('n', ALL, (machine) => ({
      seeds: machine === 3 ? [2] : [1, 2],
    }));
    site.world.stall(third, 20_000);
    for (const node of [first, second]) site.world.kill(node);
    await site.startAll('n', [1, 2], () => ({ seeds: [1, 2] }));
    await site.run(40);
    expect(site.clusters).toEqual(['n1 n2 n3']);
  });

  test.each([
    ['keeping its id', [1], {}],
    ['with a generated id', [1], GENERATED_ID],
    ['with a generated id and a DNS name', [NAME], GENERATED_ID],
  ])('when the only seed restarts while cut off, %s', async (_, seeds, config) => {
    resolve(...ipsOf([1]));
    const [seed] = await site.startAll('n', ALL, (machine) => (machine === 1 ? { config } : { seeds }));
    site.cut([1]);
    site.world.kill(seed);
    const [again] = await site.startAll('n', [1], () => ({ config }));
    await site.put(again, 'k');
    site.heal();
    await site.run(30);
    const all = [again.id, 'n2', 'n3'].sort().join(' ');
    expect([site.clusters, site.holders('k')]).toEqual([[all], all]);
  });

  test.each([
    ['the others list only one seed', (machine) => (machine <= 2 ? [1, 2] : [1])],
    ['the others list both seeds and themselves', (machine) => (machine <= 2 ? [1, 2] : [1, 2, machine])],
  ])('when both seeds of five nodes restart together, and %s', async (_, seedsOf) => {
    const options = (machine) => ({ seeds: seedsOf(machine) });
    const [first, second] = await site.startAll('n', [1, 2, 3, 4, 5], options);
    await site.put(first, 'k');
    for (const node of [first, second]) site.world.kill(node);
    await site.run(5);
    await site.startAll('n', [1, 2], options);
    await site.run(30);
    expect([site.clusters, site.holders('k')]).toEqual([['n1 n2 n3 n4 n5'], 'n1 n2 n3 n4 n5']);
  });

  test('when the nodes that issued the join tokens restart together', async () => {
    site = new Site('a secret that is long enough');
    const first = await site.startAll('n', [1, 2], () => ({ seeds: [1, 2] }));
    for (const node of await site.startAll('n', [3, 4, 5], () => ({}))) {
      await site.result(node.core.invitations.accept(first[0].core.invitations.create().token));
    }
    await site.run(5);
    for (const node of first) site.world.kill(node);
    await site.run(5);
    await site.startAll('n', [1, 2], () => ({ seeds: [1, 2] }));
    await site.run(30);
    expect(site.clusters).toEqual(['n1 n2 n3 n4 n5']);
  });

  test.each([
    ['while the node is running', false],
    ['and the node restarts with a data directory', true],
  ])('when every root is replaced %s', async (_, restarts) => {
    publish(1, 2);
    const options = (machine) => ({ config: ROOT_LIST, disk: disk(machine) });
    const [first, second, third] = await site.startAll('n', ALL, options);
    site.cut([3]);
    for (const node of [first, second, ...(restarts ? [third] : [])]) site.world.cutPower(node);
    publish(4, 5);
    await site.startAll('n', [4, 5], options);
    await site.run(30);
    site.heal();
    if (restarts) site.start('n3', 3, options(3));
    await site.run(40);
    expect([site.clusters, site.world.nodes.every(isReady)]).toEqual([['n3 n4 n5'], true]);
  });

  test.each([
    ['restarted', ALL],
    ['replaced', [1, 4, 5]],
  ])('when a laptop returns after every substrate was %s', async (_, machines) => {
    const old = await site.startAll('n', ALL, () => ({ seeds: [1] }));
    const [laptop] = await site.startAll('laptop', [20], () => ({ seeds: [1], config: LAPTOP }));
    await site.put(laptop, 'k');
    site.cut([20]);
    for (const node of old) site.world.cutPower(node);
    const fresh = await site.startAll('new', machines, () => ({ seeds: [1] }));
    await site.run(20);
    site.heal();
    await site.run(30);
    expect([laptop.self.identity, fresh.map((node) => node.get('k') !== undefined)]).toEqual([
      fresh[0].self.identity,
      [true, true, true],
    ]);
  });

  test.each([
    ['list each other as seeds', (machine) => ({ seeds: machine <= 3 ? [1, 4] : [4, 2] })],
    [
      'each have one node with a seed in the other group',
      (machine) => ({ seeds: { 2: [1, 4], 6: [4, 3] }[machine] ?? [machine <= 3 ? 1 : 4] }),
    ],
    ['trust the same root list', () => ({ config: ROOT_LIST })],
    [
      'trust the same root list in addition to their own seeds',
      (machine) => ({ seeds: [machine <= 3 ? 1 : 4], config: { ...ROOT_LIST, network: 'private' } }),
    ],
  ])('when two groups start separately and %s', async (_, optionsOf) => {
    publish(1);
    site.cut(ALL);
    const nodes = await site.startAll('n', [1, 2, 3, 4, 5, 6], optionsOf);
    for (const node of nodes) node.core.formation.begin();
    await site.run(5);
    await site.put(nodes[0], 'left');
    await site.put(nodes[5], 'right');
    site.heal();
    await site.run(40);
    const all = 'n1 n2 n3 n4 n5 n6';
    expect([site.clusters, site.holders('left'), site.holders('right')]).toEqual([[all], all, all]);
  });
});

test('nodes that join through an upstream node, together or later, agree on one cluster identity', async () => {
  const older = startUpstream(site.world, { id: 'old', address: at(9), flavour: 'go', seeds: [] });
  const nodes = await site.startAll('n', [1, 2], () => ({ seeds: [older.address] }));
  nodes.push(...(await site.startAll('n', [3], () => ({ seeds: [older.address] }))));
  expect(new Set(nodes.map((node) => node.self.identity.id)).size).toBe(1);
  expect(nodes.map((node) => [node.self.identity.id.length, node.peers.length, isReady(node)])).toEqual(
    Array(3).fill([16, 3, true]),
  );
});
