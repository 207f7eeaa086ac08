import { describe, expect, test } from 'vitest';
import { at, Site } from './world/site.js';
import { startUpstream } from './world/upstream-host.js';

describe.each([undefined, 'secret'])('beside Sopholeth, with the secret %s', (secret) => {
  function stage() {
    const site = new Site(secret);
    const upstream = (id, machine, seeds, flavour = 'sopholeth') =>
      startUpstream(site.world, {
        id,
        address: at(machine),
        enclave: 'default',
        seeds: seeds.map((each) => at(each)),
        flavour,
        secret,
      });
    const expectOneCluster = async () => {
      const { hosts } = site.world;
      for (const host of hosts) expect(host.peers, host.id).toHaveLength(hosts.length - 1);
      for (const host of hosts) expect(await site.put(host, host.id), host.id).toBe(201);
      await site.run(2);
      for (const host of hosts)
        expect(
          hosts.filter(({ id }) => !host.get(id)).map(({ id }) => id),
          host.id,
        ).toEqual([]);
    };
    return { site, upstream, expectOneCluster };
  }

  test('each kind joins through the other', async () => {
    const { site, upstream, expectOneCluster } = stage();
    upstream('s1', 1, []);
    await site.startAll('n', [2, 3], () => ({ seeds: [1] }));
    upstream('s4', 4, [2]);
    await site.startAll('n', [5], () => ({ seeds: [4] }));
    await site.run(10);
    await expectOneCluster();
  });

  test('our node learns of a member whose announcement it missed', async () => {
    const { site, upstream, expectOneCluster } = stage();
    upstream('s1', 1, []);
    await site.startAll('n', [2], () => ({ seeds: [1] }));
    site.cut([2]);
    upstream('s3', 3, [1]);
    await site.run(40);
    site.heal();
    await site.run(90);
    await expectOneCluster();
  });

  test.each(['kill', 'leave'])('it takes over the id and address of our node after a %s', async (end) => {
    const { site, upstream, expectOneCluster } = stage();
    const nodes = await site.startAll('n', [1, 2, 3], () => ({ seeds: [1] }));
    await site.result(Promise.resolve(site.world[end](nodes[2])));
    await site.run(10);
    upstream('n3', 3, [1]);
    await site.run(70);
    await expectOneCluster();
  });

  test('our node joins at a new address once the old one is forgotten', async () => {
    const { site, upstream, expectOneCluster } = stage();
    upstream('s1', 1, []);
    const [node] = await site.startAll('n', [2], () => ({ seeds: [1] }));
    site.world.kill(node);
    const moved = site.start('n2', 3, { seeds: [1] });
    await site.run(10);
    expect(moved.core.cluster.formation.book.whyRejectedBy(at(1))?.detail).toContain('at another address');
    await site.run(150);
    await expectOneCluster();
  });

  test('the last of its writes within one second wins', async () => {
    const { site, upstream } = stage();
    const [node] = await site.startAll('n', [1], () => ({}));
    const writer = upstream('s2', 2, [1]);
    await site.run(5);
    for (let count = 0; count < 20; count++) {
      await site.result(writer.put('k', Uint8Array.of(count), 600));
      expect(node.get('k').bytes[0]).toBe(count);
    }
  });

  test('our nodes agree after its writes of one second have arrived in different orders', async () => {
    const { site, upstream } = stage();
    const nodes = await site.startAll('n', [1, 2, 3], () => ({ seeds: [1] }));
    const writer = upstream('s4', 4, [1]);
    await site.run(5);
    const keys = Array.from({ length: 20 }, (_, index) => `k${index}`);
    for (const key of keys)
      await site.result(Promise.all([1, 2, 3, 4].map((value) => writer.put(key, Uint8Array.of(value), 600))));
    const views = () => new Set(nodes.map((node) => keys.map((key) => node.get(key)?.bytes[0]).join()));
    expect(views().size).toBeGreaterThan(1);
    await site.run(40);
    expect(views().size).toBe(1);
  });

  test('our nodes send each other nothing of its dialect', async () => {
    const { site, upstream } = stage();
    const nodes = await site.startAll('n', [1, 2, 3], () => ({ seeds: [1] }));
    const writer = upstream('s4', 4, [1]);
    const received = [];
    for (const node of nodes) {
      const answer = node.answer.bind(node);
      node.answer = (request, ...rest) => {
        if (!/"(from|node_id)":"s4"/.test(Buffer.from(request.body).toString()))
          received.push(`${Object.keys(request.headers)} ${Buffer.from(request.body)}`);
        return answer(request, ...rest);
      };
    }
    await site.run(100);
    for (const host of [writer, ...nodes]) await site.put(host, host.id);
    expect(received.length).toBeGreaterThan(100);
    expect(received.filter((text) => /x-gossip|SYNC_REQUEST|hops|http_origin/.test(text))).toEqual([]);
  });
});
