import { expect, onTestFinished, test, vi } from 'vitest';
import { observe } from '../../src/api/status/assessment-log.js';
import { SimDisk } from './world/node.js';
import { NodeLog } from './world/node-log.js';
import { isReady, Site } from './world/site.js';

test.each([
  { size: 3, withDisks: 3, seconds: 5, isNeeded: true },
  { size: 5, withDisks: 5, seconds: 5, isNeeded: true },
  { size: 3, withDisks: 3, seconds: 4000, isNeeded: true },
  { size: 3, withDisks: 2, seconds: 5, isNeeded: true },
  { size: 3, withDisks: 3, seconds: 0, isNeeded: false },
  { size: 5, withDisks: 5, seconds: 0.05, isNeeded: false },
  { size: 3, withDisks: 0, seconds: 5, isNeeded: false },
  { size: 1, withDisks: 1, seconds: 5, isNeeded: false },
])('the last node warns only if the others wait for it: %o', async ({ size, withDisks, seconds, isNeeded }) => {
  const warn = vi.spyOn(NodeLog.prototype, 'warn');
  onTestFinished(() => warn.mockRestore());
  const site = new Site();
  const seeds = Array.from({ length: size }, (_, index) => index + 1);
  const disks = seeds.map((machine) => (machine <= withDisks ? { disk: new SimDisk() } : {}));
  const start = (machine) => site.start(`n${machine}`, machine, { seeds, ...disks[machine - 1] });
  const nodes = seeds.map(start);
  await site.run(6);
  const stops = [];
  for (const node of nodes) {
    await site.run(node === nodes.at(-1) ? seconds : Math.min(seconds, 5));
    stops.push(site.world.leave(node));
  }
  await site.result(Promise.all(stops));
  expect(warn.mock.calls.filter(([message]) => message.includes('last voter'))).toHaveLength(Number(isNeeded));

  const others = seeds.slice(0, -1).map(start);
  await site.run(15);
  for (const node of others) {
    expect(isReady(node)).toBe(!isNeeded);
    const detail = expect.stringMatching(new RegExp(`n${size} at .*repram-node begin`));
    if (isNeeded) expect(observe(node.core)).toMatchObject({ awaitsAbsent: true, assessment: { detail } });
  }
});
