import { EventEmitter } from 'node:events';
import { expect, test } from 'vitest';
import { PortGuard } from '../../src/api/routing/port-guard.js';
import { ROUTES } from '../../src/api/routing/routes.js';
import { OPTIONS } from '../../src/config/options.js';
import { PrometheusMetrics } from '../../src/runtime/metrics.js';
import { SimDisk } from './world/node.js';
import { NodeLog } from './world/node-log.js';
import { at, isReady, Site } from './world/site.js';
import { startUpstream } from './world/upstream-host.js';

const NO_ADDRESS = OPTIONS.address.fallback;
const SEEDS = [1, 2, 3];
const LAPTOP = 9;
const NEIGHBOUR = 7;
const SECRETS = [undefined, 's'.repeat(32)];

/** Starts a node with default settings. Its peers' requests pass through its guard, as they do in a real node. */
function startGuarded(site, id, machine, { seeds, disk, ...settings }) {
  const { network } = site.world;
  network.addresses.set(network.machineAt(at(machine)), { interfaces: [at(machine).host] });
  const config = { inbound: 'auto', host: undefined, address: NO_ADDRESS, firstGuess: at(machine).host };
  const node = site.start(id, machine, { seeds, disk, config: { ...config, ...settings } });
  const ports = { clock: node.clock, log: new NodeLog(undefined), metrics: new PrometheusMetrics() };
  const guard = new PortGuard({ ...ports, resolveName: () => new Promise(() => undefined) }, node.config, node.core);
  const answer = node.answer.bind(node);
  node.answer = async (request) => {
    const req = { headers: { ...request.headers }, socket: { remoteAddress: request.ip } };
    const res = { req, writeHead: (status) => Object.assign(res, { status }), end: () => undefined };
    const verdict = await guard.admit(req, res, request.path, ROUTES[request.path]);
    if (verdict === 'refused') return { status: res.status, headers: {}, body: Buffer.alloc(0) };
    return answer(request, verdict === 'outsider');
  };
  return { node, guard };
}

/** Starts a node without tokens. Its neighbour connects whenever it may, and never hangs up. */
function startLaptop(site, { seeds = [1], ...settings } = {}) {
  const { node: laptop, guard } = startGuarded(site, 'laptop', LAPTOP, { seeds, ...settings });
  let socket = { destroyed: true };
  const servesNeighbour = () => {
    if (!socket.destroyed) return true;
    socket = Object.assign(new EventEmitter(), { remoteAddress: '192.168.1.9', destroyed: false });
    socket.destroy = () => Object.assign(socket, { destroyed: true });
    socket.destroyed = !guard.admitsPlain(socket);
    return !socket.destroyed;
  };
  return { laptop, servesNeighbour };
}

/** Starts a cluster with one value. `block` stops new connections in one direction only, as a firewall does. */
async function startCluster(secret) {
  const site = new Site(secret);
  const [first] = await site.startAll('n', SEEDS, () => ({ seeds: SEEDS }));
  await site.put(first, 'private');
  const { network } = site.world;
  const route = network.route.bind(network);
  const blocked = new Set();
  network.route = (from, to) => (blocked.has(`${from.address.host} ${to.host}`) ? undefined : route(from, to));
  return { site, block: (from, to) => blocked.add(`${at(from).host} ${at(to).host}`) };
}

/** Runs until the laptop is attached. It must serve no neighbour from the moment it has the cluster's identity. */
async function expectNoLeak(site, { laptop, servesNeighbour }) {
  let leaks = 0;
  const isAttached = () => {
    if (servesNeighbour() && laptop.self.identity.id === site.world.nodes[0].self.identity.id) leaks++;
    return laptop.isTransient && laptop.get('private') !== undefined;
  };
  expect([await site.world.runUntil(isAttached, 120_000), leaks]).toEqual([true, 0]);
}

/** The cluster refuses the laptop's connections until `site.heal`. */
function refuseLaptop(site) {
  const { network } = site.world;
  network.partition(
    [SEEDS, [LAPTOP]].map((group) => group.map((each) => network.machineAt(at(each)))),
    'refused',
  );
}

/** The laptop starts its own cluster, and serves its neighbour from it. */
async function startAlone(site) {
  refuseLaptop(site);
  const started = startLaptop(site, { startAlone: true });
  await site.run(6);
  expect([started.laptop.core.state.now.cluster, started.servesNeighbour()]).toEqual(['provisional', true]);
  return started;
}

