import { describe, expect, test } from 'vitest';
import { REFUSALS } from '../../src/jobs/calls.js';
import { IF_ABSENT } from '../../src/wire/conditional-change.js';
import { readRequestId } from '../../src/wire/request-id.js';
import { cluster, counting, newId, times } from './world/job-cluster.js';

const VALUE = Buffer.from('x');

async function repeating(size = 3, configOf = undefined) {
  const parts = await cluster(size, configOf);
  const { site, nodes, run } = parts;
  await site.run(12);
  const create = (node, id, key = 'k') =>
    site.result(node.core.cluster.calls.writeIf(key, VALUE, 60, IF_ABSENT, undefined, readRequestId(id)));
  const remove = (node, id) => site.result(node.core.cluster.calls.delete('k', {}, undefined, readRequestId(id)));
  const count = async (node, id = undefined, step = {}) => {
    const outcome = await run(counting({ id, ...step }), node);
    return outcome.counts?.[0].refusal === REFUSALS.unsure ? 'unknown' : (outcome.counts?.[0].value ?? outcome.kind);
  };
  /** Returns the ids of a call's first attempt and of its repeat. */
  const attempts = () => {
    const id = `${newId()}.0.0`;
    return [id, `${id}.${nodes[0].core.clock.clusterMs() - 5}`];
  };
  return { ...parts, create, remove, count, attempts };
}

describe.each([1, 3, 5, 9])('on %i nodes, a repeat on any node', (size) => {
  test('gets the first result of a create and a delete, whatever has happened since', async () => {
    const { site, nodes, create, remove, attempts } = await repeating(size);
    const created = attempts();
    const deleted = attempts();
    const { entry } = await create(nodes[0], created[0]);
    const expectCreated = async () => {
      for (const [node, id] of nodes.flatMap((each) => created.map((text) => [each, text])))
        expect(await create(node, id)).toMatchObject({
          kind: 'written',
          isNew: true,
          entry: { version: entry.version },
        });
    };
    await expectCreated();
    const deletion = await remove(nodes.at(-1), deleted[0]);
    await expectCreated();
    await site.put(nodes[0], 'k');
    await expectCreated();
    for (const id of deleted) expect((await remove(nodes[0], id)).entry.version).toEqual(deletion.entry.version);
    expect((await create(nodes[0], newId())).kind).toBe('unmet');
  });

  test('counts once, even beside its first attempt', async () => {
    const { site, nodes, count, attempts } = await repeating(size);
    const ids = times(20, attempts);
    const calls = nodes.flatMap((node) => ids.map(([id]) => node.core.jobs.run(counting({ id }))));
    const values = (await site.result(Promise.all(calls))).map(({ counts }) => counts[0].value);
    expect(values).toEqual(nodes.flatMap(() => values.slice(0, 20)));
    expect(await count(nodes[0], ids[3][1])).toBe(values[3]);
    expect(await count(nodes[0])).toBe(21);
  });
});

test('a repeat runs if its first attempt never arrived', async () => {
  const { nodes, create, count, attempts } = await repeating();
  expect((await create(nodes[0], attempts()[1])).isReplay).toBeUndefined();
  expect((await create(nodes[1], attempts()[1])).kind).toBe('unmet');
  expect(await count(nodes[2], attempts()[1])).toBe(1);
});

test('a repeat keeps its count after the counter has become text', async () => {
  const { site, nodes, count, attempts } = await repeating();
  const [first, repeat] = attempts();
  await count(nodes[0], first);
  await site.put(nodes[0], 'hits');
  expect([await count(nodes[1], repeat), await count(nodes[1], attempts()[1])]).toEqual([1, 'not-a-number']);
});

test('a call with an id takes one round, also after a plain write', async () => {
  const { site, voters, create, remove, asked } = await repeating();
  const roundsOf = async (call) => {
    await site.run(1);
    asked.length = 0;
    await call();
    return asked.length;
  };
  await site.put(voters[0], 'k');
  expect(await roundsOf(() => remove(voters[0], newId()))).toBe(1);
  expect(await roundsOf(() => create(voters[1], newId()))).toBe(1);
});

test('a voter that has only stored the first decision keeps its receipt', async () => {
  const { world, voters, create, remove, attempts } = await repeating();
  const [first, repeat] = attempts();
  const link = [voters[0], voters[2]].map(({ address }) => world.network.machineAt(address));
  world.network.setLink(...link, { path: 'silent' });
  const { entry } = await create(voters[0], first);
  world.kill(voters[0]);
  voters[2].core.cluster.applier.merge(entry);
  await remove(voters[2], newId());
  expect(await create(voters[1], repeat)).toMatchObject({ isReplay: true });
});

