// A refusal shows the key's value, as a read does. So that value must outlast the only voter that had it.
import { describe, expect, test } from 'vitest';
import { REFUSALS } from '../../src/jobs/calls.js';
import { IF_ABSENT } from '../../src/wire/conditional-change.js';
import { cluster, counting } from './world/job-cluster.js';
import { isReady } from './world/site.js';

const AT_LIMIT = { counts: [{ value: 5, refusal: REFUSALS.limit }] };

/** Gives one node a value, as an unconfirmed put or a laptop does. */
function storeOnlyOn({ core: { clock, store } }, text: string, ageMs = 0) {
  const version = { ms: clock.clusterMs() - ageMs, logical: 1, origin: 'laptop' };
  const createdMs = clock.nowMs();
  const bytes = Buffer.from(text);
  store.put({ key: 'hits', bytes, version, ttlSeconds: 30, createdMs, expiresAtMs: createdMs + 30_000 });
}

const write = (node, condition) =>
  node.change({ key: 'hits', condition, value: { bytes: Buffer.from('new'), ttlSeconds: 30 } });

describe.each([3, 5])('if one of %i voters has a value, and dies after a refusal', (size) => {
  test.each([false, true])('a counter stays at its limit (counted just before: %s)', async (hasCounted) => {
    const { site, world, voters, run } = await cluster(size);
    if (hasCounted) await run(counting(), voters[0]);
    await site.run(0.1);
    storeOnlyOn(voters[0], '5');
    expect(await run(counting({ limit: 5 }), voters[0])).toMatchObject(AT_LIMIT);
    world.kill(voters[0]);
    expect(await run(counting({ limit: 5 }), voters[1])).toMatchObject(AT_LIMIT);
  });

  test('a create still fails', async () => {
    const { site, world, voters } = await cluster(size);
    storeOnlyOn(voters[0], 'taken');
    expect(await site.result(write(voters[0], IF_ABSENT))).toMatchObject({ kind: 'unmet' });
    world.kill(voters[0]);
    expect(await site.result(write(voters[1], IF_ABSENT))).toMatchObject({ kind: 'unmet' });
  });

  test('a replace of the older value still fails', async () => {
    const { site, world, voters } = await cluster(size);
    await site.result(write(voters[0], IF_ABSENT));
    const { present } = await site.result(write(voters[0], IF_ABSENT));
    await site.run(0.1);
    storeOnlyOn(voters[0], 'newer');
    expect(await site.result(write(voters[0], { ifMatch: present.tag }))).toMatchObject({ kind: 'unmet' });
    world.kill(voters[0]);
    expect(await site.result(write(voters[1], { ifMatch: present.tag }))).toMatchObject({ kind: 'unmet' });
  });
});

test('a block of the locks does not stop such a refusal', async () => {
  const { site, world, voters, run, restart } = await cluster(3);
  await site.result(
    voters[0].core.cluster.calls.writeIf('lock', Buffer.from('l'), 600, { ...IF_ABSENT, isLock: true }),
  );
  for (const voter of voters) world.kill(voter);
  const restarted = voters.map(restart);
  await world.runUntil(() => restarted.every(isReady), 60_000);
  await site.run(10);
  storeOnlyOn(restarted[0], '5', 20_000);

  expect(await run(counting({ limit: 5 }), restarted[0])).toMatchObject(AT_LIMIT);
  expect(site.holders('hits').split(' ').length).toBeGreaterThan(1);
  expect(restarted[0].core.cluster.listChanger.blocked).toBeDefined();
});

test('a refusal is no error if most voters have no room for the value', async () => {
  const { site, nodes } = await cluster(3, (machine) => (machine < 3 ? { maxStorageBytes: 20_000 } : {}));
  await site.result(nodes[2].put('hits', Buffer.alloc(50_000), 60));
  expect(await site.result(write(nodes[2], IF_ABSENT))).toMatchObject({ kind: 'unmet' });
  expect(await site.result(nodes[0].readOnQuorum('hits'))).toMatchObject({ kind: 'found' });
});
