import { expect, test } from 'vitest';
import { countedSeeds } from '../../../src/node/counted-seeds.js';
import { Seeds } from '../../../src/omega/seeds.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const NAMES = { 'a.test': ['10.0.0.1'], 'own.test': ['127.0.1.1'], 'absent.test': [], 'failing.test': undefined };

test.each([
  ['a.test absent.test failing.test', 'a.test failing.test'],
  ['127.0.0.1 10.0.0.2', '127.0.0.1 10.0.0.2'],
  ['127.0.0.1 own.test absent.test', ''],
])('of the seeds "%s", a new cluster counts "%s"', async (hosts, counted) => {
  const clock = new VirtualClock();
  const configured = hosts.split(' ').map((host) => ({ host, port: 8080 }));
  const seeds = new Seeds(configured, [], { clock, resolve: async (name) => NAMES[name] });
  seeds.current();
  await clock.run(1);
  expect(
    countedSeeds(seeds)
      .map(({ host }) => host)
      .join(' '),
  ).toBe(counted);
});