test('receipts survive a rolling restart', async () => {
  const { site, world, nodes, count, attempts, restart } = await repeating();
  const [first, repeat] = attempts();
  await count(nodes[0], first);
  let last = nodes[0];
  for (const node of nodes) {
    await site.stop(node);
    last = restart(node);
    await world.runUntil(() => last.core.cluster.listChanger.mayRead, 2000);
  }
  expect([await count(last, repeat), await count(last)]).toEqual([1, 2]);
});

describe('a repeat never counts twice', () => {
  test('if it comes too late', async () => {
    const { site, nodes, count, attempts } = await repeating();
    const [first, repeat] = attempts();
    await count(nodes[0], first);
    await site.run(25);
    expect([await count(nodes[1], repeat), await count(nodes[1])]).toEqual(['unknown', 2]);
  });

  test('if the voters that decided it have crashed, and only a copy of the value is left', async () => {
    const { site, world, voters, count, attempts, restart } = await repeating();
    const [first, repeat] = attempts();
    const link = [voters[0], voters[2]].map(({ address }) => world.network.machineAt(address));
    world.network.setLink(...link, { path: 'silent' });
    await count(voters[0], first);
    voters[2].core.cluster.applier.merge(voters[0].core.store.get('hits'));
    for (const node of voters.slice(0, 2)) world.kill(node);
    world.network.setLink(...link, undefined);
    const [restarted] = voters.slice(0, 2).map(restart);
    await site.run(4);
    expect([await count(restarted, repeat), await count(restarted)]).toEqual(['unknown', 2]);
  });
});

describe.each([3, 5])('on %i nodes, increments without ids all count once', (size) => {
  test.each(['kill', 'cutPower', 'stall'])("despite the coordinator's %s", async (fault) => {
    const { site, world, voters, count } = await repeating(size);
    const outcomes = [];
    let isOver = false;
    const work = voters.slice(1).map(async (node) => {
      while (!isOver) outcomes.push(await node.core.jobs.run(counting()));
    });
    await site.run(0.3);
    world[fault](voters[0], 3000);
    await site.run(0.6);
    isOver = true;
    await site.result(Promise.all(work));
    await site.run(4);
    expect(new Set(outcomes.map(({ kind }) => kind))).toEqual(new Set(['counted']));
    expect(await count(voters[1])).toBe(outcomes.length + 1);
  });
});

test('many busy keys are decided at once, although their receipts exceed one reply', async () => {
  const { site, nodes } = await repeating(5);
  const keys = times(80, (at) => `key${at}`);
  const countAll = (node, steps) =>
    site.result(Promise.all(keys.map((key) => node.core.jobs.run({ kind: 'increment', key, steps }))));
  for (let round = 0; round < 5; round++)
    await countAll(
      nodes[0],
      times(100, () => counting({ id: newId() }).steps[0]),
    );
  const outcomes = await countAll(nodes[0], counting().steps);
  expect(outcomes.map(({ counts }) => counts?.[0].value)).toEqual(keys.map(() => 501));
});

test("a claim's register drops its receipts", async () => {
  const { site, nodes, create } = await repeating(1);
  const bytes = () => nodes[0].metrics.value('repram_registers_bytes');
  await create(nodes[0], newId());
  await site.run(2);
  const before = bytes();
  await site.run(25);
  expect(bytes()).toBeLessThan(before - 30);
});

test('an increment without an id counts once, if its node stalls while the others keep counting', async () => {
  const { site, world, voters, count } = await repeating();
  const [coordinator, , stalled] = voters;
  const results = [];
  for (const [round, afterMs] of [0.1, 0.5, 1, 2].entries()) {
    const racing = [stalled, coordinator].map((node) => node.core.jobs.run(counting()));
    await world.run(afterMs);
    world.stall(stalled, 900);
    // More decisions than a key's history names.
    for (let at = 0; at < 40; at++) await count(coordinator);
    const [{ kind }] = await site.result(Promise.all(racing));
    results.push([kind, (await count(coordinator, undefined, { by: 0 })) - 42 * round]);
    await site.run(3);
  }
  expect(results).toEqual(times(4, () => ['counted', 42]));
});
