import { afterEach, expect, test } from 'vitest';
import { Managers } from '../../scripts/lib/managers.js';

let managers: Managers;

afterEach(() => managers.end());

test('the last surviving manager of three runs the heal command once for each of the others', async () => {
  managers = await new Managers({ size: 3, env: { REPRAM_HEAL_AFTER: '1s' } }).start();
  managers.kill(...managers.running.slice(1));
  await managers.complete(60_000);
  expect(managers.started.map(({ logicalId }) => logicalId).sort()).toEqual(['L1', 'L2', 'L2', 'L3', 'L3']);
});