for (const secret of SECRETS) {
  const name = secret ? 'with a secret' : 'without a secret';

  test(`${name}, a node that the members can't dial never serves their data to a neighbour`, async () => {
    const { site, block } = await startCluster(secret);
    const started = await startAlone(site);
    for (const seed of SEEDS) block(seed, LAPTOP);
    site.heal();
    await expectNoLeak(site, started);
  });

  test(`${name}, nor does it if a former peer could dial it`, async () => {
    const { site, block } = await startCluster(secret);
    const started = await startAlone(site);
    const peer = site.start('peer', 8, { seeds: [LAPTOP] });
    await site.run(6);
    await site.stop(peer);
    for (const seed of SEEDS) block(seed, LAPTOP);
    site.heal();
    await expectNoLeak(site, started);
  });

  test.each([true, false])(`${name}, nor does a node that can dial only its seed (was alone: %s)`, async (wasAlone) => {
    const { site, block } = await startCluster(secret);
    for (const member of [2, 3]) block(LAPTOP, member);
    const started = wasAlone ? await startAlone(site) : startLaptop(site);
    site.heal();
    await expectNoLeak(site, started);
  });

  test.each([
    ['refuses connections', at(1)],
    ['is a closed tunnel', { host: '127.0.0.1', port: 9000 }],
  ])(`${name}, a node whose seed %s serves no neighbour, also after a restart`, async (_, seed) => {
    const site = new Site(secret);
    const { network } = site.world;
    // The simulated loopback ignores ports, and would lead to the laptop itself.
    const route = network.route.bind(network);
    network.route = (from) => route(from, at(1));
    const options = { seeds: [seed], disk: new SimDisk() };
    const first = startLaptop(site, options);
    expect(await site.world.runUntil(first.servesNeighbour, 10_000)).toBe(false);
    await site.stop(first.laptop);
    const { laptop, servesNeighbour } = startLaptop(site, options);
    expect(await site.world.runUntil(servesNeighbour, 10_000)).toBe(false);
    expect([laptop.core.state.now.cluster, isReady(laptop)]).toEqual(['seeking', true]);
  });

  test(`${name}, a second node that joins a waiting laptop doesn't open its port`, async () => {
    const { site, block } = await startCluster(secret);
    for (const seed of SEEDS) {
      block(seed, LAPTOP);
      block(seed, NEIGHBOUR);
      block(NEIGHBOUR, seed);
    }
    refuseLaptop(site);
    const started = startLaptop(site, { allowFrom: [at(NEIGHBOUR).host] });
    const startSecond = () => site.start('second', NEIGHBOUR, { seeds: [LAPTOP] });
    const second = startSecond();
    expect(await site.world.runUntil(started.servesNeighbour, 30_000)).toBe(false);
    await site.stop(second);
    startSecond();
    expect(await site.world.runUntil(started.servesNeighbour, 30_000)).toBe(false);
    expect(started.laptop.peers).toEqual(['second']);
    site.heal();
    await expectNoLeak(site, started);
  });

  test.each([true, false])(`${name}, a member serves neighbours once it is ready (was alone: %s)`, async (wasAlone) => {
    const { site } = await startCluster(secret);
    const { laptop, servesNeighbour } = wasAlone ? await startAlone(site) : startLaptop(site);
    site.heal();
    await site.world.runUntil(() => laptop.get('private') !== undefined && laptop.isReady, 60_000);
    expect(servesNeighbour()).toBe(true);
    site.cut([LAPTOP]);
    expect(await site.world.runUntil(() => !servesNeighbour(), 20_000)).toBe(false);
  });
}

test('a node that waits for its former members serves no neighbour, even without seeds', async () => {
  const { site } = await startCluster(undefined);
  const disk = new SimDisk();
  const { laptop } = startLaptop(site, { disk });
  await site.run(6);
  refuseLaptop(site);
  await site.stop(laptop);
  const { servesNeighbour } = startLaptop(site, { seeds: [], disk });
  expect(await site.world.runUntil(servesNeighbour, 10_000)).toBe(false);
  site.heal();
  expect(await site.world.runUntil(servesNeighbour, 20_000)).toBe(true);
});

test.each([
  ['is its only seed', [LAPTOP], () => undefined],
  ['has no seeds', [], () => undefined],
  ['meets its seed', [1], (site) => site.start('seed', 1, { seeds: [2] })],
])('a first node serves other machines if it %s', async (_, seeds, act) => {
  const site = new Site();
  const { servesNeighbour } = startLaptop(site, { seeds });
  await site.run(6);
  act(site);
  await site.run(6);
  expect(servesNeighbour()).toBe(true);
});

