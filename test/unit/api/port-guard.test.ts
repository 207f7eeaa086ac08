import { EventEmitter } from 'node:events';
import { beforeEach, expect, it, vi } from 'vitest';
import { PortGuard } from '../../../src/api/routing/port-guard.js';
import { defaultConfig } from '../../../src/config/resolve.js';
import { OwnState } from '../../../src/gossip/state/own-state.js';
import { PrometheusMetrics } from '../../../src/runtime/metrics.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const log = { debug() {}, info() {}, warn() {}, error() {} };
let [clock, state, guard, members, resolveName] = [];

beforeEach(() => {
  [clock, state, members] = [new VirtualClock(), new OwnState(log), []];
  resolveName = vi.fn(async (name) => (name === 'seed.example' ? ['203.0.113.2'] : undefined));
  const localNetwork = { addresses: () => ['192.168.1.2'] };
  guard = new PortGuard({ clock, log, metrics: new PrometheusMetrics(), resolveName, localNetwork }, defaultConfig(), {
    self: { address: { host: '203.0.113.1' } },
    state,
    cluster: { members: { all: () => members } },
    formation: { places: [{ host: 'seed.example' }] },
  });
});

const socketAt = (remoteAddress) => Object.assign(new EventEmitter(), { remoteAddress, destroy: vi.fn() });

async function isLetIn(address, url = '/v1/ws') {
  const outcome = guard.upgrade({ url, headers: {}, socket: socketAt(address) });
  await clock.run(200);
  return (await outcome) === 'unknown';
}

it("lets in a seed's addresses, and a member as soon as it is known", async () => {
  expect([await isLetIn('203.0.113.2'), await isLetIn('203.0.113.3')]).toEqual([true, false]);
  members.push({ address: { host: '203.0.113.3' } });
  expect(await isLetIn('::ffff:203.0.113.3')).toBe(true);
  expect(resolveName).toHaveBeenCalledOnce();
});

it('shuts a member out once it is forgotten', async () => {
  members.push({ address: { host: '203.0.113.3' } });
  expect(await isLetIn('203.0.113.3')).toBe(true);
  members.pop();
  await clock.run(10_000);
  expect(await isLetIn('203.0.113.3')).toBe(false);
});

it('keeps strangers out of the fast lane', () => {
  expect(['10.0.0.1', '198.51.100.7'].map((address) => guard.admitsPlain(socketAt(address)))).toEqual([true, false]);
});

it("closes its neighbours' connections when the node attaches, but not those of its own machine", async () => {
  const sockets = ['192.168.1.9', '192.168.1.2', '127.0.0.1'].map(socketAt);
  for (const socket of sockets) expect(guard.admitsPlain(socket)).toBe(true);
  state.apply({ kind: 'formation', event: 'undialable' });
  await clock.run(200);
  expect(sockets.map(({ destroy }) => destroy.mock.calls.length)).toEqual([1, 0, 0]);
});
