// A refusal shows the key's value, as a read does. So that value must outlast the only voter that had it.
import { describe, expect, test } from 'vitest';
import { REFUSALS } from '../../src/jobs/calls.js';
import { IF_ABSENT } from '../../src/wire/conditional-change.js';
import { cluster, counting, newId, times } from './world/job-cluster.js';
import { isReady } from './world/site.js';

const AT_LIMIT = { counts: [{ value: 5, refusal: REFUSALS.limit }] };

/** Gives one node a value, as an unconfirmed put or a laptop does. */
function storeOnlyOn({ core: { clock, store } }, text: string, ageMs = 0) {
  const version = { ms: clock.clusterMs() - ageMs, logical: 1, origin: 'laptop' };
  const createdMs = clock.nowMs();
  const bytes = Buffer.from(text);
  store.put({ key: 'hits', bytes, version, ttlSeconds: 30, createdMs, expiresAtMs: createdMs + 30_000 });
}

const write = (node, condition, requestId = undefined) =>
  node.change({ key: 'hits', condition, requestId, value: { bytes: Buffer.from('new'), ttlSeconds: 30 } });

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

test('a full voter fetches no value that a majority has', async () => {
  const { site, world, nodes } = await cluster(3, (machine) => (machine === 1 ? { maxStorageBytes: 20_000 } : {}));
  await site.result(nodes[2].put('hits', Buffer.alloc(50_000), 60));
  await site.run(1);
  const asked = [];
  world.observe({ asked: (_, { op }) => asked.push(op) });
  const outcomes = await site.result(Promise.all(times(200, () => write(nodes[0], IF_ABSENT))));
  expect(new Set(outcomes.map(({ kind }) => kind))).toEqual(new Set(['unmet']));
  expect(asked).not.toContain('read');
});

describe.each([15, 25, 35, 45, 55, 65])('%i ms into the call', (ms) => {
  async function distantVoters() {
    const started = await cluster(3);
    started.world.network.setBase({ delay: { kind: 'uniform', minMs: 10, maxMs: 10 } });
    await started.site.run(3);
    return started;
  }

  test('a counter that another voter starts anew is not reported at its limit', async () => {
    const { site, world, voters, run } = await distantVoters();
    storeOnlyOn(voters[0], '5');
    const first = voters[0].core.jobs.run(counting({ limit: 5 }));
    await world.run(ms);
    site.cut([Number(voters[0].id.slice(1))]);
    expect(await run(counting({ limit: 5 }), voters[1])).toMatchObject({ counts: [{ value: 1 }] });
    site.heal();
    expect(await site.result(first)).toMatchObject({ counts: [{ value: 2 }] });
  });

  test.each([1, 2])('voter %i dies with the newest value, and the calls still get their answers', async (holder) => {
    const { site, world, voters } = await distantVoters();
    const requestId = { client: newId(), serial: 0, oldest: 0, sinceMs: undefined };
    const sinceMs = voters[0].core.clock.clusterMs() - 5;
    await site.result(write(voters[0], IF_ABSENT, requestId));
    await site.run(0.2);
    storeOnlyOn(voters[holder], 'newer');
    const calls = [write(voters[0], IF_ABSENT), write(voters[0], IF_ABSENT, { ...requestId, sinceMs })];
    await world.run(ms);
    world.kill(voters[holder]);
    expect(await site.result(Promise.all(calls))).toMatchObject([{ kind: 'unmet' }, { kind: 'written' }]);
  });
});