test('a first node serves other machines after begin, also after a restart', async () => {
  const site = new Site();
  const disk = new SimDisk();
  const first = startLaptop(site, { disk });
  await site.run(6);
  expect([first.servesNeighbour(), first.laptop.begin(), first.servesNeighbour()]).toEqual([false, true, true]);
  await site.run(6);
  await site.stop(first.laptop);
  const { servesNeighbour } = startLaptop(site, { disk });
  await site.run(6);
  expect(servesNeighbour()).toBe(true);
});

test("a child from the node's time alone gets none of the members' data", async () => {
  const { site, block } = await startCluster(undefined);
  const { laptop } = await startAlone(site);
  for (const seed of SEEDS) {
    block(seed, LAPTOP);
    block(7, seed);
  }
  const child = site.start('child', 7, { seeds: [LAPTOP], config: { inbound: 'false' } });
  await site.run(6);
  expect(laptop.core.tree.substrate.children).toHaveLength(1);
  site.heal();
  expect(await site.world.runUntil(() => laptop.get('private') !== undefined, 60_000)).toBe(true);
  expect([(await site.result(child.readOnQuorum('private'))).kind, child.get('private')]).toEqual([
    'unreached',
    undefined,
  ]);
});

test.each([
  ['refuses', (site) => site.start('neighbour', NEIGHBOUR, { seeds: [LAPTOP] }), true],
  ['answers', (site) => site.start('neighbour', NEIGHBOUR, { seeds: [LAPTOP] }), false],
  ['refuses an upstream node', (site) => startUpstreamAt(site, NEIGHBOUR, LAPTOP), true],
])("a neighbour's node can't join through a node that will attach (the cluster %s)", async (_, start, isRefused) => {
  const { site, block } = await startCluster(undefined);
  for (const seed of SEEDS) {
    block(seed, LAPTOP);
    block(seed, NEIGHBOUR);
    block(NEIGHBOUR, seed);
  }
  if (isRefused) refuseLaptop(site);
  const started = startLaptop(site);
  const neighbour = start(site);
  if (isRefused) {
    await site.run(6);
    await site.put(neighbour, 'planted');
    expect([started.laptop.peers, started.servesNeighbour()]).toEqual([[], false]);
  }
  site.heal();
  await expectNoLeak(site, started);
  expect([started.laptop.get('planted'), neighbour.get('private'), neighbour.peers]).toEqual([
    undefined,
    undefined,
    [],
  ]);
});

test("a neighbour's node can't join through a node that can dial only its seed", async () => {
  const { site, block } = await startCluster(undefined);
  for (const member of [2, 3]) block(LAPTOP, member);
  for (const seed of SEEDS) block(NEIGHBOUR, seed);
  const started = startLaptop(site);
  const neighbour = site.start('neighbour', NEIGHBOUR, { seeds: [LAPTOP] });
  await expectNoLeak(site, started);
  expect([neighbour.self.identity.id, neighbour.get('private')]).toEqual(['', undefined]);
});

test("a neighbour's messages neither store a value nor end the wait", async () => {
  const site = new Site();
  const { laptop, servesNeighbour } = startLaptop(site);
  const neighbour = site.start('neighbour', NEIGHBOUR);
  await site.run(6);
  const { transport, cluster } = neighbour.core;
  const ping = cluster.inbox.emptyPing();
  const dialBack = { ...ping, dialed: at(LAPTOP), wantsReply: true };
  const put = { ...ping, type: 'PUT', key: 'planted', data: Buffer.from('x'), ttlSeconds: 3600 };
  const kinds = [];
  for (const message of [dialBack, ping, put])
    kinds.push((await site.result(transport.send(at(LAPTOP), message, 1000))).kind);
  expect([kinds, laptop.get('planted'), servesNeighbour()]).toEqual([['ok', 'busy', 'busy'], undefined, false]);
});

function startUpstreamAt(site, machine, seed) {
  const options = { id: `old${machine}`, enclave: 'default', address: at(machine), flavour: 'go', seeds: [at(seed)] };
  return startUpstream(site.world, options);
}

async function expectOneCluster(site, nodes) {
  const isFormed = () => nodes.every((node) => isReady(node) && node.peers.length === nodes.length - 1);
  expect(await site.world.runUntil(isFormed, 20_000)).toBe(true);
  expect([await site.put(nodes[0], 'key'), site.clusters.length]).toEqual([201, 1]);
}

const LAYOUTS = {
  'two nodes list only the third': [[3], [3], []],
  'all list all': [SEEDS, SEEDS, SEEDS],
  'the seeds form a chain': [[2], [3], []],
  'the seeds form a ring': [[2], [3], [1]],
};

