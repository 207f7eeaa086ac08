import { EventEmitter } from 'node:events';
import { beforeEach, expect, it, type Mock, vi } from 'vitest';
import { RefusedNode } from '../../../src/api/parts/refused-node.js';
import { PortGuard } from '../../../src/api/routing/port-guard.js';
import { ROUTES } from '../../../src/api/routing/routes.js';
import { defaultConfig } from '../../../src/config/resolve.js';
import { OwnState } from '../../../src/gossip/state/own-state.js';
import { PrometheusMetrics } from '../../../src/runtime/metrics.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const JOINER = { ...defaultConfig(), clusterSecrets: ['s'.repeat(32)], peers: [{ host: 'seed.example', port: 8080 }] };
const log = { debug() {}, info() {}, warn() {}, error() {} };
let clock: VirtualClock;
let state: OwnState;
let guard: PortGuard;
let members: object[];
let resolveName: Mock;
let reachability: { isOpen: boolean };

beforeEach(() => start(defaultConfig()));

function start(config) {
  clock = new VirtualClock();
  state = new OwnState(log);
  members = [];
  resolveName = vi.fn(async (name) => (name === 'seed.example' ? ['203.0.113.2'] : undefined));
  reachability = { isOpen: false };
  const localNetwork = { addresses: () => ['192.168.1.2'] };
  guard = new PortGuard({ clock, log, metrics: new PrometheusMetrics(), resolveName, localNetwork }, config, {
    self: { address: { host: '203.0.113.1' } },
    state,
    refusedNode: new RefusedNode(clock),
    cluster: { members: { all: () => members }, addressWatch: {} },
    formation: { reachability, remembered: [], places: [{ host: 'seed.example' }] },
  });
}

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
  // A slow resolver must not delay that.
  resolveName.mockReturnValue(new Promise(() => undefined));
  state.apply({ kind: 'formation', event: 'undialable' });
  await state.until(() => true);
  expect(sockets.map(({ destroy }) => destroy.mock.calls.length)).toEqual([1, 0, 0]);
});

it('makes neighbours retry while a node with a secret may still attach', async () => {
  start(JOINER);
  reachability.isOpen = true;
  const outcome = guard.upgrade({ url: '/v1/session', headers: {}, socket: socketAt('192.168.1.9') });
  await clock.run(200);
  expect(String((await outcome).refusal)).toMatch(/^HTTP\/1.1 503.*Retry-After/s);
  expect(['192.168.1.9', '192.168.1.2'].map((address) => guard.admitsPlain(socketAt(address)))).toEqual([false, true]);
  expect(await isLetIn('192.168.1.9')).toBe(true);
  reachability.isOpen = false;
  expect(await isLetIn('192.168.1.9', '/v1/session')).toBe(true);
});

it('serves neighbours from a cluster that it has started, until it meets the real one', async () => {
  start(JOINER);
  reachability.isOpen = true;
  state.apply({ kind: 'formation', event: 'started' });
  const socket = socketAt('192.168.1.9');
  expect(guard.admitsPlain(socket)).toBe(true);
  state.apply({ kind: 'formation', event: 'switched' });
  expect(guard.admitsPlain(socket)).toBe(false);
  await clock.run(200);
  expect(socket.destroy).toHaveBeenCalled();
});

it.each(['/v1/ws', '/v1/gossip/mux', '/v1/replica'])('keeps %s from neighbours while a node starts', async (url) => {
  start({ ...JOINER, clusterSecrets: [] });
  reachability.isOpen = true;
  members.push({ address: { host: '192.168.1.3' } });
  const admitted = [];
  for (const address of ['192.168.1.9', '192.168.1.2', '192.168.1.3']) admitted.push(await isLetIn(address, url));
  expect(admitted).toEqual([false, true, true]);
  state.apply({ kind: 'formation', event: 'arrived' });
  expect(await isLetIn('192.168.1.9', url)).toBe(true);
});

it("doesn't let a slow resolver delay a dial-back", async () => {
  start({ ...JOINER, clusterSecrets: [] });
  reachability.isOpen = true;
  resolveName.mockReturnValue(new Promise(() => undefined));
  const path = '/v1/gossip/message';
  const outcome = guard.admit({ headers: {}, socket: socketAt('192.168.1.3') }, {}, path, ROUTES[path]);
  await clock.run(500);
  expect(await outcome).toBe('outsider');
});

it('makes neighbours retry while a node without a secret starts, but not once it is in a cluster', () => {
  start({ ...JOINER, clusterSecrets: [] });
  reachability.isOpen = true;
  const admitted = () => ['192.168.1.9', '127.0.0.1'].map((address) => guard.admitsPlain(socketAt(address)));
  expect(admitted()).toEqual([false, true]);
  state.apply({ kind: 'formation', event: 'arrived' });
  expect(admitted()).toEqual([true, true]);
});
