// Only for 0.10.0. The old node only claims that protocol.
import { expect, test } from 'vitest';
import { PREVIOUS_PROTOCOL, PROTOCOL } from '../../src/wire/protocol.js';
import { adding, cluster, taking } from './world/job-cluster.js';

const orderOn = ({ core }) => core.cluster.listChanger.list.voters.map(({ id }) => id);

/** Upgrades two of three voters, and gives a queue its log. */
async function switched() {
  let protocol = PREVIOUS_PROTOCOL;
  const { site, world, nodes, run, restart } = await cluster(3, () => ({ protocol }));
  protocol = PROTOCOL;
  const killAndRestart = (node) => {
    world.kill(node);
    return restart(node);
  };
  const upgraded = [];
  for (const node of nodes.slice(0, 2)) {
    upgraded.push(killAndRestart(node));
    await site.run(8);
  }
  const old = nodes[2];
  const [first, second] = orderOn(old).map((id) => upgraded.find((node) => node.id === id));
  expect(await run(adding('task'), first)).toMatchObject({ kind: 'added' });
  await site.run(3);
  return { site, world, run, killAndRestart, first, second, old };
}

test('once a queue has a log, the new voters come first again without waiting for a slow learner', async () => {
  const { site, world, killAndRestart, first, second, old } = await switched();
  for (let at = 0; at < 30; at++) await site.result(first.put(`key${at}`, Buffer.alloc(20_000), 3600));
  killAndRestart(first);
  await site.run(8);
  world.network.setMachine(second.machine, { bytesPerSecond: 100_000 });
  const learner = killAndRestart(second);
  await site.run(5);
  expect(learner.core.state.now.hasJoined).toBe(false);
  expect(orderOn(old).at(-1)).toBe(old.id);
});

test('once a queue has a log, the next coordinator does not wait until a silent voter is evicted', async () => {
  const { world, run, first, second } = await switched();
  world.cutPower(first);
  const endMs = world.elapsedMs + 6000;
  let outcome = await run(taking(), second);
  while (outcome.kind !== 'leased' && world.elapsedMs < endMs) {
    await world.run(200);
    outcome = await run(taking(), second);
  }
  expect(outcome.kind).toBe('leased');
  expect(world.elapsedMs).toBeLessThan(endMs);
});
