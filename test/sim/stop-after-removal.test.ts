import { expect, test } from 'vitest';
import { startMany, World } from './world/world.js';

const PROMPT_MS = 1000;

test.each([
  [3, 5000],
  [3, 0],
  [5, 5000],
  [5, 0],
  [7, 5000],
])('a node that was removed from %i nodes %i ms ago stops promptly', async (size, agoMs) => {
  const world = new World(3);
  const [first, removed] = await startMany(world, size);
  await world.run(10_000);
  world.clients.put(removed, 'k', 600);
  await world.run(1000);
  first.core.cluster.roster.remove(removed.id);
  await world.run(agoMs);
  void world.leave(removed);
  expect(await world.runUntil(() => removed.process.hasEnded, PROMPT_MS)).toBe(true);
  expect(removed.leftBehind).toBe(0);
});
