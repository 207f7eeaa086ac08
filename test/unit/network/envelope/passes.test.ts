import { expect, test } from 'vitest';
import { MAX_WAITING, MAX_WAITING_BYTES, OwnPasses, PassChecker } from '../../../../src/network/envelope/passes.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const ROOT = { host: 'root', port: 8080 };
const OWN = 'own:8080';

/** `root.passes` is the root's process: `'none'` for an upstream node, and `undefined` while it is down. */
function checking() {
  const clock = new VirtualClock();
  const root = { passes: new OwnPasses(), questions: 0 };
  const checker = new PassChecker(clock, async () => {
    root.questions++;
    return root.passes && { hash: root.passes === 'none' ? undefined : root.passes.hashFor(OWN) };
  });
  const check = async (pass, bytes = 100) => {
    const verdict = checker.check(ROOT, pass, bytes);
    await clock.run(250);
    return verdict;
  };
  return { clock, root, checker, check };
}

test('asks the root once, and then accepts its pass without a wait', async () => {
  const { root, checker, check } = checking();
  const pass = root.passes.to(OWN);
  expect(await check(pass)).toBe('genuine');
  expect([checker.check(ROOT, pass, 100), root.questions]).toEqual(['genuine', 1]);
});

test('refuses a missing pass, an invented one, its hash, and the pass for another node', async () => {
  const { root, check } = checking();
  const pass = root.passes.to(OWN);
  for (const wrong of [undefined, '', `${pass}x`, root.passes.hashFor(OWN), root.passes.to('volunteer:8080')]) {
    expect(await check(wrong)).toBe('forged');
    expect(await check(pass)).toBe('genuine');
  }
});

test('follows a root through a downgrade, an upgrade and a restart', async () => {
  const { root, check } = checking();
  for (const passes of ['none', new OwnPasses(), new OwnPasses(), 'none']) {
    root.passes = passes;
    expect(await check(passes === 'none' ? undefined : passes.to(OWN))).toBe('genuine');
  }
});

test('stops believing requests without a pass once an older root is down', async () => {
  const { clock, root, check } = checking();
  root.passes = 'none';
  expect(await check(undefined)).toBe('genuine');
  root.passes = undefined;
  await clock.run(30_000);
  expect(await check(undefined)).toBe('unknown');
});

test('a flood of forgeries causes few questions, and does not keep a restarted root out', async () => {
  const { clock, root, checker } = checking();
  const verdicts = Array.from({ length: 2 * MAX_WAITING }, () => checker.check(ROOT, 'invented', 100));
  expect(verdicts.filter((verdict) => verdict === 'unknown')).toHaveLength(MAX_WAITING);
  await clock.run(1);
  expect([checker.check(ROOT, root.passes.to(OWN), 100), root.questions]).toEqual(['genuine', 1]);
  expect(checker.check(ROOT, 'invented', MAX_WAITING_BYTES + 1)).toBe('unknown');
});
