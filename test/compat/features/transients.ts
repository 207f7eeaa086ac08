import { adding, newId, queue } from '../../sim/world/job-cluster.js';
import type { Case } from './case.js';
import { Cluster } from './cluster.js';
import { OUTCOME_CALLS } from './jobs.js';

/** A current transient under a parent of this version. */
async function childOfPeer(version: number): Promise<Cluster> {
  const cluster = await Cluster.of('peer', version);
  await cluster.attach('peer');
  cluster.forgetTraffic();
  return cluster;
}

const callsOfChild = (cluster: Cluster) => cluster.requestsOfChild('job').map(({ call }) => call);

export const outcomesOfChildren: Case[] = [
  {
    name: 'sends the calls on outcomes to its parent',
    async observe(version) {
      const cluster = await childOfPeer(version);
      const outdated = [];
      for (const [name, call] of Object.entries({ add: adding('task'), ...OUTCOME_CALLS }))
        if ((await cluster.call('child', call)).kind === 'outdated') outdated.push(name);
      return { outdated, sent: callsOfChild(cluster).map(({ kind }) => kind) };
    },
    unused: { outdated: Object.keys(OUTCOME_CALLS), sent: ['add'] },
    used: { outdated: [], sent: ['add', ...Object.values(OUTCOME_CALLS).map(({ kind }) => kind)] },
  },
];

export const lines: Case[] = [
  {
    name: "sends a waiter's place to its parent",
    async observe(version) {
      const cluster = await childOfPeer(version);
      await cluster.claim('peer', 'lock');
      await cluster.run(0.3);
      cluster.nodes.child.core.jobs.turns.begin('lock', newId(), 0);
      await cluster.run(0.3);
      return callsOfChild(cluster).map(({ kind }) => kind);
    },
    unused: [],
    used: ['place'],
  },
];

export const deadlines: Case[] = [
  {
    name: 'gives a conditional write a deadline for its parent',
    async observe(version) {
      const cluster = await childOfPeer(version);
      const { kind } = await cluster.claim('child', 'lock');
      return [kind, ...cluster.requestsOfChild('change').map(({ untilMs }) => typeof untilMs)];
    },
    unused: ['written', 'undefined'],
    used: ['written', 'number'],
  },
  {
    name: "sends a call's deadline to its parent",
    async observe(version) {
      const cluster = await childOfPeer(version);
      const { kind } = await cluster.call('child', adding('task'));
      return [kind, ...callsOfChild(cluster).map(({ untilMs }) => typeof untilMs)];
    },
    unused: ['added', 'undefined'],
    used: ['added', 'number'],
  },
  {
    name: 'leaves it to its parent to reject an expired call',
    async observe(version) {
      const cluster = await childOfPeer(version);
      await cluster.call('child', adding('task', { untilMs: cluster.nodes.child.core.clock.clusterMs() - 1000 }));
      const sent = callsOfChild(cluster).length;
      return { sent, tasks: (await cluster.call('peer', { kind: 'stats', queue })).waiting };
    },
    unused: { sent: 0, tasks: 0 },
    used: { sent: 1, tasks: 0 },
  },
];

async function writeBothWays(cluster: Cluster, parent: string, isShown = /^(puts?|ack)$/) {
  const writes = ['child', parent].flatMap((id) =>
    [1, 2].map((at) => cluster.nodes[id].put(id + at, Buffer.of(1), 60)),
  );
  const statuses = await cluster.result(Promise.all(writes));
  await cluster.run(0.05);
  const copies = [cluster.nodes.child.get(`${parent}2`), cluster.nodes[parent].get('child2')].map(Boolean);
  const down = cluster.writeFramesOf(parent).filter((type) => isShown.test(type));
  return {
    statuses,
    copies,
    up: cluster.writeFramesOf('child').filter((type) => isShown.test(type)),
    down: down.sort(),
  };
}

const WRITTEN = { statuses: [201, 201, 201, 201], copies: [true, true] };
const FRAMES = {
  unused: { ...WRITTEN, up: ['put', 'put'], down: ['ack', 'ack', 'put', 'put'] },
  used: { ...WRITTEN, up: ['puts'], down: ['puts'] },
};

export const linkBatches: Case[] = [
  {
    name: 'exchanges batches with its parent',
    observe: async (version) => writeBothWays(await childOfPeer(version), 'peer'),
    ...FRAMES,
  },
  {
    name: 'exchanges batches with its child',
    async observe(version) {
      const cluster = await Cluster.of('n1', version);
      await cluster.attach('n1', {}, version);
      return writeBothWays(cluster, 'n1');
    },
    ...FRAMES,
  },
];

const OUTCOMES = { unused: { ...WRITTEN, up: [], down: [] }, used: { ...WRITTEN, up: [], down: ['outcome'] } };

export const writeOutcomes: Case[] = [
  {
    name: 'gets outcomes from its parent',
    observe: async (version) => writeBothWays(await childOfPeer(version), 'peer', /outcome/),
    ...OUTCOMES,
  },
  {
    name: 'tells its child the outcomes',
    async observe(version) {
      const cluster = await Cluster.of('n1', version);
      await cluster.attach('n1', {}, version);
      return writeBothWays(cluster, 'n1', /outcome/);
    },
    ...OUTCOMES,
  },
];
