import type { Case } from './case.js';
import { Cluster } from './cluster.js';

export const purges: Case[] = [
  {
    name: 'makes the members forget deletions when room is short',
    async observe(version) {
      const cluster = await Cluster.of('peer', version);
      await cluster.join('n1', undefined, { config: { maxStorageBytes: 8000 } });
      const { n1 } = cluster.nodes;
      for (let at = 0; at < 10; at++) {
        await cluster.result(n1.put(`k${at}`, Buffer.from('v'), 600));
        await cluster.result(n1.core.cluster.calls.delete(`k${at}`));
      }
      await cluster.run(15);
      return { left: n1.core.store.size, asked: cluster.requests('n1', 'peer', 'purge').length };
    },
    unused: { left: 10, asked: 0 },
    used: { left: 0, asked: 4 },
  },
];
