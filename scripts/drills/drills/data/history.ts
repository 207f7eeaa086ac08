import { randomUUID } from 'node:crypto';
import { withFolder } from '../../../lib/folder.js';
import type { Figure } from '../../figures.js';
import { Choices } from '../../history/choices.js';
import { CompetingClients } from '../../history/clients.js';
import { Recorder } from '../../history/recorder.js';
import { Schedule } from '../../history/schedule.js';
import { judge } from '../../history/verdict.js';
import { isInside, NamespaceNetwork } from '../../network.js';
import { type DrillCluster, loopbackPlaces, withCluster } from '../../nodes.js';
import type { Drill } from '../../options.js';

export const history: Drill = {
  name: 'history',
  title: 'Clients compete for keys while nodes fail, and the history checker verifies every response',
  isolated: 'where-possible',
  async run({ nodes, seconds, seed, environment }, progress, print) {
    progress(`seed ${seed}`);
    const network = isInside() ? new NamespaceNetwork(nodes) : undefined;
    const places = network?.places ?? (await loopbackPlaces(nodes));
    // Nodes in network namespaces aren't reached over loopback, so `repram-node next` needs an admin token.
    const adminToken = randomUUID();
    const variables = { REPRAM_MIN_TTL: '1', ...environment, REPRAM_ADMIN_TOKEN: adminToken };
    const play = async (cluster: DrillCluster): Promise<readonly Figure[]> => {
      const choices = new Choices(seed);
      const recorder = new Recorder();
      const durationMs = seconds * 1000;
      const schedule = new Schedule({ cluster, network, recorder, adminToken, durationMs, progress, print });
      const stop = new AbortController();
      await Promise.all([
        new CompetingClients(cluster, recorder).run(choices.fork(), stop.signal),
        schedule.run(choices.fork()).finally(() => stop.abort()),
      ]);
      return [...schedule.figures, ...judge(recorder.operations, recorder.nowMs / 1000, print)];
    };
    return withFolder((folder) => withCluster(places, variables, play, folder));
  },
};
