import type { Case } from './case.js';
import { Cluster, json } from './cluster.js';

export const membership: Case[] = [
  {
    name: 'sends membership updates',
    async observe(version) {
      const cluster = await Cluster.of('n1 peer', version);
      await cluster.join('n2');
      cluster.world.kill(cluster.nodes.n2);
      await cluster.run(3);
      const gossip = ['NEWS', 'PING', 'SYNC'].flatMap((type) => cluster.exchanges('n1', 'peer', type));
      return gossip.some(({ body }) => json(body).x?.news !== undefined);
    },
    unused: false,
    used: true,
  },
  {
    name: 'asks for an indirect probe',
    async observe(version) {
      const cluster = await Cluster.of('n1 n2 peer', version);
      cluster.link('n1', 'n2', { path: 'silent' });
      await cluster.run(5);
      return cluster.exchanges('n1', 'peer', 'PINGREQ').length > 0;
    },
    unused: false,
    used: true,
  },
  {
    name: 'says goodbye',
    async observe(version) {
      const cluster = await Cluster.of('n1 peer', version);
      await cluster.stop(cluster.nodes.n1);
      return cluster.exchanges('n1', 'peer', 'LEAVE').length > 0;
    },
    unused: false,
    used: true,
  },
];

export const digests: Case[] = [
  {
    name: 'syncs by digest',
    async observe(version) {
      const cluster = await Cluster.of('n1 peer', version);
      cluster.forgetTraffic();
      const syncs = () => cluster.exchanges('n1', 'peer', 'SYNC').map(({ body }) => json(body));
      await cluster.run(40);
      return { hasSynced: syncs().length > 0, hasDigest: syncs().some(({ x }) => x?.digest !== undefined) };
    },
    unused: { hasSynced: true, hasDigest: false },
    used: { hasSynced: true, hasDigest: true },
  },
];

export const addressChecks: Case[] = [
  {
    name: 'asks a joiner to name its process in a dial-back',
    async observe(version) {
      const cluster = await Cluster.of('n1', version);
      await cluster.join('peer', version, { config: { inbound: 'auto' } });
      const [dialBack] = cluster.exchanges('n1', 'peer', 'PING');
      return { isNamed: json(dialBack.answer).x?.reply !== undefined, members: cluster.nodes.n1.peers };
    },
    unused: { isNamed: false, members: ['peer'] },
    used: { isNamed: true, members: ['peer'] },
  },
];