for (const [layout, seedsOf] of Object.entries(LAYOUTS)) {
  test.each([
    [[1, 2, 3], 0],
    [[1, 2, 3], 4],
    [[2, 1, 3], 4],
    [[3, 1, 2], 4],
  ])(`if ${layout}, a cluster forms and restarts (order %j, %i s apart)`, async (order, seconds) => {
    const site = new Site();
    const disks = order.map(() => new SimDisk());
    for (let run = 0; run < 2; run++) {
      const nodes = [];
      for (const machine of order) {
        const options = { seeds: seedsOf[machine - 1], disk: disks[machine - 1] };
        nodes.push(startGuarded(site, `n${machine}`, machine, options).node);
        await site.run(seconds);
      }
      await expectOneCluster(site, nodes);
      await site.result(Promise.all(nodes.map((node) => site.world.leave(node))));
    }
  });
}

test("a node joins through a load balancer, although it doesn't know the members' addresses", async () => {
  const { site } = await startCluster(undefined);
  const { network } = site.world;
  const route = network.route.bind(network);
  network.route = (from, to) => route(from, to.host === at(20).host ? at(1) : to);
  startLaptop(site, { seeds: [20] });
  await expectOneCluster(site, site.world.nodes);
});

test('the members find a node with --node-id that restarts while its only seed is down', async () => {
  const { site } = await startCluster(undefined);
  const { laptop } = startLaptop(site);
  await expectOneCluster(site, site.world.nodes);
  await site.stop(site.world.nodes[0]);
  await site.run(6);
  site.world.kill(laptop);
  startLaptop(site);
  await expectOneCluster(site, site.world.nodes);
});

test('an upstream node can be the late seed of a node, and another can then join through that node', async () => {
  const site = new Site();
  const { laptop } = startLaptop(site);
  await site.run(6);
  startUpstreamAt(site, 1, 1);
  await site.world.runUntil(() => laptop.peers.length === 1, 20_000);
  startUpstreamAt(site, 2, LAPTOP);
  expect(await site.world.runUntil(() => laptop.peers.length === 2, 20_000)).toBe(true);
});

test("a node waits while its seed's name doesn't exist, and after a restart", async () => {
  const site = new Site();
  site.world.network.names.set('seed.example', []);
  const options = { seeds: [{ host: 'seed.example', port: 8080 }], disk: new SimDisk() };
  const first = startLaptop(site, options);
  expect(await site.world.runUntil(() => first.laptop.core.state.now.isVoter, 20_000)).toBe(false);
  expect([isReady(first.laptop), first.servesNeighbour()]).toEqual([true, false]);
  await site.stop(first.laptop);
  site.world.network.names.set('seed.example', [at(1).host]);
  const { laptop, servesNeighbour } = startLaptop(site, options);
  expect(await site.world.runUntil(servesNeighbour, 10_000)).toBe(false);
  expect(isReady(laptop)).toBe(true);
});

test('a node that was once its only voter, and then attached, neither decides nor serves neighbours offline', async () => {
  const { site, block } = await startCluster(undefined);
  const disk = new SimDisk();
  for (const seed of SEEDS) block(seed, LAPTOP);
  refuseLaptop(site);
  const first = startLaptop(site, { disk });
  await site.run(6);
  first.laptop.begin();
  expect(await site.world.runUntil(() => first.laptop.core.state.now.isVoter, 20_000)).toBe(true);
  await site.stop(first.laptop);
  site.heal();
  // New seeds make it leave its own cluster.
  const second = startLaptop(site, { disk, seeds: [2, 3] });
  await expectNoLeak(site, second);
  await site.stop(second.laptop);
  refuseLaptop(site);
  const { laptop, servesNeighbour } = startLaptop(site, { disk, seeds: [2, 3] });
  expect(await site.world.runUntil(() => servesNeighbour() || laptop.core.state.now.isVoter, 90_000)).toBe(false);
  expect(await site.put(laptop, 'offline')).toBe(202);
});

// The other voters have handed the cluster over to this node, so it has no other cluster to wait for.
test("a cluster's last voter serves other machines after a restart, as it did before", async () => {
  const site = new Site();
  const disk = new SimDisk();
  const first = startLaptop(site, { disk });
  await site.run(6);
  const seed = site.start('seed', 1);
  await expectOneCluster(site, site.world.nodes);
  await site.stop(seed);
  await site.run(6);
  expect([await site.put(first.laptop, 'alone'), first.servesNeighbour()]).toEqual([201, true]);
  await site.stop(first.laptop);
  const { laptop, servesNeighbour } = startLaptop(site, { disk });
  expect(await site.world.runUntil(servesNeighbour, 10_000)).toBe(true);
  expect(laptop.self.identity.id).toBe(seed.self.identity.id);
});
