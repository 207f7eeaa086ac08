import { expect, it, vi } from 'vitest';
import { KnownAddresses } from '../../../src/api/routing/known-addresses.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const at = (host: string) => ({ host, port: 8080 });

it('never waits for the clock, and looks again at once only if the peers have changed', async () => {
  const addresses = vi.fn(() => ['203.0.113.1']);
  const peers = [at('203.0.113.2')];
  const ports = { clock: new VirtualClock(), localNetwork: { addresses } };
  const known = new KnownAddresses(ports, () => [at('203.0.113.1'), ...peers]);
  for (let refusals = 0; refusals < 3; refusals++) await known.look();
  expect(addresses).toHaveBeenCalledOnce();
  peers.push(at('203.0.113.3'));
  await known.look();
  expect(known.now.peers).toContain('203.0.113.3');
});
