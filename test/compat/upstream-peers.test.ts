import { describe, expect, test } from 'vitest';
import { json, RecordedSite } from '../sim/world/recorded-site.js';

describe.each([
  ['an upstream node', 'older', false],
  ['one of our nodes', 'peer', true],
])('%s', (_, peer, isOurs) => {
  const gets = isOurs ? 'gets' : 'gets no';

  test(`${gets} membership updates`, async () => {
    const site = await RecordedSite.of(`n1 ${peer}`);
    await site.join('n2');
    site.world.kill(site.nodes.n2);
    await site.run(3);
    const gossip = ['NEWS', 'PING', 'SYNC'].flatMap((type) => site.exchanges('n1', peer, type));
    expect(gossip.some(({ body }) => json(body).x?.news !== undefined)).toBe(isOurs);
  });

  test(`${gets} requests for indirect probes`, async () => {
    const site = await RecordedSite.of(`n1 n2 ${peer}`);
    site.link('n1', 'n2', { path: 'silent' });
    await site.run(5);
    expect(site.exchanges('n1', peer, 'PINGREQ').length > 0).toBe(isOurs);
  });

  test(`${gets} goodbyes`, async () => {
    const site = await RecordedSite.of(`n1 ${peer}`);
    await site.stop(site.nodes.n1);
    expect(site.exchanges('n1', peer, 'LEAVE').length > 0).toBe(isOurs);
  });

  test(`${gets} digests in a sync`, async () => {
    const site = await RecordedSite.of(`n1 ${peer}`);
    site.forgetTraffic();
    await site.run(40);
    const syncs = site.exchanges('n1', peer, 'SYNC').map(({ body }) => json(body));
    expect(syncs).not.toEqual([]);
    expect(syncs.some(({ x }) => x?.digest !== undefined)).toBe(isOurs);
  });

  test(`${gets} replica requests`, async () => {
    const site = await RecordedSite.of(`n1 ${peer}`, { config: { writeTimeoutMs: 200 } });
    const { n1 } = site.nodes;
    await site.put(n1, 'key');
    await site.result(n1.readOnQuorum('key'));
    await site.claim('n1', 'lock');
    site.link('n1', peer, { path: 'refused' });
    await site.put(n1, 'missed');
    site.link('n1', peer);
    await site.stop(n1);
    expect(site.exchanges('n1', peer, 'REPLICA').length > 0).toBe(isOurs);
  });

  test(`${gets} batches of writes`, async () => {
    const site = await RecordedSite.of(`n1 ${peer}`);
    await site.put(site.nodes.n1, 'key');
    await site.run(1);
    const types = ['PUT', 'PUTS'].filter((type) => site.exchanges('n1', peer, type).length > 0);
    expect(types).toEqual([isOurs ? 'PUTS' : 'PUT']);
  });
});
