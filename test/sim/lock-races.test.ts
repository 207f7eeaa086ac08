import { expect, test, vi } from 'vitest';
import { times } from './world/job-cluster.js';
import { SimDisk } from './world/node.js';
import { Site } from './world/site.js';

const ROUNDS = 250;
/** All calls of a round start within this time, which is about two round trips. */
const SPREAD_MS = 4;

test.each([1, 2])('no current read returns a put that a lock then refuses, seed %i', async (seed) => {
  const site = new Site(undefined, seed);
  const nodes = await site.startAll('n', [1, 2, 3], () => ({ seeds: [1], disk: new SimDisk() }));
  nodes.push(site.start('n4', 4, { seeds: [1], config: { inbound: 'false' } }));
  await site.run(3);
  site.world.network.setBase({ loss: 0.03 });
  const rng = site.world.fork('races');
  const soon = async (call) => {
    await site.world.clock.sleep(rng.next() * SPREAD_MS);
    const { cluster, clock } = nodes[Math.floor(rng.next() * nodes.length)].core;
    return call(cluster.calls, clock);
  };
  const seen = new Set<string>();
  const refused: string[] = [];

  for (let round = 0; round < ROUNDS; round++) {
    const key = `k${round}`;
    const put = (text: string) => async (calls, clock) => {
      const value = { key, bytes: Buffer.from(text), ttlSeconds: 60, untilMs: clock.clusterMs() + SPREAD_MS };
      if ((await new Promise((resolve) => calls.begin(value, resolve))) === 'locked') refused.push(text);
    };
    const read = async (calls) => {
      const { entry } = await calls.read(key);
      if (entry !== undefined) seen.add(Buffer.from(entry.bytes).toString());
    };
    const calls = [
      put(`${round}a`),
      put(`${round}b`),
      ...times(5, () => read),
      (calls) => calls.writeIf(key, Buffer.from('u'), 60, { isData: true, sparesLock: true }),
      (calls) => calls.delete(key),
      (calls) => calls.writeIf(key, Buffer.from('l'), 5, { ifNoneMatch: '*', isLock: true }),
    ];
    await site.result(Promise.all(calls.map(soon)));
  }
  expect(refused.length).toBeGreaterThan(10);
  expect(refused.filter((text) => seen.has(text))).toEqual([]);
});

test('a read runs a vote if its second look misses a voter that has the write', async () => {
  const site = new Site();
  const [reader] = await site.startAll('n', [1, 2, 3], () => ({ seeds: [1], disk: new SimDisk() }));
  await site.run(3);
  const { cluster, clock, store } = reader.core;
  const createdMs = clock.nowMs();
  const version = { ms: clock.clusterMs(), logical: 1, origin: 'put' };
  store.put({ key: 'k', bytes: Buffer.from('v'), ttlSeconds: 60, version, createdMs, expiresAtMs: createdMs + 60_000 });
  // The voter that gets the write is silent afterwards, and the one that answers never gets it.
  const look = cluster.polls.look.bind(cluster.polls);
  vi.spyOn(cluster.polls, 'look').mockImplementation(async (key) =>
    (await look(key)).map((told, at) => (at === 0 ? told : { kind: 'told' })),
  );
  const vote = vi.spyOn(cluster.conditional, 'lineage');

  expect(await site.result(cluster.calls.read('k'))).toMatchObject({ kind: 'found', entry: { version } });
  expect(vote).toHaveBeenCalledExactlyOnceWith('k');
});
